//! The runs of a session in the ledger.
//!
//! The idempotency key of a run's job contains the number of the run. The ledger accepts one job for
//! each key, so two clients cannot both continue from the same run.

use std::collections::BTreeMap;

use quorun_consensus::Records;
use quorun_engine::jobs::Error;
use quorun_engine::ledger;
use quorun_ledger::{IdempotencyKey, Job, JobId, JobSpec, StoreError, View};
use uuid::Uuid;

use crate::error::{ApiError, ErrorType};
use crate::v1::sessions::Guest;

/// Prefixes of the keys that number runs, and of the clients' keys for them. Clients cannot send keys
/// with this character.
const RUNS: &str = "\u{1}session:";
const REQUESTS: &str = "\u{1}request:";

/// Stands for the session in the keys of requests that create one.
pub const NO_SESSION: Uuid = Uuid::nil();

/// A run that exists.
#[derive(Clone, Copy, Debug)]
pub struct Head {
    pub session: Uuid,
    pub run: u32,
    pub job: JobId,
}

impl Head {
    /// Returns the place of a job in its session, if it is a run.
    pub fn of(job: &Job) -> Option<Self> {
        parse(job.key.as_ref()?.strip_prefix(RUNS)?, job.id)
    }

    /// Returns the time at which the session was created, in Unix milliseconds.
    pub fn created_ms(&self) -> u64 {
        let created = self.session.get_timestamp();
        let (seconds, nanoseconds) = created.map_or((0, 0), |time| time.to_unix());
        seconds * 1000 + u64::from(nanoseconds) / 1_000_000
    }
}

/// Returns the key of a run's job.
pub fn run_key(session: Uuid, run: u32) -> String {
    format!("{RUNS}{session}:{run:08x}")
}

/// Returns a client's key as the ledger has it: each session has its own.
pub fn request_key(session: Uuid, key: &IdempotencyKey) -> IdempotencyKey {
    IdempotencyKey {
        key: format!("{REQUESTS}{session}:{}", key.key),
        fingerprint: key.fingerprint,
    }
}

fn parse(key: &str, job: JobId) -> Option<Head> {
    let (session, run) = key.split_once(':')?;
    Some(Head {
        session: session.parse().ok()?,
        run: u32::from_str_radix(run, 16).ok()?,
        job,
    })
}

/// Reads records of the client's owner from this node's ledger.
pub async fn look<T: Send + 'static>(
    guest: &Guest,
    question: impl FnOnce(&View<Records>, Option<&str>) -> Result<T, StoreError> + Send + 'static,
) -> Result<T, ApiError> {
    let owner = guest.caller.owner().map(|owner| owner.name);
    let read = ledger::read_few(&guest.app.consensus, move |view| {
        question(view, owner.as_deref())
    });
    Ok(read.await.map_err(Error::from)?)
}

/// Returns the submission of a run.
pub async fn submitted(guest: &Guest, job: JobId) -> Result<JobSpec, ApiError> {
    let spec = look(guest, move |view, _| view.spec(job)).await?;
    Ok(spec.ok_or(Error::NotFound(job))?)
}

/// Returns the owners whose sessions the client can use, beginning with its own.
async fn owners(guest: &Guest) -> Result<Vec<Option<String>>, ApiError> {
    let own = guest.caller.owner().map(|owner| owner.name);
    let mut others = Vec::new();
    if guest.caller.inherits() {
        others.push(None);
    }
    if guest.caller.only().is_none() {
        let all = ledger::read(&guest.app.consensus, View::owners_with_keys).await;
        others.extend(all.map_err(Error::from)?.into_iter().map(Some));
    }
    others.retain(|other| *other != own);
    others.insert(0, own);
    Ok(others)
}

/// Reads records of a session under the name of its owner, if the client can use the session.
async fn look_in<T: Send + 'static>(
    guest: &Guest,
    session: Uuid,
    question: impl Fn(&View<Records>, Option<&str>) -> Result<Option<T>, StoreError>
    + Clone
    + Send
    + 'static,
) -> Result<Option<T>, ApiError> {
    let prefix = format!("{RUNS}{session}:");
    let of_owner = move |view: &View<Records>, owner: Option<&str>| {
        let found = question(view, owner)?;
        let is_owner = found.is_some() || view.last_key(owner, &prefix, None)?.is_some();
        Ok(is_owner.then_some(found))
    };
    let own = look(guest, of_owner.clone()).await?;
    let has_no_others = guest.caller.only().is_some() && !guest.caller.inherits();
    if own.is_some() || has_no_others || session == NO_SESSION {
        return Ok(own.flatten());
    }
    let owners = owners(guest).await?;
    let read = ledger::read(&guest.app.consensus, move |view| {
        let mut answers = owners.iter().map(|owner| of_owner(view, owner.as_deref()));
        answers.find_map(Result::transpose).transpose()
    });
    Ok(read.await.map_err(Error::from)?.flatten())
}

