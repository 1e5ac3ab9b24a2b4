//! Callbacks: a loop on the leader that notifies receivers of finished jobs.
//!
//! The ledger stores which deliveries are due and how often each was attempted. This module only
//! keeps the deliveries in progress. A new leader therefore continues where the previous one
//! stopped, and repeats attempts that were not reported yet. A receiver may be notified of a job
//! more than once. It is notified at least once if it answers one of the attempts.
//!
//! Deliveries are separated by owner, and within an owner by host (`queue`). A slow or dead host
//! uses a few slots of its own and only delays deliveries to itself.

pub(crate) mod lookup;
mod queue;
mod sender;
mod sign;
mod target;

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use queue::{DeliveryQueue, Owner, QueuedDelivery};
use quorun_consensus::Handle;
use quorun_ledger::{Command, Completion, Due, Reply};
use quorun_model::callback::MAX_ATTEMPTS;
use quorun_model::{
    Callback, Delivery, DeliveryAttempt, DeliveryState, Job, JobId, JobSpec, JobState,
};
use sender::Receiver;
pub use sender::Sender;
pub(crate) use target::inner_v4;
pub use target::{is_local_name, is_public};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, SemaphorePermit};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::{info, warn};

use crate::clock::now_ms;
use crate::jobs::{Details, Submitted};
use crate::keyed_semaphore::KeyedSemaphore;
use crate::ledger::{self, ReadFailed};
use crate::metrics::{AttemptResult, CallbackMetrics};

/// Maximum total size of the jobs whose deliveries are in progress, for all owners and for one
/// owner, in KiB. These jobs are in memory.
const MAX_KIB: u32 = 64 << 10;
const MAX_KIB_OF_OWNER: u32 = 32 << 10;
/// Maximum number of due deliveries read in one pass. The next pass continues after them, so that
/// deliveries to a dead host do not hide others.
const MAX_DUE: usize = 20_000;
/// Interval between two passes, unless a delivery becomes due earlier.
const PASS_EVERY: Duration = Duration::from_secs(1);
/// Minimum pause after a pass, per delivery that it has read.
const PAUSE_PER_DELIVERY: Duration = Duration::from_micros(50);
/// Time limit for the report of an attempt.
const REPORT: Duration = Duration::from_secs(10);
/// Maximum pause between two attempts.
const LONGEST_PAUSE: Duration = Duration::from_secs(60 * 60);
/// Minimum retention time of a job with a callback. It covers the maximum number of delivery
/// attempts, which take about two hours.
pub const KEPT: Duration = Duration::from_secs(3 * 60 * 60);

/// The callback loop with its dependencies.
pub struct Callbacks {
    /// Handle of the consensus.
    pub consensus: Handle,
    /// Sender of the HTTP requests.
    pub sender: Sender,
    /// Notified when a delivery has become due.
    pub news: Arc<Notify>,
    /// Pause after the first attempt. Each further pause is three times as long.
    pub backoff: Duration,
    /// Callback metrics.
    pub metrics: CallbackMetrics,
    /// Function that serializes a finished job as the API shows it.
    pub body: fn(&Callback, &Details) -> Vec<u8>,
}

/// A delivery attempt that has ended.
struct EndedAttempt {
    delivery: QueuedDelivery,
    /// Time until the next attempt, if there is one.
    again: Option<Duration>,
}

/// Limits on the size of the jobs in memory.
struct MemoryLimit {
    all: Semaphore,
    owners: KeyedSemaphore<Owner>,
}

impl MemoryLimit {
    fn new() -> Self {
        Self {
            all: Semaphore::new(MAX_KIB as usize),
            owners: KeyedSemaphore::new(MAX_KIB_OF_OWNER),
        }
    }

    /// Looks up the receiver of a delivery, and then reserves memory for its job.
    ///
    /// The order matters. If the memory were reserved first, names that are not answered for half a
    /// minute would hold it meanwhile, and a few owners with such names could use up all of it. The
    /// reservation is never `None`, because the semaphores are never closed.
    async fn admit(
        &self,
        sender: &Sender,
        url: &str,
        owner: &Owner,
        kib: u32,
    ) -> Result<(Receiver, Option<MemoryPermits<'_>>), sender::Error> {
        let receiver = sender.find(url, owner).await?;
        let kib = kib.min(MAX_KIB_OF_OWNER);
        let of_owner = self.owners.acquire(owner.clone(), kib).await;
        let of_all = self.all.acquire_many(kib).await.ok();
        let held = of_owner.zip(of_all);
        Ok((receiver, held))
    }
}

