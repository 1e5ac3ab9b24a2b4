//! Input of a running program: stdin and its end, signals, and the size of the terminal.

use std::collections::VecDeque;
use std::os::fd::OwnedFd;

use bytes::Bytes;
use quorun_model::StoredContent;
use quorun_model::job::Terminal;
use quorun_warden::protocol::{MAX_OUTPUT, Request, WindowSize};
use tokio::sync::{mpsc, watch};

use crate::attempt::files::{FilePiece, JobFiles};

/// Maximum number of bytes of stdin in transit to a program. A program that does not read its stdin
/// therefore blocks only the writer, not the node or the sandbox.
const WINDOW: u64 = 256 << 10;

/// Receiving ends of the channels that carry input to a running program.
#[derive(Debug)]
pub struct Interaction {
    /// Data that follows the stdin submitted with the job. Closing the channel closes the program's
    /// stdin.
    pub stdin: mpsc::Receiver<Bytes>,
    /// Numbers of the signals to send to the program's process group. Signals overtake stdin.
    pub signals: mpsc::Receiver<i32>,
    /// Size of the program's terminal, if it has one. Each change is passed on.
    pub sizes: watch::Receiver<Terminal>,
}

/// Input on its way from the channels of an [`Interaction`] to the warden.
#[derive(Debug, Default)]
pub struct Input {
    stdin: Option<mpsc::Receiver<Bytes>>,
    signals: Option<mpsc::Receiver<i32>>,
    sizes: Option<watch::Receiver<Terminal>>,
    /// Data received from `stdin` that did not fit into one frame.
    rest: Bytes,
    /// Bytes sent to the warden that it has not yet passed on to the program.
    in_flight: u64,
    /// Input was taken from a channel, so it cannot be sent again.
    used: bool,
    /// Stored files that the warden will ask for, in the order in which it does so.
    announced: VecDeque<(JobFiles, Vec<StoredContent>)>,
    /// Content of the files that the warden has asked for.
    parts: Option<mpsc::Receiver<FilePiece>>,
    /// Content of a stored file that the program reads from a pipe.
    stored_stdin: Option<mpsc::Receiver<FilePiece>>,
    /// Reason why a stored file could not be read. The run was ended for it.
    failure: Option<String>,
    /// Stdin and stdout of the program, until the warden has them.
    pipes: Option<[OwnedFd; 2]>,
    /// The program has such pipes.
    is_direct: bool,
    /// Receives the times for which the program is busy, in microseconds.
    pub busy: Option<mpsc::Sender<u64>>,
    /// Receives the times for which the program waits for a processor, in microseconds.
    pub delayed: Option<mpsc::Sender<u64>>,
    /// Times that do not count against the program's wall-clock limit, in microseconds.
    pub excused: Option<mpsc::Receiver<u64>>,
    /// Cancelled when the program closes its stdout.
    pub stdout_closed: Option<tokio_util::sync::CancellationToken>,
}

impl Input {
    /// Returns an input for a job whose only stdin is the one submitted with it.
    pub fn none() -> Self {
        Self::default()
    }

    /// Returns an input whose stdin comes from a channel.
    pub fn piped(stdin: mpsc::Receiver<Bytes>) -> Self {
        Self {
            stdin: Some(stdin),
            ..Self::default()
        }
    }

    /// Returns the input of a program whose stdin and stdout are these pipes.
    pub fn direct(pipes: [OwnedFd; 2]) -> Self {
        Self {
            pipes: Some(pipes),
            is_direct: true,
            ..Self::default()
        }
    }

    /// Takes the pipes that connect the program directly to another one, if it has them.
    pub fn take_pipes(&mut self) -> Option<[OwnedFd; 2]> {
        self.pipes.take()
    }

    /// Passes on for how many microseconds the program was busy.
    pub(crate) fn was_busy(&self, us: u64) {
        if let Some(busy) = &self.busy {
            // The other program may have ended.
            let _ = busy.try_send(us);
        }
    }

    pub(crate) fn was_delayed(&self, us: u64) {
        if let Some(delayed) = &self.delayed {
            // The other program may have ended.
            let _ = delayed.try_send(us);
        }
    }

