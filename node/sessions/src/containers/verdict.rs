//! The verdict of a process in a container, from the facts of its end.

use quorun_judge::{OUTPUT_EXCESS, overloaded};
use quorun_model::job::{Limits, Outcome, Party, Reason, Verdict};
use quorun_warden::protocol::container::{ContainerLimit, Exit};

use super::clock::{Overrun, Phase, Times};

/// Reason for which the node stops a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StopReason {
    Overrun(Overrun),
    Cancelled,
    /// It has printed far more than is kept.
    Flooded,
}

/// What is known of a process at its end.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Ending {
    pub(super) exit: Exit,
    /// The first reason to stop it. It counts even if the process has then ended by itself.
    pub(super) stop_reason: Option<StopReason>,
    /// True if any process of the container was killed for lack of memory meanwhile.
    pub(super) saw_oom_kill: bool,
    pub(super) is_kernel: bool,
    pub(super) times: Times,
    pub(super) memory_kb: u64,
}

/// Returns the outcome of a process with its measurements.
pub(super) fn decide_outcome(ending: &Ending, limits: &Limits) -> Outcome {
    Outcome {
        signal: ending.exit.signal,
        cpu_us: ending.times.cpu.as_micros() as u64,
        wall_us: ending.times.wall.as_micros() as u64,
        memory_kb: ending.memory_kb.min(limits.memory_kb),
        ..find_cause(ending, limits)
    }
}

/// Returns the first cause that applies. Each of them can bring about those below it.
fn find_cause(ending: &Ending, limits: &Limits) -> Outcome {
    let exit = ending.exit;
    if let Some(limit) = exit.limit {
        return failed(reason_of_limit(limit), limit.to_string());
    }
    if let Some(reason) = ending.stop_reason {
        return stopped(reason, limits);
    }

    // The victim can be another process, without which this one has done well.
    if ending.saw_oom_kill && exit.code != Some(0) {
        let message = format!("more than {} KiB of memory", limits.memory_kb);
        return failed(Reason::Memory, message);
    }

    let Some(signal) = exit.signal else {
        return exited(exit.code.unwrap_or(1));
    };
    let message = format!("ended by signal {signal}");
    let mut outcome = failed(Reason::of_signal(signal), message);
    if !ending.is_kernel {
        // A shell reports the signal of a command like this.
        outcome.exit_code = Some(128 + signal);
    }
    outcome
}

const fn reason_of_limit(limit: ContainerLimit) -> Reason {
    match limit {
        ContainerLimit::Disk | ContainerLimit::Paths | ContainerLimit::Unmeasured => {
            Reason::FileSize
        }
        ContainerLimit::Sockets => Reason::Sockets,
        ContainerLimit::Terminals | ContainerLimit::Tasks => Reason::Processes,
        ContainerLimit::Memory => Reason::Memory,
    }
}

fn stopped(reason: StopReason, limits: &Limits) -> Outcome {
    match reason {
        StopReason::Cancelled => Outcome::without_run(Verdict::Cancelled, "cancelled"),
        StopReason::Flooded => {
            let kept_kb = limits.output_kb;
            let message =
                format!("printed more than {OUTPUT_EXCESS} times the {kept_kb} KiB that are kept");
            failed(Reason::Output, message)
        }
        StopReason::Overrun(overrun) => out_of_time(overrun),
    }
}

fn out_of_time(overrun: Overrun) -> Outcome {
    let (reason, kind, phase, limit) = match overrun {
        Overrun::Delay(delay) => return overloaded("program", delay.as_micros() as u64),
        Overrun::Cpu { phase, limit } => (Reason::CpuTime, "CPU", phase, limit),
        Overrun::Wall { phase, limit } => (Reason::WallTime, "wall-clock", phase, limit),
    };

    let excess = format!("more than {} ms of {kind} time", limit.as_millis());
    match phase {
        Phase::Program => failed(reason, excess),
        Phase::Upkeep => failed(reason, format!("restoring and saving took {excess}")),
    }
}

/// Returns the outcome of a program that has ended by itself.
pub(super) fn exited(code: i32) -> Outcome {
    let outcome = if code == 0 {
        Outcome::without_run(Verdict::Accepted, "")
    } else {
        failed(Reason::ExitCode, "")
    };
    Outcome {
        exit_code: Some(code),
        message: None,
        ..outcome
    }
}

fn failed(reason: Reason, message: impl Into<String>) -> Outcome {
    Outcome::failed(Party::Program.failed(reason), message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::containers::supervision::tests::LIMITS;

    fn reason_of(ending: &Ending) -> Option<Reason> {
        let cause = decide_outcome(ending, &LIMITS).cause();
        cause.map(|cause| cause.reason)
    }

    #[test]
    fn cause_hides_those_that_it_brings_about() {
        let mut ending = Ending {
            exit: Exit {
                code: None,
                signal: Some(9),
                limit: Some(ContainerLimit::Disk),
            },
            stop_reason: Some(StopReason::Flooded),
            saw_oom_kill: true,
            ..Ending::default()
        };
        assert_eq!(reason_of(&ending), Some(Reason::FileSize));
        ending.exit.limit = None;
        assert_eq!(reason_of(&ending), Some(Reason::Output));
        ending.stop_reason = None;
        assert_eq!(reason_of(&ending), Some(Reason::Memory));
        ending.saw_oom_kill = false;
        assert_eq!(reason_of(&ending), Some(Reason::Signal(9)));

        assert_eq!(decide_outcome(&ending, &LIMITS).exit_code, Some(137));
        ending.is_kernel = true;
        assert_eq!(decide_outcome(&ending, &LIMITS).exit_code, None);
    }

    #[test]
    fn success_stands_beside_a_process_that_lacked_memory() {
        let mut ending = Ending {
            saw_oom_kill: true,
            memory_kb: u64::MAX,
            ..Ending::default()
        };
        ending.exit.code = Some(0);

        let outcome = decide_outcome(&ending, &LIMITS);
        assert_eq!(outcome.verdict, Verdict::Accepted);
        assert_eq!(outcome.memory_kb, LIMITS.memory_kb);
    }
}
