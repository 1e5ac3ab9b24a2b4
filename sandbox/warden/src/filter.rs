//! System call filters for programs, in addition to the engine's own seccomp profile. The first has
//! the list of [`allowed`] calls. The others reject arguments that have been used to escape from a
//! sandbox or from its limits.
//!
//! A rejected call fails with an errno, as on a kernel built without it or for a user without the
//! right. Programs that can do without the call therefore continue. Programs for another
//! architecture than the warden's, such as 32-bit ones on x86-64, are killed, because their calls
//! have other numbers.
//!
//! The warden installs the filter for itself once, at its start, and the programs that it starts
//! inherit it. Otherwise the kernel would have to check and compile the filter again for each job.

mod allowed;
pub(crate) mod native;

use std::collections::BTreeMap;
use std::io;
use std::os::fd::{FromRawFd, OwnedFd};

use rustix::io::Errno;
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter,
    SeccompRule,
};

use self::allowed::{Profile, TRACING};

/// Calls that make a hard link.
#[rustfmt::skip]
pub(crate) const LINKS: &[libc::c_long] = &[
    libc::SYS_linkat,
    #[cfg(target_arch = "x86_64")] libc::SYS_link,
];

/// Flags of clone that create a namespace.
const NEW_NAMESPACES: &[libc::c_int] = &[
    libc::CLONE_NEWNS,
    libc::CLONE_NEWCGROUP,
    libc::CLONE_NEWUTS,
    libc::CLONE_NEWIPC,
    libc::CLONE_NEWUSER,
    libc::CLONE_NEWPID,
    libc::CLONE_NEWNET,
];

/// Protocols of internet sockets. The warden limits what these sockets can hold,
/// because with version 1 of control groups no memory limit does.
const INTERNET: &[libc::c_int] = &[0, libc::IPPROTO_TCP, libc::IPPROTO_UDP];

/// Families and protocols of the sockets that jobs may have.
const JOB_SOCKETS: [(libc::c_int, &[libc::c_int]); 2] = [
    (libc::AF_UNIX, &[0, libc::AF_UNIX]),
    (libc::AF_INET, INTERNET),
];

/// Further sockets of a session's container. The C library asks netlink for its addresses.
const CONTAINER_SOCKETS: [(libc::c_int, &[libc::c_int]); 2] = [
    (libc::AF_INET6, INTERNET),
    (
        libc::AF_NETLINK,
        &[libc::NETLINK_ROUTE, libc::NETLINK_SOCK_DIAG],
    ),
];

/// Bits of a socket's type that are not flags.
const SOCKET_TYPE: u64 = 0xf;

/// Flags for huge pages. These come from a reserve of the whole host, and no memory limit counts
/// them.
const HUGE_MAP: libc::c_int = libc::MAP_HUGETLB;
const HUGE_FILE: libc::c_uint = libc::MFD_HUGETLB;

/// `FS_IOC_RESVSP`, `FS_IOC_RESVSP64` and `FS_IOC_ZERO_RANGE`, the older forms of `fallocate`.
const RESERVING_IOCTLS: [u64; 3] = [0x4030_5828, 0x4030_582a, 0x4030_5839];

/// The compiled filters, ready to be installed.
#[derive(Debug)]
pub(crate) struct Filter {
    programs: Vec<BpfProgram>,
}

impl Filter {
    /// Builds the filters for jobs.
    pub(crate) fn new() -> Result<Self, seccompiler::Error> {
        Self::with_fixed_buffers(Profile::Job, &JOB_SOCKETS)
    }

    fn with_fixed_buffers(
        profile: Profile,
        sockets: &[(libc::c_int, &[libc::c_int])],
    ) -> Result<Self, seccompiler::Error> {
        let mut filter = Self::build(profile, other_sockets(sockets)?)?;
        // These calls do nothing, and succeed.
        let ignored = program(larger_buffers()?, SeccompAction::Errno(0))?;
        filter.programs.push(ignored);
        Ok(filter)
    }

