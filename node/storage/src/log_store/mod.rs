//! The Raft log and the vote, stored in sled.
//!
//! An append does not touch the disk. It adds the entries to the *tail*, the newest part of the log
//! in memory, where they can be read at once. Then it hands them to the [`writer`], a single thread
//! that processes appends, votes, truncations and purges in their order.
//!
//! The writer takes all waiting operations, writes them to a [write-ahead file](ahead), syncs it
//! and acknowledges them. So one sync serves everything that arrived during the one before it.
//! sled follows [behind]: it gets the same changes later and in larger pieces, packed into
//! [`record`]s. The next start repeats those that it lacks, and compares the result with the
//! [`watermark`].
//!
//! sled never gives space back, and keeps removed values until it reuses their place. Both end with
//! a [renewal](LogStore::renew), which moves the log into a new database.
//!
//! sled cannot continue after a failed write. If it has lacked room, the writer closes it, waits for
//! room, and opens the log as a start after a crash does.

mod ahead;
mod behind;
mod change;
mod disk;
mod memory;
mod open;
mod record;
mod storage;
mod watermark;
mod writer;

use std::ops::RangeBounds;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;
use std::{io, thread};

use parking_lot::{Mutex, RwLock};
use quorun_metrics::{Histogram, Pace};
use quorun_model::NodeId;
use tokio::sync::{oneshot, watch};

use self::change::{Append, Change, Purge, Truncate};
use self::disk::Disk;
use self::memory::{Inner, entry_size};
use self::open::Opened;
use self::record::Extent;
pub use self::writer::Done;
use self::writer::{Op, Writer, WriterQueue};
use crate::blocking::blocking;
use crate::cluster::ClusterId;
use crate::entry::{Entry, LogId, Vote, next_index};
use crate::error::Error;
use crate::history::History;
use crate::room::{Room, is_full};
use crate::{failure, files};

/// Approximate size at which a read for replication should end, in bytes.
pub const READ_LIMIT: usize = 1 << 20;

/// Data directory of a node, and the node to which it belongs.
#[derive(Clone, Debug)]
pub struct Location {
    /// Data directory.
    pub data_dir: PathBuf,
    /// Cluster of the node.
    pub cluster: ClusterId,
    /// Id of the node.
    pub node: NodeId,
}

impl Location {
    fn log(&self) -> PathBuf {
        self.data_dir.join("log")
    }

    fn watermark(&self) -> PathBuf {
        self.data_dir.join("log.watermark")
    }
}

/// The log of a node. Cheap to clone.
///
/// The log has the following invariants:
///
/// - It holds contiguous entries from the one after `purged` to `last`.
/// - The tail ends with `last` and holds at least all entries that are not in sled yet.
/// - Everything that was acknowledged is on disk in a write-ahead file or in sled.
#[derive(Clone, Debug)]
pub struct LogStore {
    shared: Arc<Shared>,
    ops: WriterQueue,
    writer: Arc<Mutex<Option<thread::JoinHandle<()>>>>,
    /// Index after the last entry that may be purged. `None` if there is no limit.
    covered: Option<watch::Receiver<u64>>,
}

/// Range of the Raft log, which the ledger must fit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogRange {
    /// Id of the last purged entry.
    pub purged: Option<LogId>,
    /// Id of the last entry. If the log is empty, this is the last purged one.
    pub last: Option<LogId>,
    /// `true` if the log has ever saved a vote. No entry is applied before the first vote.
    pub voted: bool,
}

#[derive(Debug)]
struct Shared {
    /// Directory of the database and of the write-ahead files.
    directory: PathBuf,
    room: Room,
    /// `None` once the log is closed. The writer holds the lock while it replaces the database.
    disk: RwLock<Option<Disk>>,
    inner: Mutex<Inner>,
    /// Index after the last entry that is on disk.
    durable: watch::Sender<u64>,
    /// Durations of the writes, including the syncs.
    appends: Arc<Histogram>,
    /// Pace of the same writes.
    pace: Pace,
    /// Reason for which the writer has stopped writing.
    failure: watch::Sender<Option<String>>,
}

