//! The log in the database, which is written behind the write-ahead files.
//!
//! Changes are durable before they come here. They wait in memory until there are enough of them to
//! fill whole [`record`]s, or until the write-ahead files need the space.

use std::collections::{BTreeMap, VecDeque};
use std::io;

use bytes::Bytes;
use quorun_model::codec;

use super::change::{Append, Change, Purge, Truncate};
use super::disk::{Batch, Disk};
use super::read_record;
use super::record::{self, Encoded, Extent};
use super::watermark::State;
use crate::entry::{DiskLogId, LogId, next_index};

pub(super) const STATE_KEY: &[u8] = b"s";
pub(super) const COMMITTED_KEY: &[u8] = b"c";
/// Key of the log's history as of the last purge. The later part is rebuilt from the entries.
pub(super) const HISTORY_KEY: &[u8] = b"h";
/// Number of keys of purged records that one batch may remove in any case. Larger batches may
/// remove twice as many keys as they write, so that the backlog shrinks under any load. There is a
/// limit because a removal takes sled up to 0.2 ms, during which appends wait.
const MIN_REMOVALS: usize = 48;

/// Changed records by their first index; `None` if the record was removed.
pub(super) type Changed = BTreeMap<u64, Option<Extent>>;

/// The log in the database, and the changes that wait to be written to it.
///
/// - `state` includes the waiting changes, `records` does not include the entries in `pending`.
/// - Entries in `pending` follow those of `records`.
pub(super) struct Behind {
    pub(super) state: State,
    pub(super) committed: Option<LogId>,
    /// Number of truncations so far.
    pub(super) truncations: u64,
    records: BTreeMap<u64, Extent>,
    /// Purged records whose keys have not been removed yet.
    garbage: VecDeque<Extent>,
    batch: Batch,
    changed: Changed,
    pending: Vec<Encoded>,
    pending_bytes: usize,
    /// Chain value before the first pending entry.
    before: u32,
}

impl Behind {
    pub(super) fn new(
        state: State,
        committed: Option<LogId>,
        records: BTreeMap<u64, Extent>,
        garbage: VecDeque<Extent>,
    ) -> Self {
        Self {
            before: state.chain,
            state,
            committed,
            truncations: 0,
            records,
            garbage,
            batch: Batch::default(),
            changed: Changed::new(),
            pending: Vec::new(),
            pending_bytes: 0,
        }
    }

    /// Size of the entries that wait, in bytes.
    pub(super) const fn pending_bytes(&self) -> usize {
        self.pending_bytes
    }

    pub(super) fn has_garbage(&self) -> bool {
        !self.garbage.is_empty()
    }

    /// Adds a change to those that wait.
    pub(super) fn apply(&mut self, change: &Change, disk: &Disk) -> io::Result<()> {
        match change {
            Change::Append(append) => self.append(append),
            Change::Vote(vote) => self.state.set_vote(*vote),
            Change::Truncate(Truncate { last }) => self.truncate(*last, disk)?,
            Change::Purge(purge) => self.purge(purge),
            Change::Committed(committed) => self.committed = Some(*committed),
        }
        Ok(())
    }

    fn append(&mut self, append: &Append) {
        for (index, bytes) in (append.first..).zip(&append.entries) {
            let bytes = Bytes::clone(bytes);
            let entry = Encoded { index, bytes };
            self.state.chain = record::chain(self.state.chain, &entry);
            self.pending_bytes += entry.bytes.len();
            self.pending.push(entry);
        }
        self.state.set_last(append.last);
    }

    fn truncate(&mut self, after: Option<LogId>, disk: &Disk) -> io::Result<()> {
        self.truncations += 1;
        let end = next_index(after.as_ref());
        if end >= next_index(self.state.last().as_ref()) {
            return Ok(());
        }

        self.pending.retain(|entry| entry.index < end);
        while let Some((first, extent)) = self.records.last_key_value().map(|(f, e)| (*f, *e)) {
            if extent.last < end {
                break;
            }
            self.records.remove(&first);
            self.changed.insert(first, None);
            for key in extent.keys() {
                self.batch.remove(&key);
            }
            // The database may still have a longer version of the record.
            let mut read = read_record(disk, extent)?
                .ok_or_else(|| io::Error::other(format!("record {first} is missing")))?;
            read.entries.retain(|entry| entry.index < end);
            self.before = read.before;
            if self.pack(&read.entries) {
                break;
            }
        }

        self.recount_pending();
        let purged = self.state.purged();
        if end > next_index(purged.as_ref()) {
            self.state.set_last(after);
        } else {
            self.state.set_last(purged);
        }
        Ok(())
    }

