//! Reads the targets of symbolic links.
//!
//! Linux has no `O_NOATIME` for that, and putting the time of access back sets the ctime. So it is
//! put back only where it tells more than the ctime does: in a link that is dated back, and that no
//! program has read since. Git, which compares ctimes, has read or just created the links it knows.

use std::collections::HashMap;
use std::os::fd::OwnedFd;

use rustix::fs::{self, AtFlags, Stat, Timespec, Timestamps};
use rustix::io::Result;

/// Time by which the access precedes the last change in a link that is dated back, in seconds.
const DATED_BACK_S: i64 = 60;

/// Inode, size, ctime and time of access of a link.
type Version = (u64, i64, [i64; 4]);

/// Targets of the links whose times were put back. Reading them again would be a change each time.
#[derive(Default)]
pub(super) struct Targets(HashMap<Version, Box<[u8]>>);

fn version(link: &Stat) -> Version {
    let times = [
        link.st_ctime,
        link.st_ctime_nsec as i64,
        link.st_atime,
        link.st_atime_nsec as i64,
    ];
    (link.st_ino, link.st_size, times)
}

impl Targets {
    /// Returns the target of a link that is open with `O_PATH`.
    pub(super) fn read(&mut self, link: &OwnedFd) -> Result<Box<[u8]>> {
        let before = fs::fstat(link)?;
        if let Some(target) = self.0.get(&version(&before)) {
            return Ok(target.clone());
        }
        let target = Box::<[u8]>::from(fs::readlinkat(link, c"", Vec::new())?.into_bytes());

        if before.st_atime < before.st_ctime - DATED_BACK_S
            && fs::fstat(link)?.st_atime >= before.st_ctime
        {
            let times = Timestamps {
                last_access: Timespec {
                    tv_sec: before.st_atime,
                    tv_nsec: before.st_atime_nsec as i64,
                },
                last_modification: Timespec {
                    tv_sec: 0,
                    tv_nsec: fs::UTIME_OMIT,
                },
            };
            // This needs Linux 5.8.
            if fs::utimensat(
                link,
                c"",
                &times,
                AtFlags::EMPTY_PATH | AtFlags::SYMLINK_NOFOLLOW,
            )
            .is_ok()
            {
                self.0.insert(version(&fs::fstat(link)?), target.clone());
            }
        }
        Ok(target)
    }

    /// Forgets all targets if there are more than the session has paths.
    pub(super) fn trim(&mut self, paths: usize) {
        if self.0.len() > paths {
            self.0.clear();
        }
    }
}
