//! Recent history of the cluster: the throughput and latency of the last hour by minute, and the
//! attempts that were lost.
//!
//! Every member applies every log entry, so it can observe this. A worker node counts all jobs,
//! but knows only the latency of those that its clients wait for. The history is not persistent: it
//! starts empty when the node starts.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::future::BoxFuture;
use quorun_consensus::Handle;
use quorun_model::{JobId, NodeId};
use tokio::sync::mpsc;
use tracing::debug;

use crate::clock::now_ms;
use crate::ledger;

/// Number of minutes that are kept.
pub const MINUTES: u64 = 60;
const MINUTE_MS: u64 = 60_000;
/// Maximum number of lost attempts that are kept.
const LOST: usize = 1000;
/// Minimum interval between two samples of the latency, when many jobs finish. Each reads the
/// ledger.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);
/// Number of finished jobs that can wait for their sample.
const SAMPLES: usize = 32;
/// Buckets of the latency in each power of two, and their total number. The last one also has all
/// jobs of more than two hours.
const PER_OCTAVE: f64 = 8.0;
const BUCKETS: usize = 23 * PER_OCTAVE as usize;

/// Jobs that finished in one minute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Minute {
    /// Start of the minute, in Unix milliseconds.
    pub start_ms: u64,
    /// Number of finished jobs.
    pub finished: u64,
    /// Number of sampled jobs by their time from the submission to the result.
    latencies: Box<[u32]>,
}

impl Minute {
    fn new(start_ms: u64) -> Self {
        Self {
            start_ms,
            finished: 0,
            latencies: vec![0; BUCKETS].into(),
        }
    }

    /// Returns the time within which this share of the jobs finished, in milliseconds, to within
    /// five percent. `None` if no job was sampled.
    #[must_use]
    pub fn latency_ms(&self, share: f64) -> Option<u64> {
        let all: u32 = self.latencies.iter().sum();
        let wanted = (f64::from(all) * share).ceil().max(1.0);
        let mut seen = 0;
        let place = self.latencies.iter().position(|count| {
            seen += count;
            f64::from(seen) >= wanted
        })?;
        let middle = ((place as f64 + 0.5) / PER_OCTAVE).exp2() - 1.0;
        Some(middle.round() as u64)
    }
}

fn bucket(latency_ms: u64) -> usize {
    let place = ((latency_ms as f64 + 1.0).log2() * PER_OCTAVE) as usize;
    place.min(BUCKETS - 1)
}

/// An attempt that ended without a result, because its node was lost, restarted or removed, or
/// because its job was cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LostAttempt {
    /// Number of the attempt, from 1.
    pub attempt: u32,
    /// Node that ran it.
    pub node: NodeId,
    /// Time at which the ledger gave it up, in Unix milliseconds.
    pub ended_ms: u64,
}

#[derive(Debug, Default)]
struct Observed {
    /// Minutes in which jobs finished, the newest last.
    minutes: VecDeque<Minute>,
    lost: VecDeque<(JobId, LostAttempt)>,
}

impl Observed {
    fn minute(&mut self, now_ms: u64) -> &mut Minute {
        let start_ms = now_ms - now_ms % MINUTE_MS;
        // A clock that was set back continues the newest minute.
        if self.minutes.back().is_none_or(|m| m.start_ms < start_ms) {
            self.minutes.push_back(Minute::new(start_ms));
        }
        if self.minutes.len() as u64 > MINUTES {
            self.minutes.pop_front();
        }
        let newest = self.minutes.len() - 1;
        &mut self.minutes[newest]
    }
}

/// Recent history of the cluster. Cheap to clone.
#[derive(Clone, Debug)]
pub struct History {
    observed: Arc<Mutex<Observed>>,
    samples: mpsc::Sender<JobId>,
}

impl History {
    /// Creates an empty history, and the task that measures the latency of finished jobs.
    pub fn new(consensus: Handle) -> (Self, BoxFuture<'static, ()>) {
        let (samples, finished) = mpsc::channel(SAMPLES);
        let history = Self {
            observed: Arc::default(),
            samples,
        };
        let observed = Arc::clone(&history.observed);
        (history, Box::pin(sample(observed, finished, consensus)))
    }

