//! Converts the reports of a warden into the results kept in the ledger.

use bytes::Bytes;
use quorun_languages::{Refusal, runtime_errors};
use quorun_model::job::{
    Cause, Compile, JobResult, Limits, Outcome, Output, OutputFile, Party, Reason, Verdict,
};
use quorun_sandbox::attempt::sockets::REFUSED_SOCKET;
use quorun_sandbox::attempt::text;
use quorun_sandbox::warden_client::{Compiled, Transcript};
use quorun_warden::protocol::native::most_files;
use quorun_warden::protocol::network::most_sockets;
use quorun_warden::protocol::{End, LimitHit, Report, StartError};

use crate::running::request::{self, OUTPUT_EXCESS};
use crate::running::task::Task;

/// Message of a program that its interpreter cannot parse.
pub(crate) const SYNTAX_ERROR: &str = "the program has a syntax error";

/// Returns the result of a task that its language cannot prepare.
pub(crate) fn refused(refusal: &Refusal) -> JobResult {
    JobResult {
        outcome: Outcome::failed(refusal.cause(), refusal.to_string()),
        output: Output::default(),
    }
}

/// Returns the result of a run whose sandbox reported how it ended.
pub(crate) fn result(
    task: &Task,
    limits: &Limits,
    transcript: Transcript,
    stdout: Bytes,
    stderr: Bytes,
) -> JobResult {
    let Transcript {
        compile,
        files,
        end,
        ..
    } = transcript;
    let mut outcome = match (&end, &compile) {
        (End::Ran(report), _) => outcome_of_run(task, limits, report),
        (End::NotCompiled, Some(compile)) => not_compiled(task, &compile.report),
        (End::Compiled, _) => Outcome {
            exit_code: Some(0),
            message: None,
            ..Outcome::without_run(Verdict::Accepted, "")
        },
        (End::NotCompiled, None) => {
            internal("the sandbox reports a failed compile step that never ran")
        }
        (
            End::Failed {
                message,
                submission: true,
            },
            _,
        ) => Outcome::failed(
            Party::Program.failed(Reason::NotStarted),
            format!("the job's files cannot be written: {message}"),
        ),
        (
            End::Failed {
                message,
                submission: false,
            },
            _,
        ) => internal(format!("the sandbox could not run the job: {message}")),
    };

    // A runtime with a heap limit of its own gives up before the kernel ends it.
    if outcome.verdict == Verdict::RuntimeError
        && runtime_errors::is_out_of_memory(&outcome, &stderr)
    {
        outcome.fail(Party::Program.failed(Reason::Memory), over_memory(task));
    }
    if outcome.verdict == Verdict::RuntimeError && outcome.message.is_none() {
        outcome.message = runtime_errors::image_with_library(&stderr);
    }

    let (stdout_truncated, stderr_truncated) = match &end {
        End::Ran(report) => (report.stdout_truncated, report.stderr_truncated),
        _ => (false, false),
    };
    JobResult {
        outcome,
        output: Output {
            stdout,
            stderr,
            stdout_truncated,
            stderr_truncated,
            compile: compile.map(compile_output),
            files,
            ..Output::default()
        },
    }
}

/// Returns whether the kernel killed a process because the sandbox ran out of memory. Such a
/// sandbox is not reused.
pub(crate) fn ran_out_of_memory(transcript: &Transcript) -> bool {
    let hit = |report: &Report| report.limit == Some(LimitHit::Memory);
    transcript
        .compile
        .as_ref()
        .is_some_and(|compile| hit(&compile.report))
        || matches!(&transcript.end, End::Ran(report) if hit(report))
}

/// Returns the result of a run whose sandbox was killed as a whole because it ran out of memory. It
/// includes the output up to then.
pub(crate) fn out_of_memory(task: &Task, stdout: Bytes, stderr: Bytes) -> JobResult {
    JobResult {
        outcome: Outcome {
            signal: Some(9),
            memory_kb: task.spec.limits.memory_kb,
            ..Outcome::failed(Party::Program.failed(Reason::Memory), over_memory(task))
        },
        output: Output {
            stdout,
            stderr,
            files: lost_outputs(task),
            ..Output::default()
        },
    }
}

/// Returns the result of a task whose compiler used up the memory of its whole sandbox.
pub(crate) fn compiler_out_of_memory(task: &Task) -> JobResult {
    let message = format!(
        "the compile step took {}",
        over(request::compile_memory_kb(task))
    );
    JobResult {
        outcome: Outcome::failed(Party::Compiler.failed(Reason::Memory), message),
        output: Output::default(),
    }
}

