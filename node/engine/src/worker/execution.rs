//! Execution of a submission: finds its languages and input, and hands it to the executor.

use std::panic::AssertUnwindSafe;
use std::sync::atomic::Ordering;
use std::time::Instant;

use futures::FutureExt;
use quorun_executor::deadline::{self, Aborted};
use quorun_executor::{JobFiles, JobStreams, Task, cpu_meter};
use quorun_ledger::{
    JobId, JobResult, JobSpec, Language, Node, Outcome, Output, Party, Verdict, language::needed,
};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::image::ImageSearch;
use super::{Controls, Inner, NotRun, Report, SHUTTING_DOWN};
use crate::files;
use crate::ledger;
use crate::metrics::Abort;
use crate::streams::output_log::Attempt;
use crate::submission::ContainerNeed;
use crate::traces::Context;

impl From<NotRun> for Report {
    fn from(not_run: NotRun) -> Self {
        match not_run {
            NotRun::Node(reason) => Self::Release(reason),
            NotRun::Storage(reason) => Self::Defer(reason),
        }
    }
}

impl Inner {
    /// Executes a submission, and returns what is to be reported.
    pub(super) async fn run(
        &self,
        attempt: Attempt,
        spec: JobSpec,
        assigned: Instant,
        controls: Controls,
        trace: Option<Context>,
    ) -> Report {
        let began = Instant::now();
        let cancel = controls.cancel.clone();
        // Boxed, because the guards would each reserve room for a copy.
        let execution = Box::pin(self.execute(attempt, spec, assigned, controls, trace));
        let execution = execution.map(|report| match self.hand_back_if_leaving(report) {
            Report::Release(reason) if !deadline::has_begun() => Report::Decline(reason),
            report => report,
        });
        let execution = deadline::supervise(execution, &cancel);
        let execution = execution
            .map(|ended| ended.unwrap_or_else(|why| self.hand_back_if_leaving(self.aborted(why))));
        let (report, cpu_us) = cpu_meter::measure(AssertUnwindSafe(execution).catch_unwind()).await;
        // Without a report, the job would stay assigned and occupy the slot for as long as this
        // node lives.
        let mut report = report.unwrap_or_else(|_| {
            Report::Release("the node that ran the job has a bug; its log has the place".to_owned())
        });
        if let Report::Result(result) = &mut report {
            result.output.attempt_us = u64::try_from(began.elapsed().as_micros()).ok();
            result.output.total_cpu_us = cpu_us;
            if let Some(saved) = &result.output.saved {
                self.metrics.session_run(saved.failure.is_none());
            }
        }
        report
    }

    /// Replaces the result of an attempt that this node has cancelled in order to stop.
    fn hand_back_if_leaving(&self, report: Report) -> Report {
        match report {
            Report::Result(result)
                if result.outcome.verdict == Verdict::Cancelled
                    && self.handing_back.load(Ordering::Acquire) =>
            {
                Report::Release(SHUTTING_DOWN.to_owned())
            }
            report => report,
        }
    }

    /// Logs and counts an attempt that was dropped, and returns its report.
    fn aborted(&self, reason: Aborted) -> Report {
        warn!(%reason, "attempt aborted");
        self.executor.doubt();
        match reason {
            Aborted::Deadline { has_begun } => {
                self.metrics.aborted(Abort::Deadline);
                match has_begun {
                    true => Report::Release(reason.to_string()),
                    false => Report::Decline(reason.to_string()),
                }
            }
            Aborted::Cancellation => {
                self.metrics.aborted(Abort::Cancellation);
                Report::Result(Box::new(JobResult {
                    outcome: Outcome::without_run(Verdict::Cancelled, reason.to_string()),
                    output: Output::default(),
                }))
            }
        }
    }

    /// Returns why another node should repeat a job that has ended with an internal error here, such
    /// as a missing tool or an overload. The last node that can try reports its error as the result.
    async fn reason_to_pass_on(
        &self,
        id: JobId,
        outcome: &Outcome,
        needs: &str,
        cancel: &CancellationToken,
    ) -> Option<String> {
        if let Some(reason) = self.images.leave_to_others(needs, cancel).await {
            return Some(format!("it cannot run {needs}: {reason}"));
        }
        if outcome.cause()?.party != Party::Cluster {
            return None;
        }
        self.executor.doubt();

        let read = ledger::read(&self.consensus, move |view| {
            Ok((view.job(id)?, view.nodes()?))
        });
        let (Some(job), nodes) = read.await.ok()? else {
            return None;
        };
        let ready = self.membership.ready_peers().await;
        let is_untried = |node: &Node| {
            ready.contains(&node.id)
                && !node.draining
                && !job.avoids(node.id)
                && node.can_run(&job.needs())
        };
        if job.used_attempts() >= job.max_attempts || !nodes.iter().any(is_untried) {
            return None;
        }
        outcome.message.clone()
    }

    /// Returns why this node cannot run a job, if it is a native node.
    async fn native_obstacle(&self, spec: &JobSpec, needs: &str) -> Option<String> {
        if !self.images.is_native() {
            return None;
        }
        let node = self.node;
        if let Some(need) = ContainerNeed::of_job(spec) {
            return Some(need.explain(&format!("node {node} is native")));
        }
        let reason = self.images.native_failure(needs).await?;
        let language = spec.provider();
        Some(format!("{language} cannot run on node {node}: {reason}"))
    }

