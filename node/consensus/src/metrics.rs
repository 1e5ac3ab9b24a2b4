//! Measurements of consensus on this node: the phases of a proposal and the contents of the ledger.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use quorun_ledger::{Counters, StoreError};
use quorun_metrics::{Histogram, Pace};
use quorun_storage::{LedgerStore, Room};
use tokio::sync::watch;

use crate::clock::{ClockReport, Clocks};

/// Measurements of a node since its start.
#[derive(Debug)]
pub struct Metrics {
    /// Time from calling the leader until its reply arrives. It includes the leader's own
    /// processing.
    pub forward: Histogram,
    /// Time of one read of a worker node from a member's ledger.
    pub read: Histogram,
    /// Commands per batch that this node wrote to its log as the leader.
    pub batch_commands: Histogram,
    /// Bytes per such batch.
    pub batch_bytes: Histogram,
    /// Time from passing such a batch to Raft until it is committed.
    pub commit: Histogram,
    /// Time from the commit until the batch is applied and its replies are available.
    pub reply: Histogram,
    /// Time of one write to the log, including the sync of the write-ahead file.
    pub append: Arc<Histogram>,
    /// Pace of the same writes.
    pub syncs: Pace,
    /// Number of appends and heartbeats that have arrived from leaders.
    pub appends_received: AtomicU64,
    /// Time to apply one group of entries.
    pub apply: Histogram,
    /// Entries per such group.
    pub apply_entries: Histogram,
    /// Contents of the ledger.
    pub figures: Figures,
    /// Repairs of the ledger.
    pub repairs: Repairs,
    pub(crate) clocks: Arc<Clocks>,
    /// Room on the disks of the log and of the ledger.
    pub(crate) rooms: Vec<Room>,
}

impl Metrics {
    /// Creates empty measurements. `append` belongs to the log and may already hold values.
    pub(crate) fn new(append: Arc<Histogram>, clocks: Arc<Clocks>) -> Self {
        Self {
            forward: Histogram::of_times(),
            read: Histogram::of_times(),
            batch_commands: Histogram::of_amounts(),
            batch_bytes: Histogram::of_amounts(),
            commit: Histogram::of_times(),
            reply: Histogram::of_times(),
            append,
            syncs: Pace::default(),
            appends_received: AtomicU64::new(0),
            apply: Histogram::of_times(),
            apply_entries: Histogram::of_amounts(),
            figures: Figures::default(),
            repairs: Repairs::default(),
            clocks,
            rooms: Vec::new(),
        }
    }

    /// Returns what the disk lacks and how much is needed, while the log, the ledger or a snapshot
    /// waits for room. Never waits for the disk.
    #[must_use]
    pub fn shortage(&self) -> Option<String> {
        self.rooms.iter().find_map(Room::shortage)
    }

    /// Returns the clock state.
    #[must_use]
    pub fn clocks(&self) -> ClockReport {
        self.clocks.report()
    }

    /// Updates the ledger's counters and time from the local ledger.
    pub(crate) fn follow(&self, ledger: &LedgerStore) -> Result<(), StoreError> {
        self.show(&ledger.view().counters()?);
        Ok(())
    }

    /// Updates the ledger's counters and time.
    pub(crate) fn show(&self, counters: &Counters) {
        self.clocks.follow(counters);
        self.figures.follow(counters);
    }
}

/// Repairs of a damaged ledger on this node.
#[derive(Debug, Default)]
pub struct Repairs {
    completed: AtomicU64,
    is_under_way: AtomicBool,
    failed_rounds: AtomicU32,
}

impl Repairs {
    /// Returns the number of completed repairs.
    #[must_use]
    pub fn completed(&self) -> u64 {
        self.completed.load(Ordering::Acquire)
    }

    /// Returns whether the ledger is damaged, or has not caught up with the log since.
    pub(crate) fn is_under_way(&self) -> bool {
        self.is_under_way.load(Ordering::Acquire)
    }

    /// Returns how often the current repair has asked all members in vain.
    pub(crate) fn failed_rounds(&self) -> u32 {
        self.failed_rounds.load(Ordering::Acquire)
    }

    pub(crate) fn begin(&self) {
        self.is_under_way.store(true, Ordering::Release);
    }

    pub(crate) fn fail_round(&self) {
        self.failed_rounds.fetch_add(1, Ordering::AcqRel);
    }

    pub(crate) fn complete(&self) {
        self.completed.fetch_add(1, Ordering::AcqRel);
        self.failed_rounds.store(0, Ordering::Release);
        self.is_under_way.store(false, Ordering::Release);
    }
}

/// Counters of the local ledger, which can be read without accessing the ledger. Each value is
/// correct by itself, but two values may come from before and after the same entry.
#[derive(Debug, Default)]
pub struct Figures {
    time_ms: AtomicU64,
    queued: AtomicU64,
    queued_bytes: AtomicU64,
    running: AtomicU64,
    finished: AtomicU64,
    finished_bytes: AtomicU64,
    session_bytes: AtomicU64,
    fenced: AtomicU64,
    pub(crate) rules: watch::Sender<u32>,
}

impl Figures {
    /// Returns whether the ledger has not applied any batch.
    pub(crate) fn is_new(&self) -> bool {
        self.time_ms.load(Ordering::Relaxed) == 0
    }

    /// Returns the number of queued jobs.
    #[must_use]
    pub fn queued(&self) -> u64 {
        self.queued.load(Ordering::Relaxed)
    }

    /// Returns the stored size of the queued jobs in bytes.
    #[must_use]
    pub fn queued_bytes(&self) -> u64 {
        self.queued_bytes.load(Ordering::Relaxed)
    }

    /// Returns the number of jobs with a current attempt.
    #[must_use]
    pub fn running(&self) -> u64 {
        self.running.load(Ordering::Relaxed)
    }

    /// Returns the number of finished jobs.
    #[must_use]
    pub fn finished(&self) -> u64 {
        self.finished.load(Ordering::Relaxed)
    }

    /// Returns the stored size of the finished jobs in bytes.
    #[must_use]
    pub fn finished_bytes(&self) -> u64 {
        self.finished_bytes.load(Ordering::Relaxed)
    }

    /// Returns the stored size of the last runs of sessions in bytes.
    #[must_use]
    pub fn session_bytes(&self) -> u64 {
        self.session_bytes.load(Ordering::Relaxed)
    }

    /// Returns the number of reports that were rejected because their attempt was no longer
    /// current.
    #[must_use]
    pub fn fenced(&self) -> u64 {
        self.fenced.load(Ordering::Relaxed)
    }

    fn follow(&self, now: &Counters) {
        for (figure, value) in [
            (&self.time_ms, now.time_ms),
            (&self.queued, now.queued),
            (&self.queued_bytes, now.queued_bytes),
            (&self.running, now.running),
            (&self.finished, now.finished),
            (&self.finished_bytes, now.finished_bytes),
            (&self.session_bytes, now.session_bytes),
            (&self.fenced, now.fenced),
        ] {
            figure.store(value, Ordering::Relaxed);
        }
        self.rules
            .send_if_modified(|rules| std::mem::replace(rules, now.rules) != now.rules);
    }
}
