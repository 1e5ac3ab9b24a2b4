//! Input channels of the interactive programs that run on this node.
//!
//! The worker opens an input channel for an attempt. Clients attach to it on this node, or through
//! another node by way of [`Attach`](quorun_proto::v1). Several clients may be attached to one
//! attempt. Their input reaches the program in the order of its arrival. A program that does not
//! read blocks only the clients that write to it.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use quorun_model::Terminal;
use quorun_sandbox::{Interaction, deadline};
use tokio::sync::{mpsc, watch};

use crate::streams::output_log::Attempt;

/// Time for which an interactive program waits for a client. The program starts without one after
/// this time, and its stdin is closed if no client has been attached for as long.
pub const CLIENT_TIMEOUT: Duration = Duration::from_secs(10);
/// Number of stdin chunks that are buffered for a program, in addition to the sandbox's own buffer.
const STDIN_CHUNKS: usize = 16;
/// Number of signals that are buffered for a program. Further signals are dropped.
const SIGNALS: usize = 16;

/// Input event for a program.
#[derive(Clone, Debug, PartialEq, Eq, serde::Deserialize, serde::Serialize)]
pub enum InputEvent {
    /// More data for stdin.
    Stdin(Bytes),
    /// End of stdin.
    Eof,
    /// Number of a signal for the program's process group.
    Signal(i32),
    /// New size of the program's terminal.
    Size(Terminal),
}

#[derive(Debug)]
struct InputChannel {
    /// `None` after the end of stdin.
    stdin: Mutex<Option<mpsc::Sender<Bytes>>>,
    signals: mpsc::Sender<i32>,
    sizes: watch::Sender<Terminal>,
    /// Number of attached clients.
    attached: watch::Sender<usize>,
    /// True if a client has ever attached.
    was_attached: AtomicBool,
    /// True if stdin was closed because no client was attached.
    was_abandoned: AtomicBool,
    /// True if the attempt is over.
    closed: watch::Sender<bool>,
}

impl InputChannel {
    fn stdin(&self) -> Option<mpsc::Sender<Bytes>> {
        let stdin = self.stdin.lock().unwrap_or_else(PoisonError::into_inner);
        stdin.clone()
    }

    fn end_stdin(&self) {
        let mut stdin = self.stdin.lock().unwrap_or_else(PoisonError::into_inner);
        *stdin = None;
    }
}

/// Interactive attempts that run on this node.
#[derive(Clone, Debug, Default)]
pub struct InputChannels {
    open: Arc<Mutex<HashMap<Attempt, Arc<InputChannel>>>>,
    opened: watch::Sender<()>,
}

impl InputChannels {
    /// Opens the input channel of an attempt. `terminal` is the size of the program's terminal, if
    /// it has one.
    #[must_use]
    pub fn open(&self, attempt: Attempt, terminal: Option<Terminal>) -> (WorkerEnd, Interaction) {
        let (to_stdin, stdin) = mpsc::channel(STDIN_CHUNKS);
        let (to_signals, signals) = mpsc::channel(SIGNALS);
        let (to_sizes, sizes) = watch::channel(terminal.unwrap_or(Terminal {
            rows: 24,
            columns: 80,
        }));
        let channel = Arc::new(InputChannel {
            stdin: Mutex::new(Some(to_stdin)),
            signals: to_signals,
            sizes: to_sizes,
            attached: watch::Sender::new(0),
            was_attached: AtomicBool::new(false),
            was_abandoned: AtomicBool::new(false),
            closed: watch::Sender::new(false),
        });
        self.lock().insert(attempt, Arc::clone(&channel));
        self.opened.send_replace(());
        let worker = WorkerEnd {
            attempt,
            channel,
            channels: self.clone(),
        };
        let interaction = Interaction {
            stdin,
            signals,
            sizes,
        };
        (worker, interaction)
    }

    /// Attaches a client to an attempt. Returns `None` if the attempt does not run here or is not
    /// interactive.
    #[must_use]
    pub fn attach(&self, attempt: Attempt) -> Option<ClientEnd> {
        let open = self.lock();
        let channel = Arc::clone(open.get(&attempt)?);
        channel.was_attached.store(true, Ordering::Release);
        channel.attached.send_modify(|count| *count += 1);
        let closed = channel.closed.subscribe();
        Some(ClientEnd { channel, closed })
    }

