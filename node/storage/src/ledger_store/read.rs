//! Reading of records from the layers.

use std::io;

use bytes::Bytes;
use quorun_ledger::store::Pair;
use quorun_ledger::{Store, StoreError};

use super::layers::Layers;
use super::sstable::RawPair;
use super::{LedgerStore, closed, value_chunks};

impl LedgerStore {
    /// Returns the record of a key and the number of its chunks.
    pub(super) fn record(&self, key: &[u8]) -> Result<Option<(Bytes, u32)>, StoreError> {
        self.reading(|layers| match layers.get(key)? {
            Some(value) => value_chunks::read(|key| layers.get(key), key, &value),
            None => Ok(None),
        })
    }

    fn reading<T>(&self, read: impl FnOnce(&Layers) -> io::Result<T>) -> Result<T, StoreError> {
        #[cfg(feature = "simulation")]
        crate::simulation::LEDGER_READS.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        let current = self.inner.current.read();
        let layers = current.layers.as_ref().ok_or_else(closed);
        layers
            .and_then(|layers| {
                if current.is_stand_in {
                    self.ensure_intact()?;
                }
                read(layers).inspect_err(|error| self.note_damage(error))
            })
            .map_err(|error| StoreError::Io(error.to_string()))
    }
}

impl Store for LedgerStore {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Ok(self.record(key)?.map(|(record, _)| record))
    }

    fn first(&self, from: &[u8], to: &[u8]) -> Result<Option<Pair>, StoreError> {
        self.reading(|layers| {
            let skipped = self.inner.emptied.lock().end(from).map(<[u8]>::to_vec);
            let start = skipped.as_deref().unwrap_or(from);
            let (found, passed) = layers.first(start, to)?;
            if passed {
                let end = found.as_ref().map_or(to, |(key, _)| key);
                self.inner.emptied.lock().note(from, end);
            }
            pair(layers, found)
        })
    }

    fn last(&self, from: &[u8], to: &[u8]) -> Result<Option<Pair>, StoreError> {
        self.reading(|layers| {
            let skipped = self.inner.emptied.lock().end(from).map(<[u8]>::to_vec);
            let start = skipped.as_deref().unwrap_or(from);
            let (found, passed) = layers.last(start, to)?;
            if passed && found.is_none() {
                self.inner.emptied.lock().note(from, to);
            }
            pair(layers, found)
        })
    }
}

fn pair(layers: &Layers, found: Option<RawPair>) -> io::Result<Option<Pair>> {
    let Some((key, value)) = found else {
        return Ok(None);
    };
    let value = value_chunks::join(|key| layers.get(key), &key, &value)?;
    Ok(value.map(|value| (Bytes::copy_from_slice(&key), value)))
}
