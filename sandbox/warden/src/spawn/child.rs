//! Code that runs in the child, between fork and exec. It makes only system calls and does not
//! allocate.

use std::io;
use std::os::fd::RawFd;
use std::sync::LazyLock;

use quorun_warden::protocol::Limits;
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use rustix::process::{DumpableBehavior, Pid, Resource, Rlimit, Signal};
use rustix::thread::{CapabilitySet, CapabilitySets};

use super::{ExecArguments, ExtraDescriptor, User};
use crate::confinement::Confinement;
use crate::filter::native::Restriction;
use crate::gvisor;

/// Stages between fork and exec that can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Stage {
    Session,
    Redirect,
    Parent,
    OomScore,
    Limits,
    User,
    Directory,
    Privileges,
    Descriptors,
    Execute,
}

const STAGES: [Stage; 10] = [
    Stage::Session,
    Stage::Redirect,
    Stage::Parent,
    Stage::OomScore,
    Stage::Limits,
    Stage::User,
    Stage::Directory,
    Stage::Privileges,
    Stage::Descriptors,
    Stage::Execute,
];

/// Length of a failure message in bytes: a stage (one byte) and an errno.
pub(super) const FAILURE_LENGTH: usize = 5;

pub(super) fn parse_failure(message: &[u8]) -> Option<(Stage, i32)> {
    let (stage, errno) = message.split_first()?;
    let stage = STAGES.iter().find(|s| **s as u8 == *stage)?;
    Some((*stage, i32::from_ne_bytes(errno.try_into().ok()?)))
}

/// Returns the kernel's CPU limit, in seconds, for a limit of the warden. It is only a backstop, at
/// over twice the limit: the kernel applies it to each process separately, and counts in ticks. On
/// a busy host these can run well ahead of the time that was really used.
fn cpu_backstop(cpu_us: u64) -> u64 {
    2 * cpu_us.div_ceil(1_000_000) + reused_cpu_us().div_ceil(1_000_000)
}

/// Returns the CPU time after which a process serves no further case of a series, in microseconds. The
/// kernel's limit is for its whole life. In gVisor, the mere start of a runtime can take seconds.
pub(crate) fn reused_cpu_us() -> u64 {
    if gvisor::is_kernel() {
        4_900_000
    } else {
        900_000
    }
}

/// Soft and hard limit on open files with which Linux starts.
const USUAL_FILES: u64 = 1024;
const MOST_FILES: u64 = 4096;

pub(crate) type Rlimits = [Option<(Resource, Rlimit)>; 6];

/// Returns the limits that the kernel enforces for each process. `own_user` is `true` if the job's
/// user has no other processes. Only then is the kernel's count of its processes the job's.
pub(crate) fn rlimits(limits: &Limits, own_user: bool) -> Rlimits {
    let both = |value: u64| Rlimit {
        current: Some(value),
        maximum: Some(value),
    };
    // Programs raise these. The warden limits their time anyway, and the memory their stack.
    let soft = |value: u64| Rlimit {
        current: Some(value),
        maximum: None,
    };
    let open_files = match limits.open_files {
        USUAL_FILES => Rlimit {
            maximum: Some(MOST_FILES),
            ..soft(USUAL_FILES)
        },
        // Some runtimes raise the soft limit by themselves, so a chosen one would have no effect.
        chosen => both(chosen),
    };
    // gVisor goes on counting the first process as one of root.
    let processes = limits.processes.saturating_sub(gvisor::is_kernel().into());
    [
        Some((Resource::Cpu, soft(cpu_backstop(limits.cpu_us)))),
        Some((Resource::Fsize, both(limits.file_bytes))),
        Some((Resource::Nofile, open_files)),
        // A core file cannot be this small. Where a host pipes core dumps to a program, a limit of
        // 1 disables them, but 0 does not.
        Some((Resource::Core, both(1))),
        Some((Resource::Stack, soft(limits.stack_bytes))),
        own_user.then(|| (Resource::Nproc, both(processes.into()))),
        // Do not set RLIMIT_AS: node and java reserve far more address space than they use.
    ]
}

/// Everything that the child needs, prepared so that it does not have to allocate.
pub(super) struct ChildSetup<'a> {
    pub(super) exec: &'a ExecArguments,
    pub(super) redirect: [RawFd; 3],
    /// `true` if `redirect` is a terminal, which becomes the controlling terminal of the program's
    /// session.
    pub(super) terminal: bool,
    pub(super) error_pipe: RawFd,
    pub(super) extra: &'a [ExtraDescriptor],
    pub(super) user: Option<User>,
    pub(super) contained: bool,
    pub(super) confinement: Option<&'a Confinement>,
    pub(super) restriction: Option<&'a Restriction>,
    pub(super) ignored_signals: &'a [libc::c_int],
    pub(super) parent: Pid,
    pub(super) limits: Rlimits,
}