/// Reserved memory: the owner's permits and the global ones.
type MemoryPermits<'a> = (OwnedSemaphorePermit, SemaphorePermit<'a>);

impl Callbacks {
    /// Runs until the node shuts down.
    pub fn run(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let this = Arc::new(self);
            let mut status = this.consensus.status();
            let mut queue = DeliveryQueue::default();
            let mut sending: JoinSet<EndedAttempt> = JoinSet::new();
            let memory = Arc::new(MemoryLimit::new());
            let mut next = Instant::now();
            let mut rest = next;
            // Last delivery of the previous pass, if there are more after it.
            let mut seen = None;
            loop {
                tokio::select! {
                    () = tokio::time::sleep_until(next) => {}
                    () = this.news.notified() => {
                        if Instant::now() < rest {
                            next = next.min(rest);
                            continue;
                        }
                    }
                    changed = status.changed() => {
                        if changed.is_err() {
                            return;
                        }
                    }
                    Some(sent) = sending.join_next() => {
                        if let Ok(EndedAttempt { delivery, again }) = sent {
                            queue.finish(&delivery);
                            if let Some(again) = again {
                                next = next.min(Instant::now() + again);
                            }
                        }
                        // Deliveries waiting for this host are sent next. This does not require a
                        // read of the ledger.
                        this.send(&mut queue, &mut sending, &memory);
                        continue;
                    }
                }
                next = Instant::now() + PASS_EVERY;
                if !status.borrow_and_update().leading {
                    queue.discard_waiting();
                    seen = None;
                    continue;
                }
                match this.read_due(seen.clone()).await {
                    Ok((due, then)) => {
                        seen = due.last().filter(|_| due.len() == MAX_DUE).cloned();
                        // The more deliveries a pass has read, the longer the pause after it.
                        rest = Instant::now()
                            + PAUSE_PER_DELIVERY
                                .saturating_mul(u32::try_from(due.len()).unwrap_or(u32::MAX));
                        match this.with_owners(due, &queue).await {
                            Ok(due) => {
                                for QueuedDelivery { job, owner, host } in due {
                                    queue.push(job, owner, host);
                                }
                            }
                            Err(error) => warn!(%error, "whose the jobs are could not be read"),
                        }
                        if let Some(then) = then {
                            next = next.min(Instant::now() + then);
                        }
                    }
                    Err(error) => warn!(%error, "what is due could not be read"),
                }
                this.send(&mut queue, &mut sending, &memory);
            }
        })
    }

    /// Returns the due deliveries after `seen`, and the time until the next one becomes due.
    async fn read_due(
        &self,
        seen: Option<Due>,
    ) -> Result<(Vec<Due>, Option<Duration>), ReadFailed> {
        // Due times are in the ledger's time, which may differ from this node's clock.
        let now = self.consensus.steady_ms();
        ledger::read(&self.consensus, move |view| {
            let now = now.max(view.counters()?.steady_ms());
            let due = view.due(seen.as_ref(), now, MAX_DUE)?;
            let then = match view.next_due()? {
                Some(at) if at > now => Some(Duration::from_millis(at - now)),
                _ => None,
            };
            Ok((due, then))
        })
        .await
    }

    /// Returns the deliveries that are not queued yet, with their owners.
    async fn with_owners(
        &self,
        mut due: Vec<Due>,
        queue: &DeliveryQueue,
    ) -> Result<Vec<QueuedDelivery>, ReadFailed> {
        due.retain(|due| !queue.contains(&due.job));
        if due.is_empty() {
            return Ok(Vec::new());
        }
        ledger::read(&self.consensus, move |view| {
            let mut deliveries = Vec::with_capacity(due.len());
            for Due { job, host, .. } in due {
                // A job that has expired in the meantime has nothing to deliver.
                if let Some(Job { owner, .. }) = view.job(job)? {
                    deliveries.push(QueuedDelivery { job, owner, host });
                }
            }
            Ok(deliveries)
        })
        .await
    }

    fn send(
        self: &Arc<Self>,
        queue: &mut DeliveryQueue,
        sending: &mut JoinSet<EndedAttempt>,
        memory: &Arc<MemoryLimit>,
    ) {
        for delivery in queue.next() {
            let (this, memory) = (Arc::clone(self), Arc::clone(memory));
            sending.spawn(async move {
                let job = delivery.job;
                // Catch panics, so that the slot is always released.
                let delivered = std::panic::AssertUnwindSafe(this.deliver(job, &memory));
                let again = match delivered.catch_unwind().await {
                    Ok(Ok(again)) => again,
                    Ok(Err(error)) => {
                        warn!(%job, %error, "a delivery could not be read");
                        None
                    }
                    Err(_) => {
                        warn!(%job, "a delivery ended with a bug of this node");
                        None
                    }
                };
                EndedAttempt { delivery, again }
            });
        }
        self.metrics.sending(queue.sending());
    }

    /// Makes one delivery attempt and reports the result. Returns the time until the next attempt,
    /// if there is one.
    async fn deliver(
        &self,
        id: JobId,
        memory: &MemoryLimit,
    ) -> Result<Option<Duration>, ReadFailed> {
        let read = ledger::read(&self.consensus, move |view| {
            Ok((view.job(id)?, view.delivery(id)?))
        });
        let (Some(job), Some(delivery)) = read.await? else {
            return Ok(None);
        };
        if job.state != JobState::Finished || delivery.state != DeliveryState::Pending {
            return Ok(None);
        }
        let attempt = number(&delivery);
        // The job's output is in memory twice: in its original form and as text.
        let kib = u32::try_from(job.weight / 512 + 1).unwrap_or(u32::MAX);
        let owner = job.owner.clone();
        let sent = match memory.admit(&self.sender, &delivery.url, &owner, kib).await {
            Err(error) => Err(error),
            Ok((_, None)) => return Ok(None),
            Ok((receiver, Some(_held))) => {
                let read = ledger::read(&self.consensus, move |view| {
                    let output = view.output(id)?.unwrap_or_default();
                    Ok((view.dated_delivery(id)?, view.spec(id)?, output))
                });
                let (Some(delivery), Some(mut spec), output) = read.await? else {
                    return Ok(None);
                };
                let Some(callback) = spec.callback.take() else {
                    return Ok(None);
                };
                // Another node may have led in the meantime and made this attempt.
                if delivery.state != DeliveryState::Pending || number(&delivery) != attempt {
                    return Ok(None);
                }
                let body = (self.body)(&callback, &details(job, output, delivery, spec));
                let sent = self.sender.send(receiver, &callback, id, attempt, body);
                sent.await
            }
        };
        let retry_ms = match &sent {
            Err(error) if error.is_final() => None,
            _ => Some(pause_ms(self.backoff, attempt, fastrand::f64())),
        };
        let outcome = DeliveryAttempt {
            at_ms: now_ms(),
            status: sent.as_ref().ok().copied(),
            error: match &sent {
                Ok(status) if !(200..300).contains(status) => {
                    Some(format!("the receiver answered {status}"))
                }
                Ok(_) => None,
                Err(error) => Some(error.to_string()),
            },
        };
        let delivered = outcome.delivered();
        let (status, error) = (outcome.status, outcome.error.clone());
        let command = Command::CallbackTried {
            job: id,
            attempt,
            outcome,
            retry_ms,
        };
        let reply = self
            .consensus
            .propose(command, Instant::now() + REPORT)
            .await;
        match reply {
            Ok(Reply::Completed(Completion::Committed)) => {
                self.metrics.attempted(match retry_ms {
                    _ if delivered => AttemptResult::Delivered,
                    Some(_) if (attempt as usize) < MAX_ATTEMPTS => AttemptResult::Failed,
                    _ => AttemptResult::GivenUp,
                });
                info!(job = %id, attempt, delivered, status, error, "callback tried");
            }
            // Another leader has reported the same attempt, or the next leader repeats it.
            other => info!(job = %id, attempt, ?other, "the attempt of a callback was not counted"),
        }
        Ok(retry_ms.filter(|_| !delivered).map(Duration::from_millis))
    }
}

