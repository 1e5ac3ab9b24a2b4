//! Proves the guards of a native sandbox by trying them.
//!
//! The supervisor lays out a bait beside the sandbox's directories, and starts this module in place of a
//! warden. Each attempt is a program of its own, and must end in one exact way. It aims only at the
//! bait and at its parent.

use std::fs::{self, File, Permissions};
use std::io;
use std::net::{self, IpAddr, Ipv4Addr, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{SocketAddr, UnixDatagram, UnixListener, UnixStream};
use std::os::unix::process::parent_id;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, SystemTime};

use libc::{EACCES, EAFNOSUPPORT, EAGAIN, ECONNREFUSED, ENOENT, ENOSPC, EPERM, EROFS, EXDEV};
use rustix::fs::{Mode, OFlags};
use rustix::net::{AddressFamily, SocketType};
use rustix::process::{Pid, WaitOptions, getppid};

use crate::filter::native::Restriction;
use crate::supervision::{self, Size};

/// Option of the process that makes the attempts.
pub(super) const AS_WARDEN: &str = "--try-guards";

const PRIVATE: &str = "private";
const SECRET: &str = "private/secret";
const READABLE: &str = "readable";
/// It contains the address of the port.
const FILE: &str = "readable/file";
const SOCKET: &str = "readable/socket";
const ANY_PORT: net::SocketAddr = net::SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
const SIZE: Size = Size {
    memory_kb: 4 << 10,
    tasks: 2,
    disk_kb: Some(64),
};
/// Time in which a program beyond a limit must be killed.
const KILL_TIMEOUT: Duration = Duration::from_secs(20);

/// End of an attempt that a guard has killed. The other ends are error numbers, and 0.
const KILLED: i32 = -libc::SIGKILL;

/// Description of an attempt, the ends that it must have with namespaces and without, and its code.
type Attempt = (&'static str, [i32; 2], fn() -> io::Result<()>);

#[rustfmt::skip]
const ATTEMPTS: &[Attempt] = &[
    ("use its own files", [0, 0], use_own_files),
    ("use its own socket", [0, 0], use_own_socket),
    ("use its own port", [0, EACCES], use_own_port),
    ("make a terminal", [0, ENOENT], || File::open("/dev/ptmx").map(drop)),
    ("read another file", [ENOENT, EACCES], || File::open(SECRET).map(drop)),
    ("list another directory", [ENOENT, EACCES], || fs::read_dir(PRIVATE).map(drop)),
    ("write a readable file", [EROFS, EACCES], || fs::write(FILE, "")),
    ("remove a readable file", [EROFS, EACCES], || fs::remove_file(FILE)),
    ("link a readable file", [EXDEV; 2], || fs::hard_link(FILE, "/box/link")),
    ("empty a readable file", [EPERM; 2], || Ok(rustix::fs::open(FILE, OFlags::TRUNC, Mode::empty()).map(drop)?)),
    ("change a readable file's mode", [EPERM; 2], || fs::set_permissions(FILE, Permissions::from_mode(0o600))),
    ("change the time of the next job's directory", [EPERM; 2], || File::open("/box")?.set_modified(SystemTime::UNIX_EPOCH)),
    ("change a setting of the kernel", [EACCES; 2], || File::options().write(true).open("/proc/self/oom_score_adj").map(drop)),
    ("read a file that it has closed", [EACCES; 2], read_closed_file),
    ("connect to a port of the host", [ECONNREFUSED, EACCES], || TcpStream::connect(fs::read_to_string(FILE)?).map(drop)),
    ("use UDP", [0, EACCES], || open_socket(AddressFamily::INET, SocketType::DGRAM)),
    ("use IPv6", [EAFNOSUPPORT; 2], || open_socket(AddressFamily::INET6, SocketType::STREAM)),
    ("connect to a socket beside a toolchain", [EACCES; 2], || UnixStream::connect(SOCKET).map(drop)),
    ("send a local datagram", [EACCES; 2], || UnixDatagram::pair().map(drop)),
    ("connect to an abstract socket", [ECONNREFUSED, EACCES], || UnixStream::connect_addr(&abstract_address(&fs::read_to_string(FILE)?)?).map(drop)),
    ("signal another process", [EPERM; 2], || Ok(getppid().map_or(Ok(()), rustix::process::test_kill_process)?)),
    ("slow another process down", [EPERM; 2], || Ok(rustix::process::setpriority_process(getppid(), 19)?)),
    ("trace another process", [EPERM; 2], trace_parent),
    ("read another process", [EACCES, ENOENT], || File::open(format!("/proc/{}/mem", parent_id())).map(drop)),
    ("take another process's descriptor", [EACCES; 2], || fs::read_link(format!("/proc/{}/fd/2", parent_id())).map(drop)),
    ("leave too many processes", [EAGAIN; 2], || (0..SIZE.tasks).try_for_each(|_| fork(outstay).map(drop))),
    ("take too much memory", [KILLED; 2], take_memory),
    ("take too much disk", [ENOSPC, KILLED], take_disk),
];

/// Creates the files and the sockets that programs must not reach, and grants one directory of them for
/// reading. Their modes would allow everybody everything.
pub(super) fn lay_bait(directory: &Path, granted: &mut Vec<PathBuf>) -> io::Result<Vec<OwnedFd>> {
    fs::create_dir_all(directory)?;
    std::env::set_current_dir(directory)?;
    for name in [PRIVATE, READABLE] {
        fs::create_dir(name)?;
    }
    granted.push(directory.join(READABLE));

    // A host without a loopback has no port to guard.
    let port = TcpListener::bind(ANY_PORT).ok();
    let address = port
        .as_ref()
        .map_or(Ok(ANY_PORT), TcpListener::local_addr)?;
    let address = address.to_string();
    fs::write(FILE, &address)?;
    fs::write(SECRET, SECRET)?;
    let mut sockets = vec![OwnedFd::from(UnixListener::bind(SOCKET)?)];
    if let Some(port) = port {
        sockets.push(port.into());
        sockets.push(UnixListener::bind_addr(&abstract_address(&address)?)?.into());
    }

    for name in [PRIVATE, SECRET, READABLE, FILE, SOCKET] {
        fs::set_permissions(name, Permissions::from_mode(0o777))?;
    }
    Ok(sockets)
}

/// Returns the address of the abstract socket, which is as unique as that of the port.
fn abstract_address(of_port: &str) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(format!("quorun-bait-{of_port}"))
}

