//! Sessions: small machines whose disk is committed with every answer.
//!
//! # Life of a session
//!
//! **Record.** The ledger has a [`Session`] with the owner, the settings and the last run. Creating,
//! changing, pausing and removing it are commands, and the ledger's rules enforce the owner's quotas.
//! This module proposes them.
//!
//! **Run.** Each run is a job with a typed action (`step`, `run`), so its output can be followed and read
//! again. The ledger numbers the runs and gives all of them to the session's node, where they take no
//! slots. Commands execute side by side. Code follows the code before it.
//!
//! **Checkpoint.** A run ends with a checkpoint of the machine's whole disk, which includes the saved
//! variables. One entry of the log commits both (`checkpoint`). Forking and rewinding only copy a
//! checkpoint within the ledger, and files are listed (`archive`) and compared (`changes`) on any node.
//!
//! **Live or parked.** A live session has a machine on one node (`host`). Calls that change nothing go
//! there directly (`live`, `reading`). When it is idle or its node is gone, the session is parked: it
//! is only data, and its next run restores it on any node. The epoch fences the old machine.
//!
//! **End.** A session expires with its last run. Removing it takes that run and the record at once.
//!
//! `released` has all code for the forms of released versions.

mod archive;
mod builds;
mod changes;
mod checkpoint;
pub mod environments;
mod error;
mod files;
mod folders;
mod host;
mod live;
mod packing;
mod policy;
mod reading;
mod released;
mod run;
mod step;

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use quorun_consensus::{Handle, Records};
use quorun_ledger::session::{Session, SessionSettings};
use quorun_ledger::{
    Command, IdempotencyKey, Job, JobId, JobState, Limits, RULES_HEALTH, Rejection, Reply,
    StoreError, View,
};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use self::host::asks::Ask;
use crate::admission::{AdmissionControl, Client};
use crate::caller::Principal;
use crate::cluster::settings::ClusterSettings;
use crate::files::Files;
use crate::jobs::{self, Jobs};
use crate::languages::registry::LanguageRegistry;
use crate::ledger;
use crate::limits::RUNS_REMOVED_AT_ONCE;
use crate::submission::Submissions;

pub use archive::{Archive, Entry, PIECE};
pub use changes::{Change, Diff, Difference};
pub use error::Error;
pub use host::{Host, HostParts};
pub use live::RunningCommand;
pub use policy::{Policy, Sizes};
pub use quorun_executor::machines::protocol::{FileInfo, HOME, Process, Status, USER};
pub use quorun_executor::machines::{Completeness, Restored, RunReport};
pub use reading::{FileStream, Place};
pub(crate) use released::request::decode as decode_released_run;
pub use run::{Run, Source};
pub use step::{LANGUAGES, Step, check_language, session_limits};

/// Label of all jobs of sessions.
const LABEL: &str = "session";
/// Time for which a request waits for a session whose run is under way.
pub const BUSY_TIMEOUT: Duration = Duration::from_secs(300);
/// Time for which a machine without processes stays by default, in seconds.
const IDLE_S: u32 = 600;
/// Maximum number of runs that one command converts, so that no batch takes long to apply.
const RUNS_AT_ONCE: u32 = 500;

/// Returns when a request gives up waiting for a session.
#[must_use]
pub fn deadline() -> Instant {
    Instant::now() + BUSY_TIMEOUT
}

/// Client on whose behalf runs are submitted.
#[derive(Clone)]
pub struct User {
    /// Rights of the client.
    pub principal: Principal,
    /// Address by which admission control counts it.
    pub client: Client,
}

/// Parts of a node that sessions use.
pub struct Parts {
    /// Raft group.
    pub consensus: Handle,
    /// Jobs, which the runs are.
    pub jobs: Jobs,
    /// Validation of these jobs.
    pub submissions: Submissions,
    /// Stored files, which hold large checkpoints.
    pub files: Files,
    /// Languages, which provide the images.
    pub languages: LanguageRegistry,
    /// Settings of the cluster, which have the default retention.
    pub settings: ClusterSettings,
    /// Admission control.
    pub admission: AdmissionControl,
    /// The machines on this node.
    pub host: Host,
    /// Bounds on sessions.
    pub policy: Policy,
    /// Cancelled when this node begins to shut down.
    pub closing: CancellationToken,
}

/// The cluster's sessions, accessed through this node. Cheap to clone.
#[derive(Clone)]
pub struct Sessions {
    node: Arc<Parts>,
}

impl Sessions {
    /// Creates the service.
    #[must_use]
    pub fn new(parts: Parts) -> Self {
        Self {
            node: Arc::new(parts),
        }
    }