    fn purge(&mut self, Purge { upto, history }: &Purge) {
        let purged = self.state.purged();
        if purged.is_some_and(|purged| purged.index >= upto.index) {
            return;
        }

        self.state.set_purged(Some(*upto));
        self.batch.insert(HISTORY_KEY, history.as_slice());

        let gone = self
            .pending
            .partition_point(|entry| entry.index <= upto.index);
        self.before = self
            .pending
            .drain(..gone)
            .fold(self.before, |chain, entry| record::chain(chain, &entry));
        while let Some(entry) = self.records.first_entry() {
            if entry.get().last > upto.index {
                break;
            }
            self.changed.insert(*entry.key(), None);
            self.garbage.push_back(entry.remove());
        }

        let last = self.state.last();
        if last.is_none_or(|last| last.index <= upto.index) {
            self.state.set_last(Some(*upto));
        }
        if self.pending.is_empty() && self.records.is_empty() {
            self.before = 0;
        }
        self.recount_pending();
    }

    /// Determines the values that depend on the pending entries.
    fn recount_pending(&mut self) {
        self.state.chain = self.pending.iter().fold(self.before, record::chain);
        self.pending_bytes = self.pending.iter().map(|entry| entry.bytes.len()).sum();
    }

    /// Adds the records of entries to the batch. Returns whether there are any.
    fn pack(&mut self, entries: &[Encoded]) -> bool {
        let batch = &mut self.batch;
        let extents = record::pack(entries, &mut self.before, |key, value| {
            batch.insert(key.as_slice(), value);
        });
        for extent in &extents {
            self.records.insert(extent.first, *extent);
            self.changed.insert(extent.first, Some(*extent));
        }
        !extents.is_empty()
    }

    /// Copies the log without its purged entries into an empty database. No change may be waiting.
    /// Returns the records that differ there.
    pub(super) fn copy(&self, from: &Disk, to: &Disk) -> io::Result<Changed> {
        let next_purged = next_index(self.state.purged().as_ref());
        let mut changed = Changed::new();
        for (first, extent) in &self.records {
            let read = read_record(from, *extent)?
                .ok_or_else(|| io::Error::other(format!("record {first} is missing")))?;
            let purged = read
                .entries
                .partition_point(|entry| entry.index < next_purged);
            let (purged, kept) = read.entries.split_at(purged);
            let mut chain = purged.iter().fold(read.before, record::chain);

            let mut batch = Batch::default();
            let extents = record::pack(kept, &mut chain, |key, value| {
                batch.insert(key.as_slice(), value);
            });
            to.apply_in_order(batch)?;
            if extents != [*extent] {
                changed.insert(*first, None);
                changed.extend(extents.iter().map(|extent| (extent.first, Some(*extent))));
            }
        }

        let mut batch = Batch::default();
        for key in [COMMITTED_KEY, HISTORY_KEY, STATE_KEY] {
            if let Some(value) = from.get(key)? {
                batch.insert(key, value);
            }
        }
        to.apply_in_order(batch)?;
        Ok(changed)
    }

    /// Continues with the database that [`copy`](Self::copy) has written.
    pub(super) fn adopt_copy(&mut self, changed: &Changed) {
        self.garbage.clear();
        for (first, extent) in changed {
            match extent {
                Some(extent) => self.records.insert(*first, *extent),
                None => self.records.remove(first),
            };
        }
    }

    /// Writes all waiting changes to the database without waiting for the disk, and removes some
    /// purged records. Returns the changed records.
    pub(super) fn store(&mut self, disk: &Disk) -> io::Result<Changed> {
        let pending = std::mem::take(&mut self.pending);
        self.pack(&pending);
        self.pending_bytes = 0;

        let max_removals = MIN_REMOVALS.max(2 * self.batch.len());
        let mut removals = 0;
        while let Some(extent) = self.garbage.front() {
            removals += extent.parts as usize;
            if removals > max_removals.max(extent.parts as usize) {
                break;
            }
            for key in extent.keys() {
                self.batch.remove(&key);
            }
            self.garbage.pop_front();
        }

        if let Some(committed) = self.committed {
            let committed = codec::encode(&DiskLogId::from(committed));
            self.batch.insert(COMMITTED_KEY, committed);
        }
        self.batch.insert(STATE_KEY, self.state.encode());

        let batch = std::mem::take(&mut self.batch);
        if batch.only_adds() {
            // The state is last in the batch. Without it the records before it do not count, and
            // the next start removes them.
            disk.apply_in_order(batch)?;
        } else {
            disk.apply_batch(batch)?;
        }
        Ok(std::mem::take(&mut self.changed))
    }
}
