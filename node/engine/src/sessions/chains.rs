//! Sessions without a record, and their conversion.
//!
//! Before the rules [`RULES_KEEPING`], a session is a chain of jobs whose idempotency keys number them.
//! Its settings are in the request of its last run, and in that run's labels, hosts and retention. A
//! node keeps to this form while the cluster has nodes that know no other. Afterwards a chain gets its
//! record when it is first used, and the leader converts the others.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures::future::{BoxFuture, join_all};
use quorun_ledger::session::{RunId, Session, SessionLimits, SessionSettings};
use quorun_ledger::{Command, IdempotencyKey, JobId, RULES_KEEPING, Reply, View};
use serde::Deserialize;
use serde_json::{Value, json};
use tracing::{info, warn};
use uuid::Uuid;

use super::step::LABEL;
use super::{Error, RUNS_AT_ONCE, Sessions, Step, User, owners};
use crate::caller::Principal;
use crate::{jobs, ledger};

/// Version of the session that stands for a chain. Those of records begin with 1.
const NO_RECORD: u64 = 0;
/// Member of another API's data that says whether the session is paused.
const PAUSED: &str = "is_paused";
/// Interval at which a node checks whether it has chains to convert.
const CONVERT_EVERY: Duration = Duration::from_secs(5);
/// Pause after a conversion has failed. A chain whose settings are lost stays until it is removed.
const RETRY_AFTER: Duration = Duration::from_secs(300);
/// Number of chains that are converted, or of runs that are removed, at the same time.
const AT_ONCE: usize = 100;

/// Returns whether a session has no record.
#[must_use]
pub const fn is_chain(session: &Session) -> bool {
    session.version == NO_RECORD
}

/// Returns the idempotency key of a run's job. The ledger accepts one job for each key, and the
/// fingerprint makes every submission another one.
pub(super) fn key(run: RunId) -> IdempotencyKey {
    IdempotencyKey {
        key: run.chain_key(),
        fingerprint: *Uuid::now_v7().as_bytes(),
    }
}

