//! Exit code of a finished job, and messages about what its own output does not show.

use std::process::ExitCode;

use quorun_api::job::Job;
use quorun_api::words::Verdict;

use super::table::cell;
use super::{NOT_RUN, printable};

/// Exit code after a time limit, as in `timeout`.
const TIMED_OUT: u8 = 124;
/// Offset of exit codes for signals, as in shells.
pub const SIGNALLED: i32 = 128;

/// Returns whether a job has test cases.
pub fn is_judged(job: &Job) -> bool {
    job.tests_total.is_some()
}

/// Returns the verdict of a finished job.
fn verdict(job: &Job) -> Verdict {
    job.verdict.unwrap_or_default()
}

/// Returns the compiler's output if the job ended with a compile error.
pub fn compiler(job: &Job) -> String {
    let mut words = String::new();
    if let (Some(Verdict::CompileError), Some(Some(compile))) = (job.verdict, &job.compile) {
        words += compile.stdout.as_deref().unwrap_or_default();
        words += compile.stderr.as_deref().unwrap_or_default();
        end_line(&mut words);
        if compile.truncated {
            words += "quorun: the compiler's output was truncated\n";
        }
    }
    words
}

/// Returns messages about a finished job that its own output does not contain.
pub fn words(job: &Job) -> String {
    let message = job.message.as_deref().unwrap_or_default();
    let mut words = compiler(job);
    match verdict(job) {
        // The exit code is enough.
        Verdict::Accepted | Verdict::RuntimeError if message.is_empty() => {}
        Verdict::Accepted => words += &format!("quorun: {message}\n"),
        Verdict::Cancelled => {
            let reason = match message {
                "" | "cancelled" => String::new(),
                reason => format!(": {reason}"),
            };
            words += &format!("quorun: job {} was cancelled{reason}\n", job.id);
        }
        verdict => words += &format!("quorun: {verdict}: {message}\n"),
    }
    words += &notices_beside_message(job);
    let truncated = job.truncated.unwrap_or_default();
    for (stream, cut) in [("stdout", truncated.stdout), ("stderr", truncated.stderr)] {
        if cut {
            words += &format!("quorun: {stream} exceeded the output_kb limit and was truncated\n");
        }
    }
    words
}

/// Returns a line for each notice of a job.
pub fn notices_beside_message(job: &Job) -> String {
    let mut lines = String::new();
    for notice in &job.notices {
        lines += &format!("quorun: {}\n", printable::line(&notice.text));
    }
    lines
}

/// Returns a message for a finished job that printed nothing and for which [`words`] is empty.
pub fn silence(job: &Job) -> String {
    let code = cell(job.exit_code);
    format!(
        "quorun: job {} ended with exit code {code} and printed nothing\n",
        job.id
    )
}

fn end_line(text: &mut String) {
    if !text.is_empty() && !text.ends_with('\n') {
        text.push('\n');
    }
}

/// Returns the exit code that represents the result of a job.
pub fn code(job: &Job) -> u8 {
    match job.exit_code {
        _ if is_judged(job) => {
            return match verdict(job) {
                Verdict::Accepted => 0,
                Verdict::Cancelled | Verdict::InternalError => NOT_RUN,
                _ => 1,
            };
        }
        Some(code) => return narrow(code),
        None => {}
    }
    match (verdict(job), job.signal) {
        // A signal that Quorun sent to end the program is not the program's result.
        (Verdict::Cancelled | Verdict::InternalError, _) => NOT_RUN,
        (Verdict::TimeLimit, _) => TIMED_OUT,
        (_, Some(signal)) => narrow(SIGNALLED + signal),
        (Verdict::CompileError, _) => 1,
        _ => NOT_RUN,
    }
}

/// Returns the score of a job. A failure of the cluster or of the tests has none.
pub fn score(job: &Job) -> Option<f64> {
    match job.verdict? {
        Verdict::Cancelled | Verdict::InternalError => None,
        _ => job.score,
    }
}