impl ChildSetup<'_> {
    /// Runs in the child: becomes the program, or reports why it cannot.
    pub(super) fn execute(&self) -> ! {
        let (stage, error) = match self.prepare() {
            Ok(()) => (Stage::Execute, self.exec()),
            Err(failure) => failure,
        };
        let mut message = [0; FAILURE_LENGTH];
        message[0] = stage as u8;
        message[1..].copy_from_slice(&error.raw_os_error().to_ne_bytes());
        // SAFETY: `error_pipe` is open in the child until exec; _exit does not run the parent's
        // exit handlers.
        unsafe {
            libc::write(self.error_pipe, message.as_ptr().cast(), message.len());
            libc::_exit(127)
        }
    }

    fn prepare(&self) -> Result<(), (Stage, Errno)> {
        let at = |stage| move |error| (stage, error);
        // Create a new session, and so a new process group without a controlling terminal.
        rustix::process::setsid().map_err(at(Stage::Session))?;
        for (target, source) in (0..).zip(self.redirect) {
            // SAFETY: `source` is an open descriptor of the warden. It is above 2, because the
            // warden has 0, 1 and 2 open.
            if unsafe { libc::dup2(source, target) } < 0 {
                return Err((Stage::Redirect, last_errno()));
            }
        }
        if self.terminal {
            rustix::process::ioctl_tiocsctty(rustix::stdio::stdin())
                .map_err(at(Stage::Redirect))?;
        }
        rustix::process::umask(Mode::from_raw_mode(0o022));
        reset_signals(self.ignored_signals);
        // Make the kernel kill the job's processes before the warden when memory runs out. The
        // child must be dumpable for this: files in /proc of a process that is not dumpable, such
        // as the warden, belong to root.
        let _ = rustix::process::set_dumpable_behavior(DumpableBehavior::Dumpable);
        if let Err(error) = write_oom_score()
            && self.contained
        {
            return Err((Stage::OomScore, error));
        }
        for (resource, limit) in self.limits.iter().flatten() {
            set_limit(*resource, *limit).map_err(at(Stage::Limits))?;
        }
        if let Some(user) = self.user {
            change_user(user, self.confinement).map_err(at(Stage::User))?;
        }
        // Set this after the change of user, which would clear it. In a container the end of PID 1
        // ends every process anyway.
        rustix::process::set_parent_process_death_signal(Some(Signal::KILL))
            .map_err(at(Stage::Parent))?;
        if rustix::process::getppid() != Some(self.parent) {
            return Err((Stage::Parent, Errno::SRCH));
        }
        rustix::process::chdir(self.exec.work.as_c_str()).map_err(at(Stage::Directory))?;
        rustix::thread::set_no_new_privs(true).map_err(at(Stage::Privileges))?;
        if let Some(restriction) = self.restriction {
            restriction.enter().map_err(at(Stage::Privileges))?;
        }
        close_descriptors().map_err(at(Stage::Descriptors))?;
        for extra in self.extra {
            // SAFETY: a descriptor with the target's number is a copy of one of the warden's, which
            // the program must not have anyway. `error_pipe` and the sources have higher numbers.
            if unsafe { libc::dup2(extra.source, extra.target) } < 0 {
                return Err((Stage::Descriptors, last_errno()));
            }
        }
        Ok(())
    }

    /// Executes the first candidate that exists. Returns only if none can be executed.
    fn exec(&self) -> Errno {
        let mut result = Errno::NOENT;
        for candidate in &self.exec.candidates {
            // SAFETY: the strings and the null-terminated arrays of pointers belong to `exec`, and
            // nothing changes them.
            unsafe {
                libc::execve(
                    candidate.as_ptr(),
                    self.exec.arguments.pointers.as_ptr(),
                    self.exec.environment.pointers.as_ptr(),
                );
            }
            match last_errno() {
                Errno::NOENT | Errno::NOTDIR => {}
                Errno::ACCESS => result = Errno::ACCESS,
                // gVisor says this of an argument.
                Errno::NAMETOOLONG if gvisor::is_kernel() => return Errno::TOOBIG,
                error => return error,
            }
        }
        result
    }
}