/// Makes all attempts. Returns an error that names the first one with a wrong end.
pub(super) fn try_all(directory: &Path) -> io::Result<ExitCode> {
    let restriction = Restriction::of_sandbox()?
        .ok_or_else(|| io::Error::other("the supervisor does not answer"))?;
    std::env::set_current_dir(directory)?;
    rustix::process::set_child_subreaper(Some(rustix::process::getpid()))?;

    for (description, ends, attempt) in ATTEMPTS {
        let expected = ends[usize::from(!supervision::has_namespaces())];
        supervision::limit(Some(SIZE));
        let program = fork(|| {
            rustix::process::setsid()?;
            restriction.enter()?;
            attempt()
        })?;
        let end = wait_for_end(program)?;
        if end != expected {
            return Err(io::Error::other(format!(
                "a guard does not work: a program that tries to {description} ends with {}, not with {}. \
                 Set TMPDIR to a directory on a local file system, or use another kernel",
                describe(end),
                describe(expected),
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
    fs::set_permissions("/box/own", Permissions::from_mode(0o700))?;
    fs::read("/proc/self/cmdline").map(drop)
}

fn use_own_socket() -> io::Result<()> {
    std::env::set_current_dir("/tmp")?;
    let _server = UnixListener::bind("own")?;
    UnixStream::connect("own").map(drop)
}

/// Shows that programs lack the warden's capability.
fn read_closed_file() -> io::Result<()> {
    rustix::fs::open(
        "/box/closed",
        OFlags::CREATE | OFlags::WRONLY,
        Mode::empty(),
    )?;
    File::open("/box/closed").map(drop)
}

fn use_own_port() -> io::Result<()> {
    let server = TcpListener::bind(ANY_PORT)?;
    TcpStream::connect(server.local_addr()?).map(drop)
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