/// Returns the requested output files as missing, because their sandbox is gone.
fn lost_outputs(task: &Task) -> Vec<OutputFile> {
    let file = |name: &String| OutputFile {
        name: name.clone(),
        missing: Some("it went with its sandbox, whose memory had run out".into()),
        ..OutputFile::default()
    };
    task.outputs().iter().map(file).collect()
}

fn outcome_of_run(task: &Task, limits: &Limits, report: &Report) -> Outcome {
    if let Some(error) = &report.start_error {
        return not_started(task, error, Party::Program);
    }
    let failed = |reason, message: String| Outcome::failed(Party::Program.failed(reason), message);
    let without_message = |outcome: Outcome| Outcome {
        message: None,
        ..outcome
    };

    let outcome = match report.limit {
        Some(LimitHit::Cpu) => failed(
            Reason::CpuTime,
            format!("more than {} ms of CPU time", limits.cpu_ms),
        ),
        Some(LimitHit::Wall) => failed(
            Reason::WallTime,
            format!("more than {} ms of wall-clock time", limits.wall_ms),
        ),
        Some(LimitHit::Memory) => failed(Reason::Memory, over_memory(task)),
        Some(LimitHit::Output) => failed(
            Reason::Output,
            format!(
                "printed more than {OUTPUT_EXCESS} times the {} KiB that are kept",
                limits.output_kb
            ),
        ),
        Some(LimitHit::Processes) => failed(
            Reason::Processes,
            format!("more than {} processes and threads", limits.processes),
        ),
        Some(LimitHit::Disk) => failed(
            Reason::FileSize,
            format!(
                "more than {} KiB in files, or more than {} files",
                limits.memory_kb,
                most_files(limits.memory_kb)
            ),
        ),
        Some(LimitHit::Sockets) => failed(
            Reason::Sockets,
            format!(
                "more than {} internet sockets",
                most_sockets(limits.memory_kb)
            ),
        ),
        Some(LimitHit::Cancelled) => Outcome::without_run(Verdict::Cancelled, "cancelled"),
        Some(LimitHit::Delay) => overloaded("program", report.delayed_us),
        None => match (report.exit_code, report.signal) {
            (Some(0), _) => without_message(Outcome::without_run(Verdict::Accepted, "")),
            (Some(code), _) if report.was_refused_socket => failed(
                Reason::ExitCode,
                format!("exit code {code}; {REFUSED_SOCKET}"),
            ),
            (Some(_), _) => without_message(failed(Reason::ExitCode, String::new())),
            (None, Some(signal)) => failed(
                Reason::of_signal(signal),
                format!("ended by signal {signal}{}", signal_name(signal)),
            ),
            (None, None) => internal("the program could not be ended"),
        },
    };

    Outcome {
        exit_code: report.exit_code,
        signal: report.signal,
        cpu_us: report.cpu_us,
        wall_us: counted_wall_us(report, limits),
        // The kernel's figure includes pages of files in the image, which do not count towards the
        // limit.
        memory_kb: report.memory_kb.min(limits.memory_kb),
        ..outcome
    }
}

/// Returns the wall-clock time of a run, in microseconds. Beyond the limit, the time in which it has
/// waited for a processor is taken off. Below the limit the exact figure is better than that estimate.
pub(crate) fn counted_wall_us(report: &Report, limits: &Limits) -> u64 {
    match report.wall_us > limits.wall_ms.saturating_mul(1000) {
        true => report.wall_us.saturating_sub(report.delayed_us),
        false => report.wall_us,
    }
}

/// Returns the outcome of a step that has waited so long for a processor that its time says nothing.
pub fn overloaded(step: &str, delayed_us: u64) -> Outcome {
    internal(format!(
        "its node is overloaded: the {step} has waited {} s for a processor",
        delayed_us / 1_000_000
    ))
}

