//! Processes in the background of a session.

use std::pin::pin;
use std::time::{Duration, Instant};

use futures::TryStreamExt as _;
use quorun_engine::jobs::Jobs;
use quorun_engine::jobs::follow::{FollowUntil, JobEvent};
use quorun_engine::streams::cursor::StreamCursor;
use quorun_http::error::ApiError;
use quorun_ledger::session::Session;
use quorun_sessions::{Run, Sessions};
use serde_json::{Value, json};

use super::results::{of_process, shortened, text};
use crate::losses;

const SIGKILL: i32 = 9;
const SIGTERM: i32 = 15;
/// Time that a process has to end after a signal.
const GRACE: Duration = Duration::from_secs(5);
/// Time in which the session's node must deliver the output, or be given up.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(30);

pub struct Processes<'a> {
    pub jobs: &'a Jobs,
    pub requester: &'a quorun_http::request::Requester,
    pub sessions: &'a Sessions,
    pub session: Session,
}

impl Processes<'_> {
    /// Waits for the start of a run, and returns the numbers by which a model names it.
    pub async fn started(&self, run: Run) -> Result<Value, ApiError> {
        let Some(pid) = self.sessions.pid(&self.session, run).await? else {
            return self.output(run, Duration::ZERO).await;
        };
        let mut result = text(&format!("run: {}, pid: {pid}", run.id.number), false);
        result["structuredContent"] = json!({ "run": run.id.number, "pid": pid });
        Ok(result)
    }

    /// Returns what a run has printed by its end, or after `wait`.
    pub async fn output(&self, run: Run, wait: Duration) -> Result<Value, ApiError> {
        let mut details = self.sessions.wait(run, Instant::now() + wait).await?;
        let mut events = pin!(self.jobs.follow(
            run.job,
            StreamCursor::from_id(None),
            FollowUntil::Now
        ));
        let mut printed = [Vec::new(), Vec::new()];
        let mut memory = Vec::new();
        let silent = |_| ApiError::invalid("run", "the session's node does not answer; try again");
        while let Some((event, _)) = tokio::time::timeout(OUTPUT_TIMEOUT, events.try_next())
            .await
            .map_err(silent)??
        {
            match event {
                JobEvent::Output { stream, data, .. } => {
                    memory.push(self.requester.acquire(
                        quorun_engine::admission::Resource::BodyBytes,
                        data.len() as u64,
                    )?);
                    printed[stream as usize].extend_from_slice(&data);
                }
                JobEvent::Replaced(_) => printed = Default::default(),
                JobEvent::Finished(ended) => details = *ended,
                _ => {}
            }
        }
        match details.job.outcome {
            Some(_) => losses::restore_output(self.sessions, &mut details).await?,
            None => [details.output.stdout, details.output.stderr] = printed.map(Into::into),
        }
        Ok(of_process(&self.sessions.report(&details).await?, &details))
    }

    pub async fn list(&self) -> Result<Value, ApiError> {
        let commands = self.sessions.commands(&self.session).await?;
        let status = self
            .sessions
            .status(&self.session)
            .await?
            .unwrap_or_default();
        let lines = Vec::from_iter(status.processes.iter().map(|process| {
            let command = commands
                .iter()
                .find(|command| command.pid == process.leader);
            let run = command.map(|command| format!(", run: {}", command.run.id.number));
            format!(
                "pid: {}{}, command: {}",
                process.pid,
                run.unwrap_or_default(),
                process.command
            )
        }));
        Ok(match lines.is_empty() {
            true => text("no process is running", false),
            false => text(&shortened(&lines.join("\n")), false),
        })
    }

    /// Ends a process with those that it has started: by SIGTERM, or else by SIGKILL.
    pub async fn stop(&self, pid: i32) -> Result<Value, ApiError> {
        let Self {
            sessions, session, ..
        } = self;
        if !sessions.signal(session, pid, SIGTERM, true).await? {
            return Err(ApiError::invalid(
                "pid",
                format!("pid: there is no process {pid}; it may have ended"),
            ));
        }
        let began = Instant::now();
        while began.elapsed() < GRACE {
            let left = sessions
                .status(session)
                .await?
                .unwrap_or_default()
                .processes;
            if !left
                .iter()
                .any(|process| process.pid == pid || process.leader == pid)
            {
                return Ok(text("the process has ended", false));
            }
            tokio::time::sleep(GRACE / 50).await;
        }
        sessions.signal(session, pid, SIGKILL, true).await?;
        Ok(text(
            "the process did not end after SIGTERM, and was killed",
            false,
        ))
    }
}
