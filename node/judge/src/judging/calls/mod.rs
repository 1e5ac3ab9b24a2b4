//! Test cases that call a function of the program, or assert something about it.
//!
//! A harness in the program's language loads the program and makes the calls. It shares the
//! program's process, so the node trusts nothing that it reports: it gets the arguments but never the
//! expected values, and the warden enforces the limits.
//!
//! Only Python's assertions run in another process (`sandbox/harness/apart_link.py`). That harness gets
//! them in a file, and a further random word, the *seal*, unless they are to share the process. It reads
//! the seal only if it stays apart, and then begins its records with the line `%SEAL`.
//!
//! # Protocol
//!
//! The harness reads its cases from stdin, separated by NUL: lists of arguments in JSON, or the code of
//! assertions. For each it appends a line, its *record*, to a file that the warden collects:
//!
//! | record | function | assertion |
//! | --- | --- | --- |
//! | `=…` | the returned value, in JSON | its proof: a random word, from a file that the harness has removed; half of it is enough |
//! | `!…` | why the value cannot be written | why it has failed |
//! | `?…` | why it cannot be called | its proof, and why it has decided nothing |
//! | `#…` | | its proof, and why it or the setup cannot be compiled |
//! | `^…` | the uncaught exception, in one line | |
//! | `~` | in a [series](reuse): the program needs a process of its own | |
//!
//! For an assertion, `?` and `#` blame the test. They have the proof, so that a program cannot
//! escape its verdict by writing them. An interpreter's `=` shows only the first half, so that the
//! program cannot turn that record into one of them. A `?` with only the proof has reached its end without a check,
//! which is enough for a plain assertion.
//!
//! The harness of an interpreter or a JVM puts a line `@…` before a function's record, with the
//! microseconds of CPU time since it began to load the program, or since the previous record. That
//! figure is only shown.
//!
//! An exception ends the process as it would without a harness, and its record only explains that end.
//! A case without another record has failed, whatever the exit code.
//!
//! With a signature, cases and values have the form that [`quorun_languages::signature`] describes.
//!
//! Languages that cannot load a program have their assertion joined with it instead.
//! [`quorun_languages`] adds the harness in both cases.
//!
//! # Shared processes
//!
//! Several cases can share a run, which has the limits of a single one. If the run ends early, the next
//! one begins with the first case that has no record. So only the first case of a run can be blamed for
//! its end, and each run decides at least one case. After each case the harness prints a separator, by
//! which the node divides the output. A run that fails after its last record loses that record, so that
//! some case always bears the failure.
//!
//! [`reuse`] is nearly as fast, and keeps the cases apart.

pub(crate) mod bytecode;
mod function;
pub(crate) mod reuse;

use std::hash::{BuildHasher, RandomState};

use bytes::Bytes;
use quorun_languages::runtime_errors::stack_overflow;
use quorun_languages::{Family, file};
use quorun_model::job::{Calls, JobResult, Outcome, Output, Party, Reason, TestCase, Verdict};
use quorun_model::{Content, SourceFile};
use quorun_warden::protocol::Collect;
use tokio_util::sync::CancellationToken;

pub(crate) use self::function::{Function, Shown};
use super::cases::{Cases, beginning, is_unjudged};
use super::checker::{CheckResult, CheckedRun, JobChecker, Pass};
use crate::running::program::RunParams;
use crate::running::request;
use crate::running::tries::EarlyEnd;

const RECORDS: &str = "__quorun__/records";
const PROOFS: &str = "__quorun__/proofs";
const SETUP: &str = "__quorun__/setup";
const ASSERTIONS: &str = "__quorun__/assertions";
const SEAL: &str = "__quorun__/seal";
const SEPARATOR: &[u8] = b"\0\x1e";

/// Description of the first run of a case that is repeated in another process.
pub(crate) const SHARED_PROCESS_ENDED: &str = "shared a process that ended early";

/// Maximum size of the arguments and expected values of the cases that share a run, in bytes.
const MAX_SHARED: u64 = 1 << 20;
/// Maximum length of the line with a case's own time, in bytes.
const MAX_TIME_LINE: u64 = 16;
/// Maximum length of a returned value or a message in a result, in bytes.
const MAX_QUOTE: usize = 1 << 10;

/// The test cases of one run.
#[derive(Debug)]
pub(crate) struct Batch<'a> {
    /// All cases of the job.
    all: &'a Cases<'a>,
    calls: &'a Calls,
    cases: &'a [TestCase],
    /// Key of the proofs.
    random: RandomState,
}

