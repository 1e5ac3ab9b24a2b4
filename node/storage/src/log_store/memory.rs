//! In-memory part of the log: its bounds, and its newest entries (the tail).

use std::collections::{BTreeMap, VecDeque};
use std::ops::{Bound, RangeBounds};

use super::behind::Changed;
use super::change::{Change, Purge, Truncate};
use super::record::Extent;
use super::watermark::State;
use crate::entry::{Entry, LogId, Payload, Vote, next_index};
use crate::history::History;

/// Size of the tail above which it drops entries that are on disk, in bytes.
pub(super) const MAX_TAIL_BYTES: usize = 32 << 20;

/// State of the log that is known without reading the disk.
#[derive(Debug)]
pub(super) struct Inner {
    pub(super) vote: Option<Vote>,
    /// Latest term of a vote that was to be saved, even if it is not on disk yet.
    pub(super) latest_term: u64,
    pub(super) purged: Option<LogId>,
    /// Index of the first entry. If the log is empty, the index that its first entry will have.
    pub(super) first: u64,
    pub(super) last: Option<LogId>,
    pub(super) committed: Option<LogId>,
    pub(super) tail: VecDeque<(Entry, usize)>,
    pub(super) tail_bytes: usize,
    /// Records in the database by their first index. The newest ones may include entries that were
    /// truncated since.
    pub(super) records: BTreeMap<u64, Extent>,
    /// Number of truncations. It tells readers that read in several steps, and the writer, which
    /// processes truncations later, whether entries were replaced.
    pub(super) truncations: u64,
    /// Number of times that the database was opened again. Its records may differ afterwards.
    pub(super) reopenings: u64,
    pub(super) history: History,
}

impl Inner {
    /// Returns the log as the database has it.
    pub(super) fn new(
        state: &State,
        committed: Option<LogId>,
        records: BTreeMap<u64, Extent>,
        history: History,
    ) -> Self {
        let first = records.keys().next().copied().unwrap_or(0);
        Self {
            first: first.max(next_index(state.purged().as_ref())),
            vote: state.vote(),
            latest_term: state.vote().map_or(0, |vote| vote.term),
            purged: state.purged(),
            last: state.last(),
            committed,
            tail: VecDeque::new(),
            tail_bytes: 0,
            records,
            truncations: 0,
            reopenings: 0,
            history,
        }
    }

    pub(super) fn tail_first(&self) -> u64 {
        self.tail.front().map_or_else(
            || next_index(self.last.as_ref()),
            |(entry, _)| entry.id.index,
        )
    }

    pub(super) fn push(&mut self, entry: Entry, size: usize) {
        if self.last.is_none() {
            self.first = entry.id.index;
        }
        self.last = Some(entry.id);
        self.history.push(&entry);
        self.tail_bytes += size;
        self.tail.push_back((entry, size));
    }

    pub(super) fn truncate_after(&mut self, after: Option<LogId>) {
        self.truncations += 1;
        if next_index(after.as_ref()) >= next_index(self.last.as_ref()) {
            return;
        }
        self.history.truncate(next_index(after.as_ref()));
        while self
            .tail
            .back()
            .is_some_and(|(entry, _)| Some(entry.id.index) > after.map(|id| id.index))
        {
            if let Some((_, size)) = self.tail.pop_back() {
                self.tail_bytes -= size;
            }
        }
        self.last = if next_index(after.as_ref()) > next_index(self.purged.as_ref()) {
            after
        } else {
            self.purged
        };
    }

    pub(super) fn purge(&mut self, upto: LogId) {
        if self.purged.is_some_and(|purged| purged.index >= upto.index) {
            return;
        }
        self.purged = Some(upto);
        self.first = self.first.max(upto.index + 1);
        while self
            .tail
            .front()
            .is_some_and(|(entry, _)| entry.id.index <= upto.index)
        {
            if let Some((_, size)) = self.tail.pop_front() {
                self.tail_bytes -= size;
            }
        }
        if self.last.is_none_or(|last| last.index <= upto.index) {
            self.last = Some(upto);
            self.history.begin_behind(upto);
        }
    }

