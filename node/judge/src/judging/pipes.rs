//! Pipes between a program and its interactor.
//!
//! The node keeps both ends of each pipe. So nobody gets SIGPIPE, and the end of a stream arrives
//! only when the node has noted which side ended first. It sees that a running program has closed its
//! stdout by a lock on that descriptor, which the kernel releases with the last copy.

use std::fs::{File, Permissions};
use std::io::{self, Read, Write};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use quorun_sandbox::attempt::output_log::{OutputLog, Stream};
use tokio::net::unix::pipe::Receiver;

/// Capacity of a pipe in bytes, the most that Linux allows by default.
const CAPACITY: usize = 1 << 20;

/// Interval at which the node looks whether a writer has closed its end.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// The node's ends of a pipe.
#[derive(Debug)]
pub(super) struct Kept {
    pub(super) reader: Unread,
    pub(super) writer: Open,
}

/// Keeps a pipe writable.
#[derive(Debug)]
pub(super) struct Unread(OwnedFd);

/// Keeps the reader of a pipe from seeing its end.
#[derive(Debug)]
pub(super) struct Open(File);

/// Returns the ends of a pipe for its reader, its writer and the node.
pub(super) fn kept_pipe() -> io::Result<(OwnedFd, OwnedFd, Kept)> {
    let (reader, writer) = pipe()?;
    // A copy of the descriptor would share its lock.
    let own = File::options()
        .write(true)
        .open(format!("/proc/self/fd/{}", writer.as_raw_fd()))?;
    writer.try_lock()?;
    let kept = Kept {
        reader: Unread(reader.try_clone()?),
        writer: Open(own),
    };
    Ok((reader, writer.into(), kept))
}

fn pipe() -> io::Result<(OwnedFd, File)> {
    let (reader, writer) = io::pipe()?;
    let writer = File::from(OwnedFd::from(writer));
    // Programs open /dev/stdin and /dev/stdout.
    writer.set_permissions(Permissions::from_mode(0o666))?;
    // A pipe of the usual size works too.
    let _ = rustix::pipe::fcntl_setpipe_size(&writer, CAPACITY);
    Ok((reader.into(), writer))
}

impl Open {
    /// Waits until the writer has closed its end, and has had the time to be reported as ended.
    pub(super) async fn closed(&self) {
        while self.0.try_lock().is_err() {
            tokio::time::sleep(LOOK_EVERY).await;
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

impl Unread {
    /// Discards what is written to a program that has ended.
    pub(super) async fn discard(self) -> io::Result<u64> {
        tokio::io::copy(
            &mut Receiver::from_owned_fd(self.0)?,
            &mut tokio::io::sink(),
        )
        .await
    }
}

/// A detour through the node, for output that is shown in the result.
#[derive(Debug)]
pub(super) struct Tap(File, File);

impl Tap {
    /// Replaces the end of a pipe by one that leads to it through the tap.
    pub(super) fn before(writer: &mut OwnedFd) -> io::Result<Self> {
        let (reader, replacement) = pipe()?;
        let writer = std::mem::replace(writer, replacement.into());
        Ok(Self(reader.into(), writer.into()))
    }

    /// Passes the stream on until it ends, and records a little more than `kept` bytes of it. A thread
    /// that blocks in the pipe wakes sooner than a task.
    pub(super) async fn run(mut self, output: &OutputLog, kept: u64) -> io::Result<()> {
        let output = output.clone();
        let mut buffer = vec![0; 64 << 10];
        let pass_on = move || loop {
            let length = match self.0.read(&mut buffer) {
                Ok(0) => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                read => read?,
            };
            self.1.write_all(&buffer[..length])?;
            if output.len(Stream::Stdout) <= kept {
                output.push(Stream::Stdout, &buffer[..length]);
            }
        };
        tokio::task::spawn_blocking(pass_on).await?
    }
}