/// The cases that a run has decided.
pub(crate) struct CheckedBatch {
    /// Their results, from the first case of the run on.
    pub(crate) results: Vec<CheckedRun>,
    /// True if the process ended during the case behind them, which therefore runs again.
    pub(crate) interrupts_next: bool,
}

impl<'a> Batch<'a> {
    /// Returns the cases of the run that begins with the case `first`, if the task has calls.
    pub(crate) fn new(all: &'a Cases<'a>, first: usize, may_share: bool) -> Option<Self> {
        let task = all.task();
        let calls = task.spec.checker.calls()?;
        let rest = task.spec.tests.get(first..)?;
        let first = rest.first()?;

        let mut size = 0;
        let shared = rest.iter().take_while(|case| {
            size += case.stdin.size() + case.expected.as_ref().map_or(0, Content::size);
            may_share && calls.share_process && size <= MAX_SHARED && can_share(first, case)
        });
        Some(Self {
            all,
            calls,
            cases: &rest[..shared.count().max(1)],
            random: RandomState::new(),
        })
    }

    pub(crate) const fn is_shared(&self) -> bool {
        self.cases.len() > 1
    }

    /// Returns the number of the cases.
    pub(crate) const fn size(&self) -> usize {
        self.cases.len()
    }

    fn proof(&self, case: usize) -> String {
        let [first, second] = [0, 1].map(|half| self.random.hash_one((case, half)));
        format!("{first:016x}{second:016x}")
    }

    /// Returns the word by which a harness proves that it has run apart from the program.
    fn seal(&self) -> String {
        self.proof(usize::MAX)
    }

    /// Gives the harness for Python its assertions in a file that it can remove, which stdin is not.
    fn prepare_isolation(&self, params: &mut RunParams) {
        let is_shared = self.calls.plain_assertions
            || self.calls.isolate_tests == Some(false)
            || self.cases[0].is_shared;
        let seal = if is_shared {
            String::new()
        } else {
            self.seal()
        };
        params.data.push(file(SEAL, seal));
        params.data.push(SourceFile {
            content: std::mem::take(&mut params.stdin),
            ..file(ASSERTIONS, "")
        });
    }

    /// Returns the maximum size of all records, in bytes.
    fn room(&self) -> u64 {
        let expected = match self.all.function() {
            Some(function) => self
                .cases
                .iter()
                .map(|case| function.record_size(case))
                .sum(),
            None => 0,
        };
        request::compared_bytes(&self.all.task().spec.limits, expected)
    }

    /// Turns the parameters of the first case's run into those of the batch.
    pub(crate) async fn add_calls(
        &self,
        params: &mut RunParams,
        may_reuse: bool,
    ) -> Result<(), EarlyEnd> {
        let mut inputs = Vec::new();
        for case in self.cases {
            inputs.push(match self.all.function() {
                Some(function) => function.input(case).await?,
                None => case.stdin.clone(),
            });
        }
        params.stdin = if let [only] = &inputs[..] {
            only.clone()
        } else {
            // A case with a stored file shares no process.
            let inputs = Vec::from_iter(inputs.iter().filter_map(Content::inline));
            Bytes::from(inputs.join(&0)).into()
        };

        let task = self.all.task();
        if may_reuse && reuse::suits(task, &self.cases[0]) {
            let stdin = task.files.read(&params.stdin).await;
            params.stdin = stdin.map_err(EarlyEnd::Retry)?.into();
            params.is_series = true;
        }

        if !self.calls.is_function() {
            let proofs = Vec::from_iter((0..self.cases.len()).map(|case| self.proof(case)));
            params.data.push(file(PROOFS, proofs.join("\n")));
            params.data.push(file(SETUP, self.calls.setup.clone()));
            if Family::of(&task.language) == Some(Family::Python) {
                self.prepare_isolation(params);
            }
        }
        params.compared = None;
        params.collect = Some(Collect {
            names: vec![RECORDS.to_owned()],
            bytes: self.room() + MAX_TIME_LINE * self.cases.len() as u64,
            whole_bytes: 0,
        });
        Ok(())
    }

