//! The ledger of a node, stored as a log-structured merge tree (LSM tree).
//!
//! Recent changes are in memory, the rest is in sorted files. Each group of committed log entries
//! is applied as one transaction, which does not wait for the disk: after a crash, the Raft log is
//! applied again from the position at which the sorted files end.
//!
//! Two values are kept in memory for the next transaction: [`TombstoneCache`], the key ranges that hold
//! only tombstones, and [`CachedState`], the counters and nodes as of the last transaction.
//!
//! # Layers
//!
//! The memtable holds all changes since the newest SSTable. When it has become large, and whenever
//! a snapshot is built, it is written as an SSTable and an empty memtable takes its place.
//! [`compaction`] merges SSTables in the background. So the cost of a job, of a snapshot and of a
//! start does not grow with the number of jobs, and removed records give their space back.
//! [`cleaning`] removes the rest of them on request.
//! [`layers`] presents all layers as one; the [`manifest`] lists the SSTables in use.
//!
//! # Opening
//!
//! The SSTables are opened, and openraft applies the log entries after them before it does anything
//! else. A clean shutdown writes the memtable as an SSTable, so there is nothing to apply again.
//! SSTables that are damaged, or that end before the log begins, cannot be rebuilt locally. They
//! need the snapshot of another node, as does [`damage`] that is found later.

mod apply;
mod cleaning;
mod commit;
mod compaction;
mod damage;
mod flush;
mod frames;
mod layers;
mod manifest;
mod memtable;
mod meta;
mod open;
mod read;
mod rewrite;
pub(crate) mod salvage;
mod snapshot;
mod sstable;
mod state_hashes;
mod tier;
mod value_chunks;
mod verify;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::{Mutex, RwLock};
use quorun_ledger::{CachedState, StateHash, TombstoneCache, View};
use quorun_model::NodeId;
use quorun_proto::v1;
use tokio::sync::{Notify, watch};

pub use self::apply::Group;
pub use self::cleaning::Urgency;
pub use self::damage::VerifiedFiles;
use self::flush::FlushReason;
pub use self::frames::is_damage;
use self::layers::{Layers, SsTables};
use self::manifest::Manifest;
pub use self::meta::LedgerMeta;
pub(crate) use self::snapshot::backup;
pub use self::snapshot::backup::{Backup, Origin};
pub use self::snapshot::{
    LedgerSnapshot, Received, SnapshotReader, directory as snapshot_directory,
};
pub use self::sstable::oldest_ledger_read;
use self::state_hashes::StateHashes;
pub use self::state_hashes::ends_group;
use crate::cluster::Member;
use crate::entry::LogId;
use crate::failure;
use crate::room::Room;

/// Bytes written to the ledger or to the log since the newest snapshot at which the next one is due.
/// A snapshot allows the log to be purged.
const SNAPSHOT_BYTES: u64 = 64 << 20;

/// The ledger's records as applied by this node. Cheap to clone. Reads may block for a moment.
///
/// The store has the following invariants:
///
/// - Entries are applied only when this node's own log has them on disk. So the ledger is never
///   ahead of the log, except right after a snapshot was installed.
/// - Entries are purged from the log only when the SSTables cover them.
#[derive(Clone, Debug)]
pub struct LedgerStore {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    data_dir: PathBuf,
    room: Room,
    current: RwLock<Current>,
    /// The manifest as it is on disk. Locked while the manifest and the layers change together.
    manifest: Mutex<Manifest>,
    /// Held while the memtable is written as an SSTable, or a snapshot is installed.
    flushing: Mutex<()>,
    /// Held during compaction and cleaning.
    compactions: Mutex<()>,
    /// Held during cleaning that is urgent, so that a second one does not interrupt it.
    urgent_cleaning: Mutex<()>,
    /// `true` while a compaction thread is running.
    compacting: AtomicBool,
    /// Tells the compaction thread to check once more before it ends.
    compact_again: AtomicBool,
    /// Number of threads that wait for `compactions`, and to which its holder gives way.
    urgent: AtomicU64,
    /// Size at which a rewrite begins another SSTable, in bytes.
    table_bytes: AtomicU64,
    /// Index after the last entry covered by the SSTables, according to the manifest on disk.
    covered: watch::Sender<u64>,
    /// Number of the next SSTable.
    next_number: AtomicU64,
    emptied: Mutex<TombstoneCache>,
    /// State cached by the last transaction for the next one.
    heads: Mutex<Option<CachedState>>,
    /// Index after the last applied entry.
    applied: watch::Sender<u64>,
    /// Notified when [`SNAPSHOT_BYTES`] bytes were written since the newest snapshot.
    snapshot_due: Notify,
    /// Notified when the memtable has become large.
    full: Notify,
    /// First failure outside of the application of entries.
    failure: watch::Sender<Option<String>>,
    /// First damage that was found in the files in use.
    damage: watch::Sender<Option<String>>,
}

/// Number of chunks of each split record that a transaction has read. Records that are stored whole
/// are not listed.
type ChunkCounts = BTreeMap<Vec<u8>, u32>;

#[derive(Debug)]
struct Current {
    /// `None` once the store is closed.
    layers: Option<Layers>,
    /// `true` if the SSTables could not be opened, so that the layers lack their records.
    is_stand_in: bool,
    meta: LedgerMeta,
    hash: StateHash,
    states: StateHashes,
    written: Written,
}