fn not_compiled(task: &Task, report: &Report) -> Outcome {
    if let Some(error) = &report.start_error {
        return not_started(task, error, Party::Compiler);
    }
    let times = &task.language.compile_limits;
    let (reason, what) = match report.limit {
        Some(LimitHit::Cancelled) => {
            return Outcome::without_run(Verdict::Cancelled, "cancelled while it was compiled");
        }
        Some(LimitHit::Delay) => return overloaded("compiler", report.delayed_us),
        Some(LimitHit::Cpu) => (
            Reason::CpuTime,
            format!("took more than {} ms of CPU time", times.cpu_ms),
        ),
        Some(LimitHit::Wall) => (
            Reason::WallTime,
            format!("took more than {} ms of wall-clock time", times.wall_ms),
        ),
        Some(LimitHit::Memory) => (
            Reason::Memory,
            format!("took {}", over(request::compile_memory_kb(task))),
        ),
        Some(LimitHit::Output) => (Reason::Output, "printed far more than is kept".to_owned()),
        Some(LimitHit::Processes) => (Reason::Processes, "started too many processes".to_owned()),
        Some(LimitHit::Disk) => (
            Reason::FileSize,
            "wrote too large or too many files".to_owned(),
        ),
        Some(LimitHit::Sockets) => (
            Reason::Sockets,
            "opened too many internet sockets".to_owned(),
        ),
        None => match (report.exit_code, report.signal) {
            (Some(code), _) => (Reason::ExitCode, format!("ended with exit code {code}")),
            (None, Some(signal)) => (
                Reason::of_signal(signal),
                format!("was ended by signal {signal}{}", signal_name(signal)),
            ),
            (None, None) => return internal("the compiler could not be ended"),
        },
    };
    Outcome::failed(
        Party::Compiler.failed(reason),
        format!("the compile step {what}"),
    )
}

/// Returns the outcome for a program or a compiler that could not be started. If it is missing, the
/// language or the host is to blame, unless the path is relative: such a program is part of the
/// job.
fn not_started(task: &Task, error: &StartError, party: Party) -> Outcome {
    let job_brings_it = error.program.contains('/') && !error.program.starts_with('/');
    if job_brings_it || error.is_submission() {
        return Outcome::failed(party.failed(Reason::NotStarted), error.to_string());
    }
    let step = match party {
        Party::Compiler => "compile",
        _ => "run",
    };
    if error.not_found {
        let place = if task.is_in_environment() {
            "the job's environment"
        } else {
            &task.language.image
        };
        return internal(format!(
            "the program {} ({step} step of {}) was not found in {place}; install it there",
            error.program, task.language.name
        ));
    }
    internal(format!(
        "the {step} step of {}: {error}",
        task.language.name
    ))
}

fn over_memory(task: &Task) -> String {
    over(task.spec.limits.memory_kb)
}

fn over(memory_kb: u64) -> String {
    format!("more than {memory_kb} KiB of memory")
}

fn internal(message: impl Into<String>) -> Outcome {
    Outcome::failed(Cause::CLUSTER, message)
}

fn compile_output(compile: Compiled) -> Compile {
    let Compiled {
        report,
        mut stdout,
        mut stderr,
    } = compile;
    for (text, truncated) in [
        (&mut stdout, report.stdout_truncated),
        (&mut stderr, report.stderr_truncated),
    ] {
        if truncated {
            text.truncate(text::complete_len(text));
        }
    }
    Compile {
        exit_code: report.exit_code,
        signal: report.signal,
        stdout: stdout.into(),
        stderr: stderr.into(),
        truncated: report.stdout_truncated || report.stderr_truncated,
        cpu_us: report.cpu_us,
        wall_us: report.wall_us,
        memory_kb: report.memory_kb,
        cached: false,
    }
}

