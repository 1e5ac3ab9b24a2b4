//! The history of sessions, which gives way when its owner's quota is full.
//!
//! A segment becomes history when a session's checkpoint no longer has it. Earlier runs still hold it,
//! so that clients can go back to them. To make room, the segments go in the order in which they were
//! replaced. That has the following invariants:
//!
//! - A segment stays if anything but an earlier run needs it, such as a fork or an environment.
//! - Nothing goes unless that makes enough room for all files of a command, and none of those goes.
//! - A run loses only its checkpoint. Its result and its idempotency key stay.
//! - The next run that ends in its session reports the loss.

use std::collections::BTreeMap;

use quorun_model::file::{FileHash, StoredFile};
use quorun_model::job::{Job, JobId, JobState, Output};
use quorun_model::{RULES_HEALTH, RULES_SAFE_DEFAULTS};
use uuid::Uuid;

use crate::rules::files::{self, file_shares};
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;
use crate::{keys, view};

/// Number of segments and runs after which a search gives up, so that no batch takes long to apply.
/// It is part of the rules.
const MAX_EXAMINED: usize = 50_000;

/// Files that are stored together, with their sizes. The owner may have some of them already.
pub(crate) type NewFiles = BTreeMap<FileHash, u64>;

/// A segment that may go, with the runs that hold it.
struct Spare {
    hash: FileHash,
    file: StoredFile,
    runs: Vec<JobId>,
}

/// Returns whether a segment is also a client's upload. That keeps its retention, so it never gives way,
/// and stays charged to its end user.
pub(crate) fn is_upload<S: Store>(
    tx: &Transaction<S>,
    owner: &str,
    hash: FileHash,
) -> Result<bool, StoreError> {
    Ok(tx.counters.rules >= RULES_SAFE_DEFAULTS && files::of_run(tx, owner, hash)?.is_none())
}

/// Makes a segment the newest of its owner's history.
pub(crate) fn add<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
    hash: FileHash,
) -> Result<(), StoreError> {
    if tx.counters.rules < RULES_HEALTH {
        return Ok(());
    }
    let Some(file) = tx.view().file(owner, hash)? else {
        return Ok(());
    };
    if is_upload(tx, owner, hash)? {
        return Ok(());
    }
    forget(tx, owner, hash, file.size)?;
    file_shares::discharge(tx, owner, hash, file.size)?;

    let now = tx.counters.steady_ms();
    tx.put(keys::history(owner, now, hash), &hash)?;
    tx.put(keys::history_since(hash, owner), &now)?;
    files::count(tx, keys::history_totals(owner), |all| {
        files::add(all, file.size);
    })
}

/// Reverts [`add`], if the file is history.
pub(crate) fn forget<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
    hash: FileHash,
    size: u64,
) -> Result<(), StoreError> {
    let key = keys::history_since(hash, owner);
    let Some(since) = tx.view().read(&key)? else {
        return Ok(());
    };
    tx.remove(key)?;
    tx.remove(keys::history(owner, since, hash))?;
    files::count(tx, keys::history_totals(owner), |all| {
        all.files -= 1;
        all.bytes -= size;
    })
}

/// Returns whether this many bytes of an owner's history may go.
pub(crate) fn can_free<S: Store>(
    tx: &Transaction<S>,
    owner: &str,
    bytes: u64,
) -> Result<bool, StoreError> {
    Ok(!select(tx, owner, bytes, &NewFiles::new())?.is_empty())
}

/// Removes history if that gives an owner room for new files. The session that needs them
/// also learns what the others have lost.
pub(crate) fn make_room<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
    new: &NewFiles,
    max_bytes: u64,
    needed_by: Option<Uuid>,
) -> Result<(), StoreError> {
    let mut wanted = tx.view().bytes_of(owner)?;
    for (hash, size) in new {
        if tx.view().file(owner, *hash)?.is_none() {
            wanted = wanted.saturating_add(*size);
        }
    }
    if wanted <= max_bytes {
        return Ok(());
    }

    for Spare { hash, file, runs } in select(tx, owner, wanted - max_bytes, new)? {
        for run in runs {
            tx.remove(keys::file_user(hash, owner, run))?;
            drop_checkpoint(tx, run, needed_by)?;
        }
        files::remove_one(tx, owner, hash, file)?;
    }
    Ok(())
}

