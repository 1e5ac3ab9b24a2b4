//! The watermark: a small file that records what the log must contain.
//!
//! sled may open a truncated database without an error, as if the missing end had never been
//! written. A damaged last record of the write-ahead files looks like one that a power failure has
//! torn. A node that forgets a vote or an acknowledged entry in this way can break every guarantee
//! of the cluster. Therefore the log's [`State`] is also written to this file before a change is
//! acknowledged, and the next start compares the two.
//!
//! Nobody waits until the file is on disk. A power failure may leave an older state, which covers
//! fewer changes but is valid. The file has two slots, which are written in turn. If a write is
//! torn, the other slot still has the state before it.

use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt;
use std::path::Path;

use quorun_model::{NodeId, codec};
use serde::{Deserialize, Serialize};

use crate::entry::{DiskLogId, LogId, Vote};
use crate::error::NewerFormat;

/// Version of the log's format. Version 1 had no write-ahead files.
const FORMAT: u8 = 2;
const SLOT: usize = 512;
const MAGIC: &[u8; 8] = b"QUORUNWM";
/// Length of the header in bytes: magic, length of the body, CRC-32 of the body.
const HEAD: usize = 8 + 2 + 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct DiskVote {
    term: u64,
    node: NodeId,
    committed: bool,
}

/// Summary of the log's contents. It is in the database and in the watermark.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct State {
    /// Number of changes so far.
    pub(super) change: u64,
    /// Cluster and node to which the log belongs.
    pub(super) cluster: [u8; 16],
    pub(super) node: NodeId,
    vote: Option<DiskVote>,
    purged: Option<DiskLogId>,
    last: Option<DiskLogId>,
    /// Chain value after the last entry.
    pub(super) chain: u32,
    /// Secret key of the checksums in the write-ahead files; 0 in version 1, which has none.
    #[serde(default)]
    pub(super) key: u64,
}

impl State {
    pub(super) const fn new(cluster: [u8; 16], node: NodeId) -> Self {
        Self {
            change: 0,
            cluster,
            node,
            vote: None,
            purged: None,
            last: None,
            chain: 0,
            key: 0,
        }
    }

    /// Returns the encoding on disk. Its version is that of the whole log, so it must also change
    /// with the encoding of the entries.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = codec::encode(self);
        bytes[0] = FORMAT;
        bytes
    }

    pub(super) fn decode(bytes: &[u8]) -> io::Result<Self> {
        let mut bytes = bytes.to_vec();
        match bytes.first_mut() {
            Some(version) if *version == FORMAT => *version = codec::VERSION,
            Some(&mut newer) if newer > FORMAT => return Err(NewerFormat::error(newer, FORMAT)),
            _ => {}
        }
        codec::decode(&bytes).map_err(|error| invalid(&error.to_string()))
    }

    /// Returns whether two logs are the same. Only one may have got its key already.
    pub(super) fn equals(&self, other: &Self) -> bool {
        let key = self.key;
        *self
            == Self {
                key,
                ..other.clone()
            }
    }

    pub(super) fn vote(&self) -> Option<Vote> {
        self.vote.map(|vote| Vote {
            term: vote.term,
            node: vote.node,
            committed: vote.committed,
        })
    }

    pub(super) fn set_vote(&mut self, vote: Vote) {
        self.vote = Some(DiskVote {
            term: vote.term,
            node: vote.node,
            committed: vote.committed,
        });
    }

    /// Returns the id of the last purged entry.
    pub(super) fn purged(&self) -> Option<LogId> {
        self.purged.map(Into::into)
    }

    pub(super) fn set_purged(&mut self, purged: Option<LogId>) {
        self.purged = purged.map(Into::into);
    }

    /// Returns the id of the last entry. If the log is empty, this is the last purged one.
    pub(super) fn last(&self) -> Option<LogId> {
        self.last.map(Into::into)
    }

    pub(super) fn set_last(&mut self, last: Option<LogId>) {
        self.last = last.map(Into::into);
    }
}

/// The watermark's file, open for writing.
#[derive(Debug)]
pub(super) struct Watermark {
    file: File,
}

