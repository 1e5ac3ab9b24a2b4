//! Reasons for which the time of a step passes, according to the kernel's scheduler.

use std::time::{Duration, Instant};

use rustix::process::Pid;

use crate::processes::{descendants, is_among, read_kernel_file};
use crate::supervision::{self, Count};

fn of_step(templates: &[Pid]) -> impl Iterator<Item = i32> {
    descendants()
        .into_iter()
        .filter(move |pid| !is_among(*pid, templates))
}

/// Returns whether a thread of the step runs or waits for a processor.
pub(crate) fn is_runnable(templates: &[Pid]) -> bool {
    of_step(templates).any(has_runnable_thread) || waits_for_supervisor()
}

/// Returns whether a thread waits until the supervisor has looked at its call.
fn waits_for_supervisor() -> bool {
    supervision::count(Count::Waiting) > Some(0)
}

pub(crate) fn has_runnable_thread(pid: i32) -> bool {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task"));
    threads.into_iter().flatten().flatten().any(|thread| {
        let stat = read_kernel_file(&format!("{}/stat", thread.path().display()));
        stat.rsplit_once(") ")
            .is_some_and(|(_, state)| state.starts_with('R'))
    })
}

/// Time for which a step has waited for a processor: the time in which it wanted one, less its CPU time.
///
/// The first is sampled. The kernel's exact figure for each thread is of no use, because it is lost
/// when the thread ends, and a compiler or a script consists of many short processes.
#[derive(Debug)]
pub(crate) struct Delay {
    interval: Duration,
    sampled: Instant,
    was_runnable: bool,
    wanted: Duration,
}

impl Delay {
    /// Number of samples within the wall-clock limit, unless they would be too close.
    const SAMPLES: u32 = 100;
    const LEAST_INTERVAL: Duration = Duration::from_millis(20);

    pub(crate) fn new(started: Instant, wall_limit: Duration) -> Self {
        Self {
            interval: (wall_limit / Self::SAMPLES).max(Self::LEAST_INTERVAL),
            sampled: started,
            was_runnable: true,
            wanted: Duration::ZERO,
        }
    }

    pub(crate) fn next_sample(&self) -> Instant {
        self.sampled + self.interval
    }

    /// Records a state, which stands for the time since the last one.
    pub(crate) fn sample(&mut self, now: Instant, is_runnable: bool) {
        if is_runnable {
            self.wanted += now.saturating_duration_since(self.sampled);
        }
        self.sampled = now;
        self.was_runnable = is_runnable;
    }

    /// Records that the step's end was noticed. The warden wanted to look at the time `due`, and has
    /// itself waited for a processor since then.
    pub(crate) fn end(&mut self, now: Instant, due: Instant) {
        let since = if self.was_runnable { self.sampled } else { due };
        self.wanted += now.saturating_duration_since(since);
    }

    /// Returns the delay of a step that has used this CPU time.
    pub(crate) fn after(&self, cpu_us: u64) -> Duration {
        self.wanted.saturating_sub(Duration::from_micros(cpu_us))
    }
}

/// Returns whether the main thread of a process wants a processor, or sleeps while no other waits for
/// a pipe. Only the user of a process can see what it waits for.
pub(crate) fn is_busy(templates: &[Pid]) -> bool {
    let mut waits = String::new();
    for pid in of_step(templates) {
        let stat = read_kernel_file(&format!("/proc/{pid}/stat"));
        if stat
            .rsplit_once(") ")
            .is_some_and(|(_, state)| state.starts_with(['R', 'D']))
        {
            return true;
        }
        waits += &read_kernel_file(&format!("/proc/{pid}/wchan"));
    }
    waits.contains("nanosleep") && !waits.contains("pipe_") || waits_for_supervisor()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_waiting_is_delay() {
        let second = Duration::from_secs(1);
        let started = Instant::now();
        for (states, cpu_us, delay_s) in [
            ([false, false, false], 0, 0),
            ([true, true, true], 4_000_000, 0),
            ([true, true, true], 8_000_000, 0),
            ([true, true, true], 1_000_000, 3),
            ([true, true, false], 1_000_000, 1),
        ] {
            let mut delay = Delay::new(started, 5 * second);
            for (n, is_runnable) in (1..).zip(states) {
                delay.sample(started + n * second, is_runnable);
            }
            delay.end(started + 4 * second, started + 4 * second);
            assert_eq!(delay.after(cpu_us), delay_s * second, "{states:?}");
        }
    }
}
