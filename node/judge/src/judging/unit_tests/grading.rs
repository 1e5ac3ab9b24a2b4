//! The cases and the score that follow from the reports of a job's rounds.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorun_languages::TooLarge;
use quorun_languages::frameworks::pairing::pair_names;
use quorun_languages::frameworks::report::{End, FileUse, Group, MAX_TESTS, Report, ReportedTest};
use quorun_model::job::{
    Cause, JobResult, Notice, Outcome, Output, Party, Points, Reason, Score, TestCase, TestResult,
    TestRun, UnitTests, Verdict, Yardstick,
};
use quorun_text::report::{is_named, is_test_file};

use super::run::{Restarts, Run};
use super::sandboxes::MAX_FURTHER_TIME;
use super::sheet::{Entry, MAX_MESSAGE, Sheet, count, cut, share};
use crate::judging::cases::{MAX_CASE_OUTPUT, beginning, is_unjudged};
use crate::judging::secrecy::concealed;

/// Maximum length of the name of a test, in bytes.
const MAX_NAME: usize = 256;
/// Maximum weight that a report can give a test.
const MAX_WEIGHT: f64 = 1e6;
/// Maximum number of tests or files that a note names.
const MAX_NAMED: usize = 5;

/// A test that a run has reported.
struct Listed {
    name: String,
    weight: f64,
    group: Option<Group>,
    is_hidden: bool,
    is_isolated: bool,
    /// Indices of its cases: its own, or those of its subtests.
    cases: Vec<usize>,
    /// True if they are subtests, whose weights only say how they share that of the test.
    is_split: bool,
}

/// Results of the runs so far.
pub(crate) struct Grading<'a> {
    tests: &'a UnitTests,
    /// True if the submitter must not learn from the hidden run what a program can choose.
    conceals: bool,
    /// Outcome of the visible run, whose measurements anybody may see.
    visible_outcome: Outcome,
    listed: Vec<Listed>,
    cases: Vec<Entry>,
    /// Hidden cases that only hold output for the owner of the tests.
    private_output: Vec<TestResult>,
    /// The run that is being added, if there are two.
    current_run: Option<TestRun>,
    /// Error that has kept the visible files from running, after a colon.
    first_error: String,
    /// It has the outcome of the first run that has ended badly, if there is one.
    result: JobResult,
    /// True if the number of the tests is known from the reports.
    is_whole: bool,
    /// True if a run has ended badly or its report is cut off, and no test explains that.
    has_failed_run: bool,
    /// Submitted files that have given way to the tests.
    replaced: Vec<String>,
    /// Score that the last report states in place of that of its tests.
    stated_score: Option<Score>,
    /// Sum of the bonuses and penalties that tests give beyond their weights, in points.
    extra_points: f64,
    restarts: Restarts,
    /// Submitted sources without which the tests have compiled.
    unbuilt: Vec<String>,
    files: FileUse,
}

impl<'a> Grading<'a> {
    pub(crate) fn new(tests: &'a UnitTests, has_outside_submitter: bool) -> Self {
        let result = JobResult {
            outcome: accepted(),
            output: Output::default(),
        };
        Self {
            tests,
            conceals: has_outside_submitter && tests.hidden > 0,
            visible_outcome: accepted(),
            listed: Vec::new(),
            cases: Vec::new(),
            private_output: Vec::new(),
            current_run: None,
            first_error: String::new(),
            result,
            is_whole: true,
            has_failed_run: false,
            replaced: Vec::new(),
            stated_score: None,
            extra_points: 0.0,
            restarts: Restarts::default(),
            unbuilt: Vec::new(),
            files: FileUse::default(),
        }
    }

    /// Returns whether the score is 0, whatever a further round would show.
    pub(crate) fn is_settled(&self) -> bool {
        if self.has_yardstick() {
            return is_unjudged(self.result.outcome.verdict);
        }
        !self.is_whole && self.has_success()
    }

    pub(crate) const fn has_yardstick(&self) -> bool {
        self.tests.yardstick.is_some()
    }