    /// Returns the language of a checker, grader or solution, or why it cannot run on this node.
    async fn language_of(
        &self,
        search: &mut ImageSearch<'_>,
        role: &str,
        name: Option<&String>,
    ) -> Result<Option<Language>, String> {
        let Some(name) = name else {
            return Ok(None);
        };
        let node = self.node;
        let known = self.registry.current();
        let known = known
            .find(name)
            .ok_or_else(|| format!("node {node} does not know the {role}'s language {name}"))?;
        let mut language = known.language.clone();
        Box::pin(search.find(&mut language, |_, _| false)).await;

        let needs = known.needs();
        let obstacle = Box::pin(async {
            match self.images.native_failure(&needs).await {
                None if !self.images.has(&needs) => self.images.is_missing(&language).await,
                failure => failure,
            }
        });
        if let Some(Some(reason)) = search.cancel.run_until_cancelled(obstacle).await {
            return Err(format!(
                "the {role}'s language {name} cannot run on node {node}: {reason}"
            ));
        }
        Ok(Some(language))
    }

    async fn execute(
        &self,
        (job, attempt): Attempt,
        mut spec: JobSpec,
        assigned: Instant,
        Controls { cancel, output }: Controls,
        trace: Option<Context>,
    ) -> Report {
        let in_session = spec.session.is_some();
        if (in_session || !spec.outputs.is_empty()) && self.waiting_results.is_full() {
            return Report::Defer("it has not confirmed the output files of earlier jobs".into());
        }
        // The executor reports a cancellation.
        let completed = cancel.run_until_cancelled(self.executor.complete(&mut spec));
        let what = if in_session { "request" } else { "problem" };
        match completed.await.unwrap_or(Ok(())) {
            Ok(()) => {}
            Err(error @ files::Error::NotFound(_)) => {
                let reason = format!("the {what} cannot be read: {error}");
                return Report::Result(Box::new(JobResult::internal_error(reason)));
            }
            Err(error) => {
                return NotRun::reading(&format!("the {what} cannot be read"), &error).into();
            }
        }
        let Some(mut language) = self.registry.of_job(&spec) else {
            return Report::Result(Box::new(JobResult::internal_error(format!(
                "node {} does not know the language {}",
                self.node,
                spec.provider()
            ))));
        };
        // A run of a session can be interrupted. Its input stays open without a client.
        let is_interactive = spec.interactive && !in_session;
        let (input, interaction) = (is_interactive || in_session)
            .then(|| self.inputs.open((job, attempt), spec.terminal))
            .unzip();
        let mut search = ImageSearch::new(self, (job, attempt), &cancel);
        if let Err(report) = Box::pin(search.of_spec(&spec, &mut language)).await {
            return report;
        }
        let checker = spec.checker.program().map(|program| &program.language);
        let checker = self.language_of(&mut search, "checker", checker).await;
        let grader = spec.grader.as_ref().map(|program| &program.language);
        let grader = self.language_of(&mut search, "grader", grader).await;
        let solution = spec.solution.as_ref().map(|program| &program.language);
        let solution = self.language_of(&mut search, "solution", solution).await;
        let (checker, grader, solution) = match (checker, grader, solution) {
            (Ok(checker), Ok(grader), Ok(solution)) => {
                (checker, grader.map(Box::new), solution.map(Box::new))
            }
            // The node was chosen for the language of the judged program. Another one may know all.
            (Err(reason), ..) | (_, Err(reason), _) | (.., Err(reason)) => {
                return Report::Release(reason);
            }
        };
        let version = spec
            .definition
            .as_ref()
            .map(|definition| definition.version);
        let needs = needed(spec.provider(), version).into_owned();
        let obstacle = Box::pin(self.native_obstacle(&spec, &needs));
        if let Some(Some(reason)) = cancel.run_until_cancelled(obstacle).await {
            return Report::Release(reason);
        }
        // The language may have been changed or removed since, and its image with it.
        if version.is_some()
            && !self.images.has(&needs)
            && let Some(Some(reason)) = cancel
                .run_until_cancelled(self.images.is_missing(&language))
                .await
        {
            return Report::Release(format!(
                "what the language {} was when the job was accepted cannot run on node {}: {reason}",
                spec.provider(),
                self.node
            ));
        }
        let _turn = search.finish(!in_session && !is_interactive).await;
        let mut task = Task {
            job,
            attempt,
            language,
            work: quorun_executor::Work::of(&spec),
            spec,
            checker,
            grader,
            solution,
            files: JobFiles::default(),
            network: None,
        };
        crate::submission::released::read_flags(&mut task.spec, self.consensus.rules());
        if let Some(input) = input.as_ref().filter(|_| is_interactive) {
            tokio::select! {
                () = input.wait_for_client() => {}
                () = cancel.cancelled() => {}
            }
        } else {
            self.metrics.start.since(assigned);
        }
        let printed = output.clone();
        let memory_kb = task.spec.limits.memory_kb;
        let streams = JobStreams {
            output,
            interaction,
        };
        let abandoned = async {
            match input.as_ref().filter(|_| is_interactive) {
                Some(input) => input.close_abandoned_stdin().await,
                None => std::future::pending().await,
            }
        };
        let _execution = trace.map(|trace| trace.span("execute"));
        let result = tokio::select! {
            result = self.executor.execute(task, streams, cancel.clone()) => result,
            never = abandoned => match never {},
            never = self.vacate_at_prompt((job, attempt), &printed, memory_kb), if is_interactive => match never {},
        };
        drop(input);
        // The ledger moves a session whose machine does not start.
        if !in_session
            && let Ok(result) = &result
            && result.outcome.verdict == Verdict::InternalError
            && let Some(reason) =
                Box::pin(self.reason_to_pass_on(job, &result.outcome, &needs, &cancel)).await
        {
            return Report::Release(reason);
        }
        match result {
            Ok(mut result) => {
                if let Some(notice) = search.notice {
                    result.outcome.add_notice(notice);
                }
                Report::Result(Box::new(result))
            }
            Err(not_run) => not_run.into(),
        }
    }
}
