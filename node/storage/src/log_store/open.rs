//! Opening of the log. Verifies that it holds everything that was acknowledged.

use std::collections::{BTreeMap, VecDeque};
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::path::PathBuf;

use prost::Message as _;
use quorun_model::codec;

use super::ahead::WriteAhead;
use super::behind::{Behind, COMMITTED_KEY, HISTORY_KEY, STATE_KEY};
use super::change::Changes;
use super::disk::{Batch, Disk};
use super::memory::Inner;
use super::record::{self, Extent};
use super::watermark::{State, Watermark};
use super::{Location, read_record};
use crate::cluster::ClusterId;
use crate::entry::{DiskLogId, LogId, next_index};
use crate::error::{Error, NewerFormat};
use crate::files;
use crate::history::History;

/// An open log. The database has everything on disk.
pub(super) struct Opened {
    pub(super) disk: Disk,
    pub(super) ahead: WriteAhead,
    pub(super) watermark: Watermark,
    pub(super) behind: Behind,
    pub(super) inner: Inner,
}

/// Opens the database, repeats the changes that only the write-ahead files have, and compares the
/// result with the watermark. Writes nothing before that.
pub(super) fn open(location: &Location) -> Result<Opened, Error> {
    let path = location.log();
    let failed = |error: io::Error| Error::of_io(&format!("open {}", path.display()), &error);
    let at_mark = |error: io::Error| {
        let path = location.watermark();
        if let Some(newer) = NewerFormat::of(&error) {
            return Error::Newer { path, newer };
        }
        if error.kind() == io::ErrorKind::InvalidData {
            let what = error.to_string();
            return Error::Damaged { path, what };
        }
        Error::of_io(&path.display().to_string(), &error)
    };
    std::fs::create_dir_all(&location.data_dir)
        .and_then(|()| files::sync_parent(&location.data_dir))
        .map_err(|error| {
            Error::of_io(&format!("create {}", location.data_dir.display()), &error)
        })?;
    let (watermark, mark) = Watermark::open(&location.watermark()).map_err(at_mark)?;
    if let Some(mark) = &mark {
        check_owner(location, location.watermark(), mark)?;
    }
    let acknowledged = mark.as_ref().map_or(0, |mark| mark.change);
    let disk = Disk::open(&path).map_err(|error| {
        if acknowledged > 0 && is_damage(&error) {
            let what = error.to_string();
            return Error::Damaged {
                path: path.clone(),
                what,
            };
        }
        failed(error)
    })?;
    let damaged = |what: String| match disk.check_room() {
        // Reads fail too once sled's own thread has found no room.
        Err(error) => failed(error),
        Ok(()) => Error::Damaged {
            path: path.clone(),
            what,
        },
    };
    let (state, committed, history) = read_summary(&disk).map_err(|error| {
        let path = path.clone();
        match NewerFormat::of(&error) {
            Some(newer) => Error::Newer { path, newer },
            None => damaged(error.to_string()),
        }
    })?;
    if let Some(state) = &state {
        check_owner(location, path.clone(), state)?;
    } else if acknowledged > 0 {
        return Err(damaged(format!(
            "it is empty, but {acknowledged} changes were acknowledged"
        )));
    }
    let state = state.unwrap_or_else(|| State::new(location.cluster.0, location.node));
    let stored = next_index(state.last().as_ref());
    let (records, garbage) = check_records(&disk, &state, &history).map_err(damaged)?;
    let mut inner = Inner::new(&state, committed, records.clone(), history);
    let mut behind = Behind::new(state, committed, records, garbage);
    let mut ahead = None;
    if behind.state.key != 0 {
        let found = WriteAhead::open(&path, behind.state.key).map_err(|error| {
            if error.kind() == io::ErrorKind::InvalidData {
                damaged(error.to_string())
            } else {
                failed(error)
            }
        })?;
        let found = ahead.insert(found);
        replay(found, &disk, &mut inner, &mut behind).map_err(damaged)?;
    }
    compare(location, &behind.state, mark)?;

    let written = || {
        remove_unfinished(&disk, stored)?;
        let mut ahead = match ahead {
            Some(ahead) => ahead,
            None => {
                behind.state.key = new_key();
                WriteAhead::create(&path, behind.state.key)?
            }
        };
        inner.update_records(behind.store(&disk)?);
        disk.sync()?;
        ahead.restart()?;
        watermark.write(&behind.state)?;
        watermark.sync()?;
        Ok(ahead)
    };
    let ahead = written().map_err(failed)?;
    Ok(Opened {
        disk,
        ahead,
        watermark,
        behind,
        inner,
    })
}

