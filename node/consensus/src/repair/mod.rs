//! Repair of a damaged ledger, from its own files or with the copy of another member.
//!
//! The ledger follows from the log, and Raft's promises concern only the log and the vote. A repair
//! touches neither. So the node forgets nothing, and goes on voting and storing entries:
//!
//! 1. From the first damage on, the state machine skips all entries, and the log keeps them. If the
//!    node leads, it proposes nothing.
//! 2. The node fetches a snapshot that is at least as new as its ledger. A member refuses if its own
//!    ledger is damaged, or differs from that of the majority.
//! 3. The node waits until its own log has committed all entries of the snapshot, and compares the
//!    histories of both logs. So the ledger moves neither backwards nor ahead of the log.
//! 4. The state machine verifies and installs the snapshot, and applies the skipped entries after it.
//!
//! Read errors can pass, and can hit all members at once. So each round begins with a check of the
//! node's own files. If they are intact, the state machine only applies the skipped entries.
//!
//! One rename of the manifest replaces the ledger. A crash before it leaves the damage, which the
//! next start finds again. A crash after it leaves an ordinary ledger.
//!
//! A ledger that cannot even be opened takes the same steps, from a stand-in (`start`).

mod start;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use quorun_model::NodeId;
use quorun_proto::v1;
use quorun_storage::{
    LedgerMeta, LedgerSnapshot, LedgerStore, Member, SnapshotReader, blocking, failure, next_index,
    snapshot_directory,
};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_stream::StreamExt as _;
use tonic::Streaming;

pub(crate) use self::start::open_stores;
use crate::handle::Handle;
use crate::history_guard::HistoryGuard;
use crate::metrics::Metrics;
use crate::network::{Peers, chunks};
use crate::state_machine::Raft;
use crate::status::Status;

/// Time limit for each chunk of a copy, and for the log to reach the copy's position.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Free space that a repair leaves to the log, in bytes.
const RESERVE: u64 = 64 << 20;
/// Pause after the first round in which no member had a copy. It doubles with each further one.
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const LONGEST_PAUSE: Duration = Duration::from_secs(15);

/// What the operator can do if a repair fails.
const REMEDY: &str = "it could not be repaired from another member: start one with an intact ledger, salvage this node's data (quorun restore --salvage), or restore a backup";

fn pause(failed_rounds: u32) -> Duration {
    FIRST_PAUSE
        .saturating_mul(2_u32.saturating_pow(failed_rounds))
        .min(LONGEST_PAUSE)
}

fn refused(status: &tonic::Status) -> io::Error {
    io::Error::other(status.message())
}

/// Snapshot that another member has begun to send.
struct Offer {
    meta: LedgerMeta,
    history: Vec<v1::Term>,
    bytes: u64,
    chunks: Streaming<v1::SnapshotChunk>,
}

impl Offer {
    /// Asks a member for a snapshot that covers the entries before `next_index`.
    async fn ask(peers: &Peers, id: NodeId, member: &Member, next_index: u64) -> io::Result<Self> {
        let mut client = peers
            .snapshots(id, &member.peer)
            .map_err(io::Error::other)?;
        let call = async {
            let request = v1::CopyLedgerRequest { next_index };
            let mut chunks = client.copy_ledger(request).await?.into_inner();
            Ok::<_, tonic::Status>((chunks.message().await?, chunks))
        };
        let (first, chunks) = timeout(TIMEOUT, call)
            .await?
            .map_err(|status| refused(&status))?;

        let header = first.and_then(|chunk| chunk.header);
        let header = header.ok_or_else(|| io::Error::other("a snapshot without header"))?;
        Ok(Self {
            meta: LedgerMeta {
                applied: header.last_log_id,
                membership_id: header.last_membership_log_id,
                membership: header.last_membership.unwrap_or_default(),
            },
            history: header.history,
            bytes: header.bytes,
            chunks,
        })
    }
}

/// Task that repairs this node's ledger whenever it is damaged.
pub(crate) struct Repairer {
    pub(crate) id: NodeId,
    pub(crate) raft: Raft,
    pub(crate) guard: HistoryGuard,
    pub(crate) peers: Arc<Peers>,
    pub(crate) status: watch::Receiver<Status>,
    /// Index after the last entry that the state machine has skipped.
    pub(crate) skipped: watch::Receiver<u64>,
    pub(crate) metrics: Arc<Metrics>,
    /// Number of copies that were begun. It names their files.
    pub(crate) copies: u64,
}

impl Repairer {
    /// Runs until consensus ends.
    pub(crate) async fn run(mut self) {
        let metrics = self.metrics.clone();
        let repairs = &metrics.repairs;
        let mut damage = self.guard.ledger.watch_damage();
        while let Some(cause) = failure::wait(&mut damage).await {
            repairs.begin();
            tracing::error!(
                "{cause}; verifying it again, or else repairing it from another member"
            );

            while !self.run_round().await {
                let pause = pause(repairs.failed_rounds());
                repairs.fail_round();
                if repairs.failed_rounds().is_power_of_two() {
                    tracing::error!("{cause}; {REMEDY}");
                }
                sleep(pause).await;
            }

            repairs.complete();
            tracing::warn!("the ledger is repaired; check the disk of this node");
        }
    }

