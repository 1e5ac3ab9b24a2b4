//! Injects disk and clock faults into one process and one directory.
//!
//! `shim/shim.c` is loaded into the process with `LD_PRELOAD` and controlled through a small shared
//! file. This side writes plain integers to it, and the shim maps it into memory. The header of
//! `shim.c` lists its faults and defines power loss.

use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::time::{Duration, SystemTime};

use crate::program;

const SOURCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/shim/shim.c");
const CONTROL_SIZE: usize = 4096;
const FILTER_SIZE: usize = 256;

// Numbers of the fields. `shim.c` has the same list.
const TRACK: u64 = 1;
const SYNC_DELAY: u64 = 2;
const FULL: u64 = 3;
const SPACE: u64 = 4;
const FAIL_WRITES: u64 = 5;
const FAIL_SYNCS: u64 = 6;
const SHORT_WRITES: u64 = 7;
const IGNORE_SYNCS: u64 = 8;
const KILL_AT: u64 = 9;
const POWER_AT: u64 = 10;
const POWER_NOW: u64 = 11;
const POWER_SEED: u64 = 12;
const CLOCK_OFFSET: u64 = 13;
const CLOCK_RATE: u64 = 14;
const CLOCK_FROM: u64 = 15;
const LACK: u64 = 16;
const LACK_AFTER: u64 = 17;
const REFUSALS: u64 = 18;
const CALLS: u64 = 32;
const SYNCS: u64 = 33;
const WRITES: u64 = 34;
const BYTES: u64 = 35;
const FAULTS: u64 = 36;
const RANGE_SYNCS: u64 = 37;
const FIRED: u64 = 38;
const UNDONE: u64 = 39;
const PID: u64 = 40;
const BENT: u64 = 41;
const DELAYED: u64 = 42;
const FILTER: u64 = 128;

/// Reason for which the shim has ended its process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fired {
    /// By SIGKILL.
    Killed,
    /// By a power loss, which drops unsynced data.
    PowerLost,
}

/// What a disk lacks, and so which calls it refuses with ENOSPC. Its free space does not show that,
/// as with a quota, or if another program takes the room at the last moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lack {
    /// Writes fail.
    Blocks = 1,
    /// New files, new directories and renames fail.
    Inodes = 2,
    /// Syncs fail, as on a file system that allocates late.
    LateBlocks = 3,
}

impl Lack {
    /// All kinds.
    pub const ALL: [Self; 3] = [Self::Blocks, Self::Inodes, Self::LateBlocks];
}

/// Controls the shim of one process. The control and its faults persist when the process restarts.
#[derive(Debug)]
pub struct Shim {
    control: File,
    path: PathBuf,
    data_dir: PathBuf,
}

impl Shim {
    /// Creates a shim without faults for the files below `data_dir`, which need not exist yet.
    /// Creates the control file as well. That file and a directory next to it must be on the same file
    /// system as the data.
    ///
    /// # Panics
    /// Panics if the library cannot be compiled or the file cannot be created.
    #[must_use]
    pub fn new(path: &Path, data_dir: &Path) -> Self {
        let _ = library();
        let control = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .open(path)
            .expect("make the shim's control file");
        control
            .write_all_at(&[0; CONTROL_SIZE], 0)
            .expect("write the shim's control file");
        let absolute = |path: &Path| std::path::absolute(path).expect("an absolute path");
        Self {
            control,
            path: absolute(path),
            data_dir: absolute(data_dir),
        }
    }

    /// Returns the environment variables for the process.
    #[must_use]
    pub fn env(&self) -> Vec<(String, String)> {
        let text = |path: &Path| path.to_str().expect("a path in UTF-8").to_owned();
        vec![
            ("LD_PRELOAD".to_owned(), text(library())),
            ("QUORUN_SHIM_DIR".to_owned(), text(&self.data_dir)),
            ("QUORUN_SHIM_CONTROL".to_owned(), text(&self.path)),
            (
                "QUORUN_SHIM_TRASH".to_owned(),
                text(&self.path.with_extension("kept")),
            ),
        ]
    }

