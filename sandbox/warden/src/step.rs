//! A running step of a job: its limits, measurements and output.

use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

use quorun_warden::protocol::network::most_sockets;
use quorun_warden::protocol::{LimitHit, Limits, Report, StepKind, WindowSize, most_delay_us};
use rustix::process::Pid;

use crate::cgroup::Cgroup;
use crate::files::ActingAs;
use crate::largest_process::LargestProcess;
use crate::output_reader::OutputReader;
use crate::processes::{self, Reaped, Status};
use crate::scheduling::Delay;
use crate::signals::{self, Target};
use crate::spawn::{self, Started};
use crate::stdin_buffer::StdinBuffer;
use crate::supervision::{self, Count};
use crate::user::User;
use crate::{gvisor, scheduling, socket_count, terminal};

/// Interval at which the processes are sampled if the cgroup cannot measure them.
const SAMPLE_EVERY: Duration = Duration::from_millis(20);

/// Interval at which the warden checks whether the cgroup has killed a process for lack of memory.
/// The remaining processes would go on, and would be killed for lack of memory again and again.
const OOM_CHECK_EVERY: Duration = Duration::from_millis(50);

/// Minimum interval between two checks of the CPU time.
const CPU_CHECK_AT_LEAST: Duration = Duration::from_millis(1);

/// Interval at which killing is repeated while processes are left.
const KILL_EVERY: Duration = Duration::from_millis(5);

/// Time that killed processes have to free their memory before the templates are killed too.
const SPARE_TEMPLATES_FOR: Duration = Duration::from_millis(250);

/// Time after which the sandbox is given up if killed processes still exist.
const KILL_PATIENCE: Duration = Duration::from_secs(10);

/// Delay of a step after which the node is told again that it lasts longer.
const ANNOUNCE_EVERY: Duration = Duration::from_millis(500);

/// A process serves no further case of a series once it keeps this fraction of the memory limit.
const REUSED_MEMORY_DIVISOR: u64 = 4;

/// Sources of measurements, and properties of the host.
#[derive(Debug)]
pub(crate) struct Meters {
    pub(crate) cgroup: Cgroup,
    pub(crate) contained: bool,
    /// Number of processors that the job may use at the same time.
    pub(crate) processors: u32,
    /// Processes of the template interpreters.
    pub(crate) templates: Vec<Pid>,
    /// `true` if their CPU time during a step counts for that step.
    pub(crate) charges_templates: bool,
}

impl Meters {
    /// Returns `true` if the cgroup shows that no process is left but the warden and its templates.
    pub(crate) fn only_templates_left(&self) -> bool {
        // gVisor has no templates, and its count is not known to include processes that are ending.
        !gvisor::is_kernel() && self.cgroup.tasks() == Some(1 + self.templates.len() as u64)
    }

    /// Returns `true` if there is one process besides the warden and its templates.
    fn has_one_process(&self) -> bool {
        let has_one_thread = self.cgroup.tasks() == Some(2 + self.templates.len() as u64);
        has_one_thread && !gvisor::is_kernel()
            || processes::others(&self.templates).is_ok_and(|pids| pids.len() == 1)
    }

    /// Kills every process that can be found but the warden and its templates, and returns their ids.
    /// Returns `None` if there is no template.
    fn kill_others(&self) -> Option<Vec<i32>> {
        if self.templates.is_empty() {
            return None;
        }
        let others = processes::others(&self.templates).ok()?;
        for pid in others.iter().copied().filter_map(Pid::from_raw) {
            signals::send(Target::Process(pid), libc::SIGKILL);
        }
        Some(others)
    }

    /// Returns the CPU time of the warden and its trusted templates, in microseconds.
    fn own_cpu_us(&self) -> u64 {
        if self.charges_templates {
            return processes::own_cpu_us();
        }
        let templates = self.templates.iter().copied().map(processes::cpu_us_of);
        processes::own_cpu_us() + templates.sum::<u64>()
    }
}

