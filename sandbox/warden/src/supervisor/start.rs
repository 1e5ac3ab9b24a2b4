//! Start of the supervisor's threads and of its warden.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::thread::Builder;

use quorun_warden::protocol::handover;
use rustix::io::FdFlags;
use rustix::process::{Resource, Rlimit};
use rustix::thread::{CapabilitySet, CapabilitySets};

use super::broker::Broker;
use super::layout::Layout;
use super::tasks::SharedTasks;
use super::tracer::Tracer;
use super::{meter, rules};
use crate::filter::native;

/// Capability with which a warden in namespaces saves and removes the files that programs have closed.
const OF_WARDEN: CapabilitySet = CapabilitySet::DAC_OVERRIDE;
/// Those with which its supervisor resizes the file systems in memory, and reads that warden's memory.
const OF_SUPERVISOR: CapabilitySet = CapabilitySet::SYS_ADMIN.union(CapabilitySet::SYS_PTRACE);

/// Runs a warden with these arguments. Returns when it and all its programs have ended.
pub(super) fn supervise(
    layout: &'static Layout,
    version: i32,
    program: &Path,
    arguments: &[OsString],
) -> io::Result<ExitCode> {
    give_up_rights(layout)?;
    // The meter needs one for each level of directories. This limit also bounds the descriptors that all
    // processes of the user have in flight, so with that of programs they could block the warden.
    let maximum = rustix::process::getrlimit(Resource::Nofile).maximum;
    rustix::process::setrlimit(
        Resource::Nofile,
        Rlimit {
            current: maximum,
            maximum,
        },
    )?;

    if !layout.has_namespaces {
        // Root has lost its way into the directories of other users.
        File::open(&layout.directory).map_err(|error| {
            io::Error::other(format!(
                "{}: {error}. Set TMPDIR to a directory of the node's user",
                layout.directory.display()
            ))
        })?;
        rules::keep_signals_within(version).map_err(io::Error::other)?;
    }
    let ruleset = crate::spawn::high(&rules::of_programs(layout, version)?)?;

    let (mut socket, wardens_socket) = UnixStream::pair()?;
    // SAFETY: this process has one thread, so the child may go on from here.
    let warden = match unsafe { libc::fork() } {
        -1 => return Err(io::Error::last_os_error()),
        0 => {
            drop(socket);
            let mut command = Command::new(program);
            command.args(arguments);
            if let Err(error) = become_warden(wardens_socket, &ruleset, layout, command) {
                eprintln!("{error}");
            }
            std::process::exit(1)
        }
        pid => pid,
    };
    drop(wardens_socket);
    let Ok(listener) = handover::receive(&socket) else {
        // The child has printed why.
        return Ok(ExitCode::FAILURE);
    };

    // The threads use it until the process ends.
    let tasks: &SharedTasks = Box::leak(Box::default());
    let tracer = Tracer::attach(warden, ruleset.as_raw_fd(), version, layout, tasks)?;
    let broker = Broker {
        layout,
        tasks,
        ruleset: ruleset.as_raw_fd(),
        connecting: Box::leak(Box::default()),
    };
    Builder::new().spawn(move || broker.serve(listener))?;
    Builder::new().spawn(|| meter::watch_memory(tasks))?;
    Builder::new().spawn(|| meter::watch_files(tasks, layout))?;

    release_streams()?;
    socket.write_all(b"!")?;
    // The warden counts the sockets of its namespace after each job.
    drop(socket);
    tracer.serve()
}

/// Closes this process's copies of the warden's streams. The node must see their end.
pub(super) fn release_streams() -> io::Result<()> {
    let null = File::options().read(true).write(true).open("/dev/null")?;
    rustix::stdio::dup2_stdin(&null)?;
    Ok(rustix::stdio::dup2_stdout(&null)?)
}

/// Drops what the node has passed on: its terminal, its descriptors, and the rights of root.
fn give_up_rights(layout: &Layout) -> io::Result<()> {
    rustix::process::setsid()?;
    // If the warden is killed, its programs are reaped here.
    rustix::process::set_child_subreaper(Some(rustix::process::getpid()))?;
    // SAFETY: the call marks descriptors, and closes none.
    if unsafe {
        libc::syscall(
            libc::SYS_close_range,
            3,
            u32::MAX,
            libc::CLOSE_RANGE_CLOEXEC,
        )
    } != 0
    {
        return Err(io::Error::last_os_error());
    }

    // With these, a program could take a processor from the meter.
    for resource in [Resource::Rtprio, Resource::Nice] {
        rustix::process::setrlimit(
            resource,
            Rlimit {
                current: Some(0),
                maximum: Some(0),
            },
        )?;
    }
    // Without this flag, root would get all capabilities back with the next program.
    rustix::thread::set_no_new_privs(true)?;
    let none = CapabilitySet::empty();
    let (own, passed_on) = if layout.has_namespaces {
        (OF_SUPERVISOR, OF_WARDEN)
    } else {
        (none, none)
    };
    // The supervisor acts for programs, so it must heed the modes of files as they do.
    let sets = CapabilitySets {
        effective: own,
        permitted: own | passed_on,
        inheritable: passed_on,
    };
    Ok(rustix::thread::set_capabilities(None, sets)?)
}

/// Installs the filters, waits for the tracer, and executes the warden. Returns only if that fails.
fn become_warden(
    mut socket: UnixStream,
    ruleset: &OwnedFd,
    layout: &Layout,
    mut command: Command,
) -> io::Result<()> {
    let listener = native::listen_for_broker(layout.has_namespaces).map_err(|error| {
        io::Error::other(format!(
            "sockets cannot be guarded, because seccomp gives no listener: {error}. Run the node outside \
             of a sandbox that intercepts system calls. In WSL 2, set networkingMode=nat in .wslconfig"
        ))
    })?;
    native::of_warden(layout.has_namespaces, layout.is_session)
        .map_err(io::Error::other)?
        .load()?;
    handover::send(&socket, &listener)?;
    if socket.read(&mut [0])? == 0 {
        // The parent prints why.
        return Ok(());
    }

    rustix::io::fcntl_setfd(ruleset, FdFlags::empty())?;
    if layout.has_namespaces {
        rustix::thread::configure_capability_in_ambient_set(OF_WARDEN, true)?;
    }
    Err(command.exec())
}
