//! Waiting for room on the disk of the data directory.
//!
//! No check can promise that a write finds room: another program may take it a moment later, and
//! the free space does not show quotas. So checks only avoid failures. Every write that a node
//! cannot do without is [repeated](Room::retry) until it succeeds, and meanwhile the node
//! [names](Room::shortage) what it lacks.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::files::{self, MARGIN};

/// Pause after the disk has refused a write. It doubles with each further refusal.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(3);
/// Time after which a shortage is forgotten if nobody meets it again.
const EXPIRY: Duration = Duration::from_secs(10);

/// Returns whether an error means that a disk lacks blocks or inodes, or that a quota is used up.
#[must_use]
pub fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// Room that a part of the node needs to go on.
#[derive(Clone, Copy, Debug)]
pub struct Need {
    /// Name of the part in messages, such as "the log".
    pub part: &'static str,
    /// Size of what it has to write, in bytes. A margin is added.
    pub bytes: u64,
}

impl Need {
    /// Need of a node that starts. Its largest files are the two write-ahead files.
    pub const START: Self = Self {
        part: "the start",
        bytes: 8 << 20,
    };

    const fn mib(self) -> u64 {
        self.bytes.saturating_add(MARGIN).div_ceil(1 << 20)
    }
}

/// Lack of room that a part has met.
#[derive(Debug)]
struct Shortage {
    description: String,
    met_at: Instant,
    /// Time after `met_at` in which no write is tried. Zero unless the disk has refused one.
    pause: Duration,
}

/// The room on the disk of a directory, and the parts that lack it. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Room(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    directory: PathBuf,
    shortages: Mutex<BTreeMap<&'static str, Shortage>>,
    may_wait: AtomicBool,
}

impl Room {
    /// Returns the room on the disk that has this directory.
    #[must_use]
    pub fn of(directory: &Path) -> Self {
        Self(Arc::new(Inner {
            directory: directory.to_owned(),
            shortages: Mutex::default(),
            may_wait: AtomicBool::new(true),
        }))
    }

    /// Returns what the disk lacks and how much is needed, while a part waits for room. Never waits
    /// for the disk.
    #[must_use]
    pub fn shortage(&self) -> Option<String> {
        let shortages = self.0.shortages.lock();
        let current = shortages.values().find(|it| it.met_at.elapsed() < EXPIRY);
        current.map(|shortage| shortage.description.clone())
    }

    /// Makes all present and future waits end with the error of the disk.
    pub fn stop_waiting(&self) {
        self.0.may_wait.store(false, Ordering::Release);
    }

