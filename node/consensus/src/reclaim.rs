//! Reclaiming: rewrites the files of the ledger and of the log without the data that was removed.
//!
//! A removal only hides a record. Its bytes stay in an old SSTable, in the log entry that brought
//! them, and in the space that sled has not reused. A round builds a snapshot, cleans the ledger,
//! purges the log and renews its database.
//!
//! Routine rounds bound the time for which removed data stays on the disk. On a disk that is short
//! of space, urgent rounds follow each change of the ledger, so that a purge frees space at once.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use quorun_storage::{LedgerStore, LogStore, Urgency, blocking, free_bytes};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::options::Reclaim;
use crate::snapshot_policy::SnapshotTransfers;
use crate::state_machine::Raft;
use crate::status::Progress;
use crate::types::next_index;

/// Interval at which the node checks whether a round is due.
const TICK: Duration = Duration::from_secs(1);
/// Minimum pause after an urgent round. A long round gets a pause of twice its duration.
const PAUSE: Duration = Duration::from_secs(3);
/// Maximum time for building a snapshot, and for purging the log.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
/// Size of the entries that an urgent round leaves in the log, in bytes. A follower that has missed
/// a purge of jobs may have no room for a snapshot.
const URGENT_LOG_KEPT: u64 = 8 << 20;
/// Unused space in the log's database at which an urgent round renews it, in bytes.
const URGENT_LOG_WASTE: u64 = 16 << 20;

/// Task that runs the rounds.
pub(crate) struct Reclaimer {
    pub(crate) settings: Reclaim,
    pub(crate) data_dir: PathBuf,
    pub(crate) raft: Raft,
    pub(crate) progress: watch::Receiver<Progress>,
    pub(crate) transfers: SnapshotTransfers,
    pub(crate) log: LogStore,
    pub(crate) ledger: LedgerStore,
}

impl Reclaimer {
    /// Runs rounds when they are due. Returns when Raft has ended.
    pub(crate) async fn run(mut self) {
        let interval = self.settings.interval;
        let mut routine_at = Instant::now() + interval;
        // Index after the last entry that a complete round of each kind has covered.
        let mut routine_end = 0;
        let mut urgent_end = 0;
        let mut logged = None;

        while self.progress.has_changed().is_ok() {
            sleep(TICK).await;
            let end = self.progress.borrow().applied;
            let began = Instant::now();
            let outcome = if began >= routine_at && end > routine_end {
                routine_at = began + interval;
                let outcome = self.run_routine_round(end).await;
                match outcome {
                    Ok(()) => routine_end = end,
                    Err(_) => routine_at = Instant::now() + interval / 10,
                }
                outcome
            } else if end > urgent_end && self.is_short().await {
                let outcome = self.run_urgent_round(end).await;
                if outcome.is_ok() {
                    urgent_end = end;
                }
                sleep(PAUSE.max(2 * began.elapsed())).await;
                outcome
            } else {
                continue;
            };

            let failure = outcome.err().map(|error| error.to_string());
            if let Some(error) = failure.as_ref().filter(|_| failure != logged) {
                tracing::warn!(%error, "removed data stays on the disk for now");
            }
            logged = failure;
        }
    }

    async fn is_short(&self) -> bool {
        let directory = self.data_dir.clone();
        let free = blocking(move || free_bytes(&directory)).await;
        free.is_ok_and(|free| free.is_ok_and(|free| free < self.settings.min_free))
    }

    /// Erases all that the entries below `end` have removed.
    async fn run_routine_round(&mut self, end: u64) -> io::Result<()> {
        self.wait_for_followers(end).await;
        self.build_snapshot(end).await?;
        // The log goes first, while it has few newer entries to copy.
        let renewed = match self.purge_log(end - 1).await {
            Ok(()) => self.log.renew().await,
            failed => failed,
        };
        self.clean_ledger(Urgency::Routine).await.and(renewed)?;
        tracing::info!(entries = end, "removed data was erased from the disk");
        Ok(())
    }

    /// Gives followers some time to get the entries below `end`, because one that lacks purged entries
    /// needs a whole snapshot. A disk that is short of space ends the wait.
    async fn wait_for_followers(&mut self, end: u64) {
        let deadline = Instant::now() + self.settings.interval / 6;
        let has_all = |now: &Progress| now.matched.values().all(|matched| *matched >= end);
        while Instant::now() < deadline && !self.is_short().await {
            if timeout(TICK, self.progress.wait_for(has_all)).await.is_ok() {
                return;
            }
        }
    }

    /// Frees the space of what the entries below `end` have removed.
    async fn run_urgent_round(&mut self, end: u64) -> io::Result<()> {
        self.build_snapshot(end).await?;
        let cleaned = self.clean_ledger(Urgency::Urgent).await;

        if let Some(upto) = self.log.surplus(end - 1, URGENT_LOG_KEPT) {
            self.purge_log(upto).await?;
        }
        let log = self.log.clone();
        if blocking(move || log.wasted_bytes()).await?? > URGENT_LOG_WASTE {
            self.log.renew().await?;
        }
        cleaned
    }

    /// Returns when a snapshot covers the entries below `end`.
    async fn build_snapshot(&mut self, end: u64) -> io::Result<()> {
        if let Some(damage) = self.ledger.damage() {
            return Err(io::Error::other(damage));
        }
        let ledger = self.ledger.clone();
        blocking(move || ledger.check_disk()).await??;

        let deadline = Instant::now() + STEP_TIMEOUT;
        while self.progress.borrow().covered < end {
            if Instant::now() > deadline {
                return Err(io::Error::other("no snapshot was built in time"));
            }
            // Raft ignores the request while it builds an earlier snapshot.
            let requested = self.raft.trigger().snapshot().await;
            requested.map_err(io::Error::other)?;
            let _ = timeout(TICK, self.progress.wait_for(|now| now.covered >= end)).await;
        }
        Ok(())
    }

    /// Returns when the log has no entries up to `upto`.
    async fn purge_log(&self, upto: u64) -> io::Result<()> {
        if self.transfers.is_any_running() {
            return Err(io::Error::other(
                "a follower needs the log after its snapshot",
            ));
        }
        let requested = self.raft.trigger().purge_log(upto).await;
        requested.map_err(io::Error::other)?;

        let waiting = self.raft.wait(Some(STEP_TIMEOUT));
        let purged = waiting.metrics(|now| next_index(now.purged.as_ref()) > upto, "purge");
        let purged = purged.await.map(drop);
        purged.map_err(|_| io::Error::other("the log was not purged in time"))
    }

    async fn clean_ledger(&self, urgency: Urgency) -> io::Result<()> {
        let ledger = self.ledger.clone();
        blocking(move || ledger.clean(urgency)).await?
    }
}
