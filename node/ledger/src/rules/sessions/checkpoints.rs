//! The checkpoint of a session, and how its runs and its container replace it.
//!
//! Runs end in any order, and each brings the whole state of the container. The session keeps the
//! newest. A run whose checkpoint is overtaken gets the newer one, so the runs in the order of
//! their ends are a history. If a checkpoint cannot be kept, the session is parked, so that its
//! next run sees what is committed.
//!
//! A checkpoint also has what the other runs under way have written so far. The session notes these
//! runs, and none of them is repeated on top of its own writes unless it has asked for that.

use std::collections::BTreeSet;

use quorun_model::checkpoint::{Checkpoint, Saved};
use quorun_model::file::FileHash;
use quorun_model::job::{Job, JobId, JobState, Output};
use quorun_model::{RULES_ATTEMPTS, RULES_RECORDS, RULES_SAFE_DEFAULTS};
use uuid::Uuid;

use super::history;
use crate::command::{Rejection, Reply};
use crate::keys;
use crate::rules::files::{self, file_shares, identity};
use crate::rules::owners::usage;
use crate::session::{InContainer, Session};
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;

/// Retention of a segment that is saved between runs, in milliseconds. It is short, because a
/// process that keeps writing replaces such segments every few seconds. Those in use stay.
const SEGMENT_RETENTION_MS: u64 = 120_000;

// Reasons for a run without a checkpoint. They are part of the ledger, so all versions must use
// the same texts.
const ENDED: &str = "the run was ended before it could save them";
const GIVEN_UP: &str = "the session was rewound, paused or moved during the run";
const NOT_STORED: &str = "the files of the session's owner have no room for them";
const NO_SHARE: &str = "they exceed the end user's share of the owner's storage quota";

/// Returns the session of a run in a container.
pub(crate) fn session_of<S: Store>(
    tx: &Transaction<S>,
    job: &Job,
) -> Result<Option<Session>, StoreError> {
    match job.run_id() {
        Some(run) if job.in_container().is_some() => tx.view().session(run.session),
        _ => Ok(None),
    }
}

/// Gives up the container of a session. The caller must write the record.
pub(crate) fn park<S: Store>(
    tx: &mut Transaction<S>,
    session: &mut Session,
) -> Result<(), StoreError> {
    let Some(live) = session.live.take() else {
        return Ok(());
    };

    if let Some(node) = tx.node_mut(live.node)
        && node.hosting.generation == live.generation
    {
        let hosting = &mut node.hosting;
        hosting.reserved_mb = hosting.reserved_mb.saturating_sub(live.memory_mb);
        hosting.reserved_millicpus = hosting.reserved_millicpus.saturating_sub(live.millicpus);
    }
    usage::stop_meter(tx, live.node, session.id)
}