    /// Counts finished jobs without their latency.
    pub fn count(&self, jobs: u32, now_ms: u64) {
        if jobs > 0 {
            self.locked().minute(now_ms).finished += u64::from(jobs);
        }
    }

    /// Counts a job that has finished.
    pub fn finished(&self, job: JobId, now_ms: u64) {
        self.count(1, now_ms);
        // If the queue is full, the jobs in it represent this one.
        let _ = self.samples.try_send(job);
    }

    /// Remembers an attempt that ended without a result.
    pub fn revoked(&self, job: JobId, attempt: u32, node: NodeId, now_ms: u64) {
        let mut observed = self.locked();
        if observed.lost.len() == LOST {
            observed.lost.pop_front();
        }
        let lost = LostAttempt {
            attempt,
            node,
            ended_ms: now_ms,
        };
        observed.lost.push_back((job, lost));
    }

    /// Returns the minutes of the last hour in which jobs finished, the oldest first.
    #[must_use]
    pub fn minutes(&self, now_ms: u64) -> Vec<Minute> {
        let oldest = now_ms.saturating_sub(MINUTES * MINUTE_MS);
        let observed = self.locked();
        let minutes = observed.minutes.iter();
        minutes.filter(|m| m.start_ms > oldest).cloned().collect()
    }

    /// Returns the known lost attempts of a job, in their order.
    #[must_use]
    pub fn lost_attempts(&self, job: JobId) -> Vec<LostAttempt> {
        let observed = self.locked();
        let lost = observed.lost.iter().filter(|(of, _)| *of == job);
        lost.map(|(_, attempt)| *attempt).collect()
    }

    fn locked(&self) -> std::sync::MutexGuard<'_, Observed> {
        self.observed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Records the time from the submission to the result of finished jobs.
async fn sample(
    observed: Arc<Mutex<Observed>>,
    mut finished: mpsc::Receiver<JobId>,
    consensus: Handle,
) {
    while let Some(id) = finished.recv().await {
        match ledger::read_few(&consensus, move |view| view.job(id)).await {
            Ok(Some(job)) => {
                let ended_ms = job.finished_ms.unwrap_or(job.submitted_ms);
                // A run of a session may begin before its submission.
                let ran_ms = job.outcome.map_or(0, |outcome| outcome.wall_us / 1000);
                let latency_ms = ended_ms.saturating_sub(job.submitted_ms).max(ran_ms);
                let mut observed = observed.lock().unwrap_or_else(PoisonError::into_inner);
                observed.minute(now_ms()).latencies[bucket(latency_ms)] += 1;
            }
            Ok(None) => {}
            Err(error) => debug!(%error, "the latency of a job is not known"),
        }
        tokio::time::sleep(SAMPLE_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_hour_is_kept() {
        let mut observed = Observed::default();
        for minute in 0..100 {
            observed.minute(minute * MINUTE_MS + 7).finished += 1;
            observed.minute(minute * MINUTE_MS + 59_999).finished += 1;
        }
        assert_eq!(observed.minutes.len() as u64, MINUTES);
        assert!(observed.minutes.iter().all(|minute| minute.finished == 2));
        assert_eq!(observed.minutes[0].start_ms, 40 * MINUTE_MS);
        // The clock is set back.
        observed.minute(0).finished += 1;
        assert_eq!(observed.minutes[59].finished, 3);
    }

    #[test]
    fn latency_is_within_five_percent() {
        let mut minute = Minute::new(0);
        assert_eq!(minute.latency_ms(0.5), None);
        for latency_ms in 1..=1000 {
            minute.latencies[bucket(latency_ms)] += 1;
        }
        for (share, expected) in [(0.5, 500.0), (0.95, 950.0), (1.0, 1000.0)] {
            let found = minute.latency_ms(share).unwrap() as f64;
            assert!((found / expected - 1.0).abs() < 0.05, "{share}: {found}");
        }
        minute.latencies[bucket(u64::MAX)] += 1;
        assert!(minute.latency_ms(1.0).unwrap() > 2 * 60 * MINUTE_MS);
    }
}
