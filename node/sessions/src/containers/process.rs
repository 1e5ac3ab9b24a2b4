//! A process in a container, as the node reaches it through the warden.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use quorun_sandbox::attempt::deadline::Step;
use quorun_warden::protocol::channels::{Connection, Receiver, Sender};
use quorun_warden::protocol::container::{Call, Launch, Output, Program, Usage};
use tokio::time::{Instant, timeout};

use super::supervision::{self, Beginning, Followed, ProcessLink, SIGKILL, Supervision};

/// Time in which a process must start.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// A process. Dropping it kills it.
pub(super) struct Process {
    pub(super) pid: i32,
    pub(super) input: Arc<Sender>,
    pub(super) output: Receiver,
    pub(super) used: Usage,
    warden: Connection,
    is_kernel: bool,
    /// True once the kernel has reached the code of a run.
    pub(super) has_begun_code: bool,
    /// Time of its start, until a run has counted that.
    started_at: Option<Instant>,
}

/// Answer of a container to the request for a process.
pub(super) enum Start {
    Running(Box<Process>),
    /// The request is at fault, for this reason: its user or its directory does not exist, for example.
    Refused(String),
}

impl Process {
    /// Starts a process. An error means that the container is broken.
    pub(super) async fn start(warden: &Connection, launch: Launch) -> io::Result<Start> {
        let _step = Step::begin(START_TIMEOUT);
        let is_kernel = matches!(launch.program, Program::Kernel);
        let started_at = Instant::now();

        let mut channel = match warden.open(&Call::Start(Box::new(launch))).await {
            Ok(channel) => channel,
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                return Ok(Start::Refused(error.to_string()));
            }
            Err(error) => return Err(error),
        };
        let pid = match timeout(START_TIMEOUT, channel.receiver.receive()).await?? {
            Output::Started(Ok(pid)) => pid,
            Output::Started(Err(reason)) => return Ok(Start::Refused(reason)),
            _ => {
                let reason = "the warden has not reported the start of a process";
                return Err(io::Error::other(reason));
            }
        };

        Ok(Start::Running(Box::new(Self {
            pid,
            input: Arc::new(channel.sender),
            output: channel.receiver,
            used: Usage::default(),
            warden: warden.clone(),
            is_kernel,
            has_begun_code: false,
            started_at: Some(started_at),
        })))
    }

    /// Holds the process to the limits of a run until it ends, or until the kernel reports.
    pub(super) async fn follow(&mut self, run: &mut Supervision<'_>) -> io::Result<Followed> {
        let beginning = Beginning {
            time: self.started_at.take().unwrap_or_else(Instant::now),
            usage: self.used,
            is_kernel: self.is_kernel,
        };
        let followed = supervision::follow(self, beginning, run).await?;

        self.used = followed.usage;
        self.has_begun_code |= followed.has_begun_code;
        Ok(followed)
    }
}

impl ProcessLink for Process {
    async fn receive(&mut self) -> io::Result<Output> {
        self.output.receive().await
    }

    /// Sends a signal. The kernel passes on those that it handles.
    async fn signal(&self, signal: i32) -> io::Result<()> {
        let call = Call::Signal {
            pid: self.pid,
            signal,
            with_children: !self.is_kernel || signal == SIGKILL,
        };
        self.warden.open(&call).await.map(drop)
    }
}
