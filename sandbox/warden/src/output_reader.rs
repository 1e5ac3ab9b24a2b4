//! Stdout and stderr of a program.

use std::os::fd::OwnedFd;
use std::time::Instant;

use quorun_warden::protocol::MAX_OUTPUT;
use rustix::io::Errno;

use crate::output_pace::OutputPace;

/// Reader of one output stream of a program.
#[derive(Debug)]
pub(crate) struct OutputReader {
    fd: Option<OwnedFd>,
    cap: u64,
    /// Number of bytes read so far, including those beyond the limit.
    pub(crate) total: u64,
    /// `None` if output is read as soon as it comes.
    pace: Option<OutputPace>,
}

/// A chunk of output, cut to the part within the limit.
#[derive(Debug)]
pub(crate) struct OutputChunk {
    pub(crate) offset: u64,
    pub(crate) length: usize,
}

impl OutputReader {
    pub(crate) fn new(fd: OwnedFd, cap: u64) -> Self {
        let fd = rustix::io::ioctl_fionbio(&fd, true).is_ok().then_some(fd);
        Self {
            fd,
            cap,
            total: 0,
            pace: None,
        }
    }

    /// Lets the output collect in its pipe between two reads.
    pub(crate) fn read_in_batches(&mut self) {
        self.pace = Some(OutputPace::new(Instant::now()));
    }

    /// Counts the output from 0 again.
    pub(crate) fn restart(&mut self) {
        self.total = 0;
        if self.pace.is_some() {
            self.read_in_batches();
        }
    }

    /// Returns the time until which the warden need not wait for output.
    pub(crate) fn paused_until(&self, now: Instant) -> Option<Instant> {
        self.pace.as_ref()?.paused_until(now)
    }

    pub(crate) fn fd(&self) -> Option<&OwnedFd> {
        self.fd.as_ref()
    }

    pub(crate) fn truncated(&self) -> bool {
        self.total > self.cap
    }

    /// Reads once into `buffer`. Returns `None` if there is no output now, or if the stream has
    /// ended. The chunk is empty if all of it is beyond the limit.
    pub(crate) fn read(&mut self, buffer: &mut [u8; MAX_OUTPUT]) -> Option<OutputChunk> {
        let fd = self.fd.as_ref()?;
        loop {
            match rustix::io::read(fd, &mut buffer[..]) {
                Ok(0) => {
                    self.fd = None;
                    return None;
                }
                Ok(length) => {
                    let offset = self.total;
                    self.total += length as u64;
                    if let Some(pace) = &mut self.pace
                        && length < buffer.len()
                    {
                        pace.emptied(fd, self.total, Instant::now());
                    }
                    let room =
                        usize::try_from(self.cap.saturating_sub(offset)).unwrap_or(usize::MAX);
                    return Some(OutputChunk {
                        offset,
                        length: length.min(room),
                    });
                }
                Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => return None,
                Err(_) => {
                    self.fd = None;
                    return None;
                }
            }
        }
    }
}
