//! The cases and the score that follow from the reports of a job's rounds.

use bytes::Bytes;
use quorun_languages::TooLarge;
use quorun_languages::frameworks::report::{End, MAX_TESTS, Report, ReportedTest};
use quorun_ledger::job::{
    JobResult, Judged, Outcome, Output, Party, Points, Reason, Score, TestCase, TestResult,
    UnitTests, Verdict,
};
use quorun_text::report::{is_named, is_test_file};

use super::run::Run;
use crate::judging::cases::{MAX_CASE_OUTPUT, beginning};

/// Maximum length of the name of a test, and of its message, in bytes.
const MAX_NAME: usize = 256;
const MAX_MESSAGE: usize = 1000;
/// Weight of a case whose test has the weight 1. Test files can give fractions.
const UNIT: u32 = 1000;
/// Maximum number of tests or files that a note names.
const MAX_NAMED: usize = 5;

/// A test that a run has reported.
struct Listed {
    name: String,
    weight: u32,
    is_hidden: bool,
    /// Indices of its cases: its own, or those of its subtests.
    cases: Vec<usize>,
    /// True if they are subtests, whose weights only say how they share that of the test.
    is_split: bool,
}

/// Results of the runs so far.
pub(crate) struct Grading<'a> {
    tests: &'a UnitTests,
    listed: Vec<Listed>,
    cases: Vec<TestCase>,
    /// It has the outcome of the first run that has ended badly, if there is one.
    result: JobResult,
    /// True if the number of the tests is known. Otherwise there is no share of them.
    is_whole: bool,
    /// Submitted files that have given way to the tests.
    replaced: Vec<String>,
    /// Score that the last report states in place of that of its tests.
    stated_score: Option<Score>,
}

impl<'a> Grading<'a> {
    pub(crate) fn new(tests: &'a UnitTests) -> Self {
        let result = JobResult {
            outcome: accepted(),
            output: Output::default(),
        };
        Self {
            tests,
            listed: Vec::new(),
            cases: Vec::new(),
            result,
            is_whole: true,
            replaced: Vec::new(),
            stated_score: None,
        }
    }

    /// Returns whether the score is 0, whatever a further round would show.
    pub(crate) fn is_settled(&self) -> bool {
        !self.is_whole && self.has_success()
    }

    fn has_success(&self) -> bool {
        self.result
            .output
            .tests
            .iter()
            .any(|test| test.score() > Score::NONE)
    }

    /// Returns whether the round so far says nothing beside this one, because the visible files
    /// were only helpers. A command reports failures even then.
    fn is_superseded_by(&self, report: &Report) -> bool {
        if self.cases.is_empty() {
            return true;
        }
        if self.tests.command.is_empty() || self.has_success() || !report.has_success() {
            return false;
        }

        // A visible test that a hidden file has replaced must keep its failure.
        let (visible, hidden) = self.tests.by_visibility();
        visible
            .iter()
            .all(|file| hidden.iter().all(|other| other.name != file.name))
    }

    /// Fails a submission that cannot be joined with its tests.
    pub(crate) fn reject(&mut self, error: &TooLarge) {
        self.result.outcome = failed(Reason::NotCompiled, &error.to_string());
        self.is_whole = false;
    }

    /// Adds the result of a round, and the submitted files that it has left out.
    pub(crate) fn add(&mut self, run: Run, left_out: Vec<String>, hidden: bool) {
        let Run {
            mut outcome,
            output,
            report,
        } = run;
        if self.cases.is_empty() && self.replaced.is_empty() {
            self.replaced = left_out;
        }
        if report.is_whole && self.is_superseded_by(&report) {
            *self = Self {
                replaced: std::mem::take(&mut self.replaced),
                ..Self::new(self.tests)
            };
        }

        // A failure that no test explains must not leave the full score.
        correct(&mut outcome, &report, output.stdout_truncated);
        let is_bad = |test: &ReportedTest| !matches!(test.end, End::Passed | End::LeftOut);
        let is_explained = outcome.verdict == Verdict::Accepted || report.tests.iter().any(is_bad);
        self.is_whole &= report.is_whole && is_explained;
        if self.tests.weights.is_empty() {
            self.stated_score = report.score.and_then(Score::new);
        }

        let mut repeated = Vec::from_iter(0..self.listed.len());
        for test in &report.tests {
            let name = printable(&test.name);
            match repeated.iter().position(|n| self.listed[*n].name == name) {
                Some(at) => self.repeat(repeated.remove(at), test, &outcome),
                None => self.list(test, hidden || test.is_hidden, &outcome),
            }
        }

        if !hidden {
            let shown = &mut self.result.output;
            shown.stderr = beginning(&output.stderr, 4 * MAX_CASE_OUTPUT);
            shown.stderr_truncated =
                output.stderr_truncated || shown.stderr.len() < output.stderr.len();
            shown.compile = output.compile;
        } else if !report.is_whole || !is_explained {
            self.add_hidden_failure(&outcome, output);
            let reason = outcome.message.as_deref().unwrap_or("the run has failed");
            outcome.message = Some(format!("with the hidden files: {reason}"));
        }
        self.add_outcome(&outcome);
    }

