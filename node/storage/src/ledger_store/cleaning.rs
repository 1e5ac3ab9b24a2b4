//! Cleaning: removes from the SSTables all values that newer ones hide, and then the tombstones.
//!
//! Compaction does this only when enough has changed, and needs room for all that it merges.
//! Cleaning rewrites one SSTable at a time, so it works on a disk that is nearly full. Afterwards no
//! file of the ledger has a record that was removed before it began.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use super::layers::SsTables;
use super::rewrite::{TierWriter, at_low_priority};
use super::sstable::{SsTable, SsTableIter, block_cache};
use super::tier::Scan;
use super::{LedgerStore, value_chunks};
use crate::room::is_full;

/// Whether cleaning may take processor time from jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    /// Somebody waits for it. Compaction gives way.
    Urgent,
    /// It runs at the lowest priority.
    Routine,
}

impl Urgency {
    fn run<T: Send>(self, work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
        match self {
            Self::Urgent => work(),
            Self::Routine => at_low_priority(work),
        }
    }
}

impl LedgerStore {
    /// Removes from the SSTables what was removed or replaced before the newest one was written.
    ///
    /// Returns an error of kind `StorageFull` if an SSTable had no room; the others are clean then.
    /// After one of kind `Interrupted`, the call can be repeated.
    pub fn clean(&self, urgency: Urgency) -> io::Result<()> {
        let _locks = match urgency {
            Urgency::Urgent => {
                let first = self.inner.urgent_cleaning.lock();
                (Some(first), self.interrupt_rewrites())
            }
            Urgency::Routine => (None, self.inner.compactions.lock()),
        };
        self.ensure_intact()?;
        self.clean_locked(urgency)
            .inspect_err(|error| self.note_damage(error))
    }

    fn clean_locked(&self, urgency: Urgency) -> io::Result<()> {
        let tables = self.tables()?;
        let dirty = urgency.run(|| self.find_dirty(&tables))?;
        // Its references would keep the space of the replaced files.
        drop(tables);

        // The oldest go first, so that the tombstones of newer ones have nothing left to hide.
        let mut lack_of_room = None;
        for number in dirty {
            let tables = self.tables()?;
            let list = tables.list();
            let Some(position) = list.iter().position(|table| table.number == number) else {
                return Err(io::Error::other("an SSTable has left the ledger"));
            };
            match urgency.run(|| self.write_visible(list, position)) {
                Ok(cleaned) => self.replace_tables(position..position + 1, cleaned)?,
                Err(error) if is_full(&error) => lack_of_room = Some(error),
                Err(error) => return Err(error),
            }
        }
        lack_of_room.map_or(Ok(()), Err)
    }

    /// Returns the numbers of the SSTables that have tombstones or hidden values, from the oldest to
    /// the newest.
    fn find_dirty(&self, tables: &SsTables) -> io::Result<Vec<u64>> {
        let cache = block_cache();
        let tiers: Vec<_> = tables.tiers().collect();
        let mut dirty = BTreeSet::new();
        for (position, tier) in tiers.iter().enumerate() {
            // The oldest tier is most of the ledger, and hides nothing. It has tombstones only if
            // all older SSTables have vanished in a cleaning that did not get to its end.
            if position == 0 && tier.total(SsTable::hidden) == 0 {
                continue;
            }
            let mut pairs = tier.iter(Scan::All);
            while let Some((key, value)) = pairs.next()? {
                self.check_may_rewrite()?;
                if value_chunks::is_tombstone(&value) {
                    dirty.insert(tier.table_of(&key).number);
                }
                for older in &tiers[..position] {
                    let table = older.table_of(&key);
                    if !dirty.contains(&table.number) && table.get(&cache, &key)?.is_some() {
                        dirty.insert(table.number);
                    }
                }
            }
        }

        let numbers = tables.list().iter().map(|table| table.number);
        Ok(numbers.filter(|number| dirty.contains(number)).collect())
    }

    /// Writes the pairs of an SSTable that no newer one hides, without the tombstones that hide
    /// nothing.
    fn write_visible(
        &self,
        list: &[Arc<SsTable>],
        position: usize,
    ) -> io::Result<Vec<Arc<SsTable>>> {
        let older = SsTables::new(list[..position].to_vec(), block_cache());
        let newer = older.with(list[position + 1..].to_vec());
        let mut writer = TierWriter::new(self, &list[position..=position]);
        let mut hidden = 0;

        let mut pairs = SsTableIter::all(&list[position])?;
        while let Some(pair) = pairs.next()? {
            let (key, value) = &pair;
            let mut is_needed = newer.get(key)?.is_none();
            if is_needed && value_chunks::is_tombstone(value) {
                let below = older.get(key)?;
                hidden += below.as_ref().map_or(0, |below| below.len() as u64);
                is_needed = below.is_some();
            }
            writer.visit(&pair, is_needed)?;
        }
        writer.finish(hidden)
    }
}