/// Makes room for the output files and the checkpoint of a job that ends.
pub(crate) fn make_room_for_result<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
    output: &Output,
    max_bytes: u64,
) -> Result<(), StoreError> {
    let outputs = output
        .files
        .iter()
        .filter_map(|file| Some((file.stored?, file.size)));
    let segments = output
        .saved
        .iter()
        .flat_map(|saved| saved.checkpoint.stored_files());
    let new = outputs
        .chain(segments.map(|stored| (stored.hash, stored.size)))
        .collect();
    let owner = job.owner.as_deref().unwrap_or_default();
    make_room(
        tx,
        owner,
        &new,
        max_bytes,
        job.run_id().map(|run| run.session),
    )
}

/// Returns the oldest segments that may go and have `bytes` together, or none.
fn select<S: Store>(
    tx: &Transaction<S>,
    owner: &str,
    mut bytes: u64,
    needed: &NewFiles,
) -> Result<Vec<Spare>, StoreError> {
    let view = tx.view();
    if view.history_bytes(owner)? < bytes {
        return Ok(Vec::new());
    }

    let mut selected = Vec::new();
    let mut examined = 0;
    for pair in view.pairs(keys::history_of(owner)) {
        let (key, hash) = pair?;
        let hash = view::decode(&key, &hash)?;
        if !needed.contains_key(&hash)
            && let Some(spare) = examine(tx, owner, hash, &mut examined)?
        {
            bytes = bytes.saturating_sub(spare.file.size);
            selected.push(spare);
        }
        if bytes == 0 {
            return Ok(selected);
        }
        if examined >= MAX_EXAMINED {
            break;
        }
    }
    Ok(Vec::new())
}

/// Returns a segment unless it must stay.
fn examine<S: Store>(
    tx: &Transaction<S>,
    owner: &str,
    hash: FileHash,
    examined: &mut usize,
) -> Result<Option<Spare>, StoreError> {
    *examined += 1;
    let view = tx.view();
    let Some(file) = files::of_run(tx, owner, hash)? else {
        return Ok(None);
    };
    // A client can have given its hash to a job or a problem.
    let finished = view.pairs(keys::finished_with_file(hash, owner)).next();
    if finished.transpose()?.is_some() || !view.versions_with_file(owner, hash)?.is_empty() {
        return Ok(None);
    }

    let users = keys::file_users(hash, owner);
    let prefix = users.0.len();
    let mut runs = Vec::new();
    for pair in view.pairs(users) {
        *examined += 1;
        let (key, _) = pair?;
        let job = match JobId::from_slice(&key[prefix..]) {
            Some(id) => view.job(id)?,
            None => None,
        };
        match job.filter(is_earlier_run) {
            Some(job) => runs.push(job.id),
            None => return Ok(None),
        }
    }
    Ok(Some(Spare { hash, file, runs }))
}

fn is_earlier_run(job: &Job) -> bool {
    job.in_container().is_some() && job.state == JobState::Finished && !job.is_last_run()
}

/// Notes that a run has lost its checkpoint.
fn drop_checkpoint<S: Store>(
    tx: &mut Transaction<S>,
    id: JobId,
    needed_by: Option<Uuid>,
) -> Result<(), StoreError> {
    let Some(mut job) = tx.view().job(id)? else {
        return Ok(());
    };
    match &mut job.run {
        Some(run) if !run.checkpoint_dropped => run.checkpoint_dropped = true,
        _ => return Ok(()),
    }
    tx.put(keys::job(id), &job)?;

    let own = job.run_id().map(|run| run.session);
    let other = needed_by.filter(|other| own != Some(*other));
    for id in own.into_iter().chain(other) {
        if let Some(mut session) = tx.view().session(id)? {
            session.dropped_checkpoints = session.dropped_checkpoints.saturating_add(1);
            tx.put(keys::session(id), &session)?;
        }
    }
    Ok(())
}
