//! Runs a job to its end, if necessary in several sandboxes and with several tries.

use futures::future::BoxFuture;
use quorun_languages::frameworks::Runner;
use quorun_languages::quotations;
use quorun_languages::{Plan, assertion_trials};
use quorun_ledger::job::{JobResult, Outcome, Output, UnitTests};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::Executor;
use crate::backend::Backend;
use crate::health::Unavailable;
use crate::input::{Input, Interaction};
use crate::job_run::{self, Helpers, JobRun, NextStep};
use crate::judging::cases::{Cases, is_over};
use crate::judging::grader;
use crate::judging::judge::Judge;
use crate::judging::solution::{self, Supplied};
use crate::judging::unit_tests::{Grading, Round, refusal};
use crate::noop;
use crate::output_log::OutputLog;
use crate::pool::Lease;
use crate::program::JobProgram;
use crate::sandboxes::{RunResult, TRIES};
use crate::task::Task;

/// Connections to the clients that follow a job or interact with it.
#[derive(Debug, Default)]
pub struct JobStreams {
    /// Log from which clients read the program's output while it runs, or the result of each test
    /// case as soon as the case has ended. The job's result contains all of it as well.
    pub output: OutputLog,
    /// Input of the program while it runs, if it is interactive. The task must not have test cases
    /// then.
    pub interaction: Option<Interaction>,
}

/// Input and output of a running job.
struct JobIo<'a> {
    output: OutputLog,
    input: Input,
    cancel: &'a CancellationToken,
}

impl JobIo<'_> {
    /// Returns the streams of a run that nobody may follow.
    fn apart(&self) -> Self {
        Self {
            output: OutputLog::default(),
            input: Input::none(),
            cancel: self.cancel,
        }
    }
}

/// Returns how many slots a job may borrow. Its first case runs alone, so two cases need none.
fn max_spare_slots(task: &Task) -> usize {
    match task.spec.parallel {
        Some(parallel) if task.spec.tests.len() > 2 => parallel.saturating_sub(1) as usize,
        _ => 0,
    }
}

