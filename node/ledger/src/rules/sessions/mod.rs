//! Records of sessions: creation within the owner's quotas, changes, and removal.
//!
//! [`runs`] decides which job may follow in a session, and [`containers`] where it executes.
//! [`checkpoints`] keeps the state after it, and [`history`] drops earlier states when the quota is
//! full. [`environments`] are starting points. [`chains`] converts sessions that have no record.

pub(super) mod chains;
pub(super) mod checkpoints;
pub(super) mod containers;
pub(super) mod environments;
pub(super) mod history;
pub(super) mod runs;

use quorun_model::RULES_HEALTH;
use quorun_model::job::{Job, JobId};
use uuid::Uuid;

use crate::command::{QueueBound, Rejection, Reply, Submission};
use crate::rules::jobs::{accept, cancel};
use crate::rules::retention::{expire, purge};
use crate::session::{InContainer, RunId, Session, SessionSettings};
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;
use crate::{keys, stored_size, view};

/// Creates a session with its first run. A repeated command or request joins that run, as with any
/// job.
pub(crate) fn create<S: Store>(
    tx: &mut Transaction<S>,
    first: Submission,
    settings: SessionSettings,
    max_sessions: u64,
    queue: Option<QueueBound>,
) -> Result<Reply, StoreError> {
    let Submission { id, spec, key } = first;
    let Some(recorded) = spec.session.as_ref().and_then(|session| session.recorded) else {
        return Ok(Reply::Rejected(Rejection::UnknownSession));
    };
    let owner = spec.owner_name();
    if accept::find_existing(tx, id, &spec, key.as_ref())? == accept::Lookup::New {
        if let Some(other) = tx.view().session(recorded.id.session)? {
            return Ok(Reply::Rejected(Rejection::no_place_in_session(
                other.last_job,
            )));
        }
        if tx.view().sessions(owner)? >= max_sessions {
            return Ok(Reply::Rejected(Rejection::TooManySessions {
                limit: max_sessions,
            }));
        }
        if let Some(rejection) = over_quota(tx, owner, 0, recorded.max_bytes)? {
            return Ok(Reply::Rejected(rejection));
        }
    }
    let reply = accept::submit(tx, id, &spec, key, queue)?;
    if matches!(reply, Reply::Submitted { joined: false, .. }) {
        insert(tx, owner, settings, recorded.id, id)?;
        if let Some(run) = spec
            .session
            .as_ref()
            .and_then(|session| session.container.as_ref())
            && let Some(mut session) = tx.view().session(recorded.id.session)?
        {
            checkpoints::begin(tx, &mut session, id, run)?;
            tx.put(keys::session(session.id), &session)?;
        }
    }
    Ok(reply)
}

/// Writes the record of a session whose last run is `job`.
pub(crate) fn insert<S: Store>(
    tx: &mut Transaction<S>,
    owner: Option<&str>,
    settings: SessionSettings,
    run: RunId,
    job: JobId,
) -> Result<(), StoreError> {
    change_bytes(tx, owner, 0, stored_size::of_session(&settings))?;
    let session = Session::new(owner.map(ToOwned::to_owned), settings, run, job);
    tx.put(
        keys::owned_session(owner.unwrap_or_default(), session.id),
        &(),
    )?;
    tx.put(keys::session(session.id), &session)
}

/// Reverts [`insert`].
pub(crate) fn forget<S: Store>(tx: &mut Transaction<S>, id: Uuid) -> Result<(), StoreError> {
    let Some(mut session) = tx.view().session(id)? else {
        return Ok(());
    };
    checkpoints::park(tx, &mut session)?;
    checkpoints::replace(tx, &session, None)?;
    let owner = session.owner.as_deref();
    change_bytes(tx, owner, stored_size::of_session(&session.settings), 0)?;
    tx.remove(keys::owned_session(owner.unwrap_or_default(), id))?;
    tx.remove(keys::session(id))
}

/// Adds a new run to its session. Run 0 comes before the record.
pub(crate) fn append<S: Store>(
    tx: &mut Transaction<S>,
    job: &mut Job,
    run: RunId,
    container: Option<&InContainer>,
) -> Result<(), StoreError> {
    tx.put(keys::run(run), &job.id)?;
    let Some(mut session) = tx.view().session(run.session)? else {
        return Ok(());
    };
    // The settings may have changed since the run was made.
    job.retention_ms = job.retention_ms.max(session.settings.retention_ms);
    if let Some(container) = container {
        // The session expires with this run, which may end before those that clients wait for.
        let busy_until = session.awaited_until_ms();
        job.retention_ms +=
            busy_until.map_or(0, |until| until.saturating_sub(tx.counters.steady_ms()));
        checkpoints::begin(tx, &mut session, job.id, container)?;
    }
    session.last_run = run.number;
    session.last_job = job.id;
    tx.put(keys::session(session.id), &session)
}