    /// Verifies the ledger's own files, and then asks one member after the other for a copy. Returns
    /// whether the ledger is intact again.
    async fn run_round(&mut self) -> bool {
        if let Err(error) = self.resume().await {
            tracing::warn!(%error, "the ledger is still damaged");
        }

        // Right after the start, Raft has not reported the members yet.
        let _ = timeout(TIMEOUT, self.status.wait_for(|now| now.initialized)).await;
        let status = self.status.borrow().clone();
        let mut members = Vec::from_iter(status.members);
        members.retain(|(id, _)| *id != self.id);
        // The leader has the most to do.
        members.sort_by_key(|(id, _)| Some(*id) == status.leader);

        for (id, member) in members {
            if self.guard.ledger.damage().is_none() {
                break;
            }
            if let Err(error) = self.repair_from(id, &member).await {
                tracing::warn!(target_node = id, %error, "the ledger was not repaired from this member");
            }
        }
        self.guard.ledger.damage().is_none()
    }

    /// Goes on with the ledger's own files, if they are intact.
    async fn resume(&self) -> io::Result<()> {
        let ledger = self.guard.ledger.clone();
        let files = blocking(move || ledger.verify_again()).await??;
        self.mend(move |ledger| ledger.resume(files)).await
    }

    async fn repair_from(&mut self, id: NodeId, member: &Member) -> io::Result<()> {
        let applied = self.guard.ledger.applied();
        let wanted = *applied.borrow();
        let offer = Offer::ask(&self.peers, id, member, wanted).await?;
        let end = next_index(offer.meta.applied.as_ref());

        let room = self.guard.ledger.room().clone();
        let checked = chunks::check_room(&room, offer.bytes.saturating_add(RESERVE)).await;
        checked.map_err(|status| refused(&status))?;

        self.copies += 1;
        let name = format!("{}.repair", self.copies);
        let stem = snapshot_directory(&self.guard.data_dir).join(name);
        let chunks = offer.chunks.timeout(TIMEOUT).map(|chunk| {
            chunk.unwrap_or_else(|_| Err(tonic::Status::deadline_exceeded("the copy has stalled")))
        });
        let received = chunks::receive(stem, &room, Box::pin(chunks), offer.bytes).await;
        let received = received.map_err(|status| refused(&status))?;
        let snapshot = blocking(|| LedgerSnapshot::open_received(received, offer.meta)).await??;

        self.log_reaches(end).await?;
        if let Some(difference) = self.guard.log.history().difference(&offer.history, end) {
            return Err(io::Error::other(format!("its log differs: {difference}")));
        }

        let install = move |ledger: &LedgerStore| {
            if end < *applied.borrow() {
                return Err(io::Error::other("its ledger is behind this one"));
            }
            ledger.repair(&snapshot)
        };
        self.mend(install).await
    }

    /// Has the state machine call `mend` between two entries, and apply those that it has skipped.
    async fn mend(
        &self,
        mend: impl FnOnce(&LedgerStore) -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        let log = self.guard.log.clone();
        let repaired = self
            .raft
            .with_state_machine(|machine| Box::pin(machine.repair(mend, log)));
        repaired.await.map_err(io::Error::other)?
    }

    /// Waits until the entries before `end` are committed and on this node's disk, for as long as the
    /// log advances.
    async fn log_reaches(&mut self, end: u64) -> io::Result<()> {
        let applied = self.guard.ledger.applied();
        while *self.skipped.borrow_and_update() < end && *applied.borrow() < end {
            if !matches!(timeout(TIMEOUT, self.skipped.changed()).await, Ok(Ok(()))) {
                return Err(io::Error::other("this node's log has not reached its copy"));
            }
        }
        Ok(())
    }
}

impl Handle {
    /// Returns the cause while this node's ledger is damaged, followed by the remedy once a repair
    /// has failed. Never waits for the disk.
    #[must_use]
    pub fn damage(&self) -> Option<String> {
        let cause = self.shared.ledger()?.damage()?;
        if self.shared.metrics.repairs.failed_rounds() == 0 {
            return Some(cause);
        }
        Some(format!("{cause}; {REMEDY}"))
    }

    /// Begins a scrub of the ledger. Reading the result to its end finds all [damage](Self::damage)
    /// on the disk.
    ///
    /// # Errors
    /// Returns an error if the ledger is damaged or cannot be read, or on a worker node.
    pub async fn scrub(&self) -> io::Result<SnapshotReader> {
        let ledger = self.shared.ledger().cloned();
        let ledger = ledger.ok_or_else(|| io::Error::other("a worker node has no ledger"))?;
        blocking(move || ledger.scrub()).await?
    }
}
