//! The files of a [salvage](quorun_ledger::salvage): it reads the damaged ones into memory, and
//! writes the new ledger as one SSTable.
//!
//! A lost block may have had tombstones or newer values for the keys of older SSTables. So each older
//! pair that it may have hidden is lost with it. The index and the Bloom filter tell which these are.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use quorun_ledger::salvage::{Gap, Remains, salvage};
use quorun_ledger::{Batch, MemoryStore, Record as _, Store as _, View, keys};
use sled::IVec;

use super::frames::invalid;
use super::manifest::{self, Manifest};
use super::sstable::SsTableWriter;
use super::sstable::salvage::Readable;
use super::verify::decode_hash;
use super::{LedgerMeta, value_chunks};
use crate::entry::{Entry, Payload, next_index};
use crate::log_store::LogRange;

/// The files of a ledger that may be damaged. They are only read.
#[derive(Debug)]
pub(crate) struct DamagedLedger {
    data_dir: PathBuf,
    manifest: Manifest,
}

impl DamagedLedger {
    /// Finds the files that precede a log. A log that was never shortened needs none.
    pub(crate) fn find(data_dir: &Path, log: LogRange) -> io::Result<Self> {
        let found = Manifest::read(data_dir);
        let covered = match &found {
            Ok(Some(manifest)) => next_index(manifest.meta.applied.as_ref()),
            _ => 0,
        };
        let is_ahead = covered > next_index(log.last.as_ref());
        let manifest = if log.purged.is_none() && !is_ahead {
            Manifest::default()
        } else {
            found?.ok_or_else(|| invalid("its manifest is missing"))?
        };
        if covered < next_index(log.purged.as_ref()) || is_ahead && !manifest.received {
            return Err(invalid("its log does not continue its ledger"));
        }

        let data_dir = data_dir.to_owned();
        Ok(Self { data_dir, manifest })
    }

    /// Returns the index of the first entry that the files do not cover.
    pub(crate) fn next_index(&self) -> u64 {
        next_index(self.manifest.meta.applied.as_ref())
    }

    /// Writes the salvaged ledger, with these entries applied, into a data directory. Returns the losses.
    pub(crate) fn salvage(self, entries: Vec<Entry>, target: &Path) -> io::Result<Vec<String>> {
        let remains = self.read()?;
        if let Ok(Some(counters)) = remains.get(keys::COUNTERS) {
            // Refuses rules that only a newer program knows.
            decode_hash(&counters)?;
        }

        let mut meta = self.manifest.meta;
        let mut log = Vec::new();
        for Entry { id, payload } in entries {
            meta.applied = Some(id);
            if let Payload::Batch(batch) = payload {
                let batch = Batch::from_record(&batch).map_err(|error| {
                    invalid(&format!("the batch of entry {}: {error}", id.index))
                })?;
                log.push((id.index, batch));
            }
        }

        let salvaged = salvage(remains, &log).map_err(io::Error::other)?;
        write(&salvaged.records, meta, target)?;
        Ok(salvaged.losses)
    }

    fn read(&self) -> io::Result<Remains> {
        let mut remains = Remains::default();
        // `None` stands for a value that may be outdated.
        let mut pairs = BTreeMap::<IVec, Option<IVec>>::new();
        for number in &self.manifest.tables {
            let table = Readable::of(&manifest::table_path(&self.data_dir, *number))?;
            for (key, value) in &mut pairs {
                if table.gaps.iter().any(|gap| gap.may_have(key)) {
                    *value = None;
                }
            }
            remains.gaps.extend(table.gaps);

            for (key, value) in table.pairs {
                if value_chunks::is_tombstone(&value) {
                    pairs.remove(&key);
                } else {
                    pairs.insert(key, Some(value));
                }
            }
        }

        let chunks = pairs.split_off(&[keys::END][..]);
        let chunk = |key: &[u8]| Ok(chunks.get(key).cloned().flatten());
        for (key, value) in pairs {
            match value.map(|value| value_chunks::join(chunk, &key, &value)) {
                Some(Ok(record)) => remains.records.commit([(key.to_vec(), record)].into()),
                Some(Err(_)) => {
                    remains.gaps.push(Gap::of_key(&key));
                    remains.doubtful.push(key.to_vec());
                }
                None => remains.doubtful.push(key.to_vec()),
            }
        }
        Ok(remains)
    }
}

/// Makes these records the ledger of a data directory.
fn write(records: &MemoryStore, meta: LedgerMeta, data_dir: &Path) -> io::Result<()> {
    let mut pairs = BTreeMap::new();
    for (key, record) in records.iter() {
        value_chunks::split(key, record, &mut Vec::new(), |key, value| {
            pairs.insert(key.to_vec(), value.to_vec());
        });
    }

    manifest::create(data_dir)?;
    let number = manifest::next_number(data_dir)?;
    let path = manifest::table_path(data_dir, number);
    let mut writer = SsTableWriter::create(&path)?;
    for (key, value) in pairs {
        writer.add(&key, &value)?;
    }
    let table = writer.finish(number, 0)?;

    let counters = View::new(records).counters().map_err(io::Error::other)?;
    let manifest = Manifest {
        received: true,
        tables: Vec::from_iter(table.map(|table| table.number)),
        meta,
        hash: counters.hash,
    };
    manifest.write(data_dir)
}
