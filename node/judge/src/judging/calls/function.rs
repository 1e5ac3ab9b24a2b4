//! The values of a function test: what the harness reads, whether its result is right, and what a
//! learner sees of the case.

use std::sync::Arc;

use bytes::Bytes;
use quorun_languages::{CaseFormat, Interface};
use quorun_model::Content;
use quorun_model::job::{Argument, Calls, Cause, JobResult, Party, Reason, TestCase, Verdict};
use quorun_text::values::Value;
use tokio_util::sync::CancellationToken;

use super::{MAX_QUOTE, broken_test, quote, quote_up_to};
use crate::judging::built_in;
use crate::judging::cases::MAX_CASE_OUTPUT;
use crate::judging::checker::{CheckResult, JobChecker, Pass, can_judge};
use crate::running::task::Task;
use crate::running::tries::EarlyEnd;

/// Maximum size of a record with a signature, in bytes.
const MAX_RECORD: u64 = 128 << 20;
/// Maximum size of a result that a checker program gets, in bytes. It is sent in one message.
const MAX_CHECKED: usize = 16 << 20;
/// Maximum number of arguments that a result shows. No signature has more.
const MAX_SHOWN_ARGUMENTS: usize = 32;
/// Maximum total size of the arguments that the results of a job show, in bytes.
const MAX_SHOWN_BYTES: usize = 1 << 20;
/// Stands for the length of values that can take long however short they are.
const ANY_LENGTH: usize = usize::MAX;

/// The function or class that the cases of a task call.
#[derive(Debug)]
pub(crate) struct Function<'a> {
    task: &'a Task,
    calls: &'a Calls,
    format: Arc<CaseFormat>,
}

/// The parts of a case that its result shows.
#[derive(Debug, Default)]
pub(crate) struct Shown {
    pub(crate) arguments: Vec<Argument>,
    pub(crate) expected: Option<String>,
    pub(crate) stdin: Option<String>,
}

impl<'a> Function<'a> {
    /// Returns the function of a task that has its harness, and so a valid signature.
    pub(crate) fn of(task: &'a Task) -> Option<Self> {
        let calls = task.spec.checker.calls()?;
        let format = Arc::new(CaseFormat::of(calls).ok()??);
        Some(Self {
            task,
            calls,
            format,
        })
    }

    async fn read(&self, content: &Content) -> Result<Bytes, EarlyEnd> {
        self.task.files.read(content).await.map_err(EarlyEnd::Retry)
    }