    /// Returns what a run has decided.
    pub(crate) async fn check_records(
        &self,
        mut run: JobResult,
        judge: &mut Option<JobChecker<'_>>,
        cancel: &CancellationToken,
    ) -> Result<CheckedBatch, EarlyEnd> {
        let file = run.output.files.pop().unwrap_or_default();
        // A failure belongs to the last case at the latest.
        let most = match run.outcome.verdict {
            Verdict::Accepted => self.cases.len(),
            verdict if is_unjudged(verdict) => {
                return Ok(CheckedBatch {
                    results: vec![CheckedRun {
                        result: run,
                        check: None,
                        isolated: None,
                    }],
                    interrupts_next: false,
                });
            }
            _ => self.cases.len() - 1,
        };

        let mut content = file.content;
        let seal = format!("%{}\n", self.seal());
        let is_sealed = content.starts_with(seal.as_bytes());
        if is_sealed {
            content = content.slice(seal.len()..);
        }
        let isolated = (!self.calls.is_function()).then_some(is_sealed);

        let (mut records, exception) = split_records(&content, self.cases.len());
        records.truncate(most);
        let begun = self.cases.len().min(records.len() + 1) as u64;
        let mut results = Vec::new();
        for (n, Record { content, own_us }) in records.into_iter().enumerate() {
            let case = &self.cases[n];
            let mut checked = match self.all.function() {
                Some(function) => {
                    let args = self.all.groups().checker_args(case);
                    let pass = Pass {
                        case,
                        input: None,
                        args,
                    };
                    function
                        .check(&pass, content, judge.as_mut(), cancel)
                        .await?
                }
                None => self.check_assertion(n, content),
            };
            checked.own_us = own_us.map(|own_us| own_us.min(run.outcome.cpu_us));
            let ends_job = is_unjudged(checked.verdict);
            results.push(CheckedRun {
                result: self.take_share(&mut run, begun),
                check: Some(checked),
                isolated,
            });
            if ends_job {
                break;
            }
        }

        let interrupts_next = (1..self.cases.len()).contains(&results.len());
        if results.is_empty() {
            let exception = exception
                .or_else(|| stack_overflow(&mut run.output.stderr))
                .or_else(|| crash(&run.outcome));
            let raised = exception.and_then(|text| raised(&self.cases[0], &run.outcome, &text));
            let checked =
                raised.or_else(|| self.without_record(run.outcome.verdict, file.truncated));
            results.push(CheckedRun {
                result: run,
                check: checked,
                isolated,
            });
        }
        if let Some(function) = self.all.function()
            && let Some(fault) = function.invalid_arguments(&self.cases[0]).await?
        {
            results[0].check = Some(fault);
        }
        Ok(CheckedBatch {
            results,
            interrupts_next,
        })
    }

    /// Takes the next case's part of a run that has begun so many cases: its own output, and an equal
    /// share of the times.
    fn take_share(&self, run: &mut JobResult, begun: u64) -> JobResult {
        if !self.is_shared() {
            return run.clone();
        }
        let (stdout, stdout_truncated) = take_output(&mut run.output.stdout);
        let (stderr, stderr_truncated) = take_output(&mut run.output.stderr);
        JobResult {
            outcome: Outcome {
                exit_code: Some(0),
                signal: None,
                cpu_us: run.outcome.cpu_us / begun,
                wall_us: run.outcome.wall_us / begun,
                ..run.outcome.clone()
            },
            output: Output {
                stdout,
                stderr,
                stdout_truncated,
                stderr_truncated,
                ..Output::default()
            },
        }
    }

    /// Explains why the first case has no record, unless the run's own verdict does.
    fn without_record(&self, verdict: Verdict, is_cut: bool) -> Option<CheckResult> {
        if is_cut {
            let message = format!(
                "returned more than the {} KiB that are compared",
                self.room() / 1024
            );
            return Some(CheckResult::failed(
                Party::Program.failed(Reason::LongAnswer),
                message,
            ));
        }
        let message = match self.all.function() {
            Some(_) => "the program ended before the function returned",
            None => "the program ended before the end of the assertion",
        };
        let cause = Party::Program.failed(Reason::EndedEarly);
        (verdict == Verdict::Accepted).then(|| CheckResult::failed(cause, message))
    }

