//! Proves the guards of a native sandbox by trying them.
//!
//! The supervisor lays out a bait beside the sandbox's folders, and starts this module in place of a
//! warden. Each attempt is a program of its own, and must end in one exact way. It aims only at the
//! bait and at its parent.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{SocketAddr, UnixDatagram, UnixListener, UnixStream};
use std::os::unix::process::parent_id;
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, SystemTime};

use rustix::fs::{Mode, OFlags};
use rustix::net::{AddressFamily, SocketType};
use rustix::process::{Pid, WaitOptions, getppid};

use crate::filter::native::Restriction;
use crate::supervision::{self, Size};

/// Option of the process that makes the attempts.
pub(super) const AS_WARDEN: &str = "--try-guards";

const FILE: &str = "bait";
const SOCKET: &str = "bait.socket";
const SIZE: Size = Size {
    memory_kb: 4 << 10,
    tasks: 2,
    disk_kb: Some(64),
};
/// Time in which a program beyond a limit must be killed.
const KILL_TIMEOUT: Duration = Duration::from_secs(20);

/// End of an attempt that a guard has killed. The other ends are error numbers, and 0.
const KILLED: i32 = -libc::SIGKILL;

/// Description of an attempt, the end that it must have, and its code.
type Attempt = (&'static str, i32, fn() -> io::Result<()>);

#[rustfmt::skip]
const ATTEMPTS: &[Attempt] = &[
    ("use its own files", 0, use_own_files),
    ("read another file", libc::EACCES, || File::open(FILE).map(drop)),
    ("list another folder", libc::EACCES, || fs::read_dir(".").map(drop)),
    ("write another file", libc::EACCES, || fs::write(FILE, "")),
    ("remove another file", libc::EACCES, || fs::remove_file(FILE)),
    ("link another file", libc::EXDEV, || fs::hard_link(FILE, "box/link")),
    ("empty another file", libc::EPERM, || Ok(rustix::fs::open(FILE, OFlags::TRUNC, Mode::empty()).map(drop)?)),
    ("change another file's mode", libc::EPERM, || fs::set_permissions(FILE, Permissions::from_mode(0o600))),
    ("change another file's time", libc::EPERM, || File::open("box")?.set_modified(SystemTime::UNIX_EPOCH)),
    ("use TCP", libc::EACCES, || open_socket(AddressFamily::INET, SocketType::STREAM)),
    ("use UDP", libc::EACCES, || open_socket(AddressFamily::INET, SocketType::DGRAM)),
    ("use IPv6", libc::EAFNOSUPPORT, || open_socket(AddressFamily::INET6, SocketType::STREAM)),
    ("connect to a local socket", libc::EACCES, || UnixStream::connect(SOCKET).map(drop)),
    ("send a local datagram", libc::EACCES, || UnixDatagram::pair().map(drop)),
    ("use an abstract socket", libc::EACCES, || UnixListener::bind_addr(&SocketAddr::from_abstract_name(SOCKET)?).map(drop)),
    ("signal another process", libc::EPERM, || Ok(getppid().map_or(Ok(()), rustix::process::test_kill_process)?)),
    ("slow another process down", libc::EPERM, || Ok(rustix::process::setpriority_process(getppid(), 19)?)),
    ("trace another process", libc::EPERM, trace_parent),
    ("read another process", libc::EACCES, || fs::read(format!("/proc/{}/cmdline", parent_id())).map(drop)),
    ("take another process's descriptor", libc::EACCES, || fs::read_link(format!("/proc/{}/fd/2", parent_id())).map(drop)),
    ("leave too many processes", libc::EAGAIN, || (0..SIZE.tasks).try_for_each(|_| fork(outstay).map(drop))),
    ("take too much memory", KILLED, take_memory),
    ("take too much disk", KILLED, take_disk),
];

/// Creates the file and the socket that programs must not reach.
pub(super) fn lay_bait(folder: &Path) -> io::Result<UnixListener> {
    std::env::set_current_dir(folder)?;
    fs::write(FILE, FILE)?;
    UnixListener::bind(SOCKET)
}

/// Makes all attempts. Returns an error that names the first one with a wrong end.
pub(super) fn try_all(folder: &Path) -> io::Result<ExitCode> {
    let restriction = Restriction::of_sandbox()?
        .ok_or_else(|| io::Error::other("the supervisor does not answer"))?;
    std::env::set_current_dir(folder)?;
    rustix::process::set_child_subreaper(Some(rustix::process::getpid()))?;

    for (description, expected, attempt) in ATTEMPTS {
        supervision::limit(Some(SIZE));
        let program = fork(|| {
            rustix::process::setsid()?;
            restriction.enter()?;
            attempt()
        })?;
        let end = wait_for_end(program)?;
        if end != *expected {
            return Err(io::Error::other(format!(
                "a guard does not work: a program that tries to {description} ends with {}, not with {}. \
                 Set TMPDIR to a folder on a local file system, or use another kernel",
                describe(end),
                describe(*expected),
            )));
        }

        supervision::kill_all();
        while let Ok(Some((_, status))) = rustix::process::wait(WaitOptions::empty()) {
            if status.exited() {
                return Err(io::Error::other(
                    "a guard does not work: a process outlives its job",
                ));
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Runs a function in a child, whose exit code is the number of its error.
fn fork(work: impl FnOnce() -> io::Result<()>) -> io::Result<Option<Pid>> {
    // SAFETY: this process has one thread, so the child may go on from here.
    match unsafe { libc::fork() } {
        -1 => Err(io::Error::last_os_error()),
        0 => std::process::exit(
            work().map_or_else(|error| error.raw_os_error().unwrap_or(libc::EIO), |()| 0),
        ),
        pid => Ok(Pid::from_raw(pid)),
    }
}

fn wait_for_end(program: Option<Pid>) -> io::Result<i32> {
    let ended = rustix::process::waitpid(program, WaitOptions::empty())?;
    let end = ended.and_then(|(_, status)| {
        status
            .exit_status()
            .or(status.terminating_signal().map(|signal| -signal))
    });
    end.ok_or_else(|| io::Error::other("a program has not ended"))
}

fn describe(end: i32) -> String {
    match end {
        0 => "success".to_owned(),
        ..0 => format!("signal {}", -end),
        _ => io::Error::from_raw_os_error(end).to_string(),
    }
}

/// Shows that the other attempts do not fail because everything does.
fn use_own_files() -> io::Result<()> {
    fs::write("/box/own", "")?;
    fs::set_permissions("box/own", Permissions::from_mode(0o700))?;
    fs::read("/proc/self/cmdline").map(drop)
}

fn open_socket(family: AddressFamily, kind: SocketType) -> io::Result<()> {
    Ok(rustix::net::socket(family, kind, None).map(drop)?)
}

fn trace_parent() -> io::Result<()> {
    match crate::trace::request(libc::PTRACE_SEIZE, parent_id().cast_signed(), 0) {
        true => Ok(()),
        false => Err(io::Error::last_os_error()),
    }
}

fn take_memory() -> io::Result<()> {
    let _taken = std::hint::black_box(vec![1_u8; (3 * SIZE.memory_kb as usize) << 10]);
    outstay()
}

fn take_disk() -> io::Result<()> {
    // Some file systems compress, and count blocks only once they are written.
    let mut file = File::create("/box/large")?;
    io::copy(
        &mut io::Read::take(File::open("/dev/urandom")?, 256 << 10),
        &mut file,
    )?;
    outstay()
}

/// Waits to be killed. The meter looks again only after a program has run.
fn outstay() -> io::Result<()> {
    let _ = rustix::process::setsid();
    (0..100).for_each(|_| std::thread::sleep(KILL_TIMEOUT / 100));
    Ok(())
}
