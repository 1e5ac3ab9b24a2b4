//! Execution of a submission: finds its languages and input, and hands it to the executor.

use std::panic::AssertUnwindSafe;
use std::time::Instant;

use futures::FutureExt;
use quorun_executor::{JobFiles, JobStreams, Task};
use quorun_ledger::{JobResult, JobSpec, language::needed};

use super::{Controls, Inner, Report};
use crate::files;
use crate::output_log::Attempt;
use crate::traces::Context;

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
        let execution = self.execute(attempt, spec, assigned, controls, trace);
        let report = AssertUnwindSafe(execution).catch_unwind().await;
        // Without a report, the job would stay assigned and occupy the slot for as long as this
        // node lives.
        let mut report = report.unwrap_or_else(|_| {
            Report::Result(Box::new(JobResult::internal_error(
                "the node that ran the job has a bug; its log has the place",
            )))
        });
        if let Report::Result(result) = &mut report {
            result.output.attempt_us = u64::try_from(began.elapsed().as_micros()).ok();
        }
        report
    }

    async fn execute(
        &self,
        (job, attempt): Attempt,
        mut spec: JobSpec,
        assigned: Instant,
        Controls { cancel, output }: Controls,
        trace: Option<Context>,
    ) -> Report {
        match self.executor.complete(&mut spec).await {
            Ok(()) => {}
            Err(error @ files::Error::NotFound(_)) => {
                let reason = format!("the problem cannot be read: {error}");
                return Report::Result(Box::new(JobResult::internal_error(reason)));
            }
            Err(error) => return Report::Release(format!("the problem cannot be read: {error}")),
        }
        let Some(language) = self.registry.of_job(&spec) else {
            return Report::Result(Box::new(JobResult::internal_error(format!(
                "node {} does not know the language {}",
                self.node, spec.language
            ))));
        };
        let checker = match spec.checker.program() {
            Some(program) => {
                let known = self.registry.current();
                let Some(known) = known.find(&program.language) else {
                    // The node was chosen for the language of the judged program. Another node may
                    // know both languages.
                    return Report::Release(format!(
                        "node {} does not know the checker's language {}",
                        self.node, program.language
                    ));
                };
                if !self.images.has(&known.needs())
                    && let Some(reason) = self.images.is_missing(&known.language).await
                {
                    return Report::Release(format!(
                        "the checker's language {} cannot run on node {}: {reason}",
                        program.language, self.node
                    ));
                }
                Some(known.language.clone())
            }
            None => None,
        };
        if let Some(definition) = &spec.definition {
            // The language may have been changed or removed since, and its image with it.
            let needs = needed(&spec.language, Some(definition.version));
            if !self.images.has(&needs)
                && let Some(reason) = self.images.is_missing(&language).await
            {
                return Report::Release(format!(
                    "what the language {} was when the job was accepted cannot run on node {}: {reason}",
                    spec.language, self.node
                ));
            }
        }
        // A run of a session can be interrupted.
        let is_interactive = spec.interactive;
        let (input, interaction) = (is_interactive || spec.session.is_some())
            .then(|| self.inputs.open((job, attempt), spec.terminal))
            .unzip();
        let task = Task {
            job,
            attempt,
            language: self.images.as_here(language),
            spec,
            checker: checker.map(|language| self.images.as_here(language)),
            files: JobFiles::default(),
            network: None,
        };
        if let Some(input) = input.as_ref().filter(|_| is_interactive) {
            tokio::select! {
                () = input.wait_for_client() => {}
                () = cancel.cancelled() => {}
            }
        } else {
            self.metrics.start.since(assigned);
        }
        let streams = JobStreams {
            output,
            interaction,
        };
        let abandoned = async {
            match &input {
                Some(input) => input.close_abandoned_stdin().await,
                None => std::future::pending().await,
            }
        };
        let _execution = trace.map(|trace| trace.span("execute"));
        let result = tokio::select! {
            result = self.executor.execute(task, streams, cancel) => result,
            never = abandoned => match never {},
        };
        drop(input);
        match result {
            Ok(result) => Report::Result(Box::new(result)),
            Err(unavailable) => Report::Release(unavailable.reason),
        }
    }
}
