//! Unit tests: the test files run as a plain program that prints a report, which becomes the job's cases.
//!
//! A program can read the files beside it. So hidden files get a second run, from which only verdicts reach
//! the submitter. Names and messages come from the sandbox, and so go where only the problem's owner sees them.

pub(crate) mod framework;

use bytes::Bytes;
use quorun_ledger::SourceFile;
use quorun_ledger::job::{
    JobResult, Judged, Outcome, Output, Party, Reason, Score, TestCase, TestResult, UnitTests,
    Verdict,
};
use quorun_text::report::{End, MAX_TESTS, Report, ReportedTest};

use super::cases::{MAX_CASE_OUTPUT, beginning};
use crate::task::Task;

/// Maximum length of the name of a test, and of its message, in bytes.
const MAX_NAME: usize = 256;
const MAX_MESSAGE: usize = 1000;

/// Results of the runs so far.
pub(crate) struct Grading<'a> {
    tests: &'a UnitTests,
    cases: Vec<TestCase>,
    /// It has the outcome of the first run that has ended badly, if there is one.
    result: JobResult,
    /// True if the number of the tests is known. Otherwise there is no share of them.
    is_whole: bool,
    notes: String,
}

impl<'a> Grading<'a> {
    pub(crate) fn new(tests: &'a UnitTests) -> Self {
        let result = JobResult {
            outcome: accepted(),
            output: Output::default(),
        };
        Self {
            tests,
            cases: Vec::new(),
            result,
            is_whole: true,
            notes: String::new(),
        }
    }

    /// Returns the task of the run with or without the hidden files, if that is needed.
    pub(crate) fn task(&mut self, task: &Task, hidden: bool) -> Option<Task> {
        let (visible, secret) = self.tests.by_visibility();
        let is_kept = |file: &&SourceFile| secret.iter().all(|other| other.name != file.name);
        let files = match hidden {
            false if !visible.is_empty() => visible.to_vec(),
            // The visible files may be only helpers.
            true if !secret.is_empty() && (self.is_whole || self.cases.is_empty()) => visible
                .iter()
                .filter(is_kept)
                .chain(secret)
                .cloned()
                .collect(),
            _ => return None,
        };
        let (task, left_out) = framework::reporting(task, self.tests, &files)
            .map_err(|reason| {
                (self.result.outcome, self.is_whole) = (failed(Reason::NotStarted, &reason), false);
            })
            .ok()?;
        if self.cases.is_empty() && self.notes.is_empty() {
            self.notes.extend(left_out.iter().map(|file| {
                format!(
                    "quorun: the submitted {} gives way to the unit tests\n",
                    file.name
                )
            }));
        }
        Some(task)
    }

    /// Adds the result of such a task.
    pub(crate) fn add(
        &mut self,
        JobResult {
            mut outcome,
            output,
        }: JobResult,
        hidden: bool,
    ) {
        let report = Report::parse(&String::from_utf8_lossy(&output.stdout));
        if self.cases.is_empty() && report.is_whole {
            *self = Self {
                notes: std::mem::take(&mut self.notes),
                ..Self::new(self.tests)
            };
        }
        let has = |end| report.tests.iter().any(|test| test.end == end);
        if report.tests.len() > MAX_TESTS || output.stdout_truncated {
            outcome.fail(
                Party::Program.failed(Reason::Output),
                format!("the report has more than {MAX_TESTS} tests, or more than output_kb"),
            );
        } else if !report.is_whole || has(End::NotReached) {
            let reason = if report.tests.is_empty() {
                "no test was reported"
            } else {
                "the run ended before its tests"
            };
            if outcome.verdict == Verdict::Accepted {
                outcome.fail(Party::Program.failed(Reason::EndedEarly), reason);
            }
            outcome.message.get_or_insert_with(|| reason.to_owned());
        } else if has(End::Failed) && outcome.verdict == Verdict::RuntimeError {
            // Frameworks end like this after a failed test.
            (outcome.verdict, outcome.recorded_cause, outcome.message) =
                (Verdict::Accepted, None, None);
        }
        // A failure that no test explains must not leave the full score.
        self.is_whole &= report.is_whole
            && (outcome.verdict == Verdict::Accepted || has(End::Failed) || has(End::NotReached));
        let mut repeated = Vec::from_iter(0..self.cases.len());
        for test in &report.tests {
            let name = Some(cut(&test.name, MAX_NAME).replace(char::is_control, " "));
            match repeated.iter().position(|n| self.cases[*n].name == name) {
                Some(at) => self.repeat(repeated.remove(at), test),
                None => self.record(
                    TestCase {
                        name,
                        hidden,
                        weight: self.weight(&test.name),
                        ..TestCase::default()
                    },
                    test,
                    &outcome,
                ),
            }
        }
        if !hidden {
            let own = &mut self.result.output;
            own.stderr = beginning(&output.stderr, 4 * MAX_CASE_OUTPUT);
            (own.stderr_truncated, own.compile) = (
                output.stderr_truncated || own.stderr.len() < output.stderr.len(),
                output.compile,
            );
        } else if !self.is_whole {
            // The owner of the tests must be able to find the cause.
            let printed = output
                .compile
                .filter(|_| outcome.verdict == Verdict::CompileError)
                .map_or(output.stderr, |compile| compile.stderr);
            let case = TestCase {
                hidden,
                ..TestCase::default()
            };
            let (stderr, stderr_truncated) = (
                beginning(&printed, MAX_CASE_OUTPUT),
                printed.len() > MAX_CASE_OUTPUT,
            );
            self.result.output.tests.push(TestResult {
                stderr,
                stderr_truncated,
                ..TestResult::new(&case, outcome.clone())
            });
            self.cases.push(case);
            outcome.message = Some(format!(
                "with the hidden files: {}",
                outcome.message.as_deref().unwrap_or("the run has failed")
            ));
        }
        let before = &self.result.outcome;
        let (cpu_us, wall_us, memory_kb) = (
            before.cpu_us.max(outcome.cpu_us),
            before.wall_us.max(outcome.wall_us),
            before.memory_kb.max(outcome.memory_kb),
        );
        let deciding = if before.verdict == Verdict::Accepted || !self.is_whole {
            outcome
        } else {
            before.clone()
        };
        self.result.outcome = Outcome {
            cpu_us,
            wall_us,
            memory_kb,
            ..deciding
        };
    }

