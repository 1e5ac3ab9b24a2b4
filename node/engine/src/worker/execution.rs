//! The three paths of an attempt: an unattended job, an interactive job, and a run of a session.
//!
//! Each finds its image, prepares a task and hands it to the [`JobRunner`](super::JobRunner). A
//! step that ends the attempt without the judge's result returns the [`Report`] as its error.

use quorun_judge::{JobStreams, Work};
use quorun_languages::features::Feature;
use quorun_ledger::Node;
use quorun_model::{
    Capability, JobResult, JobSpec, Notice, Outcome, Party, RULES_SAFE_DEFAULTS, Reason, Verdict,
};
use quorun_sandbox::attempt::sockets::{self, REFUSED_SOCKET};

use super::image::ImageSearch;
use super::preparation::{ResolvedJob, language_needs};
use super::{Assignment, Inner, Report};
use crate::ledger;

impl Inner {
    /// Resolves a submission, and executes it on the path of its kind.
    pub(super) async fn execute_spec(
        &self,
        assignment: &Assignment,
        mut spec: JobSpec,
    ) -> Result<JobResult, Report> {
        self.check_room_for_outputs(&spec)?;
        self.resolve_spec(&mut spec, &assignment.cancel).await?;
        let language = self.find_language(&spec)?;

        let work = Work::of(&spec);
        let job = ResolvedJob {
            work,
            spec,
            language,
        };
        match work {
            Work::Plain | Work::Cases(_) | Work::UnitTests => {
                self.execute_unattended_job(assignment, job).await
            }
            Work::Interactive => Box::pin(self.execute_interactive_job(assignment, job)).await,
            Work::SessionRun => Box::pin(self.execute_session_run(assignment, job)).await,
        }
    }

    /// Executes a job whose input is all in its submission.
    async fn execute_unattended_job(
        &self,
        assignment: &Assignment,
        mut job: ResolvedJob,
    ) -> Result<JobResult, Report> {
        let needs = language_needs(&job.spec);
        let mut search = ImageSearch::new(self, assignment);
        Box::pin(search.choose_job_image(&job.spec, &mut job.language)).await;
        let task = self.prepare_task(assignment, job, &mut search).await?;
        let feature = Feature::of_job(&task.language, &task.spec.checker, &task.spec.files);
        let _turn = search.wait_for_turn().await;
        self.metrics.start.since(assignment.seen_at);

        let _span = assignment.begin_span("execute");
        let streams = JobStreams {
            output: assignment.output.clone(),
            interaction: None,
        };
        let cancel = assignment.cancel.clone();
        let execution = self.judge.execute_task(task, streams, cancel);
        let (result, was_refused_socket) = sockets::watch(execution).await;
        let result = result?;

        if was_refused_socket {
            Box::pin(self.pass_on_to_loopback(assignment, &result.outcome)).await?;
        }
        if let Some(feature) = feature.filter(|_| lacks_feature(&result)) {
            self.images.examine_feature(&needs, feature);
        }
        self.pass_on_failure(assignment, &result.outcome, &needs)
            .await?;
        Ok(search.add_notice(result))
    }

    /// Executes a job to which a client sends input.
    async fn execute_interactive_job(
        &self,
        assignment: &Assignment,
        mut job: ResolvedJob,
    ) -> Result<JobResult, Report> {
        let Assignment {
            attempt,
            cancel,
            output,
            ..
        } = assignment;
        // Opened first, so that a client can attach while the job waits for its image.
        let (input, interaction) = self.inputs.open(*attempt, job.spec.terminal);

        let needs = language_needs(&job.spec);
        let mut search = ImageSearch::new(self, assignment);
        search.choose_job_image(&job.spec, &mut job.language).await;
        let task = self.prepare_task(assignment, job, &mut search).await?;
        cancel.run_until_cancelled(input.wait_for_client()).await;

        let _span = assignment.begin_span("execute");
        let memory_kb = task.spec.limits.memory_kb;
        let streams = JobStreams {
            output: output.clone(),
            interaction: Some(interaction),
        };
        let mut result = tokio::select! {
            result = self.judge.execute_task(task, streams, cancel.clone()) => result?,
            never = input.close_abandoned_stdin() => match never {},
            never = self.vacate_at_prompt(*attempt, output, memory_kb) => match never {},
        };
        if input.was_abandoned() && result.outcome.verdict != Verdict::Accepted {
            result.outcome.add_notice(Notice::ClientLeft);
        }
        drop(input);

        self.pass_on_failure(assignment, &result.outcome, &needs)
            .await?;
        Ok(search.add_notice(result))
    }

