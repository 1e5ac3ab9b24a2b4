//! Expiry: a loop on the leader that removes the records whose retention is over. It also has the
//! time of live sessions counted, and takes slots from end users who have held too many for too long.

use std::time::Duration;

use quorun_consensus::{Handle, Records};
use quorun_ledger::{Command, Reply, Store, StoreError, View};
use tokio::time::Instant;
use tracing::{debug, info};

use crate::cluster::settings::ClusterSettings;
use crate::ledger;
use crate::limits::{MIN_RETENTION, RUNS_REMOVED_AT_ONCE};

/// Time limit of a proposal.
const DEADLINE: Duration = Duration::from_secs(2);
/// Interval between two searches for expired jobs.
const EXPIRE_EVERY: Duration = Duration::from_secs(5);
/// Interval at which an idle cluster records the time, in milliseconds.
const RECORD_EVERY_MS: u64 = 30_000;
/// Maximum number of jobs removed by one command, so that no batch takes long to apply.
const EXPIRE_AT_ONCE: usize = 500;

pub(super) struct Expiry {
    pub(super) consensus: Handle,
    pub(super) settings: ClusterSettings,
}

impl Expiry {
    /// Runs until it is dropped.
    pub(super) async fn run(&self) {
        loop {
            tokio::time::sleep(EXPIRE_EVERY).await;
            if self.consensus.status().borrow().leading {
                self.record_time();
                self.preempt().await;
                self.expire().await;
            }
        }
    }

    /// Writes an empty batch if the last one is old, or the date has jumped. The next start of the
    /// cluster knows only the time that is in the log.
    fn record_time(&self) {
        let recorded_ms = self.consensus.metrics().clocks().ledger_ms;
        if self.consensus.time_ms().abs_diff(recorded_ms) >= RECORD_EVERY_MS {
            self.consensus.schedule();
        }
    }

    /// Gives slots to the jobs that an end user has shut out.
    async fn preempt(&self) {
        loop {
            let now_ms = self.consensus.time_ms();
            let due = ledger::read(&self.consensus, move |view| view.due_preemption(now_ms));
            let Ok(Some(command @ Command::Preempt { job, successor, .. })) = due.await else {
                return;
            };
            let Some(Reply::Assigned { .. }) = self.propose(command).await else {
                return;
            };
            info!(%job, %successor, "job preempted, because its end user held several slots");
        }
    }

    /// Removes the runs of removed sessions, what exceeds its retention period, and then the jobs that
    /// exceed the maximum total size.
    async fn expire(&self) {
        self.remove(|view, _| left_of_sessions(view)).await;
        self.remove(over_time).await;
        self.remove(files_over_time).await;
        self.remove(due_usage).await;
        let keep_bytes = self.settings.current().retention_bytes;
        self.remove(move |view, now| over_size(view, keep_bytes, now))
            .await;
    }

    /// Removes the jobs that `over` selects, one batch at a time, until none is left. `over` returns
    /// the next command, given the ledger and the steady time in milliseconds.
    async fn remove<F>(&self, over: F)
    where
        F: Fn(&View<Records>, u64) -> Result<Option<Command>, StoreError>,
        F: Copy + Send + 'static,
    {
        loop {
            let now = self.consensus.steady_ms();
            let read = move |view: &View<Records>| over(view, now);
            let Ok(Some(command)) = ledger::read(&self.consensus, read).await else {
                return;
            };
            match self.propose(command).await {
                Some(Reply::Expired { jobs: 0 }) | None => return,
                Some(reply) => debug!(?reply, "jobs or files expired"),
            }
        }
    }

    async fn propose(&self, command: Command) -> Option<Reply> {
        let deadline = Instant::now() + DEADLINE;
        self.consensus.propose(command, deadline).await.ok()
    }
}

