//! Runs test cases of a job with `parallel` on spare slots of the node, beside the job's own slot.
//!
//! Each slot has a [`CaseRunner`] with a copy of the compiled program. It ends when no case is left to
//! begin or a job needs the slot; its current case then runs again elsewhere. If it fails, the main
//! runner meets the same failure and decides what follows.

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::sync::oneshot;

use super::case_runner::{CaseRunner, CompiledPrograms, Role};
use super::cases::Cases;
use super::checker::JobChecker;
use crate::running::runner::ProgramRunner;
use crate::running::slots::SpareSlot;
use crate::running::task::Task;
use crate::running::tries::{EarlyEnd, Try};
use crate::running::work::CaseKind;

/// The runners of a task on spare slots.
pub(super) struct SpareRunners<'a> {
    runner: &'a ProgramRunner,
    cases: &'a Cases<'a>,
    kind: CaseKind,
    checker: Option<&'a Task>,
    max_slots: usize,
}

impl<'a> SpareRunners<'a> {
    /// Returns `None` if a task has no use for spare slots. Its first case runs alone, so two cases
    /// need none.
    pub(super) fn if_parallel(
        runner: &'a ProgramRunner,
        cases: &'a Cases<'a>,
        kind: CaseKind,
        checker: Option<&'a Task>,
    ) -> Option<Self> {
        let spec = &cases.task().spec;
        let max_slots = spec.parallel?.saturating_sub(1) as usize;
        if max_slots == 0 || spec.tests.len() <= 2 {
            return None;
        }
        Some(Self {
            runner,
            cases,
            kind,
            checker,
            max_slots,
        })
    }

    /// Runs cases on the slots that become free, once the main runner has sent the programs. Ends after
    /// the main runner.
    pub(super) async fn borrow_slots(&self, programs: oneshot::Receiver<CompiledPrograms<'_>>) {
        let Ok(programs) = programs.await else {
            return;
        };

        let over = self.cases.over();
        let mut do_sandboxes_work = true;
        let mut runners = FuturesUnordered::new();
        loop {
            let needs_slot = do_sandboxes_work
                && runners.len() < self.max_slots
                && self.cases.has_next()
                && !over.is_cancelled();
            tokio::select! {
                biased;
                () = over.cancelled(), if runners.is_empty() => return,
                Some(have_worked) = runners.next() => do_sandboxes_work &= have_worked,
                slot = self.runner.slots.borrow(over), if needs_slot => {
                    runners.push(self.run_on_slot(&programs, slot));
                }
            }
        }
    }

    /// Runs cases on one spare slot. Returns whether its sandboxes have worked.
    async fn run_on_slot(&self, programs: &CompiledPrograms<'_>, slot: SpareSlot) -> bool {
        let task = self.cases.task();
        let runner = self.runner.in_slot(Some(slot.index));
        let mut judge = self.checker.map(|checker| {
            JobChecker::new(&runner, &task.spec, checker, Try::First)
                .with_program(programs.checker.clone())
        });

        // The sandboxes come before the case, so that no case waits for a container.
        let lease = async {
            if let Some(judge) = &mut judge {
                judge.prepare_sandbox(slot.cancel()).await?;
            }
            runner.acquire(task, slot.cancel()).await
        };
        let Ok(lease) = lease.await else {
            if let Some(judge) = judge {
                judge.release_sandbox();
            }
            // A wait that another job has cut short is no failure.
            return slot.is_needed();
        };

        let program = programs.program.clone();
        let role = Role::Spare(&slot);
        let case_runner = CaseRunner::new(&runner, self.cases, self.kind, program, judge, role);
        let result = case_runner.run_cases(lease).await;
        matches!(result, Ok(_) | Err(EarlyEnd::Finished(_)))
    }
}
