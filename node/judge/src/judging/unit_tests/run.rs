//! A run of unit tests, and its repetition file by file.
//!
//! Most frameworks compile or load all test files at once, so one that needs an unfinished part of the
//! submission ends the run. Each test file then gets a run of its own. The score is a share of all tests,
//! so without a yardstick those of a file that fails again are read from its source.

use std::borrow::Cow;

use quorun_languages::frameworks::Declared;
use quorun_languages::frameworks::report::{End, Report, ReportedTest};
use quorun_model::job::{Outcome, Output, Verdict};
use quorun_text::report::error_line;

use crate::judging::cases::is_unjudged;
use crate::running::task::Task;

/// The result of a task that prints a report.
pub(crate) struct Run {
    pub(super) outcome: Outcome,
    pub(super) output: Output,
    pub(super) report: Report,
    pub(super) restarts: Restarts,
    /// Submitted sources that it has left out, because it did not compile with them.
    pub(super) unbuilt: Vec<String>,
    /// Directories in which tests have started, if the job names any.
    pub(super) tested_directories: Vec<String>,
}

/// The further sandboxes that tests have got after limits.
#[derive(Clone, Copy, Default)]
pub(super) struct Restarts {
    pub(super) count: usize,
    /// True if tests were left when their time was over.
    pub(super) is_given_up: bool,
    /// True if the last tests have got less time, because so many before them have hung.
    pub(super) is_hurried: bool,
}

impl Restarts {
    pub(super) const fn add(&mut self, other: Self) {
        self.count += other.count;
        self.is_given_up |= other.is_given_up;
        self.is_hurried |= other.is_hurried;
    }
}

/// One test file with all files that have no tests.
pub(crate) struct Part {
    pub(crate) task: Task,
    pub(super) file: String,
    pub(super) tests: Declared,
}

impl Run {
    /// Returns whether an error has kept the tests from being compiled or loaded. A limit is none.
    pub(super) fn is_unloaded(&self) -> bool {
        let compiler = self
            .output
            .compile
            .as_ref()
            .and_then(|compile| compile.exit_code);
        let has_error = match self.outcome.verdict {
            Verdict::CompileError => compiler.is_some(),
            // The submission can exit with 0 while it is loaded.
            Verdict::Accepted => !self.report.is_empty,
            verdict => verdict == Verdict::RuntimeError,
        };
        let report = &self.report;
        has_error && !report.is_whole && !report.is_too_long
    }

    /// Returns whether a compiler has made its program.
    pub(super) fn is_built(&self) -> bool {
        let compile = self.output.compile.as_ref();
        compile.is_some_and(|compile| compile.exit_code == Some(0))
    }

    pub(super) fn count_passed(&self) -> usize {
        let tests = self.report.tests.iter();
        tests.filter(|test| test.end == End::Passed).count()
    }

    /// Returns whether the report has all tests, and explains the verdict.
    fn is_judged(&self) -> bool {
        let is_bad = |test: &ReportedTest| !matches!(test.end, End::Passed | End::LeftOut);
        self.report.is_whole
            && (self.outcome.verdict == Verdict::Accepted || self.report.tests.iter().any(is_bad))
    }

    /// Returns the runs of its parts as one, or itself if they show no more.
    pub(crate) fn with_parts(mut self, parts: Vec<(Part, Self)>, has_yardstick: bool) -> Self {
        let mut tests = Vec::<ReportedTest>::new();
        let mut outcomes = Vec::new();
        let mut stderr = self.output.stderr.to_vec();

        for (part, run) in parts {
            if run.is_judged() {
                // Tests whose source shows none of them run with each part.
                let is_declared = |name: &str| {
                    let unnumbered = name.rsplit_once(" (").map_or(name, |(stem, _)| stem);
                    part.tests.names.iter().any(|declared| {
                        let title = declared.rsplit('.').next().unwrap_or_default();
                        name.ends_with(title) || unnumbered.ends_with(title)
                    })
                };
                let mut found = run.report.tests;
                found.retain(|test| {
                    is_declared(&test.name) || tests.iter().all(|other| other.name != test.name)
                });
                tests.append(&mut found);
                stderr.extend_from_slice(&run.output.stderr);
                self.restarts.add(run.restarts);
                outcomes.push(run.outcome);
            } else if has_yardstick && !is_unjudged(run.outcome.verdict) {
                tests.push(ReportedTest {
                    name: part.file,
                    end: End::Failed,
                    message: format!("it cannot be compiled or run{}", run.first_error()),
                    ..ReportedTest::default()
                });
            } else if run.is_unloaded() && part.tests.is_whole {
                let message = format!(
                    "{} cannot be compiled or loaded{}",
                    part.file,
                    run.first_error()
                );
                tests.extend(part.tests.names.into_iter().map(|name| ReportedTest {
                    name,
                    end: End::Failed,
                    message: message.clone(),
                    ..ReportedTest::default()
                }));
            } else {
                return run;
            }
        }

        // A limit that has ended a part is the job's verdict.
        let is_limit = |outcome: &Outcome| {
            !matches!(outcome.verdict, Verdict::Accepted | Verdict::RuntimeError)
        };
        if let Some(outcome) = outcomes.into_iter().max_by_key(is_limit) {
            self.outcome = outcome;
            self.output.stderr = stderr.into();
            self.report = Report {
                tests,
                is_whole: true,
                ..Report::default()
            };
            self.report.distinguish_names();
        }
        self
    }

    /// Returns what the compiler has printed, if it has failed.
    pub(super) fn compiler_errors(&self) -> Option<Cow<'_, str>> {
        let compile = self.output.compile.as_ref();
        let failed = compile.filter(|_| self.outcome.verdict == Verdict::CompileError)?;
        Some(String::from_utf8_lossy(&failed.stderr))
    }

    /// Returns the line that most likely names the cause, after a colon.
    pub(super) fn first_error(&self) -> String {
        let printed = self
            .compiler_errors()
            .unwrap_or_else(|| String::from_utf8_lossy(&self.output.stderr));
        error_line(&printed)
            .map(|line| format!(": {line}"))
            .unwrap_or_default()
    }
}
