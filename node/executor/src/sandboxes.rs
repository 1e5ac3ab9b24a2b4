//! Provides a job with its program and sandboxes, and cleans the sandboxes afterwards.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorun_ledger::job::{JobResult, Outcome, Output, Party, Reason, Verdict};
use quorun_metrics::Histogram;
use quorun_warden::protocol::End;
use tokio_util::sync::CancellationToken;

use crate::artefacts::{Artefact, ArtefactKey, Artefacts};
use crate::backend_types::CreateError;
use crate::deadline::Step;
use crate::health::{HealthState, Unavailable};
use crate::output_log::OutputLog;
use crate::pool::{DiscardReason, Lease, Owner, Pool};
use crate::program::{ArchiveAction, GRACE, JobProgram};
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
    /// The sandbox broke. Another one may work.
    Retry(String),
    /// No sandbox could be created here. Another node may be able to.
    NoSandbox(String),
    Unavailable(Unavailable),
}

impl RunResult {
    pub(crate) fn finished(result: JobResult) -> Self {
        Self::Finished(Box::new(result))
    }
}

/// The node's sandboxes and compiled programs, as its jobs use them. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Sandboxes {
    pub(crate) pool: Pool,
    artefacts: Artefacts,
    pub(crate) health: HealthState,
    /// Distribution of the times that jobs waited for a sandbox.
    pub(crate) waits: Arc<Histogram>,
}

impl Sandboxes {
    pub(crate) fn new(pool: Pool, artefacts: Artefacts, health: HealthState) -> Self {
        Self {
            pool,
            artefacts,
            health,
            waits: Arc::new(Histogram::of_times()),
        }
    }

    /// Returns the key of a task's artefact in its sandbox's image, or `None` if the task is not
    /// compiled or the cache is disabled.
    fn artefact_key(&self, task: &Task, image_id: Option<&str>) -> Option<ArtefactKey> {
        // With a network, the source does not determine what the compiler makes of it.
        if task.language.compile.is_none() || !self.artefacts.is_on() || task.network.is_some() {
            return None;
        }
        Some(ArtefactKey::of(task, image_id?))
    }

