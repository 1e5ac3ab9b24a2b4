//! An attempt at a run, as the worker hands it to the host.

use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use quorun_engine::network::JobNetwork;
use quorun_engine::session_host::{NoLayer, SessionHost};
use quorun_engine::worker::NotRun;
use quorun_engine::{files, ledger};
use quorun_judge::{JobStreams, Task};
use quorun_ledger::session::Session;
use quorun_model::action::{Action, Mode, RunSpec};
use quorun_model::checkpoint::Checkpoint;
use quorun_model::job::PinnedBuild;
use quorun_model::{Job, JobResult, JobSpec, Outcome, Output, Verdict};
use quorun_proto::v1::MachineBytes;
use quorun_sandbox::containers::JobLayer;
use quorun_sandbox::deadline;
use quorun_sandbox::deadline::Step;
use quorun_sandbox::kernel::RESULT;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::hosted::{Hosted, InUse, Losses};
use super::requests::{incoming, outgoing};
use super::{CONTAINER_LIMIT, Host, not_run};
use crate::containers::{AssignedRun, RunOutcome, RunReport};
use crate::released::request;

/// Time for which a client is taken to wait for a command, if its API does not say. That is how long
/// clients of E2B wait by default.
const PROBABLY_AWAITED: Duration = Duration::from_secs(60);

/// Place of an attempt in its session.
struct Assignment {
    session: Session,
    number: u32,
    /// See [`AssignedRun::is_partly_saved`].
    is_partly_saved: bool,
}

impl SessionHost for Host {
    fn convert_released<'a>(
        &'a self,
        spec: &'a mut JobSpec,
    ) -> BoxFuture<'a, Result<(), files::Error>> {
        Box::pin(request::decode(&self.0.node.files, spec))
    }

    fn image_of(&self, session: Uuid) -> Option<String> {
        Some(self.find(session)?.image.clone())
    }

    fn execute(
        &self,
        task: Task,
        streams: JobStreams,
        cancel: CancellationToken,
    ) -> BoxFuture<'_, Result<JobResult, NotRun>> {
        Box::pin(self.run_attempt(task, streams, cancel))
    }

    fn job_layer<'a>(
        &'a self,
        owner: &'a str,
        build: &'a PinnedBuild,
        image: &'a str,
    ) -> BoxFuture<'a, Result<JobLayer, NoLayer>> {
        Box::pin(self.provide_job_layer(owner, build, image))
    }

    fn serve_peer(
        &self,
        request: tonic::Streaming<MachineBytes>,
    ) -> BoxStream<'static, MachineBytes> {
        Box::pin(outgoing(self.serve(incoming(request))))
    }
}

impl Host {
    /// Carries out a run in the container of its session, whose image is that of the task's language.
    async fn run_attempt(
        &self,
        mut task: Task,
        streams: JobStreams,
        cancel: CancellationToken,
    ) -> Result<JobResult, NotRun> {
        let cancelled = JobResult {
            outcome: Outcome::without_run(Verdict::Cancelled, "cancelled"),
            output: Output::default(),
        };
        let is_in_container = task
            .spec
            .session
            .as_ref()
            .is_none_or(|run| run.container.is_some());
        let (Some(spec), true) = (task.spec.run.take(), is_in_container) else {
            let reason =
                "the run is from a release before the previous one, or damaged; send it again";
            return Ok(if cancel.is_cancelled() {
                cancelled
            } else {
                JobResult::internal_error(reason)
            });
        };

        let assignment = self.assignment_of(&task).await?;
        let session = &assignment.session;
        let in_use = tokio::select! {
            biased;
            () = cancel.cancelled() => return Ok(cancelled),
            in_use = self.enter(session, &task) => in_use?,
            failure = self.engine_failure(session) => return Err(failure),
        };

        deadline::note_begun();
        // The run notices by itself when this ends its container.
        let watching = async {
            self.engine_failure(session).await;
            std::future::pending().await
        };
        let job = task.job;
        let running = self.run_in(&in_use.0, (&assignment, &spec), task, streams, &cancel);
        let ended = tokio::select! {
            ended = deadline::until_stop_timeout(Box::pin(running), &cancel) => ended,
            never = watching => never,
        };
        // The container stays. Its warden kills the run's process when it sees the closed channel.
        ended.unwrap_or_else(|| {
            in_use.0.activity().only_once.remove(&job);
            Ok(cancelled)
        })
    }

