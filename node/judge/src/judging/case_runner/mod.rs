//! Runs test cases one after the other, in the same sandbox for as long as it remains usable.
//!
//! Each run starts from the archive of the compiled program, in a wiped box and as another user. If
//! a case makes the sandbox unusable, for example by exhausting its memory, the archive moves to a
//! new one. This file has what all cases share, and [`kinds`] has the path of each [`CaseKind`].

mod kinds;
pub(super) mod named_files;

use quorun_model::job::{JobResult, TestCase};
use quorun_sandbox::pool::Lease;
use quorun_sandbox::warden_client::{Interrupted, Link, SandboxError};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::calls::{Batch, SHARED_PROCESS_ENDED, reuse};
use super::cases::{Cases, Turn};
use super::checker::{CheckResult, CheckedRun, JobChecker};
use super::passes::{AfterPass, Passes};
use super::summary::summarize_cases;
use super::timing::Timing;
use crate::running::program::JobProgram;
use crate::running::runner::{ProgramRunner, occupy_sandbox};
use crate::running::slots::SpareSlot;
use crate::running::task::Task;
use crate::running::tries::EarlyEnd;
use crate::running::work::CaseKind;

/// Takes cases from the [`Cases`] of a task, and runs them on one slot.
#[derive(Debug)]
pub(super) struct CaseRunner<'a> {
    runner: &'a ProgramRunner,
    task: &'a Task,
    cases: &'a Cases<'a>,
    kind: CaseKind,
    role: Role<'a>,
    cancel: &'a CancellationToken,
    program: JobProgram<'a>,
    /// The checker program or interactor, if the task has one.
    judge: Option<JobChecker<'a>>,
    /// The current case. `None` when no case is left for this runner.
    turn: Option<Turn<'a>>,
    /// Passes of the current case.
    passes: Passes,
    timing: Timing,
    /// False once a sandbox has run out of memory. Each further case has its own process then.
    may_share_process: bool,
    /// False once the program has shown that it cannot run in a reused runtime.
    may_reuse: bool,
    /// True if the current case continues the run of the previous one. See [`reuse`].
    is_resumed: bool,
}

/// Relation of a runner to the others of its task. Only a task with `parallel` has several.
#[derive(Debug)]
pub(super) enum Role<'a> {
    /// Runs on the job's own slot, and ends when all cases have their results. It has a sender
    /// while runners for spare slots wait for the compiled programs.
    Main(Option<oneshot::Sender<CompiledPrograms<'a>>>),
    /// Runs on a [spare slot](super::spare), and ends when no case can begin or a job needs the slot.
    Spare(&'a SpareSlot),
}

/// Copies of a task's programs, for the runners on spare slots.
#[derive(Debug)]
pub(super) struct CompiledPrograms<'a> {
    pub(super) program: JobProgram<'a>,
    /// The checker or interactor, if it was compiled.
    pub(super) checker: Option<JobProgram<'a>>,
}

/// Reason why a runner leaves its sandbox although cases remain.
#[derive(Debug)]
enum Obstacle {
    /// The program cannot run at all, for example because it does not compile. The task has this
    /// result.
    Unrunnable(Box<JobResult>),
    /// The last run has left the sandbox unfit for another.
    SandboxSpent,
    /// The program is too large for the warden to hold it while it runs. It must be compiled in
    /// another sandbox, and be sent from the node for each of the remaining cases.
    ProgramLost,
    /// The sandbox failed before the program ran.
    SandboxFailed(String),
    /// The link to the warden broke.
    Interrupted(Interrupted),
    /// The sandbox is sound, but the checker or a stored file of the current case is unavailable.
    NotJudged(EarlyEnd),
}

impl From<Interrupted> for Obstacle {
    fn from(interrupted: Interrupted) -> Self {
        Self::Interrupted(interrupted)
    }
}

impl From<SandboxError> for Obstacle {
    fn from(cause: SandboxError) -> Self {
        Self::Interrupted(Interrupted::before_start(cause))
    }
}

impl From<EarlyEnd> for Obstacle {
    fn from(early_end: EarlyEnd) -> Self {
        Self::NotJudged(early_end)
    }
}

