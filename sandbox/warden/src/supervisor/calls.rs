//! Decides what becomes of a program's call that has stopped for the supervisor.

use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::OFlags;
use rustix::io::{Errno, Result};
use rustix::process::{Pid, getpgid, getpgrp};

use super::redirection::{self, Argument};
use super::tasks::{self, SharedTasks, Tasks};
use super::thread::Thread;
use super::{broker, metadata, moves};
use crate::filter::native::{FOR_BROKER, PathArgument, Traced, traced};

pub(super) enum Decision {
    /// The kernel carries out the call.
    Allow,
    /// The call ends with this result, without the kernel.
    Answer(Result<u64>),
    /// The kernel gets other arguments at these places.
    Redirect(Vec<(usize, Argument)>),
    /// The kernel gets `openat` with these arguments, and passes it to the broker.
    Broker([u64; 6]),
}

pub(super) fn decide(
    thread: Thread<'_>,
    tasks: &SharedTasks,
    landlock: i32,
    number: libc::c_long,
    arguments: [u64; 6],
) -> Decision {
    let refuse = |errno| Decision::Answer(Err(errno));
    let Some(kind) = traced(number) else {
        // A filter of the program itself has stopped the call.
        return refuse(Errno::NOSYS);
    };
    // If a path cannot be read, the kernel finds that too. Landlock checks these calls.
    let or_allow = |decision: Option<Decision>| decision.unwrap_or(Decision::Allow);
    let read = |place| NamedPath::read(thread, place, arguments);
    let check = |target: u64| check_target(&mut tasks.lock(), thread.tid, target as i32);
    let [first, second, third, _, fifth, _] = arguments;

    match kind {
        Traced::Open(place) => or_allow(open(thread, tasks, place, arguments)),
        Traced::Path(place) => {
            let follows_link = follows_link(number, arguments);
            or_allow(read(place).map(|path| path.decide(thread, tasks, follows_link)))
        }
        Traced::Access(place) => or_allow(access(thread, tasks, place, arguments)),
        Traced::Execute => or_allow(execute(thread, tasks, arguments)),
        Traced::Symlink(place) => or_allow(symlink(thread, place, arguments)),
        Traced::WorkingDirectory => or_allow(name_directory(thread, first, second)),
        Traced::Rename(places) | Traced::Link(places) if landlock > 1 => redirect(
            places
                .into_iter()
                .filter_map(|place| read(place)?.locate(thread)),
        ),
        Traced::Rename(places) | Traced::Link(places) => {
            let [Some(from), Some(to)] = places.map(read) else {
                return Decision::Allow;
            };
            let [from, to] = [from, to].map(|named| thread.reach(named.base, &named.path));
            let flags = match number {
                libc::SYS_renameat2 | libc::SYS_linkat => fifth as u32,
                _ => 0,
            };
            let done = match kind {
                Traced::Link(_) => moves::link(thread.layout, &from, &to, flags),
                _ => moves::rename(thread.layout, &from, &to, flags),
            };
            Decision::Answer(done.map(|()| 0))
        }
        Traced::Metadata => {
            Decision::Answer(metadata::change(thread, number, arguments).map(|()| 0))
        }

        Traced::Process(index) => check(arguments[index]),
        Traced::Limit if number == libc::SYS_prlimit64 => {
            limit(thread, tasks, [first, second, third])
        }
        Traced::Limit => limit(thread, tasks, [0, first, second]),
        Traced::Control if second as i32 == libc::F_SETOWN => check(third),
        // The meter counts each pipe with the usual size.
        Traced::Control => refuse(Errno::PERM),
        Traced::Kill => kill(&mut tasks.lock(), thread.tid, first as i32, second as i32),
        Traced::Fork if tasks.lock().begin_fork(thread.tid) => Decision::Allow,
        Traced::Fork => refuse(Errno::AGAIN),
        Traced::Socket => {
            tasks.lock().refused_sockets += u64::from(first as i32 == libc::AF_INET);
            refuse(Errno::ACCESS)
        }
        Traced::Watch => refuse(Errno::NOSYS),
        Traced::Attribute => refuse(Errno::OPNOTSUPP),
    }
}

