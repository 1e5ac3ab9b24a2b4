//! The wait for the servers of a new container.
//!
//! Whoever needs the servers repeats the session's `ready` command, one try at a time. So a container
//! whose files are only read never runs it, and a caller that gives up leaves no process behind.
//!
//! A container fails its runs only once. Those that come later do not wait, and can mend the cause.

use std::io;
use std::time::Duration;

use quorun_ledger::session::SessionSettings;
use quorun_sandbox::attempt::deadline::Step;
use quorun_warden::protocol::container::{Launch, Output, Program};
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep, sleep_until};

use super::container::Container;
use super::printed::slow_down;
use super::process::Start;

/// Bounds of the pause between two tries, which grows with the wait.
const SHORTEST_PAUSE: Duration = Duration::from_millis(25);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// Size of the end of a try's output that a failure shows, in bytes.
const SHOWN: usize = 500;

/// Progress of a container's servers.
#[derive(Default)]
pub(super) struct Readiness {
    stage: watch::Sender<Stage>,
    /// Held during a try and the pause after it.
    turn: Mutex<()>,
}

#[derive(Clone, Default)]
enum Stage {
    /// There is nothing to wait for.
    #[default]
    Ready,
    Starting(Box<Probe>),
    /// A run has given up, for this reason.
    Failed(String),
}

#[derive(Clone)]
struct Probe {
    /// Commands that the container has started.
    start: Vec<String>,
    command: String,
    timeout: Duration,
    /// User, directory and variables of each try.
    launch: Launch,
    /// Description of the last try that has ended.
    last_try: Option<String>,
    /// True once a connection has waited in vain.
    is_overdue: bool,
}

enum Try {
    Succeeded,
    Failed(String),
    Refused(String),
}

/// End of a wait.
pub(super) enum Waited {
    Ready,
    NotReady(String),
}

impl Readiness {
    /// Begins the wait for the `start` commands of these settings.
    pub(super) fn begin(&self, settings: &SessionSettings, launch: Launch) {
        let Some(command) = settings.ready.clone() else {
            return;
        };
        self.stage.send_replace(Stage::Starting(Box::new(Probe {
            start: settings.start.clone(),
            command,
            timeout: settings.ready_timeout(),
            launch,
            last_try: None,
            is_overdue: false,
        })));
    }

    /// Applies changed settings to a wait that is not over.
    pub(super) fn configure(&self, settings: &SessionSettings) {
        self.stage.send_if_modified(|stage| {
            let Stage::Starting(probe) = stage else {
                return false;
            };
            match &settings.ready {
                Some(command) if probe.start == settings.start => {
                    let timeout = settings.ready_timeout();
                    let has_changed = probe.command != *command || probe.timeout != timeout;
                    probe.command.clone_from(command);
                    probe.timeout = timeout;
                    has_changed
                }
                // Other servers start only in the next container.
                _ => {
                    *stage = Stage::Ready;
                    true
                }
            }
        });
    }

    /// Changes the probe without interrupting a try.
    fn note(&self, edit: impl FnOnce(&mut Probe)) {
        self.stage.send_if_modified(|stage| {
            if let Stage::Starting(probe) = stage {
                edit(probe);
            }
            false
        });
    }
}

impl Probe {
    fn timed_out(&self) -> String {
        format!(
            "its `ready` command has not succeeded within {} s; it {}",
            self.timeout.as_secs(),
            self.last_try.as_deref().unwrap_or("has not ended")
        )
    }
}

impl Container {
    /// Waits until a run can begin. A failure is also that of all other runs that wait.
    pub(super) async fn ready_for_run(&self) -> io::Result<Waited> {
        let stage = &self.readiness.stage;
        if !matches!(*stage.borrow(), Stage::Starting(_)) {
            return Ok(Waited::Ready);
        }

        let waited = Box::pin(self.wait_for_servers()).await?;
        if let Waited::NotReady(reason) = &waited {
            stage.send_replace(Stage::Failed(reason.clone()));
        }
        Ok(waited)
    }

    /// Waits until a connection to a port is worth trying. That port may be open even if `ready` fails.
    ///
    /// # Errors
    /// Returns an error if the container does not answer.
    pub async fn ready_for_connection(&self) -> io::Result<()> {
        let stage = &self.readiness.stage;
        let must_wait = matches!(&*stage.borrow(), Stage::Starting(probe) if !probe.is_overdue);
        if must_wait {
            Box::pin(self.wait_for_servers()).await?;
            self.readiness.note(|probe| probe.is_overdue = true);
        }
        Ok(())
    }

    async fn wait_for_servers(&self) -> io::Result<Waited> {
        let readiness = &self.readiness;
        let began = Instant::now();
        let mut stages = readiness.stage.subscribe();
        loop {
            let stage = stages.borrow_and_update().clone();
            let probe = match stage {
                Stage::Ready => return Ok(Waited::Ready),
                Stage::Failed(reason) => return Ok(Waited::NotReady(reason)),
                Stage::Starting(probe) => probe,
            };
            if began.elapsed() >= probe.timeout {
                return Ok(Waited::NotReady(probe.timed_out()));
            }

            let _step = Step::begin(probe.timeout);
            let trying = async {
                let turn = readiness.turn.lock().await;
                (turn, self.try_ready(&probe).await)
            };
            let (_turn, tried) = tokio::select! {
                biased;
                _ = stages.changed() => continue,
                () = sleep_until(began + probe.timeout) => continue,
                tried = trying => tried,
            };

            match tried? {
                Try::Succeeded => {
                    readiness.stage.send_replace(Stage::Ready);
                }
                Try::Refused(reason) => {
                    let reason = format!("its `ready` command cannot start: {reason}");
                    return Ok(Waited::NotReady(reason));
                }
                Try::Failed(how) => {
                    readiness.note(|probe| probe.last_try = Some(how));
                    sleep((began.elapsed() / 10).clamp(SHORTEST_PAUSE, LONGEST_PAUSE)).await;
                }
            }
        }
    }

    async fn try_ready(&self, probe: &Probe) -> io::Result<Try> {
        let launch = Launch {
            program: Program::Shell(probe.command.clone()),
            has_input: false,
            ..probe.launch.clone()
        };
        let mut process = match self.start_process(launch).await? {
            Start::Running(process) => process,
            Start::Refused(reason) => return Ok(Try::Refused(reason)),
        };

        let mut printed = Vec::new();
        let exit = loop {
            match process.output.receive().await? {
                Output::Data(_, bytes) => {
                    printed.extend_from_slice(&bytes);
                    printed.drain(..printed.len().saturating_sub(SHOWN));
                    slow_down(&bytes).await;
                }
                Output::Ended(exit) => break exit,
                Output::Started(_) | Output::Used(_) | Output::Control(_) => {}
            }
        };

        let end = match (exit.code, exit.signal) {
            (Some(0), _) => return Ok(Try::Succeeded),
            (_, Some(signal)) => format!("signal {signal}"),
            (code, None) => format!("exit code {}", code.unwrap_or(1)),
        };
        let printed = String::from_utf8_lossy(&printed);
        let words = Vec::from_iter(printed.split_whitespace()).join(" ");
        Ok(Try::Failed(if words.is_empty() {
            format!("ends with the {end}")
        } else {
            format!("ends with the {end} and prints: {words}")
        }))
    }
}