/// Returns whether a database cannot be opened because of its content. Otherwise the host is the
/// reason, such as a full disk.
fn is_damage(error: &io::Error) -> bool {
    use io::ErrorKind::{NotFound, QuotaExceeded, StorageFull, WouldBlock};
    match error.kind() {
        NotFound => true,
        StorageFull | QuotaExceeded | WouldBlock => false,
        _ => error.raw_os_error().is_none(),
    }
}

/// Returns a random key. It is never 0.
fn new_key() -> u64 {
    RandomState::new().hash_one(()) | 1
}

/// Reads the state, the committed position, and the history of the purged entries.
fn read_summary(disk: &Disk) -> io::Result<(Option<State>, Option<LogId>, History)> {
    let wrong = |what: &str, error: &dyn std::fmt::Display| {
        io::Error::new(io::ErrorKind::InvalidData, format!("{what}: {error}"))
    };
    let state = disk
        .get(STATE_KEY)?
        .map(|bytes| State::decode(&bytes))
        .transpose()
        .map_err(|error| match NewerFormat::of(&error) {
            Some(_) => error,
            None => wrong("its state", &error),
        })?;
    let committed: Option<DiskLogId> = disk
        .get(COMMITTED_KEY)?
        .map(|bytes| codec::decode(&bytes))
        .transpose()
        .map_err(|error| wrong("the committed position", &error))?;
    let history = disk
        .get(HISTORY_KEY)?
        .map(|bytes| History::decode(&bytes))
        .transpose()
        .map_err(|error| wrong("its history", &error))?
        .unwrap_or_default();
    let purged = state.as_ref().and_then(State::purged);
    history.truncate(next_index(purged.as_ref()));
    if let Some(purged) = purged {
        history.begin_behind(purged);
    }
    Ok((state, committed.map(Into::into), history))
}

/// Repeats the changes that the database lacks.
fn replay(
    ahead: &WriteAhead,
    disk: &Disk,
    inner: &mut Inner,
    behind: &mut Behind,
) -> Result<(), String> {
    let text = |error: io::Error| error.to_string();
    for record in ahead.records(behind.state.change).map_err(text)? {
        let number = behind.state.change + 1;
        if record.number != number {
            return Err(format!(
                "change {number} is missing or damaged in its write-ahead files, which have change {}",
                record.number
            ));
        }
        let wrong = |what: String| format!("change {number} of its write-ahead files: {what}");
        let changes = Changes::decode(record.body).map_err(|error| wrong(error.to_string()))?;
        for change in changes.iter() {
            inner.replay(change).map_err(wrong)?;
            behind
                .apply(change, disk)
                .map_err(|error| wrong(text(error)))?;
        }
        behind.state.change = number;
        if behind.state.chain != record.chain {
            return Err(wrong("it belongs to another log".to_owned()));
        }
    }
    Ok(())
}

/// Compares the log with its watermark.
fn compare(location: &Location, state: &State, mark: Option<State>) -> Result<(), Error> {
    #[cfg(feature = "bugs")]
    if quorun_model::bugs::Bug::SkipWatermark.is_on() {
        return Ok(());
    }
    let Some(mark) = mark else {
        // The node may have stopped before it wrote the first watermark.
        return match state.change {
            0 => Ok(()),
            change => Err(Error::Damaged {
                path: location.watermark(),
                what: format!("it is empty, but the log has seen {change} changes"),
            }),
        };
    };
    let what = if state.change < mark.change {
        format!(
            "it ends with change {} and entry {}, but change {} and entry {} were acknowledged",
            state.change,
            describe(state.last()),
            mark.change,
            describe(mark.last()),
        )
    } else if state.change == mark.change && !state.equals(&mark) {
        format!(
            "change {} is not the one that was acknowledged",
            state.change
        )
    } else {
        return Ok(());
    };
    Err(Error::Damaged {
        path: location.log(),
        what,
    })
}