    pub(crate) const fn lists_tests(&self) -> bool {
        self.tests.list_tests
    }

    fn has_success(&self) -> bool {
        self.cases
            .iter()
            .any(|case| case.outcome.verdict == Verdict::Accepted || case.score > Some(Score::NONE))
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
        !self.replaces_visible_file()
    }

    fn replaces_visible_file(&self) -> bool {
        let (visible, hidden) = self.tests.by_visibility();
        visible
            .iter()
            .any(|file| hidden.iter().any(|other| other.name == file.name))
    }

    /// Fails a submission that cannot be joined with its tests.
    pub(crate) fn reject(&mut self, error: &TooLarge) {
        self.result.outcome = failed(Reason::NotCompiled, &error.to_string());
        self.is_whole = false;
        self.has_failed_run = true;
    }

    /// Adds the result of a round, and the submitted files that it has left out.
    pub(crate) fn add(&mut self, run: Run, left_out: Vec<String>, hidden: bool) {
        if !hidden && run.is_unloaded() && !run.report.hides_output {
            self.first_error = run.first_error();
        }
        let Run {
            mut outcome,
            output,
            mut report,
            restarts,
            unbuilt,
            tested_directories: _,
        } = run;
        if self.cases.is_empty() && self.replaced.is_empty() {
            self.replaced = left_out;
        }
        if report.is_whole && self.is_superseded_by(&report) {
            *self = Self {
                replaced: std::mem::take(&mut self.replaced),
                ..Self::new(self.tests, self.conceals)
            };
        }

        self.restarts.add(restarts);
        self.files.append(std::mem::take(&mut report.files));
        if !unbuilt.is_empty() {
            self.unbuilt = unbuilt;
        }

        // A failure that no test explains must not leave the full score.
        let has_failed =
            outcome.verdict != Verdict::Accepted || report.is_too_long || output.stdout_truncated;
        correct(&mut outcome, &report, output.stdout_truncated);
        let is_bad = |test: &ReportedTest| !matches!(test.end, End::Passed | End::LeftOut);
        let is_explained = outcome.verdict == Verdict::Accepted || report.tests.iter().any(is_bad);
        self.is_whole &= report.is_whole && is_explained;
        self.has_failed_run |= has_failed && !(report.is_whole && is_explained);
        if self.tests.weights.is_empty() {
            self.stated_score = report.score.and_then(Score::new);
        }

        if self.tests.hidden > 0 {
            self.current_run = Some(if hidden {
                TestRun::Hidden
            } else {
                TestRun::Visible
            });
        }
        self.add_tests(&report, hidden, &outcome);

        let has_ended_early = !report.is_whole || !is_explained;
        if !hidden {
            self.visible_outcome = outcome.clone();
            self.show(output, &report);
        } else if has_ended_early {
            let printed = match output.compile {
                Some(compile) if outcome.verdict == Verdict::CompileError => compile.stderr,
                _ => output.stderr,
            };
            self.keep_private(
                TestResult::new(&TestCase::default(), outcome.clone()),
                &printed,
            );
        }
        if hidden && self.conceals {
            outcome = with_measurements(&concealed(&outcome), &outcome);
        }
        if hidden && has_ended_early {
            let reason = outcome.message.as_deref().unwrap_or("the run has failed");
            outcome.message = Some(format!("with the hidden files: {reason}"));
        }
        self.add_outcome(&outcome);
    }

    fn add_tests(&mut self, report: &Report, hidden: bool, run: &Outcome) {
        let names = Vec::from_iter(report.tests.iter().map(|test| printable(&test.name)));
        let earlier = Vec::from_iter(self.listed.iter().map(|test| test.name.as_str()));
        let repeated = find_repeated(&names, &earlier);
        for (test, index) in report.tests.iter().zip(repeated) {
            match index {
                Some(index) => self.repeat(index, test, run),
                None => self.list(test, hidden || test.is_hidden, run),
            }
        }
    }

