//! Rejudgings, accessed through this node, and the loop on the leader that brings them forward.
//!
//! The loop keeps only a few new jobs unfinished at a time, so that they neither fill the queue nor use up
//! the limits of their owner. All that it knows is in the ledger, so a new leader continues.

mod origins;
mod selection;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::future::BoxFuture;
use quorun_consensus::{Handle, ProposeError};
use quorun_ledger::rejudging::{NewJob, Phase, Rejudging, RejudgingId, Selection};
use quorun_ledger::{Command, Rejection, RejudgedPage, Reply};
use quorun_model::JobId;
use tokio::sync::Notify;
use tokio::time::Instant;
use tracing::{info, warn};

use self::origins::Versions;
pub use self::origins::{Origin, ProblemName};
use self::selection::{Batch, OpenJobs, select};
use crate::clock::{id_after, new_id};
use crate::files::{self};
use crate::problems::Problems;
use crate::submission::Submissions;
use crate::{jobs, ledger};

/// Time limit of a proposal.
const DEADLINE: Duration = Duration::from_secs(5);
/// Interval between two looks at the rejudgings.
const EVERY: Duration = Duration::from_millis(250);
/// Pause after a failure.
const PAUSE: Duration = Duration::from_secs(5);
/// Maximum number of records that are examined for one batch.
const SCANNED: usize = 10_000;
/// Maximum number of jobs that one command applies or removes.
const AT_ONCE: u32 = 500;
/// Time after which a rejudging is removed, in milliseconds. What was applied stays.
const KEPT_MS: u64 = 30 * 24 * 60 * 60 * 1000;
/// Number of rejudgings whose problems a node remembers.
const REMEMBERED: usize = 1000;

/// Reasons why a request about a rejudging fails.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// There is no such rejudging, or it belongs to another owner.
    #[error("there is no rejudging {0}")]
    NotFound(RejudgingId),
    /// Some jobs have not finished.
    #[error("{finished} of {jobs} jobs have finished so far")]
    Unfinished {
        /// Number of finished jobs.
        finished: u32,
        /// Number of jobs, as far as they are created.
        jobs: u32,
    },
    /// This problem has changed since the new jobs were created.
    #[error(
        "the problem {0} has been changed or removed since this rejudging began, so its results are out of date; discard it, and start another one"
    )]
    Outdated(String),
    /// The idempotency key belongs to another request.
    #[error(
        "the Idempotency-Key was used for rejudging {0} with a different request; use a new key for a new request"
    )]
    KeyConflict(RejudgingId),
    /// The owner or the cluster has the maximum number of rejudgings.
    #[error("there are {0} rejudgings, which is the most")]
    TooMany(u64),
    /// The cluster cannot be reached, did not confirm, or is not ready for rejudgings, or a problem
    /// cannot be read.
    #[error(transparent)]
    Cluster(#[from] files::Error),
}

impl From<jobs::Error> for Error {
    fn from(error: jobs::Error) -> Self {
        Self::Cluster(error.into())
    }
}

impl From<ledger::ReadFailed> for Error {
    fn from(error: ledger::ReadFailed) -> Self {
        Self::Cluster(error.into())
    }
}

/// The problems that a rejudging concerns.
#[derive(Debug)]
pub struct JudgedProblems {
    /// Those of its jobs so far, sorted.
    pub all: Vec<ProblemName>,
    /// One that has changed since its jobs were created. There is none once the results count.
    pub changed: Option<ProblemName>,
}

/// Data read of each rejudging, by its time of creation and its ID. An ID can return.
type KnownVersions = BTreeMap<(u64, RejudgingId), Versions>;

/// The cluster's rejudgings. Cheap to clone.
#[derive(Clone)]
pub struct Rejudgings {
    consensus: Handle,
    problems: Problems,
    changed: Arc<Notify>,
    versions: Arc<Mutex<KnownVersions>>,
}

impl Rejudgings {
    /// Creates a handle.
    #[must_use]
    pub fn new(consensus: Handle, problems: Problems) -> Self {
        Self {
            consensus,
            problems,
            changed: Arc::default(),
            versions: Arc::default(),
        }
    }

