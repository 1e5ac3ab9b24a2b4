//! Runs one task of unit tests in as many sandboxes as its tests need.

use std::time::Duration;

use bytes::Bytes;
use quorun_languages::frameworks::{Ending, Progress, Runner};
use quorun_model::job::{JobResult, Outcome, Verdict};
use quorun_sandbox::health::Unavailable;
use tokio_util::sync::CancellationToken;

use super::run::{Restarts, Run};
use crate::judging::calls::bytecode::Bytecode;
use crate::judging::cases::is_unjudged;
use crate::running::runner::ProgramRunner;
use crate::running::task::Task;
use crate::running::work::Work;

/// Time of all further sandboxes after which no other one is started. If tests that hang have used
/// it, the rest gets it once more with shorter limits, so that the right ones among them can pass.
pub(super) const MAX_FURTHER_TIME: Duration = Duration::from_secs(120);
/// Least time with which a sandbox counts.
const SANDBOX_TIME: Duration = Duration::from_millis(500);

/// The means to run the tasks of one job.
#[derive(Clone, Copy)]
pub(super) struct Sandboxes<'a> {
    pub(super) programs: &'a ProgramRunner,
    pub(super) bytecode: &'a Bytecode,
    pub(super) framework: Runner<'a>,
    pub(super) cancel: &'a CancellationToken,
}

impl Sandboxes<'_> {
    /// Runs a prepared task at the top, or in each directory in which its tests start.
    pub(super) async fn run_tests(self, task: &Task) -> Result<Run, Unavailable> {
        let mut joined: Option<Run> = None;
        let mut tested_directories = Vec::new();
        for (directory, plan) in self.framework.by_directory(&task.plan()) {
            if joined
                .as_ref()
                .is_some_and(|run| is_unjudged(run.outcome.verdict))
            {
                break;
            }
            let next = Box::pin(self.run_to_end(&task.with_plan(plan))).await?;
            if !next.report.is_empty {
                tested_directories.push(directory);
            }
            joined = Some(match joined {
                Some(run) => followed_by(run, next, task.spec.limits.output_kb),
                None => next,
            });
        }
        let run = match joined {
            Some(run) => run,
            None => Box::pin(self.run_to_end(task)).await?,
        };
        Ok(Run {
            tested_directories,
            ..run
        })
    }

    /// Returns a prepared task whose build begins with the results of the task `built`, if they help.
    pub(super) async fn reuse(
        self,
        built: &Task,
        task: &Task,
    ) -> Result<Option<Task>, Unavailable> {
        // Without the compiled program in the cache, the export would build it again.
        if !self.programs.artefacts.is_on() || task.network.is_some() {
            return Ok(None);
        }
        let first = built.plan();
        let mut next = task.plan();
        let Some(export) = self.framework.export(&first, &next) else {
            return Ok(None);
        };

        let JobResult { outcome, output } = self.run_once(built.with_plan(export)).await?;
        if outcome.verdict != Verdict::Accepted || output.stdout_truncated {
            return Ok(None);
        }
        self.framework.import(&first, &mut next, output.stdout);
        Ok(Some(task.with_plan(next)))
    }

    /// Returns whether the tests in a directory are missing also in the task of a control run.
    pub(super) async fn lacks_tests(
        self,
        control: &Task,
        directory: &str,
    ) -> Result<bool, Unavailable> {
        let mut plans = self.framework.by_directory(&control.plan()).into_iter();
        let Some((_, plan)) = plans.find(|(name, _)| name == directory) else {
            return Ok(true);
        };
        let result = self.run_once(control.with_plan(plan)).await?;
        Ok(self.framework.read_report(&result.output.stdout).is_empty)
    }

    /// Runs a task until each of its tests has run.
    async fn run_to_end(self, task: &Task) -> Result<Run, Unavailable> {
        let mut result = self.run_once(task.clone()).await?;
        let mut restarts = Restarts::default();
        if self.framework.is_supervised() {
            restarts = self.run_remaining(task, &mut result).await?;
        }
        Ok(Run {
            report: self.framework.read_report(&result.output.stdout),
            outcome: result.outcome,
            output: result.output,
            restarts,
            unbuilt: Vec::new(),
            tested_directories: Vec::new(),
        })
    }

    /// Runs the tests that the first sandbox has not reached, and adds them to its `result`. Its
    /// outcome becomes the first that has failed a test, or else the last.
    async fn run_remaining(
        self,
        task: &Task,
        result: &mut JobResult,
    ) -> Result<Restarts, Unavailable> {
        let mut progress = Progress::default();
        let mut restarts = Restarts::default();
        let mut used = Duration::ZERO;
        let mut ending = progress.add(&result.output.stdout, &result.outcome);
        let mut has_failed_test = false;

        while ending != Ending::Final
            && !is_unjudged(result.outcome.verdict)
            && !result.output.stdout_truncated
        {
            if used >= MAX_FURTHER_TIME {
                if restarts.is_hurried || !self.framework.can_hurry(&progress) {
                    restarts.is_given_up = true;
                    break;
                }
                restarts.is_hurried = true;
                used = Duration::ZERO;
            }
            has_failed_test |= ending == Ending::FailedTest;
            let mut plan = task.plan();
            if restarts.is_hurried {
                self.framework.hurry(&mut plan);
            }
            let plan = self.framework.resume(plan, &progress);
            let next = self.run_once(task.with_plan(plan)).await?;

            ending = progress.add(&next.output.stdout, &next.outcome);
            restarts.count += 1;
            used += Duration::from_micros(next.outcome.wall_us).max(SANDBOX_TIME);
            join(result, &next, has_failed_test, task.spec.limits.output_kb);
        }

        result.output.stdout = progress.into_report().into();
        Ok(restarts)
    }

    async fn run_once(self, mut task: Task) -> Result<JobResult, Unavailable> {
        if let Some(compiler) = self.bytecode.compiler(&task) {
            let compiled = self.programs.run_unwatched(&compiler, self.cancel).await?;
            self.bytecode.keep(&task, compiled);
        }
        self.bytecode.install(&mut task);

        // No output ends a run of this kind.
        task.work = Work::UnitTests;
        self.programs.run_unwatched(&task, self.cancel).await
    }
}

