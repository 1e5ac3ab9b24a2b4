//! The event loop that holds a process to the limits of its run.
//!
//! The warden reports output, usage and the end of the process. The loop passes the output on, keeps
//! the [`Clock`], and stops the process at a limit: a command at once, and the kernel only after it has
//! had the chance to interrupt the code and save its variables.

#[cfg(test)]
pub(super) mod tests;

use std::io;
use std::time::Duration;

use quorun_model::job::{Limits, Outcome};
use quorun_sandbox::attempt::deadline::Step;
use quorun_warden::protocol::container::{Exit, Output, Usage};
use serde_json::{Map, Value};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use super::clock::{Clock, Phase, Reading};
use super::printed::{Printed, slow_down};
use super::verdict::{Ending, StopReason, decide_outcome};

pub(super) const SIGKILL: i32 = 9;
/// Signal at which the kernel interrupts its code.
const SIGXCPU: i32 = 24;
/// Time in which a process must end after it was killed.
const KILL_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum size of the kernel's report, in bytes.
const MAX_REPORT: usize = 10 << 20;
/// Line with which the kernel announces the code. Any other ends it.
const CODE_BEGINS: &[u8] = b"program\n";

/// The connection to a process.
pub(super) trait ProcessLink {
    /// Waits for the warden's next message about it. Can be cancelled without loss.
    async fn receive(&mut self) -> io::Result<Output>;

    async fn signal(&self, signal: i32) -> io::Result<()>;
}

/// Limits, output and controls of a run.
pub(super) struct Supervision<'a> {
    pub(super) limits: Limits,
    /// Processors of the session, in thousandths.
    pub(super) millicpus: u32,
    pub(super) printed: Printed<'a>,
    /// Signals that clients send.
    pub(super) signals: Option<mpsc::Receiver<i32>>,
    pub(super) cancel: &'a CancellationToken,
}

/// State of a process when its work for a run begins.
#[derive(Clone, Copy)]
pub(super) struct Beginning {
    pub(super) time: Instant,
    /// Its usage in earlier runs. Only the kernel has any.
    pub(super) usage: Usage,
    pub(super) is_kernel: bool,
}

/// Result of a process's work for a run.
pub(super) struct Followed {
    pub(super) outcome: Outcome,
    /// Usage of the process since its start.
    pub(super) usage: Usage,
    /// Report of the kernel, which then waits for the next run. Without one, the process has ended.
    pub(super) report: Option<Map<String, Value>>,
    /// True if the kernel has reached the code.
    pub(super) has_begun_code: bool,
}

/// Follows a process to its end, or the kernel to its report.
pub(super) async fn follow(
    process: &mut impl ProcessLink,
    beginning: Beginning,
    run: &mut Supervision<'_>,
) -> io::Result<Followed> {
    let mut progress = Progress::new(beginning, run);
    let _step = Step::begin(progress.clock.longest_time() + KILL_TIMEOUT);

    loop {
        let until = progress.enforce_limits(process, run).await?;
        let is_killed = progress.kill_deadline.is_some();
        // A kernel that is starting has no handlers yet.
        let takes_signals = progress.clock.phase == Phase::Program;

        let output = tokio::select! {
            output = process.receive() => output?,
            Some(signal) = next_signal(&mut run.signals), if takes_signals => {
                process.signal(signal).await?;
                continue;
            }
            () = run.cancel.cancelled(), if !is_killed => continue,
            () = run.printed.log.release_incomplete() => continue,
            () = sleep_until(until) => {
                if is_killed {
                    return Err(io::Error::other("a process of the session cannot be killed"));
                }
                continue;
            }
        };

        match output {
            Output::Data(stream, bytes) => {
                if !run.printed.push(stream.into(), &bytes) {
                    slow_down(&bytes).await;
                }
            }
            Output::Used(usage) => progress.record_usage(usage),
            Output::Control(bytes) if !is_killed => {
                if let Some(report) = progress.read_control(&bytes) {
                    let exit = exit_of_code(&report);
                    return Ok(progress.finish(exit, Some(report), &run.limits));
                }
            }
            Output::Ended(exit) => return Ok(progress.finish(exit, None, &run.limits)),
            Output::Started(_) | Output::Control(_) => {}
        }
    }
}

async fn next_signal(signals: &mut Option<mpsc::Receiver<i32>>) -> Option<i32> {
    signals.as_mut()?.recv().await
}

/// Returns the end of the code that a kernel reports. As for a process, only a byte of it counts.
fn exit_of_code(report: &Map<String, Value>) -> Exit {
    let code = report.get("code").and_then(Value::as_i64).unwrap_or(0);
    Exit {
        code: Some((code as u8).into()),
        ..Exit::default()
    }
}