/// Returns whether a call of the kind [`Traced::Path`] follows a link at the end of its path.
fn follows_link(number: libc::c_long, arguments: [u64; 6]) -> bool {
    let flags = match number {
        libc::SYS_newfstatat => arguments[3],
        libc::SYS_statx => arguments[2],
        libc::SYS_chdir | libc::SYS_statfs => 0,
        #[cfg(target_arch = "x86_64")]
        libc::SYS_stat => 0,
        _ => return false,
    };
    flags as i32 & libc::AT_SYMLINK_NOFOLLOW == 0
}

/// A path that a call names.
struct NamedPath {
    /// Index of its argument.
    index: usize,
    /// Descriptor at which it begins if it is relative.
    base: i32,
    path: PathBuf,
}

impl NamedPath {
    fn read(thread: Thread<'_>, place: PathArgument, arguments: [u64; 6]) -> Option<Self> {
        let (index, base) = match place {
            PathArgument::Plain(index) => (index, libc::AT_FDCWD),
            PathArgument::At(index) => (index, arguments[index - 1] as i32),
        };
        let path = thread.read_path(arguments[index]).ok()?;
        Some(Self { index, base, path })
    }

    /// Decides a call that has only this path.
    fn decide(&self, thread: Thread<'_>, tasks: &SharedTasks, follows_link: bool) -> Decision {
        let located = self.locate(thread);
        if located.is_none() && self.is_hidden(thread, tasks, follows_link) {
            return Decision::Answer(Err(Errno::NOENT));
        }
        redirect(located)
    }

    fn is_hidden(&self, thread: Thread<'_>, tasks: &SharedTasks, follows_link: bool) -> bool {
        if broker::is_in_proc(&self.path) {
            let flags = if follows_link {
                OFlags::empty()
            } else {
                OFlags::NOFOLLOW
            };
            return broker::find_in_proc(thread, tasks, self.path.clone(), flags).is_err();
        }
        self.path.is_absolute()
            && !self.path.starts_with("/proc")
            && thread.layout.is_hidden(&self.path, follows_link)
    }

    fn locate(&self, thread: Thread<'_>) -> Option<(usize, PathBuf)> {
        Some((self.index, thread.locate(self.base, &self.path)?))
    }
}

fn redirect(paths: impl IntoIterator<Item = (usize, PathBuf)>) -> Decision {
    match Vec::from_iter(
        paths
            .into_iter()
            .map(|(index, path)| (index, Argument::Path(path))),
    ) {
        paths if paths.is_empty() => Decision::Allow,
        paths => Decision::Redirect(paths),
    }
}

fn open(
    thread: Thread<'_>,
    tasks: &SharedTasks,
    place: PathArgument,
    arguments: [u64; 6],
) -> Option<Decision> {
    let named = NamedPath::read(thread, place, arguments)?;
    let NamedPath {
        index,
        base,
        ref path,
    } = named;
    if broker::is_in_proc(path)
        || broker::may_be_in_proc(path) && broker::is_in_proc(&thread.absolute(base, path)?)
    {
        return Some(Decision::Broker([
            base as u64,
            arguments[index],
            arguments[index + 1],
            0,
            0,
            FOR_BROKER.into(),
        ]));
    }

    // Landlock allows a terminal only under this name, because `/dev/pts` has those of the user too.
    let streams = ["/dev/stdin", "/dev/stdout", "/dev/stderr"];
    if let Some(stream) = streams.iter().position(|name| path.as_os_str() == *name)
        && thread
            .link_to(stream as i32)
            .read_link()
            .ok()?
            .starts_with("/dev/pts")
    {
        return Some(redirect([(index, "/dev/tty".into())]));
    }
    if arguments[index + 1] as i32 & libc::O_CREAT != 0 {
        // Landlock refuses it, whether or not the file exists.
        return Some(redirect(named.locate(thread)));
    }
    Some(named.decide(thread, tasks, true))
}

/// Denies the right to write outside of the programs' directories. Landlock does not check this call, and
/// installers choose their target by it.
fn access(
    thread: Thread<'_>,
    tasks: &SharedTasks,
    place: PathArgument,
    arguments: [u64; 6],
) -> Option<Decision> {
    let named = NamedPath::read(thread, place, arguments)?;
    let asks_to_write = arguments[named.index + 1] as i32 & libc::W_OK != 0;
    let decision = named.decide(thread, tasks, true);
    if asks_to_write
        && !matches!(decision, Decision::Answer(_))
        && let Ok(real) = thread.reach(named.base, &named.path).canonicalize()
        && (real.is_dir() || real.is_file())
        && !named.path.starts_with("/dev")
        && !thread.layout.is_writable(&real)
    {
        return Some(Decision::Answer(Err(Errno::ACCESS)));
    }
    Some(decision)
}