    /// Adds a hidden case in which the owner of the tests finds why their round has failed.
    fn add_hidden_failure(&mut self, outcome: &Outcome, output: Output) {
        let printed = match output.compile {
            Some(compile) if outcome.verdict == Verdict::CompileError => compile.stderr,
            _ => output.stderr,
        };
        let case = TestCase {
            hidden: true,
            ..TestCase::default()
        };
        self.result.output.tests.push(TestResult {
            stderr: beginning(&printed, MAX_CASE_OUTPUT),
            stderr_truncated: printed.len() > MAX_CASE_OUTPUT,
            ..TestResult::new(&case, outcome.clone())
        });
        self.cases.push(case);
    }

    /// Keeps the deciding verdict, and the largest measurements.
    fn add_outcome(&mut self, outcome: &Outcome) {
        let before = &self.result.outcome;
        let deciding = if before.verdict == Verdict::Accepted
            || !self.is_whole && outcome.verdict != Verdict::Accepted
        {
            outcome
        } else {
            before
        };
        self.result.outcome = Outcome {
            cpu_us: before.cpu_us.max(outcome.cpu_us),
            wall_us: before.wall_us.max(outcome.wall_us),
            memory_kb: before.memory_kb.max(outcome.memory_kb),
            ..deciding.clone()
        };
    }

    /// Adds a test that no run has had.
    fn list(&mut self, test: &ReportedTest, hidden: bool, run: &Outcome) {
        let index = self.listed.len();
        let is_split = self.tests.subtests && !test.subtests.is_empty();
        let name = printable(&test.name);
        let weight = self.weight(test, &test.name, "");
        self.listed.push(Listed {
            name: name.clone(),
            weight,
            is_hidden: hidden,
            cases: Vec::new(),
            is_split,
        });
        if is_split {
            for subtest in &test.subtests {
                self.list_subtest(index, subtest, hidden, run);
            }
        } else {
            let case = TestCase {
                name: Some(name),
                hidden,
                weight,
                ..TestCase::default()
            };
            self.record(index, case, test, run);
        }
    }

    fn list_subtest(&mut self, index: usize, subtest: &ReportedTest, hidden: bool, run: &Outcome) {
        let test = &self.listed[index];
        let name = test.name_of(subtest);
        let weight = match test.weight {
            0 => 0,
            _ => self.weight(subtest, &name, &test.name),
        };
        let case = TestCase {
            name: Some(name),
            hidden: hidden || test.is_hidden,
            weight,
            ..TestCase::default()
        };
        self.record(index, case, subtest, run);
    }

    /// Adds the result that a listed test has with the hidden files. They can give it further subtests.
    fn repeat(&mut self, index: usize, test: &ReportedTest, run: &Outcome) {
        let mut cases = self.listed[index].cases.clone();
        if !self.listed[index].is_split || test.subtests.is_empty() {
            for case in cases {
                self.confirm(case, test.end);
            }
            return;
        }
        for subtest in &test.subtests {
            let name = Some(self.listed[index].name_of(subtest));
            match cases.iter().position(|n| self.cases[*n].name == name) {
                Some(at) => self.confirm(cases.remove(at), subtest.end),
                None => self.list_subtest(index, subtest, true, run),
            }
        }
    }