fn change_user(user: User, confinement: Option<&Confinement>) -> Result<(), Errno> {
    let is_template = user == confinement.map_or(User::TEMPLATE, |own| own.template_user);
    if is_template && let Some(confinement) = confinement {
        seccompiler::apply_filter(&confinement.template_filter).map_err(|_| last_errno())?;
    }

    let (uid, gid) = (user.uid(), user.gid());
    rustix::thread::set_thread_groups(&[])?;
    if is_template {
        rustix::thread::set_keep_capabilities(true)?;
    }
    rustix::thread::set_thread_res_gid(gid, gid, gid)?;
    rustix::thread::set_thread_res_uid(uid, uid, uid)?;
    if is_template {
        let kept = CapabilitySet::SETUID | CapabilitySet::SETGID;
        let sets = CapabilitySets {
            effective: kept,
            permitted: kept,
            inheritable: kept,
        };
        rustix::thread::set_capabilities(None, sets)?;
        for capability in kept.iter() {
            // The kernel keeps the capabilities of this set when the program is executed.
            rustix::thread::configure_capability_in_ambient_set(capability, true)?;
        }
    }
    Ok(())
}

fn last_errno() -> Errno {
    Errno::from_io_error(&io::Error::last_os_error()).unwrap_or(Errno::IO)
}

/// Signals that the warden ignores. Exec resets every other disposition by itself.
pub(super) static IGNORED_SIGNALS: LazyLock<Vec<libc::c_int>> = LazyLock::new(|| {
    // SAFETY: an all-zero sigaction is a valid value, and the call only fills it.
    let is_ignored = |signal: &libc::c_int| unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(*signal, std::ptr::null(), &raw mut action);
        action.sa_sigaction == libc::SIG_IGN
    };
    (1..=libc::SIGRTMAX()).filter(is_ignored).collect()
});

/// Restores the default signal dispositions and unblocks all signals.
fn reset_signals(ignored: &[libc::c_int]) {
    for &signal in ignored {
        // SAFETY: the default disposition is valid for every signal.
        unsafe {
            libc::signal(signal, libc::SIG_DFL);
        }
    }
    // SAFETY: sigemptyset initializes the set before it is used as a mask.
    unsafe {
        let mut none: libc::sigset_t = std::mem::zeroed();
        libc::sigemptyset(&raw mut none);
        libc::sigprocmask(libc::SIG_SETMASK, &raw const none, std::ptr::null_mut());
    }
}

fn write_oom_score() -> Result<(), Errno> {
    let file = rustix::fs::open(
        c"/proc/self/oom_score_adj",
        OFlags::WRONLY | OFlags::CLOEXEC,
        Mode::empty(),
    )?;
    rustix::io::write(&file, b"1000").map(drop)
}

/// Sets a resource limit, capped at the maximum that is already in force.
fn set_limit(resource: Resource, wanted: Rlimit) -> Result<(), Errno> {
    let ceiling = rustix::process::getrlimit(resource).maximum;
    let clamp = |value: Option<u64>| match (value, ceiling) {
        (Some(value), Some(ceiling)) => Some(value.min(ceiling)),
        (value, None) => value,
        (None, ceiling) => ceiling,
    };
    let limit = Rlimit {
        current: clamp(wanted.current),
        maximum: clamp(wanted.maximum),
    };
    rustix::process::setrlimit(resource, limit)
}

/// Marks all descriptors above 2 as close-on-exec. The warden creates its own descriptors that way.
/// This call covers those that it inherited.
fn close_descriptors() -> Result<(), Errno> {
    // SAFETY: marks descriptors but closes none, and nothing here depends on their being inherited.
    let result = unsafe {
        libc::syscall(
            libc::SYS_close_range,
            3_u32,
            u32::MAX,
            libc::CLOSE_RANGE_CLOEXEC,
        )
    };
    match result {
        0 => Ok(()),
        // Kernels before 5.11, and seccomp profiles of that time, do not support the call.
        _ if matches!(last_errno(), Errno::NOSYS | Errno::INVAL | Errno::PERM) => {
            for fd in 3..1024 {
                // SAFETY: sets a flag on a descriptor, or fails because it is not open.
                unsafe {
                    libc::fcntl(fd, libc::F_SETFD, libc::FD_CLOEXEC);
                }
            }
            Ok(())
        }
        _ => Err(last_errno()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn child_failure_is_parsed() {
        for stage in STAGES {
            let mut message = vec![stage as u8];
            message.extend(7_i32.to_ne_bytes());
            assert_eq!(parse_failure(&message), Some((stage, 7)));
        }
        assert_eq!(parse_failure(&[]), None);
        assert_eq!(parse_failure(&[200, 0, 0, 0, 0]), None);
    }
}
