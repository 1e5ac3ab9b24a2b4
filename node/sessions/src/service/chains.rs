//! Conversion of sessions without a record.
//!
//! Before the rules [`RULES_KEEPING`], a session is a chain of jobs whose idempotency keys number them.
//! Its settings are in the request of its last run, and in that run's labels, hosts and retention. A
//! chain gets its record when it is first used, and the leader converts the others.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use quorun_engine::caller::Principal;
use quorun_engine::jobs::Details;
use quorun_engine::jobs::rules::wait_for_rules;
use quorun_engine::ledger;
use quorun_ledger::session::{RunId, Session, SessionLimits, SessionSettings};
use quorun_ledger::{Command, Reply, View};
use quorun_model::{JobId, JobSpec, RULES_KEEPING, SourceFile};
use quorun_sandbox::kernel::{PARTS, STATE, is_state};
use serde::Deserialize;
use serde_json::Value;
use tracing::{info, warn};
use uuid::Uuid;

use super::{LABEL, Sessions, owners};
use crate::error::Error;
use crate::released::request;

/// Interval at which a node checks whether it has chains to convert.
const CONVERT_EVERY: Duration = Duration::from_secs(5);
/// Pause after a conversion has failed. A chain whose settings are lost stays until it is removed.
const RETRY_AFTER: Duration = Duration::from_secs(300);
/// Maximum number of runs that one command converts, so that no batch takes long to apply.
const RUNS_AT_ONCE: u32 = 500;
/// Number of chains that are converted at the same time.
const AT_ONCE: usize = 100;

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
        let data = self.data.as_object_mut();
        let paused = data.and_then(|data| data.remove("is_paused"));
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
                if !is_leading || self.node.consensus.rules() < RULES_KEEPING {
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
        let mut before = Uuid::max();
        let mut count = 0;
        let mut failure = None;
        loop {
            let ends = self.newest_ends(None, before, AT_ONCE).await?;
            let Some(last) = ends.last() else {
                return failure.map_or(Ok(count), Err);
            };
            before = last.run.session;
            count += ends.len();
            let adopted = join_all(ends.into_iter().map(|end| self.adopt(end, false))).await;
            failure = failure.or(adopted.into_iter().find_map(Result::err));
        }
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
                    let owner = owner.clone();
                    ends.push(End { owner, run, job });
                }
            }
            ends.sort_by_key(|end| std::cmp::Reverse(end.run));
            ends.truncate(limit);
            Ok(ends)
        });
        Ok(read.await?)
    }

    /// Gives the chain with this id its record, if the caller reaches one. One that `is_removed` next
    /// needs no settings.
    pub(super) async fn adopt_chain(
        &self,
        principal: &Principal,
        id: Uuid,
        is_removed: bool,
    ) -> Result<(), Error> {
        let owners = self.chain_owners(owners(principal)).await?;
        let read = ledger::read(&self.node.consensus, move |view| {
            for owner in owners {
                if let Some((run, job)) = view.chain_end(owner.as_deref(), id)? {
                    return Ok(Some(End { owner, run, job }));
                }
            }
            Ok(None)
        });
        match read.await? {
            Some(end) => self.adopt(end, is_removed).await,
            None => Ok(()),
        }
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
            sessions.push(Session::new(end.owner, settings, end.run, end.job));
        }
        Ok(sessions)
    }

    async fn settings_of(&self, last: JobId) -> Result<SessionSettings, Error> {
        let spec = self.spec(last).await?;
        let request: Option<Request> = request::read(&self.node.files, &spec).await?;
        let request = request.ok_or_else(Error::damaged_request)?;
        let is_of_client = |label: &String| label != LABEL && !label.starts_with("session:");
        Ok(SessionSettings {
            retention_ms: spec.retention_ms,
            network: spec.network,
            labels: spec.labels.into_iter().filter(is_of_client).collect(),
            ..request.settings.into_settings()
        })
    }

    async fn adopt(&self, end: End, is_removed: bool) -> Result<(), Error> {
        let jobs = &self.node.jobs;
        wait_for_rules(&self.node.consensus, RULES_KEEPING).await?;
        // The chain can have grown until the newer rules began, and its settings with it.
        let id = end.run.session;
        let owner = end.owner.clone();
        let now = self.read(move |view| view.chain_end(owner.as_deref(), id));
        let Some((_, last)) = now.await? else {
            return Ok(());
        };

        let settings = if is_removed {
            SessionSettings::default()
        } else {
            self.settings_of(last).await?
        };
        let command = Command::AdoptSession {
            id,
            owner: end.owner,
            settings: Box::new(settings),
            max_bytes: self.node.files.limits().owner_bytes,
            limit: RUNS_AT_ONCE,
        };
        while jobs.propose(command.clone(), last).await? == (Reply::Session { more: true }) {}
        Ok(jobs.linearize().await?)
    }
}

/// Report of a run, as far as it describes its state.
#[derive(Default, Deserialize)]
struct Report {
    /// Names and sizes of the large files that belong to the state.
    parts: Option<BTreeMap<String, u64>>,
}

impl Sessions {
    /// Returns the state that a run has left, if it has left all of it. It has not left again what it
    /// began with.
    async fn left(
        &self,
        details: &Details,
        spec: &JobSpec,
    ) -> Result<Option<Vec<SourceFile>>, Error> {
        let Report { parts } = self.read_report(details).await?;
        let file = |name: String| {
            let before = spec
                .files
                .iter()
                .find(|file| file.name == name && name != STATE);
            let content = details.output.whole_file(&name);
            let content = content.or_else(|| before.map(|file| file.content.clone()))?;
            Some(SourceFile {
                name,
                content,
                executable: false,
            })
        };
        Ok(parts.and_then(|parts| {
            let parts = parts.keys().map(|part| format!("{PARTS}{part}"));
            std::iter::once(STATE.to_owned())
                .chain(parts)
                .map(file)
                .collect()
        }))
    }

    pub(super) async fn has_left_state(&self, details: &Details) -> Result<bool, Error> {
        let spec = self.spec(details.job.id).await?;
        Ok(self.left(details, &spec).await?.is_some())
    }

    /// Returns the files of the state after a run: its own, or those that it began with.
    pub(super) async fn released_state(&self, details: &Details) -> Result<Vec<SourceFile>, Error> {
        let mut spec = self.spec(details.job.id).await?;
        let left = self.left(details, &spec).await?;
        spec.files.retain(|file| is_state(&file.name));
        Ok(left.unwrap_or(spec.files))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn settings_of_a_request_are_read() {
        let written = json!({
            "language": "bash", "image": null, "limits": { "cpu_ms": 7, "wall_ms": null },
            "env": { "A": "b" }, "data": { "template": "base", "is_paused": true }, "idle_s": 9,
        });
        let read = |value| InRequest::deserialize(value).unwrap().into_settings();
        let settings = read(written);
        assert!(settings.paused);
        assert_eq!(settings.data.as_deref(), Some(r#"{"template":"base"}"#));
        assert_eq!((settings.limits.cpu_ms, settings.idle_s), (Some(7), 9));
        assert_eq!(read(json!({ "data": null })).data, None);
    }
}
