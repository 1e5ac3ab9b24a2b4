//! The runner, which provides a task with sandboxes and a compiled program, and cleans up afterwards.

mod preparing;

use std::borrow::Cow;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorun_metrics::Histogram;
use quorun_model::Capabilities;
use quorun_model::job::JobResult;
use quorun_sandbox::Options;
use quorun_sandbox::attempt::deadline;
use quorun_sandbox::attempt::deadline::Step;
use quorun_sandbox::attempt::output_log::OutputLog;
use quorun_sandbox::health::HealthState;
use quorun_sandbox::pool::{DiscardReason, Lease, Owner, Pool};
use quorun_sandbox::types::{CreateError, SandboxKey};
use quorun_sandbox::warden_client::{Cleanup, Interrupted, Link, SandboxError};
use tokio_util::sync::CancellationToken;

use crate::running::artefacts::{Artefact, ArtefactKey, Artefacts};
use crate::running::compiling::{Compilations, Servers};
use crate::running::program::{ArchiveAction, GRACE, JobProgram, WarmStarts};
use crate::running::run_lock::RunLock;
use crate::running::slots::Slots;
use crate::running::task::Task;
use crate::running::tries::EarlyEnd;
use crate::running::{request, verdict};

/// Maximum time for which a job waits for a sandbox.
const ACQUIRE_LIMIT: Duration = Duration::from_mins(15);

/// The node's sandboxes and compiled programs, as its jobs use them. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct ProgramRunner {
    pub(crate) pool: Pool,
    pub(crate) artefacts: Artefacts,
    pub(crate) compilations: Compilations,
    /// Compilers that keep running, if they are enabled.
    pub(crate) servers: Option<Servers>,
    pub(crate) run_lock: RunLock,
    pub(crate) warm_starts: Arc<WarmStarts>,
    pub(crate) slots: Slots,
    /// The core of each slot. Empty unless slots are pinned.
    slot_cores: Arc<[String]>,
    /// Cores to which this handle restricts its sandboxes.
    cores: Option<String>,
    pub(crate) health: HealthState,
    /// Distribution of the times that jobs waited for a sandbox.
    pub(crate) waits: Arc<Histogram>,
}

impl ProgramRunner {
    pub(crate) fn new(
        pool: Pool,
        artefacts: Artefacts,
        servers: Option<Servers>,
        health: HealthState,
        warm_starts: WarmStarts,
        options: &Options,
    ) -> Self {
        Self {
            pool,
            compilations: Compilations::new(artefacts.clone()),
            servers,
            run_lock: RunLock::default(),
            warm_starts: Arc::new(warm_starts),
            slots: Slots::new(options.slots),
            slot_cores: options.cores.iter().map(u32::to_string).collect(),
            cores: None,
            artefacts,
            health,
            waits: Arc::new(Histogram::of_times()),
        }
    }

    pub(crate) fn capabilities(&self) -> Capabilities {
        self.pool.backend().declaration().capabilities
    }

    /// Returns whether each slot has a core of its own.
    pub(crate) fn has_pinned_slots(&self) -> bool {
        !self.slot_cores.is_empty()
    }

