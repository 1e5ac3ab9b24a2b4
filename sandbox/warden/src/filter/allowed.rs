//! The allow list of system calls.
//!
//! It has only calls that current Docker gives an ordinary container. An engine permits more for
//! each capability that the warden starts with, and some sandboxes have no engine's profile at all.
//!
//! Any other call fails. An established one gives `EPERM`, as in Docker. A recent or unknown one
//! gives `ENOSYS`, as on an older kernel, because only then does a C library try an older call.

use std::ops::RangeInclusive;

#[allow(clippy::wildcard_imports, reason = "the lists name most calls")]
use linux_raw_sys::general::*;
use rustix::io::Errno;
use seccompiler::{BpfProgram, SeccompAction, sock_filter};

/// Calls of all sandboxes and architectures.
#[rustfmt::skip]
const COMMON: &[u32] = &[
    // descriptors
    __NR_read, __NR_write, __NR_readv, __NR_writev, __NR_pread64, __NR_pwrite64, __NR_preadv,
    __NR_pwritev, __NR_preadv2, __NR_pwritev2, __NR_lseek, __NR_close, __NR_close_range, __NR_dup,
    __NR_dup3, __NR_fcntl, __NR_flock, __NR_ioctl, __NR_pipe2, __NR_sendfile, __NR_splice, __NR_tee,
    __NR_vmsplice, __NR_copy_file_range,
    // files and directories
    __NR_openat, __NR_openat2, __NR_mkdirat, __NR_mknodat, __NR_linkat, __NR_symlinkat,
    __NR_readlinkat, __NR_renameat, __NR_renameat2, __NR_unlinkat, __NR_getdents64, __NR_getcwd,
    __NR_chdir, __NR_fchdir, __NR_truncate, __NR_ftruncate, __NR_fallocate,
    // metadata
    __NR_fstat, __NR_newfstatat, __NR_statx, __NR_statfs, __NR_fstatfs, __NR_statmount,
    __NR_listmount, __NR_faccessat, __NR_faccessat2, __NR_umask, __NR_fchmod, __NR_fchmodat,
    __NR_fchmodat2, __NR_fchown, __NR_fchownat, __NR_utimensat,
    // extended attributes
    __NR_getxattr, __NR_lgetxattr, __NR_fgetxattr, __NR_getxattrat, __NR_setxattr, __NR_lsetxattr,
    __NR_fsetxattr, __NR_setxattrat, __NR_listxattr, __NR_llistxattr, __NR_flistxattr,
    __NR_listxattrat, __NR_removexattr, __NR_lremovexattr, __NR_fremovexattr, __NR_removexattrat,
    // the page cache
    __NR_sync, __NR_syncfs, __NR_fsync, __NR_fdatasync, __NR_sync_file_range, __NR_readahead,
    __NR_fadvise64, __NR_cachestat,
    // events and asynchronous I/O
    __NR_ppoll, __NR_pselect6, __NR_epoll_create1, __NR_epoll_ctl, __NR_epoll_pwait,
    __NR_epoll_pwait2, __NR_eventfd2, __NR_inotify_init1, __NR_inotify_add_watch,
    __NR_inotify_rm_watch, __NR_fanotify_mark, __NR_io_setup, __NR_io_destroy, __NR_io_submit,
    __NR_io_cancel, __NR_io_getevents, __NR_io_pgetevents,
    // sockets
    __NR_socket, __NR_socketpair, __NR_bind, __NR_listen, __NR_accept, __NR_accept4, __NR_connect,
    __NR_shutdown, __NR_getsockname, __NR_getpeername, __NR_getsockopt, __NR_setsockopt,
    __NR_sendto, __NR_sendmsg, __NR_sendmmsg, __NR_recvfrom, __NR_recvmsg, __NR_recvmmsg,
    // memory
    __NR_brk, __NR_mmap, __NR_munmap, __NR_mremap, __NR_mprotect, __NR_mseal, __NR_msync,
    __NR_madvise, __NR_mincore, __NR_remap_file_pages, __NR_mlock, __NR_mlock2, __NR_munlock,
    __NR_mlockall, __NR_munlockall, __NR_memfd_create, __NR_memfd_secret, __NR_pkey_alloc,
    __NR_pkey_free, __NR_pkey_mprotect, __NR_map_shadow_stack,
    // processes
    __NR_clone, __NR_execve, __NR_execveat, __NR_exit, __NR_exit_group, __NR_wait4, __NR_waitid,
    __NR_getpid, __NR_getppid, __NR_getpgid, __NR_setpgid, __NR_getsid, __NR_setsid,
    __NR_pidfd_open, __NR_process_mrelease, __NR_prctl, __NR_personality, __NR_getrlimit,
    __NR_setrlimit, __NR_prlimit64, __NR_getrusage, __NR_times,
    // threads
    __NR_gettid, __NR_set_tid_address, __NR_get_robust_list, __NR_set_robust_list, __NR_rseq,
    __NR_membarrier, __NR_futex, __NR_futex_wait, __NR_futex_waitv, __NR_futex_wake,
    __NR_futex_requeue,
    // scheduling
    __NR_sched_yield, __NR_sched_getaffinity, __NR_sched_setaffinity, __NR_sched_getattr,
    __NR_sched_setattr, __NR_sched_getparam, __NR_sched_setparam, __NR_sched_getscheduler,
    __NR_sched_setscheduler, __NR_sched_get_priority_min, __NR_sched_get_priority_max,
    __NR_sched_rr_get_interval, __NR_getpriority, __NR_setpriority, __NR_ioprio_get,
    __NR_ioprio_set, __NR_getcpu,
    // signals
    __NR_kill, __NR_tkill, __NR_tgkill, __NR_pidfd_send_signal, __NR_rt_sigqueueinfo,
    __NR_rt_tgsigqueueinfo, __NR_rt_sigaction, __NR_rt_sigprocmask, __NR_rt_sigpending,
    __NR_rt_sigsuspend, __NR_rt_sigtimedwait, __NR_rt_sigreturn, __NR_sigaltstack, __NR_signalfd4,
    __NR_restart_syscall,
    // users and rights
    __NR_getuid, __NR_geteuid, __NR_getresuid, __NR_setuid, __NR_setreuid, __NR_setresuid,
    __NR_setfsuid, __NR_getgid, __NR_getegid, __NR_getresgid, __NR_setgid, __NR_setregid,
    __NR_setresgid, __NR_setfsgid, __NR_getgroups, __NR_setgroups, __NR_capget, __NR_capset,
    __NR_seccomp, __NR_landlock_create_ruleset, __NR_landlock_add_rule, __NR_landlock_restrict_self,
    // clocks, which no sandbox has the capability to adjust
    __NR_clock_gettime, __NR_clock_getres, __NR_gettimeofday, __NR_adjtimex, __NR_clock_adjtime,
    // timers
    __NR_nanosleep, __NR_clock_nanosleep, __NR_getitimer, __NR_setitimer, __NR_timer_create,
    __NR_timer_delete, __NR_timer_gettime, __NR_timer_settime, __NR_timer_getoverrun,
    __NR_timerfd_create, __NR_timerfd_gettime, __NR_timerfd_settime,
    // the system
    __NR_uname, __NR_sysinfo, __NR_getrandom,
];

