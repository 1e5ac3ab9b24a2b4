//! Monitoring of the free space on the disk of the data directory.
//!
//! A node whose disk is full has to wait, because it can no longer store what it acknowledges. To
//! avoid this, a node with few free blocks or inodes stops accepting jobs and submissions. The remaining
//! space is left for work that was already accepted. A leader also hands over to a voter that has
//! enough space ([`health`](crate::cluster::health)). The node resumes automatically when space
//! becomes available.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use tokio::sync::watch;
use tracing::{info, warn};

/// Interval between two checks.
const EVERY: Duration = Duration::from_secs(1);
/// Time for which a disk counts as short of space after a file did not fit, unless it would fit now.
const SHORT_FOR: Duration = Duration::from_secs(300);
/// Number of inodes that have to remain free, unless the check is disabled.
const RESERVE_INODES: u64 = 256;

/// Error for a disk with too little free space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the disk of the data directory has only {}", self.describe())]
pub struct Low {
    /// Free space, in MiB.
    pub left_mib: u64,
    lack: Lack,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lack {
    Blocks { reserve_mib: u64 },
    Inodes { left: u64 },
}

impl Low {
    fn describe(self) -> String {
        match self.lack {
            Lack::Blocks { reserve_mib } => format!(
                "{} MiB left, and this node needs {reserve_mib} MiB; free some, or lower --min-free-mb",
                self.left_mib
            ),
            Lack::Inodes { left } => format!(
                "{left} inodes left, and this node needs {RESERVE_INODES}; remove some files"
            ),
        }
    }
}

/// What a disk has left.
#[derive(Clone, Copy, Debug)]
struct Free {
    mib: u64,
    /// `None` if the file system has no fixed number of them.
    inodes: Option<u64>,
}

impl Free {
    fn low(self, reserve_mib: u64) -> Option<Low> {
        let lack = match self.inodes {
            _ if self.mib < reserve_mib => Lack::Blocks { reserve_mib },
            Some(left) if left < RESERVE_INODES && reserve_mib > 0 => Lack::Inodes { left },
            _ => return None,
        };
        Some(Low {
            left_mib: self.mib,
            lack,
        })
    }
}

/// Latest result of the free space check. Cheap to clone.
#[derive(Clone, Debug)]
pub struct DiskSpace {
    low: watch::Receiver<Option<Low>>,
    free_mib: Arc<AtomicU64>,
    reserve_mib: u64,
    /// Size in bytes of the last file that did not fit, and the time.
    refused: Arc<Mutex<Option<(u64, Instant)>>>,
}

impl DiskSpace {
    /// Returns the free space if it is too low.
    #[must_use]
    pub fn low(&self) -> Option<Low> {
        *self.low.borrow()
    }

    /// Returns the free space in MiB, or 0 if it is unknown.
    #[must_use]
    pub fn free_mib(&self) -> u64 {
        self.free_mib.load(Ordering::Relaxed)
    }

    /// Returns whether a file of `size` bytes may be written. If not, the disk counts as
    /// [short](Self::is_short).
    #[must_use]
    pub fn admits(&self, size: u64) -> bool {
        let fits = self.fits(size);
        if !fits {
            *self.refused() = Some((size, Instant::now()));
        }
        fits
    }

    /// Returns whether the free space is too low, or too little for a file that this node needed
    /// lately.
    #[must_use]
    pub fn is_short(&self) -> bool {
        let refused = self.refused().filter(|(_, at)| at.elapsed() < SHORT_FOR);
        !self.fits(refused.map_or(0, |(size, _)| size))
    }

    fn fits(&self, size: u64) -> bool {
        let free_mib = self.free_mib();
        let is_known = free_mib > 0;
        self.low().is_none()
            && (!is_known || size >> 20 <= free_mib.saturating_sub(self.reserve_mib))
    }