impl LogStore {
    /// Opens the log, or creates it in an empty directory. Checks that it holds everything that it has
    /// acknowledged.
    pub fn open(location: &Location) -> Result<Self, Error> {
        let Opened {
            disk,
            ahead,
            watermark,
            behind,
            inner,
        } = open::open(location)?;
        // The writer leaves it when it opens the log again, because a renewal may be writing it.
        disk::remove_draft(&location.log())
            .map_err(|error| Error::of_io("remove an unfinished renewal of the log", &error))?;
        tracing::info!(
            node = location.node,
            last = next_index(inner.last.as_ref()),
            purged = next_index(inner.purged.as_ref()),
            records = inner.records.len(),
            "log opened"
        );

        let shared = Arc::new(Shared {
            directory: location.log(),
            room: Room::of(&location.log()),
            disk: RwLock::new(Some(disk)),
            durable: watch::Sender::new(next_index(inner.last.as_ref())),
            inner: Mutex::new(inner),
            appends: Arc::new(Histogram::of_times()),
            pace: Pace::default(),
            failure: watch::Sender::new(None),
        });
        let writer = Writer::new(location.clone(), shared.clone(), ahead, watermark, behind);
        #[cfg(feature = "simulation")]
        if crate::simulation::active() {
            return Ok(Self {
                shared,
                ops: writer.simulate(location.data_dir.clone()),
                writer: Arc::default(),
                covered: None,
            });
        }

        let (ops, waiting) = WriterQueue::new();
        let writer = thread::Builder::new()
            .name(format!("log-writer-{}", location.node))
            .spawn({
                let shared = shared.clone();
                move || {
                    // sled panics on some kinds of damage. Report it, so that nobody waits forever.
                    if catch_unwind(AssertUnwindSafe(|| writer.run(&waiting))).is_err() {
                        shared.fail(&io::Error::other("its writer has panicked"));
                    }
                }
            })
            .map_err(|error| Error::Failed(format!("start the log's writer: {error}")))?;
        Ok(Self {
            shared,
            ops,
            writer: Arc::new(Mutex::new(Some(writer))),
            covered: None,
        })
    }

    /// Lets only entries be purged whose effects are on disk outside of the log: those below the
    /// index in `covered`.
    pub(crate) fn keep_until(&mut self, covered: watch::Receiver<u64>) {
        self.covered = Some(covered);
    }

    /// Returns the range of the entries in the log.
    pub fn range(&self) -> LogRange {
        let inner = self.shared.inner.lock();
        LogRange {
            purged: inner.purged,
            last: inner.last,
            voted: inner.vote.is_some(),
        }
    }

    /// Returns the index up to which the log must be purged to hold at most `bytes` bytes up to the
    /// entry `upto`. Returns `None` if nothing has to be purged.
    pub fn surplus(&self, upto: u64, bytes: u64) -> Option<u64> {
        self.shared.inner.lock().surplus(upto, bytes)
    }

    /// Returns the history of the log, which includes the terms of purged entries.
    pub fn history(&self) -> History {
        self.shared.inner.lock().history.clone()
    }

    /// Returns the vote that this node has durably saved.
    pub fn vote(&self) -> Option<Vote> {
        self.shared.inner.lock().vote
    }

    /// Returns the latest term for which this node has durably saved a vote; 0 before the first
    /// vote.
    pub fn voted_term(&self) -> u64 {
        self.vote().map_or(0, |vote| vote.term)
    }

    /// Returns the id of the last entry that is known to be committed.
    pub fn committed(&self) -> Option<LogId> {
        self.shared.inner.lock().committed
    }

    /// Returns the latest term that this node has heard of. Everything that it knows to be
    /// committed was committed by leaders up to this term.
    pub fn latest_term(&self) -> u64 {
        self.shared.inner.lock().latest_term
    }

    /// Returns a receiver of the index after the last entry that is on disk.
    pub fn durable(&self) -> watch::Receiver<u64> {
        self.shared.durable.subscribe()
    }

    /// Returns the durations of the writes, including the syncs.
    pub fn appends(&self) -> Arc<Histogram> {
        self.shared.appends.clone()
    }

    /// Returns the pace of the writes, which includes one that has not ended.
    pub fn pace(&self) -> Pace {
        self.shared.pace.clone()
    }

    /// Returns the room on the log's disk.
    pub fn room(&self) -> &Room {
        &self.shared.room
    }

    /// Returns a receiver of the reason for which the log can no longer be written.
    pub fn failure(&self) -> watch::Receiver<Option<String>> {
        self.shared.failure.subscribe()
    }

    /// Stops the writer after all pending operations, and closes the database.
    pub fn close(&self) {
        self.shared.room.stop_waiting();
        // The writer may have ended already.
        let _ = self.ops.send(Op::Close);
        if let Some(writer) = self.writer.lock().take()
            && writer.join().is_err()
        {
            tracing::error!("the log's writer has panicked");
        }
        self.shared.disk.write().take();
    }