impl<'a> CaseRunner<'a> {
    /// Creates a runner, which takes its first case at once.
    pub(super) fn new(
        runner: &'a ProgramRunner,
        cases: &'a Cases<'a>,
        kind: CaseKind,
        program: JobProgram<'a>,
        judge: Option<JobChecker<'a>>,
        role: Role<'a>,
    ) -> Self {
        Self {
            runner,
            task: cases.task(),
            cases,
            kind,
            cancel: match role {
                Role::Main(_) => cases.over(),
                Role::Spare(slot) => slot.cancel(),
            },
            role,
            program,
            judge,
            turn: cases.begin(),
            passes: Passes::default(),
            timing: Timing::of(cases.task(), kind),
            may_share_process: true,
            may_reuse: true,
            is_resumed: false,
        }
    }

    /// Runs cases, from this sandbox on, until none is left. Returns the result of the task, which
    /// is complete only for the main runner.
    pub(super) async fn run_cases(mut self, lease: Lease) -> Result<JobResult, EarlyEnd> {
        let ended = self.go_through_sandboxes(lease).await;
        if let Some(judge) = self.judge {
            judge.release_sandbox();
        }
        ended?;
        Ok(summarize_cases(self.cases, self.program.compile_report()))
    }

    async fn go_through_sandboxes(&mut self, first_lease: Lease) -> Result<(), EarlyEnd> {
        if self.turn.is_none() {
            first_lease.return_to_pool();
            return Ok(());
        }

        let mut next_lease = Some(first_lease);
        while let Some(mut lease) = next_lease {
            let link = occupy_sandbox(&mut lease, self.task)?;
            match self.run_cases_in_sandbox(link).await {
                Ok(()) => self.runner.release(lease, &self.program),
                Err(obstacle) => self.handle_obstacle(obstacle, lease).await?,
            }
            next_lease = self.acquire_next_sandbox().await?;
        }
        Ok(())
    }

    async fn run_cases_in_sandbox(&mut self, link: &mut Link) -> Result<(), Obstacle> {
        self.program.enter_sandbox();
        self.is_resumed = false;
        while let Some((index, case)) = self.current_case() {
            if index > 0 {
                self.send_programs_to_spare_slots(link).await?;
            }

            // If this decides nothing, or only a pass, the same case stays current and runs again.
            let checked_runs = self.run_case(index, case, link).await?;
            for (index, run) in (index..).zip(checked_runs) {
                self.record_run(index, run).await;
            }
            let Some((_, next)) = self.current_case() else {
                break;
            };

            // The program can be copied for spare slots only between two runs.
            self.is_resumed = link.can_resume()
                && self.may_reuse
                && reuse::can_follow(self.task, case, next)
                && !matches!(self.role, Role::Main(Some(_)));
            if self.is_resumed {
                continue;
            }
            if self.program.is_lost() {
                return Err(Obstacle::ProgramLost);
            }
            if !self.program.wait_until_clean(link).await? {
                return Err(Obstacle::SandboxSpent);
            }
        }
        Ok(())
    }

    /// Gives up the sandbox. Returns `Ok` if the remaining cases can go on in another one.
    async fn handle_obstacle(&mut self, obstacle: Obstacle, lease: Lease) -> Result<(), EarlyEnd> {
        match obstacle {
            Obstacle::Unrunnable(result) => {
                self.runner.release(lease, &self.program);
                Err(EarlyEnd::Finished(result))
            }
            Obstacle::SandboxSpent => {
                lease.discard(self.program.discard_reason());
                Ok(())
            }
            Obstacle::ProgramLost => {
                self.runner.release(lease, &self.program);
                self.recompile_program().await
            }
            Obstacle::SandboxFailed(reason) => {
                self.runner.release_without_archive(lease);
                Err(EarlyEnd::Retry(reason))
            }
            Obstacle::Interrupted(interrupted) => {
                self.handle_interruption(interrupted, lease).await
            }
            Obstacle::NotJudged(early_end) => {
                self.runner.release(lease, &self.program);
                self.stop_at_current_case(early_end).await
            }
        }
    }

    async fn recompile_program(&mut self) -> Result<(), EarlyEnd> {
        let mut compiled = self
            .runner
            .compile_and_fetch(&mut self.program, None, self.cancel)
            .await;
        if let Err(EarlyEnd::Finished(result)) = &mut compiled {
            result.output.tests = self.cases.results();
        }
        compiled
    }

