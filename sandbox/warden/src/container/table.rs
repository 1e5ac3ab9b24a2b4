//! The processes of a container and their open files, as `/proc` shows them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::MetadataExt;

use quorun_warden::protocol::container::{KERNEL_MARK, Process};
use rustix::process::{Pid, Signal};

use crate::processes::{self, setting};
use crate::signals::{self, Target};

/// Number of characters that are kept of a command line.
const COMMAND: usize = 200;
/// Ending of the path of an open file that was removed.
const DELETED: &[u8] = b" (deleted)";

fn pids() -> Vec<i32> {
    processes::others(&[]).unwrap_or_default()
}

/// Returns the IDs of all threads of programs.
pub(super) fn threads() -> Vec<i32> {
    let of_process = |pid| {
        let entries = fs::read_dir(format!("/proc/{pid}/task"))
            .into_iter()
            .flatten();
        entries
            .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
            // A process that has just ended must not go unnoticed.
            .filter(move |tid| *tid != pid)
            .chain([pid])
    };
    pids().into_iter().flat_map(of_process).collect()
}

/// Returns the beginning of a file of a process, or nothing if that has ended.
fn read(pid: i32, name: &str, most: u64) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(1024);
    let _ = File::open(format!("/proc/{pid}/{name}"))
        .and_then(|file| file.take(most).read_to_end(&mut bytes));
    bytes
}

/// Returns each process without its user and with only its name, and whether it leads its group.
pub(super) fn all() -> Vec<(Process, bool)> {
    let (tick_us, page_kb) = (
        1_000_000 / setting(libc::_SC_CLK_TCK),
        setting(libc::_SC_PAGESIZE) / 1024,
    );
    let stat = |pid| {
        let line = String::from_utf8_lossy(&read(pid, "stat", 4096)).into_owned();
        let (name, rest) = line.split_once('(')?.1.rsplit_once(") ")?;
        let fields: Vec<u64> = rest
            .split(' ')
            .map(|field| field.parse().unwrap_or(0))
            .collect();
        let process = Process {
            pid,
            leader: i32::try_from(*fields.get(3)?).ok()?,
            uid: 0,
            command: if rest.starts_with('Z') {
                String::new()
            } else {
                name.to_owned()
            },
            cpu_us: fields.get(11..15)?.iter().sum::<u64>() * tick_us,
            memory_kb: fields.get(21)? * page_kb,
        };
        Some((process, i32::try_from(fields[2]) == Ok(pid)))
    };
    pids().into_iter().filter_map(stat).collect()
}

/// Returns the processes that a restore would not bring back.
pub(super) fn of_programs() -> Vec<Process> {
    let described = all().into_iter().filter_map(|(mut process, leads_group)| {
        let line = String::from_utf8_lossy(&read(process.pid, "cmdline", 4096))
            .trim_end_matches('\0')
            .replace('\0', " ");
        // The helper of `multiprocessing` starts anew when it is needed.
        let is_own = leads_group && (line.contains(KERNEL_MARK) || line.contains("quorun-warden"));
        if is_own || process.command.is_empty() || line.contains("multiprocessing.resource_tracker")
        {
            return None;
        }
        if !line.is_empty() {
            process.command = line.chars().take(COMMAND).collect();
        }
        process.uid = fs::metadata(format!("/proc/{}", process.pid)).ok()?.uid();
        Some(process)
    });
    described.collect()
}

/// Sends a signal to a process, or to all of the session that it leads. Returns whether there was any.
pub(super) fn signal(pid: i32, signal: Signal, with_children: bool) -> bool {
    let mut found = false;
    for (process, _) in all() {
        if let Some(target) = Pid::from_raw(process.pid)
            .filter(|_| process.pid == pid || with_children && process.leader == pid)
        {
            found |= signals::send(Target::Process(target), signal.as_raw());
        }
    }
    // This also reaches those that were forked meanwhile.
    if found
        && with_children
        && signal == Signal::KILL
        && let Some(group) = Pid::from_raw(pid)
    {
        signals::send(Target::Group(group), libc::SIGKILL);
    }
    found
}

/// Files that processes can change without an event.
#[derive(Debug, Default)]
pub(super) struct OpenFiles {
    /// Paths that are open for writing, and so can be mapped.
    pub(super) written: BTreeSet<Vec<u8>>,
    /// Paths with a shared, writable mapping. Writes to it need not even change the file's times.
    pub(super) mapped: BTreeSet<Vec<u8>>,
    /// Space of the files without a name, in bytes, by their inodes.
    pub(super) nameless: BTreeMap<u64, u64>,
    /// True if a file is open under a name that was removed, and has another one.
    pub(super) has_other_name: bool,
    /// True if a process uses asynchronous I/O, whose writes end without an event.
    pub(super) has_async_io: bool,
}

pub(super) fn open_files() -> OpenFiles {
    let mut open = OpenFiles::default();
    let is_on_disk = |path: &[u8]| {
        path.starts_with(b"/")
            && ["/dev/", "/proc/", "/memfd:", "/SYSV"]
                .iter()
                .all(|other| !path.starts_with(other.as_bytes()))
    };
    for pid in pids() {
        for entry in fs::read_dir(format!("/proc/{pid}/fd"))
            .into_iter()
            .flatten()
            .flatten()
        {
            let Ok(path) = fs::read_link(entry.path()) else {
                // The path is too long to be shown.
                if let Ok(file) = fs::metadata(entry.path())
                    && file.nlink() == 0
                {
                    open.nameless.insert(file.ino(), file.blocks() * 512);
                }
                continue;
            };
            let path = path.into_os_string().into_vec();
            if !is_on_disk(&path) {
                continue;
            }
            if path.ends_with(DELETED)
                && let Ok(file) = fs::metadata(entry.path())
            {
                open.has_other_name |= file.nlink() > 0;
                open.nameless.insert(file.ino(), file.blocks() * 512);
            } else if entry.metadata().is_ok_and(|link| link.mode() & 0o200 != 0) {
                open.written.insert(path);
            }
        }
        for line in read(pid, "maps", 16 << 20).split(|byte| *byte == b'\n') {
            let mut fields = line.splitn(6, |byte| *byte == b' ');
            if let (Some([_, b'w', _, b's']), Some(path)) = (fields.nth(1), fields.nth(3))
                && is_on_disk(path.trim_ascii_start())
            {
                if path.ends_with(b"/[aio] (deleted)") {
                    open.has_async_io = true;
                } else {
                    open.mapped.insert(path.trim_ascii_start().to_vec());
                }
            }
        }
    }
    open
}
