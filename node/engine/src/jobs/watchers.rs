//! Notifications about jobs on this node.
//!
//! A notification only says that a job has changed. The watcher then reads the ledger, which is
//! authoritative. Notifications may therefore be missed, merged or repeated without harm, and after
//! a snapshot all watchers are simply notified.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Instant;

use quorun_consensus::{Handle, Subscriptions};
use quorun_model::JobId;
use tokio::sync::watch;

/// A job with at least one [`Watch`].
#[derive(Debug, Default)]
struct WatchedJob {
    sender: watch::Sender<Notifications>,
    watch_count: usize,
}

/// Numbers of notifications about a job.
#[derive(Clone, Copy, Debug, Default)]
struct Notifications {
    /// Notifications that the job has changed in some way.
    changes: u64,
    /// Notifications that the job has finished, or may have finished.
    ends: u64,
    /// Time since which this node's ledger shows the job as finished.
    finished: Option<Instant>,
}

impl Notifications {
    const fn note_possible_end(&mut self) {
        self.changes += 1;
        self.ends += 1;
    }
}

/// Watchers of all jobs.
#[derive(Clone, Debug, Default)]
pub struct Watchers {
    jobs: Arc<Mutex<HashMap<JobId, WatchedJob>>>,
    /// Set on a worker node, which gets the events only of jobs that it asks for.
    subscriptions: Arc<OnceLock<Subscriptions>>,
}

impl Watchers {
    /// Makes the consensus deliver the events of watched jobs. Call it before the first watch.
    pub fn subscribe_to(&self, consensus: &Handle) {
        if let Some(subscriptions) = consensus.subscriptions() {
            self.subscriptions.get_or_init(|| subscriptions);
        }
    }

    fn set_subscription(&self, job: JobId, is_watched: bool) {
        if let Some(subscriptions) = self.subscriptions.get() {
            subscriptions.set(job, is_watched);
        }
    }

    /// Starts to watch a job, whether or not it exists yet.
    #[must_use]
    pub fn watch(&self, job: JobId) -> Watch {
        let mut jobs = self.jobs.lock().unwrap_or_else(PoisonError::into_inner);
        let watched = jobs.entry(job).or_default();
        watched.watch_count += 1;
        if watched.watch_count == 1 {
            self.set_subscription(job, true);
        }

        let seen = *watched.sender.borrow();
        Watch {
            job,
            seen,
            receiver: watched.sender.subscribe(),
            watchers: self.clone(),
        }
    }

    /// Notifies the watchers of a job that it has changed.
    pub fn changed(&self, job: JobId) {
        self.notify_watchers(job, |notifications| notifications.changes += 1);
    }

    /// Notifies the watchers of a job that it has finished. `at` is the time at which the ledger
    /// showed it.
    pub fn finished(&self, job: JobId, at: Instant) {
        self.notify_watchers(job, |notifications| {
            notifications.changes += 1;
            notifications.ends += 1;
            notifications.finished = Some(at);
        });
    }

    /// Notifies the watchers of a job that it may have changed or finished.
    pub fn missed(&self, job: JobId) {
        self.notify_watchers(job, Notifications::note_possible_end);
    }

    fn notify_watchers(&self, job: JobId, update: impl FnOnce(&mut Notifications)) {
        let jobs = self.jobs.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(watched) = jobs.get(&job) {
            watched.sender.send_modify(update);
        }
    }

    /// Notifies the watchers of all jobs.
    pub fn all_changed(&self) {
        let jobs = self.jobs.lock().unwrap_or_else(PoisonError::into_inner);
        for watched in jobs.values() {
            watched.sender.send_modify(Notifications::note_possible_end);
        }
    }

    /// Returns the number of watched jobs.
    #[cfg(test)]
    fn len(&self) -> usize {
        self.jobs
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .len()
    }
}

/// Watcher of one job. Dropping it ends the watch.
#[derive(Debug)]
pub struct Watch {
    job: JobId,
    receiver: watch::Receiver<Notifications>,
    /// State at the last call.
    seen: Notifications,
    watchers: Watchers,
}

impl Watch {
    /// Waits until the job has changed since the last call, or since the watch began.
    pub async fn changed(&mut self) {
        let before = self.seen.changes;
        self.wait(|notifications| notifications.changes != before)
            .await;
    }

    /// Waits until the job has finished, or may have finished, since the last call or since the
    /// watch began. Other changes do not wake the caller.
    pub async fn ended(&mut self) {
        let before = self.seen.ends;
        self.wait(|notifications| notifications.ends != before)
            .await;
    }

    async fn wait(&mut self, until: impl FnMut(&Notifications) -> bool) {
        // The sender stays in the map as long as this watch is counted there.
        if let Ok(notifications) = self.receiver.wait_for(until).await {
            self.seen = *notifications;
        }
    }

    /// Returns the time since which the ledger shows the job as finished, if it was notified.
    pub fn finished(&self) -> Option<Instant> {
        self.receiver.borrow().finished
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let jobs = self.watchers.jobs.lock();
        let mut jobs = jobs.unwrap_or_else(PoisonError::into_inner);
        if let Some(watched) = jobs.get_mut(&self.job) {
            watched.watch_count -= 1;
            if watched.watch_count == 0 {
                jobs.remove(&self.job);
                self.watchers.set_subscription(self.job, false);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn waiting_for_the_end_ignores_other_changes() {
        let watchers = Watchers::default();
        let job = JobId::new(uuid::Uuid::now_v7());
        let mut watch = watchers.watch(job);
        watchers.changed(job);
        assert!(watch.ended().now_or_never().is_none());
        watchers.finished(job, Instant::now());
        watch.ended().await;
        assert!(watch.ended().now_or_never().is_none());
        assert!(
            watch.changed().now_or_never().is_none(),
            "it was told already"
        );
        watchers.all_changed();
        watch.ended().await;
    }

    #[tokio::test]
    async fn watch_sees_earlier_changes_and_cleans_up() {
        let watchers = Watchers::default();
        let job = JobId::new(uuid::Uuid::now_v7());
        let mut first = watchers.watch(job);
        let second = watchers.watch(job);
        watchers.changed(job);
        first.changed().await;
        watchers.all_changed();
        first.changed().await;
        assert_eq!(watchers.len(), 1);
        drop(first);
        drop(second);
        assert_eq!(watchers.len(), 0);
        watchers.changed(job);
    }
}
