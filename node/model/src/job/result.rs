//! Results of attempts: the outcome, and the output of the program and the compiler.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::cause::{Cause, Party, Reason};
use super::groups::GroupResult;
use super::judging::{Judged, OutputFile, Score, TestResult};
use super::network::Connections;
use super::notice::Notice;
use super::yardstick::Yardstick;
use crate::checkpoint::Saved;
use crate::codec::is_false;
use crate::content::{Content, StoredContent};

/// Classification of how an attempt ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// The program exited with code 0 and, if output was expected, printed it.
    Accepted,
    /// The program exited with code 0, but its output is not the expected one.
    WrongAnswer,
    /// The compile step failed.
    CompileError,
    /// The program exited with another code, or was ended by a signal that no limit explains.
    RuntimeError,
    /// The program exceeded its CPU time or its wall-clock time.
    TimeLimit,
    /// The kernel killed the program because it exceeded its memory.
    MemoryLimit,
    /// The program continued to print far beyond its output limit.
    OutputLimit,
    /// The job was cancelled.
    Cancelled,
    /// Quorun could not run the job. The outcome's message gives the reason.
    InternalError,
}

impl Verdict {
    /// All verdicts.
    pub const ALL: [Self; 9] = [
        Self::Accepted,
        Self::WrongAnswer,
        Self::CompileError,
        Self::RuntimeError,
        Self::TimeLimit,
        Self::MemoryLimit,
        Self::OutputLimit,
        Self::Cancelled,
        Self::InternalError,
    ];

    /// Returns the verdict that a cause leads to.
    #[must_use]
    pub const fn of(cause: Cause) -> Self {
        match cause.party {
            Party::Compiler => Self::CompileError,
            Party::Checker | Party::Interactor | Party::Grader | Party::Cluster => {
                Self::InternalError
            }
            Party::Program => match cause.reason {
                Reason::CpuTime | Reason::WallTime => Self::TimeLimit,
                Reason::Memory => Self::MemoryLimit,
                Reason::Output => Self::OutputLimit,
                Reason::SyntaxError | Reason::NotCompiled => Self::CompileError,
                Reason::WrongAnswer | Reason::LongAnswer => Self::WrongAnswer,
                Reason::FileSize
                | Reason::Processes
                | Reason::Sockets
                | Reason::EndedEarly
                | Reason::Signal(_)
                | Reason::ExitCode
                | Reason::NotStarted => Self::RuntimeError,
                Reason::InvalidResult
                | Reason::InvalidInput
                | Reason::Interrupted
                | Reason::Internal => Self::InternalError,
            },
        }
    }

    /// Returns the verdict with this name in the API.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|verdict| verdict.as_str() == name)
    }

    /// Returns the name used in the API.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Accepted => "accepted",
            Self::WrongAnswer => "wrong_answer",
            Self::CompileError => "compile_error",
            Self::RuntimeError => "runtime_error",
            Self::TimeLimit => "time_limit",
            Self::MemoryLimit => "memory_limit",
            Self::OutputLimit => "output_limit",
            Self::Cancelled => "cancelled",
            Self::InternalError => "internal_error",
        }
    }
}

/// Result of an attempt without its output.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcome {
    /// Verdict on the attempt.
    pub verdict: Verdict,
    /// Cause of the verdict. Read it with [`cause`](Self::cause), because the ledger records it only
    /// under the rules [`RULES_KEEPING`](crate::RULES_KEEPING).
    #[serde(rename = "cause", default, skip_serializing_if = "Option::is_none")]
    pub recorded_cause: Option<Cause>,
    /// Exit code of the program. `None` if a signal ended it or if it never ran.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i32>,
    /// Signal that ended the program.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signal: Option<i32>,
    /// CPU time of the run step (user and system) over all its processes, in microseconds.
    #[serde(default)]
    pub cpu_us: u64,
    /// Wall-clock time of the run step, in microseconds.
    #[serde(default)]
    pub wall_us: u64,
    /// Peak memory of the run step, in KiB.
    #[serde(default)]
    pub memory_kb: u64,
    /// Explanation of the verdict for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// Summary of the test cases, if the job has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub judged: Option<Judged>,
    /// True if the job has test cases, but nothing has checked any of their answers.
    #[serde(default, skip_serializing_if = "is_false")]
    pub unchecked: bool,
    /// Notices of the job. Read them with [`notices`](Self::notices), because the ledger records
    /// them only under the rules [`RULES_ATTEMPTS`](crate::RULES_ATTEMPTS).
    #[serde(rename = "notices", default, skip_serializing_if = "Option::is_none")]
    pub recorded_notices: Option<Vec<Notice>>,
}