/// Returns whether an owner has all files of a checkpoint.
pub(crate) fn is_stored<S: Store>(
    tx: &Transaction<S>,
    owner: Option<&str>,
    checkpoint: &Checkpoint,
) -> Result<bool, StoreError> {
    let owner = owner.unwrap_or_default();
    for stored in checkpoint.stored_files() {
        if tx.view().file(owner, stored.hash)?.is_none() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Replaces or removes the checkpoint of a session, which holds its files like a job with the
/// session's ID.
pub(crate) fn replace<S: Store>(
    tx: &mut Transaction<S>,
    session: &Session,
    new: Option<&Checkpoint>,
) -> Result<(), StoreError> {
    let old = tx.view().checkpoint(session.id)?;
    let old_files = file_hashes(old.as_ref());
    let new_files = file_hashes(new);
    let owner = session.owner.as_deref().unwrap_or_default();
    let user_key = |hash: &FileHash| keys::file_user(*hash, owner, JobId::new(session.id));

    for hash in old_files.difference(&new_files) {
        tx.remove(user_key(hash))?;
    }
    if tx.counters.rules >= RULES_RECORDS {
        for hash in old_files.difference(&new_files) {
            files::expire_soon(tx, owner, *hash, SEGMENT_RETENTION_MS)?;
            history::add(tx, owner, *hash)?;
        }
    }

    for hash in new_files.difference(&old_files) {
        tx.put(user_key(hash), &())?;
    }
    match new {
        Some(new) => tx.put(keys::checkpoint(session.id), new),
        None => tx.remove(keys::checkpoint(session.id)),
    }
}

fn file_hashes(checkpoint: Option<&Checkpoint>) -> BTreeSet<FileHash> {
    let files = checkpoint.into_iter().flat_map(Checkpoint::stored_files);
    files.map(|stored| stored.hash).collect()
}

/// Adds a new run to those that are under way. The caller must write the record.
pub(crate) fn begin<S: Store>(
    tx: &mut Transaction<S>,
    session: &mut Session,
    job: JobId,
    run: &InContainer,
) -> Result<(), StoreError> {
    session.used_ms = tx.counters.steady_ms();
    let awaited_until = run
        .awaited_ms
        .map(|time| session.used_ms.saturating_add(time));
    session.active.insert(job, awaited_until);
    if run.ordered {
        session.last_ordered = Some(job);
    }

    if run.from.is_some() && (run.rewinds || tx.view().checkpoint(session.id)?.is_none()) {
        park(tx, session)?;
        replace(tx, session, run.from.as_ref())?;
    }
    Ok(())
}

/// Returns whether the container of an epoch is still that of its session.
fn has_container<S>(tx: &Transaction<S>, session: &Session, epoch: u64) -> bool {
    let node = session.live.and_then(|live| tx.nodes.get(&live.node));
    session.epoch == epoch && node.is_some_and(|node| session.has_container_on(node))
}

/// Takes over what the container of an epoch has saved, or notes in it why not.
fn take_over<S: Store>(
    tx: &mut Transaction<S>,
    session: &mut Session,
    epoch: u64,
    saved: &mut Saved,
) -> Result<(), StoreError> {
    if !has_container(tx, session, epoch) {
        saved.failure.get_or_insert_with(|| GIVEN_UP.to_owned());
        return Ok(());
    }

    let current = tx.view().checkpoint(session.id)?.unwrap_or_default();
    let new = &saved.checkpoint;
    let (current_container, current_number) = current.version;
    let (new_container, new_number) = new.version;
    let is_same_container = new_container == current_container;

    // A later checkpoint has these changes too, and shows that the container was used again.
    if saved.failure.is_none() && is_same_container && new_number < current_number {
        saved.checkpoint = current;
        return Ok(());
    }

    // A container that has crashed can have committed after its successor began.
    if !is_same_container && new.base != current.version {
        saved.failure.get_or_insert_with(|| GIVEN_UP.to_owned());
    } else if !is_stored(tx, session.owner.as_deref(), new)? {
        let has_share = tx.counters.rules >= RULES_ATTEMPTS && session.settings.end_user.is_some();
        let reason = if has_share {
            NO_SHARE
        } else if tx.counters.rules >= RULES_SAFE_DEFAULTS {
            crate::rules::files::QUOTA_FULL
        } else {
            NOT_STORED
        };
        saved.failure.get_or_insert_with(|| reason.to_owned());
    }

    let is_newer = !is_same_container || new_number > current_number;
    if saved.failure.is_none() && is_newer {
        session.failed_on.clear();
        if tx.counters.rules >= RULES_RECORDS && new.segments != current.segments {
            note_runs_under_way(tx, session, new)?;
        }
        replace(tx, session, Some(new))?;
    }

    if saved.failure.is_some() || (saved.parks && !is_in_use(tx, session)) {
        park(tx, session)?;
    }
    Ok(())
}

/// Returns whether a run needs the container of a session. On a draining node, those that are queued
/// wait for its parking.
fn is_in_use<S>(tx: &Transaction<S>, session: &Session) -> bool {
    let node = session.live.and_then(|live| tx.nodes.get(&live.node));
    match node {
        Some(node) if node.draining && tx.counters.rules >= RULES_RECORDS => {
            let mut active = session.active.keys();
            active.any(|job| node.hosting.runs.contains(job))
        }
        _ => !session.active.is_empty(),
    }
}

/// Notes the runs that had begun in the session's container when it made a checkpoint.
fn note_runs_under_way<S: Store>(
    tx: &Transaction<S>,
    session: &mut Session,
    checkpoint: &Checkpoint,
) -> Result<(), StoreError> {
    let has_begun = |job: Job| {
        job.state == JobState::Running
            && job.run_id().is_some_and(|run| run.number <= checkpoint.run)
    };
    for id in session.active.keys() {
        if !session.partly_saved.contains(id) && tx.view().job(*id)?.is_some_and(has_begun) {
            session.partly_saved.insert(*id);
        }
    }
    Ok(())
}

/// Returns whether another attempt of a run can begin with writes of the last one, without having
/// asked for that. The ledger knows only that files were saved while the run was under way.
pub(crate) fn would_act_twice<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
) -> Result<bool, StoreError> {
    let Some(mut session) = session_of(tx, job)? else {
        return Ok(false);
    };
    let Some(run) = job.run.as_deref() else {
        return Ok(false);
    };

    // A run of the last release can be in a checkpoint from before the ledger took notes.
    if run.provider.is_none()
        && let Some(checkpoint) = tx.view().checkpoint(session.id)?
        && let Some(id) = job.run_id()
        && id.number <= checkpoint.run
        && checkpoint.version != (0, 0)
    {
        session.partly_saved.insert(job.id);
        tx.put(keys::session(session.id), &session)?;
    }

    let repeats = run.container.is_some_and(|run| run.repeats);
    #[cfg(feature = "bugs")]
    let repeats = repeats || quorun_model::bugs::Bug::RepeatSavedRun.is_on();
    Ok(!repeats && session.partly_saved.contains(&job.id))
}

/// Ends a run in its session, and gives its output the checkpoint after it.
pub(crate) fn finish<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
    output: &mut Output,
) -> Result<(), StoreError> {
    let Some(run) = job.in_container() else {
        return Ok(());
    };
    let reported = output.saved.take();
    let Some(mut session) = session_of(tx, job)? else {
        return Ok(());
    };
    let is_awaited = session.is_awaited(job.id);
    session.active.remove(&job.id);
    let was_saved = session.partly_saved.remove(&job.id);

    let mut saved = match reported {
        Some(mut saved) => {
            take_over(tx, &mut session, run.epoch, &mut saved)?;
            saved
        }
        None => Box::new(Saved {
            failure: (!run.instant).then(|| ENDED.to_owned()),
            ..Saved::default()
        }),
    };

    // The container of a cancelled run saves its writes with the next checkpoint.
    let will_be_saved = tx.counters.rules >= RULES_RECORDS
        && job.state == JobState::Running
        && has_container(tx, &session, run.epoch);
    saved.partly = saved.failure.is_some() && (was_saved || will_be_saved);

    if saved.failure.is_some() || run.instant {
        saved.checkpoint = tx.view().checkpoint(session.id)?.unwrap_or_default();
    }
    let owner = job.owner.as_deref().unwrap_or_default();
    for stored in saved.checkpoint.stored_files() {
        tx.put(keys::file_user(stored.hash, owner, job.id), &())?;
    }

    let number = job.run_id().map_or(0, |run| run.number);
    let ended_before = std::mem::replace(&mut session.last_ended, number);
    // In the usual order, the record stays smaller.
    let is_in_order = ended_before == number.saturating_sub(1);
    saved.follows = if is_in_order {
        None
    } else {
        Some(ended_before)
    };

    // Nobody may read the result of a run in the background, or of one that does nothing.
    saved.dropped_checkpoints = session.dropped_checkpoints;
    if is_awaited && !run.instant {
        session.dropped_checkpoints = 0;
    }

    output.saved = Some(saved);
    tx.put(keys::session(session.id), &session)
}