    /// Builds the filters for a session's container, whose programs may be root.
    pub(crate) fn of_container() -> Result<Self, seccompiler::Error> {
        let sockets = other_sockets(&[JOB_SOCKETS, CONTAINER_SOCKETS].concat())?;
        let mut filter = Self::build(Profile::Container, sockets)?;
        // These would reserve space past the warden.
        let by_ioctl = RESERVING_IOCTLS
            .iter()
            .map(|request| rule(vec![argument(1, SeccompCmpOp::Eq, *request)?]));
        let reserving = [(libc::SYS_ioctl, by_ioctl.collect::<Result<_, _>>()?)];
        filter
            .programs
            .push(program(reserving.into(), errno(Errno::OPNOTSUPP))?);
        if crate::gvisor::is_kernel() {
            // Linux discards the signals that would end the first process. gVisor delivers them.
            let to_warden = vec![rule(vec![argument(0, SeccompCmpOp::Eq, 1)?])?];
            let signals = [libc::SYS_kill, libc::SYS_tkill, libc::SYS_tgkill]
                .map(|call| (call, to_warden.clone()));
            filter
                .programs
                .push(program(signals.into(), SeccompAction::Errno(0))?);
        }
        Ok(filter)
    }

    /// Builds the filter that keeps root from taking descriptors and memory away from the warden, which
    /// has these threads.
    pub(crate) fn without_limiting(threads: &[u32]) -> Result<Self, seccompiler::Error> {
        let sets_limit = SeccompCondition::new(2, SeccompCmpArgLen::Qword, SeccompCmpOp::Ne, 0)?;
        let rules = threads.iter().map(|tid| {
            rule(vec![
                argument(0, SeccompCmpOp::Eq, (*tid).into())?,
                sets_limit.clone(),
            ])
        });
        let rules = [(libc::SYS_prlimit64, rules.collect::<Result<_, _>>()?)];
        let programs = vec![program(rules.into(), errno(Errno::PERM))?];
        Ok(Self { programs })
    }

    /// Builds the filter for the programs of a session in gVisor. There, a tracer could change a call after
    /// the filters have seen it.
    pub(crate) fn without_tracing() -> Result<Self, seccompiler::Error> {
        let tracing = always(&TRACING.map(libc::c_long::from));
        let programs = vec![program(tracing, errno(Errno::PERM))?];
        Ok(Self { programs })
    }

    /// Builds the filter of a session whose warden cannot [`intercept`] calls. Reserving space would fill
    /// the host's disk faster than it can notice. The C library writes zeros instead.
    pub(crate) fn without_reserving() -> Result<Self, seccompiler::Error> {
        let rules = [(libc::SYS_fallocate, vec![reserving()?])];
        let programs = vec![program(rules.into(), errno(Errno::OPNOTSUPP))?];
        Ok(Self { programs })
    }

    fn build(profile: Profile, sockets: Vec<SeccompRule>) -> Result<Self, seccompiler::Error> {
        let namespaces = NEW_NAMESPACES
            .iter()
            .map(|flag| {
                let flag = flag.cast_unsigned().into();
                rule(vec![argument(0, SeccompCmpOp::MaskedEq(flag), flag)?])
            })
            .collect::<Result<_, _>>()?;
        let mut forbidden = Rules::from([(libc::SYS_clone, namespaces)]);
        if crate::gvisor::is_kernel() {
            forbidden.extend(unchecked_by_gvisor()?);
        }

        let other_family = argument(0, SeccompCmpOp::Ne, libc::AF_UNIX.cast_unsigned().into())?;
        // It would load further protocols into the kernel, such as TLS.
        let upper_layer = rule(vec![
            argument(
                1,
                SeccompCmpOp::Eq,
                libc::IPPROTO_TCP.cast_unsigned().into(),
            )?,
            argument(2, SeccompCmpOp::Eq, libc::TCP_ULP.cast_unsigned().into())?,
        ])?;
        forbidden.insert(libc::SYS_setsockopt, vec![upper_layer]);
        let sockets = BTreeMap::from([
            (libc::SYS_socket, sockets),
            (libc::SYS_socketpair, vec![rule(vec![other_family])?]),
        ]);
        let huge =
            |index, flag: u64| rule(vec![argument(index, SeccompCmpOp::MaskedEq(flag), flag)?]);
        let huge = BTreeMap::from([
            (
                libc::SYS_mmap,
                vec![huge(3, HUGE_MAP.cast_unsigned().into())?],
            ),
            (libc::SYS_memfd_create, vec![huge(1, HUGE_FILE.into())?]),
        ]);

        let programs = vec![
            profile.program(),
            program(forbidden, errno(Errno::PERM))?,
            program(sockets, errno(Errno::AFNOSUPPORT))?,
            program(huge, errno(Errno::NOMEM))?,
        ];
        Ok(Self { programs })
    }