/// Amount written since the newest snapshot.
#[derive(Clone, Copy, Debug, Default)]
struct Written {
    ledger_bytes: u64,
    /// Size of the applied entries. Some change nothing, such as refused submissions.
    log_bytes: u64,
    /// `true` once `snapshot_due` was notified.
    notified: bool,
}

impl Written {
    fn bytes(&self) -> u64 {
        self.ledger_bytes.max(self.log_bytes)
    }
}

impl LedgerStore {
    /// Returns a read-only view of the ledger.
    #[must_use]
    pub fn view(&self) -> View<Self> {
        View::new(self.clone())
    }

    /// Returns the id of the last applied entry and the state hash after it.
    pub fn state(&self) -> (Option<LogId>, StateHash) {
        let current = self.inner.current.read();
        (current.meta.applied, current.hash)
    }

    /// Returns state hashes that other nodes may know as well, by the index of the last applied
    /// entry.
    pub fn shared_states(&self) -> Vec<(u64, StateHash)> {
        self.inner.current.read().states.shared()
    }

    /// Returns the state hash after the entry at `index`, if it is still known.
    pub fn state_at(&self, index: u64) -> Option<StateHash> {
        self.inner.current.read().states.at(index)
    }

    /// Returns a receiver of the index after the last applied entry.
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.inner.applied.subscribe()
    }

    /// Returns the members of the cluster as of the last applied entry.
    pub fn members(&self) -> BTreeMap<NodeId, Member> {
        let members = self.meta().membership.members.into_iter();
        let member = |v1::Member { id, peer, http }| (id, Member { peer, http });
        members.map(member).collect()
    }

    /// Returns the position of the last applied entry, and the membership there.
    pub fn meta(&self) -> LedgerMeta {
        self.inner.current.read().meta.clone()
    }

    /// Returns a receiver of the first failure outside of the application of entries. After such a
    /// failure the ledger can no longer be maintained.
    pub fn failure(&self) -> watch::Receiver<Option<String>> {
        self.inner.failure.subscribe()
    }

    /// Returns the room on the ledger's disk.
    #[must_use]
    pub fn room(&self) -> &Room {
        &self.inner.room
    }

    /// Returns a receiver of the index after the last entry that the SSTables cover. The log may
    /// purge the entries below it.
    pub(crate) fn covered(&self) -> watch::Receiver<u64> {
        self.inner.covered.subscribe()
    }

    fn failed(&self, what: String) {
        failure::report(&self.inner.failure, || what);
    }

    /// Waits until [`SNAPSHOT_BYTES`] bytes were written since the newest snapshot, so that the
    /// next one is due.
    pub async fn snapshot_due(&self) {
        self.inner.snapshot_due.notified().await;
    }

    /// Returns the number of bytes written since the newest snapshot as a multiple of
    /// [`SNAPSHOT_BYTES`].
    pub fn changed(&self) -> u64 {
        self.inner.current.read().written.bytes() / SNAPSHOT_BYTES
    }

    fn tables(&self) -> io::Result<SsTables> {
        self.layers_of(|layers| layers.tables.clone())
            .ok_or_else(closed)
    }

    fn is_closed(&self) -> bool {
        self.inner.current.read().layers.is_none()
    }

    fn next_number(&self) -> u64 {
        self.inner.next_number.fetch_add(1, Ordering::AcqRel)
    }

    /// Writes the memtable as an SSTable and closes the ledger. Later reads fail.
    pub fn close(&self) {
        self.inner.room.stop_waiting();
        // An SSTable or a snapshot in progress may take long. It is aborted below, and the next
        // start applies the log again.
        let idle = self.inner.flushing.try_lock();
        if idle.is_some()
            && self.damage().is_none()
            && self.layers_of(|layers| layers.frozen.is_none()) == Some(true)
            && let Err(error) = self.flush_locked(FlushReason::End)
        {
            tracing::warn!(%error, "the log is applied again at the next start");
        }
        drop(idle);
        self.abandon();
    }

    /// Closes the ledger as a crash would. Later reads fail.
    pub fn abandon(&self) {
        let layers = self.inner.current.write().layers.take();
        drop(layers);
        self.inner.room.stop_waiting();
        self.inner.full.notify_one();
        // Work in progress fails at its next step. Once it has released the locks, it holds no
        // files open either.
        let _ended = (self.inner.flushing.lock(), self.inner.compactions.lock());
    }

    /// Calls `read_layers` with the layers. Returns `None` if the ledger is closed.
    fn layers_of<T>(&self, read_layers: impl FnOnce(&Layers) -> T) -> Option<T> {
        self.inner.current.read().layers.as_ref().map(read_layers)
    }

    /// Returns whether entries are being applied at this moment. A read would have to wait for
    /// them.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        self.inner.current.is_locked_exclusive()
    }
}

/// Removes a file that is no longer needed. If this fails, the next start removes it.
fn remove(path: &Path) {
    if let Err(error) = std::fs::remove_file(path) {
        tracing::warn!(%error, path = %path.display(), "what is no longer needed stays until the next start");
    }
}

/// Gives the calling thread the lowest priority. Only for threads whose work can wait.
fn lower_priority() {
    // `None` stands for process 0, which means the calling thread on Linux.
    if let Err(error) = rustix::process::setpriority_process(None, 19) {
        tracing::debug!(%error, "the priority of a thread stays as it is");
    }
}

fn closed() -> io::Error {
    io::Error::other("the ledger is closed")
}

#[cfg(test)]
mod tests;