/// Calls of all sandboxes that only this architecture has.
#[cfg(target_arch = "x86_64")]
#[rustfmt::skip]
const OF_ARCHITECTURE: &[u32] = &[
    // older forms of the common calls
    __NR_open, __NR_creat, __NR_mkdir, __NR_rmdir, __NR_mknod, __NR_link, __NR_symlink,
    __NR_readlink, __NR_rename, __NR_unlink, __NR_getdents, __NR_stat, __NR_lstat, __NR_access,
    __NR_chmod, __NR_chown, __NR_lchown, __NR_utime, __NR_utimes, __NR_futimesat, __NR_dup2,
    __NR_pipe, __NR_poll, __NR_select, __NR_epoll_create, __NR_epoll_wait, __NR_epoll_ctl_old,
    __NR_epoll_wait_old, __NR_eventfd, __NR_signalfd, __NR_inotify_init, __NR_fork, __NR_vfork,
    __NR_getpgrp, __NR_pause, __NR_alarm, __NR_time,
    // thread-local storage
    __NR_arch_prctl, __NR_get_thread_area, __NR_set_thread_area,
    // the kernel makes it for a program that the host's tools probe
    __NR_uretprobe,
];
#[cfg(target_arch = "aarch64")]
const OF_ARCHITECTURE: &[u32] = &[];

/// Calls for objects that exist without a process or a file, and so would outlive a job. They are
/// missing, except in a session, which serves no one else afterwards.
#[rustfmt::skip]
const SHARED_OBJECTS: &[u32] = &[
    __NR_shmget, __NR_shmat, __NR_shmctl, __NR_shmdt, __NR_semget, __NR_semop, __NR_semctl,
    __NR_semtimedop, __NR_msgget, __NR_msgsnd, __NR_msgrcv, __NR_msgctl, __NR_mq_open,
    __NR_mq_unlink, __NR_mq_timedsend, __NR_mq_timedreceive, __NR_mq_notify, __NR_mq_getsetattr,
];

/// Calls with which a debugger works. The programs of a session have them, for processes that have
/// no more rights than they do.
pub(super) const TRACING: [u32; 3] = [__NR_ptrace, __NR_process_vm_readv, __NR_process_vm_writev];

