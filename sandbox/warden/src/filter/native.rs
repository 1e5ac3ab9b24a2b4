//! System call filters of a native sandbox. No engine's profile precedes them. Programs have the
//! warden's user, and without namespaces also the host's network and process IDs.
//!
//! The warden gets all refusals once. Each program adds the calls that stop for the supervisor.

use std::io;
use std::os::fd::{OwnedFd, RawFd};

use libc::{c_int, c_long};
use rustix::io::Errno;
use rustix::thread::{CapabilitySet, CapabilitySets};
use seccompiler::SeccompCmpOp::{Eq, MaskedEq, Ne};
use seccompiler::{BpfProgram, Error, SeccompAction, SeccompCmpOp, SeccompRule};

use super::allowed::{LAST_ESTABLISHED, Profile};
use super::{
    CONTAINER_SOCKETS, Filter, JOB_SOCKETS, Rules, SOCKET_TYPE, always, argument, errno, listen,
    load, program, rule,
};
use crate::supervision;

/// Last argument of an `openat` that goes to the listener. The kernel ignores that argument.
pub(crate) const FOR_BROKER: u32 = 0x5155_4f52;

/// Place of a path among the arguments of a call.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PathArgument {
    /// A relative path begins at the working directory.
    Plain(usize),
    /// It begins at the descriptor in the argument before.
    At(usize),
}

/// Kind of a call that stops for the supervisor.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Traced {
    /// It opens a path. The flags follow that argument.
    Open(PathArgument),
    /// It uses a path in a way that Landlock checks, or that is harmless.
    Path(PathArgument),
    /// It asks for the rights to a path. The mode follows that argument.
    Access(PathArgument),
    /// It gives a file another name, or a further one.
    Rename([PathArgument; 2]),
    Link([PathArgument; 2]),
    /// It makes a symbolic link at this path.
    Symlink(PathArgument),
    Execute,
    WorkingDirectory,
    /// It changes a file in a way that Landlock does not check, or not in all versions.
    Metadata,
    /// It acts on the process in this argument.
    Process(usize),
    /// It names the receiver of a descriptor's signals, or resizes a pipe.
    Control,
    /// It reads or sets a resource limit.
    Limit,
    Kill,
    Fork,
    /// It makes a socket with which a program could reach the host.
    Socket,
    /// It watches directories, which would tell the names of files in any directory.
    Watch,
    /// It uses extended attributes. Only the warden may.
    Attribute,
}

impl Traced {
    /// Returns whether such a call also stops in a sandbox with namespaces.
    const fn stops_in_namespaces(self, landlock: u64) -> bool {
        match self {
            Self::Open(_) | Self::Path(_) | Self::Access(_) | Self::Symlink(_) => false,
            Self::Execute | Self::WorkingDirectory | Self::Watch => false,
            Self::Rename(_) | Self::Link(_) => landlock == 1,
            _ => true,
        }
    }
}