    /// Returns the settings of a session that asks for nothing.
    #[must_use]
    pub fn default_settings(&self) -> SessionSettings {
        SessionSettings {
            language: LANGUAGES[0].to_owned(),
            idle_s: IDLE_S,
            retention_ms: self.node.settings.current().retention.as_secs() * 1000,
            ..SessionSettings::default()
        }
    }

    /// Returns the maximum time for which a session can be kept, in seconds.
    #[must_use]
    pub fn longest_retention_s(&self) -> u64 {
        self.node.submissions.longest_retention_s()
    }

    /// Returns the highest limits that a run can have.
    #[must_use]
    pub fn most_limits(&self) -> &Limits {
        &self.node.submissions.ceilings().limits
    }

    /// Returns the time of the cluster, in Unix milliseconds.
    #[must_use]
    pub fn time_ms(&self) -> u64 {
        self.node.consensus.time_ms()
    }

    /// Returns the [steady time](quorun_ledger::time), for ages and deadlines, in milliseconds.
    #[must_use]
    pub fn steady_ms(&self) -> u64 {
        self.node.consensus.steady_ms()
    }

    /// Returns the date at which a steady time is reached, in Unix milliseconds.
    #[must_use]
    pub fn date_of(&self, steady_ms: u64) -> u64 {
        self.node.consensus.date_of(steady_ms)
    }