    /// Checks whether a write is worth trying.
    ///
    /// # Errors
    /// Returns an error of kind `StorageFull` if the disk has too little room, or has just refused
    /// a write of this part.
    pub fn check(&self, need: Need) -> io::Result<()> {
        let full = |description| io::Error::new(io::ErrorKind::StorageFull, description);
        if let Some(description) = self.measure(need) {
            self.note(need, &description, Duration::ZERO);
            return Err(full(description));
        }

        let shortages = self.0.shortages.lock();
        match shortages.get(need.part) {
            Some(last) if last.met_at.elapsed() < last.pause => Err(full(last.description.clone())),
            // After a refusal, only a write shows that there is room.
            Some(last) if last.pause.is_zero() => {
                drop(shortages);
                self.note_success(need);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Returns when the [check](Self::check) passes.
    pub(crate) fn wait(&self, need: Need) -> io::Result<()> {
        loop {
            match self.check(need) {
                Err(_) if self.may_wait() => std::thread::sleep(FIRST_PAUSE),
                checked => return checked,
            }
        }
    }

    /// Calls `write` until it does not fail for lack of room. A call must be able to follow one that
    /// has failed at any point.
    pub(crate) fn retry<T>(
        &self,
        need: Need,
        mut write: impl FnMut() -> io::Result<T>,
    ) -> io::Result<T> {
        loop {
            match write() {
                Err(error) if is_full(&error) && self.may_wait() => {
                    self.note_refusal(need, &error);
                    self.wait(need)?;
                }
                written => return written.inspect(|_| self.note_success(need)),
            }
        }
    }

    /// Notes that a write has failed for lack of room.
    pub fn note_refusal(&self, need: Need, error: &dyn std::fmt::Display) {
        let description = self.measure(need).unwrap_or_else(|| {
            format!(
                "its disk refuses writes ({error}), and {} needs {} MiB and {} inodes",
                need.part,
                need.mib(),
                files::inodes_for(need.bytes)
            )
        });
        let pause = (2 * self.pause(need)).clamp(FIRST_PAUSE, LONGEST_PAUSE);
        self.note(need, &description, pause);
    }

    /// Notes that a part has written what it had to.
    pub fn note_success(&self, need: Need) {
        let ended = self.0.shortages.lock().remove(need.part);
        if ended.is_some() {
            tracing::info!("{} has room again", need.part);
        }
    }

    fn note(&self, need: Need, description: &str, pause: Duration) {
        let shortage = Shortage {
            description: description.to_owned(),
            met_at: Instant::now(),
            pause,
        };
        let last = self.0.shortages.lock().insert(need.part, shortage);
        if last.is_none_or(|last| last.met_at.elapsed() >= EXPIRY) {
            tracing::warn!("{} waits until its disk has room: {description}", need.part);
        }
    }

    fn may_wait(&self) -> bool {
        self.0.may_wait.load(Ordering::Acquire)
    }

    fn pause(&self, need: Need) -> Duration {
        let shortages = self.0.shortages.lock();
        shortages
            .get(need.part)
            .map_or(Duration::ZERO, |last| last.pause)
    }

    /// Describes the lack that the disk's free space shows, if there is one.
    fn measure(&self, need: Need) -> Option<String> {
        let (left, needed) = match files::lack(&self.0.directory, need.bytes)? {
            files::Lack::Blocks { free_bytes } => (
                format!("{} MiB", free_bytes >> 20),
                format!("{} MiB", need.mib()),
            ),
            files::Lack::Inodes { free } => (
                format!("{free} inodes"),
                files::inodes_for(need.bytes).to_string(),
            ),
        };
        Some(format!(
            "the disk of the data directory has only {left} left, and {} needs {needed}",
            need.part
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SMALL: Need = Need {
        part: "the log",
        bytes: 0,
    };

    #[test]
    fn refused_write_is_named_and_repeated() {
        let directory = tempfile::tempdir().unwrap();
        let room = Room::of(directory.path());
        let mut named = Vec::new();
        let written = room.retry(SMALL, || {
            named.push(room.shortage());
            match named.len() {
                1 => Err(io::ErrorKind::QuotaExceeded.into()),
                _ => Ok(()),
            }
        });
        written.unwrap();
        let shortage = named[1].as_deref().unwrap();
        assert!(shortage.contains("quota exceeded"), "{shortage}");
        assert!(shortage.contains("the log needs 8 MiB"), "{shortage}");
        assert_eq!(room.shortage(), None);
    }

    #[test]
    fn shortage_ends_when_the_need_fits() {
        let directory = tempfile::tempdir().unwrap();
        let room = Room::of(directory.path());
        let huge = Need {
            bytes: u64::MAX,
            ..SMALL
        };
        assert!(is_full(&room.check(huge).unwrap_err()));
        assert!(room.shortage().unwrap().contains("MiB left"));
        room.check(SMALL).unwrap();
        assert_eq!(room.shortage(), None);
    }

    #[test]
    fn write_is_not_repeated_after_waiting_has_stopped() {
        let directory = tempfile::tempdir().unwrap();
        let room = Room::of(directory.path());
        room.stop_waiting();
        let written = room.retry::<()>(SMALL, || Err(io::ErrorKind::StorageFull.into()));
        assert!(is_full(&written.unwrap_err()));
    }
}
