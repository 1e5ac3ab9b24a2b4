//! The real judge of a simulated node, with a record of what it executes.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use futures::future::BoxFuture;
use quorun_engine::files;
use quorun_engine::job_runner::JudgeWithFiles;
use quorun_engine::worker::{JobRunner, NotRun};
use quorun_judge::{JobStreams, Task};
use quorun_model::{JobId, JobResult, JobSpec, Verdict};
use quorun_sandbox::simulation::Script;
use tokio_util::sync::CancellationToken;

use super::client::LONG_WALL_MS;
use super::history::{Process, Shared};

pub(super) struct RecordingRunner {
    pub(super) judge: JudgeWithFiles,
    pub(super) process: Process,
    pub(super) slots: u32,
    /// Attempts that have a slot. Each token is cancelled when its attempt ends or is revoked.
    pub(super) running: Mutex<BTreeMap<(JobId, u32), CancellationToken>>,
    pub(super) history: Shared,
}

impl RecordingRunner {
    /// Checks that there is a slot for an attempt, which keeps it until `ended`.
    fn take_slot(&self, task: &Task, ended: CancellationToken) {
        let mut running = self.running.lock().unwrap();
        running.insert((task.job, task.attempt), ended);
        running.retain(|_, ended| !ended.is_cancelled());
        if running.len() > self.slots as usize {
            let what = format!(
                "{:?} has {} slots, and runs {:?}",
                self.process,
                self.slots,
                running.keys()
            );
            self.history.lock().unwrap().wrong(what);
        }
    }

    /// Returns the program of a job's attempt. It takes up to half of its time limit, and its output
    /// identifies the process that has printed it.
    fn script(&self, task: &Task) -> Script {
        let [.., last] = *task.job.as_bytes();
        let part = match task.spec.limits.wall_ms {
            LONG_WALL_MS => 256,
            _ => u64::from(last.wrapping_mul(task.attempt as u8)),
        };
        Script {
            line: format!("{} {} {:?}", task.job, task.attempt, self.process),
            duration: Duration::from_millis(5 + task.spec.limits.wall_ms * part / 512),
            writes_much: false,
        }
    }
}

impl JobRunner for RecordingRunner {
    fn execute_task(
        &self,
        mut task: Task,
        streams: JobStreams,
        cancel: CancellationToken,
    ) -> BoxFuture<'_, Result<JobResult, NotRun>> {
        Box::pin(async move {
            let Task { job, attempt, .. } = task;
            let ended = cancel.child_token();
            let _guard = ended.clone().drop_guard();
            if task.spec.session.is_none() {
                self.take_slot(&task, ended);
                task.spec.stdin = self.script(&task).encode().into();
            }

            let result = self.judge.execute_task(task, streams, cancel).await?;
            if result.outcome.verdict == Verdict::Accepted {
                let printed = String::from_utf8_lossy(&result.output.stdout).into_owned();
                let mut history = self.history.lock().unwrap();
                history.executed(self.process, job, attempt, printed);
            }
            Ok(result)
        })
    }

    fn doubt(&self) {
        self.judge.doubt();
    }

    fn image_of_container(&self, session: uuid::Uuid) -> Option<String> {
        self.judge.image_of_container(session)
    }

    fn load_stored_parts<'a>(
        &'a self,
        spec: &'a mut JobSpec,
    ) -> BoxFuture<'a, Result<(), files::Error>> {
        self.judge.load_stored_parts(spec)
    }

    fn store_outputs<'a>(
        &'a self,
        result: &'a mut JobResult,
        limit: Duration,
    ) -> BoxFuture<'a, Result<u64, files::Error>> {
        self.judge.store_outputs(result, limit)
    }

    fn report_within(&self) -> Duration {
        self.judge.report_within()
    }
}