/// A step that is running, or whose processes are being killed.
#[derive(Debug)]
pub(crate) struct RunningStep {
    pub(crate) kind: StepKind,
    pub(crate) stdin: StdinBuffer,
    pub(crate) stdout: OutputReader,
    pub(crate) stderr: OutputReader,
    terminal: Option<OwnedFd>,
    _stderr_writer: Option<OwnedFd>,
    limits: Limits,
    main: Pid,
    started: Instant,
    /// Values of the counters before the step.
    cgroup_cpu_us: Option<u64>,
    own_cpu_us: u64,
    oom_kills: Option<u64>,
    /// Memory in KiB that the first process had from its template.
    inherited_kb: u64,
    /// CPU time of the processes reaped so far, in microseconds.
    reaped_cpu_us: u64,
    /// Part of the processes' CPU time that belongs to earlier cases of a series, in microseconds.
    earlier_cpu_us: u64,
    /// `true` between two cases of a series. All limits apply but that of the wall clock.
    is_paused: bool,
    peak_kb: u64,
    largest: LargestProcess,
    /// Time that does not count against the wall-clock limit.
    excused: Duration,
    delay: Delay,
    /// Value of `delay` at its last sample, and when the node was last told of it.
    delayed: Duration,
    announced: Duration,
    /// Time of the last look at whether the step is busy, and its CPU time then, in microseconds.
    observed: (Instant, u64),
    /// Exit status of the first process, and the time from its start to its end.
    ended: Option<(Reaped, Duration)>,
    limit: Option<LimitHit>,
    killing: Option<Instant>,
    /// Processes that the first attempt to kill them has found.
    first_killed: Option<Vec<i32>>,
    /// `true` if the templates were killed with the step's processes.
    templates_killed: bool,
    next_check: Instant,
    /// `true` if no process is left.
    gone: bool,
}

impl RunningStep {
    pub(crate) fn new(
        kind: StepKind,
        limits: Limits,
        program: Started,
        counters: &StartCounters,
        meters: &Meters,
        stdin: StdinBuffer,
    ) -> Self {
        let mut active = Self {
            kind,
            stdin,
            stdout: OutputReader::new(program.stdout, limits.stdout_bytes),
            stderr: OutputReader::new(program.stderr, limits.stderr_bytes),
            terminal: program.terminal,
            _stderr_writer: program.stderr_writer,
            limits,
            main: program.pid,
            started: counters.started,
            cgroup_cpu_us: counters.cgroup_cpu_us,
            own_cpu_us: counters.own_cpu_us,
            oom_kills: counters.oom_kills,
            inherited_kb: program.inherited_kb,
            reaped_cpu_us: 0,
            earlier_cpu_us: 0,
            is_paused: false,
            peak_kb: 0,
            largest: LargestProcess::new(
                limits.memory_kb + program.inherited_kb,
                counters.gvisor_kb,
            ),
            excused: Duration::ZERO,
            delay: Delay::new(counters.started, Duration::from_micros(limits.wall_us)),
            delayed: Duration::ZERO,
            announced: Duration::ZERO,
            observed: (counters.started, 0),
            ended: None,
            limit: None,
            killing: None,
            first_killed: None,
            templates_killed: false,
            next_check: counters.started,
            gone: false,
        };
        if let Some(stdin) = program.stdin {
            active.stdin.open(stdin);
        }
        active.check(meters, counters.started);
        active
    }

    /// Records the end of a process. The end of the first process ends the step: the remaining ones
    /// are killed.
    pub(crate) fn reaped(&mut self, reaped: Reaped, meters: &Meters) {
        self.reaped_cpu_us += reaped.cpu_us;
        self.peak_kb = self.peak_kb.max(reaped.memory_kb);
        if self.is_main(reaped.pid) {
            let now = Instant::now();
            self.ended = Some((reaped, now.duration_since(self.started)));
            if self.killing.is_none() {
                self.delay.end(now, self.next_check);
            }
        }
        if !self.templates_killed && meters.only_templates_left() {
            self.nobody_left();
        } else if self.is_main(reaped.pid) {
            self.kill(meters);
        }
    }

    /// Records that no process of the step can be left.
    pub(crate) fn nobody_left(&mut self) {
        self.gone = self.ended.is_some();
    }

    /// Returns `true` if this is the step's first process.
    fn is_main(&self, pid: i32) -> bool {
        pid == self.main.as_raw_nonzero().get()
    }

    /// Returns `true` if no process of the step is left.
    pub(crate) fn is_over(&self) -> bool {
        self.gone
    }

    /// Returns `true` if the first process has ended or is being killed.
    pub(crate) fn is_ending(&self) -> bool {
        self.ended.is_some() || self.killing.is_some()
    }