    /// Installs the filters for this process and all its descendants.
    pub(crate) fn install(&self) -> Result<(), Errno> {
        for program in &self.programs {
            seccompiler::apply_filter(program).map_err(|error| match error {
                seccompiler::Error::Prctl(error) | seccompiler::Error::Seccomp(error) => {
                    Errno::from_io_error(&error).unwrap_or(Errno::IO)
                }
                _ => Errno::INVAL,
            })?;
        }
        Ok(())
    }

    /// Like [`install`](Self::install), but leaves `no_new_privs` as it is.
    pub(crate) fn load(&self) -> io::Result<()> {
        self.programs
            .iter()
            .try_for_each(|program| load(program, 0).map(drop))
    }
}

/// Adds a filter to this thread, and returns the result of the call.
fn load(program: &BpfProgram, flags: libc::c_ulong) -> io::Result<i32> {
    let code = libc::sock_fprog {
        len: program.len() as u16,
        filter: program.as_ptr().cast_mut().cast(),
    };
    let mode = libc::SECCOMP_SET_MODE_FILTER;
    // SAFETY: the call only reads the instructions, and both libraries give them the kernel's layout.
    match unsafe { libc::syscall(libc::SYS_seccomp, mode, flags, &raw const code) } {
        ..0 => Err(io::Error::last_os_error()),
        result => Ok(result as i32),
    }
}

/// Returns a rule that matches the calls of `fallocate` that can take space.
fn reserving() -> Result<SeccompRule, seccompiler::Error> {
    let punches = SeccompCmpOp::MaskedEq(libc::FALLOC_FL_PUNCH_HOLE.cast_unsigned().into());
    rule(vec![argument(1, punches, 0)?])
}

/// Returns rules that match the calls that wait for the warden of a session.
fn intercepted() -> Result<Rules, seccompiler::Error> {
    /// Size of the mask that the C library asks for whenever a thread looks for its stack.
    const STACK_QUERY: u64 = 32;
    let counting = vec![
        rule(vec![argument(0, SeccompCmpOp::Eq, 0)?])?,
        rule(vec![argument(1, SeccompCmpOp::Ne, STACK_QUERY)?])?,
    ];
    let traceme = argument(0, SeccompCmpOp::Eq, libc::PTRACE_TRACEME.into())?;
    let mut rules = always(LINKS);
    rules.extend([
        (libc::SYS_ptrace, vec![rule(vec![traceme])?]),
        (libc::SYS_fallocate, vec![reserving()?]),
        (libc::SYS_sched_getaffinity, counting),
    ]);
    Ok(rules)
}

/// Makes some calls of this thread and its descendants wait for an answer on the returned descriptor.
pub(crate) fn intercept() -> io::Result<OwnedFd> {
    listen(intercepted().map_err(io::Error::other)?)
}

fn listen(rules: Rules) -> io::Result<OwnedFd> {
    // The library lacks this action.
    let mut code = program(rules, SeccompAction::Trace(0)).map_err(io::Error::other)?;
    for instruction in &mut code {
        if instruction.k == libc::SECCOMP_RET_TRACE {
            instruction.k = libc::SECCOMP_RET_USER_NOTIF;
        }
    }

    let flags = libc::SECCOMP_FILTER_FLAG_NEW_LISTENER;
    // From Linux 5.19 on, no signal interrupts a call that the warden has begun to handle.
    let listener = load(&code, flags | libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV)
        .or_else(|_| load(&code, flags))?;
    // SAFETY: with that flag, the result is a new descriptor.
    Ok(unsafe { OwnedFd::from_raw_fd(listener) })
}

