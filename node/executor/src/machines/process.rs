//! A process in a machine, and the limits of the run that it works for.
//!
//! The kernel says when it begins and ends its *upkeep*, which is restoring and saving variables. That
//! time has an allowance of its own. Code can say the same, so the run's measurements include it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use quorun_ledger::job::{Limits, Outcome, Party, Reason, Verdict};
use quorun_warden::protocol::channels::{Connection, Receiver, Sender};
use quorun_warden::protocol::machine::{Call, Exit, Launch, MachineLimit, Output, Program, Usage};
use quorun_warden::protocol::most_delay_us;
use serde_json::{Map, Value};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::printed::Printed;
use crate::attempt::deadline::Step;
use crate::running::request::OUTPUT_EXCESS;
use crate::running::verdict::overloaded;

pub(super) const SIGKILL: i32 = 9;
const SIGXCPU: i32 = 24;
/// CPU time and wall-clock time for the upkeep of a run.
const UPKEEP: Times = [Duration::from_secs(30), Duration::from_secs(120)];
/// Times in which code must stop after it has reached a limit.
const GRACE: Times = [Duration::from_secs(2), Duration::from_secs(5)];
/// Time in which a process must start, or end after it was killed.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Shortest time between two looks at the clock of a run, which may stand still just before its limit.
const TICK: Duration = Duration::from_millis(10);
/// Maximum size of the kernel's report, in bytes.
const MAX_REPORT: usize = 10 << 20;

/// CPU time and wall-clock time.
type Times = [Duration; 2];

/// A process. Dropping it kills it.
pub(super) struct Process {
    pub(super) pid: i32,
    pub(super) input: Arc<Sender>,
    pub(super) output: Receiver,
    pub(super) used: Usage,
    warden: Connection,
    is_kernel: bool,
    /// True once the kernel has reached the code of a run.
    pub(super) has_begun_code: bool,
    /// Time of its start, until a run has counted that.
    began: Option<Instant>,
}

/// Limits, output and controls of a run.
pub(super) struct Supervision<'a> {
    pub(super) limits: Limits,
    /// Processors of the session, in thousandths.
    pub(super) millicpus: u32,
    pub(super) printed: Printed<'a>,
    pub(super) signals: Option<mpsc::Receiver<i32>>,
    pub(super) cancel: &'a CancellationToken,
}