fn execute(thread: Thread<'_>, tasks: &SharedTasks, arguments: [u64; 6]) -> Option<Decision> {
    let named = NamedPath::read(thread, PathArgument::Plain(0), arguments)?;
    Some(
        match redirection::of_script(thread, &named.path, arguments[1]) {
            Some(changes) => Decision::Redirect(changes),
            None => named.decide(thread, tasks, true),
        },
    )
}

/// Makes a link into a named directory relative, because the kernel follows it without the supervisor.
/// It then also holds in the next sandbox.
fn symlink(thread: Thread<'_>, place: PathArgument, arguments: [u64; 6]) -> Option<Decision> {
    let link = NamedPath::read(thread, place, arguments)?;
    let mut paths = Vec::from_iter(link.locate(thread));
    if let Some(target) = thread.layout.locate(&thread.read_path(arguments[0]).ok()?) {
        let directory = thread
            .reach(link.base, &link.path)
            .parent()?
            .canonicalize()
            .ok()?;
        let common = directory
            .iter()
            .zip(&target)
            .take_while(|(one, other)| one == other)
            .count();
        let up = directory.iter().skip(common).map(|_| "..".as_ref());
        let relative: PathBuf = up.chain(target.iter().skip(common)).collect();
        paths.push((0, Path::new(".").join(relative)));
    }
    Some(redirect(paths))
}

/// Answers `getcwd` within a named directory.
fn name_directory(thread: Thread<'_>, address: u64, room: u64) -> Option<Decision> {
    let path = thread
        .link_to(libc::AT_FDCWD)
        .read_link()
        .ok()
        .filter(|path| path.exists())?;
    let name = [thread.layout.name_of(&path)?.as_os_str().as_bytes(), b"\0"].concat();
    Some(Decision::Answer(match name.len() as u64 {
        length if length > room => Err(Errno::RANGE),
        length => thread.write(address, &name).map(|()| length),
    }))
}

/// Allows a call for the caller itself, and for other programs.
fn check_target(tasks: &mut Tasks, caller: i32, target: i32) -> Decision {
    if target == 0 || tasks.may_reach(caller, target) {
        Decision::Allow
    } else if Path::new(&format!("/proc/{target}")).exists() && !tasks.is_zombie(target) {
        Decision::Answer(Err(Errno::PERM))
    } else {
        Decision::Answer(Err(Errno::SRCH))
    }
}

/// Checks the target of a limit, and keeps that of core files at 1. With 0, a crash would start the
/// host's handler of core dumps.
fn limit(
    thread: Thread<'_>,
    tasks: &SharedTasks,
    [target, resource, address]: [u64; 3],
) -> Decision {
    match check_target(&mut tasks.lock(), thread.tid, target as i32) {
        Decision::Allow if resource as u32 == libc::RLIMIT_CORE && address != 0 => {}
        decision => return decision,
    }
    let maximum = thread.read_number(address.wrapping_add(8));
    Decision::Answer(match maximum {
        Ok(0 | 1) => Ok(0),
        _ => Err(Errno::PERM),
    })
}

fn kill(tasks: &mut Tasks, caller: i32, target: i32, signal: i32) -> Decision {
    match target {
        -1 => {
            let mut others = tasks.programs();
            others.retain(|_, threads| !threads.contains(&caller));
            others.keys().for_each(|pid| tasks::signal(*pid, signal));
            Decision::Answer(Ok(0))
        }
        ..-1 if is_group_of_programs(tasks, target.wrapping_neg()) => Decision::Allow,
        _ if !tasks.may_reach(caller, target) && tasks.is_zombie(target.wrapping_abs()) => {
            Decision::Answer(Ok(0))
        }
        _ => check_target(tasks, caller, target),
    }
}

/// Returns whether a process group consists of programs. One that is just starting is still in the
/// group of the warden or of its template.
fn is_group_of_programs(tasks: &Tasks, group: i32) -> bool {
    let is_member =
        |pid: &i32| getpgid(Pid::from_raw(*pid)).is_ok_and(|found| found.as_raw_pid() == group);
    let programs = tasks.programs();
    let members = Vec::from_iter(tasks.processes().filter(is_member));
    group != getpgrp().as_raw_pid()
        && !members.is_empty()
        && members.iter().all(|pid| programs.contains_key(pid))
}