    /// Fails a visible case that has passed only without the hidden files.
    fn confirm(&mut self, case: usize, end: End) {
        let first = &mut self.result.output.tests[case];
        if end != End::Passed && !first.skipped && first.outcome.verdict == Verdict::Accepted {
            first.score = None;
            first.outcome = failed(
                Reason::WrongAnswer,
                "it has not passed with the hidden files",
            );
        }
    }

    fn record(&mut self, index: usize, case: TestCase, test: &ReportedTest, run: &Outcome) {
        let outcome = match test.end {
            End::Passed => accepted(),
            End::Failed => unexplained(Reason::WrongAnswer),
            End::TimedOut => unexplained(Reason::CpuTime),
            End::Crashed => unexplained(Reason::EndedEarly),
            End::LeftOut => TestResult::skipped(&case).outcome,
            End::NotReached => not_reached(run),
        };

        let mut result = TestResult::new(&case, outcome);
        result.skipped = test.end == End::LeftOut;
        result.score = test.score.and_then(Score::new);
        let texts = result
            .name
            .take_if(|name| case.hidden || name.is_empty())
            .into_iter()
            .chain([cut(test.message.trim(), MAX_MESSAGE)]);
        result.checker = texts
            .filter(|text| !text.is_empty())
            .reduce(|name, message| format!("{name}: {message}"));

        self.result.output.tests.push(result);
        self.listed[index].cases.push(self.cases.len());
        self.cases.push(case);
    }

    /// Returns the weight of the case for a test or a subtest with this full name.
    fn weight(&self, test: &ReportedTest, name: &str, parent: &str) -> u32 {
        (test.weight_by(&self.tests.weights, name, parent) * f64::from(UNIT)).round() as u32
    }

    /// Returns the points that each case is worth.
    fn points(&self) -> Vec<f64> {
        let weight = |case: &TestCase| f64::from(case.weight) / f64::from(UNIT);
        let mut points = Vec::from_iter(self.cases.iter().map(weight));
        for test in self.listed.iter().filter(|test| test.is_split) {
            let all: f64 = test.cases.iter().map(|n| points[*n]).sum();
            for n in test.cases.iter().filter(|_| all > 0.0) {
                points[*n] *= f64::from(test.weight) / f64::from(UNIT) / all;
            }
        }
        points
    }

    /// Returns what matters to the grade, although no test's verdict shows it.
    fn notes(&self) -> Vec<String> {
        let list = |names: &[&str]| {
            let more = if names.len() > MAX_NAMED { ", …" } else { "" };
            names[..names.len().min(MAX_NAMED)].join(", ") + more
        };
        let mut notes = Vec::new();

        let skipped = self.result.output.tests.iter().filter(|test| test.skipped);
        let skipped =
            Vec::from_iter(skipped.map(|test| test.name.as_deref().unwrap_or("a hidden one")));
        if !skipped.is_empty() {
            notes.push(format!(
                "the test files skip {} of their tests: {}",
                skipped.len(),
                list(&skipped)
            ));
        }

        let is_used = |key: &str| {
            self.cases
                .iter()
                .flat_map(|case| &case.name)
                .any(|name| is_named(name, key))
        };
        let unused = Vec::from_iter(
            self.tests
                .weights
                .keys()
                .map(String::as_str)
                .filter(|key| !is_used(key)),
        );
        if self.is_whole && !unused.is_empty() {
            // A key can be almost the name of a hidden test.
            let keys = if self.tests.hidden == 0 {
                list(&unused)
            } else {
                unused.len().to_string()
            };
            notes.push(format!("weights that name no test: {keys}"));
        }

        let replaced = Vec::from_iter(
            self.replaced
                .iter()
                .map(String::as_str)
                .filter(|name| !is_test_file(name)),
        );
        if !replaced.is_empty() {
            notes.push(format!(
                "submitted files that are not used: {}",
                list(&replaced)
            ));
        }
        if self.stated_score.is_some() {
            notes
                .push("the score is the report's total, which is not that of its tests".to_owned());
        }
        notes
    }

