//! Stdin of the program when the stdin of this process is not a terminal.
//!
//! `echo x | quorun run FILE` and `quorun run FILE < input` behave as they would with the program
//! itself. Input that ends soon is submitted with the job. Longer input cannot delay the job: a
//! build server may keep the write end of a pipe open for ever, and a program that reads nothing
//! must not wait for it. Such input is streamed to the program while it runs, as with
//! `--interactive`.

use std::collections::VecDeque;
use std::time::Duration;

use anyhow::{Context, anyhow};
use bytes::Bytes;
use quorun_client::error::usage;
use tokio::io::AsyncReadExt;
use tokio::sync::mpsc;

use super::RunArgs;
use crate::system;
pub(crate) use crate::text_files::is_stdin;

/// Maximum size of one read, in bytes.
const CHUNK: usize = 16 << 10;
/// Time to wait for the end of a pipe before the job starts without it.
const SOON: Duration = Duration::from_millis(250);
/// Maximum input that is submitted with the job, in bytes. It equals the default limit of a node.
/// Longer input is streamed.
const WITH_THE_JOB: usize = 1 << 20;
/// Maximum size of stdin if the command line names it as `-`, in bytes. No cluster accepts this
/// much.
const MAX_STDIN: usize = 256 << 20;

/// Stdin of this process, read once in chunks.
///
/// Reading begins with the first call for a chunk. On Windows, a read that began before raw mode
/// would wait for a whole line.
#[derive(Default)]
pub struct StdinReader {
    /// Chunks that were read but not yet returned.
    first: VecDeque<Bytes>,
    /// Further chunks, once reading has begun.
    rest: Option<mpsc::Receiver<Bytes>>,
}

impl StdinReader {
    fn rest(&mut self) -> &mut mpsc::Receiver<Bytes> {
        self.rest.get_or_insert_with(|| {
            let (to, rest) = mpsc::channel(4);
            // A blocking read of a terminal or a pipe cannot be cancelled. This process exits
            // without waiting for it.
            tokio::spawn(async move {
                let mut stdin = tokio::io::stdin();
                let mut buffer = vec![0; CHUNK];
                while let Ok(length) = stdin.read(&mut buffer).await {
                    let chunk = system::program_input(&buffer[..length]);
                    if chunk.is_empty() || to.send(chunk.into()).await.is_err() {
                        return;
                    }
                }
            });
            rest
        })
    }

    /// Returns the next chunk, or `None` at the end. This method is cancel safe.
    pub async fn next(&mut self) -> Option<Bytes> {
        match self.first.pop_front() {
            Some(chunk) => Some(chunk),
            None => self.rest().recv().await,
        }
    }

    /// Returns the whole input if it ends within `timeout` and has at most `most` bytes. Otherwise
    /// returns `self`, from which the chunks can still be read.
    async fn whole(mut self, timeout: Duration, most: usize) -> Result<Vec<u8>, Self> {
        let soon = tokio::time::sleep(timeout);
        tokio::pin!(soon);
        let mut length = 0;
        loop {
            tokio::select! {
                chunk = self.rest().recv() => match chunk {
                    None => return Ok(Vec::from(self.first).concat()),
                    Some(chunk) => {
                        length += chunk.len();
                        self.first.push_back(chunk);
                        if length > most {
                            return Err(self);
                        }
                    }
                },
                () = &mut soon => return Err(self),
            }
        }
    }
}

/// Source of the program's stdin.
pub enum Input {
    /// The command line options alone determine it.
    NotRead,
    /// The complete input.
    Whole(Vec<u8>),
    /// Input that is streamed while the program runs.
    Streamed(StdinReader),
}

/// Rejects options that conflict over stdin, and a program on stdin without `--lang`.
pub fn check(args: &RunArgs) -> anyhow::Result<()> {
    let reads = args.stdin.as_deref().is_some_and(is_stdin);
    let wrong = if args.files.iter().any(|file| is_stdin(file)) {
        if args.files.len() > 1 {
            "a program from stdin (-) cannot be combined with other files; save it to a file, or write ./- for a file of that name"
        } else if reads {
            "the program (-) and its input (--stdin -) cannot both come from stdin; put one of them into a file"
        } else if args.interactive {
            "the program cannot come from stdin (-) with --interactive, which uses stdin for its input; put it into a file"
        } else if args.watch {
            "--watch watches files, and the program comes from stdin (-); put it into a file"
        } else if args.lang.is_none() {
            "the program comes from stdin (-), which has no extension; specify its language with --lang"
        } else {
            return Ok(());
        }
    } else if reads && args.interactive {
        "--interactive already forwards stdin; remove --stdin -"
    } else {
        return Ok(());
    };
    Err(usage(&anyhow!(wrong)))
}

/// Reads stdin to its end.
pub async fn read_all() -> anyhow::Result<Vec<u8>> {
    StdinReader::default()
        .whole(Duration::MAX, MAX_STDIN)
        .await
        .map_err(|_| usage(&anyhow!("stdin has more than {MAX_STDIN} bytes")))
}

/// Determines the program's stdin. Without `--stdin`, this is the stdin of this process if it is a
/// pipe, a file or a socket. It is not read for this purpose with `--interactive`, `--tests`,
/// `--watch` or a program on stdin.
pub async fn program_stdin(args: &RunArgs) -> anyhow::Result<Input> {
    let taken = args.interactive || args.is_judged() || args.files.iter().any(|f| is_stdin(f));
    let is_redirected = || system::stdin_is_redirected().context("look at stdin");
    match &args.stdin {
        Some(path) if is_stdin(path) => return Ok(Input::Whole(read_all().await?)),
        None if !taken && !args.watch && is_redirected()? => {}
        _ => return Ok(Input::NotRead),
    }
    Ok(
        match StdinReader::default().whole(SOON, WITH_THE_JOB).await {
            Ok(bytes) => Input::Whole(bytes),
            Err(reader) => Input::Streamed(reader),
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reader() -> (mpsc::Sender<Bytes>, StdinReader) {
        let (to, rest) = mpsc::channel(4);
        let first = VecDeque::new();
        let rest = Some(rest);
        (to, StdinReader { first, rest })
    }

    #[tokio::test(start_paused = true)]
    async fn slow_or_long_stdin_is_streamed() {
        let (to, short) = reader();
        to.send(Bytes::from("a")).await.unwrap();
        to.send(Bytes::from("b")).await.unwrap();
        drop(to);
        assert_eq!(short.whole(SOON, 10).await.ok().unwrap(), b"ab");

        let (to, slow) = reader();
        to.send(Bytes::from("a")).await.unwrap();
        let mut slow = slow.whole(SOON, 10).await.err().unwrap();
        to.send(Bytes::from("b")).await.unwrap();
        drop(to);
        assert_eq!(slow.next().await.unwrap(), "a");
        assert_eq!(slow.next().await.unwrap(), "b");
        assert!(slow.next().await.is_none());

        let (to, long) = reader();
        to.send(Bytes::from("abc")).await.unwrap();
        let mut long = long.whole(SOON, 2).await.err().unwrap();
        assert_eq!(long.next().await.unwrap(), "abc");
    }
}