    /// Executes a run in the container of its session. A failure is not passed on to another node,
    /// because the ledger moves a session whose container does not start.
    async fn execute_session_run(
        &self,
        assignment: &Assignment,
        mut job: ResolvedJob,
    ) -> Result<JobResult, Report> {
        // Any run can be interrupted, so its input stays open without a client.
        let (_input, interaction) = self.inputs.open(assignment.attempt, job.spec.terminal);

        let needs = language_needs(&job.spec);
        let mut search = ImageSearch::new(self, assignment);
        search
            .choose_session_image(&job.spec, &mut job.language)
            .await?;
        let task = self.prepare_task(assignment, job, &mut search).await?;
        self.metrics.start.since(assignment.seen_at);

        let _span = assignment.begin_span("execute");
        let streams = JobStreams {
            output: assignment.output.clone(),
            interaction: Some(interaction),
        };
        let cancel = assignment.cancel.clone();
        let result = self.judge.execute_task(task, streams, cancel).await?;

        if lacks_feature(&result) {
            self.images.examine_feature(&needs, Feature::Cells);
        }
        Ok(search.add_notice(result))
    }

    /// Gives a job back that has failed without a loopback, if a node with one can repeat it. Placement
    /// then chooses such a node.
    async fn pass_on_to_loopback(
        &self,
        assignment: &Assignment,
        outcome: &Outcome,
    ) -> Result<(), Report> {
        let has_failed = !matches!(outcome.verdict, Verdict::Accepted | Verdict::Cancelled);
        let has_loopback = |node: &Node| node.has(Capability::Loopback);
        // Older rules would place the next attempt without regard to the loopback.
        let is_placed = self.consensus.rules() >= RULES_SAFE_DEFAULTS;
        if has_failed && is_placed && self.can_be_repeated(assignment, has_loopback).await {
            return Err(Report::Release(REFUSED_SOCKET.to_owned()));
        }
        Ok(())
    }

    /// Gives a job back if it has failed here and another node may succeed.
    async fn pass_on_failure(
        &self,
        assignment: &Assignment,
        outcome: &Outcome,
        needs: &str,
    ) -> Result<(), Report> {
        if outcome.verdict != Verdict::InternalError {
            return Ok(());
        }
        match Box::pin(self.find_reason_to_pass_on(assignment, outcome, needs)).await {
            Some(reason) => Err(Report::Release(reason)),
            None => Ok(()),
        }
    }

    /// Returns why another node should repeat a job that has ended with an internal error here, such
    /// as a missing tool or an overload. The last node that can try reports its error as the result.
    async fn find_reason_to_pass_on(
        &self,
        assignment: &Assignment,
        outcome: &Outcome,
        needs: &str,
    ) -> Option<String> {
        let cancel = &assignment.cancel;
        if let Some(reason) = self.images.leave_to_others(needs, cancel).await {
            return Some(format!("it cannot run {needs}: {reason}"));
        }
        if outcome.cause()?.party != Party::Cluster {
            return None;
        }
        self.judge.doubt();

        if !self.can_be_repeated(assignment, |_| true).await {
            return None;
        }
        outcome.message.clone()
    }

    /// Returns whether a job has an attempt left, and a suitable node that has not tried it is ready.
    async fn can_be_repeated(&self, assignment: &Assignment, suits: fn(&Node) -> bool) -> bool {
        let (id, _) = assignment.attempt;
        let read = ledger::read(&self.consensus, move |view| {
            Ok((view.job(id)?, view.nodes()?))
        });
        let Ok((Some(job), mut nodes)) = read.await else {
            return false;
        };

        nodes.retain(|node| {
            suits(node) && !node.draining && !job.avoids(node.id) && node.can_run(&job.needs())
        });
        if job.used_attempts() >= job.max_attempts || nodes.is_empty() {
            return false;
        }
        let ready = self.membership.ready_peers().await;
        nodes.iter().any(|node| ready.contains(&node.id))
    }
}

/// Returns whether a job has ended because a harness does not work here.
fn lacks_feature(result: &JobResult) -> bool {
    result.outcome.cause() == Some(Party::Cluster.failed(Reason::NotStarted))
}
