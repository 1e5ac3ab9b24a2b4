//! Pauses between the reads of a program's stdout.
//!
//! A warden that waits for the pipe is woken by each line that the program flushes, which costs more
//! than the line. So it lets the output collect in the pipe, for as long as the program needs to fill
//! a third of it at its latest speed. Writes of unlucky sizes can use only half of a pipe.

use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

/// Longest pause. A program that suddenly prints much faster waits at most this long.
const LONGEST: Duration = Duration::from_millis(4);

/// Capacity of a pipe from its first output on, in bytes. The kernel limits the sum for all wardens of a
/// host, by default to 64 MiB.
const CAPACITY: usize = 256 << 10;

/// Schedule of the reads from one pipe.
#[derive(Debug)]
pub(crate) struct OutputPace {
    capacity: usize,
    /// Time at which the pipe was last emptied, and the output until then in bytes.
    emptied: Instant,
    total: u64,
    pause: Duration,
}

impl OutputPace {
    /// Begins with a pause, within which a short program ends.
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            capacity: CAPACITY,
            emptied: now,
            total: 0,
            pause: LONGEST,
        }
    }

    /// Returns the end of the current pause, if there is one.
    pub(crate) fn paused_until(&self, now: Instant) -> Option<Instant> {
        Some(self.emptied + self.pause).filter(|end| *end > now)
    }

    /// Records that the pipe is empty after `total` bytes in all, and begins a pause unless one lasts.
    pub(crate) fn emptied(&mut self, pipe: &OwnedFd, total: u64, now: Instant) {
        if total == self.total || self.paused_until(now).is_some() {
            return;
        }
        if self.total == 0 {
            // Beyond the kernel's limit, a pipe can be smaller than usual.
            self.capacity = rustix::pipe::fcntl_setpipe_size(pipe, CAPACITY)
                .or_else(|_| rustix::pipe::fcntl_getpipe_size(pipe))
                .unwrap_or(0);
        }

        // The output may have come in a burst after a long silence.
        let passed = now.duration_since(self.emptied).min(LONGEST);
        let room = (self.capacity / 3) as f64 / (total - self.total) as f64;
        self.pause = passed.mul_f64(room).min(LONGEST);
        self.emptied = now;
        self.total = total;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the pause that settles for a program that prints this many bytes per microsecond while
    /// the pipe has room.
    fn pause_at(speed: u64) -> Duration {
        let (pipe, _writer) = rustix::pipe::pipe().unwrap();
        let mut now = Instant::now();
        let mut pace = OutputPace::new(now);
        for _ in 0..10 {
            let printed = (speed * pace.pause.as_micros() as u64).min(pace.capacity as u64);
            now = pace.paused_until(now).unwrap();
            assert_eq!(pace.paused_until(now), None);
            pace.emptied(&pipe, pace.total + printed, now);
        }
        pace.pause
    }

    #[test]
    fn slow_output_is_read_rarely() {
        assert_eq!(pause_at(10), LONGEST);
    }

    #[test]
    fn fast_output_does_not_fill_pipe() {
        let printed = 1000 * pause_at(1000).as_micros() as usize;
        assert!(printed < CAPACITY / 2, "{printed}");
    }
}
