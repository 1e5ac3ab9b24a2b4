//! The kernel between two runs of code. Its threads and processes go on, and may print.

use std::collections::BTreeMap;
use std::io;

use quorun_warden::protocol::Stream;
use quorun_warden::protocol::machine::{Output, ProcessLimits};
use quorun_warden::protocol::network::PROXY_VARIABLES;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use super::process::{Process, SIGKILL};

/// Output that is kept for the next run, in bytes.
const KEPT: usize = 64 << 10;

type Backlog = Vec<(Stream, Vec<u8>)>;
pub(super) type Variables = BTreeMap<String, String>;

/// A kernel that waits for code. Dropping it ends the kernel.
pub(super) struct WaitingKernel {
    /// Limits that it has had since its start.
    pub(super) limits: ProcessLimits,
    /// Environment variables with which it has started.
    env: Variables,
    wake: oneshot::Sender<()>,
    task: JoinHandle<Option<(Process, Backlog)>>,
}

impl WaitingKernel {
    pub(super) fn new(mut kernel: Process, limits: ProcessLimits, env: Variables) -> Self {
        let (wake, mut woken) = oneshot::channel();
        let task = tokio::spawn(async move {
            let (mut printed, mut size, mut dropped) = (Vec::new(), 0, 0);
            loop {
                let event = tokio::select! {
                    event = kernel.output.receive() => event.ok()?,
                    _ = &mut woken => break,
                };
                match event {
                    Output::Data(_, bytes) if size >= KEPT => dropped += bytes.len(),
                    Output::Data(stream, bytes) => {
                        size += bytes.len();
                        printed.push((stream, bytes));
                    }
                    Output::Used(used) => kernel.used = used,
                    Output::Ended(_) => return None,
                    Output::Started(_) | Output::Control(_) => {}
                }
            }
            printed.extend((dropped > 0).then(|| {
                (
                    Stream::Stderr,
                    format!("[{dropped} more bytes were printed between the runs]\n").into(),
                )
            }));
            Some((kernel, printed))
        });
        Self {
            limits,
            env,
            wake,
            task,
        }
    }

    /// Returns the kernel with what it has printed meanwhile and its first variables, unless it has ended.
    pub(super) async fn wake(self) -> Option<(Process, Backlog, Variables)> {
        drop(self.wake);
        let (kernel, printed) = self.task.await.ok()??;
        Some((kernel, printed, self.env))
    }

    /// Ends the kernel, and waits until its memory is free.
    pub(super) async fn end(self) -> io::Result<()> {
        if let Some((mut kernel, ..)) = self.wake().await {
            kernel.signal(SIGKILL).await?;
            while kernel.output.bytes().await.is_some() {}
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