/// Returns the command that removes jobs whose retention period is over.
///
/// Jobs are removed in the order of expiry. A job with a short retention period that has just
/// finished can block expired jobs behind it, but only until it has been kept for
/// [`MIN_RETENTION`].
///
/// This order does not work for the size limit, because new jobs of that kind may keep arriving.
/// [`over_size`] therefore removes jobs by age.
fn over_time<S: Store>(view: &View<S>, now: u64) -> Result<Option<Command>, StoreError> {
    // The ledger's rule compares with the ledger's time.
    let until = now.max(view.counters()?.steady_ms());
    let finished = view.next_expiries(until, EXPIRE_AT_ONCE)?;
    Ok(match old_enough(&finished, now) {
        0 => None,
        limit => Some(Command::Expire {
            limit,
            keep_bytes: u64::MAX,
        }),
    })
}

/// Returns the command that continues the removal of a session.
fn left_of_sessions<S: Store>(view: &View<S>) -> Result<Option<Command>, StoreError> {
    let limit = RUNS_REMOVED_AT_ONCE;
    Ok(view
        .partly_removed_session()?
        .map(|id| Command::RemoveSession { id, limit }))
}

/// Returns the command that removes files whose retention period is over.
fn files_over_time<S: Store>(view: &View<S>, now: u64) -> Result<Option<Command>, StoreError> {
    /// Maximum number of files removed by one command.
    const LIMIT: u32 = 500;
    let until = now.max(view.counters()?.steady_ms());
    let expires = view.next_file_expiry()?.is_some_and(|at| at <= until);
    Ok(expires.then_some(Command::ExpireFiles { limit: LIMIT }))
}

/// Returns the command that counts the time of sessions and removes old usage, if either is due.
fn due_usage<S: Store>(view: &View<S>, now: u64) -> Result<Option<Command>, StoreError> {
    /// Maximum number of records removed by one command.
    const LIMIT: u32 = 2000;
    Ok(view
        .is_usage_due(now)?
        .then_some(Command::SettleUsage { limit: LIMIT }))
}

/// Returns the command that removes the oldest jobs if all finished jobs together exceed the size
/// limit. The same command counts the jobs of an older version.
fn over_size<S: Store>(
    view: &View<S>,
    keep_bytes: u64,
    now: u64,
) -> Result<Option<Command>, StoreError> {
    let counters = view.counters()?;
    if counters.finished_bytes <= keep_bytes && counters.uncounted_below.is_none() {
        return Ok(None);
    }

    // The jobs of the largest holder can be anywhere in the order of age.
    let least_ms = u64::try_from(MIN_RETENTION.as_millis()).unwrap_or(u64::MAX);
    Ok(Some(Command::ExpireOldest {
        limit: u32::try_from(EXPIRE_AT_ONCE).unwrap_or(u32::MAX),
        finished_ms: now.saturating_sub(least_ms),
        keep_bytes,
    }))
}

