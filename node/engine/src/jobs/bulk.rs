//! Operations on several jobs at once (submit, wait, cancel), and the state of the queue.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use futures::future::{BoxFuture, join_all};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use quorun_ledger::{Command, Counters, JobFilter, Rejection, Reply, Submission};
use quorun_model::{IdempotencyKey, Job, JobId, JobSpec, JobState};
use tracing::info;

use super::{Accepted, Error, Jobs, SubmissionPermit};
use crate::caller::Principal;
use crate::clock::new_id;
use crate::jobs::throughput::Rates;
use crate::ledger;

/// Maximum number of commands that one request proposes concurrently.
const AT_ONCE: usize = 64;

/// Condition that ends a wait for several jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitUntil {
    /// All jobs have finished.
    All,
    /// At least one job has finished.
    Any,
}

/// Result of a wait for several jobs.
#[derive(Debug)]
pub struct Waited {
    /// True if the condition was met.
    pub done: bool,
    /// The jobs in the order of the request. `None` for a job that does not exist.
    pub jobs: Vec<(JobId, Option<Job>)>,
}

/// Result of cancelling jobs by a filter.
#[derive(Debug)]
pub struct Swept {
    /// Number of cancelled jobs.
    pub cancelled: u32,
    /// Number of jobs that had finished before they could be cancelled.
    pub finished_before: u32,
    /// Last job that was examined, to continue after. `None` if there are no more jobs.
    pub next: Option<JobId>,
}

/// State of the queue and of the nodes that process it.
#[derive(Debug)]
pub struct Queue {
    /// The ledger's counters.
    pub counters: Counters,
    /// Submission time of the oldest waiting job of each priority level, in Unix milliseconds.
    pub oldest: [Option<u64>; 3],
    /// For each priority level, the maximum number of jobs that would run before a new job of the
    /// requesting owner.
    pub ahead: [u64; 3],
    /// Total number of slots on the nodes that accept work.
    pub slots: u64,
    /// Number of free slots among them.
    pub free: u64,
    /// Recent throughput.
    pub rates: Rates,
}

/// The outcome of cancelling each of several jobs.
pub type Cancelled = Vec<(JobId, Result<(), Error>)>;

/// Derives the idempotency key of one job of a batch from the key of the batch. The result contains
/// a null byte, which no key sent by a client can contain.
#[must_use]
pub fn key_of_item(batch: &str, item: usize) -> String {
    format!("{batch}\0{item}")
}

/// Returns an idempotency key as the ledger has it. The end user of a temporary token has keys of its
/// own. Neither a name nor a client's key can contain the separator.
#[must_use]
pub fn key_of_end_user(end_user: Option<&str>, key: &str) -> String {
    end_user.map_or_else(|| key.to_owned(), |name| format!("\u{2}{name}\u{2}{key}"))
}

/// Returns the expected wait of a job that has `ahead` jobs before it, at the rate of the last
/// minute. Returns `None` if no job was started in that minute.
#[must_use]
pub fn wait_estimate(ahead: u64, rates: Rates) -> Option<Duration> {
    if rates.started <= 0.0 {
        return None;
    }
    #[allow(clippy::cast_precision_loss)] // an estimate
    let seconds = (ahead + 1) as f64 / rates.started;
    Some(Duration::from_secs_f64(seconds.min(1e9)))
}