    /// Ends a case of a series, in which a child has used this much memory. Returns its report, and
    /// whether the process is fit for another case, for which all further use counts.
    pub(crate) fn pause(&mut self, child_kb: u64, meters: &Meters) -> (Report, bool) {
        let status = Status::of(self.main.as_raw_pid());
        // gVisor has only the figure `VmRSS`, most of which can be mapped files.
        let resident_kb = status.number("VmRSS:");
        let own_peak_kb = status.number("VmHWM:").max(resident_kb);
        let kept_kb = gvisor::memory_kb()
            .unwrap_or_else(|| resident_kb.saturating_sub(status.number("RssFile:")));
        self.peak_kb = self.peak_kb.max(own_peak_kb).max(child_kb);

        let counters = StartCounters::now(meters);
        self.delay.end(counters.started, self.next_check);
        let report = Report {
            exit_code: Some(0),
            ..self.report(meters)
        };

        self.is_paused = true;
        self.cgroup_cpu_us = counters.cgroup_cpu_us;
        self.own_cpu_us = counters.own_cpu_us;
        self.earlier_cpu_us += report.cpu_us;
        self.peak_kb = 0;
        self.delayed = Duration::ZERO;
        self.announced = Duration::ZERO;
        self.stdout.restart();
        self.stderr.restart();

        let is_fit = report.limit.is_none()
            && kept_kb < self.limits.memory_kb / REUSED_MEMORY_DIVISOR + self.inherited_kb
            && processes::cpu_us_of(self.main) < spawn::reused_cpu_us()
            && meters.has_one_process();
        (report, is_fit)
    }

    /// Starts the wall clock for the next case of a series.
    pub(crate) fn resume(&mut self) {
        self.is_paused = false;
        self.started = Instant::now();
        self.delay = Delay::new(self.started, Duration::from_micros(self.limits.wall_us));
        self.next_check = self.next_check.min(self.deadline());
    }

    /// Kills the first process if it still exists, and waits for its end.
    pub(crate) fn end_first_process(&self) -> std::io::Result<()> {
        match self.ended {
            Some(_) => Ok(()),
            None => processes::end(self.main),
        }
    }

    /// Returns `true` if killed processes have not ended in time.
    pub(crate) fn is_stuck(&self, now: Instant) -> bool {
        self.killing
            .is_some_and(|since| now.duration_since(since) > KILL_PATIENCE)
    }

    /// Ends the step for the given reason. Only the first reason is recorded.
    pub(crate) fn stop(&mut self, limit: LimitHit, meters: &Meters) {
        if self.killing.is_none() {
            // The kernel does not always kill a program that has nearly filled its memory. Such a
            // program spends its time on reloading pages that the kernel has reclaimed.
            let starved = matches!(limit, LimitHit::Cpu | LimitHit::Wall | LimitHit::Delay)
                && meters.cgroup.is_nearly_full() == Some(true);
            self.limit = Some(if starved { LimitHit::Memory } else { limit });
            self.kill(meters);
        }
    }

    fn kill(&mut self, meters: &Meters) {
        let now = Instant::now();
        let since = *self.killing.get_or_insert(now);
        self.next_check = now + KILL_EVERY;

        // Processes that multiply escape from being killed one by one. Templates are spared only
        // while no new one appears.
        let is_in_hand = now < since + SPARE_TEMPLATES_FOR
            && meters.kill_others().is_some_and(|killed| {
                let first = self.first_killed.get_or_insert_with(|| killed.clone());
                killed.iter().all(|pid| first.contains(pid))
            });
        if !is_in_hand {
            self.templates_killed = true;
            processes::kill_all(meters.contained);
        }
    }

    /// Sends a signal to the step's process group, unless its first process has ended.
    pub(crate) fn signal(&self, signal: i32) {
        if self.ended.is_some() || !(1..=libc::SIGRTMAX()).contains(&signal) {
            return;
        }
        // The group is the step's own, because its first process is a session leader. That
        // process has not been reaped, so its number has not been reused.
        signals::send(Target::Group(self.main), signal);
    }

    /// Changes the size of the program's terminal, if it has one.
    pub(crate) fn resize(&self, size: WindowSize) {
        if let Some(warden) = &self.terminal {
            // The kernel accepts any size for an open terminal.
            let _ = terminal::resize(warden, size);
        }
    }

    /// Takes some time that has passed off the step's wall-clock time.
    pub(crate) fn excuse(&mut self, time: Duration) {
        self.excused = self
            .excused
            .saturating_add(time)
            .min(self.started.elapsed());
    }