/// Counts the jobs, from the first one on, that finished at least [`MIN_RETENTION`] ago. A finish
/// time far in the future was set by a wrong clock, so the job counts as old enough.
fn old_enough(finished_ms: &[u64], now: u64) -> u32 {
    let least = u64::try_from(MIN_RETENTION.as_millis()).unwrap_or(u64::MAX);
    let young = |finished: u64| now.abs_diff(finished) < least;
    let old = finished_ms.iter().take_while(|finished| !young(**finished));
    u32::try_from(old.count()).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use quorun_ledger::{Batch, KNOWN_TO_ALL, MemoryStore, Transaction, first_commands};
    use quorun_model::{Callback, JobId, JobSpec, RULES_ATTEMPTS, RULES_HEALTH};

    use super::*;

    #[test]
    fn recently_finished_jobs_are_kept() {
        let now = 1_000_000;
        assert_eq!(old_enough(&[], now), 0);
        assert_eq!(old_enough(&[now - 30_000, 0, now - 29_999, 0], now), 2);
        assert_eq!(old_enough(&[now], now), 0);
        // A job stamped by a clock that is slightly ahead is not old enough. One stamped by a clock
        // that was an hour ahead must not block the removal for an hour.
        assert_eq!(old_enough(&[now + 1_000], now), 0);
        assert_eq!(old_enough(&[now + 3_600_000], now), 1);
    }

    const BEGUN: u64 = 1_000_000_000;

    /// An in-memory ledger with a settable time, from which jobs expire as on the leader.
    struct Kept {
        store: MemoryStore,
        now: u64,
        /// Number of the next job.
        next: u128,
    }

    impl Kept {
        fn new() -> Self {
            Self::under(KNOWN_TO_ALL)
        }

        fn under(rules: u32) -> Self {
            let mut kept = Self {
                store: MemoryStore::default(),
                now: BEGUN,
                next: 0,
            };
            kept.run(first_commands().take(rules as usize).collect());
            kept
        }

        fn view(&self) -> View<&MemoryStore> {
            View::new(&self.store)
        }

        fn bytes(&self) -> u64 {
            self.view().counters().unwrap().finished_bytes
        }

        fn run(&mut self, commands: Vec<Command>) -> Vec<Reply> {
            let mut tx = Transaction::begin(&self.store).unwrap();
            let batch = Batch {
                time_ms: self.now,
                stopwatch: None,
                eligible: BTreeSet::new(),
                queue: None,
                commands,
            };
            let applied = tx.apply(batch).unwrap();
            let writes = tx.finish().unwrap();
            self.store.commit(writes);
            applied.replies
        }

        /// Adds a job that finishes immediately.
        fn job(&mut self, retention_s: u64, size: usize) -> JobId {
            self.job_for(retention_s, size, None)
        }

        /// Adds a job that finishes immediately and has an undelivered callback.
        fn undelivered(&mut self, retention_s: u64, size: usize) -> JobId {
            let callback = Callback {
                url: "https://host/".to_owned(),
                ..Callback::default()
            };
            self.job_for(retention_s, size, Some(callback))
        }

        fn job_for(&mut self, retention_s: u64, size: usize, callback: Option<Callback>) -> JobId {
            let id = JobId::from_slice(&self.next.to_be_bytes()).unwrap();
            self.next += 1;
            let spec = JobSpec {
                language: "c".to_owned(),
                stdin: vec![0; size].into(),
                retention_ms: retention_s * 1_000,
                callback,
                ..JobSpec::default()
            };
            let key = None;
            self.run(vec![
                Command::Submit { id, spec, key },
                Command::Cancel { job: id },
            ]);
            id
        }

        fn has(&self, job: JobId) -> bool {
            self.view().job(job).unwrap().is_some()
        }

        fn expire(&mut self, keep_bytes: u64) {
            while let Some(command) = over_time(&self.view(), self.now).unwrap() {
                self.remove(command);
            }
            while let Some(command) = over_size(&self.view(), keep_bytes, self.now).unwrap() {
                // Only the ledger finds out that the remaining jobs are too young.
                if self.run(vec![command]) == [Reply::Expired { jobs: 0 }] {
                    break;
                }
            }
        }

        fn remove(&mut self, command: Command) {
            let replies = self.run(vec![command]);
            let removed = matches!(replies[..], [Reply::Expired { jobs: 1.. }]);
            assert!(removed, "proposed in vain: {replies:?}");
        }
    }

    #[test]
    fn short_retention_does_not_block_size_limit() {
        let mut kept = Kept::new();
        let big: Vec<_> = (0..10).map(|_| kept.job(30 * 86_400, 100_000)).collect();
        // At any time, a job that has just finished is first in the order of expiry.
        for _ in 0..60 {
            kept.now += 1_000;
            kept.job(0, 10);
            kept.expire(500_000);
        }
        assert!(kept.bytes() <= 500_000, "{}", kept.bytes());
        let left: Vec<_> = big.iter().map(|job| kept.has(*job)).collect();
        assert_eq!(
            left,
            [[false; 6].as_slice(), &[true; 4]].concat(),
            "the oldest go"
        );
    }

    #[test]
    fn long_retention_does_not_evict_other_jobs() {
        let mut kept = Kept::new();
        let hoard: Vec<_> = (0..10).map(|_| kept.job(30 * 86_400, 10_000)).collect();
        kept.now += 1_000;
        let others: Vec<_> = (0..3).map(|_| kept.job(3_600, 10_000)).collect();
        kept.now += 60_000;
        kept.expire(70_000);
        assert!(others.iter().all(|job| kept.has(*job)));
        assert_eq!(hoard.iter().filter(|job| kept.has(**job)).count(), 3);
        // Jobs whose retention period is over are removed even if there is room.
        kept.now += 3_600_000;
        kept.expire(u64::MAX);
        assert!(!others.iter().any(|job| kept.has(*job)));
        assert_eq!(hoard.iter().filter(|job| kept.has(**job)).count(), 3);
    }

    #[test]
    fn jobs_of_older_version_are_counted_without_excess() {
        let mut kept = Kept::under(RULES_HEALTH);
        for _ in 0..1_100 {
            kept.job(3_600, 1);
        }
        kept.run(vec![Command::Begin {
            rules: RULES_ATTEMPTS,
        }]);
        for _ in 0..2 {
            let command = over_size(&kept.view(), u64::MAX, kept.now).unwrap();
            kept.run(vec![command.unwrap()]);
        }
        assert_eq!(over_size(&kept.view(), u64::MAX, kept.now).unwrap(), None);

        for (passed_ms, jobs) in [(29_999, 0), (1, 500)] {
            kept.now += passed_ms;
            let command = over_size(&kept.view(), 0, kept.now).unwrap();
            assert_eq!(kept.run(vec![command.unwrap()]), [Reply::Expired { jobs }]);
        }
    }

    #[test]
    fn young_jobs_stay_despite_size_limit() {
        let mut kept = Kept::new();
        let old = kept.job(3_600, 1_000);
        kept.now += 10_000;
        let young = kept.job(3_600, 1_000);
        kept.now += 20_000;
        kept.expire(0);
        assert!(!kept.has(old));
        assert!(kept.has(young));
        kept.now += 9_999;
        kept.expire(0);
        assert!(kept.has(young));
        kept.now += 1;
        kept.expire(0);
        assert!(!kept.has(young));
    }

    #[test]
    fn undelivered_jobs_are_removed_last() {
        let mut kept = Kept::new();
        let first = kept.undelivered(86_400, 10);
        kept.now += 1_000;
        let others: Vec<_> = (0..9).map(|_| kept.job(86_400, 10_000)).collect();
        kept.now += 60_000;
        // This job is the oldest, and undelivered jobs hold less than half of the limit.
        kept.expire(60_000);
        assert!(kept.has(first));
        let left = others.iter().filter(|job| kept.has(**job)).count();
        assert!((1..9).contains(&left), "{left}");
        kept.expire(5_000);
        assert!(kept.has(first));
        assert!(!others.iter().any(|job| kept.has(*job)));
        // It is removed once no other job is left.
        kept.expire(1_000);
        assert!(!kept.has(first));
    }

    #[test]
    fn undelivered_jobs_keep_at_most_half() {
        let mut kept = Kept::new();
        let waiting: Vec<_> = (0..20).map(|_| kept.undelivered(86_400, 10_000)).collect();
        kept.now += 1_000;
        let others: Vec<_> = (0..20).map(|_| kept.job(86_400, 10_000)).collect();
        kept.now += 60_000;
        kept.expire(120_000);
        let left = |jobs: &[JobId]| jobs.iter().filter(|job| kept.has(**job)).count();
        assert_eq!((left(&waiting), left(&others)), (5, 5));
        assert!(
            kept.has(waiting[19]) && kept.has(others[19]),
            "the oldest go"
        );
    }

    #[test]
    fn young_jobs_stay_in_every_order() {
        let mut kept = Kept::new();
        let old = kept.undelivered(86_400, 1_000);
        kept.now += 60_000;
        let young = [kept.job(86_400, 1_000), kept.undelivered(86_400, 1_000)];
        kept.expire(0);
        assert!(!kept.has(old), "there is nothing else that may go");
        assert!(young.iter().all(|job| kept.has(*job)));
        // The same holds if another job was stamped by a clock that is ahead.
        kept.now += 3_600_000;
        let ahead = kept.undelivered(86_400, 1_000);
        kept.now -= 3_600_000;
        kept.expire(0);
        assert!(young.iter().all(|job| kept.has(*job)), "still young");
        assert!(kept.has(ahead), "behind a young one");
        kept.now += 30_000;
        kept.expire(0);
        assert!(!young.iter().any(|job| kept.has(*job)));
        assert!(kept.has(ahead), "young by its own stamp");
        kept.now += 3_600_000;
        kept.expire(0);
        assert!(!kept.has(ahead));
    }
}
