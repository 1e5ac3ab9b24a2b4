//! Runs test cases of a job with `parallel` on spare slots of the node, beside the job's own run.
//!
//! Each slot has a run of its own, with the program that the job has compiled. A run ends when no case
//! is left to begin or a job needs the slot. The case that it was at is then run again. If a run fails, the
//! job's own run meets the same failure and decides what follows.

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::sync::oneshot;

use crate::executor::Executor;
use crate::input::Input;
use crate::job_run::{Helpers, JobRun, Shared};
use crate::judging::cases::Cases;
use crate::judging::judge::Judge;
use crate::sandboxes::RunResult;
use crate::slots::SpareSlot;
use crate::task::Task;

impl Executor {
    /// Runs test cases on up to `most` spare slots, once the job's own run has sent the program. Ends
    /// after the job.
    pub(crate) async fn run_beside(
        &self,
        task: &Task,
        checker: Option<&Task>,
        cases: &Cases<'_>,
        program: oneshot::Receiver<Shared<'_>>,
        most: usize,
    ) {
        let Ok(mut shared) = program.await else {
            return;
        };
        self.sandboxes.cache(shared.artefact.take());
        let mut most = most;
        let mut runs = FuturesUnordered::new();
        loop {
            let needs_slot = runs.len() < most && cases.has_next() && !cases.over().is_cancelled();
            tokio::select! {
                biased;
                () = cases.over().cancelled(), if runs.is_empty() => return,
                Some(worked) = runs.next() => most = if worked { most } else { 0 },
                slot = self.slots.borrow(cases.over()), if needs_slot => {
                    runs.push(self.help(task, cases, &shared, checker, slot));
                }
            }
        }
    }

    /// Runs test cases on a spare slot. Returns whether its sandboxes worked.
    async fn help(
        &self,
        task: &Task,
        cases: &Cases<'_>,
        shared: &Shared<'_>,
        checker: Option<&Task>,
        slot: SpareSlot,
    ) -> bool {
        let executor = self.in_slot(Some(slot.index));
        let mut judge = checker.map(|checker| {
            Judge::new(&executor.sandboxes, &task.spec, checker, true)
                .with_program(shared.checker.clone())
        });
        let run = async {
            // The sandboxes come first, so that no case waits for a container.
            if let Some(judge) = &mut judge
                && judge.prepare(slot.cancel()).await.is_err()
            {
                return slot.is_needed();
            }
            let Ok(lease) = executor.sandboxes.acquire(task, slot.cancel()).await else {
                return slot.is_needed();
            };
            let helpers = Helpers::Helper(&slot);
            let job_run = JobRun::new(task, shared.program.clone(), cases, helpers);
            if job_run.has_ended() {
                lease.return_to_pool();
                return true;
            }
            let mut input = Input::none();
            let run =
                executor.run_in_sandboxes(lease, job_run, &mut judge, &mut input, slot.cancel());
            matches!(run.await, RunResult::Finished(_))
        };
        let has_worked = run.await;
        if let Some(judge) = judge {
            judge.finish();
        }
        has_worked
    }
}