    fn set(&self, field: u64, value: i64) {
        self.control
            .write_all_at(&value.to_ne_bytes(), field * 8)
            .expect("write the shim's control file");
    }

    fn get(&self, field: u64) -> i64 {
        let mut value = [0; 8];
        self.control
            .read_exact_at(&mut value, field * 8)
            .expect("read the shim's control file");
        i64::from_ne_bytes(value)
    }

    fn count(&self, field: u64) -> u64 {
        self.get(field).cast_unsigned()
    }

    /// Enables tracking of unsynced data, which a power loss needs. Must be set before the process
    /// starts.
    pub fn track(&self, on: bool) {
        self.set(TRACK, on.into());
    }

    /// Restricts counting and faults to files whose path contains this text. An empty text selects
    /// all files. Power loss always affects all files.
    ///
    /// # Panics
    /// Panics if the text is too long.
    pub fn only(&self, part_of_path: &str) {
        let mut filter = [0; FILTER_SIZE];
        assert!(part_of_path.len() < FILTER_SIZE, "too long: {part_of_path}");
        filter[..part_of_path.len()].copy_from_slice(part_of_path.as_bytes());
        self.control
            .write_all_at(&filter, FILTER * 8)
            .expect("write the shim's control file");
    }

    /// Delays every sync by this time, including one in progress.
    pub fn sync_delay(&self, delay: Duration) {
        self.set(
            SYNC_DELAY,
            i64::try_from(delay.as_micros()).unwrap_or(i64::MAX),
        );
    }

    /// Returns the number of syncs that were made to wait.
    #[must_use]
    pub fn delayed_syncs(&self) -> u64 {
        self.count(DELAYED)
    }

    /// Makes writes and the creation of files fail as if the disk were full.
    pub fn disk_full(&self, full: bool) {
        self.set(FULL, full.into());
    }

    /// Makes the disk full after this many bytes.
    pub fn disk_full_after(&self, bytes: u32) {
        self.set(SPACE, i64::from(bytes) + 1);
    }

    /// Lets `after` calls succeed that need what the disk lacks, and refuses the next `refusals`.
    /// Then the disk has room again.
    pub fn lack(&self, lack: Lack, after: u32, refusals: u32) {
        self.set(LACK, 0);
        self.set(LACK_AFTER, after.into());
        self.set(REFUSALS, refusals.into());
        self.set(LACK, lack as i64);
    }

    /// Returns whether the last [lack](Self::lack) has refused a call.
    #[must_use]
    pub fn has_lacked(&self) -> bool {
        self.get(LACK_AFTER) < 0
    }

    /// Returns whether the last [lack](Self::lack) has refused all its calls.
    #[must_use]
    pub fn is_lack_over(&self) -> bool {
        self.get(REFUSALS) <= 0
    }

    /// Makes writes fail.
    pub fn fail_writes(&self, fail: bool) {
        self.set(FAIL_WRITES, fail.into());
    }

    /// Makes syncs fail.
    pub fn fail_syncs(&self, fail: bool) {
        self.set(FAIL_SYNCS, fail.into());
    }

    /// Makes writes transfer only about half of the data, which is allowed.
    pub fn short_writes(&self, short: bool) {
        self.set(SHORT_WRITES, short.into());
    }

    /// Makes syncs return success without doing anything. This shows whether a power loss test can
    /// fail.
    pub fn ignore_syncs(&self, ignore: bool) {
        self.set(IGNORE_SYNCS, ignore.into());
    }

    /// Kills the process in place of the given call, once.
    pub fn kill_at(&self, call: u64) {
        self.set(KILL_AT, call.cast_signed());
    }

    /// Makes the power fail in place of the given call, once. Drops all unsynced data if `seed` is
    /// 0, otherwise a random part of it. Requires [`Self::track`].
    pub fn power_loss_at(&self, call: u64, seed: u64) {
        self.set(POWER_SEED, seed.cast_signed());
        self.set(POWER_AT, call.cast_signed());
    }