    /// Gives the submitter the output of the visible run, as far as its report permits.
    fn show(&mut self, output: Output, report: &Report) {
        let shown = &mut self.result.output;
        shown.compile = output.compile;
        shown.stdout = beginning(&Bytes::from(report.remarks.clone()), MAX_CASE_OUTPUT);
        shown.stdout_truncated = shown.stdout.len() < report.remarks.len();
        if !report.hides_output {
            shown.stderr = beginning(&output.stderr, 4 * MAX_CASE_OUTPUT);
            shown.stderr_truncated =
                output.stderr_truncated || shown.stderr.len() < output.stderr.len();
        } else if !output.stderr.is_empty() {
            self.keep_private(TestResult::skipped(&TestCase::default()), &output.stderr);
        }
    }

    /// Adds a hidden case in which the owner of the tests finds what a run has printed.
    fn keep_private(&mut self, result: TestResult, printed: &Bytes) {
        self.private_output.push(TestResult {
            hidden: true,
            stderr: beginning(printed, MAX_CASE_OUTPUT),
            stderr_truncated: printed.len() > MAX_CASE_OUTPUT,
            ..result
        });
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
        let weight = self.weight(test, test.weighed_name(), "");
        // With `weights`, the points of the test's own file mean nothing.
        let has_own_points = test.weight.is_some() && self.tests.weights.is_empty();
        if has_own_points && test.end != End::LeftOut && test.extra.is_finite() {
            self.extra_points += test.extra;
        }
        self.listed.push(Listed {
            name: name.clone(),
            weight,
            group: test.weighed_group(&self.tests.weights),
            is_hidden: hidden,
            is_isolated: test.is_isolated,
            cases: Vec::new(),
            is_split,
        });
        if is_split {
            for subtest in &test.subtests {
                self.list_subtest(index, subtest, hidden, run);
            }
        } else {
            self.record(index, name, weight, hidden, test, run);
        }
    }

    fn list_subtest(&mut self, index: usize, subtest: &ReportedTest, hidden: bool, run: &Outcome) {
        let test = &self.listed[index];
        let name = test.name_of(subtest);
        let weight = self.weight(subtest, &name, &test.name);
        self.record(index, name, weight, hidden || test.is_hidden, subtest, run);
    }

    /// Adds the result that a listed test has with the hidden files. They can give it further subtests.
    fn repeat(&mut self, index: usize, test: &ReportedTest, run: &Outcome) {
        let cases = self.listed[index].cases.clone();
        // A visible test that has passed apart proves nothing about its hidden version.
        if self.listed[index].is_isolated && !test.is_isolated && test.end != End::NotReached {
            self.listed[index].is_isolated = false;
            for case in &cases {
                self.cases[*case].isolated = Some(false);
            }
        }

        if !self.listed[index].is_split || test.subtests.is_empty() {
            for case in cases {
                self.confirm(case, test.end);
            }
            return;
        }

        let names = Vec::from_iter(
            test.subtests
                .iter()
                .map(|subtest| self.listed[index].name_of(subtest)),
        );
        let earlier = Vec::from_iter(cases.iter().map(|n| self.cases[*n].name.as_str()));
        let repeated = find_repeated(&names, &earlier);
        for (subtest, at) in test.subtests.iter().zip(repeated) {
            match at {
                Some(at) => self.confirm(cases[at], subtest.end),
                None => self.list_subtest(index, subtest, true, run),
            }
        }
    }

    /// Fails a visible case that has passed only without the hidden files.
    fn confirm(&mut self, case: usize, end: End) {
        let first = &mut self.cases[case];
        first.only_in = None;
        if end != End::Passed && first.outcome.verdict == Verdict::Accepted {
            first.fail("it has not passed with the hidden files");
        }
    }