fn run_before(
    view: &View<Records>,
    owner: Option<&str>,
    (session, run): (Uuid, u32),
) -> Result<Option<Head>, StoreError> {
    let (prefix, run) = (format!("{RUNS}{session}:"), format!("{run:08x}"));
    let last = view.last_key(owner, &prefix, Some(&run))?;
    Ok(last.and_then(|(run, job)| parse(&format!("{session}:{run}"), job)))
}

/// Returns the last run of a session. If that was removed, earlier ones do not take its place.
fn last_run(
    view: &View<Records>,
    owner: Option<&str>,
    session: Uuid,
) -> Result<Option<Head>, StoreError> {
    let mut seen = None;
    // Another run may follow between the two reads.
    while let Some(head) = run_before(view, owner, (session, u32::MAX))?
        && seen.replace(head.job) != Some(head.job)
    {
        if view.job(head.job)?.is_some_and(|job| job.is_last_run()) {
            return Ok(Some(head));
        }
    }
    Ok(None)
}

/// Returns the newest run of a session whose number is below `run`.
pub async fn before(guest: &Guest, session: Uuid, run: u32) -> Result<Option<Head>, ApiError> {
    look_in(guest, session, move |view, owner| {
        run_before(view, owner, (session, run))
    })
    .await
}

/// Returns the last run of a session that the client can use.
pub async fn find(guest: &Guest, session: &str) -> Result<Head, ApiError> {
    let unknown = || {
        let text = "there is no such session; it may have expired";
        ApiError::new(ErrorType::UnknownSession, text).with("session", session)
    };
    let id: Uuid = session.parse().map_err(|_| unknown())?;
    let last = || look_in(guest, id, move |view, owner| last_run(view, owner, id));
    if let Some(head) = last().await? {
        return Ok(head);
    }
    guest.app.jobs.linearize().await?;
    last().await?.ok_or_else(unknown)
}

/// Returns the last runs of the newest sessions that the client can use, or of those behind another
/// one.
pub async fn newest(
    guest: &Guest,
    most: usize,
    behind: Option<Uuid>,
) -> Result<Vec<Head>, ApiError> {
    guest.app.jobs.linearize().await?;
    let owners = owners(guest).await?;
    let read = ledger::read(&guest.app.consensus, move |view| {
        let next = |owner: Option<&str>, behind: Option<Uuid>| {
            let end = behind.map(|session| session.to_string());
            let last = view.last_key(owner, RUNS, end.as_deref())?;
            let last = last.and_then(|(key, job)| parse(&key, job));
            Ok::<_, StoreError>(last.map(|head| head.session))
        };
        // The next session of each owner.
        let mut candidates = BTreeMap::new();
        for owner in owners.iter().map(Option::as_deref) {
            candidates.extend(next(owner, behind)?.map(|session| (session, owner)));
        }
        let mut heads = Vec::new();
        while heads.len() < most
            && let Some((session, owner)) = candidates.pop_last()
        {
            heads.extend(last_run(view, owner, session)?);
            candidates.extend(next(owner, Some(session))?.map(|session| (session, owner)));
        }
        Ok(heads)
    });
    Ok(read.await.map_err(Error::from)?)
}

/// Returns the job of the run that a field of the request names.
pub async fn job_of(guest: &Guest, head: Head, field: &str, run: u32) -> Result<JobId, ApiError> {
    let key = run_key(head.session, run);
    let record = look_in(guest, head.session, move |view, owner| {
        view.key(owner, &key)
    })
    .await?;
    record.map(|record| record.job).ok_or_else(|| {
        let text = format!("{field}: the session has no run {run}, or it has expired");
        ApiError::invalid(field, text).with("value", run)
    })
}

/// Returns the run that a client has begun with this key, or an error if that was another request.
pub async fn repeated(
    guest: &Guest,
    session: Uuid,
    key: Option<&IdempotencyKey>,
) -> Result<Option<Head>, ApiError> {
    let Some(key) = key else { return Ok(None) };
    let name = request_key(session, key).key;
    let first = look_in(guest, session, move |view, owner| view.key(owner, &name));
    let Some(first) = first.await? else {
        return Ok(None);
    };
    let job = first.job;
    if first.fingerprint != key.fingerprint {
        return Err(Error::KeyConflict { job }.into());
    }
    let record = look(guest, move |view, _| view.job(job)).await?;
    Ok(record.as_ref().and_then(Head::of))
}
