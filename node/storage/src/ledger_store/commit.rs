//! Adding of a transaction's writes to the memtable.

use std::io;

use quorun_ledger::{Writes, keys};
use sled::IVec;

use super::flush::flush_bytes;
use super::layers::Layers;
use super::value_chunks::{self, StoredValue};
use super::verify::decode_hash;
use super::{ChunkCounts, LedgerMeta, LedgerStore, SNAPSHOT_BYTES, closed};
use crate::entry::next_index;

impl LedgerStore {
    /// Adds the writes of a group of entries to the memtable, and records the position in the log.
    /// `log_bytes` is the size of the entries.
    pub(super) fn commit(
        &self,
        writes: Writes,
        replaced: &ChunkCounts,
        meta: LedgerMeta,
        log_bytes: u64,
    ) -> io::Result<()> {
        #[cfg(feature = "simulation")]
        crate::simulation::LEDGER_WRITES
            .fetch_add(writes.len() as u64, std::sync::atomic::Ordering::Relaxed);
        let next = next_index(meta.applied.as_ref());
        {
            let mut current = self.inner.current.write();
            let current = &mut *current;
            let layers = current.layers.as_mut().ok_or_else(closed)?;
            let mut hash = current.hash;
            if let Some(Some(counters)) = writes.get(keys::COUNTERS) {
                hash = decode_hash(counters)?;
            }
            let raw = raw_writes(layers, writes, replaced)
                .inspect_err(|error| self.note_damage(error))?;
            // The following steps cannot fail.
            let mut emptied = self.inner.emptied.lock();
            for (key, value) in raw {
                let value = match value {
                    Some(value) => {
                        emptied.written(&key);
                        value
                    }
                    None if layers.may_be_below(&key) => value_chunks::tombstone(&key).into(),
                    None => {
                        layers.memtable.forget(&key);
                        continue;
                    }
                };
                current.written.ledger_bytes += (key.len() + value.len()) as u64;
                layers.memtable.insert(key, value);
            }
            drop(emptied);
            current.written.log_bytes += log_bytes;
            current.meta = meta;
            current.hash = hash;
            if let Some(last) = next.checked_sub(1) {
                current.states.push(last, hash);
            }
            if current.written.bytes() >= SNAPSHOT_BYTES && !current.written.notified {
                current.written.notified = true;
                self.inner.snapshot_due.notify_one();
            }
            if layers.memtable.bytes() >= flush_bytes() && layers.frozen.is_none() {
                self.inner.full.notify_one();
            }
        }
        self.inner.applied.send_replace(next);
        Ok(())
    }
}

/// Converts the writes of a transaction into key-value pairs of the layers. Includes tombstones for
/// chunks that are no longer needed.
fn raw_writes(
    layers: &Layers,
    writes: Writes,
    replaced: &ChunkCounts,
) -> io::Result<Vec<(IVec, Option<IVec>)>> {
    let mut raw = Vec::with_capacity(writes.len());
    let mut buffer = Vec::new();
    for (key, value) in writes {
        // The counters are the only record that is written without having been read.
        let chunks_before = if key == keys::COUNTERS {
            chunks_of(layers, &key)?
        } else {
            replaced.get(&key).copied().unwrap_or(0)
        };
        debug_assert_eq!(chunks_before, chunks_of(layers, &key)?);
        let chunks_now = match value {
            Some(value) => value_chunks::split(&key, &value, &mut buffer, |key, value| {
                raw.push((key.into(), Some(value.into())));
            }),
            None => {
                raw.push((key.as_slice().into(), None));
                0
            }
        };
        for chunk in chunks_now..chunks_before {
            raw.push((value_chunks::chunk_key(&key, chunk).into(), None));
        }
    }
    Ok(raw)
}

/// Returns the number of chunks of a record; 0 if it is stored whole or does not exist.
fn chunks_of(layers: &Layers, key: &[u8]) -> io::Result<u32> {
    let found = layers.get(key)?;
    let head = found
        .as_deref()
        .map(|value| value_chunks::decode(key, value));
    Ok(match head.transpose()? {
        Some(StoredValue::Split(count)) => count,
        _ => 0,
    })
}
