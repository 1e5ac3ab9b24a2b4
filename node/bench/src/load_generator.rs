//! Closed and open loops, the two ways to generate load.
//!
//! - **Closed loop:** a fixed number of clients. Each one sends its next job when the previous one
//!   has ended, so a slow cluster gets fewer jobs.
//! - **Open loop:** jobs are due at a fixed rate, independent of the cluster. Latency is measured
//!   from the planned arrival. A pause of the cluster or of this process is therefore part of the
//!   latency of every job that was due during the pause. This avoids coordinated omission.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::client::Nodes;
use super::record::Record;
use super::submission::{Submission, SubmissionOutcome, SubmitOptions, submit};
use super::workload::{JobGenerator, PreparedJob};

/// Capacity of the channel between the clock thread and the sender.
const ARRIVALS: usize = 1 << 16;
/// Longest sleep of the clock thread, so that it notices the end of the load.
const LONGEST_SLEEP: Duration = Duration::from_millis(50);
/// Longest pause of a client after a rejection.
const LONGEST_REFUSAL: Duration = Duration::from_secs(1);

/// End of a load: the first condition that is met.
#[derive(Clone, Debug)]
pub struct StopCondition {
    /// Time after which no job is planned.
    pub at: Option<Instant>,
    /// Maximum number of jobs.
    pub jobs: Option<u64>,
    /// Cancelled to end the load early.
    pub stop: CancellationToken,
}

impl StopCondition {
    fn is_met(&self, now: Instant, number: u64) -> bool {
        self.stop.is_cancelled()
            || self.at.is_some_and(|at| now >= at)
            || self.jobs.is_some_and(|jobs| number >= jobs)
    }
}

/// Sender of single jobs.
pub trait SendJob: Send + Sync + 'static {
    /// Sends the job with this number, and waits for its outcome.
    fn send(&self, number: u64) -> impl Future<Output = (PreparedJob, Submission)> + Send;
}

/// Submits jobs to the nodes in turn.
#[derive(Clone, Debug)]
pub struct JobSender {
    /// Nodes of the cluster.
    pub nodes: Arc<Nodes>,
    /// Generator of the jobs.
    pub jobs: Arc<JobGenerator>,
    /// True to wait until each job has finished.
    pub end: bool,
    /// Time limit for a job, retries included.
    pub timeout: Duration,
}

impl SendJob for JobSender {
    async fn send(&self, number: u64) -> (PreparedJob, Submission) {
        let job = self.jobs.job(number);
        let first = usize::try_from(number % self.nodes.len() as u64).unwrap_or(0);
        let wanted = SubmitOptions {
            first,
            end: self.end,
            timeout: self.timeout,
        };
        let key = self.jobs.key(number);
        let sent = submit(&self.nodes, &job, &key, wanted).await;
        (job, sent)
    }
}

/// Runs a closed loop with this number of clients. Returns when their last jobs have ended.
pub async fn closed_loop(
    sender: Arc<impl SendJob>,
    clients: usize,
    end: &StopCondition,
    record: &Record,
) {
    let next = Arc::new(AtomicU64::new(0));
    let mut tasks = JoinSet::new();
    for _ in 0..clients {
        let (sender, next, record, end) =
            (sender.clone(), next.clone(), record.clone(), end.clone());
        tasks.spawn(async move {
            loop {
                let planned = Instant::now();
                let number = next.fetch_add(1, Ordering::Relaxed);
                if end.is_met(planned, number) {
                    return;
                }
                let (job, sent) = sender.send(number).await;
                let pause = match &sent.outcome {
                    SubmissionOutcome::Refused { retry_after } => {
                        Some((*retry_after).min(LONGEST_REFUSAL))
                    }
                    _ => None,
                };
                record.job(&job, planned, planned, Instant::now(), sent);
                if let Some(pause) = pause {
                    tokio::time::sleep(pause).await;
                }
            }
        });
    }
    while tasks.join_next().await.is_some() {}
}

/// Arrival times of an open loop.
#[derive(Clone, Copy, Debug)]
pub struct Schedule {
    begin: Instant,
    rate: f64,
}

impl Schedule {
    /// Creates a schedule with `rate` jobs per second. The first one is due at `begin`.
    pub fn new(begin: Instant, rate: f64) -> Self {
        Self { begin, rate }
    }

    /// Returns the time at which a job is due. It is computed from the beginning, so that rounding
    /// errors do not add up.
    pub fn planned(&self, number: u64) -> Instant {
        self.begin + Duration::from_secs_f64(number as f64 / self.rate)
    }
}

/// Runs an open loop. If `max_open` jobs are open, further jobs that are due are counted but not
/// sent. Returns when the last job that was sent has ended.
pub async fn open_loop(
    sender: Arc<impl SendJob>,
    schedule: Schedule,
    max_open: usize,
    end: &StopCondition,
    record: &Record,
) {
    let (arrivals, mut due) = mpsc::channel(ARRIVALS);
    let clock = {
        let end = end.clone();
        // Use a separate thread: timers of the runtime have a resolution of 1 ms and may be delayed
        // by other tasks.
        std::thread::spawn(move || run_clock(schedule, &end, &arrivals))
    };
    let open = Arc::new(AtomicUsize::new(0));
    let mut tasks = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            arrival = due.recv() => {
                let Some((number, planned)) = arrival else { break };
                if open.load(Ordering::Acquire) >= max_open {
                    record.overflow();
                    continue;
                }
                open.fetch_add(1, Ordering::AcqRel);
                let (sender, open, record) = (sender.clone(), open.clone(), record.clone());
                tasks.spawn(async move {
                    let sent_at = Instant::now();
                    let (job, sent) = sender.send(number).await;
                    // Decrement first, so that whoever sees the record also sees the free place.
                    open.fetch_sub(1, Ordering::AcqRel);
                    record.job(&job, planned, sent_at, Instant::now(), sent);
                });
            }
            Some(_) = tasks.join_next() => {}
        }
    }
    while tasks.join_next().await.is_some() {}
    let _ = tokio::task::spawn_blocking(move || clock.join()).await;
}