    /// Closes the channel of stdin, which releases its senders. Signals are still passed on.
    pub fn close_stdin(&mut self) {
        self.stdin = None;
    }

    /// Forgets what an earlier run has left: stored files that its warden did not ask for or did not
    /// get, and stdin that was on its way.
    pub fn restart(&mut self) {
        self.announced.clear();
        (self.parts, self.stored_stdin, self.failure) = (None, None, None);
        self.in_flight = 0;
    }

    /// Returns whether the program's stdin stays open after the data submitted with the job.
    pub fn is_open(&self) -> bool {
        self.is_direct || self.stdin.is_some() || self.stored_stdin.is_some()
    }

    /// Feeds the program from a stored file.
    pub fn set_stdin(&mut self, files: &JobFiles, stored: StoredContent) {
        self.stored_stdin = Some(files.stream(vec![stored]));
    }

    /// Announces stored files for the next time that the warden asks for some.
    pub fn announce(&mut self, files: &JobFiles, stored: Vec<StoredContent>) {
        // The warden does not ask for empty files.
        let stored: Vec<_> = stored.into_iter().filter(|file| file.size > 0).collect();
        if !stored.is_empty() {
            self.announced.push_back((files.clone(), stored));
        }
    }

    /// Begins to send the files that the warden asks for. Returns `false` if there are none.
    pub(crate) fn send_files(&mut self) -> bool {
        let Some((files, stored)) = self.announced.pop_front() else {
            return false;
        };
        self.parts = Some(files.stream(stored));
        true
    }

    /// Returns the reason why a stored file could not be read, if that ended the run.
    pub(crate) fn take_failure(&mut self) -> Option<String> {
        self.failure.take()
    }

    /// Returns whether part of the input was consumed, so that another try at the job would lack
    /// it.
    pub fn is_used(&self) -> bool {
        self.used
    }

    /// Returns the next request for the warden, or waits forever if there is no more input. This
    /// method is cancel safe.
    pub async fn next(&mut self) -> Request {
        let Self {
            stdin,
            signals,
            sizes,
            rest,
            in_flight,
            parts,
            excused,
            stored_stdin,
            ..
        } = self;
        let request = tokio::select! {
            biased;
            signal = receive(signals) => Request::Signal { signal },
            // A size does not count as used: another try starts with the terminal's current size.
            size = changed(sizes) => return Request::Resize { size: window_size(size) },
            us = receive(excused) => return Request::Excuse { us },
            part = receive(parts) => {
                return self.stored(part, |data| Request::Part { data });
            }
            part = stored_part(stored_stdin), if *in_flight < WINDOW => {
                let Some(part) = part else {
                    return Request::CloseStdin;
                };
                *in_flight += part.as_ref().map_or(0, Bytes::len) as u64;
                return self.stored(part, |data| Request::Stdin { data });
            }
            more = more(stdin, rest), if *in_flight < WINDOW => {
                *rest = more.unwrap_or_default();
                if rest.is_empty() {
                    Request::CloseStdin
                } else {
                    let data = rest.split_to(rest.len().min(MAX_OUTPUT)).to_vec();
                    *in_flight += data.len() as u64;
                    Request::Stdin { data }
                }
            }
        };
        self.used = true;
        request
    }

    /// Returns the request that sends a part of a stored file, or that ends the run because the file
    /// cannot be read.
    fn stored(&mut self, part: FilePiece, request: impl FnOnce(Vec<u8>) -> Request) -> Request {
        match part {
            Ok(data) => request(data.into()),
            Err(reason) => {
                self.failure = Some(reason);
                // No more of it, not even the end of the program's stdin.
                (self.parts, self.stored_stdin) = (None, None);
                Request::Kill
            }
        }
    }

    /// Records that the warden passed `bytes` bytes of stdin on to the program.
    pub(crate) fn fed(&mut self, bytes: u64) {
        self.in_flight = self.in_flight.saturating_sub(bytes);
    }
}

impl From<Interaction> for Input {
    fn from(interaction: Interaction) -> Self {
        Self {
            stdin: Some(interaction.stdin),
            signals: Some(interaction.signals),
            sizes: Some(interaction.sizes),
            ..Self::default()
        }
    }
}