    pub(crate) fn finish(mut self) -> JobResult {
        let notes = self.notes();
        let points = self.points();
        let has_subtests = self.listed.iter().any(|test| test.is_split);

        let JobResult { outcome, output } = &mut self.result;
        let replaced = self
            .replaced
            .iter()
            .map(|name| format!("quorun: the submitted {name} gives way to the unit tests\n"));
        output.stderr =
            Bytes::from([String::from_iter(replaced).as_bytes(), &output.stderr].concat());

        let mut results = output.tests.iter().zip(&self.cases);
        let first = results.position(|(result, case)| {
            result.outcome.verdict != Verdict::Accepted && case.weight > 0
        });
        if outcome.verdict == Verdict::Accepted {
            if let Some(index) = first {
                let cause = output.tests[index].outcome.recorded_cause;
                outcome.fail(
                    cause.unwrap_or(Party::Program.failed(Reason::WrongAnswer)),
                    format!("test {} of {}", index + 1, self.cases.len()),
                );
            } else if self.cases.iter().all(|case| case.weight == 0) {
                // Otherwise the control run would have refused the tests.
                let reason = "the submission has left no test that counts";
                outcome.fail(Party::Program.failed(Reason::EndedEarly), reason);
            } else if self.stated_score.is_some_and(|score| score < Score::FULL) {
                outcome.fail(
                    Party::Program.failed(Reason::WrongAnswer),
                    "the report deducts points",
                );
            }
        }

        let message = outcome.message.take().into_iter().chain(notes);
        outcome.message = message.reduce(|all, note| format!("{all}; {note}"));
        if outcome.verdict == Verdict::InternalError {
            return self.result;
        }

        let (judged, _) = Judged::of(&self.cases, &[], &output.tests);
        let mut all = output.tests.iter().zip(&self.cases);
        let mut earned = 0.0;
        if has_subtests || all.any(|(test, case)| !test.skipped && case.weight != UNIT) {
            let all = output.tests.iter_mut().zip(&points);
            for (test, most) in all.filter(|(test, _)| !test.skipped) {
                let share = f64::from(test.score().millionths()) / 1e6 * most;
                test.points = Points::new(share);
                earned += share;
            }
        }

        let score = if !self.is_whole {
            Score::NONE
        } else if let Some(stated) = self.stated_score {
            stated
        } else if has_subtests {
            // Their shares are no whole numbers, which the weights of cases are.
            Score::new(earned / points.iter().sum::<f64>()).unwrap_or(Score::NONE)
        } else {
            judged.score
        };
        outcome.judged = Some(Judged { score, ..judged });
        self.result
    }
}

impl Listed {
    fn name_of(&self, subtest: &ReportedTest) -> String {
        printable(&format!("{}/{}", self.name, subtest.name))
    }
}

fn printable(name: &str) -> String {
    cut(name, MAX_NAME).replace(char::is_control, " ")
}

/// Corrects the verdict of a run, which follows from its exit code, by its report.
fn correct(outcome: &mut Outcome, report: &Report, is_truncated: bool) {
    let ends = || report.tests.iter().map(|test| test.end);

    if report.is_too_long || is_truncated {
        let reason = format!("the report has more than {MAX_TESTS} tests, or more than output_kb");
        outcome.fail(Party::Program.failed(Reason::Output), reason);
    } else if !report.is_whole || ends().any(|end| end == End::NotReached) {
        let reason = if report.tests.is_empty() {
            "no test was reported"
        } else {
            "the run ended before its tests"
        };
        if outcome.verdict == Verdict::Accepted {
            outcome.fail(Party::Program.failed(Reason::EndedEarly), reason);
        }
        outcome.message.get_or_insert_with(|| reason.to_owned());
    } else if ends().any(End::is_failure) && outcome.verdict == Verdict::RuntimeError {
        // Frameworks end like this after a failed test.
        outcome.verdict = Verdict::Accepted;
        outcome.recorded_cause = None;
        outcome.message = None;
    }
}

/// Returns the failure of a test, whose own message says the rest.
fn unexplained(reason: Reason) -> Outcome {
    Outcome {
        message: None,
        ..failed(reason, "")
    }
}

/// Returns the failure of a test that a run has not finished. It names the limit that ended the run.
fn not_reached(run: &Outcome) -> Outcome {
    let mut message = "the run ended before this test did".to_owned();
    if let Some(limit) = &run.message
        && run.verdict != Verdict::RuntimeError
    {
        message.extend([": ", limit]);
    }
    Outcome {
        recorded_cause: run.recorded_cause,
        ..Outcome::without_run(run.verdict, message)
    }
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