/// State of the process, as the loop knows it.
struct Progress {
    beginning: Beginning,
    clock: Clock,
    usage: Usage,
    peak_memory_kb: u64,
    /// The first reason to stop the process.
    stop_reason: Option<StopReason>,
    /// Time by which it must have ended, once it was killed.
    kill_deadline: Option<Instant>,
    /// Beginning of the kernel's next line.
    control_line: Vec<u8>,
    has_begun_code: bool,
}

impl Progress {
    fn new(beginning: Beginning, run: &Supervision<'_>) -> Self {
        let phase = if beginning.is_kernel {
            Phase::Upkeep
        } else {
            Phase::Program
        };
        Self {
            beginning,
            clock: Clock::new(&run.limits, run.millicpus, phase, beginning.time),
            usage: beginning.usage,
            peak_memory_kb: beginning.usage.memory_kb,
            stop_reason: None,
            kill_deadline: None,
            control_line: Vec::new(),
            has_begun_code: false,
        }
    }

    /// Interrupts or kills the process if it must stop. Returns the time of the next check.
    async fn enforce_limits(
        &mut self,
        process: &impl ProcessLink,
        run: &Supervision<'_>,
    ) -> io::Result<Instant> {
        let mut reading = self.clock.read(Instant::now());
        // The last message says what the process does from now on.
        self.clock.is_asleep = self.usage.is_asleep;
        if let Some(deadline) = self.kill_deadline {
            return Ok(deadline);
        }

        // Code gets one warning, because its variables would end with the kernel.
        let is_in_code = self.beginning.is_kernel && self.clock.phase == Phase::Program;
        if let Reading::Over(overrun) = reading
            && is_in_code
            && self.stop_reason.is_none()
        {
            self.stop_reason = Some(StopReason::Overrun(overrun));
            self.clock.grant_grace();
            process.signal(SIGXCPU).await?;
            reading = self.clock.read(Instant::now());
        }

        let is_flooded = run.printed.is_flooded() || self.control_line.len() > MAX_REPORT;
        let reason = match reading {
            _ if run.cancel.is_cancelled() => StopReason::Cancelled,
            _ if is_flooded => StopReason::Flooded,
            Reading::Over(overrun) => StopReason::Overrun(overrun),
            Reading::Within { until } => return Ok(until),
        };
        self.stop_reason.get_or_insert(reason);
        process.signal(SIGKILL).await?;
        Ok(*self.kill_deadline.insert(Instant::now() + KILL_TIMEOUT))
    }

    /// Takes over the warden's figures. Root can falsify them, so CPU time never goes back.
    fn record_usage(&mut self, now: Usage) {
        let run_us = now.cpu_us.saturating_sub(self.usage.cpu_us);
        let container_us = now
            .container_cpu_us
            .saturating_sub(self.usage.container_cpu_us);
        let session_us = container_us.max(run_us).min(u32::MAX.into());
        self.clock.add_cpu(
            Duration::from_micros(run_us),
            Duration::from_micros(session_us),
        );

        self.peak_memory_kb = self.peak_memory_kb.max(now.memory_kb);
        self.usage = Usage {
            cpu_us: self.usage.cpu_us + run_us,
            ..now
        };
    }

    /// Reads lines of the kernel, each of which begins a phase. Returns its report, which is the last.
    fn read_control(&mut self, bytes: &[u8]) -> Option<Map<String, Value>> {
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.control_line.extend_from_slice(piece);
            if !piece.ends_with(b"\n") {
                break;
            }

            self.close_phase();
            let line = std::mem::take(&mut self.control_line);
            if line == CODE_BEGINS {
                self.clock.phase = Phase::Program;
                self.has_begun_code = true;
            } else {
                self.clock.phase = Phase::Upkeep;
            }
            if let Ok(report) = serde_json::from_slice(&line) {
                return Some(report);
            }
        }
        None
    }

    /// Counts the rest of a phase's time. A limit that this passes decides the verdict too.
    fn close_phase(&mut self) {
        if let Reading::Over(overrun) = self.clock.read(Instant::now()) {
            self.stop_reason.get_or_insert(StopReason::Overrun(overrun));
        }
    }

    fn finish(
        mut self,
        exit: Exit,
        report: Option<Map<String, Value>>,
        limits: &Limits,
    ) -> Followed {
        self.close_phase();
        let ending = Ending {
            exit,
            stop_reason: self.stop_reason,
            saw_oom_kill: self.usage.oom_kills > self.beginning.usage.oom_kills,
            is_kernel: self.beginning.is_kernel,
            times: self.clock.total(),
            memory_kb: self.peak_memory_kb,
        };

        Followed {
            outcome: decide_outcome(&ending, limits),
            usage: self.usage,
            report,
            has_begun_code: self.has_begun_code,
        }
    }
}