impl Executor {
    /// Runs a task to its end.
    ///
    /// If the sandbox breaks, the job and its output log start again. If the program has already
    /// received interactive input, the job ends with `internal_error` instead.
    ///
    /// # Errors
    ///
    /// Returns an error if this node cannot run the job, because its engine or its sandboxes fail or
    /// it is shutting down. There is no result then, and the attempt should be given back.
    pub fn execute(
        &self,
        task: Task,
        streams: JobStreams,
        cancel: CancellationToken,
    ) -> BoxFuture<'_, Result<JobResult, Unavailable>> {
        Box::pin(async move {
            let mut io = JobIo {
                output: streams.output,
                input: streams.interaction.map_or_else(Input::none, Input::from),
                cancel: &cancel,
            };
            if let Backend::Noop = self.sandboxes.pool.backend() {
                return Ok(noop::result());
            }
            let mut task = task;
            let added = task.files.add_small_sources(&mut task.spec).await;
            added.map_err(|reason| Unavailable { reason })?;
            // An interactive job gives its slot up while it waits for a person.
            let slot = match (task.spec.interactive, self.cores.is_empty()) {
                (true, _) => None,
                (false, true) => Some(self.slots.take()),
                (false, false) => cancel.run_until_cancelled(self.slots.take_own()).await,
            };
            let executor = self.in_slot(slot.as_ref().and_then(|slot| slot.index));
            if let Some(tests) = task.spec.checker.unit_tests() {
                return Box::pin(executor.run_unit_tests(&task, tests, io)).await;
            }

            let mut supplied = Supplied::default();
            if let Some(solution) = solution::take(&mut task).map(Box::new) {
                let (_, run) = Box::pin(executor.run_program(*solution, &mut io.apart())).await?;
                if is_over(run.outcome.verdict) {
                    let result = JobResult {
                        outcome: run.outcome,
                        output: Output::default(),
                    };
                    return Ok(job_run::with_summary(&task, result));
                }
                supplied = Supplied::to(&mut task, &run);
            }
            if supplied.overrules() {
                // Clients must not see a verdict that will not count.
                io.output = OutputLog::default();
            }

            let (task, mut result) = Box::pin(executor.run_program(task, &mut io)).await?;
            let task = &task;
            supplied.apply(task, &mut result);
            if task.spec.collects_answers
                && let Some(file) = result.output.files.first_mut()
            {
                *file = task.files.output(&file.name, file.content.clone()).await;
            }

            if task.spec.checker.calls().is_some()
                && let Some(compile) = &mut result.output.compile
                && let Some(messages) = quotations::without_imports(&compile.stderr)
            {
                compile.stderr = messages.into();
            }

            let mut result = job_run::with_summary(task, result);
            if let Some(grader) = grader::prepare(task, &mut result) {
                // Nobody may follow this run.
                io.output = OutputLog::default();
                let run = Box::pin(executor.run_with_retries(&grader, &mut io)).await?;
                grader::apply(task, &run, &mut result);
            }
            Ok(result)
        })
    }

    /// Adds the harness that a task needs, and runs it. Returns the task as it has run.
    async fn run_program(
        &self,
        task: Task,
        io: &mut JobIo<'_>,
    ) -> Result<(Task, JobResult), Unavailable> {
        let assertion = task.joined_assertion().await;
        let assertion = assertion.map_err(|reason| Unavailable { reason })?;
        let (mut task, prepared) = task.rewrite(|plan| plan.prepare(assertion.as_deref()));
        if let Err(refusal) = prepared {
            let outcome = Outcome::failed(refusal.cause(), refusal.to_string());
            let output = Output::default();
            return Ok((task, JobResult { outcome, output }));
        }
        if let Some(compiler) = self.bytecode.compiler(&task) {
            let run = Box::pin(self.run_with_retries(&compiler, &mut io.apart())).await?;
            self.bytecode.keep(&task, run);
        }
        self.bytecode.install(&mut task);

        let _room = task
            .spec
            .interactive
            .then(|| self.sandboxes.pool.extra_room());
        let mut result = self.run_with_retries(&task, io).await?;
        if let Some(assertion) = &assertion {
            result = Box::pin(self.blame_assertion(&task, assertion, result, io.apart())).await?;
        }
        Ok((task, result))
    }

    async fn run_unit_tests(
        &self,
        task: &Task,
        tests: &UnitTests,
        io: JobIo<'_>,
    ) -> Result<JobResult, Unavailable> {
        let runner = match Runner::choose(&task.language, tests) {
            Ok(runner) => runner,
            Err(fault) => return Ok(refusal(&fault)),
        };
        let rounds = Round::all(task, tests, runner);
        let mut result = Box::pin(self.run_rounds(rounds, Grading::new(tests), io)).await?;
        result.output.framework = Some(runner.name().into());
        Ok(result)
    }

    async fn run_rounds(
        &self,
        rounds: Vec<Round<'_>>,
        mut grading: Grading<'_>,
        io: JobIo<'_>,
    ) -> Result<JobResult, Unavailable> {
        for round in rounds {
            let (whole, left_out) = match round.whole() {
                Ok(prepared) => prepared,
                Err(error) => {
                    grading.reject(&error);
                    break;
                }
            };
            let run = round.read(self.run_with_retries(&whole, &mut io.apart()).await?);

            if let Some(control) = round.control(&run) {
                let control = self.run_with_retries(&control, &mut io.apart()).await?;
                if let Some(refusal) = round.refusal(&run, control) {
                    return Ok(refusal);
                }
            }

            let mut parts = Vec::new();
            for part in round.parts(&run, &left_out) {
                let result = self.run_with_retries(&part.task, &mut io.apart()).await?;
                parts.push((part, round.read(result)));
            }

            grading.add(run.with_parts(parts), left_out, round.is_hidden);
            if grading.is_settled() {
                break;
            }
        }
        Ok(grading.finish())
    }

    /// Runs a task. A failure may be due to the job or to this node, which only a probe can tell.
    async fn run_with_retries(
        &self,
        task: &Task,
        io: &mut JobIo<'_>,
    ) -> Result<JobResult, Unavailable> {
        let result = self.try_sandboxes(task, io).await;
        if result.is_err() {
            // A node that fails its jobs quickly looks like the least busy one, and would get most of
            // them. So the attempt keeps its slot until the node's health is known.
            io.cancel
                .run_until_cancelled(self.sandboxes.health.verify())
                .await;
        }
        result
    }

    async fn try_sandboxes(
        &self,
        task: &Task,
        io: &mut JobIo<'_>,
    ) -> Result<JobResult, Unavailable> {
        let mut reason = String::new();
        for number in 0..TRIES {
            self.sandboxes.health.check()?;
            io.output.restart();
            reason = match self.attempt(task, io, number == 0).await {
                RunResult::Finished(result) => return Ok(*result),
                RunResult::Unavailable(unavailable) => return Err(unavailable),
                // Shutting down ends all sandboxes, so this needs no warning in the log.
                RunResult::Retry(_) if self.sandboxes.pool.is_closed() => {
                    return Err(Unavailable::shutting_down());
                }
                RunResult::Retry(reason) => reason,
            };
            tracing::warn!(job = %task.job, attempt = task.attempt, "{reason}");

            // If the engine has stopped, its warm sandboxes break one after the other. It is therefore
            // checked before the next try.
            let check = self.sandboxes.pool.backend().check();
            if let Some(Err(reason)) = io.cancel.run_until_cancelled(check).await {
                return Err(self.sandboxes.health.set_unavailable(reason));
            }
            if io.input.is_used() {
                self.doubt();
                return Ok(JobResult::internal_error(format!(
                    "{reason}; the input that the program has received cannot be repeated"
                )));
            }
        }
        Err(Unavailable { reason })
    }

    /// Returns the result of a job, or the fault of its joined assertion if that has caused it.
    async fn blame_assertion(
        &self,
        task: &Task,
        assertion: &str,
        result: JobResult,
        mut io: JobIo<'_>,
    ) -> Result<JobResult, Unavailable> {
        for trial in assertion_trials(&task.language, &task.spec, assertion, &result) {
            let Plan { language, spec } = trial.plan.clone();
            let helper = task.helper(language, spec);
            io.output = OutputLog::default();
            let run = self.run_with_retries(&helper, &mut io).await?;
            if let Some(outcome) = trial.fault(&run) {
                let output = Output::default();
                return Ok(JobResult { outcome, output });
            }
        }
        Ok(result)
    }

    /// Performs one try. Only the first one starts from a cached artefact. In case the artefact
    /// caused the failure, the next try compiles the program again.
    async fn attempt(&self, task: &Task, io: &mut JobIo<'_>, first: bool) -> RunResult {
        let checker = match task.of_checker() {
            Ok(checker) => checker.map(Task::arranged),
            Err(reason) => return RunResult::finished(JobResult::internal_error(reason)),
        };
        let JobIo {
            output,
            input,
            cancel,
        } = io;
        let cases = Cases::new(task, output, cancel);
        let mut judge = checker
            .as_ref()
            .map(|checker| Judge::new(&self.sandboxes, &task.spec, checker, first));
        // The interactor comes first, so that the program does not wait for it.
        if let Some(judge) = judge.as_mut().filter(|judge| judge.is_interactor())
            && let Err(run_result) = judge.prepare(cancel).await
        {
            return match judge.or_judged(Err(run_result)) {
                Ok(checked) => {
                    let program = JobProgram::new(task, None, None);
                    let mut job_run = JobRun::new(task, program, &cases, Helpers::None);
                    let result = JobResult::internal_error("no further test case is run");
                    let ended = job_run.ended_early(result.clone(), Some(checked)).await;
                    RunResult::finished(ended.unwrap_or(result))
                }
                Err(run_result) => run_result,
            };
        }
        let spare = max_spare_slots(task);
        // Boxed, to keep the future of a job small for its callers.
        let run_result = if spare == 0 {
            Box::pin(self.run_task(&cases, &mut judge, input, first, Helpers::None)).await
        } else {
            let (helpers, program) = oneshot::channel();
            let beside = self.run_beside(task, checker.as_ref(), &cases, program, spare);
            let run = async {
                let helpers = Helpers::Start(helpers);
                let run = self.run_task(&cases, &mut judge, input, first, helpers);
                let run_result = run.await;
                cases.over().cancel();
                run_result
            };
            Box::pin(async { tokio::join!(run, beside).0 }).await
        };
        if let Some(judge) = judge {
            judge.finish();
        }
        run_result
    }

    /// Runs the program of a task in sandboxes of its own.
    async fn run_task<'a>(
        &'a self,
        cases: &'a Cases<'a>,
        judge: &mut Option<Judge<'a>>,
        input: &mut Input,
        first: bool,
        helpers: Helpers<'a>,
    ) -> RunResult {
        let (task, cancel) = (cases.task(), cases.over());
        let (lease, program) = match self.sandboxes.prepare(task, first, cancel).await {
            Ok(prepared) => prepared,
            Err(run_result) => return run_result,
        };
        let program = program
            .with_zygotes(self.zygotes.as_deref())
            .with_templates(self.forks.as_deref());
        let job_run = JobRun::new(task, program, cases, helpers);
        self.run_in_sandboxes(lease, job_run, judge, input, cancel)
            .await
    }

    /// Performs the runs of a job, from the sandbox `lease` on.
    pub(crate) async fn run_in_sandboxes<'a>(
        &self,
        mut lease: Lease,
        mut job_run: JobRun<'a>,
        judge: &mut Option<Judge<'a>>,
        input: &mut Input,
        cancel: &CancellationToken,
    ) -> RunResult {
        let (task, output) = (job_run.task(), job_run.output());
        loop {
            let sandbox = lease.id().to_owned();
            tracing::debug!(job = %task.job, attempt = task.attempt, sandbox, "running");
            lease.count_job();
            let Some(link) = lease.link() else {
                return RunResult::Retry("the sandbox has gone".into());
            };
            match job_run
                .run_remaining(link, judge, &self.sandboxes.quiet, input, cancel)
                .await
            {
                Ok(NextStep::Finished(result)) => {
                    self.sandboxes.release(lease, job_run.program());
                    return RunResult::Finished(result);
                }
                Ok(NextStep::FreshSandbox) => lease.discard(job_run.program().discard()),
                Ok(NextStep::CompileApart) => {
                    self.sandboxes.release(lease, job_run.program());
                    match self.sandboxes.compile(job_run.program_mut(), cancel).await {
                        Ok(()) => {}
                        Err(RunResult::Finished(result)) => {
                            return RunResult::finished(job_run.with_tests(*result));
                        }
                        Err(run_result) => return run_result,
                    }
                }
                Ok(NextStep::SandboxFailed(reason)) => {
                    self.sandboxes.release_without_archive(lease);
                    return RunResult::Retry(reason);
                }
                Ok(NextStep::NotJudged(run_result)) => {
                    self.sandboxes.release(lease, job_run.program());
                    let RunResult::Finished(result) = run_result else {
                        return run_result;
                    };
                    if let Some(result) = job_run.ended_early(*result, None).await {
                        return RunResult::finished(result);
                    }
                }
                Err(interrupted) => match self
                    .sandboxes
                    .interrupted(task, lease, interrupted, output)
                    .await
                {
                    Ok(_) if job_run.stop_sharing() => {}
                    Ok(result) => {
                        if let Some(result) = job_run.case_ended(result, None).await {
                            return RunResult::finished(result);
                        }
                    }
                    Err(RunResult::Finished(result)) => {
                        if let Some(result) = job_run.ended_early(*result, None).await {
                            return RunResult::finished(result);
                        }
                    }
                    Err(run_result) => return run_result,
                },
            }
            lease = loop {
                match self.sandboxes.acquire(task, cancel).await {
                    Ok(lease) => break lease,
                    // The result includes the cases that have already ended.
                    Err(RunResult::Finished(result)) => {
                        if let Some(result) = job_run.ended_early(*result, None).await {
                            return RunResult::finished(result);
                        }
                    }
                    Err(run_result) => return run_result,
                }
            };
        }
    }
}
