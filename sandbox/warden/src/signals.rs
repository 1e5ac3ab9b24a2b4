//! Signals of the warden to its programs. Every limit depends on them.

use std::io::{self, Read as _, Write as _};

use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitOptions};

/// Recipients of a signal.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Target {
    Process(Pid),
    Group(Pid),
    /// All other processes of a container. Only its first process may use this.
    Container,
}

/// Sends a signal, and returns whether any process has got it.
///
/// If a container's warden may not kill, it exits. The kernel then ends all programs, and the node
/// replaces the sandbox. For [`Target::Container`], Linux reports no lack of the capability, so
/// [`prove`] checks that.
pub(crate) fn send(target: Target, signal: libc::c_int) -> bool {
    let pid = match target {
        Target::Process(pid) => pid.as_raw_pid(),
        Target::Group(pid) => -pid.as_raw_pid(),
        Target::Container => -1,
    };
    // SAFETY: the call takes only numbers.
    if unsafe { libc::kill(pid, signal) } == 0 {
        return true;
    }

    let error = io::Error::last_os_error();
    if Errno::from_io_error(&error) != Some(Errno::SRCH) {
        // The node may no longer read this stream.
        let _ = writeln!(
            io::stderr(),
            "quorun-warden: signal {signal} cannot be sent to {pid}: {error}"
        );
        if signal == libc::SIGKILL && std::process::id() == 1 {
            std::process::exit(1);
        }
    }
    false
}

/// Proves that a container's warden can kill a program, which runs as `uid`. This process
/// must have one thread.
pub(crate) fn prove(uid: u32) -> io::Result<()> {
    let (mut started, starting) = io::pipe()?;
    // SAFETY: this process has one thread, and the child only makes system calls.
    let forked = unsafe { libc::fork() };
    if forked < 0 {
        return Err(io::Error::last_os_error());
    }
    let Some(child) = Pid::from_raw(forked) else {
        let uid = rustix::fs::Uid::from_raw(uid);
        // If this fails, so does the start of each program, which then says why.
        let _ = rustix::thread::set_thread_res_uid(uid, uid, uid);
        drop(starting);
        loop {
            rustix::event::pause();
        }
    };
    drop(starting);
    started.read_to_end(&mut Vec::new())?;

    rustix::process::kill_process(child, Signal::KILL).map_err(|error| {
        io::Error::other(format!(
            "the container engine forbids signals to programs, so no limit could end them: {error}. \
             Let containers keep the capability KILL, and allow signals within their AppArmor or \
             SELinux profile"
        ))
    })?;
    rustix::io::retry_on_intr(|| rustix::process::waitpid(Some(child), WaitOptions::empty()))?;
    Ok(())
}