    /// Returns for how many microseconds since the last call the step has not waited for input.
    pub(crate) fn busy_us(&mut self, meters: &Meters, user: Option<User>) -> std::io::Result<u64> {
        let (since, cpu_us) = self.observed;
        let passed = since.elapsed();
        if passed < SAMPLE_EVERY {
            return Ok(0);
        }
        self.observed = (since + passed, self.cgroup_cpu(meters).unwrap_or(0));
        let _acting = ActingAs::new(user)?;
        Ok(match scheduling::is_busy(&meters.templates) {
            true => microseconds(passed),
            false => self.observed.1.saturating_sub(cpu_us),
        })
    }

    /// Returns the further delay of which the node must be told now, in microseconds.
    pub(crate) fn announce_delay(&mut self) -> Option<u64> {
        let further = self.delayed.saturating_sub(self.announced);
        (further >= ANNOUNCE_EVERY).then(|| {
            self.announced = self.delayed;
            microseconds(further)
        })
    }

    /// Returns the time at which the wall-clock limit runs out, unless the step is delayed further.
    fn deadline(&self) -> Instant {
        let started = if self.is_paused {
            Instant::now()
        } else {
            self.started
        };
        started + self.excused + self.delayed + Duration::from_micros(self.limits.wall_us)
    }

    fn sample_delay(&mut self, meters: &Meters, now: Instant) {
        let is_runnable = scheduling::is_runnable(&meters.templates);
        self.delay.sample(now, is_runnable);
        let cpu_us = self
            .cgroup_cpu(meters)
            .unwrap_or_else(|| self.processes_cpu(processes::sample().cpu_us));
        self.delayed = self.delay.after(cpu_us);
    }

    /// Returns the latest time at which [`check`](Self::check) must be called again.
    pub(crate) fn next_check(&self) -> Instant {
        self.next_check
    }

    fn has_printed_too_much(&self) -> bool {
        self.stdout.total.max(self.stderr.total) > self.limits.printed_bytes
    }

    /// Checks all limits, and ends the step if one is exceeded.
    pub(crate) fn check(&mut self, meters: &Meters, now: Instant) {
        if self.gone {
            return;
        }
        if self.killing.is_some() {
            if now >= self.next_check {
                self.kill(meters);
            }
            return;
        }
        // A sample at any other time would favour the moments at which the program prints.
        let is_sampled = now >= self.next_check && now >= self.delay.next_sample();
        if !self.is_paused && (is_sampled || now >= self.deadline().max(self.next_check)) {
            self.sample_delay(meters, now);
            if now >= self.deadline() {
                return self.stop(LimitHit::Wall, meters);
            }
            if microseconds(self.delayed) > most_delay_us(self.limits.wall_us) {
                return self.stop(LimitHit::Delay, meters);
            }
        }
        if self.has_printed_too_much() {
            return self.stop(LimitHit::Output, meters);
        }
        if now < self.next_check {
            return;
        }
        if self.killed_for_memory(meters) {
            return self.stop(LimitHit::Memory, meters);
        }
        // Nothing has grown yet at the start, and most programs end before the second check.
        if (meters.contained || supervision::is_on()) && now > self.started {
            let is_limited_here = self.kind == StepKind::Run || gvisor::is_kernel();
            if is_limited_here && self.largest.sample(&meters.cgroup, &meters.templates) {
                return self.stop(LimitHit::Memory, meters);
            }
            let has_network = meters.contained || supervision::has_namespaces();
            if has_network && socket_count::exceeds(most_sockets(self.limits.memory_kb)) {
                return self.stop(LimitHit::Sockets, meters);
            }
        }
        let lacks_memory_limit =
            self.oom_kills.is_none() && !(meters.contained && gvisor::is_kernel());
        let sampled = self.cgroup_cpu_us.is_none() || lacks_memory_limit;
        let sample = if sampled {
            processes::sample()
        } else {
            processes::Sample::default()
        };
        if !meters.contained && sample.tasks > u64::from(self.limits.processes) {
            return self.stop(LimitHit::Processes, meters);
        }
        if lacks_memory_limit && sample.memory_kb > self.limits.memory_kb {
            // The sum counts shared memory once for each process, for example after a fork. Measure
            // exactly.
            let memory_kb = processes::proportional_memory_kb();
            if memory_kb > self.limits.memory_kb {
                self.peak_kb = self.peak_kb.max(memory_kb);
                return self.stop(LimitHit::Memory, meters);
            }
        }
        let used = self
            .cgroup_cpu(meters)
            .unwrap_or_else(|| self.processes_cpu(sample.cpu_us));
        let Some(rest) = self.limits.cpu_us.checked_sub(used) else {
            return self.stop(LimitHit::Cpu, meters);
        };
        // The limit cannot be reached before all processors together have used up the rest.
        let earliest = Duration::from_micros(rest) / meters.processors.max(1);
        let mut next = now + earliest.clamp(CPU_CHECK_AT_LEAST, OOM_CHECK_EVERY);
        if sampled {
            next = next.min(now + SAMPLE_EVERY);
        }
        let deadline = self.deadline().max(now + CPU_CHECK_AT_LEAST);
        self.next_check = next.min(deadline).min(now + self.largest.pause());
    }

