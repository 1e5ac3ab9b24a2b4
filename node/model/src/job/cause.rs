//! Causes of verdicts. Code decides by the cause of an outcome; its message is for people.

use serde::{Deserialize, Serialize};

/// Cause of a verdict other than `accepted` and `cancelled`: who failed, and how.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cause {
    /// The one that failed.
    pub party: Party,
    /// The way in which it failed.
    pub reason: Reason,
}

impl Cause {
    /// Quorun could not run or judge the job.
    pub const CLUSTER: Self = Party::Cluster.failed(Reason::Internal);
    /// The program's interpreter could not parse it.
    pub const SYNTAX_ERROR: Self = Party::Program.failed(Reason::SyntaxError);
    /// The checker has rejected the program's output.
    pub const WRONG_ANSWER: Self = Party::Program.failed(Reason::WrongAnswer);
}

/// Participant in a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Party {
    /// The submitted program.
    Program,
    /// The compile step of the submitted program.
    Compiler,
    /// The checker, if it is a program.
    Checker,
    /// The interactor.
    Interactor,
    /// The grader of the problem.
    Grader,
    /// Quorun, or a host or an image that it runs on.
    Cluster,
}

impl Party {
    /// Returns the cause that this party failed for a reason.
    #[must_use]
    pub const fn failed(self, reason: Reason) -> Cause {
        Cause {
            party: self,
            reason,
        }
    }

    /// Returns the name used in messages.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Program => "program",
            Self::Compiler => "compiler",
            Self::Checker => "checker",
            Self::Interactor => "interactor",
            Self::Grader => "grader",
            Self::Cluster => "cluster",
        }
    }
}

/// Way in which a [`Party`] fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reason {
    /// It exceeded its CPU time.
    CpuTime,
    /// It exceeded its wall-clock time.
    WallTime,
    /// It exceeded its memory.
    Memory,
    /// It printed far more than is kept.
    Output,
    /// It wrote a file, or a compiled program, that is too large.
    FileSize,
    /// It started too many processes and threads.
    Processes,
    /// It opened too many internet sockets.
    Sockets,
    /// This signal ended it, and no limit explains that.
    Signal(i32),
    /// It exited with a code that means failure.
    ExitCode,
    /// It could not be started with the files and arguments of the job.
    NotStarted,
    /// The interpreter could not parse the program.
    SyntaxError,
    /// The output of the program was rejected.
    WrongAnswer,
    /// The output of the program is longer than the part that is compared.
    LongAnswer,
    /// The program ended without an error, but before its function or assertion did.
    EndedEarly,
    /// The checker, interactor or grader could not be compiled.
    NotCompiled,
    /// The checker, interactor or grader gave a result that its protocol does not allow.
    InvalidResult,
    /// The problem's solution has rejected the input of a custom test, or has failed on it.
    InvalidInput,
    /// A run lost its container after a part of its writes was saved, and so was not repeated.
    Interrupted,
    /// The cluster failed.
    Internal,
}

impl Reason {
    /// Returns the reason for a process that this signal ended.
    #[must_use]
    pub const fn of_signal(signal: i32) -> Self {
        /// The kernel sends it to a process that exceeds its limit on the size of files.
        const SIGXFSZ: i32 = 25;
        match signal {
            SIGXFSZ => Self::FileSize,
            signal => Self::Signal(signal),
        }
    }
}
