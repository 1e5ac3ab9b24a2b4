//! Namespaces for a native sandbox, whose first process is the supervisor.
//!
//! The process that the node has started stays outside. It maps one user into the namespaces, waits
//! for the supervisor, and removes the sandbox's directory. Inside, that user has the ID that a session's
//! user has in a container. It stands for the node's user, or for `nobody` if that is root: root owns
//! too much of a host, even without capabilities.

mod mounts;
mod root;

use std::fs;
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::os::unix::net::UnixStream;
use std::process::ExitCode;

use quorun_warden::protocol::network::SOCKET_SETTINGS;
use rustix::fs::{Gid, Mode, Uid};
use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketType};
use rustix::process::{DumpableBehavior, Pid, Signal, WaitOptions};

pub(super) use self::mounts::{is_on_writable_mount, resize, used_kb};
use super::layout::Layout;

/// ID of the programs' user and group within the namespaces.
const USER: u32 = 1000;
/// ID that they have outside if the node is root. Inside, all other users seem to have it.
pub(super) const NOBODY: u32 = 65534;

pub(super) const HOST_NAME: &str = "sandbox";

const NAMESPACES: libc::c_int = libc::CLONE_NEWUSER
    | libc::CLONE_NEWNS
    | libc::CLONE_NEWPID
    | libc::CLONE_NEWNET
    | libc::CLONE_NEWIPC
    | libc::CLONE_NEWUTS;

/// Remedies for a host that refuses namespaces.
const RAISE_LIMITS: &str =
    "a kernel setting such as user.max_user_namespaces or user.max_net_namespaces is 0, or used up";
const ALLOW_NAMESPACES: &str = "on Ubuntu, set kernel.apparmor_restrict_unprivileged_userns=0; in a container, its seccomp profile forbids them";

/// Setting that lets programs listen on all ports, as in a container.
const LOW_PORTS: (&str, &str) = ("net.ipv4.ip_unprivileged_port_start", "0");

/// A sandbox's share of what the kernel allots to the user, and so to all sandboxes together.
const SHARES_OF_JOB: [(&str, &str); 2] = [
    ("user.max_inotify_instances", "2"),
    ("user.max_inotify_watches", "4096"),
];
const SHARES_OF_SESSION: [(&str, &str); 2] = [
    ("user.max_inotify_instances", "8"),
    ("user.max_inotify_watches", "65536"),
];

/// Runs a function as the first process of new namespaces, with the sandbox's file system as its root.
/// It gets all capabilities there. This process must have one thread.
pub(super) fn run(
    layout: &Layout,
    supervise: impl FnOnce() -> io::Result<ExitCode>,
) -> io::Result<ExitCode> {
    rustix::process::setsid()?;
    rustix::process::umask(Mode::from_raw_mode(0o022));
    let is_root = rustix::process::geteuid().is_root();
    if is_root {
        rustix::thread::set_thread_groups(&[]).map_err(failed("root cannot leave its groups"))?;
    }

    let (mut socket, supervisors_socket) = UnixStream::pair()?;
    // SAFETY: without a new stack, the call is a fork. This process has one thread.
    let forked = unsafe { libc::syscall(libc::SYS_clone, NAMESPACES | libc::SIGCHLD, 0, 0, 0, 0) };
    if forked < 0 {
        let error = io::Error::last_os_error();
        let remedy = match Errno::from_io_error(&error) {
            Some(Errno::NOSPC) => RAISE_LIMITS,
            _ => ALLOW_NAMESPACES,
        };
        let cause = format!("{error}; {remedy}");
        return Err(failed("namespaces cannot be created")(cause));
    }
    let Some(supervisor) = Pid::from_raw(forked as i32) else {
        drop(socket);
        let ended = enter(layout, supervisors_socket).and_then(|()| supervise());
        let has_succeeded = ended.map_err(|error| eprintln!("{error}")) == Ok(ExitCode::SUCCESS);
        std::process::exit(i32::from(!has_succeeded));
    };
    drop(supervisors_socket);

    map_user(supervisor, is_root)
        .map_err(|error| format!("{error}; {ALLOW_NAMESPACES}"))
        .map_err(failed("no user can be mapped into namespaces"))?;
    socket.write_all(b"!")?;
    super::start::release_streams()?;
    let ended = rustix::io::retry_on_intr(|| {
        rustix::process::waitpid(Some(supervisor), WaitOptions::empty())
    })?;
    Ok(match ended.and_then(|(_, status)| status.exit_status()) {
        Some(0) => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    })
}

