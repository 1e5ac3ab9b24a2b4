//! Sessions without a record, as rules before [`RULES_KEEPING`] have them, and their conversion.
//!
//! Such a session is a chain of jobs. The idempotency key of each job contains the number of its run,
//! and the client's own key is a second one. Once the newer rules apply, no chain begins or grows, so
//! the conversion comes to an end.

use quorun_model::RULES_KEEPING;
use quorun_model::job::{Job, JobId};
use uuid::Uuid;

use super::runs;
use crate::command::{Rejection, Reply};
use crate::keys;
use crate::rules::retention::expire;
use crate::rules::sessions;
use crate::session::{InSession, Recorded, SessionSettings};
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;
use crate::view::KeyRecord;

/// Returns why a new job cannot be added to a chain. After a conflict, a node reads the session again.
pub(crate) fn refuses<S: Store>(
    tx: &Transaction<S>,
    id: JobId,
    owner: Option<&str>,
    session: &InSession,
) -> Result<Option<Rejection>, StoreError> {
    if tx.counters.rules >= RULES_KEEPING {
        return Ok(Some(Rejection::no_place_in_session(id)));
    }
    let Some(key) = &session.key else {
        return Ok(None);
    };
    // The client has repeated its request, and the first one has made a run.
    let first = tx.view().key(owner, &key.key)?;
    Ok(first.map(|first| Rejection::KeyConflict { job: first.job }))
}

/// Records the client's key of a new run.
pub(crate) fn append<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
    session: &InSession,
) -> Result<(), StoreError> {
    let Some(key) = &session.key else {
        return Ok(());
    };
    let record = KeyRecord {
        job: job.id,
        fingerprint: key.fingerprint,
    };
    tx.put(keys::idempotency(job.owner.as_deref(), &key.key), &record)
}

/// Moves up to `limit` runs of a chain to the index of their session, where the client's key becomes
/// the key of the job. With the last run, the session gets its record.
pub(crate) fn adopt<S: Store>(
    tx: &mut Transaction<S>,
    id: Uuid,
    owner: Option<&str>,
    settings: SessionSettings,
    max_bytes: u64,
    limit: u32,
) -> Result<Reply, StoreError> {
    if tx.view().session(id)?.is_some() {
        return Ok(Reply::Session { more: false });
    }
    let last = tx.view().chain_end(owner, id)?;
    let Some((_, last)) = last.filter(|_| tx.counters.rules >= RULES_KEEPING) else {
        return Ok(Reply::Rejected(Rejection::UnknownSession));
    };
    for _ in 0..limit {
        let first = tx.view().chain_start(owner, id)?;
        let (run_id, job) = first.ok_or_else(|| expire::missing(last))?;
        let mut job = tx.view().job(job)?.ok_or_else(|| expire::missing(job))?;
        tx.remove(keys::idempotency(owner, &run_id.chain_key()))?;
        tx.put(keys::run(run_id), &job.id)?;
        if let Some(run) = &mut job.run {
            job.key = run.key.take();
            run.recorded = Some(Recorded {
                id: run_id,
                max_bytes,
            });
        }
        tx.put(keys::job(job.id), &job)?;
        if job.id == last {
            runs::count_bytes(tx, &job)?;
            sessions::insert(tx, owner, settings, run_id, last)?;
            return Ok(Reply::Session { more: false });
        }
    }
    Ok(Reply::Session { more: true })
}