    /// Returns the container of a session, which is started if necessary.
    async fn enter(&self, session: &Session, task: &Task) -> Result<InUse, NotRun> {
        if let Some(hosted) = self.find(session.id)
            && hosted.container.has_stopped().await
        {
            // The next container begins with the last checkpoint of that one.
            ledger::catch_up(&self.0.node.consensus)
                .await
                .map_err(not_run)?;
        }

        if !self.0.node.membership.health().is_well() {
            let _step = Step::begin(CONTAINER_LIMIT);
            let host = self.clone();
            let session = session.clone();
            // In a task, because a container whose processes are stopped must also be ended.
            let leaving = tokio::spawn(async move { host.leave_if_sick(&session).await });
            leaving.await.map_err(not_run)??;
        }

        self.wait_for_room(session.id, task).await?;
        let _step = Step::begin(CONTAINER_LIMIT);
        let host = self.clone();
        let session = session.clone();
        let task = task.clone();
        // In a task, because the ledger counts on the container even if the run is cancelled.
        let starting = tokio::spawn(async move { host.container_of(&session, &task).await });
        starting.await.map_err(not_run)?
    }

    async fn run_in(
        &self,
        hosted: &Hosted,
        (assignment, spec): (&Assignment, &RunSpec),
        mut task: Task,
        streams: JobStreams,
        cancel: &CancellationToken,
    ) -> Result<JobResult, NotRun> {
        let container = &hosted.container;
        let settings = &assignment.session.settings;
        let _running = hosted.runs.read().await;

        let has_other_hosts = !container.has_network_of(settings);
        let network = self.set_network(hosted, settings);
        if has_other_hosts {
            // A client may have changed them since they were read.
            hosted.news.notify_one();
        }

        // The variables of a language with a placeholder describe the limits of a job.
        let is_of_language = settings.has_variables_of(&spec.provider);
        let env = &mut task.language.env;
        env.retain(|_, value| is_of_language && !value.contains('{'));
        env.extend(network.iter().flat_map(JobNetwork::cache_variables));

        if task.spec.max_attempts == 1 {
            hosted.activity().only_once.insert(task.job);
        } else if spec.mode() == Mode::Unknown {
            let until = Instant::now() + PROBABLY_AWAITED;
            hosted.activity().may_be_awaited = Some((task.job, until));
        }

        let assigned = AssignedRun {
            task: &task,
            spec,
            settings,
            version: assignment.session.version,
            number: assignment.number,
            is_partly_saved: assignment.is_partly_saved,
            may_share_uploads: self.0.node.consensus.rules() >= quorun_model::RULES_SAFE_DEFAULTS,
        };
        let outcome = container
            .run(assigned, (streams.output, streams.interaction), cancel)
            .await;
        hosted.activity().only_once.remove(&task.job);
        let RunOutcome {
            mut result,
            report,
            checkpoint,
        } = outcome
            .map_err(not_run)
            .inspect_err(|_| container.ended().cancel())?;

        if let Some(network) = network {
            result.output.network = network.connections();
        }

        let parks = self.note_end_of_run(hosted, &assigned, &report, &checkpoint);
        let (saved, new_files) = self
            .to_commit(hosted, checkpoint, parks)
            .await
            .map_err(not_run)?;
        result.output.files.extend(new_files);
        result.output.saved = Some(Box::new(saved));

        let report = serde_json::to_vec(&report).map_err(not_run)?;
        let report_file = task.files.output(RESULT, report.into()).await;
        result.output.files.push(report_file);
        Ok(result)
    }

    /// Notes what parking would lose after a run. Returns whether the session is parked with its result.
    fn note_end_of_run(
        &self,
        hosted: &Hosted,
        assigned: &AssignedRun<'_>,
        report: &RunReport,
        checkpoint: &Result<Checkpoint, String>,
    ) -> bool {
        let loses = checkpoint.as_ref().map(Losses::of).unwrap_or_default();
        hosted.activity().loses = loses;
        if hosted.container.ended().is_cancelled() {
            return true;
        }

        let is_unwanted = assigned.settings.idle_s == 0 || self.0.node.max_containers == 0;
        // The keeper then tries to save them again, and parks the session.
        let lacks_files = report.not_saved.is_some()
            && checkpoint
                .as_ref()
                .is_ok_and(|saved| saved.stopped.is_some());
        is_unwanted && !lacks_files && !loses.processes && assigned.spec.action != Action::Wake
    }

    async fn assignment_of(&self, task: &Task) -> Result<Assignment, NotRun> {
        let id = task.job;
        let read = ledger::read_few(&self.0.node.consensus, move |view| {
            let job = view.job(id)?;
            let is_repeated = job.as_ref().is_some_and(Job::is_repeated);
            let Some((run, container)) = job.and_then(|job| job.run_id().zip(job.in_container()))
            else {
                return Ok(None);
            };

            let is_current =
                |session: &Session| session.epoch == container.epoch && session.live.is_some();
            Ok(view
                .session(run.session)?
                .filter(is_current)
                .map(|session| Assignment {
                    number: run.number,
                    is_partly_saved: is_repeated && session.partly_saved.contains(&id),
                    session,
                }))
        });

        let moved = || not_run("its session was removed, rewound or moved");
        read.await.map_err(not_run)?.ok_or_else(moved)
    }
}
