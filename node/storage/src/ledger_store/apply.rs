//! Application of committed log entries to the ledger.

use std::cell::RefCell;
use std::io;

use bytes::Bytes;
use quorun_ledger::store::Pair;
use quorun_ledger::{
    Batch, CachedState, Command, Event, Record as _, Reply, Store, StoreError, Transaction,
};

use super::{ChunkCounts, LedgerStore};
use crate::entry::{Entry, Payload};

/// The ledger as a transaction reads it. Notes the number of chunks of each record that is read. A
/// transaction reads every record that it replaces, so the commit need not look this up again.
struct Reads<'a> {
    store: &'a LedgerStore,
    chunks: RefCell<ChunkCounts>,
}

impl Store for Reads<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let read = self.store.record(key)?;
        Ok(read.map(|(record, chunks)| {
            if chunks > 0 {
                self.chunks.borrow_mut().insert(key.to_vec(), chunks);
            }
            record
        }))
    }

    fn first(&self, from: &[u8], to: &[u8]) -> Result<Option<Pair>, StoreError> {
        self.store.first(from, to)
    }

    fn last(&self, from: &[u8], to: &[u8]) -> Result<Option<Pair>, StoreError> {
        self.store.last(from, to)
    }
}

/// Size of a group of entries up to which it may be [quick](LedgerStore::is_quick), in bytes.
const QUICK_BYTES: usize = 32 << 10;

/// Entries that are applied in one transaction. Their batches are decoded when they are first needed.
#[derive(Debug)]
pub struct Group(Vec<(Entry, Option<Batch>)>);

impl From<Vec<Entry>> for Group {
    fn from(entries: Vec<Entry>) -> Self {
        Self(entries.into_iter().map(|entry| (entry, None)).collect())
    }
}

impl LedgerStore {
    /// Returns whether applying a group takes about as long as handing it to another thread: it only
    /// accepts and completes a few jobs, and need not wait for a flush.
    pub fn is_quick(&self, group: &mut Group) -> bool {
        let is_quick = |command: &Command| {
            matches!(
                command,
                Command::Submit { .. }
                    | Command::SubmitAll { .. }
                    | Command::SubmitCompiled { .. }
                    | Command::Complete { .. }
            )
        };
        let mut bytes = 0;
        self.has_room()
            && group.0.iter_mut().all(|(entry, decoded)| {
                let Payload::Batch(batch) = &entry.payload else {
                    return true;
                };
                bytes += batch.len();
                if bytes <= QUICK_BYTES {
                    *decoded = Batch::from_record(batch).ok();
                }
                let batch = decoded.as_ref();
                batch.is_some_and(|batch| batch.commands.iter().all(is_quick))
            })
    }

    /// Applies entries in one transaction. Returns the replies to the commands of each entry, and
    /// all events.
    ///
    /// The log must have the entries on disk. See also [`ends_group`](super::ends_group).
    pub fn apply(&self, entries: impl Into<Group>) -> io::Result<(Vec<Vec<Reply>>, Vec<Event>)> {
        self.apply_group(entries.into())
    }

    fn apply_group(&self, Group(entries): Group) -> io::Result<(Vec<Vec<Reply>>, Vec<Event>)> {
        self.wait_for_room()?;
        let mut meta = self.meta();
        let mut replies = Vec::with_capacity(entries.len());
        let mut events = Vec::new();
        let reads = Reads {
            store: self,
            chunks: RefCell::default(),
        };
        // Stored again if everything succeeds. Otherwise the next transaction reads it from the
        // ledger.
        let heads = self.inner.heads.lock().take();
        let heads = match heads {
            Some(heads) => heads,
            None => CachedState::of(self).map_err(io::Error::other)?,
        };
        let mut transaction = Transaction::after(&reads, heads);
        let mut changed = false;
        let mut log_bytes = 0;
        for (Entry { id, payload }, decoded) in entries {
            meta.applied = Some(id);
            replies.push(match payload {
                Payload::Blank(_) => Vec::new(),
                Payload::Batch(batch) => {
                    log_bytes += batch.len() as u64;
                    let batch = decoded.map_or_else(|| Batch::from_record(&batch), Ok);
                    let batch = batch.map_err(|error| {
                        let what = format!("the batch of entry {}: {error}", id.index);
                        io::Error::new(io::ErrorKind::InvalidData, what)
                    })?;
                    let mut applied = transaction.apply(batch).map_err(|error| {
                        io::Error::other(format!(
                            "log entry {} cannot be applied: {error}",
                            id.index
                        ))
                    })?;
                    events.append(&mut applied.events);
                    changed = true;
                    applied.replies
                }
                Payload::Membership(membership) => {
                    meta.membership_id = Some(id);
                    meta.membership = membership;
                    Vec::new()
                }
            });
        }
        let (mut writes, heads) = transaction.end().map_err(io::Error::other)?;
        if !changed {
            writes.clear();
        }
        self.commit(writes, &reads.chunks.into_inner(), meta, log_bytes)?;
        *self.inner.heads.lock() = Some(heads);
        Ok((replies, events))
    }
}
