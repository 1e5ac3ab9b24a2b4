//! The report of tests that need several sandboxes.
//!
//! `unit.sh` goes on by itself after a test that crashes or uses its time. A limit of the run ends
//! the whole sandbox, and so does a test that has used up its files or processes. The tests behind
//! it then run in a new one.
//!
//! The test that a limit interrupts need not be the cause: earlier tests can have kept their memory,
//! and their results can still be on their way. So it fails only if it was the first in its sandbox,
//! and otherwise is the first in the next. Time is plainer. It was that test's, unless an earlier one
//! has timed out.

use quorun_model::job::{Outcome, Reason, Verdict};

use super::{Runner, python};
use crate::Plan;

/// Reasons for which the sandbox ends a run.
const LIMITS: [Reason; 6] = [
    Reason::CpuTime,
    Reason::WallTime,
    Reason::Memory,
    Reason::FileSize,
    Reason::Processes,
    Reason::Sockets,
];

/// The way in which the tests in one sandbox have ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// All tests have run, or a new sandbox would not get further.
    Final,
    /// Tests are left.
    Interrupted,
    /// Tests may be left, and the one that ran has failed by the outcome of the run.
    FailedTest,
}

/// What the harness of a framework has reported so far.
#[derive(Debug, Default)]
pub struct Progress {
    report: String,
    /// Number of the tests that the harness is to pass over.
    begun: usize,
    has_timeout: bool,
}

fn is_result(line: &&str) -> bool {
    line.starts_with("ok ") || line.starts_with("not ok ")
}

impl Progress {
    /// Returns the report of all sandboxes.
    #[must_use]
    pub fn into_report(self) -> String {
        self.report
    }

    /// Adds what `unit.sh` has printed in one sandbox.
    pub fn add(&mut self, stdout: &[u8], outcome: &Outcome) -> Ending {
        let text = String::from_utf8_lossy(stdout);
        let whole_lines = &text[..text.rfind('\n').map_or(0, |end| end + 1)];
        let begun_before = self.begun;
        let mut running = None;
        let mut is_spent = false;
        for line in whole_lines.lines() {
            if let Some((count, name)) = Self::parse_begin(line) {
                self.begun = count;
                running = Some(name);
            } else if line == "# spent" {
                is_spent = true;
            } else {
                running.take_if(|_| is_result(&line));
                self.report.extend([line, "\n"]);
            }
        }

        let has_timeout = whole_lines.contains("\n# timeout\n");
        self.has_timeout |= has_timeout;
        let is_complete = whole_lines.lines().any(|line| line.starts_with("1.."));
        if is_complete || self.begun <= begun_before {
            return Ending::Final;
        }

        let Some(name) = running else {
            let reason = outcome.recorded_cause.map(|cause| cause.reason);
            let is_limit = reason.is_some_and(|reason| LIMITS.contains(&reason));
            return match is_limit || is_spent {
                true => Ending::Interrupted,
                false => Ending::Final,
            };
        };
        let is_first = !whole_lines.lines().any(|line| is_result(&line));
        if is_first || outcome.verdict == Verdict::TimeLimit && !has_timeout {
            self.fail(name, outcome);
            return Ending::FailedTest;
        }
        self.begun -= 1;
        Ending::Interrupted
    }

    /// Returns the number of the tests that have begun, and the name of the last.
    fn parse_begin(line: &str) -> Option<(usize, &str)> {
        let (count, name) = line.strip_prefix("# begin: ")?.split_once(' ')?;
        Some((count.parse().ok()?, name))
    }

    fn fail(&mut self, name: &str, outcome: &Outcome) {
        let kind = match outcome.verdict {
            Verdict::TimeLimit => "timeout",
            Verdict::MemoryLimit => "out of memory",
            _ => "crash",
        };
        let message = outcome.message.as_deref().unwrap_or("it has ended the run");
        self.report += &format!("not ok - {name}\n# {kind}\n# | {message}\n");
    }
}

impl Runner<'_> {
    /// Returns whether a harness runs the tests, so that they have a [`Progress`].
    #[must_use]
    pub const fn is_supervised(self) -> bool {
        self.tests.command.is_empty()
    }

    /// Returns whether [`hurry`](Self::hurry) can help the tests that are left. An author's own limit
    /// never changes.
    #[must_use]
    pub const fn can_hurry(self, progress: &Progress) -> bool {
        self.tests.test_ms.is_none() && progress.has_timeout
    }

    /// Gives each test of a prepared plan a tenth of its time.
    pub fn hurry(self, plan: &mut Plan) {
        let test_ms = self.test_ms(&plan.spec) / 10;
        if self.is_python() {
            return python::set_limit(plan, test_ms);
        }
        // The limit follows `bash unit.sh supervise`.
        plan.language.run[3] = test_ms.to_string();
    }

    /// Lets a prepared plan pass over the tests that have run. Only its run command changes, so
    /// its compiled program stays in the cache.
    #[must_use]
    pub fn resume(self, mut plan: Plan, progress: &Progress) -> Plan {
        let results = Vec::from_iter(progress.report.lines().filter(is_result));
        if self.is_python() {
            python::set_progress(&mut plan, progress.begun, results.len());
            return plan;
        }

        let listed = match self.framework.resumes_by_name() {
            true => results.join("\n"),
            false => String::new(),
        };
        let arguments = [
            "resume".to_owned(),
            progress.begun.to_string(),
            results.len().to_string(),
            listed,
        ];
        // They follow `bash unit.sh`.
        plan.language.run.splice(2..2, arguments);
        plan
    }
}

#[cfg(test)]
mod tests {
    use quorun_model::job::Party;

    use super::*;

    #[test]
    fn limit_fails_only_the_test_that_has_caused_it() {
        let second = "# begin: 1 a\nok - a\n# begin: 2 b\n";
        let after_timeout = "# begin: 1 a\nnot ok - a\n# timeout\n# begin: 2 b\n";
        let spent = "# begin: 1 a\nnot ok - a\n# spent\n";
        for (stdout, reason, ending, begun) in [
            ("# begin: 1 a\n", Reason::Memory, Ending::FailedTest, 1),
            (second, Reason::Memory, Ending::Interrupted, 1),
            (second, Reason::CpuTime, Ending::FailedTest, 2),
            (after_timeout, Reason::CpuTime, Ending::Interrupted, 1),
            (spent, Reason::ExitCode, Ending::Interrupted, 1),
            ("# begin: 1 a\nok - a\n", Reason::ExitCode, Ending::Final, 1),
            (
                "# begin: 1 a\nok - a\n1..1\n",
                Reason::Memory,
                Ending::Final,
                1,
            ),
            ("# test: a\n", Reason::Memory, Ending::Final, 0),
        ] {
            let mut progress = Progress::default();
            let outcome = Outcome::failed(Party::Program.failed(reason), "limit");
            let found = progress.add(stdout.as_bytes(), &outcome);
            assert_eq!((found, progress.begun), (ending, begun), "{stdout}");
            assert!(!progress.report.contains("# begin"), "{stdout}");
        }
    }
}