/// Joins the runs of two directories. The outcome is the first that is no success, but a run that has
/// not reported all its tests comes before one that has.
fn followed_by(mut run: Run, next: Run, output_kb: u64) -> Run {
    // The top can have only helpers, for which pytest exits with an error.
    if next.report.is_empty && !is_unjudged(next.outcome.verdict) {
        return run;
    }
    if run.report.is_empty {
        return next;
    }

    let has_failed = run.outcome.verdict != Verdict::Accepted;
    let keeps_verdict = !run.report.is_whole || has_failed && next.report.is_whole;
    let mut result = JobResult {
        outcome: run.outcome,
        output: run.output,
    };
    let following = JobResult {
        outcome: next.outcome,
        output: next.output,
    };
    join(&mut result, &following, keeps_verdict, output_kb);

    run.report.append(next.report);
    run.restarts.add(next.restarts);
    Run {
        outcome: result.outcome,
        output: result.output,
        ..run
    }
}

/// Adds the result of the next sandbox, with the larger of each measurement.
fn join(result: &mut JobResult, next: &JobResult, keeps_verdict: bool, output_kb: u64) {
    let JobResult { outcome, output } = result;
    let deciding = match keeps_verdict && !is_unjudged(next.outcome.verdict) {
        true => &*outcome,
        false => &next.outcome,
    };
    *outcome = Outcome {
        cpu_us: outcome.cpu_us.max(next.outcome.cpu_us),
        wall_us: outcome.wall_us.max(next.outcome.wall_us),
        memory_kb: outcome.memory_kb.max(next.outcome.memory_kb),
        ..deciding.clone()
    };

    let mut stderr = [&output.stderr[..], &next.output.stderr].concat();
    let kept = usize::try_from(output_kb.saturating_mul(1024)).unwrap_or(usize::MAX);
    output.stderr_truncated |= next.output.stderr_truncated || stderr.len() > kept;
    output.stdout_truncated |= next.output.stdout_truncated;
    stderr.truncate(kept);
    output.stderr = Bytes::from(stderr);
}