/// Returns the kind of a call that stops for the supervisor.
#[rustfmt::skip]
#[allow(non_upper_case_globals, reason = "the names are those of the C library")]
pub(crate) const fn traced(number: c_long) -> Option<Traced> {
    use libc::*;
    use PathArgument::{At, Plain};

    Some(match number {
        SYS_openat => Traced::Open(At(1)),
        SYS_execve => Traced::Execute,
        SYS_chdir | SYS_statfs => Traced::Path(Plain(0)),
        SYS_newfstatat | SYS_statx | SYS_readlinkat | SYS_mkdirat
        | SYS_mknodat | SYS_unlinkat | SYS_execveat => Traced::Path(At(1)),
        SYS_faccessat | SYS_faccessat2 => Traced::Access(At(1)),
        RENAMEAT | SYS_renameat2 => Traced::Rename([At(1), At(3)]),
        SYS_linkat => Traced::Link([At(1), At(3)]),
        SYS_symlinkat => Traced::Symlink(At(2)),
        SYS_getcwd => Traced::WorkingDirectory,
        SYS_fchmod | SYS_fchmodat | SYS_fchown | SYS_fchownat | SYS_utimensat | SYS_truncate => Traced::Metadata,

        SYS_tkill | SYS_tgkill | SYS_rt_sigqueueinfo | SYS_rt_tgsigqueueinfo
        | SYS_sched_setaffinity | SYS_sched_setscheduler | SYS_sched_setparam | SYS_sched_setattr => Traced::Process(0),
        SYS_setpriority | SYS_ioprio_set => Traced::Process(1),
        SYS_fcntl => Traced::Control,
        SYS_prlimit64 | SETRLIMIT => Traced::Limit,
        SYS_kill => Traced::Kill,
        SYS_clone => Traced::Fork,

        SYS_setxattr | SYS_lsetxattr | SYS_fsetxattr | SYS_removexattr | SYS_lremovexattr | SYS_fremovexattr
        | SYS_getxattr | SYS_lgetxattr | SYS_listxattr | SYS_llistxattr => Traced::Attribute,
        SYS_socket | SYS_socketpair => Traced::Socket,
        SYS_inotify_init1 => Traced::Watch,

        #[cfg(target_arch = "x86_64")]
        older => match older {
            SYS_open => Traced::Open(Plain(0)),
            SYS_creat | SYS_stat | SYS_lstat | SYS_readlink | SYS_mkdir | SYS_mknod
            | SYS_rmdir | SYS_unlink => Traced::Path(Plain(0)),
            SYS_access => Traced::Access(Plain(0)),
            SYS_rename => Traced::Rename([Plain(0), Plain(1)]),
            SYS_link => Traced::Link([Plain(0), Plain(1)]),
            SYS_symlink => Traced::Symlink(Plain(1)),
            SYS_chmod | SYS_chown | SYS_lchown | SYS_utime | SYS_utimes | SYS_futimesat => Traced::Metadata,
            SYS_fork | SYS_vfork => Traced::Fork,
            SYS_inotify_init => Traced::Watch,
            _ => return None,
        },
        #[cfg(not(target_arch = "x86_64"))]
        _ => return None,
    })
}

/// Numbers that the crate `libc` lacks for arm64.
const SETRLIMIT: c_long = linux_raw_sys::general::__NR_setrlimit as c_long;
const RENAMEAT: c_long = linux_raw_sys::general::__NR_renameat as c_long;

/// The steps with which a process of a native sandbox becomes a program.
#[derive(Debug)]
pub(crate) struct Restriction {
    ruleset: RawFd,
    filter: BpfProgram,
}

impl Restriction {
    /// Lowers the priority of programs, so that they cannot keep the supervisor from measuring them.
    const NICE: i32 = 10;

    /// Returns `None` if the sandbox is not native.
    pub(crate) fn of_sandbox() -> io::Result<Option<Self>> {
        let Some(ruleset) = supervision::ruleset() else {
            return Ok(None);
        };
        let filter = stopping().map_err(io::Error::other)?;
        Ok(Some(Self { ruleset, filter }))
    }

    /// Restricts this process for good. It must have one thread, and lead its own session. Does not
    /// allocate.
    pub(crate) fn enter(&self) -> Result<(), Errno> {
        rustix::process::nice(Self::NICE)?;
        let none = CapabilitySet::empty();
        let sets = CapabilitySets {
            effective: none,
            permitted: none,
            inheritable: none,
        };
        rustix::thread::set_capabilities(None, sets)?;
        enter_ruleset(self.ruleset)?;
        // SAFETY: nothing owns this inherited descriptor. With it, a program could add rules.
        unsafe { libc::close(self.ruleset) };
        load(&self.filter, 0)
            .map(drop)
            .map_err(|error| errno_of(&error))
    }
}

/// Subjects this thread to Landlock rules.
pub(crate) fn enter_ruleset(ruleset: RawFd) -> Result<(), Errno> {
    // SAFETY: the call takes only numbers.
    match unsafe { libc::syscall(libc::SYS_landlock_restrict_self, ruleset, 0) } {
        0 => Ok(()),
        _ => Err(errno_of(&io::Error::last_os_error())),
    }
}

pub(crate) fn errno_of(error: &io::Error) -> Errno {
    Errno::from_io_error(error).unwrap_or(Errno::IO)
}

