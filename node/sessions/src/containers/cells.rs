//! The kernel between two runs of code. Its threads and processes go on, and may print.

use std::collections::BTreeMap;
use std::io;

use quorun_warden::protocol::Stream;
use quorun_warden::protocol::container::{Output, ProcessLimits};
use quorun_warden::protocol::network::PROXY_VARIABLES;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use super::process::Process;
use super::supervision::{ProcessLink as _, SIGKILL};

/// Size of the output that is kept for the next run, in bytes.
const MAX_BACKLOG: usize = 64 << 10;

/// Environment variables.
pub(super) type Variables = BTreeMap<String, String>;

/// The process that runs a session's code.
pub(super) struct Kernel {
    pub(super) process: Box<Process>,
    /// Environment variables with which it has started.
    pub(super) first_variables: Variables,
    /// Its output since its last run.
    pub(super) backlog: Vec<(Stream, Vec<u8>)>,
}

impl Kernel {
    pub(super) const fn new(process: Box<Process>, first_variables: Variables) -> Self {
        Self {
            process,
            first_variables,
            backlog: Vec::new(),
        }
    }

    /// Collects its output until it is woken. Returns `None` if it ends first.
    async fn collect_output(mut self, mut woken: oneshot::Receiver<()>) -> Option<Self> {
        let mut kept_bytes = 0;
        let mut dropped_bytes = 0;
        loop {
            let output = tokio::select! {
                output = self.process.output.receive() => output.ok()?,
                _ = &mut woken => break,
            };
            match output {
                Output::Data(_, bytes) if kept_bytes >= MAX_BACKLOG => dropped_bytes += bytes.len(),
                Output::Data(stream, bytes) => {
                    kept_bytes += bytes.len();
                    self.backlog.push((stream, bytes));
                }
                // The next run is not charged for this.
                Output::Used(used) => self.process.used = used,
                Output::Ended(_) => return None,
                Output::Started(_) | Output::Control(_) => {}
            }
        }

        if dropped_bytes > 0 {
            let note = format!("[{dropped_bytes} more bytes were printed between the runs]\n");
            self.backlog.push((Stream::Stderr, note.into()));
        }
        Some(self)
    }
}

/// A kernel that waits for code. Dropping it ends the kernel.
pub(super) struct WaitingKernel {
    /// Limits that it has had since its start.
    pub(super) limits: ProcessLimits,
    /// Dropping it ends the wait.
    waker: oneshot::Sender<()>,
    task: JoinHandle<Option<Kernel>>,
}

impl WaitingKernel {
    pub(super) fn new(kernel: Kernel, limits: ProcessLimits) -> Self {
        let (waker, woken) = oneshot::channel();
        Self {
            limits,
            waker,
            task: tokio::spawn(kernel.collect_output(woken)),
        }
    }

    /// Returns the kernel, unless it has ended.
    pub(super) async fn wake(self) -> Option<Kernel> {
        drop(self.waker);
        self.task.await.ok()?
    }

    /// Ends the kernel, and waits until its memory is free.
    pub(super) async fn end(self) -> io::Result<()> {
        if let Some(mut kernel) = self.wake().await {
            kernel.process.signal(SIGKILL).await?;
            while kernel.process.output.bytes().await.is_some() {}
        }
        Ok(())
    }
}

/// Returns the variables that code needs because the session's network has changed since its kernel
/// started. An empty value turns a proxy off.
pub(super) fn changed_variables(first: &Variables, mut now: Variables) -> Variables {
    for name in PROXY_VARIABLES {
        if first.contains_key(name) {
            now.entry(name.to_owned()).or_default();
        }
    }
    now.retain(|name, value| first.get(name) != Some(&*value));
    now
}
