//! Pipes and terminals that connect a program with the warden.

use std::io;
use std::os::fd::{BorrowedFd, OwnedFd, RawFd};

use quorun_warden::protocol::WindowSize;
use rustix::io::Errno;
use rustix::pipe::PipeFlags;

use super::{SpawnContext, SpawnError};
use crate::files::ActingAs;
use crate::terminal;

/// Lowest number of a descriptor from [`high_pipe`]. Every
/// [`ExtraDescriptor::target`](super::ExtraDescriptor::target) is lower.
const FIRST_HIGH: RawFd = 16;

/// Both sides of a program's stdin, stdout and stderr.
pub(super) struct StandardStreams {
    /// The program's stdin, stdout and stderr.
    pub(super) program: [OwnedFd; 3],
    /// The warden's ends.
    pub(super) stdin: Option<OwnedFd>,
    pub(super) stdout: OwnedFd,
    pub(super) stderr: OwnedFd,
    pub(super) terminal: Option<OwnedFd>,
}

impl StandardStreams {
    pub(super) fn new(context: &SpawnContext<'_>) -> Result<Self, SpawnError> {
        let sandbox =
            |what: &'static str| move |error| SpawnError::Sandbox(format!("{what}: {error}"));
        match context.terminal {
            Some(size) => Self::terminal(size).map_err(sandbox("terminal")),
            None => {
                // Create the pipes as the job's user, so that a program may open its own /dev/stdin
                // and /dev/stdout.
                let _acting = ActingAs::new(context.user).map_err(sandbox("setuid"))?;
                Self::pipes(context.input, context.output).map_err(sandbox("pipe"))
            }
        }
    }

    /// Creates pipes, except for a stdin or stdout that is given.
    fn pipes(input: Option<BorrowedFd<'_>>, output: Option<BorrowedFd<'_>>) -> io::Result<Self> {
        let (read, write) = match input {
            Some(file) => (file.try_clone_to_owned()?, None),
            None => {
                let stdin = pipe()?;
                (stdin.read, Some(stdin.write))
            }
        };
        let (stdout, stderr) = (pipe()?, pipe()?);
        Ok(Self {
            program: [
                read,
                output.map_or(Ok(stdout.write), |pipe| pipe.try_clone_to_owned())?,
                stderr.write,
            ],
            stdin: write,
            stdout: stdout.read,
            stderr: stderr.read,
            terminal: None,
        })
    }

    /// Uses one terminal for all three streams. The warden's stderr is a pipe without a writer.
    fn terminal(size: WindowSize) -> io::Result<Self> {
        let pty = terminal::open(size)?;
        Ok(Self {
            program: [
                pty.program.try_clone()?,
                pty.program.try_clone()?,
                pty.program,
            ],
            stdin: Some(pty.warden.try_clone()?),
            stdout: pty.warden.try_clone()?,
            stderr: pipe()?.read,
            terminal: Some(pty.warden),
        })
    }
}

/// The two ends of a pipe.
pub(crate) struct Pipe {
    pub(crate) read: OwnedFd,
    pub(crate) write: OwnedFd,
}

fn pipe() -> Result<Pipe, Errno> {
    let (read, write) = rustix::pipe::pipe_with(PipeFlags::CLOEXEC)?;
    Ok(Pipe { read, write })
}

/// Creates a pipe whose descriptors do not collide with those that a program gets.
pub(crate) fn high_pipe() -> io::Result<Pipe> {
    let near = pipe()?;
    Ok(Pipe {
        read: high(&near.read)?,
        write: high(&near.write)?,
    })
}

/// Returns a copy of a descriptor that does not collide with those that a program gets.
pub(crate) fn high(descriptor: &OwnedFd) -> Result<OwnedFd, Errno> {
    rustix::io::fcntl_dupfd_cloexec(descriptor, FIRST_HIGH)
}