/// Builds the filters of the warden, which its programs inherit.
pub(crate) fn of_warden(has_namespaces: bool, is_session: bool) -> Result<Filter, Error> {
    let of_prctl = |option| {
        Ok::<_, Error>(Rules::from([(
            libc::SYS_prctl,
            vec![when(&[(0, Eq, option)])?],
        )]))
    };

    let mut stopping = of_prctl(supervision::OPTION)?;
    stopping.insert(libc::SYS_clone, Vec::new());

    let mut sockets = JOB_SOCKETS.to_vec();
    if has_namespaces && is_session {
        sockets.extend(CONTAINER_SOCKETS);
    }
    let mut filter = Filter::with_fixed_buffers(Profile::Native, &sockets)?;
    filter
        .programs
        .extend(Filter::without_reserving()?.programs);
    filter.programs.extend([
        program(forbidden()?, errno(Errno::PERM))?,
        program(other_ioctls(has_namespaces)?, errno(Errno::NOTTY))?,
        // The supervisor could not measure a process that is not dumpable.
        program(of_prctl(libc::PR_SET_DUMPABLE)?, SeccompAction::Errno(0))?,
        program(stopping, SeccompAction::Trace(0))?,
    ]);
    Ok(filter)
}

/// Makes the broker's calls of this thread and its descendants wait on the returned descriptor.
pub(crate) fn listen_for_broker(has_namespaces: bool) -> io::Result<OwnedFd> {
    if has_namespaces {
        return listen(always(&[libc::SYS_connect]));
    }
    let marked = when(&[(5, Eq, FOR_BROKER.cast_signed())]).map_err(io::Error::other)?;
    let mut rules = always(&[libc::SYS_bind, libc::SYS_connect]);
    rules.insert(libc::SYS_openat, vec![marked]);
    listen(rules)
}

/// Builds the filter with which the calls of [`traced`] stop, unless their arguments show that there
/// is no need.
fn stopping() -> Result<BpfProgram, Error> {
    let has_namespaces = supervision::has_namespaces();
    let landlock = supervision::landlock().unwrap_or(1);
    let stops = |kind: Traced| !has_namespaces || kind.stops_in_namespaces(landlock);

    let mut rules = always(&Vec::from_iter(0..=LAST_ESTABLISHED.into()));
    rules.extend(other_sockets(has_namespaces)?);
    rules.extend([
        (
            libc::SYS_newfstatat,
            vec![when(&[flags(3, libc::AT_EMPTY_PATH, 0)])?],
        ),
        (
            libc::SYS_statx,
            vec![when(&[flags(2, libc::AT_EMPTY_PATH, 0)])?],
        ),
        (
            libc::SYS_prlimit64,
            vec![
                when(&[(0, Ne, 0)])?,
                when(&[(1, Eq, libc::RLIMIT_CORE as c_int)])?,
            ],
        ),
        (
            libc::SYS_fcntl,
            vec![
                when(&[(1, Eq, libc::F_SETOWN)])?,
                when(&[(1, Eq, libc::F_SETPIPE_SZ)])?,
            ],
        ),
    ]);
    rules.retain(|number, _| traced(*number).is_some_and(stops));
    program(rules, SeccompAction::Trace(0))
}

/// Returns rules that match the ways around Landlock and the supervisor.
fn forbidden() -> Result<Rules, Error> {
    const F_SETOWN_EX: c_int = 15;
    const F_SET_RW_HINT: c_int = 1036;
    const IOPRIO_WHO_PROCESS: c_int = 1;
    let with_flag = |index, flag| when(&[flags(index, flag, flag)]);

    // Before its third version, Landlock lets a file be emptied that is opened for reading. No version
    // checks one that is opened for neither reading nor writing.
    let unchecked_opens = |index| {
        Ok::<_, Error>(vec![
            when(&[flags(index, libc::O_ACCMODE | libc::O_TRUNC, libc::O_TRUNC)])?,
            with_flag(index, libc::O_ACCMODE)?,
        ])
    };
    // The supervisor looks at one table of descriptors for each process.
    let own_table = flags(
        0,
        libc::CLONE_THREAD | libc::CLONE_FILES,
        libc::CLONE_THREAD,
    );
    // These name another process behind a pointer, or affect others who use a file.
    let controls =
        [F_SETOWN_EX, libc::F_SETLEASE, F_SET_RW_HINT].map(|command| when(&[(1, Eq, command)]));

    Ok(Rules::from([
        #[cfg(target_arch = "x86_64")]
        (libc::SYS_open, unchecked_opens(1)?),
        (libc::SYS_openat, unchecked_opens(2)?),
        (
            libc::SYS_clone,
            vec![with_flag(0, libc::CLONE_UNTRACED)?, when(&[own_table])?],
        ),
        (
            libc::SYS_close_range,
            vec![with_flag(2, libc::CLOSE_RANGE_UNSHARE.cast_signed())?],
        ),
        (
            libc::SYS_fcntl,
            controls.into_iter().collect::<Result<_, _>>()?,
        ),
        // A listener is asked before the tracer, and can let a call pass.
        (
            libc::SYS_seccomp,
            vec![with_flag(
                1,
                libc::SECCOMP_FILTER_FLAG_NEW_LISTENER as c_int,
            )?],
        ),
        // The other forms reach all processes of the user.
        (
            libc::SYS_setpriority,
            vec![when(&[(0, Ne, libc::PRIO_PROCESS as c_int)])?],
        ),
        (
            libc::SYS_ioprio_set,
            vec![when(&[(0, Ne, IOPRIO_WHO_PROCESS)])?],
        ),
    ]))
}