    /// Returns the CPU time as measured for each process. `living_cpu_us` is the part of living
    /// processes.
    fn processes_cpu(&self, living_cpu_us: u64) -> u64 {
        (self.reaped_cpu_us + living_cpu_us).saturating_sub(self.earlier_cpu_us)
    }

    /// Returns the CPU time as measured by the cgroup since the step began, without the warden's
    /// own.
    fn cgroup_cpu(&self, meters: &Meters) -> Option<u64> {
        let all = meters.cgroup.cpu_us()?.saturating_sub(self.cgroup_cpu_us?);
        let own = meters.own_cpu_us().saturating_sub(self.own_cpu_us);
        Some(gvisor::possible_cpu_us(
            all.saturating_sub(own),
            self.started.elapsed(),
        ))
    }

    /// Returns `true` if the kernel has killed a process of the cgroup for lack of memory since the
    /// step began.
    fn killed_for_memory(&self, meters: &Meters) -> bool {
        match (self.oom_kills, meters.cgroup.oom_kills()) {
            (Some(before), Some(after)) => after > before,
            _ => false,
        }
    }

    /// Returns the report of the step. Call it when all output has been read.
    pub(crate) fn report(&self, meters: &Meters) -> Report {
        let cpu_us = self
            .cgroup_cpu(meters)
            .unwrap_or_else(|| self.processes_cpu(processes::sample().cpu_us));
        let (wall_us, exit_code, signal) = match &self.ended {
            Some((main, wall)) => (*wall, main.exit_code, main.signal),
            None => (self.started.elapsed(), None, None),
        };
        // The program may have worked during the time that was excused.
        let worked_us = cpu_us.min(microseconds(wall_us));
        let wall_us = microseconds(wall_us.saturating_sub(self.excused)).max(worked_us);
        let delayed = match self.limit {
            Some(_) => self.delayed,
            None => self.delay.after(cpu_us),
        };
        let delayed_us = microseconds(delayed).min(wall_us - worked_us);
        // The final measurements can also show that a limit was exceeded. A cancellation does not hide
        // that: it may be an interactor's answer to the end of the program.
        let limit = match self.limit.filter(|limit| *limit != LimitHit::Cancelled) {
            _ if self.killed_for_memory(meters) => Some(LimitHit::Memory),
            Some(limit) => Some(limit),
            None if signal == Some(libc::SIGKILL)
                && supervision::count(Count::DiskKills) > Some(0) =>
            {
                Some(LimitHit::Disk)
            }
            None if self.largest.was_exceeded(self.peak_kb) => Some(LimitHit::Memory),
            None if self.has_printed_too_much() => Some(LimitHit::Output),
            None if cpu_us > self.limits.cpu_us => Some(LimitHit::Cpu),
            None if wall_us - delayed_us > self.limits.wall_us => Some(LimitHit::Wall),
            None => self.limit,
        };
        Report {
            exit_code,
            signal,
            cpu_us,
            wall_us,
            delayed_us,
            memory_kb: self.peak_kb.saturating_sub(self.inherited_kb),
            stdout_bytes: self.stdout.total,
            stderr_bytes: self.stderr.total,
            stdout_truncated: self.stdout.truncated(),
            stderr_truncated: self.stderr.truncated(),
            limit,
            start_error: None,
            was_refused_socket: supervision::count(Count::RefusedSockets) > Some(0),
        }
    }
}

fn microseconds(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

/// Values of the counters before a step starts.
#[derive(Debug)]
pub(crate) struct StartCounters {
    started: Instant,
    cgroup_cpu_us: Option<u64>,
    own_cpu_us: u64,
    oom_kills: Option<u64>,
    gvisor_kb: Option<u64>,
}

impl StartCounters {
    pub(crate) fn now(meters: &Meters) -> Self {
        Self {
            cgroup_cpu_us: meters.cgroup.cpu_us(),
            oom_kills: meters.cgroup.oom_kills(),
            gvisor_kb: gvisor::memory_kb(),
            own_cpu_us: meters.own_cpu_us(),
            started: Instant::now(),
        }
    }
}