impl Watermark {
    /// Opens or creates the file, and reads the newest state in it. Returns `None` for the state if
    /// the file is new or its creation was interrupted.
    pub(super) fn open(path: &Path) -> io::Result<(Self, Option<State>)> {
        let mut file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)?;
        let mut slots = vec![0; 2 * SLOT];
        let length = file.metadata()?.len();
        if length < slots.len() as u64 {
            if length > 0
                && file
                    .read_at(&mut slots, 0)
                    .is_ok_and(|_| slots.iter().any(|b| *b != 0))
            {
                return Err(invalid("the watermark is cut short"));
            }
            slots.fill(0);
            file.set_len(0)?;
            file.write_all(&slots)?;
            file.sync_all()?;
            crate::files::sync_parent(path)?;
            return Ok((Self { file }, None));
        }
        file.read_exact_at(&mut slots, 0)?;
        let (a, b) = slots.split_at(SLOT);
        let newest = match (read_slot(a), read_slot(b)) {
            (Ok(a), Ok(b)) => [a, b]
                .into_iter()
                .flatten()
                .max_by_key(|state| state.change),
            (Err(error), _) | (_, Err(error)) if NewerFormat::of(&error).is_some() => {
                return Err(error);
            }
            // One slot may be torn by a power failure while it was written.
            (Ok(other), Err(_)) | (Err(_), Ok(other)) => other,
            (Err(error), Err(_)) => return Err(error),
        };
        Ok((Self { file }, newest))
    }

    /// Writes a state without waiting for the disk.
    pub(super) fn write(&self, state: &State) -> io::Result<()> {
        let body = state.encode();
        let mut slot = Vec::with_capacity(SLOT);
        slot.extend_from_slice(MAGIC);
        let length = u16::try_from(body.len())
            .ok()
            .filter(|_| HEAD + body.len() <= SLOT);
        let length = length.ok_or_else(|| invalid("the state does not fit into the watermark"))?;
        slot.extend_from_slice(&length.to_be_bytes());
        slot.extend_from_slice(&crc32fast::hash(&body).to_be_bytes());
        slot.extend_from_slice(&body);
        slot.resize(SLOT, 0);
        let offset = (state.change % 2) * SLOT as u64;
        self.file.write_all_at(&slot, offset)
    }

    /// Returns when the last state is on disk.
    pub(super) fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}

fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

fn read_slot(slot: &[u8]) -> io::Result<Option<State>> {
    if slot.iter().all(|byte| *byte == 0) {
        return Ok(None);
    }
    let damaged = || invalid("the watermark is damaged");
    let (head, rest) = slot.split_at(HEAD);
    let (magic, head) = head.split_at(MAGIC.len());
    let (length, crc) = head.split_at(2);
    if magic != MAGIC {
        return Err(damaged());
    }
    let length = length.iter().fold(0, |n, byte| n << 8 | usize::from(*byte));
    let body = rest.get(..length).ok_or_else(damaged)?;
    if crc32fast::hash(body).to_be_bytes() != crc {
        return Err(damaged());
    }
    State::decode(body).map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(change: u64) -> State {
        State {
            change,
            ..State::new([9; 16], 3)
        }
    }

    #[test]
    fn newest_state_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log.watermark");
        let (watermark, found) = Watermark::open(&path).unwrap();
        assert_eq!(found, None);
        for change in 1..=5 {
            watermark.write(&state(change)).unwrap();
            assert_eq!(Watermark::open(&path).unwrap().1, Some(state(change)));
        }
    }

    #[test]
    fn torn_slot_falls_back_to_older_state() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log.watermark");
        let (watermark, _) = Watermark::open(&path).unwrap();
        watermark.write(&state(1)).unwrap();
        watermark.write(&state(2)).unwrap();
        watermark.file.write_all_at(b"torn", 20).unwrap();
        assert_eq!(Watermark::open(&path).unwrap().1, Some(state(1)));
        watermark
            .file
            .write_all_at(b"torn", SLOT as u64 + 20)
            .unwrap();
        Watermark::open(&path).unwrap_err();
    }

    #[test]
    fn newer_format_is_not_damage() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log.watermark");
        let (watermark, _) = Watermark::open(&path).unwrap();
        watermark.write(&state(1)).unwrap();
        // Write the next state as a newer program would.
        let mut body = state(2).encode();
        body[0] = 9;
        let mut slot = MAGIC.to_vec();
        slot.extend_from_slice(&u16::try_from(body.len()).unwrap().to_be_bytes());
        slot.extend_from_slice(&crc32fast::hash(&body).to_be_bytes());
        slot.extend_from_slice(&body);
        watermark.file.write_all_at(&slot, 0).unwrap();
        let error = Watermark::open(&path).unwrap_err();
        let newer = NewerFormat {
            found: 9,
            known: FORMAT,
        };
        assert_eq!(NewerFormat::of(&error), Some(newer));
    }

    #[test]
    fn largest_state_fits() {
        let dir = tempfile::tempdir().unwrap();
        let (watermark, _) = Watermark::open(&dir.path().join("wm")).unwrap();
        let id = LogId {
            term: u64::MAX,
            index: u64::MAX,
        };
        let mut state = State::new([255; 16], u64::MAX);
        state.change = u64::MAX;
        state.chain = u32::MAX;
        state.key = u64::MAX;
        state.set_vote(Vote {
            term: u64::MAX,
            node: u64::MAX,
            committed: true,
        });
        state.set_purged(Some(id));
        state.set_last(Some(id));
        watermark.write(&state).unwrap();
    }
}