    /// Returns a receiver that is notified whenever an input channel opens. The ledger shows an
    /// attempt as running slightly earlier.
    #[must_use]
    pub fn opened(&self) -> watch::Receiver<()> {
        self.opened.subscribe()
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, HashMap<Attempt, Arc<InputChannel>>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The worker's end of an input channel. Clients can attach until it is dropped.
#[derive(Debug)]
pub struct WorkerEnd {
    attempt: Attempt,
    channel: Arc<InputChannel>,
    channels: InputChannels,
}

impl WorkerEnd {
    /// Waits until a client is attached, for at most [`CLIENT_TIMEOUT`].
    pub async fn wait_for_client(&self) {
        let mut attached = self.channel.attached.subscribe();
        let comes = attached.wait_for(|count| *count > 0);
        let _ = tokio::time::timeout(CLIENT_TIMEOUT, comes).await;
    }

    /// Closes stdin once no client has been attached for [`CLIENT_TIMEOUT`]. Never returns.
    pub async fn close_abandoned_stdin(&self) -> ! {
        let mut attached = self.channel.attached.subscribe();
        loop {
            // This cannot fail, because the channel holds the sender.
            let _ = attached.wait_for(|count| *count == 0).await;
            let comes = attached.wait_for(|count| *count > 0);
            if tokio::time::timeout(CLIENT_TIMEOUT, comes).await.is_err() {
                let was_open = self.channel.stdin().is_some();
                self.channel
                    .was_abandoned
                    .store(was_open, Ordering::Release);
                self.channel.end_stdin();
                std::future::pending::<!>().await;
            }
        }
    }

    /// Returns whether stdin was closed because no client was attached.
    #[must_use]
    pub fn was_abandoned(&self) -> bool {
        self.channel.was_abandoned.load(Ordering::Acquire)
    }
}

impl Drop for WorkerEnd {
    fn drop(&mut self) {
        self.channels.lock().remove(&self.attempt);
        // What a client has sent to this attempt would not reach the next one.
        if self.channel.was_attached.load(Ordering::Acquire) {
            deadline::note_begun();
        }
        self.channel.end_stdin();
        self.channel.closed.send_replace(true);
    }
}

/// A client's end of an input channel.
#[derive(Debug)]
pub struct ClientEnd {
    channel: Arc<InputChannel>,
    closed: watch::Receiver<bool>,
}

impl ClientEnd {
    /// Sends an input event. Waits while the program does not read earlier input. Input is
    /// discarded if the program has ended or its stdin is closed.
    pub async fn send(&mut self, event: InputEvent) {
        match event {
            InputEvent::Stdin(data) if data.is_empty() => {}
            InputEvent::Stdin(data) => {
                if let Some(stdin) = self.channel.stdin() {
                    tokio::select! {
                        _ = stdin.send(data) => {}
                        _ = self.closed.wait_for(|closed| *closed) => {}
                    }
                }
            }
            InputEvent::Eof => self.channel.end_stdin(),
            InputEvent::Signal(signal) => {
                let _ = self.channel.signals.try_send(signal);
            }
            InputEvent::Size(size) => {
                self.channel.sizes.send_replace(size);
            }
        }
    }

    /// Waits until the attempt is over.
    pub async fn closed(&mut self) {
        let _ = self.closed.wait_for(|closed| *closed).await;
    }
}

impl Drop for ClientEnd {
    fn drop(&mut self) {
        self.channel.attached.send_modify(|count| *count -= 1);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use quorun_model::JobId;

    use super::*;

    fn attempt() -> Attempt {
        (JobId::new(uuid::Uuid::now_v7()), 1)
    }

    #[tokio::test]
    async fn input_of_several_clients_keeps_its_order() {
        let channels = InputChannels::default();
        let attempt = attempt();
        let mut opened = channels.opened();
        assert!(channels.attach(attempt).is_none());
        let (worker, mut program) = channels.open(attempt, None);
        assert!(opened.changed().now_or_never().is_some());
        let mut one = channels.attach(attempt).unwrap();
        let mut two = channels.attach(attempt).unwrap();
        one.send(InputEvent::Stdin("a".into())).await;
        two.send(InputEvent::Stdin(Bytes::new())).await;
        two.send(InputEvent::Stdin("b".into())).await;
        two.send(InputEvent::Signal(2)).await;
        let size = Terminal {
            rows: 1,
            columns: 2,
        };
        one.send(InputEvent::Size(size)).await;
        one.send(InputEvent::Eof).await;
        two.send(InputEvent::Stdin("lost".into())).await;
        assert_eq!(program.stdin.recv().await.unwrap(), "a");
        assert_eq!(program.stdin.recv().await.unwrap(), "b");
        assert_eq!(program.stdin.recv().await, None);
        assert_eq!(program.signals.recv().await, Some(2));
        assert_eq!(*program.sizes.borrow(), size);
        assert!(one.closed().now_or_never().is_none());
        drop(worker);
        one.closed().await;
        assert!(channels.attach(attempt).is_none());
        one.send(InputEvent::Stdin("nobody".into())).await;
    }

    #[tokio::test]
    async fn signals_overtake_blocked_stdin() {
        let channels = InputChannels::default();
        let attempt = attempt();
        let (worker, mut program) = channels.open(attempt, None);
        let mut one = channels.attach(attempt).unwrap();
        for _ in 0..STDIN_CHUNKS {
            one.send(InputEvent::Stdin("x".into())).await;
        }
        assert!(
            one.send(InputEvent::Stdin("x".into()))
                .now_or_never()
                .is_none()
        );
        for _ in 0..2 * SIGNALS {
            one.send(InputEvent::Signal(15)).await;
        }
        assert_eq!(program.signals.recv().await, Some(15));
        drop(worker);
        one.send(InputEvent::Stdin("x".into())).await;
    }

    #[tokio::test(start_paused = true)]
    async fn stdin_closes_without_clients() {
        let channels = InputChannels::default();
        let attempt = attempt();
        let (worker, mut program) = channels.open(attempt, None);
        let began = tokio::time::Instant::now();
        worker.wait_for_client().await;
        assert_eq!(began.elapsed(), CLIENT_TIMEOUT);
        let one = channels.attach(attempt).unwrap();
        worker.wait_for_client().await;
        assert_eq!(began.elapsed(), CLIENT_TIMEOUT);
        tokio::select! {
            never = worker.close_abandoned_stdin() => match never {},
            () = tokio::time::sleep(10 * CLIENT_TIMEOUT) => {}
        }
        assert!(program.stdin.recv().now_or_never().is_none(), "it is open");
        drop(one);
        let left = tokio::time::Instant::now();
        tokio::select! {
            never = worker.close_abandoned_stdin() => match never {},
            end = program.stdin.recv() => assert_eq!(end, None),
        }
        assert_eq!(left.elapsed(), CLIENT_TIMEOUT);
    }
}