    /// Returns a handle whose sandboxes run on the core of a slot, or without one on those of all.
    pub(crate) fn in_slot(&self, slot: Option<usize>) -> Cow<'_, Self> {
        let mut runner = Cow::Borrowed(self);
        if self.has_pinned_slots() {
            let core = slot.and_then(|slot| self.slot_cores.get(slot)).cloned();
            runner.to_mut().cores = Some(core.unwrap_or_else(|| self.slot_cores.join(",")));
        }
        runner
    }

    /// Caches an artefact, if there is one, in the background.
    pub(crate) fn cache(&self, artefact: Option<(ArtefactKey, Artefact)>) {
        if let Some((key, artefact)) = artefact {
            let artefacts = self.artefacts.clone();
            self.pool
                .spawn(async move { artefacts.put(key, artefact).await });
        }
    }

    fn sandbox_kind(&self, task: &Task, memory_kb: u64) -> (SandboxKey, Owner) {
        let mut key = self.pool.backend().key(&task.language.image, memory_kb);
        key.network = task.network.is_some();
        (key, Owner::of(task.spec.sandbox_key().as_deref()))
    }

    /// Returns a sandbox for a task's program.
    pub(crate) async fn acquire(
        &self,
        task: &Task,
        cancel: &CancellationToken,
    ) -> Result<Lease, EarlyEnd> {
        self.acquire_with(task, request::sandbox_memory_kb(task), cancel)
            .await
    }

    pub(crate) async fn acquire_with(
        &self,
        task: &Task,
        memory_kb: u64,
        cancel: &CancellationToken,
    ) -> Result<Lease, EarlyEnd> {
        let (key, owner) = self.sandbox_kind(task, memory_kb);
        let began = Instant::now();
        let _step = Step::begin(ACQUIRE_LIMIT);
        let lease = tokio::select! {
            biased;
            () = cancel.cancelled() => return Err(EarlyEnd::cancelled("cancelled before it ran")),
            lease = self.pool.acquire(&key, &owner) => lease,
            unavailable = self.health.failure() => return Err(EarlyEnd::Unavailable(unavailable)),
        };
        self.waits.since(began);

        let mut lease = lease.map_err(|error| match error {
            CreateError::Unreachable(_) => EarlyEnd::unavailable(error.to_string()),
            _ if task.is_in_environment() => {
                EarlyEnd::unavailable(format!("the job's environment: {error}"))
            }
            CreateError::ImageMissing(_) => {
                EarlyEnd::finished(JobResult::internal_error(error.to_string()))
            }
            CreateError::Warden(_) | CreateError::Other(_) => EarlyEnd::Retry(error.to_string()),
        })?;

        if let Some(link) = lease.link() {
            link.network.clone_from(&task.network);
        }
        if let Some(cores) = &self.cores {
            lease.pin(cores).await.map_err(EarlyEnd::Retry)?;
        }
        Ok(lease)
    }

    /// Cleans the sandbox of a job in the background, while the job's result is already on its way.
    /// A sandbox that must not be reused is discarded.
    pub(crate) fn release(&self, lease: Lease, program: &JobProgram<'_>) {
        if program.must_discard() {
            lease.discard(program.discard_reason());
        } else {
            let artefacts = self.artefacts.clone();
            self.pool
                .spawn(clean_sandbox(lease, program.archive_action(), artefacts));
        }
    }

    /// Cleans a sandbox in the background. The archive that its warden holds is deleted.
    pub(crate) fn release_without_archive(&self, lease: Lease) {
        self.pool.spawn(clean_sandbox(
            lease,
            ArchiveAction::Forget,
            self.artefacts.clone(),
        ));
    }

    /// Discards a sandbox that broke during a run. Returns the result of that run if the program is to
    /// blame, because it has used up the memory of the whole sandbox.
    pub(crate) async fn discard_interrupted(
        &self,
        task: &Task,
        lease: Lease,
        interrupted: Interrupted,
        output: &OutputLog,
    ) -> Result<JobResult, EarlyEnd> {
        let Interrupted { cause, started } = interrupted;
        if deadline::is_cancelled() {
            lease.discard(DiscardReason::from(&cause));
            return Err(EarlyEnd::cancelled("cancelled"));
        }
        if let (SandboxError::Timeout(_), Err(unavailable)) = (&cause, self.health.check()) {
            lease.discard(DiscardReason::from(&cause));
            // The sandbox may have answered, but the engine does not pass the answer on. Another
            // node can run the job.
            return Err(EarlyEnd::Unavailable(unavailable));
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
            return Err(EarlyEnd::unavailable(format!(
                "the sandbox did not answer within {} s, which is the time of the job's steps and {} s more",
                timeout.as_secs(),
                GRACE.as_secs()
            )));
        }
        Err(EarlyEnd::Retry(cause.to_string()))
    }
}

/// Counts a task against a sandbox, and returns the link to its warden.
pub(crate) fn occupy_sandbox<'a>(
    lease: &'a mut Lease,
    task: &Task,
) -> Result<&'a mut Link, EarlyEnd> {
    tracing::debug!(job = %task.job, attempt = task.attempt, sandbox = lease.id(), "running");
    lease.count_job();
    lease
        .link()
        .ok_or_else(|| EarlyEnd::Retry("the sandbox has gone".into()))
}

/// Waits until a sandbox is clean, deals with the archive that its warden holds, and returns the
/// sandbox to the pool. If any of this fails, the sandbox is discarded.
async fn clean_sandbox(mut lease: Lease, archive_action: ArchiveAction, artefacts: Artefacts) {
    let Some(link) = lease.link() else { return };
    match link.wait_for_cleanup().await {
        Ok(cleanup) => {
            if let Some(reason) = DiscardReason::after(&cleanup) {
                if let Cleanup::Incomplete(left) = &cleanup {
                    tracing::warn!(sandbox = lease.id(), ?left, "a job left something behind");
                }
                return lease.discard(reason);
            }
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