    fn refused(&self) -> MutexGuard<'_, Option<(u64, Instant)>> {
        self.refused.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until the result changes. Never returns if the monitoring has ended.
    pub async fn changed(&mut self) {
        if self.low.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

/// Checks the free space on a disk periodically.
pub struct Guard {
    /// Space that has to remain free, in MiB. 0 disables the check.
    reserve_mib: u64,
    source: Source,
    low: watch::Sender<Option<Low>>,
    free_mib: Arc<AtomicU64>,
}

/// Source of the free space value.
enum Source {
    /// The file system that contains this directory.
    FileSystem(PathBuf),
    /// A file that contains the number of free MiB. Tests use it to set the value.
    File(PathBuf),
}

impl Guard {
    /// Checks the free space once. [`run`](Self::run) repeats the check.
    pub fn new(data: &Path, reserve_mib: u64, override_file: Option<&Path>) -> (Self, DiskSpace) {
        let source = match override_file {
            Some(file) => Source::File(file.to_owned()),
            None => Source::FileSystem(data.to_owned()),
        };
        let (low, watched) = watch::channel(None);
        let guard = Self {
            reserve_mib,
            source,
            low,
            free_mib: Arc::default(),
        };
        guard.measure();
        let space = DiskSpace {
            low: watched,
            free_mib: Arc::clone(&guard.free_mib),
            reserve_mib,
            refused: Arc::default(),
        };
        (guard, space)
    }

    /// Checks the free space periodically.
    pub fn run(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut tick = tokio::time::interval(EVERY);
            tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
            loop {
                tick.tick().await;
                self.measure();
            }
        })
    }

    fn measure(&self) {
        let free = match self.source.free() {
            Ok(free) => free,
            Err(error) => {
                // A failed disk is detected where the node writes to it.
                warn!(%error, "the room on the disk is not known");
                return;
            }
        };
        self.free_mib.store(free.mib, Ordering::Relaxed);
        let now = free.low(self.reserve_mib);
        self.low.send_if_modified(|low| {
            if low.is_some() != now.is_some() {
                match now {
                    Some(low) => warn!("this node takes no work: {low}"),
                    None => info!(left_mib = free.mib, "there is room on the disk again"),
                }
            }
            let changed = *low != now;
            *low = now;
            changed
        });
    }
}

impl Source {
    fn free(&self) -> io::Result<Free> {
        match self {
            Self::FileSystem(directory) => {
                let found = rustix::fs::statvfs(directory)?;
                // Space reserved for the superuser does not count, because a node does not need to
                // run as superuser.
                Ok(Free {
                    mib: found.f_bavail.saturating_mul(found.f_frsize) >> 20,
                    inodes: (found.f_files > 0).then_some(found.f_favail),
                })
            }
            Self::File(path) => {
                let text = std::fs::read_to_string(path)?;
                let mib = text.trim().parse();
                let mib = mib.map_err(|_| io::Error::new(io::ErrorKind::InvalidData, text))?;
                Ok(Free { mib, inodes: None })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_low_below_the_reserve_and_no_longer_above() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("free");
        std::fs::write(&file, "99\n").unwrap();
        let (guard, space) = Guard::new(directory.path(), 100, Some(&file));
        assert_eq!(space.low().map(|low| low.left_mib), Some(99));
        // An unreadable source does not change the result.
        std::fs::write(&file, "").unwrap();
        guard.measure();
        assert_eq!(space.low().map(|low| low.left_mib), Some(99));
        std::fs::write(&file, "100").unwrap();
        guard.measure();
        assert_eq!((space.low(), space.free_mib()), (None, 100));
        std::fs::write(&file, "0").unwrap();
        let (_, off) = Guard::new(directory.path(), 0, Some(&file));
        assert_eq!(off.low(), None);
    }

    #[test]
    fn disk_without_inodes_is_low() {
        let free = |inodes| Free { mib: 1_000, inodes };
        let low = free(Some(255)).low(100).unwrap().to_string();
        assert!(
            low.contains("only 255 inodes left, and this node needs 256"),
            "{low}"
        );
        assert_eq!(free(Some(256)).low(100), None);
        assert_eq!(free(None).low(100), None);
        assert_eq!(free(Some(0)).low(0), None);
    }

    #[test]
    fn disk_is_short_until_a_refused_file_fits() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("free");
        std::fs::write(&file, "110").unwrap();
        let (guard, space) = Guard::new(directory.path(), 100, Some(&file));
        assert!(space.admits(10 << 20) && !space.is_short());
        assert!(!space.admits(11 << 20));
        assert!(space.admits(1) && space.is_short() && space.low().is_none());
        std::fs::write(&file, "111").unwrap();
        guard.measure();
        assert!(!space.is_short());
    }

    #[test]
    fn the_file_system_says_what_is_free() {
        let directory = tempfile::tempdir().unwrap();
        let real = Source::FileSystem(directory.path().to_owned());
        let free = real.free().unwrap().mib;
        assert!(free > 0, "{free}");
        let (_, space) = Guard::new(directory.path(), u64::MAX, None);
        assert!(space.low().is_some());
        let nowhere = Source::FileSystem(PathBuf::from("/nowhere/at/all"));
        nowhere.free().unwrap_err();
    }
}
