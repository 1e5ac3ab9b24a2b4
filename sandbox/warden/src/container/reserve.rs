//! Answers `fallocate`, which could otherwise fill the host's disk before the warden notices it.
//!
//! A call that does not fit into the session's disk fails with `ENOSPC`. The others proceed one after
//! the other, and no faster than a program could write as much.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use rustix::io::Errno;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until};

use super::disk::DiskThread;
use super::state::Container;
use crate::intercepted::Intercepted;

/// Space that is granted without a new measurement of the disk, in bytes.
const UNMEASURED: u64 = 16 << 20;
/// Time by which calls may be ahead of their pace, which is a byte in a nanosecond.
const AHEAD: Duration = Duration::from_millis(20);
const TMPFS: i64 = 0x0102_1994;

pub(super) struct Reservations {
    container: Rc<Container>,
    disk: DiskThread,
    granted: Mutex<Granted>,
}

struct Granted {
    /// Space since the last measurement, in bytes.
    bytes: u64,
    /// Time at which all granted space could have been written.
    written: Instant,
}

impl Reservations {
    pub(super) fn new(container: Rc<Container>, disk: DiskThread) -> Self {
        let granted = Mutex::new(Granted {
            bytes: 0,
            written: Instant::now(),
        });
        Self {
            container,
            disk,
            granted,
        }
    }

    pub(super) async fn answer(self: Rc<Self>, call: Intercepted) {
        if let Err(error) = self.grant(&call).await {
            call.finish(Err(Errno::from_io_error(&error).unwrap_or(Errno::IO)));
        }
    }

    async fn grant(&self, call: &Intercepted) -> io::Result<()> {
        let container = &self.container;
        let [number, _, offset, length, ..] = call.arguments();
        if length.cast_signed() <= 0 {
            return Ok(());
        }
        let path = format!("/proc/{}/fd/{}", call.tid(), number as i32);
        let file = rustix::fs::stat(&path).map_err(|_| Errno::BADF)?;
        // Only the part within the file can have its space already.
        let within = (file.st_size as u64).saturating_sub(offset);
        let needed = length.saturating_sub(within.min(file.st_blocks as u64 * 512));
        let room = || {
            let used = container.disk_bytes.get();
            container.max_disk_bytes.get().saturating_sub(used)
        };
        let mut granted = self.granted.lock().await;
        if granted.bytes + length > room().min(UNMEASURED) {
            granted.bytes = 0;
            match self.disk.measure().await? {
                Ok(bytes) => container.disk_bytes.set(bytes),
                Err(limit) => {
                    container.stop(limit);
                    return Err(Errno::NOSPC.into());
                }
            }
        }
        if needed > room() {
            // The C library writes zeros instead, which count as memory there.
            return Err(match rustix::fs::statfs(&path)?.f_type {
                TMPFS => Errno::OPNOTSUPP.into(),
                _ => Errno::NOSPC.into(),
            });
        }
        granted.bytes += length;
        granted.written = granted.written.max(Instant::now()) + Duration::from_nanos(length);
        if granted.written > Instant::now() + AHEAD {
            sleep_until(granted.written).await;
        }
        Ok(())
    }
}