    /// Returns how much more space sled's file takes than the entries that the log holds, in bytes.
    pub fn wasted_bytes(&self) -> io::Result<u64> {
        let taken = std::fs::metadata(self.shared.directory.join("db"))?.len();
        Ok(taken.saturating_sub(self.shared.inner.lock().stored_bytes()))
    }

    /// Moves the log into a new database. Afterwards no file has the purged entries, and their space
    /// is free. Appends wait meanwhile, so the log should be short. Calls must not overlap.
    pub async fn renew(&self) -> io::Result<()> {
        let renewed = async {
            let directory = self.shared.directory.clone();
            let successor = blocking(move || {
                if files::lacks_room(&directory, 0) {
                    return Err(io::ErrorKind::StorageFull.into());
                }
                Disk::create_successor(&directory)
            });

            let successor = successor.await??;
            self.call_writer(|done| Op::Renew(successor, done)).await
        };
        let renewed = renewed.await;

        let directory = self.shared.directory.clone();
        renewed.and(blocking(move || disk::remove_draft(&directory)).await?)
    }

    /// Returns an error if the writer has failed.
    fn check_writer(&self) -> io::Result<()> {
        match &*self.shared.failure.borrow() {
            Some(failure) => Err(io::Error::other(failure.clone())),
            None => Ok(()),
        }
    }

    fn send_to_writer(&self, op: Op) -> io::Result<()> {
        self.check_writer()?;
        self.ops.send(op)
    }

    /// Sends an operation to the writer, and returns its result.
    async fn call_writer(&self, op: impl FnOnce(Done) -> Op) -> io::Result<()> {
        let (sender, receiver) = oneshot::channel();
        // The caller may have stopped waiting.
        self.send_to_writer(op(Box::new(move |result| drop(sender.send(result)))))?;
        receiver
            .await
            .map_err(|_| io::Error::other("the log is closed"))?
    }

    /// Reads the entries of a range that the log holds. Ends early at about `limit` bytes, but
    /// returns at least one entry if there is any.
    pub async fn read(&self, range: impl RangeBounds<u64>, limit: usize) -> io::Result<Vec<Entry>> {
        let mut entries: Vec<Entry> = Vec::new();
        let mut truncations = None;
        let mut missing = None;
        loop {
            // The lock is not held while the disk is read, so each round checks the log anew.
            let (next, end, extents, reopenings) = {
                let inner = self.shared.inner.lock();
                let (start, end) = inner.clip(&range);

                // After a truncation, other entries may have replaced those that were read.
                if truncations.replace(inner.truncations) != Some(inner.truncations) {
                    entries.clear();
                }
                // Drop entries that were purged while others were read from disk.
                entries.retain(|entry| entry.id.index >= start);

                let next = entries.last().map_or(start, |entry| entry.id.index + 1);
                let size: usize = entries.iter().map(entry_size).sum();
                if next >= end || (size >= limit && !entries.is_empty()) {
                    return Ok(entries);
                }
                if next >= inner.tail_first() {
                    entries.extend(inner.read_tail(next, end, limit - size));
                    return Ok(entries);
                }
                let extents = inner.extents(next, end);
                if missing == Some((next, extents.first().copied())) {
                    return Err(missing_entry(next));
                }
                (next, end.min(inner.tail_first()), extents, inner.reopenings)
            };

            let shared = self.shared.clone();
            let first = extents.first().copied();
            let read = blocking(move || shared.read_records(&extents, next, end, limit)).await?;
            if self.shared.inner.lock().reopenings != reopenings {
                missing = None;
                continue;
            }
            if read.as_ref().is_err_and(is_full) {
                self.call_writer(Op::Recover).await?;
                continue;
            }
            let read = read?;
            if read.is_empty() {
                // It may have been purged meanwhile, or moved to another record by a renewal.
                missing = Some((next, first));
            }
            entries.extend(read);
        }
    }

    /// Saves a vote, and returns when it is on disk.
    pub async fn save_vote(&self, vote: Vote) -> io::Result<()> {
        {
            let mut inner = self.shared.inner.lock();
            inner.latest_term = inner.latest_term.max(vote.term);
        }

        self.call_writer(|done| Op::Change(Change::Vote(vote), Some(done)))
            .await
    }

    /// Notes that the entries up to `committed` are committed.
    pub fn set_committed(&self, committed: Option<LogId>) -> io::Result<()> {
        self.check_writer()?;
        // The writer stores the position with the next change. Nobody waits for that, so the writer
        // is not woken.
        self.shared.inner.lock().committed = committed;
        Ok(())
    }

