//! The way from a source to a program. It is the first of these:
//!
//! 1. The artefact of an equal source, which this node or another has compiled or is compiling.
//! 2. A compiler that keeps running.
//! 3. The language's compile step in a sandbox.

use bytes::Bytes;
use quorun_model::job::{JobResult, Outcome, Output, Party, Reason};
use quorun_sandbox::attempt::output_log::OutputLog;
use quorun_sandbox::directories::box_bytes;
use quorun_sandbox::failure::sandbox_failed;
use quorun_sandbox::pool::{DiscardReason, Lease};
use quorun_sandbox::warden_client::SandboxError;
use quorun_warden::protocol::End;
use tokio_util::sync::CancellationToken;

use super::ProgramRunner;
use crate::running::artefacts::{Artefact, ArtefactKey};
use crate::running::compiling::{Claim, Found};
use crate::running::program::{JobProgram, Transfer};
use crate::running::run_lock::Access;
use crate::running::task::Task;
use crate::running::tries::{EarlyEnd, Try};
use crate::running::{request, verdict};

/// A successful compile step.
struct Compilation {
    /// The compiler's sandbox, if it is clean. The job has not been counted against it.
    lease: Option<Lease>,
    transfer: Transfer,
}

impl ProgramRunner {
    /// Returns a sandbox for a task, and its program. If that is still a source, its first run
    /// compiles it.
    pub(crate) async fn prepare_program<'a>(
        &self,
        task: &'a Task,
        current_try: Try,
        cancel: &CancellationToken,
    ) -> Result<(Lease, JobProgram<'a>), EarlyEnd> {
        let lease = self.acquire(task, cancel).await?;
        if task.language.compile.is_none() {
            return Ok((lease, JobProgram::new(task, None, None)));
        }
        // Boxed, so that jobs without a compiler need not reserve memory for its state.
        Box::pin(self.prepare_compiled(task, lease, current_try, cancel)).await
    }

    async fn prepare_compiled<'a>(
        &self,
        task: &'a Task,
        lease: Lease,
        current_try: Try,
        cancel: &CancellationToken,
    ) -> Result<(Lease, JobProgram<'a>), EarlyEnd> {
        let image_id = match task.network {
            // With a network, the source does not determine what the compiler makes of it.
            Some(_) => None,
            None => lease.image_id().map(str::to_owned),
        };
        let key = match &image_id {
            Some(image_id) if self.artefacts.is_on() => Some(ArtefactKey::of(task, image_id)),
            _ => None,
        };

        let found = match key {
            Some(key) if current_try == Try::First => {
                self.compilations.find(key, task, cancel).await
            }
            _ => None,
        };
        // An artefact from a job with more memory may not fit into this job's sandbox.
        let fits = |artefact: &Artefact| {
            artefact.archive.len() as u64 <= box_bytes(task.spec.limits.memory_kb)
        };
        let claim = match found {
            Some(Found::Compiled(artefact)) if fits(&artefact) => {
                return unless_rejected(lease, JobProgram::new(task, key, Some(artefact)));
            }
            Some(Found::Missing(claim)) => Some(claim),
            _ => None,
        };

        if current_try == Try::First
            && let (Some(servers), Some(image_id)) = (&self.servers, image_id)
            && let Some(artefact) = servers.compile(task, image_id, cancel).await.filter(fits)
        {
            if let Some(claim) = claim {
                claim.publish(artefact.clone());
            }
            return unless_rejected(lease, JobProgram::compiled(task, artefact));
        }

        let mut program = JobProgram::new(task, key, None);
        match self
            .compile_ahead(lease, &mut program, claim, cancel)
            .await?
        {
            Some(lease) => Ok((lease, program)),
            None => Ok((self.acquire(task, cancel).await?, program)),
        }
    }

    /// Compiles a program now, unless that is better left to its first run. Returns the sandbox if the
    /// program can still run in it. With a `claim`, other jobs wait for the artefact.
    async fn compile_ahead(
        &self,
        lease: Lease,
        program: &mut JobProgram<'_>,
        claim: Option<Claim>,
        cancel: &CancellationToken,
    ) -> Result<Option<Lease>, EarlyEnd> {
        let task = program.task();
        let kind = |memory_kb| self.pool.backend().key(&task.language.image, memory_kb);
        let compile_memory_kb = request::compile_memory_kb(task);
        if kind(task.spec.limits.memory_kb) != kind(compile_memory_kb) {
            // The sandbox is returned first, so that no job occupies two while others wait for one.
            lease.return_to_pool();
            self.compile_and_fetch(program, claim, cancel).await?;
            return Ok(None);
        }
        if !request::stored_sources(task).is_empty() {
            return Ok(Some(lease));
        }

        if claim.is_some() {
            // Others get the artefact before this job runs. A program that cannot be archived is
            // compiled again by its run.
            return Ok(self.compile_in(lease, program, claim, cancel).await?.lease);
        }
        Ok(Some(lease))
    }

    /// Compiles a program in a sandbox with the compiler's memory, and fetches the compiled program
    /// from there. If the program does not compile, the error contains the job's result.
    pub(crate) async fn compile_and_fetch(
        &self,
        program: &mut JobProgram<'_>,
        claim: Option<Claim>,
        cancel: &CancellationToken,
    ) -> Result<(), EarlyEnd> {
        let task = program.task();
        let lease = self
            .acquire_with(task, request::compile_memory_kb(task), cancel)
            .await?;
        let Compilation { lease, transfer } =
            self.compile_in(lease, program, claim, cancel).await?;
        if let Some(mut lease) = lease {
            lease.count_job();
            lease.return_to_pool();
        }

        match transfer {
            Transfer::Done => Ok(()),
            Transfer::Impossible(reason) => {
                let message = format!(
                    "what the program starts with cannot be brought to its sandbox: {reason}"
                );
                Err(not_compiled(program, Reason::FileSize, message))
            }
        }
    }

    /// Compiles a program in this sandbox, and fetches it.
    async fn compile_in(
        &self,
        mut lease: Lease,
        program: &mut JobProgram<'_>,
        claim: Option<Claim>,
        cancel: &CancellationToken,
    ) -> Result<Compilation, EarlyEnd> {
        let task = program.task();
        let Some(link) = lease.link() else {
            return Err(EarlyEnd::Retry("the compiler's sandbox has gone".into()));
        };

        // The compiler's output is not streamed.
        let output = OutputLog::default();
        let _running = self.run_lock.acquire(Access::Shared, cancel).await;
        let transcript = match program.compile_apart(link, &output, cancel).await {
            Ok(transcript) => transcript,
            Err(interrupted) => {
                self.discard_interrupted(task, lease, interrupted, &output)
                    .await?;
                return Err(EarlyEnd::finished(verdict::compiler_out_of_memory(task)));
            }
        };
        if let Some(reason) = sandbox_failed(&transcript) {
            lease.count_job();
            self.release_without_archive(lease);
            return Err(EarlyEnd::Retry(reason));
        }

        let compiled = matches!(transcript.end, End::Compiled);
        let is_rejected = transcript
            .compile
            .as_ref()
            .is_some_and(|step| step.report.limit.is_none() && step.report.exit_code.is_some());
        let result = program.read_result(&task.spec.limits, transcript, Bytes::new(), Bytes::new());
        if !compiled {
            // A mistake in the source is cached too, but not a limit that the compiler has hit.
            let report = program
                .compile_report()
                .filter(|report| is_rejected && !report.truncated && report.exit_code != Some(0));
            if let Some((claim, compile)) = claim.zip(report.cloned()) {
                claim.publish(Artefact {
                    compile,
                    archive: Bytes::new(),
                });
            }
            lease.count_job();
            self.release(lease, program);
            return Err(EarlyEnd::finished(result));
        }

        let taken = async {
            Ok::<_, SandboxError>((
                link.wait_for_cleanup().await?,
                program.fetch_program(link).await?,
            ))
        };
        let (cleanup, transfer) = match taken.await {
            Ok(taken) => taken,
            Err(broken) => {
                lease.discard(DiscardReason::from(&broken));
                return Err(EarlyEnd::Retry(broken.to_string()));
            }
        };
        match (claim, program.take_artefact()) {
            (Some(claim), Some((_, artefact))) => claim.publish(artefact),
            (_, artefact) => self.cache(artefact),
        }

        if let Some(reason) = DiscardReason::after(&cleanup) {
            lease.discard(reason);
            return Ok(Compilation {
                lease: None,
                transfer,
            });
        }
        Ok(Compilation {
            lease: Some(lease),
            transfer,
        })
    }
}

/// Ends the job if the compiler has rejected its program.
fn unless_rejected(
    lease: Lease,
    program: JobProgram<'_>,
) -> Result<(Lease, JobProgram<'_>), EarlyEnd> {
    match program
        .compile_report()
        .and_then(|compile| compile.exit_code)
    {
        Some(0) | None => Ok((lease, program)),
        Some(code) => {
            lease.return_to_pool();
            Err(not_compiled(
                &program,
                Reason::ExitCode,
                format!("the compile step ended with exit code {code}"),
            ))
        }
    }
}

fn not_compiled(program: &JobProgram<'_>, reason: Reason, message: String) -> EarlyEnd {
    EarlyEnd::finished(JobResult {
        outcome: Outcome::failed(Party::Compiler.failed(reason), message),
        output: Output {
            compile: program.compile_report().cloned(),
            ..Output::default()
        },
    })
}