/// Returns the rest of the current chunk of stdin, or else the next chunk. At the end of stdin it
/// returns `None` once and then waits forever.
async fn more(stdin: &mut Option<mpsc::Receiver<Bytes>>, rest: &mut Bytes) -> Option<Bytes> {
    if !rest.is_empty() {
        return Some(std::mem::take(rest));
    }
    loop {
        let Some(channel) = stdin else {
            return std::future::pending().await;
        };
        match channel.recv().await {
            Some(data) if data.is_empty() => {}
            Some(data) => return Some(data),
            None => {
                *stdin = None;
                return None;
            }
        }
    }
}

/// Returns the next part of a program's stdin. At its end it returns `None` once and then waits
/// forever.
async fn stored_part(stdin: &mut Option<mpsc::Receiver<FilePiece>>) -> Option<FilePiece> {
    let Some(parts) = stdin else {
        return std::future::pending().await;
    };
    let part = parts.recv().await;
    if part.is_none() {
        *stdin = None;
    }
    part
}

/// Returns the next value of a channel, or waits forever if the channel is closed.
async fn receive<T>(channel: &mut Option<mpsc::Receiver<T>>) -> T {
    if let Some(open) = channel {
        if let Some(value) = open.recv().await {
            return value;
        }
        *channel = None;
    }
    std::future::pending().await
}

/// Returns the next size of the terminal, or waits forever if the channel is closed.
async fn changed(sizes: &mut Option<watch::Receiver<Terminal>>) -> Terminal {
    if let Some(open) = sizes {
        if open.changed().await.is_ok() {
            return *open.borrow_and_update();
        }
        *sizes = None;
    }
    std::future::pending().await
}

/// Converts a terminal's size to the warden's type.
pub fn window_size(terminal: Terminal) -> WindowSize {
    WindowSize {
        rows: terminal.rows,
        columns: terminal.columns,
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn another_run_starts_with_its_own_files() {
        let files = JobFiles::default();
        let hash = quorun_model::FileHash::new([1; 32]);
        let stored = StoredContent { hash, size: 1 };
        let mut input = Input::none();
        input.announce(&files, vec![stored]);
        input.announce(&files, vec![stored]);
        assert!(input.send_files());
        input.set_stdin(&files, stored);
        input.in_flight = WINDOW;
        input.restart();
        assert!(!input.is_open() && !input.send_files());
        assert!(input.next().now_or_never().is_none());
        // There is no such file, which ends the run as soon as stdin is read.
        input.set_stdin(&files, stored);
        assert_eq!(input.next().await, Request::Kill);
        assert!(input.take_failure().is_some());
    }

    #[tokio::test]
    async fn signals_overtake_blocked_stdin() {
        let (to_stdin, stdin) = mpsc::channel(4);
        let (to_signals, signals) = mpsc::channel(4);
        let size = |rows| Terminal { rows, columns: 9 };
        let (to_sizes, sizes) = watch::channel(size(1));
        let mut input = Input::from(Interaction {
            stdin,
            signals,
            sizes,
        });
        to_sizes.send_replace(size(2));
        to_sizes.send_replace(size(3));
        let resize = Request::Resize {
            size: window_size(size(3)),
        };
        assert_eq!(input.next().await, resize);
        assert!(!input.is_used());
        let size = WINDOW as usize + 1;
        to_stdin.send(vec![7; size].into()).await.unwrap();
        drop(to_stdin);
        let mut sent = 0;
        while let Some(request) = input.next().now_or_never() {
            let Request::Stdin { data } = request else {
                panic!("{request:?}");
            };
            assert!(data.len() <= MAX_OUTPUT);
            sent += data.len() as u64;
        }
        assert_eq!(sent, WINDOW);
        assert!(input.is_used());
        to_signals.send(2).await.unwrap();
        assert_eq!(input.next().await, Request::Signal { signal: 2 });
        input.fed(1);
        assert!(matches!(input.next().await, Request::Stdin { data } if data.len() == 1));
        assert!(input.next().now_or_never().is_none(), "it is full again");
        input.fed(WINDOW);
        assert!(input.is_open());
        assert_eq!(input.next().await, Request::CloseStdin);
        assert!(input.next().now_or_never().is_none());
        assert!(!input.is_open());
    }
}
