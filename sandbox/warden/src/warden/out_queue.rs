//! Queue of events for the node.

use std::io;
use std::time::{Duration, Instant};

use quorun_warden::protocol::{self, Event, MAX_OUTPUT};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;
use rustix::stdio;

/// Length of the output queue, in bytes, beyond which the warden stops reading from programs. The
/// programs then block, and the warden's memory stays bounded.
pub(super) const OUT_HIGH: usize = 1 << 20;

/// Time that a program's output may wait in the queue for more output or for the program's end.
/// Each message passes through the engine's processes and costs them a tenth of a short program's
/// own time. Most programs are short.
const LINGER: Duration = Duration::from_millis(4);

/// Length of the output queue, in bytes, at which it is sent without waiting for more.
const LINGER_BYTES: usize = 4 << 10;

/// Queue of encoded frames for the node.
#[derive(Debug, Default)]
pub(super) struct OutQueue {
    bytes: Vec<u8>,
    written: usize,
    /// Latest time at which the queue is written, or `None` if it is empty.
    due: Option<Instant>,
}

impl OutQueue {
    pub(super) fn len(&self) -> usize {
        self.bytes.len() - self.written
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(super) fn push(&mut self, event: &Event) -> io::Result<()> {
        protocol::encode(event, &mut self.bytes).map_err(io::Error::other)
    }

    /// Sets the deadline for the frame that was pushed last. With `may` it may wait for more
    /// frames.
    pub(super) fn linger(&mut self, may: bool) {
        let now = Instant::now();
        let due = if may && self.len() < LINGER_BYTES {
            now + LINGER
        } else {
            now
        };
        self.due = Some(self.due.map_or(due, |earlier| earlier.min(due)));
    }

    pub(super) fn is_due(&self, now: Instant) -> bool {
        !self.is_empty() && self.due.is_none_or(|due| due <= now)
    }

    /// Returns the time at which the queue becomes due, if that is in the future.
    pub(super) fn due_later(&self, now: Instant) -> Option<Instant> {
        self.due.filter(|due| *due > now && !self.is_empty())
    }

    /// Waits for the node to read while the queue is too long. A short queue is not written yet,
    /// because each write wakes the node.
    pub(super) fn wait_for_room(&mut self) -> io::Result<()> {
        if self.len() >= MAX_OUTPUT {
            self.flush()?;
        }
        while self.len() > OUT_HIGH {
            let stdout = stdio::stdout();
            match poll(&mut [PollFd::new(&stdout, PollFlags::OUT)], None) {
                Ok(_) | Err(Errno::INTR) => self.flush()?,
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Writes as much as the node reads, if the queue is due.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        if !self.is_due(Instant::now()) {
            return Ok(());
        }
        while !self.is_empty() {
            match rustix::io::write(stdio::stdout(), &self.bytes[self.written..]) {
                Ok(length) => self.written += length,
                Err(Errno::AGAIN) => break,
                Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        if self.is_empty() {
            self.written = 0;
            self.due = None;
            if self.bytes.capacity() > 4 * MAX_OUTPUT {
                self.bytes = Vec::new();
            } else {
                self.bytes.clear();
            }
        } else if self.written > OUT_HIGH {
            self.bytes.drain(..self.written);
            self.written = 0;
        }
        Ok(())
    }
}