impl Jobs {
    /// Submits several jobs atomically: all of them or none. The submission continues if the caller
    /// is dropped.
    ///
    /// # Errors
    /// Returns an error if the cluster rejected the jobs, or did not confirm them.
    pub fn submit_all(
        &self,
        permit: SubmissionPermit,
        mut jobs: Vec<(JobSpec, Option<IdempotencyKey>)>,
    ) -> BoxFuture<'_, Result<Vec<Accepted>, Error>> {
        Box::pin(async move {
            permit.apply_caller_to_all(&mut jobs);
            let inner = self.inner.clone();
            inner.metrics.http.since(permit.began);
            let task = tokio::spawn(async move {
                let submissions: Vec<Submission> = jobs
                    .into_iter()
                    .map(|(spec, key)| Submission {
                        id: JobId::new(new_id(&inner.consensus)),
                        spec,
                        key,
                    })
                    .collect();
                for Submission { spec, key, .. } in &submissions {
                    inner.check_language(spec, key.as_ref()).await?;
                }
                let watches: Vec<_> = submissions
                    .iter()
                    .map(|submission| (submission.id, inner.watchers.watch(submission.id)))
                    .collect();
                let Some((first, _)) = watches.first() else {
                    return Ok(Vec::new());
                };
                let first = *first;
                let command = Command::submit_all(submissions);
                let submitted = match inner.propose(command, first).await? {
                    Reply::SubmittedAll { jobs } if jobs.len() == watches.len() => {
                        let count = jobs.len();
                        info!(%first, count, "batch accepted");
                        jobs.into_iter()
                            .zip(watches)
                            .map(|(taken, (id, watch))| {
                                inner.metrics.accepted(taken.joined && taken.job != id);
                                Accepted {
                                    job: taken.job,
                                    watch: (taken.job == id).then_some(watch),
                                }
                            })
                            .collect()
                    }
                    Reply::Rejected(Rejection::KeyConflict { job }) => {
                        return Err(Error::KeyConflict { job });
                    }
                    Reply::Rejected(rejection) => {
                        let owner = permit.owner.as_ref();
                        let error = Error::of_queue(&rejection, owner, inner.retry_s());
                        return Err(error.unwrap_or(Error::Unknown { job: first }));
                    }
                    _ => return Err(Error::Unknown { job: first }),
                };
                drop(permit);
                Ok(submitted)
            });
            let submitted = task.await.unwrap_or(Err(Error::Stopped));
            if let Err(error) = &submitted {
                self.inner.count_failure(error);
            }
            submitted
        })
    }

    /// Submits several jobs independently of each other. The submissions continue if the caller is
    /// dropped.
    ///
    /// # Errors
    /// Returns an error if the node shuts down.
    pub fn submit_each(
        &self,
        permit: SubmissionPermit,
        mut jobs: Vec<(JobSpec, Option<IdempotencyKey>)>,
    ) -> BoxFuture<'_, Result<Vec<Result<Accepted, Error>>, Error>> {
        Box::pin(async move {
            permit.apply_caller_to_all(&mut jobs);
            let inner = self.inner.clone();
            inner.metrics.http.since(permit.began);
            let task = tokio::spawn(async move {
                // Propose all jobs at once. The proposer batches what is there, in this order.
                let submitted = join_all(
                    jobs.into_iter()
                        .map(|(spec, key)| inner.propose_submission(spec, key, None)),
                );
                let submitted = submitted.await;
                for error in submitted.iter().filter_map(|item| item.as_ref().err()) {
                    inner.count_failure(error);
                }
                drop(permit);
                submitted
            });
            task.await.map_err(|_| Error::Stopped)
        })
    }

    /// Waits until all, or any, of several jobs have finished. The wait ends early at `deadline` or
    /// when `ending` completes.
    ///
    /// Jobs that do not exist are not waited for. Those that the caller does not see
    /// are treated as if they did not exist.
    ///
    /// # Errors
    /// Returns an error if the cluster cannot be reached.
    pub fn wait_for<'a>(
        &'a self,
        ids: Vec<JobId>,
        caller: &'a Principal,
        until: WaitUntil,
        deadline: Instant,
        ending: impl Future<Output = ()> + Send + 'a,
    ) -> BoxFuture<'a, Result<Waited, Error>> {
        Box::pin(async move {
            // Register the watches before reading the jobs, so that no end is missed.
            let mut watches: Vec<_> = ids.iter().map(|id| (*id, self.watch(*id))).collect();
            self.inner.linearize().await?;
            let mut known = self.records(&ids, caller).await?;
            known.values().flatten().for_each(|job| self.note_use(job));
            let finished =
                |job: &Option<Job>| job.as_ref().is_none_or(|j| j.state == JobState::Finished);
            watches.retain(|(id, _)| !known.get(id).is_none_or(finished));
            let any_finished = known
                .values()
                .flatten()
                .any(|j| j.state == JobState::Finished);
            if !(until == WaitUntil::Any && any_finished) {
                let mut waiting: FuturesUnordered<_> = watches
                    .iter_mut()
                    .map(|(id, watch)| async { self.wait_for_end(*id, watch).await }.boxed())
                    .collect();
                let ends = async {
                    while let Some(ended) = waiting.next().await {
                        match ended {
                            // The job was purged. Jobs that do not exist are not waited for.
                            Ok(_) | Err(Error::NotFound(_)) => {}
                            Err(error) => return Err(error),
                        }
                        if until == WaitUntil::Any {
                            break;
                        }
                    }
                    Ok::<_, Error>(())
                };
                tokio::select! {
                    ended = tokio::time::timeout_at(deadline.into(), ends) => ended.unwrap_or(Ok(()))?,
                    () = ending => {}
                }
                // Read again, to include jobs that finished while others were waited for.
                known = self.records(&ids, caller).await?;
            }
            let mut ended = known
                .values()
                .flatten()
                .map(|j| j.state == JobState::Finished);
            let done = match until {
                WaitUntil::All => ended.all(|ended| ended),
                WaitUntil::Any => ended.any(|ended| ended) || known.values().all(Option::is_none),
            };
            let jobs = ids
                .into_iter()
                .map(|id| (id, known.remove(&id).flatten()))
                .collect();
            Ok(Waited { done, jobs })
        })
    }

    /// Reads the records of several jobs from this node's ledger. Those that the caller does not
    /// see have no record.
    async fn records(
        &self,
        ids: &[JobId],
        caller: &Principal,
    ) -> Result<HashMap<JobId, Option<Job>>, Error> {
        let ids = ids.to_vec();
        let caller = caller.clone();
        let records = ledger::read(&self.inner.consensus, move |view| {
            let seen = |job: &Job| caller.sees(job);
            ids.iter()
                .map(|id| Ok((*id, view.job(*id)?.filter(seen))))
                .collect()
        });
        Ok(records.await?)
    }

    /// Cancels several jobs and returns the outcome of each. Those that the caller does not see
    /// are reported as missing, and nothing is proposed for them.
    ///
    /// # Errors
    /// Returns an error if the owners of the jobs cannot be determined.
    pub fn cancel_all<'a>(
        &'a self,
        ids: Vec<JobId>,
        caller: &'a Principal,
    ) -> BoxFuture<'a, Result<Cancelled, Error>> {
        Box::pin(async move {
            let known = match caller.only() {
                None => None,
                Some(_) => {
                    self.inner.linearize().await?;
                    Some(self.records(&ids, caller).await?)
                }
            };
            let is_there = |id: &JobId| {
                let records = known.as_ref();
                records.is_none_or(|known| known.get(id).is_some_and(Option::is_some))
            };
            let outcomes = futures::stream::iter(ids)
                .map(|id| {
                    let is_there = is_there(&id);
                    async move {
                        let outcome = match is_there {
                            true => self.propose_cancellation(id).await,
                            false => Err(Error::NotFound(id)),
                        };
                        (id, outcome)
                    }
                })
                .buffered(AT_ONCE);
            Ok(outcomes.collect().await)
        })
    }

    /// Cancels the jobs that match a filter, at most `limit` of them.
    ///
    /// # Errors
    /// Returns an error if the cluster cannot be reached, or did not confirm.
    pub fn sweep(
        &self,
        filter: JobFilter,
        behind: Option<JobId>,
        limit: usize,
    ) -> BoxFuture<'_, Result<Swept, Error>> {
        Box::pin(async move {
            let page = self.list(filter, behind, limit, false).await?;
            let mut swept = Swept {
                cancelled: 0,
                finished_before: 0,
                next: page.next,
            };
            let ids = page.jobs.iter().map(|job| job.id).collect();
            // The filter already selects by owner.
            for (_, outcome) in self.cancel_all(ids, &Principal::ANYBODY).await? {
                match outcome {
                    Ok(()) => swept.cancelled += 1,
                    // The job has finished, or was even removed.
                    Err(Error::AlreadyFinished(_) | Error::NotFound(_)) => {
                        swept.finished_before += 1;
                    }
                    Err(error) => return Err(error),
                }
            }
            Ok(swept)
        })
    }

    /// Returns the state of the queue as seen by an owner, or by clients without one. The read is
    /// linearizable unless `stale` is set.
    ///
    /// # Errors
    /// Returns an error if the cluster cannot be reached.
    pub fn queue(&self, owner: Option<String>, stale: bool) -> BoxFuture<'_, Result<Queue, Error>> {
        Box::pin(async move {
            if !stale {
                self.inner.linearize().await?;
            }
            let read = ledger::read(&self.inner.consensus, move |view| {
                let ahead = view.ahead_of_new(owner.as_deref())?;
                let (counters, oldest) = (view.counters()?, view.oldest_waiting()?);
                Ok((counters, oldest, ahead, view.nodes()?))
            });
            let (counters, oldest, ahead, nodes) = read.await?;
            let working = || nodes.iter().filter(|node| !node.lost && !node.draining);
            Ok(Queue {
                counters,
                oldest,
                ahead,
                slots: working().map(|node| u64::from(node.slots)).sum(),
                free: working()
                    .map(|node| u64::from(node.slots.saturating_sub(node.busy)))
                    .sum(),
                rates: self.inner.throughput.rates(Instant::now()),
            })
        })
    }
}
