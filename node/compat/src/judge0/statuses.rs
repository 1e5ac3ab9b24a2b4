//! Statuses of Judge0, and which one a job has.

use quorun_model::{Job, JobState, Output, Verdict};

use crate::ended::Ended;

/// Id and description of each status.
pub const STATUSES: [(u64, &str); 14] = [
    (1, "In Queue"),
    (2, "Processing"),
    (3, "Accepted"),
    (4, "Wrong Answer"),
    (5, "Time Limit Exceeded"),
    (6, "Compilation Error"),
    (7, "Runtime Error (SIGSEGV)"),
    (8, "Runtime Error (SIGXFSZ)"),
    (9, "Runtime Error (SIGFPE)"),
    (10, "Runtime Error (SIGABRT)"),
    (11, "Runtime Error (NZEC)"),
    (12, "Runtime Error (Other)"),
    (13, "Internal Error"),
    (14, "Exec Format Error"),
];

/// How a program ended, in the terms of Judge0.
pub struct End {
    pub status: u64,
    pub message: Option<String>,
    pub exit_code: i32,
    pub exit_signal: Option<i32>,
}

impl End {
    pub fn of(ended: &Ended<'_>) -> Self {
        let exited = |code: i32| Self {
            status: 11,
            message: Some(format!("Exited with error status {code}")),
            exit_code: code,
            exit_signal: None,
        };
        let killed = |signal: i32| Self {
            status: match signal {
                11 => 7,
                25 => 8,
                8 => 9,
                6 => 10,
                _ => 12,
            },
            message: Some(format!("Caught fatal signal {signal}")),
            exit_code: 0,
            exit_signal: Some(signal),
        };
        let plain = |status: u64, message: Option<String>| Self {
            status,
            message,
            exit_code: 0,
            exit_signal: None,
        };
        let message = || ended.outcome.message.clone();
        match ended.verdict {
            Verdict::Accepted => plain(3, None),
            Verdict::WrongAnswer => plain(4, None),
            Verdict::CompileError => plain(6, None),
            Verdict::TimeLimit if ended.is_over_wall() => {
                plain(5, Some("Time limit exceeded (wall clock)".to_owned()))
            }
            Verdict::TimeLimit => plain(5, Some("Time limit exceeded".to_owned())),
            Verdict::RuntimeError => match (ended.exit_code(), ended.outcome.signal) {
                (Some(code), _) => exited(code),
                (None, Some(signal)) => killed(signal),
                (None, None) => Self {
                    message: message(),
                    ..exited(1)
                },
            },
            // There is no status for memory: the shell around the program reports the signal.
            Verdict::MemoryLimit => exited(ended.exit_code().unwrap_or(137)),
            Verdict::OutputLimit => killed(25),
            Verdict::Cancelled | Verdict::InternalError => plain(13, message()),
        }
    }
}

/// Returns the id of the status of a submission.
pub fn status(job: &Job) -> u64 {
    match &job.outcome {
        Some(outcome) => End::of(&Ended::new(outcome, &Output::default())).status,
        None if job.state == JobState::Queued => 1,
        None => 2,
    }
}