/// Established calls that are missing, so that programs use an alternative. Their requests are in
/// memory, where a filter cannot read them.
const OPAQUE: &[u32] = &[
    __NR_clone3,
    __NR_io_uring_setup,
    __NR_io_uring_enter,
    __NR_io_uring_register,
];

/// Calls that place memory on NUMA nodes. A session refuses them as Docker does. Elsewhere they are
/// missing, because older versions of libnuma print any other error into a job's output.
#[rustfmt::skip]
const NUMA: &[u32] = &[
    __NR_get_mempolicy, __NR_set_mempolicy, __NR_mbind, __NR_migrate_pages, __NR_move_pages,
];

/// Common calls that are missing in a native sandbox, as are all recent ones. Programs use older
/// ones instead, which the supervisor checks.
#[rustfmt::skip]
const UNSUPERVISED: &[u32] = &[
    __NR_openat2, __NR_pidfd_open, __NR_pidfd_send_signal, __NR_process_mrelease, __NR_memfd_secret,
    __NR_vmsplice, __NR_io_setup,
];

/// Number of the last call of Linux 5.16. Later calls are recent.
pub(super) const LAST_ESTABLISHED: u32 = __NR_futex_waitv;

/// Numbers of the established calls. All architectures share those of the second range.
const ESTABLISHED: [RangeInclusive<u32>; 2] = [
    #[cfg(target_arch = "x86_64")]
    (0..=__NR_rseq),
    #[cfg(target_arch = "aarch64")]
    (0..=__NR_kexec_file_load),
    __NR_pidfd_send_signal..=LAST_ESTABLISHED,
];

/// Bound on the numbers in the lists. The x32 calls of x86-64 are above it.
const NUMBERS: usize = 512;

/// Kind of a sandbox, as far as it decides about system calls.
#[derive(Clone, Copy, Debug)]
pub(super) enum Profile {
    Job,
    Container,
    Native,
}

impl Profile {
    /// Returns the error of each call, by its number, or `None` if it is allowed.
    fn errors(self) -> [Option<Errno>; NUMBERS] {
        const MISSING: Option<Errno> = Some(Errno::NOSYS);
        let mut errors = [MISSING; NUMBERS];
        for number in ESTABLISHED.into_iter().flatten() {
            errors[number as usize] = Some(Errno::PERM);
        }

        let mut set = |lists: &[&[u32]], error| {
            for number in lists.concat() {
                errors[number as usize] = error;
            }
        };
        set(&[COMMON, OF_ARCHITECTURE], None);
        set(&[OPAQUE, SHARED_OBJECTS], MISSING);
        match self {
            Self::Job => set(&[NUMA], MISSING),
            Self::Container => set(&[SHARED_OBJECTS, &TRACING, &[__NR_chroot]], None),
            Self::Native => {
                set(&[NUMA, UNSUPERVISED], MISSING);
                errors[LAST_ESTABLISHED as usize + 1..].fill(MISSING);
            }
        }
        errors
    }

    /// Compiles the list to one comparison for each range of numbers with the same result. The
    /// filters that come with it check the architecture.
    pub(super) fn program(self) -> BpfProgram {
        let instruction = |code: u32, jt, k| sock_filter {
            code: code as u16,
            jt,
            jf: 0,
            k,
        };
        let skip_from = |number| instruction(libc::BPF_JMP | libc::BPF_JGE, 1, number);
        let give = |error: Option<Errno>| {
            let action = error.map_or(SeccompAction::Allow, super::errno);
            instruction(libc::BPF_RET, 0, action.into())
        };

        // The call's number is the first field of the filter's input.
        let mut program = vec![instruction(
            libc::BPF_LD | libc::BPF_W | libc::BPF_ABS,
            0,
            0,
        )];
        let mut end = 0;
        for range in self.errors().chunk_by(PartialEq::eq) {
            end += range.len() as u32;
            program.extend([skip_from(end), give(range[0])]);
        }
        program.push(give(Some(Errno::NOSYS)));
        program
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn profiles_differ() {
        let forbidden = Some(Errno::PERM);
        let missing = Some(Errno::NOSYS);
        for (number, expected) in [
            (__NR_ptrace, [forbidden, None, forbidden]),
            (__NR_chroot, [forbidden, None, forbidden]),
            (__NR_shmget, [missing, None, missing]),
            (__NR_mbind, [missing, forbidden, missing]),
            (__NR_openat2, [None, None, missing]),
            (__NR_fchmodat2, [None, None, missing]),
            (__NR_setxattrat, [None, None, missing]),
        ] {
            let profiles = [Profile::Job, Profile::Container, Profile::Native];
            let errors = profiles.map(|profile| profile.errors()[number as usize]);
            assert_eq!(errors, expected, "call {number}");
        }
    }
}