    async fn handle_interruption(
        &mut self,
        interrupted: Interrupted,
        lease: Lease,
    ) -> Result<(), EarlyEnd> {
        let output = self.cases.output();
        let discarded = self
            .runner
            .discard_interrupted(self.task, lease, interrupted, output);
        let out_of_memory = match discarded.await {
            Ok(result) => result,
            Err(early_end) => return self.stop_at_current_case(early_end).await,
        };

        // Of several cases in one process, none can be blamed. They run again, each by itself.
        let may_have_shared = std::mem::take(&mut self.may_share_process);
        if let Some((first, _)) = self.current_case()
            && let Some(batch) = Batch::new(self.cases, first, may_have_shared)
            && batch.is_shared()
        {
            for index in first..first + batch.size() {
                self.cases.note_repetition(index, SHARED_PROCESS_ENDED);
            }
        } else if self.is_resumed
            && let Some((index, _)) = self.current_case()
        {
            self.cases.note_repetition(index, reuse::LACKED_MEMORY);
        } else {
            self.end_case(out_of_memory, None, false).await;
        }
        Ok(())
    }

    /// Returns a sandbox for the current case, or `None` if no case is left.
    async fn acquire_next_sandbox(&mut self) -> Result<Option<Lease>, EarlyEnd> {
        while self.turn.is_some() {
            match self.runner.acquire(self.task, self.cancel).await {
                Ok(lease) => return Ok(Some(lease)),
                // An earlier case may still come back from a spare slot.
                Err(early_end) => self.stop_at_current_case(early_end).await?,
            }
        }
        Ok(None)
    }

    /// Makes the result of an early end, such as a cancellation, that of the current case, so that
    /// the cases before it keep theirs. An end without a result is passed on.
    async fn stop_at_current_case(&mut self, early_end: EarlyEnd) -> Result<(), EarlyEnd> {
        let EarlyEnd::Finished(result) = early_end else {
            return Err(early_end);
        };
        self.end_case(*result, None, true).await;
        Ok(())
    }

    /// Returns the current case with its index.
    fn current_case(&self) -> Option<(usize, &'a TestCase)> {
        let turn = self.turn.as_ref()?;
        Some((turn.index(), turn.case()?))
    }

    /// Ends the case `index` with this run, unless its checker asks for another pass.
    async fn record_run(&mut self, index: usize, mut run: CheckedRun) {
        // A shared process may have run a case that an earlier failure rules out.
        if self
            .current_case()
            .is_none_or(|(current, _)| current != index)
        {
            return;
        }
        if let Some(turn) = &mut self.turn {
            turn.isolated = run.isolated;
        }
        match self.passes.end_pass(&mut run, &self.task.spec) {
            AfterPass::NextPass => {}
            AfterPass::CaseEnds => self.end_case(run.result, run.check, false).await,
        }
    }

    /// Ends the current case, and takes the next one. No later case runs if `is_last` is set.
    async fn end_case(&mut self, mut result: JobResult, check: Option<CheckResult>, is_last: bool) {
        let Some(mut turn) = self.turn.take() else {
            return;
        };
        turn.show_case(&result, check.as_ref()).await;
        self.passes.end_case(&mut result.outcome);
        self.timing.end_case();

        if let Role::Spare(slot) = self.role
            && slot.is_needed()
        {
            // The run may have been cut short. Dropping the turn gives the case to another runner.
            self.cases
                .note_repetition(turn.index(), "gave its slot to another job");
            return;
        }

        turn.end(result, check, is_last);
        self.turn = match self.role {
            Role::Main(_) => self.cases.next().await,
            Role::Spare(_) => self.cases.begin(),
        };
    }

    /// Lets the runners on spare slots start, if any wait and the program is compiled.
    async fn send_programs_to_spare_slots(&mut self, link: &mut Link) -> Result<(), SandboxError> {
        let Role::Main(sender @ Some(_)) = &mut self.role else {
            return Ok(());
        };
        let Some(program) = self.program.copy_out(link).await? else {
            return Ok(());
        };
        self.runner.cache(self.program.take_artefact());

        let checker = match &mut self.judge {
            Some(judge) => judge.copy_program(self.cancel).await,
            None => None,
        };
        if let Some(sender) = sender.take() {
            // Nobody waits if the job is ending.
            let _ = sender.send(CompiledPrograms { program, checker });
        }
        Ok(())
    }
}