/// Parks the session of a run whose attempt has failed, so that another node gets the next one.
pub(crate) fn attempt_failed<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
) -> Result<(), StoreError> {
    let Some(mut session) = session_of(tx, job)? else {
        return Ok(());
    };
    let is_current = job
        .in_container()
        .is_some_and(|run| run.epoch == session.epoch);
    if !is_current {
        return Ok(());
    }

    session.failed_on.extend(job.node);
    park(tx, &mut session)?;
    tx.put(keys::session(session.id), &session)
}

/// Commits what a container has saved between runs. A majority must have the files `new`.
pub(crate) fn save<S: Store>(
    tx: &mut Transaction<S>,
    id: Uuid,
    epoch: u64,
    mut saved: Saved,
    new: &[FileHash],
    max_bytes: u64,
) -> Result<Reply, StoreError> {
    let Some(mut session) = tx.view().session(id)? else {
        identity::discard_unrecorded(tx, new)?;
        return Ok(Reply::Rejected(Rejection::UnknownSession));
    };

    if has_container(tx, &session, epoch) {
        let segments = saved
            .checkpoint
            .stored_files()
            .map(|stored| (stored.hash, stored.size));
        let owner = session.owner.as_deref().unwrap_or_default();
        history::make_room(tx, owner, &segments.collect(), max_bytes, Some(id))?;
    }
    record_segments(tx, &session, &saved.checkpoint, new, max_bytes)?;
    identity::discard_unrecorded(tx, new)?;

    // Making room for the segments can have changed the record.
    session = tx.view().session(id)?.unwrap_or(session);
    let was_live = session.live.is_some();
    take_over(tx, &mut session, epoch, &mut saved)?;

    // No run has this reason in its answer, so the next restore reports it.
    if let Some(reason) = saved.failure
        && was_live
        && session.live.is_none()
    {
        let mut checkpoint = tx.view().checkpoint(id)?.unwrap_or_default();
        checkpoint.stopped = Some(reason);
        tx.put(keys::checkpoint(id), &checkpoint)?;
    }

    tx.put(keys::session(id), &session)?;
    Ok(Reply::session_saved(has_container(tx, &session, epoch)))
}

/// Records the `new` segments of a checkpoint as files of the session's owner, as far as the quota
/// has room for them.
fn record_segments<S: Store>(
    tx: &mut Transaction<S>,
    session: &Session,
    checkpoint: &Checkpoint,
    new: &[FileHash],
    max_bytes: u64,
) -> Result<(), StoreError> {
    let owner = session.owner.as_deref().unwrap_or_default();
    let end_user = session.settings.end_user.as_deref();
    let replaced = file_shares::replaced_bytes(tx, owner, session.id, checkpoint)?;

    for stored in checkpoint.stored_files() {
        if new.contains(&stored.hash) {
            file_shares::store(
                tx,
                owner,
                end_user,
                *stored,
                SEGMENT_RETENTION_MS,
                max_bytes,
                replaced,
            )?;
        }
    }
    Ok(())
}