/// Returns [`code`] as the exit code of this process.
pub fn exit_code(job: &Job) -> ExitCode {
    ExitCode::from(code(job))
}

/// Returns the lowest 8 bits of a number, which is what an exit code can hold.
pub const fn narrow(code: i32) -> u8 {
    code.to_le_bytes()[0]
}

#[cfg(test)]
mod tests {
    use quorun_api::job::Compilation;

    use super::*;

    fn job(verdict: Verdict) -> Job {
        Job {
            verdict: Some(verdict),
            ..Job::default()
        }
    }

    #[test]
    fn exit_code_reflects_outcome() {
        let exited = |verdict, code| Job {
            exit_code: Some(code),
            ..job(verdict)
        };
        let signalled = |verdict, signal| Job {
            signal: Some(signal),
            ..job(verdict)
        };
        let judged = |verdict| Job {
            tests_total: Some(2),
            ..exited(verdict, 0)
        };
        for (job, expected) in [
            (exited(Verdict::Accepted, 0), 0),
            (exited(Verdict::RuntimeError, 42), 42),
            (exited(Verdict::RuntimeError, -1), 255),
            (signalled(Verdict::RuntimeError, 11), 139),
            (signalled(Verdict::MemoryLimit, 9), 137),
            (signalled(Verdict::TimeLimit, 9), TIMED_OUT),
            (job(Verdict::CompileError), 1),
            (job(Verdict::InternalError), NOT_RUN),
            (job(Verdict::Cancelled), NOT_RUN),
            (signalled(Verdict::Cancelled, 9), NOT_RUN),
            (Job::default(), NOT_RUN),
            (judged(Verdict::Accepted), 0),
            (judged(Verdict::WrongAnswer), 1),
            (judged(Verdict::InternalError), NOT_RUN),
        ] {
            assert_eq!(code(&job), expected, "{job:?}");
        }
    }

    #[test]
    fn outcome_is_described() {
        let because = |verdict, message: &str| Job {
            message: Some(message.to_owned()),
            ..job(verdict)
        };
        assert_eq!(words(&job(Verdict::Accepted)), "");
        assert_eq!(words(&job(Verdict::RuntimeError)), "");
        assert_eq!(
            words(&because(
                Verdict::RuntimeError,
                "ended by signal 11 (SIGSEGV)"
            )),
            "quorun: runtime_error: ended by signal 11 (SIGSEGV)\n"
        );
        let id = Job::default().id;
        assert_eq!(
            words(&because(Verdict::Cancelled, "cancelled by the submitter")),
            format!("quorun: job {id} was cancelled: cancelled by the submitter\n")
        );
        assert_eq!(
            words(&because(Verdict::Cancelled, "cancelled")),
            format!("quorun: job {id} was cancelled\n")
        );
        let text = words(&Job {
            compile: Some(Some(Compilation {
                stderr: Some("a.c:1: no".to_owned()),
                truncated: true,
                ..Compilation::default()
            })),
            ..because(Verdict::CompileError, "exit code 1")
        });
        assert!(text.starts_with("a.c:1: no\nquorun: "), "{text}");
        assert!(
            text.ends_with("quorun: compile_error: exit code 1\n"),
            "{text}"
        );
        let quiet = Job {
            exit_code: Some(0),
            ..job(Verdict::Accepted)
        };
        assert_eq!(
            silence(&quiet),
            format!("quorun: job {id} ended with exit code 0 and printed nothing\n")
        );
    }

    #[test]
    fn every_notice_is_printed_once() {
        let outdated = "the environment was built on another version of a:1; build it again";
        let notices = serde_json::json!([
            { "kind": "environment_outdated", "image": "a:1", "text": outdated },
            { "kind": "of_a_newer_node", "data": [1], "text": "news" },
        ]);
        for verdict in [Verdict::Accepted, Verdict::RuntimeError] {
            let job = Job {
                notices: serde_json::from_value(notices.clone()).unwrap(),
                ..job(verdict)
            };
            assert_eq!(words(&job), format!("quorun: {outdated}\nquorun: news\n"));
        }
    }
}
