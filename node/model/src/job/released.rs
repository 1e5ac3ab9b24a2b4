//! Messages of released versions, and the values that they stand for.
//!
//! An outcome has no recorded cause if it was stored before the rules
//! [`RULES_KEEPING`](crate::RULES_KEEPING) began. This module recovers the cause from its message, and
//! is the only code that reads one. The texts are frozen, because they exist on disks.
//!
//! The same holds for notices and awaited resources before [`RULES_ATTEMPTS`](crate::RULES_ATTEMPTS).

use super::cause::{Cause, Party, Reason};
use super::notice::Notice;
use super::resource::Resource;
use super::result::{Outcome, Verdict};

/// Message of a cancelled job. It must never change, because all nodes must write the same record.
pub const CANCELLED: &str = "cancelled by the submitter";

/// Ends of the messages about the limits of a program or a compiler.
const LIMITS: [(&str, Reason); 8] = [
    (" of CPU time", Reason::CpuTime),
    (" of wall-clock time", Reason::WallTime),
    (" of memory", Reason::Memory),
    (" KiB that are kept", Reason::Output),
    (" more than is kept", Reason::Output),
    (" processes and threads", Reason::Processes),
    (" too many processes", Reason::Processes),
    (" internet sockets", Reason::Sockets),
];

impl Outcome {
    /// Returns the cause of the verdict, or `None` if that is `accepted` or `cancelled`.
    #[must_use]
    pub fn cause(&self) -> Option<Cause> {
        self.recorded_cause.or_else(|| recover(self))
    }

    /// Returns the notices of a job's outcome, in the order in which they were added.
    #[must_use]
    pub fn notices(&self) -> Vec<Notice> {
        match (&self.recorded_notices, &self.message) {
            (Some(notices), _) => notices.clone(),
            (None, Some(message)) => recover_notices(message),
            (None, None) => Vec::new(),
        }
    }

    /// Returns the message for clients. The stored message of a cancelled job names the submitter,
    /// but an admin may have cancelled it.
    #[must_use]
    pub fn public_message(&self) -> Option<&str> {
        self.message.as_deref().map(|message| match message {
            CANCELLED => "cancelled",
            message => message,
        })
    }
}

/// Returns the notices at the end of a message. That about the image is the last one.
fn recover_notices(mut message: &str) -> Vec<Notice> {
    let mut notices = Vec::new();
    if let Some((before, images)) = message.rsplit_once("ran in the image ")
        && let Some((used, wanted)) = images.split_once(", because the node lacks ")
    {
        notices.push(Notice::ImageReplaced {
            wanted: wanted.to_owned(),
            used: used.to_owned(),
        });
        message = before.trim_end_matches("; ");
    }

    if let Some(rest) = message.strip_suffix("; build it again")
        && let Some((_, image)) =
            rest.rsplit_once("the environment was built on another version of ")
    {
        let image = image.to_owned();
        notices.insert(0, Notice::EnvironmentOutdated { image });
    }
    notices
}

/// Returns the resource that a reason for waiting names, or `None` if it is about the file storage.
pub(super) fn recover_resource(reason: &str) -> Option<Resource> {
    if let Some(rest) = reason.strip_prefix("the image ") {
        let image = rest.strip_suffix(", which is on its way")?;
        return Some(Resource::Image(image.to_owned()));
    }

    let rest = reason.strip_prefix("room for its session on node ")?;
    let (node, _) = rest.split_once(',')?;
    node.parse().ok().map(Resource::SessionMemory)
}

fn recover(outcome: &Outcome) -> Option<Cause> {
    let message = of_case(outcome.message.as_deref().unwrap_or_default());
    let reason = match outcome.verdict {
        Verdict::Accepted | Verdict::Cancelled => return None,
        Verdict::CompileError => return Some(of_compile_error(message)),
        Verdict::InternalError => return Some(of_internal_error(message)),
        Verdict::WrongAnswer if message.starts_with("printed more than ") => Reason::LongAnswer,
        Verdict::WrongAnswer => Reason::WrongAnswer,
        Verdict::TimeLimit => limit(message).unwrap_or(Reason::CpuTime),
        Verdict::MemoryLimit => Reason::Memory,
        Verdict::OutputLimit => Reason::Output,
        Verdict::RuntimeError => match (limit(message), outcome.signal, outcome.exit_code) {
            (Some(limit), ..) => limit,
            (None, Some(signal), _) => Reason::of_signal(signal),
            (None, None, Some(_)) => Reason::ExitCode,
            (None, None, None) => Reason::NotStarted,
        },
    };
    Some(Party::Program.failed(reason))
}

/// Returns the message of a test case without the `test 1 of 3: ` that the job's message adds.
fn of_case(message: &str) -> &str {
    match message.split_once(": ") {
        Some((case, rest)) if case.starts_with("test ") => rest,
        _ => message,
    }
}

/// Returns the limit that a message is about. The beginning is checked as well, because the end of
/// other messages can quote the program.
fn limit(message: &str) -> Option<Reason> {
    let beginnings = ["more than ", "took ", "printed ", "started ", "opened "];
    let (_, reason) = LIMITS.iter().find(|(end, _)| message.ends_with(end))?;
    let is_own = beginnings.iter().any(|words| message.starts_with(words));
    is_own.then_some(*reason)
}

/// Returns the limit or the signal that a message is about.
fn limit_or_signal(message: &str) -> Option<Reason> {
    limit(message).or_else(|| {
        let ended = message.strip_prefix("was ").unwrap_or(message);
        let signal = ended.strip_prefix("ended by signal ")?.split(' ').next()?;
        signal.parse().ok().map(Reason::of_signal)
    })
}