fn describe(id: Option<LogId>) -> String {
    id.map_or_else(|| "none".to_owned(), |id| id.index.to_string())
}

fn check_owner(location: &Location, path: PathBuf, state: &State) -> Result<(), Error> {
    let cluster = ClusterId(state.cluster);
    if cluster == location.cluster && state.node == location.node {
        return Ok(());
    }
    Err(Error::Foreign {
        path,
        found: format!("node {} of cluster {cluster}", state.node),
        expected: format!("node {} of cluster {}", location.node, location.cluster),
    })
}

/// Removes the records of entries from `end` on, which an interrupted write has left. Records are
/// written before the state that includes them.
fn remove_unfinished(disk: &Disk, end: u64) -> io::Result<()> {
    let from = record::key(end, 0);
    let mut batch = Batch::default();
    let mut count = 0;
    for pair in disk.scan_prefix(&[record::TABLE]).rev() {
        let (key, _) = pair?;
        if key[..] < from[..] {
            break;
        }
        batch.remove(key);
        count += 1;
    }
    if count > 0 {
        tracing::info!(
            records = count,
            "removed what a crash has left of a change of the log"
        );
        disk.apply_batch(batch)?;
    }
    Ok(())
}

/// Reads all records and adds their entries to the history. Checks that each record is intact, that
/// it follows the one before it, and that the last one ends where the state says.
fn check_records(
    disk: &Disk,
    state: &State,
    history: &History,
) -> Result<(BTreeMap<u64, Extent>, VecDeque<Extent>), String> {
    let (mut records, mut garbage) = (BTreeMap::new(), VecDeque::new());
    let next_purged = next_index(state.purged().as_ref());
    let end = next_index(state.last().as_ref());
    let mut previous: Option<(u64, u32)> = None;
    let mut expected_part = None;
    for pair in disk.scan_prefix(&[record::TABLE]) {
        let (key, value) = pair.map_err(|error| error.to_string())?;
        let (first, part) = record::parts_of_key(&key).map_err(|error| error.to_string())?;
        if first >= end {
            break; // left by an interrupted write
        }
        if part > 0 {
            // The other parts of a record were read with part 0. Only parts of purged records may
            // remain alone.
            if first >= next_purged && expected_part != Some((first, part)) {
                return Err(format!("part {part} of record {first} is alone"));
            }
            expected_part = Some((first, part + 1));
            continue;
        }
        expected_part = Some((first, 1));
        let parts = record::count_parts(first, &value).map_err(|error| error.to_string())?;
        let extent = Extent {
            first,
            last: first,
            parts,
        };
        let Some(read) = read_record(disk, extent).map_err(|error| error.to_string())? else {
            if first < next_purged {
                garbage.push_back(extent); // its removal was cut short
                continue;
            }
            return Err(format!("a part of record {first} is missing"));
        };
        let extent = Extent {
            last: first + read.entries.len() as u64 - 1,
            ..extent
        };
        if extent.last < next_purged {
            garbage.push_back(extent);
            continue;
        }
        match previous {
            Some((next, chain)) if next != first || chain != read.before => {
                return Err(format!("record {first} does not follow the one before it"));
            }
            None if first > next_purged && next_purged > 0 => {
                return Err(format!(
                    "entries {next_purged} to {} are missing",
                    first - 1
                ));
            }
            _ => {}
        }
        let chain = read.entries.iter().fold(read.before, record::chain);
        for entry in &read.entries {
            let entry = entry.decode().map_err(|error| error.to_string())?;
            if entry.id.index >= next_purged {
                history.push(&entry);
            }
        }
        previous = Some((extent.last + 1, chain));
        records.insert(first, extent);
    }
    match previous {
        Some((next, _)) if next != end => Err(format!(
            "its last entry is {}, but it should be {}",
            next - 1,
            describe(state.last())
        )),
        Some((_, chain)) if chain != state.chain => {
            Err("its entries are not those that were written".to_owned())
        }
        None if state.last() != state.purged() => Err(format!(
            "it has no entries, but should reach to {}",
            describe(state.last())
        )),
        _ => Ok((records, garbage)),
    }
}