    fn record(
        &mut self,
        index: usize,
        name: String,
        points: f64,
        is_hidden: bool,
        test: &ReportedTest,
        run: &Outcome,
    ) {
        let outcome = match test.end {
            End::Passed => accepted(),
            End::Failed => unexplained(Reason::WrongAnswer),
            End::TimedOut => unexplained(Reason::CpuTime),
            End::OutOfMemory => unexplained(Reason::Memory),
            End::Crashed => unexplained(Reason::EndedEarly),
            End::LeftOut => TestResult::skipped(&TestCase::default()).outcome,
            End::NotReached => not_reached(run),
        };

        // A failed entry to which only the report gives no points still fails the job.
        let is_optional = [&name, &self.listed[index].name]
            .into_iter()
            .any(|name| self.weight(&ReportedTest::default(), name, "") == 0.0);

        self.listed[index].cases.push(self.cases.len());
        self.cases.push(Entry {
            name,
            message: cut(test.message.trim(), MAX_MESSAGE),
            outcome,
            score: test.score.and_then(Score::new),
            points,
            is_skipped: test.end == End::LeftOut,
            is_hidden,
            is_optional,
            only_in: self.current_run,
            isolated: (test.end != End::NotReached).then_some(self.listed[index].is_isolated),
        });
    }

    /// Returns the weight of a test or a subtest with this full name.
    fn weight(&self, test: &ReportedTest, name: &str, parent: &str) -> f64 {
        let weight = test.weight_by(&self.tests.weights, name, parent);
        if weight > 0.0 {
            weight.min(MAX_WEIGHT)
        } else {
            0.0
        }
    }

    /// Turns the weights of subtests into their shares of their test's points.
    fn share_points(&mut self) {
        for test in self.listed.iter().filter(|test| test.is_split) {
            let all: f64 = test.cases.iter().map(|n| self.cases[*n].points).sum();
            for n in test.cases.iter().filter(|_| all > 0.0) {
                self.cases[*n].points *= test.weight / all;
            }
        }
    }

    /// Divides the weight of each group of TAP among its tests, if `weights` names any group or
    /// outermost test. A group that crashes is reported as such a test.
    fn share_points_of_groups(&mut self) {
        let mut groups = BTreeMap::<&Group, Vec<usize>>::new();
        for test in &self.listed {
            if let Some(group) = &test.group {
                let counting = test.cases.iter().filter(|n| !self.cases[**n].is_skipped);
                groups.entry(group).or_default().extend(counting);
            }
        }
        let is_named = |group: &&Group| !matches!(group, Group::Unnamed(_));
        if groups.keys().any(is_named) {
            groups.remove(&Group::NamedTest);
            for cases in groups.values() {
                for n in cases {
                    self.cases[*n].points /= f64::from(count(cases.len()));
                }
            }
        }
    }

    /// Returns the tests that count.
    fn sheet(&self) -> Sheet {
        let Some(yardstick) = &self.tests.yardstick else {
            let mut entries = self.cases.clone();
            if self.conceals {
                // The program can invent tests, and spell out a hidden file with their order.
                entries.sort_by_key(|entry| entry.is_hidden.then_some(entry.outcome.verdict));
            }
            return Sheet {
                entries,
                ..Sheet::default()
            };
        };
        let absent = match self.result.outcome.verdict {
            Verdict::Accepted => failed(Reason::WrongAnswer, "it has not run"),
            _ => not_reached(&self.result.outcome),
        };
        let mut sheet = Sheet::measured(&self.cases, yardstick, &absent, &self.first_error);
        if self.conceals {
            sheet.merge_unknown_hidden();
        }
        sheet
    }

    /// Returns the declared total, if it is not that of the tests.
    fn differing_total(&self, sheet: &Sheet) -> Option<f64> {
        let declared = self.tests.total_points.map(Points::get);
        declared.filter(|total| (total - sheet.total()).abs() > Yardstick::TOLERANCE)
    }

    /// Returns the points that the submission has earned out of `total`.
    fn earned(&self, sheet: &Sheet, total: f64) -> f64 {
        // A yardstick shows what a failed run has lost. If that is nothing, only a further entry
        // can explain it, such as a line of the submission that looks like a failure.
        let is_explained = !self.has_failed_run
            || sheet.earned() < sheet.total()
            || sheet.unknown.iter().any(Entry::fails_job);
        if !(self.is_whole || self.has_yardstick() && is_explained) {
            return 0.0;
        }

        // A penalty or extra credit belongs to no test.
        let adjustment: f64 = self.stated_score.map_or(0.0, |stated| {
            self.cases
                .iter()
                .map(|case| case.points * share(stated) - case.earned())
                .sum()
        });
        // Tests beyond a declared total are taken to be among those that have passed.
        let surplus = (sheet.total() - total).max(0.0);
        (sheet.earned() + adjustment + self.extra_points - surplus)
            .min(total)
            .max(0.0)
    }