type Rules = BTreeMap<i64, Vec<SeccompRule>>;

/// Returns rules that match these calls with any arguments.
fn always(calls: &[libc::c_long]) -> Rules {
    calls.iter().map(|call| (*call, Vec::new())).collect()
}

fn argument(
    index: u8,
    operator: SeccompCmpOp,
    value: u64,
) -> Result<SeccompCondition, seccompiler::Error> {
    // The kernel treats these arguments as ints, so the upper half must be ignored.
    Ok(SeccompCondition::new(
        index,
        SeccompCmpArgLen::Dword,
        operator,
        value,
    )?)
}

fn rule(conditions: Vec<SeccompCondition>) -> Result<SeccompRule, seccompiler::Error> {
    Ok(SeccompRule::new(conditions)?)
}

/// Returns rules that match all sockets but those of some families and protocols.
fn other_sockets(
    allowed: &[(libc::c_int, &[libc::c_int])],
) -> Result<Vec<SeccompRule>, seccompiler::Error> {
    let other_than = |index, value: &libc::c_int| {
        argument(index, SeccompCmpOp::Ne, value.cast_unsigned().into())
    };
    let families = allowed.iter().map(|(family, _)| other_than(0, family));
    let mut rules = vec![rule(families.collect::<Result<_, _>>()?)?];
    for (family, protocols) in allowed {
        let family = argument(0, SeccompCmpOp::Eq, family.cast_unsigned().into())?;
        if *protocols == INTERNET {
            // Other types have other default protocols, such as SCTP. Conditions cannot negate a mask.
            for kind in u64::from(libc::SOCK_RAW.cast_unsigned())..=SOCKET_TYPE {
                rules.push(rule(vec![
                    family.clone(),
                    argument(1, SeccompCmpOp::MaskedEq(SOCKET_TYPE), kind)?,
                ])?);
            }
        }
        let protocols = protocols.iter().map(|protocol| other_than(2, protocol));
        rules.push(rule(
            protocols.chain([Ok(family)]).collect::<Result<_, _>>()?,
        )?);
    }
    Ok(rules)
}

/// Returns rules that match calls for which Linux asks for rights, and gVisor does not. Later programs
/// would inherit the priority and the processors of the warden.
fn unchecked_by_gvisor() -> Result<Rules, seccompiler::Error> {
    const SIGN: u64 = 1 << 31;
    let masked =
        |index, mask, value| rule(vec![argument(index, SeccompCmpOp::MaskedEq(mask), value)?]);
    let of_warden = |index| rule(vec![argument(index, SeccompCmpOp::Eq, 1)?]);
    let devices = |index| {
        let kinds = [libc::S_IFCHR, libc::S_IFBLK].into_iter();
        kinds
            .map(|kind| masked(index, libc::S_IFMT.into(), kind.into()))
            .collect::<Result<_, _>>()
    };
    Ok(BTreeMap::from([
        #[cfg(target_arch = "x86_64")]
        (libc::SYS_mknod, devices(1)?),
        (libc::SYS_mknodat, devices(2)?),
        (
            libc::SYS_setpriority,
            vec![of_warden(1)?, masked(2, SIGN, SIGN)?],
        ),
        (libc::SYS_sched_setaffinity, vec![of_warden(0)?]),
        (libc::SYS_sched_setscheduler, vec![of_warden(0)?]),
    ]))
}

/// Returns rules that match requests for larger buffers of a socket than the container's settings give.
fn larger_buffers() -> Result<Rules, seccompiler::Error> {
    let level = u64::from(libc::SOL_SOCKET.cast_unsigned());
    let rules = [libc::SO_SNDBUF, libc::SO_RCVBUF].map(|option| {
        rule(vec![
            argument(1, SeccompCmpOp::Eq, level)?,
            argument(2, SeccompCmpOp::Eq, option.cast_unsigned().into())?,
        ])
    });
    let rules = rules.into_iter().collect::<Result<_, _>>()?;
    Ok(BTreeMap::from([(libc::SYS_setsockopt, rules)]))
}