fn map_user(supervisor: Pid, is_root: bool) -> io::Result<()> {
    let write = |name, text| fs::write(format!("/proc/{}/{name}", supervisor.as_raw_pid()), text);
    let map = |own| match is_root {
        // Root is needed for the mounts, because only it may enter its home directory.
        true => format!("0 0 1\n{USER} {NOBODY} 1"),
        false => format!("{USER} {own} 1"),
    };
    write("setgroups", "deny".to_owned())?;
    write("uid_map", map(rustix::process::geteuid().as_raw()))?;
    write("gid_map", map(rustix::process::getegid().as_raw()))
}

/// Sets the namespaces up, and takes the programs' user.
fn enter(layout: &Layout, mut socket: UnixStream) -> io::Result<()> {
    if socket.read(&mut [0])? == 0 {
        // The parent prints why.
        std::process::exit(1);
    }

    root::enter(layout).map_err(failed("the sandbox's file system cannot be mounted"))?;
    hide_arguments().map_err(failed("the supervisor cannot hide its arguments"))?;
    let shares = if layout.is_session {
        SHARES_OF_SESSION
    } else {
        SHARES_OF_JOB
    };
    for (name, value) in SOCKET_SETTINGS.into_iter().chain([LOW_PORTS]).chain(shares) {
        let path = format!("/proc/sys/{}", name.replace('.', "/"));
        fs::write(&path, value).map_err(failed(&path))?;
    }
    raise_loopback().map_err(failed("the sandbox's loopback cannot be raised"))?;
    // SAFETY: the call reads as many bytes as the name has.
    checked(unsafe { libc::sethostname(HOST_NAME.as_ptr().cast(), HOST_NAME.len()) })?;

    let uid = Uid::from_raw(USER);
    let gid = Gid::from_raw(USER);
    rustix::thread::set_keep_capabilities(true)?;
    rustix::thread::set_thread_res_gid(gid, gid, gid)?;
    rustix::thread::set_thread_res_uid(uid, uid, uid)?;

    // A change of the user resets both. Without the first, the warden could not be traced.
    rustix::process::set_dumpable_behavior(DumpableBehavior::Dumpable)?;
    rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
    // This fails if the parent has ended before.
    socket.write_all(b"!")
}

/// Overwrites this process's command line. `pgrep -f` would find the names of all toolchains in it.
fn hide_arguments() -> io::Result<()> {
    const NAME: &[u8] = b"quorun-supervisor";
    /// Index of the address of the arguments, among the fields that follow the process's name.
    const START: usize = 45;

    let stat = fs::read_to_string("/proc/self/stat")?;
    let fields = stat.rsplit(") ").next().unwrap_or_default().split(' ');
    let addresses = Vec::from_iter(fields.skip(START).take(2).flat_map(str::parse::<u64>));
    let [start, end] = addresses[..] else {
        return Err(io::ErrorKind::InvalidData.into());
    };

    // If the last byte is not NUL, the kernel shows the line up to the first one that is.
    let mut line = NAME.to_vec();
    line.resize((end - start) as usize - 1, 0);
    line.push(b' ');
    let memory = fs::File::options().write(true).open("/proc/self/mem")?;
    memory.write_all_at(&line, start)
}

fn raise_loopback() -> io::Result<()> {
    let socket = rustix::net::socket(AddressFamily::INET, SocketType::DGRAM, None)?;
    // SAFETY: the structure consists of integers, and is the one that this request reads.
    checked(unsafe {
        let mut request: libc::ifreq = std::mem::zeroed();
        request.ifr_name[..2].copy_from_slice(&b"lo".map(|letter| letter as libc::c_char));
        request.ifr_ifru.ifru_flags = libc::IFF_UP as libc::c_short;
        libc::ioctl(
            socket.as_raw_fd(),
            libc::SIOCSIFFLAGS as _,
            &raw const request,
        )
    })
}

/// Turns the result of a system call into its error.
fn checked(result: impl Into<i64>) -> io::Result<()> {
    match result.into() {
        ..0 => Err(io::Error::last_os_error()),
        _ => Ok(()),
    }
}

/// Returns a function that puts a description before an error.
fn failed<E: std::fmt::Display>(what: impl std::fmt::Display) -> impl FnOnce(E) -> io::Error {
    move |error| io::Error::other(format!("{what}: {error}"))
}
