//! Holds programs to their memory and their disk, by measuring both and killing.
//!
//! Files and descriptors have a thread of their own, because a program with many of them could
//! otherwise delay the measurement of its memory.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fs;
use std::os::fd::AsFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;
use std::time::{Duration, Instant};

use quorun_warden::protocol::native::{SHARED_MEMORY, most_files};
use quorun_warden::protocol::network::SOCKET_KB;
use rustix::fs::{AtFlags, CWD, Dir, FileType};
use rustix::io::{Errno, Result};

use super::layout::{BOX, Layout, SHM};
use super::namespaces;
use super::tasks::{self, HeldMemory, SharedTasks};
use crate::files;
use crate::processes::{Status, field_of, read_kernel_file};
use crate::supervision::Size;

/// Intervals between measurements of the memory and of the files.
const MEMORY_EVERY: Duration = Duration::from_millis(10);
const FILES_EVERY: Duration = Duration::from_millis(25);
/// Interval while no program works, or a measurement takes long.
const LONGEST_PAUSE: Duration = Duration::from_millis(100);

/// Memory beyond the limit for page tables, in KiB. A container has that too.
const TOLERANCE_KB: u64 = 4 << 10;

/// Capacity of a pipe, in KiB.
const PIPE_KB: u64 = 64;

/// The programs and their limits at one moment.
struct Snapshot {
    programs: BTreeMap<i32, Vec<i32>>,
    borrowers: BTreeSet<i32>,
    size: Size,
    held: HeldMemory,
    generation: u64,
}

/// Calls `measure` while there are limits, if anything can have changed.
fn repeat(tasks: &SharedTasks, interval: Duration, mut measure: impl FnMut(Snapshot)) {
    let mut pause = interval;
    let mut seen = None;
    loop {
        tasks.wait_for_limits();
        std::thread::sleep(pause);

        let began = Instant::now();
        let now = tasks.lock();
        let Some(size) = now.size else {
            pause = interval;
            continue;
        };
        let state = (now.cpu_us(), now.generation, now.held);
        if seen.replace(state) == Some(state) {
            pause = (pause + interval / 10).min(LONGEST_PAUSE);
            continue;
        }
        let snapshot = Snapshot {
            programs: now.programs(),
            borrowers: now.borrowers(),
            size,
            held: now.held,
            generation: now.generation,
        };
        drop(now);

        measure(snapshot);
        pause = (4 * began.elapsed()).clamp(interval, LONGEST_PAUSE);
    }
}

/// Kills the largest processes whenever all have too much memory, as Linux would. Never returns.
pub(super) fn watch_memory(tasks: &SharedTasks) {
    repeat(tasks, MEMORY_EVERY, |now| {
        let limit_kb = now.size.memory_kb + TOLERANCE_KB;
        let mut processes = Vec::from_iter(
            now.programs
                .iter()
                .filter(|(pid, _)| !now.borrowers.contains(pid))
                .filter_map(|(pid, threads)| Resident::of(*pid, threads)),
        );
        if processes.len() > 1 && total_kb(&processes, now.held) > limit_kb {
            processes.iter_mut().for_each(Resident::divide_shared_pages);
        }
        processes.sort_by_key(|process| process.private_kb + process.shared_kb);

        let mut tasks = tasks.lock();
        if tasks.generation != now.generation {
            return;
        }
        tasks.memory_kb = total_kb(&processes, tasks.held);
        while total_kb(&processes, tasks.held) > limit_kb
            && let Some(largest) = processes.pop()
        {
            if tasks.process_of(largest.pid).is_some() {
                tasks::signal(largest.pid, libc::SIGKILL);
                tasks.memory_kills += 1;
            }
            // That may free what descriptors hold. The next measurement tells.
            tasks.held = HeldMemory::default();
        }
    });
}

/// Memory of a process, without the pages of files on a disk.
struct Resident {
    pid: i32,
    tid: i32,
    private_kb: u64,
    shared_kb: u64,
    tables_kb: u64,
}

impl Resident {
    fn of(pid: i32, threads: &[i32]) -> Option<Self> {
        // The first thread can end before the others, and shows no memory then.
        threads.iter().find_map(|&tid| {
            let status = Status::of(tid);
            Some(Self {
                pid,
                tid,
                tables_kb: status.field("VmPTE:").parse().ok()?,
                private_kb: status.number("RssAnon:") + status.number("VmSwap:"),
                shared_kb: status.number("RssShmem:"),
            })
        })
    }

    /// Counts only its part of the pages that several processes have. The kernel walks all pages for this.
    fn divide_shared_pages(&mut self) {
        let text = read_kernel_file(&format!("/proc/{}/smaps_rollup", self.tid));
        if text.is_empty() && self.tid != self.pid {
            // The process can live on in another thread.
            return;
        }
        let size_kb = |name| field_of(&text, name).parse().unwrap_or(0);
        self.private_kb = size_kb("Pss_Anon:") + size_kb("SwapPss:");
        self.shared_kb = size_kb("Pss_Shmem:");
    }
}

fn total_kb(processes: &[Resident], held: HeldMemory) -> u64 {
    let private_kb: u64 = processes
        .iter()
        .map(|process| process.private_kb + process.tables_kb)
        .sum();
    let shared_kb: u64 = processes.iter().map(|process| process.shared_kb).sum();
    // Shared pages are mostly those of the files in memory.
    private_kb + shared_kb.max(held.files_kb) + held.buffers_kb
}