    /// Appends entries. They can be read at once. Calls `done` when they are on disk.
    pub fn append(&self, entries: impl IntoIterator<Item = Entry>, done: Done) -> io::Result<()> {
        let mut append = Append::default();
        {
            let mut inner = self.shared.inner.lock();
            for entry in entries {
                let index = entry.id.index;
                // An empty log accepts any first entry. The first one of openraft has index 0.
                if inner.last.is_some_and(|last| last.index + 1 != index) {
                    return Err(io::Error::new(
                        io::ErrorKind::InvalidInput,
                        format!("entry {index} is not the one behind the last"),
                    ));
                }
                if append.entries.is_empty() {
                    append.first = index;
                }
                append.entries.push(entry.encode());
                let size = entry_size(&entry);
                inner.push(entry, size);
            }
            append.last = inner.last;
        }

        self.send_to_writer(Op::Change(Change::Append(append), Some(done)))
    }

    /// Removes the entries after `last`.
    pub fn truncate_after(&self, last: Option<LogId>) -> io::Result<()> {
        {
            let mut inner = self.shared.inner.lock();
            inner.truncate_after(last);
            // The truncated entries may have been on disk, but those that replace them are not.
            let end = next_index(inner.last.as_ref());
            self.shared.durable.send_if_modified(|durable| {
                let lower = end < *durable;
                *durable = end.min(*durable);
                lower
            });
        }

        let truncate = Truncate { last };
        self.send_to_writer(Op::Change(Change::Truncate(truncate), None))
    }

    /// Removes the entries up to `upto`. If the log ends before it, it is empty afterwards and
    /// continues after `upto`.
    pub fn purge(&self, upto: LogId) -> io::Result<()> {
        let covered = self.covered.as_ref().map(|covered| *covered.borrow());
        if let Some(covered) = covered.filter(|covered| *covered <= upto.index) {
            return Err(io::Error::other(format!(
                "entry {} is to be purged, but the ledger's runs cover only {covered} entries",
                upto.index
            )));
        }

        let history = {
            let mut inner = self.shared.inner.lock();
            inner.purge(upto);
            inner.history.encode()
        };
        self.send_to_writer(Op::Change(Change::Purge(Purge { upto, history }), None))
    }
}

fn missing_entry(index: u64) -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!("the log should hold entry {index}, but it is not there"),
    )
}

impl Shared {
    fn disk(&self) -> io::Result<Disk> {
        self.disk
            .read()
            .clone()
            .ok_or_else(|| io::Error::other("the log is closed"))
    }

    /// Reads contiguous entries from disk, beginning with `start`. Ends early if a record is
    /// missing, or once it has read `limit` bytes.
    fn read_records(
        &self,
        extents: &[Extent],
        start: u64,
        end: u64,
        limit: usize,
    ) -> io::Result<Vec<Entry>> {
        // The lock keeps a renewal from replacing the files of a database that is in use.
        let disk = self.disk.read();
        let disk = disk
            .as_ref()
            .ok_or_else(|| io::Error::other("the log is closed"))?;
        let mut entries = Vec::new();
        let mut size = 0;
        let mut next = start;
        for extent in extents {
            let record = read_record(disk, *extent);
            disk.check_room()?;
            let Some(record) = record? else {
                break;
            };
            for encoded in record.entries {
                if encoded.index < next {
                    continue;
                }
                if encoded.index > next || next >= end || (size >= limit && !entries.is_empty()) {
                    return Ok(entries);
                }
                let entry = encoded.decode().map_err(malformed)?;
                size += entry_size(&entry);
                next += 1;
                entries.push(entry);
            }
        }
        Ok(entries)
    }

    fn fail(&self, error: &io::Error) {
        failure::report(&self.failure, || format!("write the log: {error}"));
    }
}

/// Reads a record. Returns `None` if a part of it does not exist.
fn read_record(disk: &Disk, extent: Extent) -> io::Result<Option<record::Record>> {
    let mut parts = Vec::with_capacity(extent.parts as usize);
    for key in extent.keys() {
        match disk.get(&key)? {
            Some(value) => parts.push(value),
            None => return Ok(None),
        }
    }
    record::unpack(extent.first, &parts)
        .map(Some)
        .map_err(malformed)
}

#[allow(clippy::needless_pass_by_value)] // for map_err
fn malformed(error: record::Malformed) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error.to_string())
}

#[cfg(test)]
mod tests;