    /// Returns why a job fails whose runs have ended well, if it does.
    fn failure(&self, sheet: &Sheet) -> Option<(Cause, String)> {
        let wrong = Party::Program.failed(Reason::WrongAnswer);
        let entries = &sheet.entries;
        if let Some(index) = entries.iter().position(Entry::fails_job) {
            let cause = entries[index].outcome.recorded_cause.unwrap_or(wrong);
            return Some((cause, format!("test {} of {}", index + 1, entries.len())));
        }
        if let Some(entry) = sheet.unknown.iter().find(|entry| entry.fails_job()) {
            let mut reason = format!("a further test has failed: {}", entry.public_name());
            if !entry.is_hidden
                && let Some(line) = entry.message.lines().next()
            {
                reason.extend([": ", line]);
            }
            return Some((wrong, reason));
        }

        let (cause, reason) = if sheet.total() <= 0.0 {
            // Otherwise the control run would have refused the tests.
            (
                Party::Program.failed(Reason::EndedEarly),
                "the submission has left no test that counts",
            )
        } else if self.differing_total(sheet) > Some(sheet.total()) {
            (wrong, "some tests have not run")
        } else if self.extra_points < 0.0
            || self.stated_score.is_some_and(|score| score < Score::FULL)
        {
            (wrong, "the report deducts points")
        } else {
            return None;
        };
        Some((cause, reason.to_owned()))
    }

    /// Returns what matters to the grade, although no test's verdict shows it.
    fn notes(&self, sheet: &Sheet) -> Vec<String> {
        let mut notes = Vec::new();

        let skipped = sheet.entries.iter().filter(|entry| entry.is_skipped);
        let skipped = Vec::from_iter(skipped.map(Entry::public_name));
        if !skipped.is_empty() {
            notes.push(format!(
                "the test files skip {} of their tests: {}",
                skipped.len(),
                list(&skipped)
            ));
        }
        let missing = Vec::from_iter(
            sheet
                .missing
                .iter()
                .map(|n| sheet.entries[*n].public_name()),
        );
        if !missing.is_empty() && !self.cases.is_empty() {
            notes.push(format!("tests that have not run: {}", list(&missing)));
        }
        let unknown = sheet.unknown_names();
        if !unknown.is_empty() {
            notes.push(format!("unknown tests: {}", list(&unknown)));
        }
        if let Some(total) = self.differing_total(sheet)
            && self.is_whole
            && !self.conceals
        {
            let reported = Points::new(sheet.total()).unwrap_or_default().get();
            notes.push(format!(
                "the report has tests for {reported} points, but total_points is {total}"
            ));
        }

        let is_used = |key: &str| sheet.entries.iter().any(|entry| is_named(&entry.name, key));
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
                .filter(|name| !self.tests.command.is_empty() || !is_test_file(name)),
        );
        if !replaced.is_empty() {
            notes.push(format!(
                "submitted files that are not used: {}",
                list(&replaced)
            ));
        }
        if self.stated_score.is_some() || self.extra_points != 0.0 {
            notes
                .push("the score is the report's total, which is not that of its tests".to_owned());
        }
        notes
    }

    /// Returns how the runs differ from one plain run of the submitted files.
    fn notes_on_runs(&self) -> Vec<String> {
        let mut notes = Vec::new();
        if !self.unbuilt.is_empty() {
            let names = Vec::from_iter(self.unbuilt.iter().map(String::as_str));
            notes.push(format!(
                "it compiles only without these sources, which the solution lacks: {}",
                list(&names)
            ));
        }
        if self.restarts.count > 0 {
            notes.push("after a limit, the tests went on in a new sandbox".to_owned());
        }
        let seconds = MAX_FURTHER_TIME.as_secs();
        if self.restarts.is_hurried {
            notes.push(format!(
                "after {seconds} s in further sandboxes, each test got a tenth of its time"
            ));
        }
        if self.restarts.is_given_up {
            notes.push(format!("further sandboxes have used their {seconds} s"));
        }
        if self.result.output.stderr_truncated {
            notes.push("the output of the tests is cut".to_owned());
        }
        notes
    }

    pub(crate) fn finish(mut self) -> JobResult {
        self.share_points();
        self.share_points_of_groups();
        let sheet = self.sheet();
        let notes = [self.notes(&sheet), self.notes_on_runs()].concat();
        let failure = self.failure(&sheet);
        let total = self
            .differing_total(&sheet)
            .unwrap_or_else(|| sheet.total());
        let (mut results, judged) = sheet.results(self.earned(&sheet, total), total);
        results.append(&mut self.private_output);

        let JobResult { outcome, output } = &mut self.result;
        let replaced = self
            .replaced
            .iter()
            .map(|name| format!("quorun: the submitted {name} gives way to the unit tests\n"));
        output.stderr =
            Bytes::from([String::from_iter(replaced).as_bytes(), &output.stderr].concat());

        output.tests = results;

        if outcome.verdict == Verdict::Accepted
            && let Some((cause, reason)) = failure
        {
            outcome.fail(cause, reason);
        }
        if self.conceals && (outcome.verdict != Verdict::Accepted || judged.score < Score::FULL) {
            *outcome = with_measurements(outcome, &self.visible_outcome);
        }
        let message = outcome.message.take().into_iter().chain(notes);
        outcome.message = message.reduce(|all, note| format!("{all}; {note}"));
        if outcome.verdict == Verdict::InternalError {
            return self.result;
        }

        outcome.judged = Some(judged);
        for notice in notices(self.tests, &sheet) {
            outcome.add_notice(notice);
        }
        if self.tests.list_tests && self.is_whole {
            output.yardstick = Some(Box::new(sheet.to_yardstick(self.files.private())));
        }
        self.result
    }
}

