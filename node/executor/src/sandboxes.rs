//! Provides a job with sandboxes, and cleans them afterwards.

mod preparing;

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorun_ledger::job::{JobResult, Outcome, Output, Verdict};
use quorun_metrics::Histogram;
use tokio_util::sync::CancellationToken;

use crate::artefacts::{Artefact, ArtefactKey, Artefacts};
use crate::backend_types::{CreateError, SandboxKey};
use crate::compiling::{Compilations, Servers};
use crate::deadline::{self, Step};
use crate::health::{HealthState, Unavailable};
use crate::output_log::OutputLog;
use crate::pool::{DiscardReason, Lease, Owner, Pool};
use crate::program::{ArchiveAction, GRACE, JobProgram};
use crate::quiet::Quiet;
use crate::task::{self, Task};
use crate::verdict;
use crate::warden_client::{Interrupted, NotReusable, SandboxError};

/// Maximum number of tries for a job whose sandbox breaks.
pub(crate) const TRIES: u32 = 2;

/// Maximum time for which a job waits for a sandbox.
const ACQUIRE_LIMIT: Duration = Duration::from_mins(15);

/// Result of one try at a job.
#[derive(Debug)]
pub(crate) enum RunResult {
    /// The job has ended.
    Finished(Box<JobResult>),
    /// The sandbox broke, or could not be created. Another one may work.
    Retry(String),
    /// This node cannot run the job now. Another one may be able to.
    Unavailable(Unavailable),
}

impl RunResult {
    const fn unavailable(reason: String) -> Self {
        Self::Unavailable(Unavailable { reason })
    }

    fn cancelled(message: &str) -> Self {
        Self::finished(JobResult {
            outcome: Outcome::without_run(Verdict::Cancelled, message),
            output: Output::default(),
        })
    }

    pub(crate) fn finished(result: JobResult) -> Self {
        Self::Finished(Box::new(result))
    }
}

/// The node's sandboxes and compiled programs, as its jobs use them. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Sandboxes {
    pub(crate) pool: Pool,
    pub(crate) artefacts: Artefacts,
    pub(crate) compilations: Compilations,
    /// Compilers that keep running, if they are enabled.
    pub(crate) servers: Option<Servers>,
    pub(crate) quiet: Quiet,
    /// Cores to which this handle restricts its sandboxes.
    pub(crate) cores: Option<String>,
    pub(crate) health: HealthState,
    /// Distribution of the times that jobs waited for a sandbox.
    pub(crate) waits: Arc<Histogram>,
}

impl Sandboxes {
    pub(crate) fn new(
        pool: Pool,
        artefacts: Artefacts,
        servers: Option<Servers>,
        health: HealthState,
    ) -> Self {
        Self {
            pool,
            compilations: Compilations::new(artefacts.clone()),
            servers,
            quiet: Quiet::default(),
            cores: None,
            artefacts,
            health,
            waits: Arc::new(Histogram::of_times()),
        }
    }

    /// Caches an artefact, if there is one, in the background.
    pub(crate) fn cache(&self, artefact: Option<(ArtefactKey, Artefact)>) {
        if let Some((key, artefact)) = artefact {
            let artefacts = self.artefacts.clone();
            self.pool
                .spawn(async move { artefacts.put(key, artefact).await });
        }
    }

    fn kind(&self, task: &Task, memory_kb: u64) -> (SandboxKey, Owner) {
        let mut key = self.pool.backend().key(&task.language.image, memory_kb);
        key.network = task.network.is_some();
        (key, Owner::of(task.spec.sandbox_key().as_deref()))
    }

    /// Returns whether a task can have a further sandbox with this memory without cost.
    pub(crate) fn has_idle(&self, task: &Task, memory_kb: u64) -> bool {
        let (key, owner) = self.kind(task, memory_kb);
        !key.network && self.pool.has_idle(&key, &owner)
    }

    /// Returns a sandbox for a task's program.
    pub(crate) async fn acquire(
        &self,
        task: &Task,
        cancel: &CancellationToken,
    ) -> Result<Lease, RunResult> {
        self.acquire_with(task, task::sandbox_memory_kb(task), cancel)
            .await
    }

