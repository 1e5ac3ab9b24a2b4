//! Recent throughput of the cluster. Every member applies every log entry, so it can count started and
//! finished jobs. A worker node gets the numbers from its member. The counts are not persistent:
//! they start empty when the node starts.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

/// Length of the measured period, in seconds.
pub const WINDOW_S: u64 = 60;
const SECONDS: usize = WINDOW_S as usize;

/// Counted event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counted {
    /// A job was assigned to a node.
    Started,
    /// A job has finished.
    Finished,
}

/// Rates in jobs per second.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Rates {
    /// Jobs assigned to a node.
    pub started: f64,
    /// Finished jobs.
    pub finished: f64,
}

#[derive(Debug)]
struct Ring {
    began: Instant,
    /// The most recently updated second, counted from `began`.
    last: u64,
    seconds: [[u32; 2]; SECONDS],
}

/// Event counts of the last minute, one per second. Cheap to clone and to update.
#[derive(Clone, Debug)]
pub struct Throughput {
    ring: Arc<Mutex<Ring>>,
}

impl Default for Throughput {
    fn default() -> Self {
        Self {
            ring: Arc::new(Mutex::new(Ring {
                began: Instant::now(),
                last: 0,
                seconds: [[0; 2]; SECONDS],
            })),
        }
    }
}

impl Throughput {
    /// Counts events.
    pub fn count(&self, what: Counted, events: u32, now: Instant) {
        let mut ring = self.ring.lock().unwrap_or_else(PoisonError::into_inner);
        let second = ring.turn_to(now);
        ring.seconds[second][what as usize] += events;
    }

    /// Returns the rates of the last minute, or of the time since this node started if that is
    /// shorter.
    #[must_use]
    pub fn rates(&self, now: Instant) -> Rates {
        let mut ring = self.ring.lock().unwrap_or_else(PoisonError::into_inner);
        ring.turn_to(now);
        let seen = now.saturating_duration_since(ring.began).as_secs_f64();
        let over = seen.clamp(1.0, WINDOW_S as f64);
        let sum = |what: Counted| {
            let counts = ring.seconds.iter().map(|second| second[what as usize]);
            f64::from(counts.fold(0_u32, u32::saturating_add)) / over
        };
        Rates {
            started: sum(Counted::Started),
            finished: sum(Counted::Finished),
        }
    }
}

impl Ring {
    /// Clears the counters of the seconds that have passed since the last call. Returns the index
    /// of the current one.
    fn turn_to(&mut self, now: Instant) -> usize {
        let second = now.saturating_duration_since(self.began).as_secs();
        let second = second.max(self.last);
        let passed = (second - self.last).min(WINDOW_S);
        for back in 0..passed {
            self.seconds[((second - back) % WINDOW_S) as usize] = [0; 2];
        }
        self.last = second;
        (second % WINDOW_S) as usize
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn old_events_leave_the_window() {
        let throughput = Throughput::default();
        let began = Instant::now();
        let at = |seconds: u64| began + Duration::from_secs(seconds);
        throughput.count(Counted::Started, 60, at(3));
        throughput.count(Counted::Finished, 1, at(3));
        let rates = throughput.rates(at(100_000));
        assert_eq!(rates, Rates::default());
        for second in 200_000..200_060 {
            throughput.count(Counted::Started, 1, at(second));
            throughput.count(Counted::Started, 1, at(second));
        }
        let rates = throughput.rates(at(200_059));
        assert!((rates.started - 2.0).abs() < 0.001, "{rates:?}");
        assert!(rates.finished < 0.001, "{rates:?}");
    }

    #[test]
    fn young_node_uses_its_uptime() {
        let throughput = Throughput::default();
        let began = Instant::now();
        throughput.count(Counted::Started, 20, began);
        let rates = throughput.rates(began + Duration::from_secs(10));
        assert!((1.9..=2.0).contains(&rates.started), "{rates:?}");
    }
}