/// Sends the number and the planned time of each job when it is due, until the end of the load.
fn run_clock(schedule: Schedule, end: &StopCondition, arrivals: &mpsc::Sender<(u64, Instant)>) {
    for number in 0.. {
        let planned = schedule.planned(number);
        loop {
            let now = Instant::now();
            if end.is_met(planned.max(now), number) {
                return;
            }
            let left = planned.saturating_duration_since(now);
            if left.is_zero() {
                break;
            }
            std::thread::sleep(left.min(LONGEST_SLEEP));
        }
        if arrivals.blocking_send((number, planned)).is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use quorun_api::words::Verdict;
    use tokio::sync::watch;

    use super::super::job::Finished;
    use super::super::workload::{SampleProgram, Workload};
    use super::*;

    /// Cluster that answers correctly as soon as it is opened.
    struct Gate {
        jobs: JobGenerator,
        opened: watch::Receiver<bool>,
        begun: AtomicUsize,
    }

    impl Gate {
        fn new(opened: watch::Receiver<bool>) -> Arc<Self> {
            Arc::new(Self {
                jobs: JobGenerator::new(Workload::only(SampleProgram::Hello), 1, "run".into()),
                opened,
                begun: AtomicUsize::new(0),
            })
        }
    }

    impl SendJob for Gate {
        async fn send(&self, number: u64) -> (PreparedJob, Submission) {
            self.begun.fetch_add(1, Ordering::AcqRel);
            let _ = self.opened.clone().wait_for(|opened| *opened).await;
            let finished = Finished {
                verdict: Verdict::Accepted,
                stdout: "hello\n".to_owned(),
                attempts: 1,
                ..Finished::default()
            };
            let sent = Submission {
                outcome: SubmissionOutcome::Finished(finished),
                accepted_by: None,
                errors: BTreeMap::new(),
            };
            (self.jobs.job(number), sent)
        }
    }

    fn end(jobs: u64) -> StopCondition {
        StopCondition {
            at: None,
            jobs: Some(jobs),
            stop: CancellationToken::new(),
        }
    }

    #[test]
    fn schedule_does_not_drift() {
        let begin = Instant::now();
        let schedule = Schedule::new(begin, 300.0);
        assert_eq!(schedule.planned(0), begin);
        let hour = schedule.planned(300 * 3600) - begin;
        assert!(hour.abs_diff(Duration::from_secs(3600)) < Duration::from_micros(1));
    }

    /// The cluster pauses while jobs are due. Each of them is either sent, with the pause in its
    /// latency, or counted as not sent.
    #[tokio::test(flavor = "multi_thread")]
    async fn open_loop_latency_includes_cluster_pause() {
        let (let_go, opened) = watch::channel(false);
        let gate = Gate::new(opened);
        let record = Record::new(Duration::ZERO);
        let schedule = Schedule::new(record.begin(), 1000.0);
        let (sender, writer) = (gate.clone(), record.clone());
        let run =
            tokio::spawn(async move { open_loop(sender, schedule, 8, &end(20), &writer).await });
        // All 20 jobs are due, and 8 of them are open.
        while record.figures().counts.overflow < 12 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        assert_eq!(gate.begun.load(Ordering::Acquire), 8);
        let held_until = Instant::now();
        let_go.send_replace(true);
        run.await.unwrap();
        let figures = record.figures();
        let counts = figures.counts;
        assert_eq!((counts.sent, counts.correct, counts.overflow), (8, 8, 12));
        // The first 8 jobs were due within 8 ms, and none of them could end during the pause.
        let least = held_until - schedule.planned(7);
        assert!(
            figures.total.min_ms() >= least.as_secs_f64() * 999.0,
            "{} ms, at least {least:?}",
            figures.total.min_ms()
        );
        assert!(figures.total.max_ms() >= figures.late.max_ms());
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn open_loop_sends_every_job() {
        let (_, opened) = watch::channel(true);
        let record = Record::new(Duration::ZERO);
        let schedule = Schedule::new(record.begin(), 10_000.0);
        open_loop(Gate::new(opened), schedule, 1000, &end(500), &record).await;
        let counts = record.figures().counts;
        assert_eq!(
            (counts.sent, counts.correct, counts.overflow),
            (500, 500, 0)
        );
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn closed_loop_limits_open_jobs() {
        let (let_go, opened) = watch::channel(false);
        let gate = Gate::new(opened);
        let record = Record::new(Duration::ZERO);
        let (sender, writer) = (gate.clone(), record.clone());
        let run = tokio::spawn(async move { closed_loop(sender, 3, &end(10), &writer).await });
        while gate.begun.load(Ordering::Acquire) < 3 {
            tokio::task::yield_now().await;
        }
        let_go.send_replace(true);
        run.await.unwrap();
        assert_eq!(gate.begun.load(Ordering::Acquire), 10);
        assert_eq!(record.figures().counts.correct, 10);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn loops_stop_on_request() {
        let (_, opened) = watch::channel(true);
        let record = Record::new(Duration::ZERO);
        let end = StopCondition {
            at: None,
            jobs: None,
            stop: CancellationToken::new(),
        };
        end.stop.cancel();
        closed_loop(Gate::new(opened.clone()), 4, &end, &record).await;
        let schedule = Schedule::new(record.begin(), 0.001);
        open_loop(Gate::new(opened), schedule, 4, &end, &record).await;
        assert_eq!(record.figures().counts.sent, 0);
    }
}