    pub(crate) async fn acquire_with(
        &self,
        task: &Task,
        memory_kb: u64,
        cancel: &CancellationToken,
    ) -> Result<Lease, RunResult> {
        let (key, owner) = self.kind(task, memory_kb);
        let began = Instant::now();
        let _step = Step::begin(ACQUIRE_LIMIT);
        let lease = tokio::select! {
            biased;
            () = cancel.cancelled() => return Err(RunResult::cancelled("cancelled before it ran")),
            lease = self.pool.acquire(&key, &owner) => lease,
            unavailable = self.health.failure() => return Err(RunResult::Unavailable(unavailable)),
        };
        self.waits.since(began);
        let mut lease = lease.map_err(|error| match error {
            CreateError::Unreachable(_) => RunResult::unavailable(error.to_string()),
            _ if task.is_in_environment() => {
                RunResult::unavailable(format!("the job's environment: {error}"))
            }
            CreateError::ImageMissing(_) => {
                RunResult::finished(JobResult::internal_error(error.to_string()))
            }
            CreateError::Other(_) => RunResult::Retry(error.to_string()),
        })?;
        if let Some(link) = lease.link() {
            link.network.clone_from(&task.network);
        }
        if let Some(cores) = &self.cores {
            lease.pin(cores).await.map_err(RunResult::Retry)?;
        }
        Ok(lease)
    }

    /// Cleans the sandbox of a job in the background, while the job's result is already on its way.
    /// A sandbox that must not be reused is discarded.
    pub(crate) fn release(&self, lease: Lease, program: &JobProgram<'_>) {
        if program.must_discard() {
            lease.discard(program.discard());
        } else {
            let artefacts = self.artefacts.clone();
            self.pool
                .spawn(clean(lease, program.archive_action(), artefacts));
        }
    }

    /// Cleans a sandbox in the background. The archive that its warden holds is deleted.
    pub(crate) fn release_without_archive(&self, lease: Lease) {
        self.pool
            .spawn(clean(lease, ArchiveAction::Forget, self.artefacts.clone()));
    }

    /// Discards a sandbox that broke during a run, and determines the outcome of the run from the
    /// cause.
    pub(crate) async fn interrupted(
        &self,
        task: &Task,
        lease: Lease,
        interrupted: Interrupted,
        output: &OutputLog,
    ) -> Result<JobResult, RunResult> {
        let Interrupted { cause, started } = interrupted;
        if deadline::is_cancelled() {
            lease.discard(DiscardReason::from(&cause));
            return Err(RunResult::cancelled("cancelled"));
        }
        if let (SandboxError::Timeout(_), Err(unavailable)) = (&cause, self.health.check()) {
            lease.discard(DiscardReason::from(&cause));
            // The sandbox may have answered, but the engine does not pass the answer on. Another
            // node can run the job.
            return Err(RunResult::Unavailable(unavailable));
        }
        let out_of_memory = started && self.pool.backend().was_out_of_memory(lease.id()).await;
        lease.discard(if out_of_memory {
            DiscardReason::OutOfMemory
        } else {
            DiscardReason::from(&cause)
        });
        if out_of_memory {
            let (stdout, stderr) = output.finish();
            return Ok(verdict::out_of_memory(task, stdout, stderr));
        }
        if let SandboxError::Timeout(timeout) = cause {
            // A second try here would take just as long.
            return Err(RunResult::unavailable(format!(
                "the sandbox did not answer within {} s, which is the time of the job's steps and {} s more",
                timeout.as_secs(),
                GRACE.as_secs()
            )));
        }
        Err(RunResult::Retry(cause.to_string()))
    }
}

/// Waits until a sandbox is clean, deals with the archive that its warden holds, and returns the
/// sandbox to the pool. If any of this fails, the sandbox is discarded.
async fn clean(mut lease: Lease, archive_action: ArchiveAction, artefacts: Artefacts) {
    let Some(link) = lease.link() else { return };
    match link.clean().await {
        Ok(Ok(())) => {}
        Ok(Err(reason)) => {
            if let NotReusable::Left(left) = &reason {
                tracing::warn!(sandbox = lease.id(), ?left, "a job left something behind");
            }
            return lease.discard(DiscardReason::from(&reason));
        }
        Err(error) => {
            tracing::debug!(sandbox = lease.id(), "not clean after a job: {error}");
            return lease.discard(DiscardReason::from(&error));
        }
    }
    let taken = match archive_action {
        ArchiveAction::Nothing => Ok(None),
        ArchiveAction::Forget => link.forget().await.map(|()| None),
        ArchiveAction::Fetch {
            key,
            compile,
            limit,
        } => link.fetch(limit).await.map(|archive| {
            let artefact = Artefact { compile, archive };
            Some((key, artefact))
        }),
    };
    match taken {
        Ok(kept) => {
            lease.return_to_pool();
            if let Some((key, artefact)) = kept {
                artefacts.put(key, artefact).await;
            }
        }
        Err(error) => {
            tracing::debug!(sandbox = lease.id(), "what it held was not had: {error}");
            lease.discard(DiscardReason::from(&error));
        }
    }
}