    /// Fails a visible test that has passed only without the hidden files.
    fn repeat(&mut self, index: usize, test: &ReportedTest) {
        let first = &mut self.result.output.tests[index].outcome;
        if test.end != End::Passed && first.verdict == Verdict::Accepted {
            *first = failed(
                Reason::WrongAnswer,
                "it has not passed with the hidden files",
            );
        }
    }

    fn record(&mut self, case: TestCase, test: &ReportedTest, run: &Outcome) {
        let outcome = match test.end {
            End::Passed => accepted(),
            End::Failed => Outcome {
                message: None,
                ..failed(Reason::WrongAnswer, "")
            },
            End::NotReached => Outcome {
                recorded_cause: run.recorded_cause,
                ..Outcome::without_run(run.verdict, "the run ended before this test did")
            },
        };
        let mut result = TestResult::new(&case, outcome);
        let texts = result
            .name
            .take_if(|name| case.hidden || name.is_empty())
            .into_iter()
            .chain([cut(test.message.trim(), MAX_MESSAGE)]);
        result.checker = texts
            .filter(|text| !text.is_empty())
            .reduce(|name, message| format!("{name}: {message}"));
        self.result.output.tests.push(result);
        self.cases.push(case);
    }

    fn weight(&self, name: &str) -> u32 {
        let fitting = self
            .tests
            .weights
            .iter()
            .filter(|(key, _)| names(key, name));
        // The last part of a name is the most specific.
        fitting
            .max_by_key(|(key, _)| (name.rfind(*key).map(|at| at + key.len()), key.len()))
            .map_or(1, |(_, weight)| *weight)
    }

    pub(crate) fn finish(mut self) -> JobResult {
        let JobResult { outcome, output } = &mut self.result;
        let is_used = |key: &&String| {
            self.cases
                .iter()
                .flat_map(|case| &case.name)
                .any(|name| names(key, name))
        };
        let unused = self
            .tests
            .weights
            .keys()
            .filter(|key| !is_used(key))
            .count();
        if self.is_whole && unused > 0 {
            self.notes += &format!("quorun: weights that name no test: {unused}\n");
        }
        output.stderr = Bytes::from([self.notes.as_bytes(), &output.stderr].concat());
        let mut results = output.tests.iter().zip(&self.cases);
        let first = results.position(|(result, case)| {
            result.outcome.verdict != Verdict::Accepted && case.weight > 0
        });
        if let (Verdict::Accepted, Some(index)) = (outcome.verdict, first) {
            outcome.fail(
                Party::Program.failed(Reason::WrongAnswer),
                format!("test {} of {}", index + 1, self.cases.len()),
            );
        }
        let (judged, _) = Judged::of(&self.cases, &[], &output.tests);
        outcome.judged = Some(Judged {
            score: if self.is_whole {
                judged.score
            } else {
                Score::NONE
            },
            ..judged
        });
        self.result
    }
}

/// Returns whether the name of a test has a key as whole words.
fn names(key: &str, name: &str) -> bool {
    let is_word = |sign: char| sign.is_alphanumeric() || sign == '_';
    name.match_indices(key).any(|(at, _)| {
        !name[..at].ends_with(is_word) && !name[at + key.len()..].starts_with(is_word)
    })
}

fn accepted() -> Outcome {
    Outcome {
        message: None,
        ..Outcome::without_run(Verdict::Accepted, "")
    }
}

fn failed(reason: Reason, message: &str) -> Outcome {
    Outcome::failed(Party::Program.failed(reason), message)
}

fn cut(text: &str, most: usize) -> String {
    let end = text.floor_char_boundary(most);
    format!(
        "{}{}",
        &text[..end],
        if end < text.len() { "…" } else { "" }
    )
}
