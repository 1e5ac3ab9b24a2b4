//! The launcher: a new process of the warden's program that becomes a process of the session.
//!
//! Its stdin is a socket. There it receives the three streams of the process and its [`Launch`],
//! and answers with a line, which is empty unless the process cannot start.
//!
//! It first becomes the `user` of the process. With that user's rights it then collects the
//! `variables` and finds the `command`.

mod command;
mod user;
mod variables;

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, OnceLock};

use quorun_warden::protocol::container::{Launch, Program};
use quorun_warden::protocol::{MAX_FRAME, handover};
use rustix::process::{Pid, Signal};

use self::command::prepare_command;
use self::user::become_user;
use super::file_calls;
use crate::filter::native::Restriction;
use crate::signals::Target;

/// What a launcher may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    /// It can become any user but root.
    User,
    /// It can become any user.
    Root,
    /// It stays beside the process, and reports its exit code to `sudo`.
    Sudo,
}

impl Mode {
    pub(super) const fn option(self) -> &'static str {
        match self {
            Self::User => "--launch",
            Self::Root => "--launch-root",
            Self::Sudo => "--launch-sudo",
        }
    }

    pub(super) fn of(option: &str) -> Option<Self> {
        [Self::User, Self::Root, Self::Sudo]
            .into_iter()
            .find(|mode| mode.option() == option)
    }
}

pub(super) fn main(mode: Mode, root: &Path) -> io::Result<u8> {
    // It is the first free descriptor, and so the one that the kernel expects.
    let mut socket = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    rustix::stdio::dup2_stdin(handover::receive(&socket)?)?;
    rustix::stdio::dup2_stdout(handover::receive(&socket)?)?;
    rustix::stdio::dup2_stderr(handover::receive(&socket)?)?;
    let launch = receive_launch(&mut socket)?;

    let account = become_user(&launch, mode, root);
    let root = restrict(root)?;
    let account = match account {
        Ok(account) => account,
        Err(error) => return report_failure(socket, &error),
    };

    // A file call needs no other program.
    if let Program::File(call) = &launch.program {
        socket.write_all(b"\n")?;
        return Ok(file_calls::main(root, call));
    }

    let mut command = match prepare_command(&launch, &account, root) {
        Ok(command) => command,
        Err(error) => return report_failure(socket, &error),
    };
    socket.write_all(b"\n")?;

    if mode == Mode::Sudo {
        return run_for_sudo(command, socket);
    }
    if matches!(launch.program, Program::Kernel) {
        // The kernel inherits the socket.
        rustix::io::fcntl_setfd(&socket, rustix::io::FdFlags::empty())?;
    }

    // This returns only if it fails.
    let error = command.exec();
    eprintln!("{}: {error}", command.get_program().display());
    Ok(126)
}

fn receive_launch(socket: &mut File) -> io::Result<Launch> {
    let mut length = [0; 4];
    socket.read_exact(&mut length)?;
    let mut bytes = vec![0; (u32::from_be_bytes(length) as usize).min(MAX_FRAME)];
    socket.read_exact(&mut bytes)?;
    postcard::from_bytes(&bytes).map_err(io::Error::other)
}

/// Answers with the reason why the process cannot start. Returns the launcher's exit code.
fn report_failure(mut socket: File, error: &io::Error) -> io::Result<u8> {
    writeln!(socket, "{}", error.to_string().replace('\n', " "))?;
    Ok(1)
}

/// Restricts this process if its sandbox is native. Returns the session's root as it sees it then.
fn restrict(root: &Path) -> io::Result<&Path> {
    let Some(restriction) = Restriction::of_sandbox()? else {
        return Ok(root);
    };
    fs::write("/proc/self/oom_score_adj", "1000")?;
    // The warden's working directory can be its view of the disk.
    std::env::set_current_dir("/")?;
    restriction.enter()?;
    Ok(Path::new("/"))
}

/// Runs a command for `sudo`, which sends a byte for each signal that it gets. The command ends
/// with `sudo`.
fn run_for_sudo(mut command: Command, mut socket: File) -> io::Result<u8> {
    let mut child = command.process_group(0).spawn()?;
    let signals = socket.try_clone()?;
    let group = Pid::from_child(&child);
    let child_end = Arc::new(OnceLock::new());
    std::thread::Builder::new().spawn({
        let child_end = Arc::clone(&child_end);
        move || forward_signals(signals, group, &child_end)
    })?;

    let status = child.wait()?;
    let _ = child_end.set(());

    let code = status
        .code()
        .or(status.signal().map(|signal| 128 + signal))
        .unwrap_or(1);
    socket.write_all(&[code as u8])?;
    Ok(0)
}

/// Passes the signals of `sudo` on to a process group. When `sudo` is gone, it kills the group,
/// unless the command has ended.
fn forward_signals(mut signals: File, group: Pid, child_end: &OnceLock<()>) {
    let mut number = [0];
    while signals.read_exact(&mut number).is_ok()
        && let Some(signal) = Signal::from_named_raw(number[0].into())
    {
        crate::signals::send(Target::Group(group), signal.as_raw());
    }

    if child_end.get().is_none() {
        crate::signals::send(Target::Group(group), libc::SIGKILL);
    }
}