/// Kills all programs whenever their files are too large or too many. Never returns.
pub(super) fn watch_files(tasks: &SharedTasks, layout: &Layout) {
    repeat(tasks, FILES_EVERY, |now| {
        let mut disk = Usage::new(now.size.disk_kb.unwrap_or(0));
        let mut memory = Usage::new(now.size.memory_kb);
        if layout.has_namespaces {
            // The size of a job's file system is its limit. The warden measures a session's disk.
            let in_memory = if layout.is_session {
                &[SHM][..]
            } else {
                &[SHM, BOX]
            };
            let sizes = in_memory
                .iter()
                .map(Path::new)
                .flat_map(namespaces::used_kb);
            memory.used_kb = sizes.sum();
        } else {
            for directory in &layout.writable {
                if directory.ends_with(SHARED_MEMORY) {
                    memory.add_tree(directory);
                } else if now.size.disk_kb.is_some() {
                    disk.add_tree(directory);
                }
            }
        }

        let mut sockets = HashSet::new();
        let mut pipes = HashSet::new();
        for entry in now
            .programs
            .values()
            .flat_map(|threads| descriptors(threads))
        {
            match fs::metadata(entry.path()) {
                Ok(file) if file.file_type().is_socket() => drop(sockets.insert(file.ino())),
                Ok(file) if file.file_type().is_fifo() => drop(pipes.insert(file.ino())),
                Ok(file) if file.is_file() && file.nlink() == 0 => {
                    let name = fs::read_link(entry.path()).unwrap_or_default();
                    if layout.is_own(&name) && layout.has_namespaces {
                        continue;
                    }
                    if layout.is_own(&name) {
                        disk.add_file((file.dev(), file.ino()), file.blocks());
                    } else if !file.permissions().readonly() {
                        // The one that is not writable is the job's input.
                        memory.add_file((file.dev(), file.ino()), file.blocks());
                    }
                }
                _ => {}
            }
        }

        let mut tasks = tasks.lock();
        if tasks.generation != now.generation {
            return;
        }
        tasks.held = HeldMemory {
            files_kb: memory.used_kb,
            buffers_kb: sockets.len() as u64 * SOCKET_KB + pipes.len() as u64 * PIPE_KB,
        };
        if now
            .size
            .disk_kb
            .is_some_and(|limit_kb| disk.used_kb > limit_kb)
        {
            tasks.disk_kills += 1;
            tasks
                .programs()
                .keys()
                .for_each(|pid| tasks::signal(*pid, libc::SIGKILL));
        }
    });
}

/// Returns the entries in `/proc` for the descriptors of a process. A thread that has ended has none.
fn descriptors(threads: &[i32]) -> Vec<fs::DirEntry> {
    let mut tables = threads.iter().filter_map(|tid| {
        Some(Vec::from_iter(
            fs::read_dir(format!("/proc/{tid}/fd")).ok()?.flatten(),
        ))
    });
    tables
        .find(|entries| !entries.is_empty())
        .unwrap_or_default()
}

/// Space that files take.
struct Usage {
    used_kb: u64,
    names_left: u64,
    /// Devices and inodes of the files so far.
    counted: HashSet<(u64, u64)>,
}

impl Usage {
    /// Size that stands for too many files, in KiB. It is beyond every limit.
    const TOO_MANY_KB: u64 = 1 << 40;

    fn new(limit_kb: u64) -> Self {
        Self {
            used_kb: 0,
            names_left: most_files(limit_kb),
            counted: HashSet::new(),
        }
    }

    fn add_file(&mut self, identity: (u64, u64), blocks: u64) {
        if self.counted.insert(identity) {
            self.used_kb += blocks / 2;
        }
    }

    fn add_tree(&mut self, top: &Path) {
        if self.walk(top).is_err() {
            self.used_kb = Self::TOO_MANY_KB;
        }
    }

    fn walk(&mut self, top: &Path) -> Result<()> {
        let mut trail = vec![open_directory(CWD, top)?];
        while let Some(directory) = trail.last_mut() {
            let Some(Ok(entry)) = directory.next() else {
                trail.pop();
                continue;
            };
            let name = entry.file_name();
            if name == c"." || name == c".." {
                continue;
            }
            // Programs change their files meanwhile.
            let Ok(found) = rustix::fs::statat(directory.fd()?, name, AtFlags::SYMLINK_NOFOLLOW)
            else {
                continue;
            };

            self.names_left = self.names_left.checked_sub(1).ok_or(Errno::NOSPC)?;
            self.add_file((found.st_dev, found.st_ino), found.st_blocks as u64);
            if FileType::from_raw_mode(found.st_mode) == FileType::Directory {
                match open_directory(directory.fd()?, name) {
                    Ok(inner) => trail.push(inner),
                    Err(Errno::MFILE) => return Err(Errno::MFILE),
                    Err(_) => {}
                }
            }
        }
        Ok(())
    }
}

fn open_directory(parent: impl AsFd, name: impl rustix::path::Arg) -> Result<Dir> {
    let directory = files::make_readable(parent, name)?;
    files::quiet_listing(directory, c".")
}