    /// Returns a sandbox for a task, and its program.
    pub(crate) async fn prepare<'a>(
        &self,
        task: &'a Task,
        from_artefact: bool,
        cancel: &CancellationToken,
    ) -> Result<(Lease, JobProgram<'a>), RunResult> {
        let lease = self.acquire(task, cancel).await?;
        let mut program = self.program(task, lease.image_id(), from_artefact).await;
        let key = |memory_kb| self.pool.backend().key(&task.language.image, memory_kb);
        let apart = key(task.spec.limits.memory_kb) != key(task::compile_memory_kb(task));
        if !apart || !program.is_source() {
            return Ok((lease, program));
        }
        // The sandbox is returned first, so that no job occupies two while others wait for one.
        lease.return_to_pool();
        self.compile(&mut program, cancel).await?;
        Ok((self.acquire(task, cancel).await?, program))
    }

    /// Compiles a program in a sandbox with the compiler's memory, and fetches the compiled program
    /// from there. If the program does not compile, the error contains the job's result.
    pub(crate) async fn compile(
        &self,
        program: &mut JobProgram<'_>,
        cancel: &CancellationToken,
    ) -> Result<(), RunResult> {
        let task = program.task();
        let memory_kb = task::compile_memory_kb(task);
        let mut lease = self.acquire_with(task, memory_kb, cancel).await?;
        lease.count_job();
        let Some(link) = lease.link() else {
            return Err(RunResult::Retry("the compiler's sandbox has gone".into()));
        };
        // The compiler's output is not streamed.
        let output = OutputLog::default();
        let transcript = match program.compile_apart(link, &output, cancel).await {
            Ok(transcript) => transcript,
            Err(interrupted) => {
                let ended = self.interrupted(task, lease, interrupted, &output);
                ended.await?;
                return Err(RunResult::finished(verdict::compiler_out_of_memory(task)));
            }
        };
        if let Some(reason) = verdict::sandbox_failed(&transcript) {
            self.release_without_archive(lease);
            return Err(RunResult::Retry(reason));
        }
        let compiled = matches!(transcript.end, End::Compiled);
        let limits = task.spec.limits;
        let mut result = program.result(&limits, transcript, Bytes::new(), Bytes::new());
        if !compiled {
            self.release(lease, program);
            return Err(RunResult::finished(result));
        }
        let taken = async {
            let clean = link.clean().await?;
            Ok::<_, SandboxError>((clean, program.fetch_program(link).await?))
        };
        match taken.await {
            Ok((clean, taken)) => {
                match clean {
                    Ok(()) => lease.return_to_pool(),
                    Err(reason) => lease.discard(DiscardReason::from(&reason)),
                }
                match taken {
                    Ok(artefact) => {
                        self.cache(artefact);
                        Ok(())
                    }
                    Err(reason) => {
                        let message = format!(
                            "what the program starts with cannot be brought to its sandbox: {reason}"
                        );
                        let cause = Party::Compiler.failed(Reason::FileSize);
                        result.outcome = Outcome::failed(cause, message);
                        Err(RunResult::finished(result))
                    }
                }
            }
            Err(broken) => {
                lease.discard(DiscardReason::from(&broken));
                Err(RunResult::Retry(broken.to_string()))
            }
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

    /// Returns the program of a task for the image of its sandbox.
    async fn program<'a>(
        &self,
        task: &'a Task,
        image_id: Option<&str>,
        from_artefact: bool,
    ) -> JobProgram<'a> {
        let key = self.artefact_key(task, image_id);
        let artefact = match key {
            Some(key) if from_artefact => self.artefacts.get(key).await,
            _ => None,
        };
        // An artefact from a job with more memory may not fit into this job's sandbox.
        let room = task::box_bytes(task.spec.limits.memory_kb);
        let artefact = artefact.filter(|a| a.archive.len() as u64 <= room);
        JobProgram::new(task, key, artefact)
    }

    /// Returns a sandbox for a task's program.
    pub(crate) async fn acquire(
        &self,
        task: &Task,
        cancel: &CancellationToken,
    ) -> Result<Lease, RunResult> {
        self.acquire_with(task, task.spec.limits.memory_kb, cancel)
            .await
    }

    async fn acquire_with(
        &self,
        task: &Task,
        memory_kb: u64,
        cancel: &CancellationToken,
    ) -> Result<Lease, RunResult> {
        let mut key = self.pool.backend().key(&task.language.image, memory_kb);
        key.network = task.network.is_some();
        let owner = Owner::of(task.spec.sandbox_key().as_deref());
        let began = Instant::now();
        let _step = Step::begin(ACQUIRE_LIMIT);
        let lease = tokio::select! {
            biased;
            () = cancel.cancelled() => {
                return Err(RunResult::finished(JobResult {
                    outcome: Outcome::without_run(Verdict::Cancelled, "cancelled before it ran"),
                    output: Output::default(),
                }));
            }
            lease = self.pool.acquire(&key, &owner) => lease,
        };
        self.waits.since(began);
        let lease = lease.map(|mut lease| {
            if let Some(link) = lease.link() {
                link.network.clone_from(&task.network);
            }
            lease
        });
        lease.map_err(|error| match error {
            CreateError::Unreachable(_) => {
                RunResult::Unavailable(self.health.set_unavailable(error.to_string()))
            }
            CreateError::ImageMissing(_) => {
                RunResult::finished(JobResult::internal_error(error.to_string()))
            }
            CreateError::Other(_) => RunResult::NoSandbox(error.to_string()),
        })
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
            // A second try would take just as long.
            return Err(RunResult::finished(JobResult::internal_error(format!(
                "the sandbox did not answer within {} s, which is the time of the job's steps and {} s more",
                timeout.as_secs(),
                GRACE.as_secs()
            ))));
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