/// Request of a run, as far as it passes settings on.
#[derive(Deserialize)]
struct Request {
    settings: InRequest,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct InRequest {
    language: String,
    image: Option<String>,
    limits: SessionLimits,
    env: BTreeMap<String, String>,
    data: Value,
    idle_s: u32,
}

impl InRequest {
    fn into_settings(mut self) -> SessionSettings {
        let paused = self
            .data
            .as_object_mut()
            .and_then(|data| data.remove(PAUSED));
        SessionSettings {
            language: self.language,
            image: self.image,
            limits: self.limits,
            env: self.env,
            idle_s: self.idle_s,
            paused: paused == Some(Value::Bool(true)),
            data: (!self.data.is_null()).then(|| self.data.to_string()),
            ..SessionSettings::default()
        }
    }
}

/// Returns the settings that the request of a run passes on.
pub(super) fn in_request(settings: &SessionSettings) -> Value {
    let data = settings
        .data
        .as_deref()
        .and_then(|data| serde_json::from_str(data).ok());
    let mut data: Value = data.unwrap_or_default();
    if let Some(data) = data.as_object_mut() {
        data.insert(PAUSED.to_owned(), settings.paused.into());
    }
    json!({
        "language": settings.language, "image": settings.image, "limits": settings.limits,
        "env": settings.env, "data": data, "idle_s": settings.idle_s,
    })
}

/// The last run of a chain.
struct End {
    owner: Option<String>,
    run: RunId,
    job: JobId,
}

impl Sessions {
    /// Gives all chains their records, once this node leads a cluster with the newer rules. Returns when
    /// none is left.
    pub fn convert_chains(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            loop {
                tokio::time::sleep(CONVERT_EVERY).await;
                let is_leading = self.node.consensus.status().borrow().leading;
                if !is_leading || !self.keeps_records().await.unwrap_or(false) {
                    continue;
                }
                match self.convert_all().await {
                    Ok(0) => return,
                    Ok(sessions) => info!(sessions, "sessions have got their records"),
                    Err(error) => {
                        warn!(%error, "some sessions have no record yet");
                        tokio::time::sleep(RETRY_AFTER).await;
                    }
                }
            }
        })
    }

    /// Returns the number of converted chains. One that fails does not hold up the others.
    async fn convert_all(&self) -> Result<usize, Error> {
        let (mut before, mut count, mut failure) = (Uuid::max(), 0, None);
        loop {
            let ends = self.newest_ends(None, before, AT_ONCE).await?;
            let Some(last) = ends.last() else {
                return failure.map_or(Ok(count), Err);
            };
            (before, count) = (last.run.session, count + ends.len());
            let opened = join_all(ends.into_iter().map(|end| self.open(end))).await;
            failure = failure.or(opened.into_iter().find_map(Result::err));
        }
    }

    pub(super) async fn keeps_records(&self) -> Result<bool, Error> {
        Ok(self.read(View::counters).await?.rules >= RULES_KEEPING)
    }

    /// Returns the owners of the chains to search: `names`, or all.
    async fn chain_owners(&self, names: Option<Vec<String>>) -> Result<Vec<Option<String>>, Error> {
        let names = match names {
            Some(names) => names,
            None => {
                let mut all = ledger::read(&self.node.consensus, View::owners_with_keys).await?;
                all.push(String::new());
                all
            }
        };
        let owner = |name: String| Some(name).filter(|name| !name.is_empty());
        Ok(names.into_iter().map(owner).collect())
    }

    async fn newest_ends(
        &self,
        owners: Option<Vec<String>>,
        before: Uuid,
        limit: usize,
    ) -> Result<Vec<End>, Error> {
        let owners = self.chain_owners(owners).await?;
        let read = ledger::read(&self.node.consensus, move |view| {
            let mut ends = Vec::new();
            for owner in owners {
                for (run, job) in view.newest_chains(owner.as_deref(), before, limit)? {
                    ends.push(End {
                        owner: owner.clone(),
                        run,
                        job,
                    });
                }
            }
            ends.sort_by_key(|end| std::cmp::Reverse(end.run));
            ends.truncate(limit);
            Ok(ends)
        });
        Ok(read.await?)
    }

    /// Returns the chain with this id, if the caller reaches it.
    pub(super) async fn find_chain(
        &self,
        principal: &Principal,
        id: Uuid,
    ) -> Result<Option<Session>, Error> {
        match self.find_end(principal, id).await? {
            Some(end) => self.open(end).await,
            None => Ok(None),
        }
    }

    /// Returns a chain that the caller reaches, without its settings.
    pub(super) async fn bare_chain(
        &self,
        principal: &Principal,
        id: &str,
    ) -> Result<Session, Error> {
        let unknown = || Error::Unknown(id.to_owned());
        let end = self
            .find_end(principal, id.parse().map_err(|_| unknown())?)
            .await?;
        Ok(end
            .ok_or_else(unknown)?
            .into_session(SessionSettings::default()))
    }

    async fn find_end(&self, principal: &Principal, id: Uuid) -> Result<Option<End>, Error> {
        let owners = self.chain_owners(owners(principal)).await?;
        let read = ledger::read(&self.node.consensus, move |view| {
            for owner in owners {
                if let Some((run, job)) = view.chain_end(owner.as_deref(), id)? {
                    return Ok(Some(End { owner, run, job }));
                }
            }
            Ok(None)
        });
        Ok(read.await?)
    }

    /// Returns the newest chains that the caller reaches. One whose settings cannot be read is listed
    /// without them.
    pub(super) async fn list_chains(
        &self,
        principal: &Principal,
        before: Uuid,
        limit: usize,
    ) -> Result<Vec<Session>, Error> {
        let mut sessions = Vec::new();
        for end in self.newest_ends(owners(principal), before, limit).await? {
            let settings = self.settings_of(end.job).await.unwrap_or_default();
            sessions.push(end.into_session(settings));
        }
        Ok(sessions)
    }

    async fn settings_of(&self, last: JobId) -> Result<SessionSettings, Error> {
        let spec = self.spec(last).await?;
        let request: Request = self.request(&spec).await?;
        let is_own = |label: &String| label != LABEL && !label.starts_with("session:");
        Ok(SessionSettings {
            retention_ms: spec.retention_ms,
            network: spec.network,
            labels: spec.labels.into_iter().filter(is_own).collect(),
            ..request.settings.into_settings()
        })
    }

    /// Returns the session of a chain. It gets its record first, if the cluster keeps records.
    async fn open(&self, end: End) -> Result<Option<Session>, Error> {
        let settings = self.settings_of(end.job).await?;
        if !self.keeps_records().await? {
            return Ok(Some(end.into_session(settings)));
        }
        // The chain can have grown until the newer rules began, and its settings with it.
        let (id, owner) = (end.run.session, end.owner.clone());
        let now = self
            .read(move |view| view.chain_end(owner.as_deref(), id))
            .await?;
        if let Some((_, job)) = now {
            let settings = match job == end.job {
                true => settings,
                false => self.settings_of(job).await?,
            };
            let command = Command::AdoptSession {
                id,
                owner: end.owner,
                settings: Box::new(settings),
                max_bytes: self.node.files.limits().owner_bytes,
                limit: RUNS_AT_ONCE,
            };
            let jobs = &self.node.jobs;
            while jobs.propose(command.clone(), job).await? == (Reply::Session { more: true }) {}
            jobs.linearize().await?;
        }
        self.read(move |view| view.session(id)).await
    }

    /// Passes new settings on with a run. Returns `false` if the session has moved on meanwhile.
    pub(super) async fn change_chain(
        &self,
        user: &User,
        session: &Session,
        deadline: Instant,
    ) -> Result<bool, Error> {
        match self
            .next_run(user, session, &Step::default(), deadline)
            .await?
        {
            Some(run) => self.applied(run).await.map(|_| true),
            None => Ok(false),
        }
    }

    /// Removes the runs of a chain, the last one first.
    pub(super) async fn remove_chain(&self, session: &Session) -> Result<(), Error> {
        let (jobs, id) = (&self.node.jobs, session.id);
        loop {
            let owner = session.owner.clone();
            let next = ledger::read(&self.node.consensus, move |view| {
                let owner = owner.as_deref();
                if let Some((_, last)) = view.chain_end(owner, id)? {
                    return Ok(vec![last]);
                }
                let Some((first, _)) = view.chain_start(owner, id)? else {
                    return Ok(Vec::new());
                };
                let runs = (first.number..)
                    .take(AT_ONCE)
                    .map(|number| RunId { number, ..first });
                runs.filter_map(|run| view.run(owner, run).transpose())
                    .collect()
            });
            let next = next.await?;
            if next.is_empty() {
                return Ok(());
            }
            for purged in join_all(next.into_iter().map(|job| jobs.purge(job))).await {
                match purged {
                    Ok(()) | Err(jobs::Error::NotFound(_)) => {}
                    // A client has just begun it. If it has finished since, it cannot be cancelled.
                    Err(jobs::Error::Unfinished(job)) => drop(jobs.cancel(job).await),
                    Err(error) => return Err(error.into()),
                }
            }
            jobs.linearize().await?;
        }
    }
}

impl End {
    fn into_session(self, settings: SessionSettings) -> Session {
        Session {
            version: NO_RECORD,
            ..Session::new(self.owner, settings, self.run, self.job)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_of_a_request_are_read_and_passed_on() {
        let written = json!({
            "language": "bash", "image": null, "limits": { "cpu_ms": 7, "wall_ms": null },
            "env": { "A": "b" }, "data": { "template": "base", "is_paused": true }, "idle_s": 9,
        });
        let read = |value| InRequest::deserialize(value).unwrap().into_settings();
        let settings = read(written);
        assert!(settings.paused);
        assert_eq!(settings.data.as_deref(), Some(r#"{"template":"base"}"#));
        assert_eq!((settings.limits.cpu_ms, settings.idle_s), (Some(7), 9));
        let passed = in_request(&settings);
        assert_eq!(
            passed["data"],
            json!({ "template": "base", "is_paused": true })
        );
        assert_eq!(read(passed), settings);
        assert_eq!(read(in_request(&SessionSettings::default())).data, None);
    }
}