/// Returns the name of a well-known signal in parentheses, or an empty string.
fn signal_name(signal: i32) -> &'static str {
    match signal {
        1 => " (SIGHUP)",
        2 => " (SIGINT)",
        3 => " (SIGQUIT)",
        4 => " (SIGILL)",
        5 => " (SIGTRAP)",
        6 => " (SIGABRT)",
        7 => " (SIGBUS)",
        8 => " (SIGFPE)",
        9 => " (SIGKILL)",
        10 => " (SIGUSR1)",
        11 => " (SIGSEGV)",
        12 => " (SIGUSR2)",
        13 => " (SIGPIPE)",
        14 => " (SIGALRM)",
        15 => " (SIGTERM)",
        24 => " (SIGXCPU)",
        25 => " (SIGXFSZ)",
        31 => " (SIGSYS)",
        _ => "",
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use quorun_model::job::Limits;
    use quorun_sandbox::failure::sandbox_failed;
    use rustix::io::Errno;

    use super::*;

    /// Asserts that a failure has a cause, and that this fits its verdict.
    pub(crate) fn assert_cause_fits(outcome: &Outcome) {
        let cause = outcome.recorded_cause;
        let has_failed = !matches!(outcome.verdict, Verdict::Accepted | Verdict::Cancelled);
        assert_eq!(cause.is_some(), has_failed, "{outcome:?}");
        assert!(
            cause.is_none_or(|cause| Verdict::of(cause) == outcome.verdict),
            "{outcome:?}"
        );
    }

    fn task() -> Task {
        crate::running::task::tests::task(Limits {
            cpu_ms: 2000,
            wall_ms: 5000,
            memory_kb: 65_536,
            processes: 64,
            output_kb: 400,
            ..Limits::default()
        })
    }

    fn ended(exit_code: Option<i32>, signal: Option<i32>, limit: Option<LimitHit>) -> Report {
        Report {
            exit_code,
            signal,
            limit,
            ..Report::default()
        }
    }

    fn of_run(report: Report) -> Outcome {
        let transcript = Transcript {
            compile: None,
            held: None,
            forked: false,
            files: Vec::new(),
            end: End::Ran(report),
        };
        result(
            &task(),
            &task().spec.limits,
            transcript,
            Bytes::new(),
            Bytes::new(),
        )
        .outcome
    }

    fn of_compile(report: Report) -> JobResult {
        let transcript = Transcript {
            compile: Some(Compiled {
                report,
                stdout: b"out".to_vec(),
                stderr: b"err".to_vec(),
            }),
            held: None,
            forked: false,
            files: Vec::new(),
            end: End::NotCompiled,
        };
        result(
            &task(),
            &task().spec.limits,
            transcript,
            Bytes::new(),
            Bytes::new(),
        )
    }

    fn missing(program: &str, errno: i32, not_found: bool) -> Report {
        Report {
            start_error: Some(StartError {
                program: program.into(),
                stage: "cannot be executed".into(),
                errno,
                not_found,
            }),
            ..Report::default()
        }
    }

    #[test]
    fn every_end_has_its_verdict() {
        let killed = |limit| ended(None, Some(9), Some(limit));
        let table = [
            (ended(Some(0), None, None), Verdict::Accepted, None),
            (ended(Some(3), None, None), Verdict::RuntimeError, None),
            (
                ended(None, Some(11), None),
                Verdict::RuntimeError,
                Some("SIGSEGV"),
            ),
            (
                killed(LimitHit::Cpu),
                Verdict::TimeLimit,
                Some("2000 ms of CPU"),
            ),
            (
                killed(LimitHit::Wall),
                Verdict::TimeLimit,
                Some("5000 ms of wall-clock"),
            ),
            (
                killed(LimitHit::Memory),
                Verdict::MemoryLimit,
                Some("65536 KiB"),
            ),
            (
                killed(LimitHit::Output),
                Verdict::OutputLimit,
                Some("400 KiB"),
            ),
            (
                killed(LimitHit::Processes),
                Verdict::RuntimeError,
                Some("64 processes"),
            ),
            (
                killed(LimitHit::Sockets),
                Verdict::RuntimeError,
                Some("256 internet sockets"),
            ),
            (
                killed(LimitHit::Cancelled),
                Verdict::Cancelled,
                Some("cancelled"),
            ),
            (
                killed(LimitHit::Delay),
                Verdict::InternalError,
                Some("overloaded"),
            ),
            // A limit takes precedence over the exit code, which is still reported.
            (
                ended(Some(0), None, Some(LimitHit::Memory)),
                Verdict::MemoryLimit,
                None,
            ),
            (ended(None, None, None), Verdict::InternalError, None),
            (
                missing("python3", 2, true),
                Verdict::InternalError,
                Some("python3"),
            ),
            (
                missing("/usr/bin/x", 2, false),
                Verdict::InternalError,
                Some("/usr/bin/x"),
            ),
            (
                missing("./main", 2, false),
                Verdict::RuntimeError,
                Some("./main"),
            ),
            (
                missing("python3", 7, false),
                Verdict::RuntimeError,
                Some("python3"),
            ),
        ];
        for (report, verdict, words) in table {
            let outcome = of_run(report.clone());
            assert_eq!(outcome.verdict, verdict, "{report:?}");
            assert_cause_fits(&outcome);
            assert_eq!(outcome.exit_code, report.exit_code);
            assert_eq!(outcome.signal, report.signal);
            if let Some(words) = words {
                let message = outcome.message.unwrap();
                assert!(message.contains(words), "{message}");
            }
        }
    }

    #[test]
    fn cause_names_step_and_limit() {
        let killed = |limit| ended(None, Some(9), Some(limit));
        for (report, reason) in [
            (killed(LimitHit::Cpu), Reason::CpuTime),
            (killed(LimitHit::Wall), Reason::WallTime),
            (killed(LimitHit::Memory), Reason::Memory),
            (killed(LimitHit::Output), Reason::Output),
            (killed(LimitHit::Processes), Reason::Processes),
            (killed(LimitHit::Sockets), Reason::Sockets),
            (ended(None, Some(25), None), Reason::FileSize),
            (ended(None, Some(11), None), Reason::Signal(11)),
            (ended(Some(3), None, None), Reason::ExitCode),
            (missing("./main", 2, false), Reason::NotStarted),
        ] {
            for (party, outcome) in [
                (Party::Program, of_run(report.clone())),
                (Party::Compiler, of_compile(report).outcome),
            ] {
                assert_eq!(outcome.recorded_cause, Some(party.failed(reason)));
                assert_cause_fits(&outcome);
            }
        }
    }

    #[test]
    fn disk_limit_has_a_cause() {
        let report = ended(None, Some(9), Some(LimitHit::Disk));
        for (party, outcome) in [
            (Party::Program, of_run(report.clone())),
            (Party::Compiler, of_compile(report).outcome),
        ] {
            assert_eq!(outcome.recorded_cause, Some(party.failed(Reason::FileSize)));
        }
    }

    #[test]
    fn reported_memory_is_within_limit() {
        for (memory_kb, reported) in [(9000, 9000), (70_000, 65_536)] {
            let report = Report {
                memory_kb,
                ..ended(Some(0), None, None)
            };
            assert_eq!(of_run(report).memory_kb, reported);
        }
    }

    #[test]
    fn failed_compile_step_reports_its_output() {
        let table = [
            (
                ended(Some(1), None, None),
                Verdict::CompileError,
                "exit code 1",
            ),
            (ended(None, Some(6), None), Verdict::CompileError, "SIGABRT"),
            (
                ended(None, Some(9), Some(LimitHit::Cpu)),
                Verdict::CompileError,
                "10000 ms of CPU",
            ),
            (
                ended(None, Some(9), Some(LimitHit::Wall)),
                Verdict::CompileError,
                "15000 ms of wall",
            ),
            (
                ended(None, Some(9), Some(LimitHit::Memory)),
                Verdict::CompileError,
                "65536 KiB",
            ),
            (
                ended(None, Some(9), Some(LimitHit::Cancelled)),
                Verdict::Cancelled,
                "cancelled",
            ),
            (
                ended(None, Some(9), Some(LimitHit::Delay)),
                Verdict::InternalError,
                "overloaded",
            ),
            (missing("gcc", 2, true), Verdict::InternalError, "gcc"),
        ];
        for (report, verdict, words) in table {
            let result = of_compile(report);
            assert_eq!(result.outcome.verdict, verdict);
            assert_cause_fits(&result.outcome);
            // The program never ran.
            assert_eq!(
                (result.outcome.exit_code, result.outcome.signal),
                (None, None)
            );
            let message = result.outcome.message.unwrap();
            assert!(message.contains(words), "{message}");
            let compile = result.output.compile.unwrap();
            assert_eq!(
                (&compile.stdout[..], &compile.stderr[..]),
                (&b"out"[..], &b"err"[..])
            );
        }
    }

    #[test]
    fn out_of_memory_in_either_step_retires_sandbox() {
        let memory = || ended(None, Some(9), Some(LimitHit::Memory));
        let compile = Transcript {
            compile: Some(Compiled {
                report: memory(),
                ..Compiled::default()
            }),
            held: None,
            forked: false,
            files: Vec::new(),
            end: End::NotCompiled,
        };
        assert!(ran_out_of_memory(&compile));
        let run = Transcript {
            compile: None,
            held: None,
            forked: false,
            files: Vec::new(),
            end: End::Ran(memory()),
        };
        assert!(ran_out_of_memory(&run));
    }

    #[test]
    fn sandbox_failure_differs_from_job_failure() {
        let failed = |submission| Transcript {
            compile: None,
            held: None,
            forked: false,
            files: Vec::new(),
            end: End::Failed {
                message: "file \"a\": File exists".into(),
                submission,
            },
        };
        assert!(sandbox_failed(&failed(false)).is_some());
        assert!(sandbox_failed(&failed(true)).is_none());
        for (errno, is_of_sandbox) in [(Errno::IO, true), (Errno::NOEXEC, false)] {
            let start_error = Some(StartError {
                program: "./main".into(),
                stage: "cannot be executed".into(),
                errno: errno.raw_os_error(),
                not_found: false,
            });
            let end = End::Ran(Report {
                start_error,
                ..Report::default()
            });
            assert_eq!(
                sandbox_failed(&Transcript {
                    end,
                    ..failed(true)
                })
                .is_some(),
                is_of_sandbox
            );
        }
        let result = result(
            &task(),
            &task().spec.limits,
            failed(true),
            Bytes::new(),
            Bytes::new(),
        );
        assert_eq!(result.outcome.verdict, Verdict::RuntimeError);
        assert_cause_fits(&result.outcome);
    }
}