/// Replaces the settings of a session, and keeps it for their retention from now on. Its expiry never
/// moves closer, so the last run is the last one to be removed.
pub(crate) fn change<S: Store>(
    tx: &mut Transaction<S>,
    id: Uuid,
    expected: u64,
    settings: SessionSettings,
    max_bytes: u64,
) -> Result<Reply, StoreError> {
    let Some(mut session) = tx.view().session(id)? else {
        return Ok(Reply::Rejected(Rejection::UnknownSession));
    };
    if session.version != expected {
        // The command may have been proposed twice.
        return Ok(match session.settings == settings {
            true => Reply::Session { more: false },
            false => Reply::Rejected(Rejection::SessionChanged),
        });
    }
    let owner = session.owner.as_deref();
    let [old, new] = [&session.settings, &settings].map(stored_size::of_session);
    // An owner over the quota can still pause and resume its sessions.
    let data = |settings: &SessionSettings| settings.data.as_ref().map_or(0, String::len);
    if data(&settings) > data(&session.settings)
        && let Some(rejection) = over_quota(tx, owner, 0, max_bytes)?
    {
        return Ok(Reply::Rejected(rejection));
    }
    change_bytes(tx, owner, old, new)?;
    let last = tx.view().job(session.last_job)?;
    let mut last = last.ok_or_else(|| expire::missing(session.last_job))?;
    if let Some(expires) = last.expires_ms() {
        let until = tx
            .counters
            .steady_ms()
            .saturating_add(settings.retention_ms);
        expire::postpone(tx, last, expires, until.max(expires))?;
    } else {
        last.retention_ms = last.retention_ms.max(settings.retention_ms);
        tx.put(keys::job(last.id), &last)?;
    }
    if settings.paused && !session.settings.paused {
        checkpoints::park(tx, &mut session)?;
    }
    session.used_ms = tx.counters.steady_ms();
    session.settings = settings;
    session.version += 1;
    tx.put(keys::session(id), &session)?;
    Ok(Reply::Session { more: false })
}

/// Removes a session, and up to `limit` of its earlier runs. The oldest go first, because run 0 has the
/// key of the request that created the session.
pub(crate) fn remove<S: Store>(
    tx: &mut Transaction<S>,
    id: Uuid,
    limit: u32,
) -> Result<Reply, StoreError> {
    if let Some(session) = tx.view().session(id)? {
        discard(tx, session.last_job)?;
    }
    let (from, to) = keys::runs(id);
    for _ in 0..limit {
        let Some((key, job)) = tx.first(&from, &to)? else {
            break;
        };
        discard(tx, view::decode(&key, &job)?)?;
    }
    let more = tx.first(&from, &to)?.is_some();

    // The leader goes on if the node that has asked does not.
    if tx.counters.rules >= RULES_HEALTH {
        match more {
            true => tx.put(keys::removed_session(id), &id)?,
            false => tx.remove(keys::removed_session(id))?,
        }
    }
    Ok(Reply::Session { more })
}

/// Removes a run in any state. It has no callback that could keep it.
fn discard<S: Store>(tx: &mut Transaction<S>, job: JobId) -> Result<(), StoreError> {
    cancel::cancel(tx, job)?;
    purge::purge(tx, job).map(drop)
}

/// Returns a rejection if an owner exceeds its quota even without `freed` bytes and its history.
pub(crate) fn over_quota<S: Store>(
    tx: &Transaction<S>,
    owner: Option<&str>,
    freed: u64,
    limit: u64,
) -> Result<Option<Rejection>, StoreError> {
    let bytes = tx.view().bytes_of(owner.unwrap_or_default())?;
    let bytes = bytes.saturating_sub(freed);
    if bytes <= limit || history::can_free(tx, owner.unwrap_or_default(), bytes - limit)? {
        return Ok(None);
    }
    Ok(Some(Rejection::FileQuota { bytes, limit }))
}

/// Replaces `old` bytes of an owner's sessions by `new` ones.
pub(crate) fn change_bytes<S: Store>(
    tx: &mut Transaction<S>,
    owner: Option<&str>,
    old: u64,
    new: u64,
) -> Result<(), StoreError> {
    if old == new {
        return Ok(());
    }
    tx.counters.session_bytes = tx.counters.session_bytes + new - old;
    let key = keys::session_bytes(owner.unwrap_or_default());
    let bytes: u64 = tx.view().read(&key)?.unwrap_or_default();
    match bytes + new - old {
        0 => tx.remove(key),
        bytes => tx.put(key, &bytes),
    }
}
