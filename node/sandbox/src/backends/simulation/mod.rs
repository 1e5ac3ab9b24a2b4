//! Simulated container engine (feature `simulation`). For tests only.
//!
//! A container is a task that speaks the warden's protocol, as a job's `sandbox` or a session's `container`. It
//! lets tokio's time pass instead of running a [`Script`]. Everything above the backend is the real
//! executor, with its pool, its health and its checkpoints.

mod container;
mod sandbox;

use std::io;
use std::time::Duration;

use async_trait::async_trait;
use quorun_metrics::{Pace, Times};
use quorun_model::{Capabilities, Language};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::backend::{Backend, Declaration};
use crate::backends::docker::{PING_TIMEOUT, START_TIMEOUT};
use crate::types::{ContainerKey, CreateError, Image, Presence, SandboxHandle, SandboxKey};
use crate::warden_client::Link;

/// Time that the start of a container takes.
const START: Duration = Duration::from_millis(100);

/// A simulated program.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Script {
    /// A job prints this line. A command appends it to its session's only file when it begins, and
    /// prints that file when it ends.
    pub line: String,
    /// Time for which it runs.
    pub duration: Duration,
    /// True if a command writes so much that its checkpoint needs a stored file.
    pub writes_much: bool,
}

impl Script {
    /// Returns the script as the standard input of a job, or as the text of a command.
    #[must_use]
    pub fn encode(&self) -> String {
        serde_json::json!(self).to_string()
    }
}

/// A fault of the engine. Existing containers keep working, as those with a socket do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EngineFault {
    /// No call is answered.
    Hangs,
    /// Pings are answered, but the creation of a container never ends.
    CreationHangs,
    /// Pings are answered, but the creation of a container fails.
    Refuses,
    /// Containers are created, but no sandbox can start a process.
    CannotFork,
}

/// The engine of one node. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct SimulatedEngine {
    fault: watch::Sender<Option<EngineFault>>,
    creations: Pace,
}

impl SimulatedEngine {
    /// Returns the engine as a new process sees it, which has a clock of its own.
    #[must_use]
    pub fn connect(&self) -> Box<dyn Backend> {
        Box::new(Self {
            fault: self.fault.clone(),
            creations: Pace::default(),
        })
    }

    /// Begins or ends a fault.
    pub fn set_fault(&self, fault: Option<EngineFault>) {
        self.fault.send_replace(fault);
    }

    /// Waits until the fault has ended.
    async fn hang(&self, limit: Duration) -> Result<(), String> {
        let mut fault = self.fault.subscribe();
        match timeout(limit, fault.wait_for(Option::is_none)).await {
            Ok(_) => Ok(()),
            Err(_) => Err(format!("no answer within {limit:?}")),
        }
    }
}

#[async_trait]
impl Backend for SimulatedEngine {
    fn declaration(&self) -> Declaration {
        Declaration {
            capabilities: Capabilities::ALL,
            runs_programs: true,
            has_sized_sandboxes: true,
            ..Declaration::default()
        }
    }

    async fn presence(&self, _: &Language) -> Presence {
        Presence::Present(Image::default())
    }

    async fn remove(&self, _: SandboxHandle) {}

    async fn remove_all(&self) {}

    fn creations(&self) -> Times {
        self.creations.times()
    }

    async fn check(&self) -> Result<(), String> {
        if *self.fault.borrow() == Some(EngineFault::Hangs) {
            self.hang(PING_TIMEOUT).await?;
        }
        Ok(())
    }

    async fn create(
        &self,
        _: &SandboxKey,
        session: Option<ContainerKey>,
    ) -> Result<SandboxHandle, CreateError> {
        let _creation = self.creations.begin();
        sleep(START).await;
        let fault = *self.fault.borrow();
        match fault {
            None | Some(EngineFault::CannotFork) => {}
            Some(EngineFault::Refuses) => {
                return Err(CreateError::Other("the engine refuses".to_owned()));
            }
            Some(EngineFault::Hangs | EngineFault::CreationHangs) => {
                let answer = self.hang(START_TIMEOUT).await;
                answer.map_err(CreateError::Unreachable)?;
            }
        }

        // The warden ends with its connection, and an error ends that connection.
        let (node, warden) = tokio::io::duplex(64 << 10);
        if session.is_some() {
            tokio::spawn(container::serve(warden));
        } else {
            tokio::spawn(sandbox::serve(warden, self.fault.subscribe()));
        }
        let (reader, writer) = tokio::io::split(node);
        Ok(SandboxHandle {
            id: "simulated".to_owned(),
            image_id: None,
            link: Link::new(reader, writer),
            child: None,
        })
    }
}

fn unsupported(request: &impl std::fmt::Debug) -> io::Error {
    tracing::error!(?request, "the simulated warden does not know a request");
    io::ErrorKind::Unsupported.into()
}