    fn check_assertion(&self, n: usize, mut record: Bytes) -> CheckResult {
        let kind = record.split_to(record.len().min(1));
        let failed = |reason, message: &str| CheckResult {
            checker_message: Some(quote(&record)),
            ..CheckResult::failed(Party::Program.failed(reason), message)
        };
        let proof = self.proof(n);
        let blamed = |reason, message: &str| CheckResult {
            checker_message: Some(quote(&record.slice(proof.len()..))),
            ..CheckResult::failed(Party::Checker.failed(reason), message)
        };
        match &kind[..] {
            b"=" if record == proof || record == proof[..proof.len() / 2] => {
                CheckResult::judged(true)
            }
            b"!" => failed(Reason::WrongAnswer, "the assertion has failed"),
            b"?" if record == proof && self.calls.plain_assertions => CheckResult::judged(true),
            b"?" if record == proof => {
                broken_test("the assertion decides nothing: it has reached no check".to_owned())
            }
            b"?" if record.starts_with(proof.as_bytes()) => {
                blamed(Reason::InvalidResult, "the assertion decides nothing")
            }
            b"#" if record.starts_with(proof.as_bytes()) => {
                blamed(Reason::NotCompiled, "the tests cannot be compiled")
            }
            _ => failed(Reason::WrongAnswer, "the program has forged its result"),
        }
    }
}

/// The harness's report of a case.
struct Record {
    content: Bytes,
    own_us: Option<u64>,
}

/// Returns the complete records of up to so many cases, and the exception that follows them.
fn split_records(file: &Bytes, cases: usize) -> (Vec<Record>, Option<Bytes>) {
    let lines = file.split_inclusive(|byte| *byte == b'\n');
    let mut records = Vec::new();
    let mut own_us = None;
    for line in lines.map_while(|line| line.strip_suffix(b"\n")) {
        if let Some(exception) = line.strip_prefix(b"^") {
            return (records, Some(file.slice_ref(exception)));
        }
        if let Some(digits) = line.strip_prefix(b"@") {
            own_us = str::from_utf8(digits).ok().and_then(|own| own.parse().ok());
        } else if records.len() < cases {
            let content = file.slice_ref(line);
            let own_us = own_us.take();
            records.push(Record { content, own_us });
        } else {
            break;
        }
    }
    (records, None)
}

/// Names the usual reasons for the signal of a crash, which has no exception.
fn crash(outcome: &Outcome) -> Option<Bytes> {
    let reasons = match outcome.signal? {
        4 | 5 => "unreachable code was reached: look for a missing return, or a null pointer",
        8 => "an integer was divided by zero, or the quotient is too large",
        11 => {
            "invalid memory access: look for a null pointer, an index out of range, or endless recursion"
        }
        _ => return None,
    };
    Some(Bytes::from(reasons))
}

/// Explains a runtime error by its exception. That text can quote the arguments, so for a hidden case
/// it goes where only the owner of the tests sees it.
fn raised(case: &TestCase, outcome: &Outcome, exception: &Bytes) -> Option<CheckResult> {
    if outcome.verdict != Verdict::RuntimeError || exception.is_empty() {
        return None;
    }
    let exception = quote(exception);
    let mut checked = CheckResult::failed(outcome.cause()?, &exception);
    if case.hidden {
        checked.message.clone_from(&outcome.message);
        checked.checker_message = Some(exception);
    } else if let Some(end) = &outcome.message {
        checked.message = Some(format!("{exception} ({end})"));
    }
    Some(checked)
}

/// Returns whether a case can run in the process of another. A visible case must not see a hidden one.
fn can_share(first: &TestCase, case: &TestCase) -> bool {
    (first.hidden, first.is_shared) == (case.hidden, case.is_shared)
        && starts_alike(first, case)
        && case.stdin.stored().is_none()
}

/// Returns whether the processes of two cases have the same limits, arguments and files.
fn starts_alike(first: &TestCase, case: &TestCase) -> bool {
    (first.cpu_ms, first.wall_ms) == (case.cpu_ms, case.wall_ms)
        && first.args == case.args
        && first.files == case.files
}

fn broken_test(message: String) -> CheckResult {
    CheckResult::failed(Party::Checker.failed(Reason::InvalidResult), message)
}

/// Takes the output up to the next separator. Also returns whether its end is missing.
fn take_output(rest: &mut Bytes) -> (Bytes, bool) {
    match rest
        .windows(SEPARATOR.len())
        .position(|bytes| bytes == SEPARATOR)
    {
        Some(end) => (rest.split_to(end + SEPARATOR.len()).slice(..end), false),
        None => (std::mem::take(rest), true),
    }
}

fn quote(text: &Bytes) -> String {
    quote_up_to(text, MAX_QUOTE)
}

/// Returns at most `limit` bytes of a text, with a mark if it is cut.
pub(super) fn quote_up_to(text: &Bytes, limit: usize) -> String {
    let end = if text.len() > limit { "…" } else { "" };
    // A replacement character would take three bytes for one.
    String::from_utf8_lossy(&beginning(text, limit)).replace('\u{fffd}', "?") + end
}