    /// Creates a session, and waits for its run 0, which writes the files of `first`. A request that is
    /// repeated with its key gets the first session.
    ///
    /// # Errors
    /// Returns an error if the settings are invalid, the owner is over a quota, or the session cannot
    /// begin. There is no session then.
    pub fn create<'a>(
        &'a self,
        user: &'a User,
        settings: SessionSettings,
        first: Step,
    ) -> BoxFuture<'a, Result<Session, Error>> {
        Box::pin(async move {
            let settings = SessionSettings {
                root: self.may_be_root(user),
                ..settings
            };
            self.check_settings(&settings, 0)?;
            let run = self.first_run(user, &settings, &first).await?;
            self.created(&user.principal, run).await
        })
    }

    /// Waits for the run 0 of a session, and removes the session if that fails.
    async fn created(&self, principal: &Principal, run: Run) -> Result<Session, Error> {
        let what = "the session cannot begin with its image, limits and files";
        if let Some(error) = self.failure(run, "body", what).await? {
            self.remove(principal, &run.id.session.to_string()).await?;
            return Err(error);
        }
        self.after(principal, run).await
    }

    /// Returns a session as it was after one of its runs.
    async fn after(&self, principal: &Principal, run: Run) -> Result<Session, Error> {
        let now = self.find(principal, &run.id.session.to_string()).await?;
        let job = self.read(move |view| view.job(run.job)).await?;
        Ok(Session {
            last_run: run.id.number,
            last_job: run.job,
            // A run that has needed no node leaves it parked.
            live: now
                .live
                .filter(|_| job.is_some_and(|job| job.node.is_some())),
            ..now
        })
    }

    /// Creates a session that begins with the checkpoint of another one: that after the run `from`, or
    /// after the last one. `edit` adapts the settings of the copy.
    ///
    /// # Errors
    /// Like [`create`](Self::create). Also returns an error if the original or its run is gone.
    pub fn fork<'a>(
        &'a self,
        user: &'a User,
        id: &'a str,
        from: Option<u32>,
        key: Option<IdempotencyKey>,
        edit: &'a (dyn Fn(&mut SessionSettings) + Sync),
    ) -> BoxFuture<'a, Result<Session, Error>> {
        Box::pin(async move {
            let principal = &user.principal;
            self.node.jobs.linearize().await?;
            // The original may be busy or gone by now.
            if let Some(first) = self.repeated_creation(principal, key.as_ref()).await? {
                return self.created(principal, first).await;
            }
            let mut original = self.find(principal, id).await?;
            let from = Some(match from {
                Some(number) => self.state_after(&original, "run", number).await?,
                None => self.present_state(&original).await?,
            });
            original.settings.root = self.may_be_root(user);
            let before = data_size(&original.settings);
            edit(&mut original.settings);
            // The size is that of the original, which a larger node may have accepted.
            self.check_changeable(&original.settings, before)?;
            let first = Step {
                from,
                key,
                ..Step::default()
            };
            let run = self.first_run(user, &original.settings, &first).await?;
            self.created(principal, run).await
        })
    }

    /// Returns a session to the checkpoint after the run `to`. This is a run too.
    ///
    /// # Errors
    /// Returns an error if the session or that run is gone, or the new run fails.
    pub fn rewind<'a>(
        &'a self,
        user: &'a User,
        id: &'a str,
        to: u32,
        key: Option<IdempotencyKey>,
    ) -> BoxFuture<'a, Result<Session, Error>> {
        Box::pin(async move {
            let session = self.get(&user.principal, id).await?;
            // The run to go back to may have expired since the first request.
            let run = match self.repeated_run(&session, key.as_ref()).await? {
                Some(first) => self.applied(first).await?,
                None => {
                    let from = Some(self.state_after(&session, "to", to).await?);
                    self.apply(
                        user,
                        id,
                        Step {
                            from,
                            key,
                            ..Step::default()
                        },
                    )
                    .await?
                }
            };
            self.refresh(&session).await;
            self.after(&user.principal, run).await
        })
    }

    /// Returns a session that the caller reaches. The read is linearizable.
    ///
    /// # Errors
    /// Returns an error if there is no such session, or the cluster cannot be reached.
    pub fn get<'a>(
        &'a self,
        principal: &'a Principal,
        id: &'a str,
    ) -> BoxFuture<'a, Result<Session, Error>> {
        Box::pin(async move {
            self.node.jobs.linearize().await?;
            self.find(principal, id).await
        })
    }

    /// Like [`get`](Self::get), but asks the cluster only if this node does not know the session.
    ///
    /// # Errors
    /// Returns an error if there is no such session, or the cluster cannot be reached.
    pub fn find<'a>(
        &'a self,
        principal: &'a Principal,
        id: &'a str,
    ) -> BoxFuture<'a, Result<Session, Error>> {
        Box::pin(async move {
            let unknown = || Error::Unknown(id.to_owned());
            let id: Uuid = id.parse().map_err(|_| unknown())?;
            if let Some(session) = self.local(principal, id).await? {
                return Ok(session);
            }
            self.node.jobs.linearize().await?;
            self.local(principal, id).await?.ok_or_else(unknown)
        })
    }

    /// Returns a session that the caller reaches, as this node's ledger has it.
    ///
    /// # Errors
    /// Returns an error if the ledger cannot be read.
    pub fn local<'a>(
        &'a self,
        principal: &'a Principal,
        id: Uuid,
    ) -> BoxFuture<'a, Result<Option<Session>, Error>> {
        Box::pin(async move {
            let read = || self.read(move |view| view.session(id));
            let mut session = read().await?;
            if session.is_none() {
                self.adopt_chain(principal, id, false).await?;
                session = read().await?;
            }
            let reaches =
                |session: &Session| principal.reaches(session.owner.as_deref().unwrap_or_default());
            Ok(session.filter(reaches))
        })
    }

    /// Returns the newest `limit` sessions that the caller reaches, or those behind another one. The
    /// read is linearizable.
    ///
    /// # Errors
    /// Returns an error if the cluster cannot be reached.
    pub fn list<'a>(
        &'a self,
        principal: &'a Principal,
        behind: Option<Uuid>,
        limit: usize,
    ) -> BoxFuture<'a, Result<Vec<Session>, Error>> {
        Box::pin(async move {
            self.node.jobs.linearize().await?;
            let before = behind.unwrap_or(Uuid::max());
            // Chains come first, because one may get its record meanwhile.
            let chains = self.list_chains(principal, before, limit).await?;
            let owners = owners(principal);
            let records = ledger::read(&self.node.consensus, move |view| {
                view.newest_sessions(owners.as_deref(), before, limit)
            });
            let mut sessions = records.await?;
            sessions.extend(chains);
            sessions.sort_by_key(|session| Reverse(session.id));
            sessions.dedup_by_key(|session| session.id);
            sessions.truncate(limit);
            Ok(sessions)
        })
    }

    /// Returns when a session expires, in Unix milliseconds. `None` while a run is under way.
    ///
    /// # Errors
    /// Returns an error if the ledger cannot be read.
    pub async fn expires_ms(&self, session: &Session) -> Result<Option<u64>, Error> {
        let last = session.last_job;
        let job = self.read(move |view| view.job(last)).await?;
        Ok(job
            .and_then(|job| job.expires_ms())
            .map(|at| self.date_of(at)))
    }

    /// Changes the settings of a session, which can pause or resume it, and returns the session. Its
    /// retention begins anew. `edit` may be called several times, also on its own result.
    ///
    /// # Errors
    /// Returns an error if there is no such session, or the cluster did not confirm.
    pub fn change<'a>(
        &'a self,
        user: &'a User,
        id: &'a str,
        edit: &'a (dyn Fn(&mut SessionSettings) + Sync),
    ) -> BoxFuture<'a, Result<Session, Error>> {
        Box::pin(async move {
            let deadline = deadline();
            loop {
                let mut session = self.get(&user.principal, id).await?;
                let before = session.settings.clone();
                edit(&mut session.settings);
                self.check_changeable(&session.settings, data_size(&before))?;
                let pauses = session.settings.paused && !before.paused;
                let has_new_hosts = session.settings.network != before.network;
                if has_new_hosts {
                    let job = self.job_of(user, session.id, &session.settings, &Step::default())?;
                    session.settings.network = job.network;
                }
                if pauses {
                    self.ask_for::<()>(&session, &Ask::Save).await?;
                }
                if self.change_record(&session).await? {
                    if pauses || has_new_hosts || session.settings.no_sudo != before.no_sudo {
                        self.refresh(&session).await;
                    }
                    return Ok(session);
                }
                if Instant::now() >= deadline {
                    return Err(Error::Busy(session.last_job));
                }
            }
        })
    }

    /// Proposes new settings. Returns `false` if another client was faster.
    async fn change_record(&self, session: &Session) -> Result<bool, Error> {
        let command = Command::ChangeSession {
            id: session.id,
            expected: session.version,
            settings: Box::new(session.settings.clone()),
            max_bytes: self.node.files.limits().owner_bytes,
        };
        match self.node.jobs.propose(command, session.last_job).await? {
            Reply::Session { .. } => Ok(true),
            Reply::Rejected(Rejection::FileQuota { bytes, limit }) => {
                Err(jobs::Error::SessionQuota { bytes, limit }.into())
            }
            _ => Ok(false),
        }
    }

    /// Lets the machine that a session had see a change at once. Otherwise it does within seconds.
    async fn refresh(&self, before: &Session) {
        if let Some(live) = before.live
            && let Ok(Some(mut channel)) = self
                .node
                .host
                .ask(live.node, (before.id, before.epoch), &Ask::Refresh)
                .await
        {
            let _ = tokio::time::timeout(jobs::DEADLINE, channel.receiver.bytes()).await;
        }
    }

    /// Removes a session with all its runs. One that is under way is cancelled.
    ///
    /// # Errors
    /// Returns an error if there is no such session, or the cluster did not confirm.
    pub fn remove<'a>(
        &'a self,
        principal: &'a Principal,
        id: &'a str,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let jobs = &self.node.jobs;
            let session = match self.get(principal, id).await {
                // The settings of a chain are in a file, which may be lost.
                Err(Error::Files(_) | Error::Damaged(_)) => {
                    let chain = id.parse().unwrap_or_default();
                    self.adopt_chain(principal, chain, true).await?;
                    self.get(principal, id).await?
                }
                found => found?,
            };
            let id = session.id;
            let last = session.last_job;
            let job = self.read(move |view| view.job(last)).await?;
            let mut under_way = session.active.clone();
            under_way.extend(
                job.filter(|job| job.state != JobState::Finished)
                    .map(|_| (last, None)),
            );
            // Clients that wait for a run get its verdict. It may just have finished.
            futures::future::join_all(under_way.into_keys().map(|job| jobs.cancel(job))).await;
            let command = Command::RemoveSession {
                id,
                limit: RUNS_REMOVED_AT_ONCE,
            };
            let leader_goes_on = self.read(View::counters).await?.rules >= RULES_HEALTH;
            let mut reply = jobs.propose(command.clone(), last).await?;
            while reply == (Reply::Session { more: true }) {
                reply = match jobs.propose(command.clone(), last).await {
                    // The session is gone, so the client could not repeat its request.
                    Err(_) if leader_goes_on => return Ok(()),
                    reply => reply?,
                };
            }

            self.refresh(&session).await;
            Ok(jobs.linearize().await?)
        })
    }

    /// Removes a finished job. A session expires with its last run, so a run that does nothing takes the
    /// place of that one first.
    ///
    /// # Errors
    /// Like [`Jobs::purge`] and [`apply`](Self::apply).
    pub fn purge<'a>(&'a self, user: &'a User, job: JobId) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            self.node.jobs.linearize().await?;
            let record = self.read(move |view| view.job(job)).await?;
            let last = record.filter(Job::is_last_run);
            // It could finish before the command is applied.
            if last
                .as_ref()
                .is_some_and(|last| last.state != JobState::Finished)
            {
                return Err(jobs::Error::Unfinished(job).into());
            }
            if let Some(run) = last.and_then(|last| last.run_id()) {
                self.apply(user, &run.session.to_string(), Step::default())
                    .await?;
            }
            Ok(self.node.jobs.purge(job).await?)
        })
    }

    /// Reads a few records of this node's ledger.
    async fn read<T: Send + 'static>(
        &self,
        question: impl FnOnce(&View<Records>) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, Error> {
        Ok(ledger::read_few(&self.node.consensus, question).await?)
    }
}

fn data_size(settings: &SessionSettings) -> usize {
    settings.data.as_ref().map_or(0, String::len)
}

/// Returns the owners whose sessions the caller reaches, or `None` for all. The empty name stands for
/// no owner.
fn owners(principal: &Principal) -> Option<Vec<String>> {
    let own = principal.only()?.to_owned();
    let inherited = principal.inherits().then(String::new);
    Some([own].into_iter().chain(inherited).collect())
}