/// Returns rules that match the sockets that could reach the host past the broker. A local
/// datagram can name any receiver.
fn other_sockets(has_namespaces: bool) -> Result<Rules, Error> {
    let of_kind = |kind| when(&[(0, Eq, libc::AF_UNIX), flags(1, SOCKET_TYPE as c_int, kind)]);
    let pairs = vec![of_kind(libc::SOCK_DGRAM)?, of_kind(libc::SOCK_RAW)?];
    let mut singles = pairs.clone();
    if !has_namespaces {
        singles.extend([
            of_kind(libc::SOCK_SEQPACKET)?,
            when(&[(0, Eq, libc::AF_INET)])?,
        ]);
    }
    Ok(Rules::from([
        (libc::SYS_socket, singles),
        (libc::SYS_socketpair, pairs),
    ]))
}

/// Requests with which programs ask about a socket and the network's interfaces. The first is `SIOCATMARK`.
#[rustfmt::skip]
const SOCKET_QUERIES: [libc::c_ulong; 11] = [
    0x8905, libc::SIOCGIFNAME, libc::SIOCGIFCONF, libc::SIOCGIFFLAGS, libc::SIOCGIFADDR, libc::SIOCGIFDSTADDR,
    libc::SIOCGIFBRDADDR, libc::SIOCGIFNETMASK, libc::SIOCGIFMTU, libc::SIOCGIFHWADDR, libc::SIOCGIFINDEX,
];

/// Returns rules that match all requests but the harmless ones of terminals, descriptors, and a
/// network of the sandbox's own. Those of file systems can change a file that is open only for reading.
fn other_ioctls(has_namespaces: bool) -> Result<Rules, Error> {
    const GROUP: u64 = 0xff00;
    const OF_TERMINALS: u64 = 0x5400;
    const OF_SOCKETS: u64 = 0x8900;
    let second_group = if has_namespaces {
        OF_SOCKETS
    } else {
        OF_TERMINALS
    };

    // Conditions cannot negate a mask, so there is a rule for each two bits in which a request can
    // differ from the two groups.
    let bits = || (0..16).map(|bit| 1 << bit).filter(|bit| GROUP & bit != 0);
    let differs = |group: u64, bit| argument(1, MaskedEq(bit), !group & bit);
    let mut rules = Vec::new();
    for (one, other) in bits().flat_map(|one| bits().map(move |other| (one, other))) {
        rules.push(rule(vec![
            differs(OF_TERMINALS, one)?,
            differs(second_group, other)?,
        ])?);
    }
    // Others of that group name the receiver of signals, or load modules of the kernel.
    let mut other_than_queries = vec![flags(1, GROUP as c_int, OF_SOCKETS as c_int)];
    other_than_queries.extend(SOCKET_QUERIES.map(|query| (1, Ne, query as c_int)));
    rules.push(when(&other_than_queries)?);
    for request in [libc::TIOCSTI, libc::TIOCSETD, libc::TIOCLINUX] {
        rules.push(when(&[(1, Eq, request as c_int)])?);
    }
    Ok(Rules::from([(libc::SYS_ioctl, rules)]))
}

/// Index of an argument, a comparison, and the value to compare it with.
type Condition = (u8, SeccompCmpOp, c_int);

fn flags(index: u8, mask: c_int, value: c_int) -> Condition {
    (index, MaskedEq(mask.cast_unsigned().into()), value)
}

fn when(conditions: &[Condition]) -> Result<SeccompRule, Error> {
    let conditions = conditions.iter().map(|(index, operator, value)| {
        argument(*index, operator.clone(), value.cast_unsigned().into())
    });
    rule(conditions.collect::<Result<_, _>>()?)
}