fn errno(errno: Errno) -> SeccompAction {
    SeccompAction::Errno(errno.raw_os_error().cast_unsigned())
}

fn program(rules: Rules, action: SeccompAction) -> Result<BpfProgram, seccompiler::Error> {
    let filter = SeccompFilter::new(
        rules,
        SeccompAction::Allow,
        action,
        std::env::consts::ARCH.try_into()?,
    )?;
    Ok(filter.try_into()?)
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsRawFd;

    use super::*;

    /// Runs `call` in a child process under the filters. Returns the errno with which it failed, or
    /// 0.
    fn under_filter(call: impl Fn() -> libc::c_long) -> i32 {
        let filter = Filter::new().unwrap();
        // SAFETY: the child makes system calls only and ends in _exit.
        match unsafe { libc::fork() } {
            0 => {
                let code = match filter.install() {
                    Err(_) => 255,
                    Ok(()) if call() < 0 => {
                        io::Error::last_os_error().raw_os_error().unwrap_or(254)
                    }
                    Ok(()) => 0,
                };
                // SAFETY: ends the child without running what belongs to its parent.
                unsafe { libc::_exit(code) }
            }
            pid => {
                let mut status = 0;
                // SAFETY: waits for the child that was just created.
                assert_eq!(unsafe { libc::waitpid(pid, &raw mut status, 0) }, pid);
                assert!(libc::WIFEXITED(status), "ended by {status:#x}");
                libc::WEXITSTATUS(status)
            }
        }
    }

    fn call(number: libc::c_long, a: libc::c_long, b: libc::c_long, c: libc::c_long) -> i32 {
        // SAFETY: these calls fail at once, or create something that ends with the child.
        under_filter(|| unsafe { libc::syscall(number, a, b, c, 0, 0) })
    }

    fn socket(family: libc::c_int, kind: libc::c_int, protocol: libc::c_int) -> i32 {
        call(
            libc::SYS_socket,
            family.into(),
            kind.into(),
            protocol.into(),
        )
    }

    #[test]
    fn unlisted_calls_fail_with_errno() {
        use linux_raw_sys::general::{__NR_file_getattr, __NR_lsm_list_modules};
        // The kernel would reject these arguments with other errors.
        for number in [
            libc::SYS_ptrace,
            libc::SYS_keyctl,
            libc::SYS_bpf,
            libc::SYS_mount,
            libc::SYS_unshare,
            libc::SYS_setns,
            libc::SYS_pidfd_getfd,
            libc::SYS_process_madvise,
        ] {
            assert_eq!(call(number, -1, 0, 0), libc::EPERM, "call {number}");
        }
        for number in [
            libc::SYS_clone3,
            libc::SYS_io_uring_setup,
            libc::SYS_shmget,
            libc::SYS_mq_open,
            __NR_lsm_list_modules.into(),
            __NR_file_getattr.into(),
            // No kernel has these.
            400,
            10_000,
            -1,
        ] {
            assert_eq!(call(number, -1, 0, 0), libc::ENOSYS, "call {number}");
        }
    }

    #[test]
    fn clone_creates_no_namespace() {
        for flag in NEW_NAMESPACES {
            let flags = libc::c_long::from(flag | libc::SIGCHLD);
            assert_eq!(call(libc::SYS_clone, flags, 0, 0), libc::EPERM, "{flag:#x}");
            // The kernel ignores the upper half of the argument.
            let dressed = flags | 0x1_0000_0000;
            assert_eq!(
                call(libc::SYS_clone, dressed, 0, 0),
                libc::EPERM,
                "{flag:#x}"
            );
        }
    }

    #[test]
    fn other_families_are_forbidden() {
        assert_eq!(socket(libc::AF_UNIX, libc::SOCK_STREAM, 0), 0);
        assert_eq!(socket(libc::AF_UNIX, libc::SOCK_DGRAM, 0), 0);
        for family in [
            libc::AF_INET6,
            libc::AF_NETLINK,
            libc::AF_PACKET,
            libc::AF_VSOCK,
            libc::AF_ALG,
            libc::AF_BLUETOOTH,
        ] {
            for kind in [libc::SOCK_STREAM, libc::SOCK_DGRAM, libc::SOCK_RAW] {
                assert_eq!(socket(family, kind, 0), libc::EAFNOSUPPORT, "{family}");
            }
        }
    }

    #[test]
    fn internet_sockets_are_tcp_or_udp() {
        let flags = libc::SOCK_CLOEXEC | libc::SOCK_NONBLOCK;
        for kind in [libc::SOCK_STREAM, libc::SOCK_STREAM | flags] {
            assert_eq!(socket(libc::AF_INET, kind, 0), 0);
            assert_eq!(socket(libc::AF_INET, kind, libc::IPPROTO_TCP), 0);
            assert_eq!(socket(libc::AF_UNIX, kind, 0), 0);
            for protocol in [libc::IPPROTO_SCTP, libc::IPPROTO_MPTCP] {
                assert_eq!(socket(libc::AF_INET, kind, protocol), libc::EAFNOSUPPORT);
            }
            for family in [libc::AF_INET6, libc::AF_NETLINK, libc::AF_VSOCK] {
                assert_eq!(socket(family, kind, 0), libc::EAFNOSUPPORT, "{family}");
            }
        }
        for kind in [
            libc::SOCK_SEQPACKET,
            libc::SOCK_RAW,
            libc::SOCK_DCCP | flags,
        ] {
            assert_eq!(socket(libc::AF_INET, kind, 0), libc::EAFNOSUPPORT, "{kind}");
        }
        assert_eq!(socket(libc::AF_INET, libc::SOCK_DGRAM, 0), 0);
    }

    #[test]
    fn socket_buffers_keep_their_size() {
        use rustix::net::sockopt::socket_send_buffer_size;
        let (socket, _other) = std::os::unix::net::UnixStream::pair().unwrap();
        let before = socket_send_buffer_size(&socket).unwrap();
        let size: libc::c_int = 16 << 10;
        // SAFETY: the option is an int. The child shares the socket with this process.
        let set = under_filter(|| unsafe {
            libc::syscall(
                libc::SYS_setsockopt,
                socket.as_raw_fd(),
                libc::SOL_SOCKET,
                libc::SO_SNDBUF,
                &raw const size,
                size_of_val(&size),
            )
        });
        assert_eq!(set, 0);
        let now = socket_send_buffer_size(&socket).unwrap();
        assert_eq!(now, before);
    }

    #[test]
    fn huge_pages_are_forbidden() {
        let map = |flags: libc::c_int| {
            let flags = libc::c_long::from(libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | flags);
            // SAFETY: maps a page that nothing else uses, in the child.
            under_filter(|| unsafe { libc::syscall(libc::SYS_mmap, 0, 4096, 0, flags, -1, 0) })
        };
        assert_eq!(map(0), 0);
        assert_eq!(map(libc::MAP_HUGETLB), libc::ENOMEM);
        let name = c"x".as_ptr() as libc::c_long;
        assert_eq!(call(libc::SYS_memfd_create, name, 0, 0), 0);
        let huge = libc::c_long::from(libc::MFD_HUGETLB);
        assert_eq!(call(libc::SYS_memfd_create, name, huge, 0), libc::ENOMEM);
    }

    #[test]
    fn listed_calls_are_allowed() {
        assert_eq!(call(libc::SYS_getpid, 0, 0, 0), 0);
        assert_eq!(call(libc::SYS_sched_yield, 0, 0, 0), 0);
    }

    #[cfg(target_arch = "x86_64")]
    #[test]
    fn x32_calls_are_forbidden() {
        let number = libc::SYS_getpid | 0x4000_0000;
        assert_eq!(call(number, 0, 0, 0), libc::ENOSYS);
    }
}