    /// Works on values of this total length without blocking other tasks.
    async fn compute<T: Send + 'static>(
        &self,
        length: usize,
        work: impl FnOnce(&CaseFormat) -> T + Send + 'static,
    ) -> Result<T, EarlyEnd> {
        let format = Arc::clone(&self.format);
        let done = built_in::compute(length, move || work(&format)).await;
        done.ok_or_else(|| {
            EarlyEnd::Retry("the values of a case could not be converted".to_owned())
        })
    }

    /// Returns what the harness reads for a case.
    pub(super) async fn input(&self, case: &TestCase) -> Result<Content, EarlyEnd> {
        if self.format.interface().is_none() {
            return Ok(case.stdin.clone());
        }
        let arguments = self.read(&case.stdin).await?;
        match self
            .compute(arguments.len(), move |format| format.input(&arguments))
            .await?
        {
            Ok(input) => Ok(input.into()),
            // The node that accepted the case has validated it.
            Err(_) => Err(EarlyEnd::finished(JobResult::internal_error(
                "the arguments do not fit the signature on this node",
            ))),
        }
    }

    /// Returns how large the record of a right result can be, in bytes.
    pub(super) fn record_size(&self, case: &TestCase) -> u64 {
        let expected = case.expected.as_ref().map_or(0, Content::size);
        match self.format.interface() {
            Some(interface) => {
                MAX_RECORD.min((case.stdin.size() + expected) * interface.record_growth())
            }
            None => expected,
        }
    }

    /// Checks arguments in a stored file. Without a signature, the submission has only named it.
    pub(super) async fn invalid_arguments(
        &self,
        case: &TestCase,
    ) -> Result<Option<CheckResult>, EarlyEnd> {
        if case.stdin.stored().is_none() || self.format.interface().is_some() {
            return Ok(None);
        }
        let json = self.read(&case.stdin).await?;
        let error = self.compute(json.len(), move |format| format.input(&json).err());
        Ok(error.await?.map(|error| broken_test(error.to_string())))
    }

    /// Judges the record of a case.
    pub(super) async fn check(
        &self,
        pass: &Pass<'_>,
        mut record: Bytes,
        judge: Option<&mut JobChecker<'_>>,
        cancel: &CancellationToken,
    ) -> Result<CheckResult, EarlyEnd> {
        let case = pass.case;
        let wrong = |message, reason: &Bytes| explained(case, Cause::WRONG_ANSWER, message, reason);
        let invalid = match self.format.interface() {
            Some(_) => "the result is invalid",
            None => "the returned value is no JSON",
        };
        let kind = record.split_to(record.len().min(1));
        match &kind[..] {
            b"=" => {}
            b"!" => return Ok(wrong(invalid, &record)),
            b"?" => {
                let cause = Party::Program.failed(Reason::NotStarted);
                return Ok(explained(case, cause, &self.format.not_callable(), &record));
            }
            _ => return Ok(wrong("the program has forged its result", &record)),
        }

        // Only a signature reads a result in the light of the arguments.
        let arguments = match self.format.interface() {
            Some(_) => self.read(&case.stdin).await?,
            None => Bytes::new(),
        };
        let length = match self.format.interface() {
            Some(Interface::Code(signature)) if signature.result_can_repeat_nodes() => ANY_LENGTH,
            _ => arguments.len() + record.len(),
        };
        let result = self.compute(length, {
            let arguments = arguments.clone();
            move |format| read_result(format, &arguments, record)
        });
        let result = match result.await? {
            Ok(result) => result,
            Err(reason) => return Ok(wrong("the result is invalid", &reason.into())),
        };

        let returned = result.clone();
        let spec = &self.task.spec;
        let checked = match (judge.filter(|_| can_judge(spec, case)), &case.expected) {
            (Some(_), _) if result.len() > MAX_CHECKED => {
                let message = format!(
                    "returned more than the {} MiB that are checked",
                    MAX_CHECKED >> 20
                );
                CheckResult::failed(Party::Program.failed(Reason::LongAnswer), message)
            }
            (Some(judge), _) => Box::pin(judge.check(pass, &result, cancel)).await?,
            (None, Some(expected)) => self.compare(arguments, expected, result).await?,
            (None, None) if spec.collects_answers => CheckResult {
                answer: Some(result),
                ..CheckResult::judged(true)
            },
            (None, None) => CheckResult {
                message: Some("not compared: the case has no expected value".to_owned()),
                ..CheckResult::judged(true)
            },
        };
        let is_revealed = spec.reveals_failure && checked.verdict == Verdict::WrongAnswer;
        let longest = if is_revealed {
            MAX_CASE_OUTPUT
        } else {
            MAX_QUOTE
        };
        Ok(CheckResult {
            returned: Some(quote_up_to(&returned, longest)),
            ..checked
        })
    }

    async fn compare(
        &self,
        arguments: Bytes,
        expected: &Content,
        result: Bytes,
    ) -> Result<CheckResult, EarlyEnd> {
        let mut expected = self.read(expected).await?;
        let tolerance = self.calls.tolerance.get();
        let depths = self.calls.unordered_depths();
        // Each depth in any order multiplies the work.
        let length = if depths.len() > 1 {
            ANY_LENGTH
        } else {
            arguments.len() + expected.len() + result.len()
        };
        let checked = self.compute(length, move |format| {
            if let Some(interface) = format.interface() {
                let Ok(normalized) = interface.expected(Some(&arguments), &expected) else {
                    return broken_test("the expected value does not fit the signature".to_owned());
                };
                expected = normalized.into();
            }
            match (Value::parse(&expected), Value::parse(&result)) {
                (Err(error), _) => broken_test(format!("the expected value {error}")),
                (_, Err(_)) => CheckResult::failed(
                    Cause::WRONG_ANSWER,
                    "the result is too large to be compared",
                ),
                (Ok(expected), Ok(found)) => {
                    CheckResult::judged(expected.accepts(found, tolerance, &depths))
                }
            }
        });
        checked.await
    }

    /// Returns what the result of a case shows of it. Whatever cannot be read or parsed is left out,
    /// because the check of the case reports that.
    pub(crate) async fn show(&self, case: &TestCase, is_revealed: bool) -> Shown {
        let mut shown = Shown::default();
        if case.hidden && !is_revealed {
            return shown;
        }

        // A job reveals only one case, and its submitter has no other way to read it.
        let (longest, room) = if is_revealed {
            (MAX_CASE_OUTPUT, MAX_SHOWN_BYTES)
        } else {
            (MAX_QUOTE, MAX_SHOWN_BYTES / self.task.spec.tests.len())
        };
        if let Ok(json) = self.read(&case.stdin).await {
            let named = self.compute(json.len(), move |format| {
                name_arguments(format, &json, longest, room)
            });
            shown.arguments = named.await.unwrap_or_default();
        }
        if let Some(expected) = &case.expected
            && let Ok(json) = self.read(expected).await
        {
            let compact = self.compute(json.len(), move |_| {
                let value = Value::parse(&json).ok()?;
                Some(quote_up_to(&value.to_string().into(), longest))
            });
            shown.expected = compact.await.unwrap_or_default();
        }
        shown
    }
}

/// Returns the result of a record in the notation of the cases, or why it is wrong in any case.
fn read_result(format: &CaseFormat, arguments: &[u8], record: Bytes) -> Result<Bytes, String> {
    if let Some(interface) = format.interface() {
        let result = interface.result(arguments, &record);
        return result
            .map(Bytes::from)
            .map_err(|mismatch| mismatch.to_string());
    }
    Value::parse(&record).map_err(|error| format!("it {error}"))?;
    Ok(record)
}

/// Returns the beginnings of a case's arguments, with at most `longest` bytes each and `room` together.
fn name_arguments(format: &CaseFormat, json: &[u8], longest: usize, room: usize) -> Vec<Argument> {
    let values = match Value::parse(json) {
        Ok(Value::List(values)) if values.len() <= MAX_SHOWN_ARGUMENTS => values,
        _ => return Vec::new(),
    };
    let names = format
        .interface()
        .map(|interface| interface.argument_names())
        .unwrap_or_default();
    let arguments = values.iter().enumerate().map(|(n, value)| Argument {
        name: match names.get(n) {
            Some(name) => (*name).to_owned(),
            None => format!("argument {}", n + 1),
        },
        value: quote_up_to(&value.to_string().into(), longest.min(room / values.len())),
    });
    arguments.collect()
}

/// Returns a failure with its reason. The program chooses that text, so for a hidden case it goes
/// where only the owner of the tests sees it.
fn explained(case: &TestCase, cause: Cause, message: &str, reason: &Bytes) -> CheckResult {
    let reason = quote(reason);
    if case.hidden {
        CheckResult {
            checker_message: Some(reason),
            ..CheckResult::failed(cause, message)
        }
    } else {
        CheckResult::failed(cause, format!("{message}: {reason}"))
    }
}
