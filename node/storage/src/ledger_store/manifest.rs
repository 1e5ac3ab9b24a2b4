//! The ledger's directory: numbered SSTables, and a manifest that lists those in use.
//!
//! | path in `ledger/` | content |
//! | --- | --- |
//! | `manifest` | magic, version, [`Contents`], CRC-32 of everything before it |
//! | `N.run` | an SSTable |

use std::path::{Path, PathBuf};
use std::{fs, io};

use bytes::Bytes;
use quorun_ledger::StateHash;
use quorun_model::codec;
use serde::{Deserialize, Serialize};

use super::LedgerMeta;
use crate::error::NewerFormat;
use crate::files;

const MAGIC: &[u8; 8] = b"QUORUNLM";
const VERSION: u8 = 1;

/// The SSTables that make up the ledger, and the position at which they end.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Manifest {
    /// `true` if nothing was applied since the SSTables were received from another node, or may
    /// have been received. The log of this node may end before them.
    pub(super) received: bool,
    /// Numbers of the SSTables, from the oldest to the newest.
    pub(super) tables: Vec<u64>,
    /// Applied position in the log at which the SSTables end, and the membership there.
    pub(super) meta: LedgerMeta,
    /// State hash at that position.
    pub(super) hash: StateHash,
}

/// Encoding of [`Manifest`] on disk.
#[derive(Serialize, Deserialize)]
struct Contents {
    /// 0 if the SSTables were received. Other numbers have no meaning.
    overlay: u64,
    runs: Vec<u64>,
    meta: Bytes,
    hash: StateHash,
}

fn root(data_dir: &Path) -> PathBuf {
    data_dir.join("ledger")
}

fn path(data_dir: &Path) -> PathBuf {
    root(data_dir).join("manifest")
}

/// Returns the path of an SSTable.
pub(super) fn table_path(data_dir: &Path, number: u64) -> PathBuf {
    root(data_dir).join(format!("{number}.run"))
}

fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the manifest: {what}"))
}

fn decode(bytes: &[u8]) -> io::Result<Manifest> {
    let (body, crc) = bytes
        .split_last_chunk::<4>()
        .ok_or_else(|| invalid("too short"))?;
    let rest = body
        .strip_prefix(MAGIC)
        .ok_or_else(|| invalid("it is not one"))?;
    match rest.split_first() {
        Some((&VERSION, contents)) => {
            if crc32fast::hash(body).to_be_bytes() != *crc {
                return Err(invalid("its checksum is wrong"));
            }
            let contents: Contents =
                codec::decode(contents).map_err(|error| invalid(&error.to_string()))?;
            Ok(Manifest {
                received: contents.overlay == 0,
                tables: contents.runs,
                meta: LedgerMeta::decode(&contents.meta)?,
                hash: contents.hash,
            })
        }
        Some((newer, _)) => Err(NewerFormat::error(*newer, VERSION)),
        None => Err(invalid("no version")),
    }
}

impl Manifest {
    /// Reads the manifest; `None` if there is no ledger yet.
    pub(super) fn read(data_dir: &Path) -> io::Result<Option<Self>> {
        match fs::read(path(data_dir)) {
            Ok(bytes) => decode(&bytes).map(Some),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Replaces the manifest, and returns when the new one is on disk.
    pub(super) fn write(&self, data_dir: &Path) -> io::Result<()> {
        let mut bytes = MAGIC.to_vec();
        bytes.push(VERSION);
        bytes.extend_from_slice(&codec::encode(&Contents {
            overlay: u64::from(!self.received),
            runs: self.tables.clone(),
            meta: self.meta.encode().into(),
            hash: self.hash,
        }));
        let crc = crc32fast::hash(&bytes);
        bytes.extend_from_slice(&crc.to_be_bytes());
        files::replace(&path(data_dir), &bytes)
    }

    /// Ensures that this manifest is on disk. `found` is the one that was read. If they are equal,
    /// the file is only synced, which needs no disk space.
    pub(super) fn settle(&self, data_dir: &Path, found: Option<&Self>) -> io::Result<()> {
        let path = path(data_dir);
        if found == Some(self) && path.try_exists()? {
            fs::File::open(&path)?.sync_all()?;
            return files::sync_parent(&path);
        }
        self.write(data_dir)
    }

    /// Removes all files that the manifest does not list.
    pub(super) fn remove_others(&self, data_dir: &Path) -> io::Result<()> {
        for entry in fs::read_dir(root(data_dir))? {
            let found = entry?.path();
            let kept = found == path(data_dir)
                || self
                    .tables
                    .iter()
                    .any(|number| found == table_path(data_dir, *number));
            if kept {
                continue;
            }
            super::remove(&found);
        }
        Ok(())
    }
}

/// Removes files that were being written when the node stopped.
pub(super) fn remove_unfinished(data_dir: &Path) -> io::Result<()> {
    let entries = match fs::read_dir(root(data_dir)) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
    };
    for entry in entries {
        let found = entry?.path();
        let ends = found.extension().and_then(|extension| extension.to_str());
        if matches!(ends, Some("building" | "tmp")) {
            fs::remove_file(&found)?;
        }
    }
    Ok(())
}

/// Returns an error unless the ledger's directory is there, and the process has the descriptors for
/// writing an SSTable.
pub(super) fn check_directory(data_dir: &Path) -> io::Result<()> {
    const DESCRIPTORS: usize = 4;
    let opened = (0..DESCRIPTORS).map(|_| fs::File::open(root(data_dir)));
    opened.collect::<io::Result<Vec<_>>>().map(drop)
}

/// Creates the ledger's directory.
pub(super) fn create(data_dir: &Path) -> io::Result<()> {
    fs::create_dir_all(root(data_dir))?;
    files::sync_parent(&root(data_dir))
}

/// Returns a number higher than all those in use in the directory.
pub(super) fn next_number(data_dir: &Path) -> io::Result<u64> {
    let mut highest = 0;
    for entry in fs::read_dir(root(data_dir))? {
        let path = entry?.path();
        let number = path.file_stem().and_then(|stem| stem.to_str());
        let number = number.and_then(|stem| stem.parse().ok());
        highest = highest.max(number.unwrap_or(0));
    }
    Ok(highest + 1)
}