    /// Makes the power fail immediately. See [`Self::power_loss_at`].
    pub fn power_loss_now(&self, seed: u64) {
        self.set(POWER_SEED, seed.cast_signed());
        self.set(POWER_NOW, 1);
    }

    /// Sets the offset of the wall clock, in milliseconds.
    pub fn clock_offset_ms(&self, offset: i64) {
        self.set(CLOCK_OFFSET, offset);
    }

    /// Returns how often the process has read a wrong wall clock.
    #[must_use]
    pub fn wrong_clock_reads(&self) -> u64 {
        self.count(BENT)
    }

    /// Sets the speed of the wall clock from now on. 1 is the normal speed.
    ///
    /// # Panics
    /// Panics if the rate is negative or too large.
    pub fn clock_rate(&self, rate: f64) {
        assert!((0.0..=1e6).contains(&rate), "rate {rate}");
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        self.set(
            CLOCK_FROM,
            i64::try_from(now.as_nanos()).unwrap_or(i64::MAX),
        );
        // It is in bounds, and millionths are enough.
        #[allow(clippy::cast_possible_truncation)]
        let millionths = (rate * 1e6).round() as i64;
        // 0 means "unchanged".
        self.set(CLOCK_RATE, millionths.max(1));
    }

    /// Removes all faults. Tracking of unsynced data stays as it is.
    pub fn clear(&self) {
        for field in SYNC_DELAY..=REFUSALS {
            self.set(field, 0);
        }
        self.only("");
    }

    /// Returns the number of calls that change the disk, since the start of the process.
    #[must_use]
    pub fn calls(&self) -> u64 {
        self.count(CALLS)
    }

    /// Returns the number of successful calls of `fsync` and `fdatasync`.
    #[must_use]
    pub fn syncs(&self) -> u64 {
        self.count(SYNCS)
    }

    /// Returns the number of calls of `sync_file_range`, which makes nothing durable.
    #[must_use]
    pub fn range_syncs(&self) -> u64 {
        self.count(RANGE_SYNCS)
    }

    /// Returns the number of successful writes.
    #[must_use]
    pub fn writes(&self) -> u64 {
        self.count(WRITES)
    }

    /// Returns the number of bytes written.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.count(BYTES)
    }

    /// Returns the number of calls that the shim made fail or do less.
    #[must_use]
    pub fn faults(&self) -> u64 {
        self.count(FAULTS)
    }

    /// Returns the number of sectors and file names that power losses have reverted.
    #[must_use]
    pub fn undone(&self) -> u64 {
        self.count(UNDONE)
    }

    /// Returns the id of the current or last process with the shim.
    #[must_use]
    pub fn pid(&self) -> u64 {
        self.count(PID)
    }

    /// Returns how the shim has ended the process, if it has.
    #[must_use]
    pub fn fired(&self) -> Option<Fired> {
        match self.get(FIRED) {
            1 => Some(Fired::Killed),
            2 => Some(Fired::PowerLost),
            _ => None,
        }
    }
}

/// Compiles the shim into the directory of the running test's profile.
///
/// # Panics
/// Panics if it cannot be compiled.
fn library() -> &'static Path {
    static LIBRARY: OnceLock<PathBuf> = OnceLock::new();
    LIBRARY.get_or_init(|| {
        let library = program::profile_dir().join("quorun-shim.so");
        let modified = |path: &Path| fs::metadata(path).and_then(|is| is.modified());
        let source_time = modified(Path::new(SOURCE)).expect("the shim's source");
        if modified(&library).is_ok_and(|time| time > source_time) {
            return library;
        }
        // Another test may compile it at the same time.
        let fresh = library.with_extension(format!("{}.so", std::process::id()));
        let status = Command::new("cc")
            .args(["-std=gnu11", "-O2", "-Wall", "-Wextra", "-shared", "-fPIC"])
            .arg(SOURCE)
            .arg("-o")
            .arg(&fresh)
            .args(["-ldl", "-lpthread"])
            .status()
            .expect("start cc, which compiles the shim");
        assert!(status.success(), "compiling the shim: {status}");
        fs::rename(&fresh, &library).expect("name the compiled shim");
        library
    })
}
