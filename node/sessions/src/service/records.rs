//! The record of a session: its creation, its changes and its removal.

use std::cmp::Reverse;
use std::time::Instant;

use futures::future::BoxFuture;
use quorun_engine::caller::Principal;
use quorun_engine::limits::RUNS_REMOVED_AT_ONCE;
use quorun_engine::submission::end_user_of;
use quorun_engine::{jobs, ledger};
use quorun_ledger::session::{Session, SessionSettings};
use quorun_ledger::{Command, Rejection, Reply};
use quorun_model::action::Action;
use quorun_model::{IdempotencyKey, Job, JobId, JobState, action};
use uuid::Uuid;

use super::run::Run;
use super::{Sessions, User, deadline, owners};
use crate::error::Error;
use crate::host::requests::HostRequest;
use crate::run_plan::RunPlan;

impl Sessions {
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
        mut first: RunPlan,
    ) -> BoxFuture<'a, Result<Session, Error>> {
        Box::pin(async move {
            let mut settings = SessionSettings {
                root: self.may_be_root(user),
                ready: settings.ready.filter(|ready| !ready.is_empty()),
                end_user: end_user_of(&user.principal, settings.end_user.as_deref())?,
                ..settings
            };
            self.choose_executor(user, &mut settings);
            self.check_settings(&settings, 0)?;
            self.check_new_links(user, &settings, first.key.as_ref())
                .await?;
            if settings.ready.is_some() {
                // Every command waits for it.
                first.run.action = Action::Command(action::Command::shell(":"));
            }
            let run = self.first_run(user, &settings, &first).await?;
            self.created(&user.principal, run).await
        })
    }

    /// Checks the links of a new session. Those of a repeated request may be gone by now.
    async fn check_new_links(
        &self,
        user: &User,
        settings: &SessionSettings,
        key: Option<&IdempotencyKey>,
    ) -> Result<(), Error> {
        let principal = &user.principal;
        let place = (principal.owner_name(), None);
        match self
            .check_links(principal, place, settings, &[].into())
            .await
        {
            Err(_) if self.repeated_creation(principal, key).await?.is_some() => Ok(()),
            checked => checked,
        }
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
        let has_needed_node = job.is_some_and(|job| job.node.is_some());
        Ok(Session {
            last_run: run.id.number,
            last_job: run.job,
            // A run that has needed no node leaves it parked.
            live: if has_needed_node { now.live } else { None },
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
            self.inherit_executor(&mut original.settings);
            if original.owner.as_deref().unwrap_or_default() != principal.owner_name() {
                // The copy has another owner, whose end users are other people.
                original.settings.end_user = None;
            }
            original.settings.is_build = false;
            // The copy would share the servers of the original.
            original.settings.links.clear();
            let before = data_size(&original.settings);
            edit(&mut original.settings);
            // The size is that of the original, which a larger node may have accepted.
            self.check_changeable(&original.settings, before)?;
            self.check_new_links(user, &original.settings, key.as_ref())
                .await?;

            let first = RunPlan {
                from,
                key,
                ..RunPlan::default()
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
                        RunPlan {
                            from,
                            key,
                            ..RunPlan::default()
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

    /// Returns a session that the caller reaches, as this node's ledger has it. That counts as a
    /// use of the session.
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
            let reaches = |session: &Session| {
                principal.reaches(session.owner.as_deref().unwrap_or_default())
                    && session.is_for(principal.end_user())
            };
            let session = session.filter(reaches);
            if session.is_some() {
                self.node.jobs.session_uses().note(id);
            }
            Ok(session)
        })
    }

    /// Returns the newest `limit` sessions that the caller reaches, or those behind another one, of one
    /// end user or of all. The read is linearizable.
    ///
    /// # Errors
    /// Returns an error if the cluster cannot be reached.
    pub fn list<'a>(
        &'a self,
        principal: &'a Principal,
        end_user: Option<&'a str>,
        behind: Option<Uuid>,
        limit: usize,
    ) -> BoxFuture<'a, Result<Vec<Session>, Error>> {
        Box::pin(async move {
            self.node.jobs.linearize().await?;
            let end_user = end_user_of(principal, end_user)?;
            let before = behind.unwrap_or(Uuid::max());
            // Chains come first, because one may get its record meanwhile.
            let chains = match end_user {
                Some(_) => Vec::new(),
                None => self.list_chains(principal, before, limit).await?,
            };
            let owners = owners(principal);
            let records = ledger::read(&self.node.consensus, move |view| {
                view.newest_sessions(owners.as_deref(), end_user.as_deref(), before, limit)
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
                session.settings.ready.take_if(|ready| ready.is_empty());
                self.check_changeable(&session.settings, data_size(&before))?;
                let has_new_links = session.settings.links != before.links;
                if has_new_links {
                    let owner = session.owner.as_deref().unwrap_or_default();
                    let place = (owner, self.home(&session).await?);
                    self.check_links(&user.principal, place, &session.settings, &before.links)
                        .await?;
                }

                let pauses = session.settings.paused && !before.paused;
                let has_new_hosts = session.settings.network != before.network;
                if has_new_hosts {
                    let job =
                        self.job_of(user, session.id, &session.settings, &RunPlan::default())?;
                    session.settings.network = job.network;
                }
                if pauses {
                    self.query_host::<()>(&session, &HostRequest::Save).await?;
                }

                if self.change_record(&session).await? {
                    let has_other_servers = session.settings.start != before.start
                        || session.settings.ready != before.ready
                        || session.settings.ready_timeout_s != before.ready_timeout_s;
                    if pauses
                        || has_new_hosts
                        || has_new_links
                        || has_other_servers
                        || session.settings.no_sudo != before.no_sudo
                    {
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
    pub(super) async fn change_record(&self, session: &Session) -> Result<bool, Error> {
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

    /// Lets the container that a session had see a change at once. Otherwise it does within seconds.
    async fn refresh(&self, before: &Session) {
        if let Some(live) = before.live
            && let Ok(Some(mut channel)) = self
                .node
                .host
                .send_request(live.node, (before.id, before.epoch), &HostRequest::Refresh)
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
            if job.is_some_and(|job| job.state != JobState::Finished) {
                under_way.insert(last, None);
            }
            // Clients that wait for a run get its verdict. It may just have finished.
            futures::future::join_all(under_way.into_keys().map(|job| jobs.cancel(job))).await;

            let command = Command::RemoveSession {
                id,
                limit: RUNS_REMOVED_AT_ONCE,
            };
            let mut reply = jobs.propose(command.clone(), last).await?;
            while reply == (Reply::Session { more: true }) {
                reply = match jobs.propose(command.clone(), last).await {
                    // The session is gone, so the client could not repeat its request. The leader
                    // removes the rest.
                    Err(_) => return Ok(()),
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
                self.apply(user, &run.session.to_string(), RunPlan::default())
                    .await?;
            }
            Ok(self.node.jobs.purge(job).await?)
        })
    }
}

fn data_size(settings: &SessionSettings) -> usize {
    settings.data.as_ref().map_or(0, String::len)
}