/// Returns the number of the next attempt.
fn number(delivery: &Delivery) -> u32 {
    u32::try_from(delivery.attempts.len() + 1).unwrap_or(u32::MAX)
}

/// Combines a finished job with its delivery.
fn details(job: Job, output: quorun_model::Output, delivery: Delivery, spec: JobSpec) -> Details {
    Details {
        submitted: Submitted::of(spec, &job, &output),
        job,
        output,
        waits: None,
        awaited: None,
        callback: Some(delivery),
    }
}

/// Returns the pause after an attempt, in milliseconds. Each pause is three times as long as the
/// previous one, up to a maximum. It varies by 20 %, so that deliveries that failed together are
/// not repeated together. `chance` is a random number from 0 to 1.
fn pause_ms(backoff: Duration, attempt: u32, chance: f64) -> u64 {
    let times = 3_u32.saturating_pow(attempt.saturating_sub(1));
    let pause = backoff.saturating_mul(times).min(LONGEST_PAUSE);
    let pause = pause.mul_f64(0.8 + 0.4 * chance);
    u64::try_from(pause.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn unanswered_names_reserve_no_memory() {
        // Closed when the test has finished its checks.
        let (open, opened) = std::sync::mpsc::channel::<()>();
        let opened = std::sync::Mutex::new(opened);
        let find = move |name: &str| {
            if name.starts_with("hangs") {
                // Blocks until the sender is dropped.
                let _ = opened.lock().map(|opened| opened.recv());
            }
            Ok(vec![std::net::SocketAddr::from(([8, 8, 8, 8], 0))])
        };
        // No lookup in this test reaches this time limit.
        let time_limit = Duration::from_secs(3600);
        let metrics = CallbackMetrics::default();
        let lookups = lookup::Lookups::with(Box::new(find), time_limit, false, metrics.clone());
        let roots = Arc::new(rustls::RootCertStore::empty());
        let sender = Sender::with(lookups, roots).unwrap();
        let memory = Arc::new(MemoryLimit::new());
        let enter = |owner: &str, host: &str| {
            let (sender, memory) = (sender.clone(), Arc::clone(&memory));
            let (owner, url) = (Some(owner.to_owned()), format!("https://{host}/"));
            // Each delivery needs the maximum of one owner. Two owners together need all the
            // memory.
            tokio::spawn(async move {
                let entered = memory.admit(&sender, &url, &owner, u32::MAX).await;
                entered.map(|(receiver, held)| (receiver.url.to_string(), held.is_some()))
            })
        };
        let mut slow = Vec::new();
        for owner in ["greedy", "greedier"] {
            slow.extend((0..20).map(|n| enter(owner, &format!("hangs{n}.example"))));
        }
        // Each of the two owners uses its maximum number of threads.
        while metrics.threads() < 16 {
            tokio::task::yield_now().await;
        }
        for owner in ["modest", "other"] {
            let entered = enter(owner, "receiver.example").await.unwrap().unwrap();
            assert_eq!(entered, ("https://receiver.example/".to_owned(), true));
        }
        assert_eq!(metrics.threads(), 16);
        assert!(slow.iter().all(|task| !task.is_finished()));
        drop(open);
        for task in slow {
            assert!(task.await.unwrap().unwrap().1);
        }
        // An address that is not allowed is rejected before memory is reserved.
        let whole = memory.all.try_acquire_many(MAX_KIB).unwrap();
        let refused = enter("modest", "127.0.0.1").await.unwrap().unwrap_err();
        assert!(refused.is_final(), "{refused}");
        drop(whole);
    }

    #[test]
    fn pauses_grow_within_bounds() {
        let second = Duration::from_secs(1);
        assert_eq!(pause_ms(second, 1, 0.5), 1_000);
        assert_eq!(pause_ms(second, 3, 0.5), 9_000);
        assert_eq!(
            (pause_ms(second, 1, 0.0), pause_ms(second, 1, 1.0)),
            (800, 1_200)
        );
        assert_eq!(pause_ms(second, 40, 1.0), 72 * 60 * 1_000);
        // All pauses together end before the job may be removed.
        let all: u64 = (1..8)
            .map(|n| pause_ms(Duration::from_secs(5), n, 1.0))
            .sum();
        assert!(
            Duration::from_millis(all) < KEPT - Duration::from_secs(600),
            "{all} ms"
        );
    }
}