    /// Repeats a change that was read from a write-ahead file.
    pub(super) fn replay(&mut self, change: &Change) -> Result<(), String> {
        match change {
            Change::Append(append) => {
                for bytes in &append.entries {
                    let entry = Entry::decode(bytes.clone())?;
                    let index = entry.id.index;
                    if self.last.is_some_and(|last| last.index + 1 != index) {
                        return Err(format!("entry {index} is not the one behind the last"));
                    }
                    let size = entry_size(&entry);
                    self.push(entry, size);
                }
            }
            Change::Vote(vote) => {
                self.vote = Some(*vote);
                self.latest_term = self.latest_term.max(vote.term);
            }
            Change::Truncate(Truncate { last }) => self.truncate_after(*last),
            Change::Purge(Purge { upto, history }) => {
                self.purge(*upto);
                // After a snapshot, it has more than the entries tell.
                self.history = History::decode(history).map_err(|error| error.to_string())?;
            }
            Change::Committed(committed) => self.committed = Some(*committed),
        }
        Ok(())
    }

    /// Takes over which records were written to the database and removed from it.
    pub(super) fn update_records(&mut self, changed: Changed) {
        for (first, extent) in changed {
            match extent {
                Some(extent) => self.records.insert(first, extent),
                None => self.records.remove(&first),
            };
        }
    }

    /// Drops the oldest entries that are in the database while the tail is larger than
    /// [`MAX_TAIL_BYTES`].
    pub(super) fn shrink_tail(&mut self, stored: u64) {
        while self.tail_bytes > MAX_TAIL_BYTES
            && self
                .tail
                .front()
                .is_some_and(|(entry, _)| entry.id.index < stored)
        {
            if let Some((_, size)) = self.tail.pop_front() {
                self.tail_bytes -= size;
            }
        }
    }

    /// Returns the index up to which the log must be purged to hold at most `bytes` bytes up to the
    /// entry `upto`, measured by its records on disk. Returns `None` if nothing has to be purged. A
    /// record that also has entries after `upto` stays on disk as a whole.
    pub(super) fn surplus(&self, upto: u64, bytes: u64) -> Option<u64> {
        let mut held: u64 = 0;
        let over = self.records.range(..=upto).rev().find(|(_, extent)| {
            held = held.saturating_add(extent.most_bytes());
            held > bytes
        });
        let last = over?.1.last.min(upto);
        (last >= self.first).then_some(last)
    }

    /// Returns an upper bound of the size of the records in the database, in bytes.
    pub(super) fn stored_bytes(&self) -> u64 {
        self.records
            .values()
            .map(|extent| extent.most_bytes())
            .sum()
    }

    /// Returns the part of a range that the log holds, as start and exclusive end.
    pub(super) fn clip(&self, range: &impl RangeBounds<u64>) -> (u64, u64) {
        let start = match range.start_bound() {
            Bound::Included(index) => *index,
            Bound::Excluded(index) => index.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(index) => index.saturating_add(1),
            Bound::Excluded(index) => *index,
            Bound::Unbounded => u64::MAX,
        };
        let start = start.max(self.first);
        (start, end.min(next_index(self.last.as_ref())))
    }

    /// Returns the records that hold the entries in `start..end`.
    pub(super) fn extents(&self, start: u64, end: u64) -> Vec<Extent> {
        let from = self
            .records
            .range(..=start)
            .next_back()
            .map_or(start, |(first, _)| *first);
        self.records
            .range(from..end)
            .map(|(_, extent)| *extent)
            .collect()
    }

    /// Returns the entries in `start..end` that are in the tail. Ends early at `limit` bytes, but
    /// returns at least one entry if there is any.
    pub(super) fn read_tail(&self, start: u64, end: u64, limit: usize) -> Vec<Entry> {
        let skip = usize::try_from(start.saturating_sub(self.tail_first())).unwrap_or(usize::MAX);
        let mut size = 0;
        self.tail
            .iter()
            .skip(skip)
            .take_while(|(entry, _)| entry.id.index < end)
            .take_while(|(_, bytes)| {
                let first = size == 0;
                size += bytes + 1;
                first || size <= limit
            })
            .map(|(entry, _)| entry.clone())
            .collect()
    }
}

/// Returns the approximate size of an entry in the tail and in a message, in bytes.
pub(super) fn entry_size(entry: &Entry) -> usize {
    const OVERHEAD: usize = 64;
    OVERHEAD
        + match &entry.payload {
            Payload::Blank(_) => 0,
            Payload::Batch(batch) => batch.len(),
            Payload::Membership(membership) => 64 * membership.members.len(),
        }
}