fn failed(reason: Reason, message: impl Into<String>) -> Outcome {
    Outcome::failed(Party::Program.failed(reason), message)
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

/// Pauses after a piece of surplus output, because endless output must not keep the node busy.
pub(super) async fn slow_down(piece: &[u8]) {
    if piece.len() > 4096 {
        sleep(Duration::from_millis(1)).await;
    }
}

/// Times of a run, and the limits that they have reached.
struct Clock {
    allowed: Times,
    /// Times of the program and of the upkeep.
    spent: [Times; 2],
    /// For each of the two: CPU time that the session could have had while the run wanted a processor, and
    /// the CPU time that it has got.
    demand: [[Duration; 2]; 2],
    /// Part of a processor that the session may use, up to 1.
    share: f64,
    most_delay: Duration,
    is_asleep: bool,
    is_upkeep: bool,
    read: Instant,
}

impl Clock {
    /// Returns the time for which the program or the upkeep has waited for a processor. To wait for the
    /// session's own quota, or for its other processes, is no delay.
    fn delay(&self, is_upkeep: bool) -> Duration {
        let [wanted, got] = self.demand[usize::from(is_upkeep)];
        wanted.saturating_sub(got).div_f64(self.share)
    }

    /// Adds the time since the last call. Returns the wall-clock time that is left, or the outcome.
    #[expect(clippy::result_large_err, reason = "called once for each measurement")]
    fn advance(&mut self, cpu_us: u64) -> Result<Duration, Outcome> {
        let part = usize::from(self.is_upkeep);
        let now = Instant::now();
        let passed = now - std::mem::replace(&mut self.read, now);
        self.spent[part][0] += Duration::from_micros(cpu_us);
        self.spent[part][1] += passed;
        if !self.is_asleep {
            self.demand[part][0] += passed.mul_f64(self.share);
        }
        let delay = self.delay(self.is_upkeep);
        if delay > self.most_delay {
            return Err(overloaded("program", delay.as_micros() as u64));
        }
        let [cpu, wall] = self.spent[part];
        let spent = [cpu, wall.saturating_sub(delay)];
        let (most, what) = if self.is_upkeep {
            (UPKEEP, "restoring and saving took ")
        } else {
            (self.allowed, "")
        };
        for (n, (reason, name)) in [(Reason::CpuTime, "CPU"), (Reason::WallTime, "wall-clock")]
            .into_iter()
            .enumerate()
        {
            if spent[n] > most[n] {
                return Err(failed(
                    reason,
                    format!("{what}more than {} ms of {name} time", most[n].as_millis()),
                ));
            }
        }
        Ok((most[1] - spent[1]).max(TICK))
    }
}

impl Process {
    /// Starts a process. The inner error is the reason why the machine has refused it.
    pub(super) async fn start(
        warden: &Connection,
        launch: Launch,
    ) -> io::Result<Result<Self, String>> {
        let (_step, is_kernel) = (
            Step::begin(TIMEOUT),
            matches!(launch.program, Program::Kernel),
        );
        let began = Some(Instant::now());
        let mut channel = match warden.open(&Call::Start(Box::new(launch))).await {
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                return Ok(Err(error.to_string()));
            }
            opened => opened?,
        };
        let Output::Started(started) = timeout(TIMEOUT, channel.receiver.receive()).await?? else {
            return Err(io::Error::other(
                "the warden has not reported the start of a process",
            ));
        };
        Ok(started.map(|pid| Self {
            pid,
            input: Arc::new(channel.sender),
            output: channel.receiver,
            used: Usage::default(),
            warden: warden.clone(),
            began,
            is_kernel,
            has_begun_code: false,
        }))
    }

    /// Sends a signal. The kernel passes on those that it handles.
    pub(super) async fn signal(&self, signal: i32) -> io::Result<()> {
        let with_children = !self.is_kernel || signal == SIGKILL;
        self.warden
            .open(&Call::Signal {
                pid: self.pid,
                signal,
                with_children,
            })
            .await
            .map(drop)
    }

    /// Follows the process to its end, or the kernel to its report.
    pub(super) async fn follow(
        &mut self,
        run: &mut Supervision<'_>,
    ) -> io::Result<(Outcome, Option<Map<String, Value>>)> {
        let (limits, before) = (run.limits, self.used);
        let allowed = [limits.cpu_ms, limits.wall_ms].map(Duration::from_millis);
        let most_delay = Duration::from_micros(most_delay_us(allowed[1].as_micros() as u64));
        let _step = Step::begin(allowed[1] + UPKEEP[1] + GRACE[1] + 2 * most_delay + TIMEOUT);
        let mut clock = Clock {
            allowed,
            spent: Default::default(),
            demand: Default::default(),
            share: f64::from(run.millicpus.clamp(1, 1000)) / 1000.0,
            most_delay,
            is_asleep: false,
            is_upkeep: self.is_kernel,
            read: self.began.take().unwrap_or_else(Instant::now),
        };
        let (mut verdict, mut killed, mut memory_kb, mut cpu_us) =
            (None, None, before.memory_kb, 0);
        let (mut control, mut report) = (Vec::new(), None);
        let exit = 'ended: loop {
            let mut left = clock.advance(std::mem::take(&mut cpu_us));
            clock.is_asleep = self.used.is_asleep;
            if left.is_err() && self.is_kernel && !clock.is_upkeep && verdict.is_none() {
                verdict = left.err();
                clock.allowed = [0, 1].map(|n| clock.spent[0][n] + GRACE[n]);
                clock.allowed[1] = clock.allowed[1].saturating_sub(clock.delay(false));
                clock.most_delay += GRACE[1];
                self.signal(SIGXCPU).await?;
                continue;
            }
            if run.cancel.is_cancelled() {
                left = Err(Outcome::without_run(Verdict::Cancelled, "cancelled"));
            } else if run.printed.is_flooded() || control.len() > MAX_REPORT {
                control.clear();
                left = Err(failed(
                    Reason::Output,
                    format!(
                        "printed more than {OUTPUT_EXCESS} times the {} KiB that are kept",
                        limits.output_kb
                    ),
                ));
            }
            let until = match (killed, left) {
                (Some(until), _) => until,
                (None, Ok(left)) => clock.read + left,
                (None, Err(outcome)) => {
                    verdict.get_or_insert(outcome);
                    self.signal(SIGKILL).await?;
                    *killed.insert(Instant::now() + TIMEOUT)
                }
            };
            let event = tokio::select! {
                event = self.output.receive() => event?,
                // A kernel that is starting has no handler yet.
                Some(signal) = async { run.signals.as_mut()?.recv().await }, if !clock.is_upkeep => { self.signal(signal).await?; continue }
                () = run.cancel.cancelled(), if killed.is_none() => continue,
                () = run.printed.log.release_incomplete() => continue,
                () = sleep_until(until) => if killed.is_some() { return Err(io::Error::other("a process of the session cannot be killed")) } else { continue },
            };
            match event {
                Output::Data(stream, bytes) => {
                    if !run.printed.push(stream.into(), &bytes) {
                        slow_down(&bytes).await;
                    }
                }
                Output::Used(used) => {
                    (cpu_us, memory_kb) = (
                        used.cpu_us.saturating_sub(self.used.cpu_us),
                        memory_kb.max(used.memory_kb),
                    );
                    let got_us = used.machine_cpu_us.saturating_sub(self.used.machine_cpu_us);
                    clock.demand[usize::from(clock.is_upkeep)][1] +=
                        Duration::from_micros(got_us.max(cpu_us).min(u32::MAX.into()));
                    self.used = Usage {
                        cpu_us: self.used.cpu_us + cpu_us,
                        ..used
                    };
                }
                Output::Control(bytes) if killed.is_none() => {
                    for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
                        control.extend_from_slice(piece);
                        if piece.ends_with(b"\n") {
                            verdict = verdict.or(clock.advance(0).err());
                            clock.is_upkeep = control != b"program\n";
                            self.has_begun_code |= !clock.is_upkeep;
                            report =
                                serde_json::from_slice::<Map<_, _>>(&std::mem::take(&mut control))
                                    .ok();
                            if let Some(report) = &report {
                                let code = report
                                    .get("code")
                                    .and_then(Value::as_i64)
                                    .map_or(0, |code| code as u8);
                                break 'ended Exit {
                                    code: Some(code.into()),
                                    ..Exit::default()
                                };
                            }
                        }
                    }
                }
                Output::Ended(exit) => break exit,
                Output::Started(_) | Output::Control(_) => {}
            }
        };
        let verdict = verdict.or(clock.advance(0).err());
        let is_out_of_memory = self.used.oom_kills > before.oom_kills && exit.code != Some(0);
        let outcome = match (exit.limit, verdict) {
            (
                Some(limit @ (MachineLimit::Disk | MachineLimit::Paths | MachineLimit::Unmeasured)),
                _,
            ) => failed(Reason::FileSize, limit.to_string()),
            (Some(limit @ MachineLimit::Sockets), _) => failed(Reason::Sockets, limit.to_string()),
            (Some(limit @ (MachineLimit::Terminals | MachineLimit::Tasks)), _) => {
                failed(Reason::Processes, limit.to_string())
            }
            (Some(limit @ MachineLimit::Memory), _) => failed(Reason::Memory, limit.to_string()),
            (None, Some(verdict)) => verdict,
            (None, None) if is_out_of_memory => failed(
                Reason::Memory,
                format!("more than {} KiB of memory", limits.memory_kb),
            ),
            (None, None) => match exit.signal {
                // A shell reports the signal of a command like this.
                Some(signal) => Outcome {
                    exit_code: (!self.is_kernel).then_some(128 + signal),
                    ..failed(
                        Reason::of_signal(signal),
                        format!("ended by signal {signal}"),
                    )
                },
                None => exited(exit.code.unwrap_or(1)),
            },
        };
        if clock.spent[0][1] > allowed[1] {
            clock.spent[0][1] = clock.spent[0][1].saturating_sub(clock.delay(false));
        }
        let [cpu_us, wall_us] =
            [0, 1].map(|n| (clock.spent[0][n] + clock.spent[1][n]).as_micros() as u64);
        Ok((
            Outcome {
                signal: exit.signal,
                cpu_us,
                wall_us,
                memory_kb: memory_kb.min(limits.memory_kb),
                ..outcome
            },
            report,
        ))
    }
}