impl Outcome {
    /// Creates the outcome of a failure, without measurements.
    #[must_use]
    pub fn failed(cause: Cause, message: impl Into<String>) -> Self {
        Self {
            recorded_cause: Some(cause),
            ..Self::without_run(Verdict::of(cause), message)
        }
    }

    /// Returns whether the job is accepted with the full score.
    #[must_use]
    pub fn is_solved(&self) -> bool {
        let is_full = self.judged.is_none_or(|judged| judged.score == Score::FULL);
        self.verdict == Verdict::Accepted && is_full
    }

    /// Turns the outcome into a failure with this cause. The measurements stay.
    pub fn fail(&mut self, cause: Cause, message: impl Into<String>) {
        self.verdict = Verdict::of(cause);
        self.recorded_cause = Some(cause);
        self.message = Some(message.into());
    }

    /// Adds a notice to the outcome of a job, unless that was cancelled. The notices of a test
    /// case's outcome are not shown.
    pub fn add_notice(&mut self, notice: Notice) {
        if self.verdict == Verdict::Cancelled {
            return;
        }

        self.recorded_notices.get_or_insert_default().push(notice);
    }

    /// Records that the outcome has all its notices, so that none is recovered from a message that
    /// quotes the program.
    pub fn seal_notices(&mut self) {
        if self.message.is_some() {
            self.recorded_notices.get_or_insert_default();
        }
    }

    /// Creates an outcome without measurements and without a cause. For a failure, use
    /// [`failed`](Self::failed).
    #[must_use]
    pub fn without_run(verdict: Verdict, message: impl Into<String>) -> Self {
        Self {
            verdict,
            recorded_cause: None,
            exit_code: None,
            signal: None,
            cpu_us: 0,
            wall_us: 0,
            memory_kb: 0,
            message: Some(message.into()),
            judged: None,
            unchecked: false,
            recorded_notices: None,
        }
    }
}

/// Result of the compile step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compile {
    /// Exit code of the compiler. `None` if a signal ended it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i32>,
    /// Signal that ended the compiler.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signal: Option<i32>,
    /// Standard output of the compiler.
    #[serde(default, skip_serializing_if = "Bytes::is_empty")]
    pub stdout: Bytes,
    /// Standard error of the compiler.
    #[serde(default, skip_serializing_if = "Bytes::is_empty")]
    pub stderr: Bytes,
    /// True if part of the compiler's output was dropped.
    #[serde(default)]
    pub truncated: bool,
    /// CPU time, in microseconds.
    #[serde(default)]
    pub cpu_us: u64,
    /// Wall-clock time, in microseconds.
    #[serde(default)]
    pub wall_us: u64,
    /// Peak memory, in KiB.
    #[serde(default)]
    pub memory_kb: u64,
    /// True if the result comes from the cache: the same source was compiled before, so the
    /// compiler did not run again.
    #[serde(default, skip_serializing_if = "is_false")]
    pub cached: bool,
}

/// Output of a job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Output {
    /// Standard output of the program, up to its limit.
    #[serde(default, skip_serializing_if = "Bytes::is_empty")]
    pub stdout: Bytes,
    /// Standard error of the program, up to its limit.
    #[serde(default, skip_serializing_if = "Bytes::is_empty")]
    pub stderr: Bytes,
    /// True if part of stdout was dropped.
    #[serde(default)]
    pub stdout_truncated: bool,
    /// True if part of stderr was dropped.
    #[serde(default)]
    pub stderr_truncated: bool,
    /// Result of the compile step, if the language has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compile: Option<Compile>,
    /// Results of the test cases that were run, in their order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tests: Vec<TestResult>,
    /// Results of the test groups, in the order of the submission.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<GroupResult>,
    /// The requested output files, in the order of the request. Empty if the program did not run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<OutputFile>,
    /// Time from the start of the attempt on its node until the worker reports it, in microseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attempt_us: Option<u64>,
    /// Order in which the program has printed: lengths in bytes of sections of stdout and stderr in
    /// turn, beginning with stdout. Empty if all of stdout came first, or if the job did not ask for
    /// it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub order: Vec<u32>,
    /// Connections to the network, at most [`MAX_CONNECTIONS`](super::network::MAX_CONNECTIONS).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub network: Vec<Connections>,
    /// State of the session after a run in its container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub saved: Option<Box<Saved>>,
    /// Name of the framework that has run the unit tests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub framework: Option<Box<str>>,
    /// The unit tests that have run, if the job has asked for them and they are all known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub yardstick: Option<Box<Yardstick>>,
    /// CPU time of all programs that the attempt has run, in microseconds. The ledger adds it to the
    /// usage, and does not store it with the job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub total_cpu_us: Option<u64>,
}

