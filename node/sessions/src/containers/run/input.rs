//! The input of a run's process, which it gets while the node follows it.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use quorun_model::Content;
use quorun_model::job::Terminal;
use quorun_sandbox::attempt::files::JobFiles;
use quorun_sandbox::attempt::input::window_size;
use quorun_warden::protocol::channels::{PIECE, Sender};
use quorun_warden::protocol::container::Input;
use tokio::sync::{mpsc, watch};

use super::Run;
use crate::containers::process::Process;
use crate::containers::supervision::Followed;

/// Input from the clients of an interactive run, and the sizes of their terminal.
pub(super) struct Typing {
    pub(super) stdin: mpsc::Receiver<Bytes>,
    pub(super) sizes: watch::Receiver<Terminal>,
}

/// All that a process gets for one run.
pub(super) struct ProcessInput {
    contents: Vec<Content>,
    /// Makes the message for a piece of them, and so chooses between stdin and the kernel's socket.
    to_message: fn(Vec<u8>) -> Input,
    /// Follows the contents.
    typing: Option<Typing>,
}

impl ProcessInput {
    pub(super) fn stdin(content: Content, typing: Option<Typing>) -> Self {
        Self {
            contents: vec![content],
            to_message: Input::Data,
            typing,
        }
    }

    /// Returns the input of the kernel: a line with its request, and the stdin of the code.
    pub(super) fn for_kernel(request: &serde_json::Value, stdin: Content) -> Self {
        Self {
            contents: vec![format!("{request}\n").into(), stdin],
            to_message: Input::Control,
            typing: None,
        }
    }

    /// Sends all of it. A process need not take it, so only a stored file that cannot be read is an error.
    async fn send(self, files: &JobFiles, process: &Sender) -> io::Result<()> {
        for content in self.contents {
            let mut pieces = files.pieces(content, 0);
            while let Some(piece) = pieces.next().await? {
                if process.send(&(self.to_message)(piece)).await.is_err() {
                    break;
                }
            }
        }

        let _ = match self.typing {
            Some(typing) => typing.pass_on(process).await,
            None => process.send(&Input::End).await,
        };
        Ok(())
    }
}

impl Typing {
    async fn pass_on(mut self, process: &Sender) -> io::Result<()> {
        loop {
            tokio::select! {
                biased;
                Ok(()) = self.sizes.changed() => {
                    let size = window_size(*self.sizes.borrow_and_update());
                    process.send(&Input::Resize(size)).await?;
                }
                bytes = self.stdin.recv() => {
                    let Some(bytes) = bytes else {
                        return process.send(&Input::End).await;
                    };
                    for piece in bytes.chunks(PIECE) {
                        process.send(&Input::Data(piece.to_vec())).await?;
                    }
                }
            }
        }
    }
}

impl Run<'_> {
    /// Follows a process while it gets its input.
    pub(super) async fn feed_and_follow(
        &mut self,
        process: &mut Process,
        input: ProcessInput,
    ) -> io::Result<Followed> {
        let sender = Arc::clone(&process.input);
        let before = process.used;
        let followed = tokio::select! {
            followed = process.follow(&mut self.supervision) => followed?,
            Err(error) = input.send(&self.assigned.task.files, &sender) => return Err(error),
        };

        // These counts can explain a failure; see `act`.
        let after = followed.usage;
        if after.refused_sockets > before.refused_sockets {
            self.container.state().refused_sockets += 1;
        }
        if after.unreached > before.unreached && self.assigned.settings.is_isolated() {
            self.has_missed_network = true;
        }
        Ok(followed)
    }

    pub(super) async fn read_text(&self, content: &Content) -> io::Result<String> {
        let bytes = self.assigned.task.files.read(content).await;
        let bytes = bytes.map_err(io::Error::other)?;
        String::from_utf8(bytes.into()).map_err(io::Error::other)
    }
}