/// Returns an outcome with the times and the memory of another.
fn with_measurements(outcome: &Outcome, measured: &Outcome) -> Outcome {
    Outcome {
        cpu_us: measured.cpu_us,
        wall_us: measured.wall_us,
        memory_kb: measured.memory_kb,
        ..outcome.clone()
    }
}

fn list(names: &[&str]) -> String {
    let more = if names.len() > MAX_NAMED { ", …" } else { "" };
    names[..names.len().min(MAX_NAMED)].join(", ") + more
}

/// Returns the index of each name among those of the visible run. Hidden files can give a test other
/// parameters, so only equal names are the same test.
fn find_repeated(names: &[String], earlier: &[&str]) -> Vec<Option<usize>> {
    let names = Vec::from_iter(names.iter().map(String::as_str));
    pair_names(&names, earlier, false)
}

fn notices(tests: &UnitTests, sheet: &Sheet) -> Vec<Notice> {
    let mut notices = Vec::new();
    // A command with a text of success is always one test.
    if tests.yardstick.is_none() && tests.total_points.is_none() && tests.success.is_none() {
        notices.push(Notice::TotalUnverified);
    }
    if let count @ 1.. = count(sheet.missing.len()) {
        notices.push(Notice::TestsMissing { count });
    }
    if let count @ 1.. = count(sheet.unknown_names().len()) {
        notices.push(Notice::TestsUnknown { count });
    }
    notices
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
        let reason = format!("the report has more than {MAX_TESTS} tests, or is too long");
        outcome.fail(Party::Program.failed(Reason::Output), reason);
    } else if let Some(error) = &report.error {
        let reason = format!("the report cannot be read: {error}");
        match &mut outcome.message {
            _ if outcome.verdict == Verdict::Accepted => {
                outcome.fail(Party::Program.failed(Reason::EndedEarly), reason);
            }
            Some(message) => message.extend(["; ", &reason]),
            None => outcome.message = Some(reason),
        }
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