impl Output {
    /// Returns the CPU time of all test cases in microseconds, if any have run. The starts of an
    /// interpreter or JVM are left out where a harness has measured the rest.
    #[must_use]
    pub fn runtime_us(&self, outcome: &Outcome) -> Option<u64> {
        if self.tests.iter().any(|test| test.own_us.is_some()) {
            let cases = self.tests.iter();
            let times = cases.map(|test| test.own_us.unwrap_or(test.outcome.cpu_us));
            return times.reduce(u64::saturating_add);
        }

        let cases = self.times_of_cases().map(|(cpu_us, _)| cpu_us);
        // Unit tests have only the time of their whole run.
        Some(cases.reduce(u64::saturating_add)?.max(outcome.cpu_us))
    }

    /// Returns the CPU and wall-clock times of the test cases, in microseconds.
    pub fn times_of_cases(&self) -> impl Iterator<Item = (u64, u64)> {
        let outcomes = self.tests.iter().map(|test| &test.outcome);
        let mut times = Vec::from_iter(outcomes.map(|outcome| (outcome.cpu_us, outcome.wall_us)));

        // A node of 0.3.0 gives each case the times of its whole shared process.
        let wall_us: u64 = times
            .iter()
            .map(|(_, wall_us)| *wall_us)
            .fold(0, u64::saturating_add);
        if self.attempt_us.is_some_and(|attempt| wall_us > attempt) {
            times.dedup();
        }
        times.into_iter()
    }

    /// Returns the content of an output file, if all of it has been kept.
    #[must_use]
    pub fn whole_file(&self, name: &str) -> Option<Content> {
        let file = self.files.iter().find(|file| file.name == name)?;
        let size = file.size;
        match file.stored {
            Some(hash) => Some(Content::Stored(StoredContent { hash, size })),
            None => {
                (file.missing.is_none() && !file.truncated).then(|| file.content.clone().into())
            }
        }
    }

    /// Returns the size of the output's payload in bytes, without its encoding.
    #[must_use]
    pub fn payload_size(&self) -> u64 {
        let compile = self
            .compile
            .as_ref()
            .map_or(0, |c| c.stdout.len() + c.stderr.len());
        let tests: usize = self
            .tests
            .iter()
            .map(|test| {
                test.stdout.len()
                    + test.stderr.len()
                    + test.name.as_ref().map_or(0, String::len)
                    + test.checker.as_ref().map_or(0, String::len)
            })
            .sum();
        let files: usize = self
            .files
            .iter()
            .map(|file| file.name.len() + file.content.len())
            .sum();
        let hosts: usize = self.network.iter().map(|c| c.host.len()).sum();
        let listed = self.yardstick.as_deref().map_or(0, Yardstick::payload_size);
        (self.stdout.len() + self.stderr.len() + compile + tests + files + hosts + listed) as u64
    }
}

/// Result of an attempt, as the worker reports it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobResult {
    /// Verdict and measurements.
    pub outcome: Outcome,
    /// Output of the program and the compiler.
    pub output: Output,
}

impl JobResult {
    /// Returns the CPU time that counts as usage, in microseconds. A run of a session is one program,
    /// and has no total.
    pub fn used_cpu_us(&self) -> u64 {
        self.output.total_cpu_us.unwrap_or(self.outcome.cpu_us)
    }

    /// Creates the result of an attempt that Quorun could not run.
    #[must_use]
    pub fn internal_error(message: impl Into<String>) -> Self {
        Self {
            outcome: Outcome::failed(Cause::CLUSTER, message),
            output: Output::default(),
        }
    }
}