    /// Handles a change of the ledger's rejudgings.
    pub fn changed(&self) {
        self.changed.notify_waiters();
    }

    /// Begins to judge the selected jobs again. A request that can be repeated chooses the ID, and gets
    /// the rejudging that has it already.
    ///
    /// # Errors
    /// Returns an error if there are too many rejudgings, the ID is that of another selection, or the
    /// cluster did not confirm.
    pub fn create(
        &self,
        id: Option<RejudgingId>,
        selection: Selection,
    ) -> BoxFuture<'_, Result<(RejudgingId, Rejudging), Error>> {
        Box::pin(async move {
            let id = id.unwrap_or_else(|| new_id(&self.consensus));
            let command = Command::Rejudge {
                id,
                selection: Box::new(selection.clone()),
            };
            self.propose(id, command).await?;
            let created = self.get(id, None).await?;
            if !is_created_with(&created, selection) {
                return Err(Error::KeyConflict(id));
            }
            info!(%id, "rejudging created");
            Ok((id, created))
        })
    }

    /// Returns the problems of a rejudging. It must follow a linearizable read.
    ///
    /// # Errors
    /// Returns an error if the ledger cannot be read.
    pub fn problems(
        &self,
        id: RejudgingId,
        record: Rejudging,
    ) -> BoxFuture<'_, Result<JudgedProblems, Error>> {
        Box::pin(async move {
            let key = (record.created_ms, id);
            let mut versions = self.versions().get(&key).cloned().unwrap_or_default();
            let read = ledger::read(&self.consensus, move |view| {
                versions.catch_up(view, id)?;
                let changed = match record.phase {
                    Phase::Selecting | Phase::Judging => versions.first_changed(view, &record)?,
                    Phase::Applying | Phase::Applied | Phase::Removing => None,
                };
                Ok((versions, changed))
            });
            let (versions, changed) = read.await?;
            let all = versions.problems();

            let mut known = self.versions();
            known.insert(key, versions);
            if known.len() > REMEMBERED {
                known.pop_first();
            }
            Ok(JudgedProblems { all, changed })
        })
    }

    fn versions(&self) -> MutexGuard<'_, KnownVersions> {
        self.versions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a rejudging. If `only` names an owner, those of others do not exist.
    ///
    /// # Errors
    /// Returns an error if there is none, or the cluster cannot be reached.
    pub fn get<'a>(
        &'a self,
        id: RejudgingId,
        only: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Rejudging, Error>> {
        Box::pin(async move {
            self.linearize().await?;
            let found = ledger::read_few(&self.consensus, move |view| view.rejudging(id)).await?;
            found
                .filter(|found| is_visible(found, only))
                .ok_or(Error::NotFound(id))
        })
    }

    /// Returns the oldest job that a rejudging waits for, or has left out because it has not finished.
    ///
    /// # Errors
    /// Returns an error if the ledger cannot be read.
    pub async fn first_unfinished(&self, record: Rejudging) -> Result<Option<JobId>, Error> {
        let read = ledger::read(&self.consensus, move |view| {
            selection::first_unfinished(view, &record)
        });
        Ok(read.await?)
    }

    /// Waits until a rejudging is ready to be applied, or was applied. Returns its state after that, or
    /// at `deadline`.
    ///
    /// # Errors
    /// Same as [`get`](Self::get).
    pub fn wait<'a>(
        &'a self,
        id: RejudgingId,
        only: Option<&'a str>,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Rejudging, Error>> {
        Box::pin(async move {
            loop {
                let changed = self.changed.notified();
                tokio::pin!(changed);
                // From here on, no change is missed.
                changed.as_mut().enable();
                let now = self.get(id, only).await?;
                let rests = now.is_complete() && now.phase != Phase::Applying;
                if rests || tokio::time::timeout_at(deadline, changed).await.is_err() {
                    return Ok(now);
                }
            }
        })
    }

    /// Returns all rejudgings, or those of one owner, newest first.
    ///
    /// # Errors
    /// Returns an error if the cluster cannot be reached.
    pub fn list<'a>(
        &'a self,
        only: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Vec<(RejudgingId, Rejudging)>, Error>> {
        Box::pin(async move {
            self.linearize().await?;
            let mut all = ledger::read(&self.consensus, |view| view.rejudgings()).await?;
            all.retain(|(_, rejudging)| is_visible(rejudging, only));
            // An ID that follows from an idempotency key has no time.
            all.sort_by_key(|(id, rejudging)| std::cmp::Reverse((rejudging.created_ms, *id)));
            Ok(all)
        })
    }

    /// Returns a page of the jobs of a rejudging, or only of those whose result differs, and the
    /// origin of each.
    ///
    /// # Errors
    /// Same as [`get`](Self::get).
    pub fn jobs<'a>(
        &'a self,
        id: RejudgingId,
        only: Option<&'a str>,
        only_changed: bool,
        behind: Option<JobId>,
        limit: usize,
    ) -> BoxFuture<'a, Result<(RejudgedPage, Vec<Origin>), Error>> {
        Box::pin(async move {
            self.get(id, only).await?;
            let page = ledger::read(&self.consensus, move |view| {
                let page = view.rejudged_jobs(id, only_changed, behind, limit, SCANNED)?;
                let mut origins = Vec::with_capacity(page.jobs.len());
                for (old, rejudged) in &page.jobs {
                    origins.push(Origin::read(view, *old, rejudged.job)?);
                }
                Ok((page, origins))
            });
            Ok(page.await?)
        })
    }

    /// Makes the new results count, or discards the rejudging.
    ///
    /// # Errors
    /// Returns an error if there is no such rejudging, its results are out of date or incomplete, or the
    /// cluster did not confirm.
    pub fn settle<'a>(
        &'a self,
        id: RejudgingId,
        only: Option<&'a str>,
        apply: bool,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let found = self.get(id, only).await?;
            if apply && let Some(problem) = self.problems(id, found.clone()).await?.changed {
                return Err(Error::Outdated(problem.for_owner(only.unwrap_or_default())));
            }
            if apply && !found.is_complete() {
                let Rejudging { finished, jobs, .. } = found;
                return Err(Error::Unfinished { finished, jobs });
            }
            self.propose(id, Command::SettleRejudging { id, apply })
                .await?;
            info!(%id, apply, "rejudging settled");
            Ok(())
        })
    }

    async fn linearize(&self) -> Result<(), Error> {
        let deadline = Instant::now() + DEADLINE;
        let read = self.consensus.linearize(deadline).await;
        read.map_err(|_| jobs::Error::NoLeader.into())
    }

    async fn propose(&self, id: RejudgingId, command: Command) -> Result<(), Error> {
        let deadline = Instant::now() + DEADLINE;
        match self.consensus.propose(command, deadline).await {
            Ok(Reply::RejudgingChanged) => Ok(()),
            Ok(Reply::Rejected(Rejection::TooManyRejudgings { limit })) => {
                Err(Error::TooMany(limit))
            }
            Ok(_) => Err(Error::NotFound(id)),
            Err(ProposeError::OlderNodes) => Err(jobs::Error::OlderNodes.into()),
            Err(ProposeError::Unavailable) => Err(jobs::Error::NoLeader.into()),
            Err(ProposeError::Unknown) => Err(files::Error::Unconfirmed.into()),
            Err(ProposeError::Stopped) => Err(jobs::Error::Stopped.into()),
        }
    }

    /// Brings the rejudgings forward while this node leads. Runs until the node shuts down.
    pub fn run(self, submissions: Submissions) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut status = self.consensus.status();
            loop {
                // A change that is missed here is found a little later.
                let _ = tokio::time::timeout(EVERY, self.changed.notified()).await;
                if status.wait_for(|status| status.leading).await.is_err() {
                    return;
                }
                if let Err(error) = self.proceed(&submissions).await {
                    warn!(%error, "a rejudging could not be brought forward");
                    tokio::time::sleep(PAUSE).await;
                }
            }
        })
    }

    /// Proposes the next batch of each rejudging that has one. Returns the last error.
    async fn proceed(&self, submissions: &Submissions) -> Result<(), Error> {
        let mut result = Ok(());
        let all = ledger::read(&self.consensus, |view| view.rejudgings()).await?;
        let mut open = OpenJobs::of(all.iter().map(|(_, record)| record));
        for (id, record) in all {
            let created_ms = record.steady_ms.unwrap_or(record.created_ms);
            let age = self.consensus.steady_ms().saturating_sub(created_ms);
            let command = match record.phase {
                Phase::Applying | Phase::Removing => {
                    let limit = AT_ONCE;
                    Ok(Some(Command::ContinueRejudging { id, limit }))
                }
                _ if age > KEPT_MS => Ok(Some(Command::SettleRejudging { id, apply: false })),
                Phase::Selecting => {
                    self.next_jobs(id, record, age, submissions, &mut open)
                        .await
                }
                Phase::Judging | Phase::Applied => continue,
            };
            let proposed = match command {
                Ok(Some(command)) => match self.propose(id, command).await {
                    // It was removed after the read above.
                    Err(Error::NotFound(_)) => Ok(()),
                    proposed => proposed,
                },
                other => other.map(drop),
            };
            result = proposed.and(result);
        }
        result
    }

    /// Returns the command that creates the next new jobs, unless there are enough for now.
    async fn next_jobs(
        &self,
        id: RejudgingId,
        record: Rejudging,
        age_ms: u64,
        submissions: &Submissions,
        open: &mut OpenJobs,
    ) -> Result<Option<Command>, Error> {
        let queue = submissions.ceilings().queue;
        if !open.has_room(&record, queue) {
            return Ok(None);
        }
        let (behind, mut counted) = (record.behind, open.clone());
        let read = ledger::read(&self.consensus, move |view| {
            Ok((select(view, &record, queue, age_ms, &mut counted)?, counted))
        });
        let (Some(Batch { found, next }), counted) = read.await? else {
            return Ok(None);
        };
        *open = counted;
        let mut jobs = Vec::with_capacity(found.len());
        for selected in found {
            // The result with the highest ID counts.
            let counted = Some(uuid::Uuid::from_bytes(*selected.counted.as_bytes()));
            let spec = selected.spec.unwrap_or_default();
            let mut new = NewJob {
                id: JobId::new(id_after(&self.consensus, counted)),
                of: selected.id,
                manifest: None,
                limits: None,
                requires: Vec::new(),
                environment: spec.environment.clone(),
            };
            if let (Some(problem), Some(own)) = (selected.problem, &spec.problem) {
                let stored = problem.content.manifest;
                new.manifest = Some(stored);
                let manifest = self.problems.manifest(stored).await?;
                new.requires = manifest.requires(own.tests_only).to_vec();
                if !own.tests_only || new.environment.is_none() {
                    new.environment = manifest.environment(own.tests_only);
                }
                if !own.tests_only && !own.own_limits {
                    let limits = submissions
                        .rules()
                        .limits_by_problem(&spec.language, &manifest);
                    new.limits = Some(limits.unwrap_or(spec.limits));
                }
            }
            if let Some(reference) = new.environment.take() {
                new.environment = Some(submissions.renew_environment(*reference).await?);
            }
            jobs.push(new);
        }
        Ok(Some(Command::RejudgeJobs {
            id,
            behind,
            jobs,
            next,
        }))
    }
}

/// Returns whether a rejudging has a selection. The ledger ends each one at the time of its creation.
fn is_created_with(rejudging: &Rejudging, mut selection: Selection) -> bool {
    let is_open_ended =
        |until_ms: Option<u64>| until_ms.is_none_or(|ms| ms >= rejudging.created_ms);
    if is_open_ended(selection.until_ms) && is_open_ended(rejudging.selection.until_ms) {
        selection.until_ms = rejudging.selection.until_ms;
    }
    selection == rejudging.selection
}

fn is_visible(rejudging: &Rejudging, only: Option<&str>) -> bool {
    rejudging.phase != Phase::Removing
        && (only.is_none() || rejudging.selection.owner.as_deref() == only)
}
