//! The entrypoint of a session: the one `start` command that was written to run once in a container.
//!
//! It is *done* when it has succeeded, or only sleeps, and no other process of it is left. Checkpoints
//! record that, and later containers leave it out. Otherwise they repeat it, and their notice says so.
//!
//! A daemon does not show who has started it. So each process counts as the entrypoint's, unless its
//! leader is another process that the node has started. An error thus ends in a named repetition.

use std::collections::BTreeSet;
use std::time::Duration;

use quorun_model::checkpoint::{Entrypoint, EntrypointStage};
use quorun_warden::protocol::container::{Output, Process as Listed};
use tokio::sync::watch;

use super::container::Container;
use super::process::Process;

/// Commands that only keep a container alive.
const SLEEPERS: [&str; 2] = ["sleep infinity", "tail -f /dev/null"];
/// Programs that do nothing while their child runs.
const WRAPPERS: [&str; 6] = ["sh", "ash", "bash", "dash", "tini", "dumb-init"];
/// Time in which the warden reports the end of a process that it no longer lists.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);

/// State of the entrypoint in one container.
#[derive(Default)]
pub(super) struct EntrypointState {
    /// Its record, if the session has an entrypoint.
    pub(super) record: Option<Entrypoint>,
    /// Its process, while it can still become done in this container.
    watched: Option<Watched>,
    /// Other processes that the node has started.
    other_leaders: BTreeSet<i32>,
    /// Processes in which it sleeps after it is done.
    idle: Vec<Listed>,
}

#[derive(Clone)]
struct Watched {
    pid: i32,
    /// Whether it has succeeded, once it has ended.
    success: watch::Receiver<Option<bool>>,
}

impl EntrypointState {
    pub(super) fn new(record: Option<Entrypoint>) -> Self {
        Self {
            record,
            ..Self::default()
        }
    }

    /// Returns the index of the entrypoint among the `start` commands.
    pub(super) fn position(&self, start: &[String]) -> Option<usize> {
        let record = self.record?;
        start.iter().rposition(|command| record.is(command))
    }

    /// Returns whether the entrypoint has to run in this container, and notes that it does.
    pub(super) fn begin(&mut self) -> bool {
        match &mut self.record {
            Some(record) if record.stage != EntrypointStage::Done => {
                record.repeated |= record.stage == EntrypointStage::Started;
                record.stage = EntrypointStage::Started;
                true
            }
            _ => false,
        }
    }

    /// Follows the process of the entrypoint to its end.
    pub(super) fn watch(&mut self, process: Process) {
        let (sender, success) = watch::channel(None);
        let pid = process.pid;
        self.other_leaders.remove(&pid);
        self.watched = Some(Watched { pid, success });
        tokio::spawn(async move {
            // The task must own all of it, or the process is killed.
            let mut process = process;
            while let Ok(output) = process.output.receive().await {
                if let Output::Ended(exit) = output {
                    sender.send_replace(Some(exit.code == Some(0)));
                }
            }
        });
    }

    /// Notes a process that the node has started.
    pub(super) fn note_leader(&mut self, pid: i32) {
        if self
            .record
            .is_some_and(|record| record.stage != EntrypointStage::Done)
        {
            self.other_leaders.insert(pid);
        }
    }

    pub(super) fn is_repeated(&self) -> bool {
        self.record.is_some_and(|record| record.repeated)
    }

    /// Removes the processes in which a done entrypoint sleeps. Nothing is lost with them.
    pub(super) fn remove_idle(&self, processes: &mut Vec<Listed>) {
        processes.retain(|process| {
            let is_same =
                |idle: &Listed| idle.pid == process.pid && idle.command == process.command;
            !self.idle.iter().any(is_same)
        });
    }
}

impl Container {
    /// Notes whether the entrypoint is done. This precedes a checkpoint, which then has all its files.
    /// If the container does not answer, the stage stays.
    pub(super) async fn observe_entrypoint(&self) {
        let Some(mut watched) = self.state().entrypoint.watched.clone() else {
            return;
        };

        // One listing can miss a process that forks and ends meanwhile.
        let mut left = Vec::new();
        for _ in 0..2 {
            let Ok(status) = self.status().await else {
                return;
            };
            left = status.processes;
            left.retain(|process| {
                !self
                    .state()
                    .entrypoint
                    .other_leaders
                    .contains(&process.leader)
            });
            if !left.is_empty() && !only_sleep(&left, watched.pid) {
                return;
            }
            if left.iter().all(|process| process.pid != watched.pid) {
                let ended = watched.success.wait_for(Option::is_some);
                drop(tokio::time::timeout(EXIT_TIMEOUT, ended).await);
                if *watched.success.borrow() != Some(true) {
                    return;
                }
            }
        }

        let mut state = self.state();
        // A server that the node has stopped must start again.
        if !state.is_stopping
            && let Some(record) = state.entrypoint.record
        {
            let stage = EntrypointStage::Done;
            state.entrypoint = EntrypointState {
                idle: left,
                ..EntrypointState::new(Some(Entrypoint { stage, ..record }))
            };
        }
    }
}

/// Returns whether processes are a sleeper and those that wait for it. `main` is the entrypoint's own.
fn only_sleep(processes: &[Listed], main: i32) -> bool {
    let mut has_sleeper = false;
    for process in processes {
        let (path, arguments) = process.command.split_once(' ').unwrap_or_default();
        let program = path.rsplit('/').next().unwrap_or_default();
        if SLEEPERS.contains(&format!("{program} {arguments}").as_str()) {
            has_sleeper = true;
            continue;
        }

        let script = arguments.strip_prefix("-c ").unwrap_or_default();
        let is_parent = process.pid == main || SLEEPERS.contains(&script);
        if !is_parent || !WRAPPERS.contains(&program) {
            return false;
        }
    }
    has_sleeper
}
