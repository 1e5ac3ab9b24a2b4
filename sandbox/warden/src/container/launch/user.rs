//! Gives the launcher the terminal, the limits and the user of the process that it becomes.

use std::fs;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::Path;

use quorun_warden::protocol::container::{HOME, Launch, STATE, USER};
use rustix::fs::{Gid, Uid};
use rustix::process::{Resource, Rlimit};

use super::Mode;
use crate::container::accounts::Account;
use crate::container::{file_calls, prepare};
use crate::filter::Filter;

/// Takes on the terminal, the limits and the user of the process.
pub(super) fn become_user(launch: &Launch, mode: Mode, root: &Path) -> io::Result<Account> {
    rustix::process::setsid()?;
    reset_internal_signals();
    if launch.terminal.is_some() {
        rustix::process::ioctl_tiocsctty(io::stdin())?;
    }

    let is_container = root == Path::new("/");
    if is_container {
        prepare::provide_for(launch).map_err(|error| {
            io::Error::other(format!(
                "the account `{USER}` or its directory cannot be added: {error}"
            ))
        })?;
    }

    rustix::process::umask(rustix::fs::Mode::from_raw_mode(launch.umask));
    set_limit(Resource::Nofile, launch.limits.open_files)?;
    set_limit(Resource::Fsize, launch.limits.file_bytes)?;
    set_limit(Resource::Stack, launch.limits.stack_bytes)?;
    limit_core_files(is_container)?;

    if !is_container {
        return account_without_container(&launch.user, root);
    }

    if crate::gvisor::is_kernel() {
        Filter::without_tracing()
            .map_err(io::Error::other)?
            .install()?;
    }
    if let Some(owner) = &launch.state_owner {
        reserve_state(owner).map_err(|error| io::Error::other(format!("{STATE}: {error}")))?;
    }
    // When memory runs out, the kernel then prefers any program to the warden. gVisor has no such
    // choice.
    let _ = fs::write("/proc/self/oom_score_adj", "1000");

    switch_account(&launch.user, mode)
}

/// Returns the only account of a sandbox that is no container. The process keeps its IDs.
fn account_without_container(name: &str, root: &Path) -> io::Result<Account> {
    let is_native = crate::supervision::is_on();
    let home = if is_native {
        HOME.to_owned()
    } else {
        file_calls::resolve(root, HOME).display().to_string()
    };

    if name != USER {
        let executor = if is_native { "native" } else { "process" };
        return Err(io::Error::other(format!(
            "user: the {executor} executor cannot run anything as {name:?}"
        )));
    }
    Ok(Account {
        name: name.to_owned(),
        uid: 0,
        gid: 0,
        groups: Vec::new(),
        home,
    })
}

/// Takes on the IDs and the groups of `user` or `user:group`.
fn switch_account(name: &str, mode: Mode) -> io::Result<Account> {
    let account = Account::find(name)
        .ok_or_else(|| io::Error::other(format!("user: the session has no user {name:?}")))?;
    if account.uid == 0 && mode == Mode::User {
        return Err(io::Error::other(format!(
            "user: {name:?} is root, which this session may not be"
        )));
    }
    let uid = Uid::from_raw(account.uid);
    let gid = Gid::from_raw(account.gid);

    if mode != Mode::Sudo {
        // Otherwise the process could not open `/dev/stdout`.
        for stream in [
            io::stdin().as_fd(),
            io::stdout().as_fd(),
            io::stderr().as_fd(),
        ] {
            let _ = rustix::fs::fchown(stream, Some(uid), None);
        }
    }

    let mut groups = vec![gid];
    // As with Docker, `user:group` has only that group.
    if mode == Mode::Sudo || !name.contains(':') {
        let others = account.groups.iter().filter(|id| **id != account.gid);
        groups.extend(others.map(|id| Gid::from_raw(*id)));
    }

    // The user ID comes last, because the right to change the groups goes with it.
    rustix::thread::set_thread_groups(&groups)?;
    rustix::thread::set_thread_res_gid(gid, gid, gid)?;
    rustix::thread::set_thread_res_uid(uid, uid, uid)?;
    Ok(account)
}

/// Restores the default action of the C library's own two signals, which its `posix_spawn` leaves
/// ignored and its `sigaction` refuses.
fn reset_internal_signals() {
    let default = [0_u64; 4];
    for signal in [32, 33] {
        // SAFETY: the call only reads the action, which has the kernel's size. There is no other
        // thread.
        unsafe {
            libc::syscall(
                libc::SYS_rt_sigaction,
                signal,
                default.as_ptr(),
                0_usize,
                size_of::<u64>(),
            )
        };
    }
}

/// Sets a limit, if there is one, as far as the inherited hard limit allows.
fn set_limit(resource: Resource, limit: Option<u64>) -> io::Result<()> {
    let Some(limit) = limit else { return Ok(()) };
    let hard_limit = rustix::process::getrlimit(resource).maximum;
    // The engine's limit is the lower one, and it can have a soft limit of its own.
    if resource == Resource::Nofile && hard_limit.is_some_and(|hard_limit| hard_limit < limit) {
        return Ok(());
    }

    let current = Some(limit.min(hard_limit.unwrap_or(u64::MAX)));
    // The memory limit bounds the stack, so a program may raise it.
    let maximum = if resource == Resource::Stack {
        hard_limit
    } else {
        current
    };
    let limit = Rlimit { current, maximum };
    Ok(rustix::process::setrlimit(resource, limit)?)
}

/// Turns core files off. In a container a program can turn them on, unless the host would get them.
fn limit_core_files(is_container: bool) -> io::Result<()> {
    let hard_limit = rustix::process::getrlimit(Resource::Core).maximum;
    let pattern = crate::processes::read_kernel_file("/proc/sys/kernel/core_pattern");
    let is_for_host = !is_container || pattern.starts_with(['|', '@']);

    let limit = if is_for_host {
        // Only a limit of 1 keeps a dump from a program of the host.
        let no_dump = Some(hard_limit.unwrap_or(1).min(1));
        Rlimit {
            current: no_dump,
            maximum: no_dump,
        }
    } else {
        Rlimit {
            current: Some(0),
            maximum: hard_limit,
        }
    };
    Ok(rustix::process::setrlimit(Resource::Core, limit)?)
}

/// Closes the directory of the saved variables to other users. They could read them, or plant some for
/// the commands and the code of its owner.
fn reserve_state(owner: &str) -> io::Result<()> {
    let uid = Account::find(owner).map_or(0, |account| account.uid);
    // Only root can have removed it.
    let Ok(found) = fs::metadata(STATE) else {
        return Ok(());
    };
    if found.uid() != uid || found.mode() & 0o777 != 0o700 {
        chown(STATE, Some(uid), None)?;
        fs::set_permissions(STATE, fs::Permissions::from_mode(0o700))?;
    }
    Ok(())
}
