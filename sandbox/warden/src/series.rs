//! The files of a [series](quorun_warden::protocol::series), and the check that a case has changed no
//! others.

use std::fs::{self, File, Metadata};
use std::io::{self, Read, Seek, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorun_warden::protocol::series::{ENDED, INPUT, RESUME};
use rustix::fs::{CWD, FileType, Mode, OFlags};
use rustix::time::{ClockId, clock_gettime};

use crate::files;

/// Longest tick of the kernel's coarse clock, in milliseconds.
const LONGEST_TICK_MS: u32 = 10;

/// The warden's side of a series.
#[derive(Debug)]
pub(crate) struct Series {
    input: File,
    /// The program's stdin. Its copies have the same position.
    stdin: File,
    ended: File,
    resume: File,
    collected: Vec<File>,
    /// All other files and directories, as they were before the first case.
    versions: Vec<(PathBuf, Version)>,
}

/// Inode of a file or directory, and the time of its last change, which no program can set.
type Version = (u64, i64, i64);

fn version(metadata: &Metadata) -> Version {
    (metadata.ino(), metadata.ctime(), metadata.ctime_nsec())
}

impl Series {
    /// Adds its files to the box `work`, which is one of the writable `directories`. Call it as the
    /// job's user, while the job has no process.
    pub(crate) fn create(
        work: &Path,
        directories: &[PathBuf],
        collected: &[String],
        first_input: &[u8],
    ) -> io::Result<Self> {
        let root = files::directory_at(CWD, work)?;
        let create_file = |name: &str| -> io::Result<File> {
            let parts = files::parts(name.as_bytes()).map_err(io::Error::other)?;
            Ok(files::create(&root, &parts)?.into())
        };
        let create_pipe = |name: &str| -> io::Result<File> {
            rustix::fs::mknodat(&root, name, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0)?;
            // With both ends open here, nobody waits to open it, and it never ends.
            let flags = OFlags::RDWR | OFlags::NONBLOCK | OFlags::CLOEXEC;
            Ok(rustix::fs::openat(&root, name, flags, Mode::empty())?.into())
        };

        let input = create_file(INPUT)?;
        input.write_all_at(first_input, 0)?;
        let collected = collected.iter().map(String::as_str);
        let own = collected.clone().chain([INPUT, ENDED, RESUME]);
        let own = Vec::from_iter(own.map(|name| work.join(name)));
        Ok(Self {
            input,
            stdin: File::open(work.join(INPUT))?,
            ended: create_pipe(ENDED)?,
            resume: create_pipe(RESUME)?,
            collected: collected.map(create_file).collect::<io::Result<_>>()?,
            versions: record_versions(directories, &own)?,
        })
    }

    /// Returns the stdin for a new process.
    pub(crate) fn stdin(&self) -> io::Result<OwnedFd> {
        Ok(self.stdin.try_clone()?.into())
    }

    /// Returns the descriptor that is readable when the program has ended a case.
    pub(crate) fn ended(&self) -> BorrowedFd<'_> {
        self.ended.as_fd()
    }

    /// Takes the signal that a case has ended, with the memory that it names in KiB.
    pub(crate) fn take_end(&mut self) -> Option<u64> {
        let mut text = [0; 32];
        let length = self.ended.read(&mut text).ok()?;
        let text = String::from_utf8_lossy(&text[..length]);
        Some(text.parse().unwrap_or(0))
    }

    /// Returns whether the directories are as before the first case. A new file changes its directory.
    pub(crate) fn has_same_files(&self) -> bool {
        self.versions.iter().all(|(path, before)| {
            fs::symlink_metadata(path).is_ok_and(|now| version(&now) == *before)
        })
    }

    /// Replaces the input, and empties the collected files.
    pub(crate) fn prepare_case(&mut self, input: &[u8]) -> io::Result<()> {
        for file in &self.collected {
            file.set_len(0)?;
        }
        self.input.write_all_at(input, 0)?;
        self.input.set_len(input.len() as u64)?;
        self.stdin.rewind()
    }

    /// Lets a waiting program begin the case.
    pub(crate) fn wake_program(&mut self) {
        // This fails only if the program has filled the pipe, and then it has a byte to read.
        let _ = self.resume.write(b"!");
    }
}

/// Returns the versions of these directories and of all that is in them, but for the `own` files.
fn record_versions(
    directories: &[PathBuf],
    own: &[PathBuf],
) -> io::Result<Vec<(PathBuf, Version)>> {
    let written = clock_gettime(ClockId::Realtime);
    let mut versions = Vec::new();
    let mut waiting = directories.to_vec();
    waiting.retain(|directory| directory.exists());
    while let Some(path) = waiting.pop() {
        let metadata = fs::symlink_metadata(&path)?;
        if metadata.is_dir() {
            for entry in fs::read_dir(&path)? {
                waiting.push(entry?.path());
            }
        }
        if !own.contains(&path) {
            versions.push((path, version(&metadata)));
        }
    }

    // Files get their times from the coarse clock, so a change within its tick would not show.
    for _ in 0..2 * LONGEST_TICK_MS {
        if clock_gettime(ClockId::RealtimeCoarse) > written {
            break;
        }
        std::thread::sleep(Duration::from_millis(1));
    }
    Ok(versions)
}