fn of_compile_error(message: &str) -> Cause {
    if message == "the program has a syntax error" {
        return Cause::SYNTAX_ERROR;
    }
    Party::Compiler.failed(match message.strip_prefix("the compile step ") {
        Some(end) => limit_or_signal(end).unwrap_or(Reason::ExitCode),
        None if message.starts_with("what the program starts with ") => Reason::FileSize,
        None => Reason::NotStarted,
    })
}

fn of_internal_error(message: &str) -> Cause {
    if message.starts_with("pass ") || message.starts_with("another pass ") {
        // The message does not tell a checker from an interactor.
        return Party::Checker.failed(Reason::InvalidResult);
    }
    let of_party = |party: Party| {
        let rest = message.strip_prefix("the ")?.strip_prefix(party.as_str())?;
        let begins = |beginnings: &[&str]| beginnings.iter().any(|words| rest.starts_with(words));
        let reason = if begins(&[" cannot be compiled: "]) {
            Reason::NotCompiled
        } else if begins(&[" ended with exit code ", " was ended by an error "]) {
            Reason::ExitCode
        } else if begins(&[" gave the score ", " left a file ", " asked for another "]) {
            Reason::InvalidResult
        } else {
            limit_or_signal(rest.strip_prefix(": ")?)?
        };
        Some(party.failed(reason))
    };
    let of_judge = of_party(Party::Checker).or_else(|| of_party(Party::Interactor));
    of_judge.unwrap_or(Cause::CLUSTER)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cause_is_recovered_from_released_message() {
        use Party::{Checker, Cluster, Compiler, Interactor, Program};
        use Reason::{
            CpuTime, ExitCode, FileSize, Internal, InvalidResult, LongAnswer, Memory, NotCompiled,
            NotStarted, Output, Processes, Signal, Sockets, SyntaxError, WallTime, WrongAnswer,
        };
        #[rustfmt::skip]
        let table = [
            (Program, CpuTime, "more than 2000 ms of CPU time"),
            (Program, WallTime, "more than 5000 ms of wall-clock time"),
            (Program, WallTime, "test 2 of 3: more than 5000 ms of wall-clock time"),
            (Program, Memory, "more than 65536 KiB of memory"),
            (Program, Output, "printed more than 16 times the 400 KiB that are kept"),
            (Program, Processes, "more than 64 processes and threads"),
            (Program, Sockets, "more than 1024 internet sockets"),
            (Program, NotStarted, "the job's files cannot be written: File exists"),
            (Program, SyntaxError, "the program has a syntax error"),
            (Program, WrongAnswer, "test 1 of 3"),
            (Program, LongAnswer, "test 1 of 3: printed more than the 400 KiB that are compared"),
            (Compiler, CpuTime, "the compile step took more than 10000 ms of CPU time"),
            (Compiler, WallTime, "the compile step took more than 15000 ms of wall-clock time"),
            (Compiler, Memory, "the compile step took more than 65536 KiB of memory"),
            (Compiler, Output, "the compile step printed far more than is kept"),
            (Compiler, Processes, "the compile step started too many processes"),
            (Compiler, Sockets, "the compile step opened too many internet sockets"),
            (Compiler, ExitCode, "the compile step ended with exit code 1"),
            (Compiler, Signal(6), "the compile step was ended by signal 6 (SIGABRT)"),
            (Compiler, FileSize, "what the program starts with cannot be brought to its sandbox: x"),
            (Compiler, NotStarted, "./build: cannot be executed: Permission denied (os error 13)"),
            (Checker, CpuTime, "test 1 of 1: the checker: more than 2000 ms of CPU time"),
            (Checker, Signal(40), "the checker: ended by signal 40"),
            (Checker, NotCompiled, "the checker cannot be compiled: the compile step took long"),
            (Checker, ExitCode, "the checker was ended by an error of its own (exit code 1)"),
            (Checker, InvalidResult, "the checker gave the score 2; a score is from 0 to 1"),
            (Checker, InvalidResult, "pass 3 was asked for, but the job has at most 2"),
            (Interactor, ExitCode, "the interactor ended with exit code 0, which is neither 42 nor 43"),
            (Interactor, InvalidResult, "the interactor asked for another pass, but exited with 43"),
            (Cluster, Internal, "the checker: the program could not be ended"),
            (Cluster, Internal, "the checker's language c is not known to this node"),
            (Cluster, Internal, "gave up after 3 of 3 attempts; the last one: node 2 was lost"),
        ];
        for (party, reason, message) in table {
            let cause = party.failed(reason);
            let released = Outcome::without_run(Verdict::of(cause), message);
            assert_eq!(released.cause(), Some(cause), "{message}");
        }
    }

    #[test]
    fn quoted_output_is_no_cause() {
        let message = "test 1 of 1: exit code 1: more than 64 processes and threads";
        let failed = Outcome::without_run(Verdict::RuntimeError, message);
        let reason = |exit_code, signal| {
            let outcome = Outcome {
                exit_code,
                signal,
                ..failed.clone()
            };
            outcome.cause().unwrap().reason
        };
        assert_eq!(reason(Some(1), None), Reason::ExitCode);
        assert_eq!(reason(None, Some(11)), Reason::Signal(11));
        assert_eq!(reason(None, Some(25)), Reason::FileSize);
    }

    #[test]
    fn recorded_cause_counts_whatever_the_message() {
        let cause = Party::Program.failed(Reason::WallTime);
        let outcome = Outcome::failed(cause, "more than 1 ms of CPU time");
        assert_eq!(outcome.cause(), Some(cause));
        let cancelled = Outcome::without_run(Verdict::Cancelled, CANCELLED);
        assert_eq!(cancelled.cause(), None);
        assert_eq!(cancelled.public_message(), Some("cancelled"));
    }
}
