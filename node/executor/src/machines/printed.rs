//! Output of a run.

use quorun_ledger::Output;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::files::JobFiles;
use crate::output_log::{OutputLog, Stream};
use crate::task::OUTPUT_EXCESS;
use crate::text;

/// Size up to which each stream of a run in the background is kept, in bytes.
pub const MAX_KEPT: u64 = 32 << 20;
/// Output files with the stdout and the stderr of such a run, if they exceed its `output_kb`.
pub const WHOLE_OUTPUT: [&str; 2] = ["__session__/stdout", "__session__/stderr"];

pub(super) struct Printed<'a> {
    pub(super) log: OutputLog,
    /// Size up to which a stream is part of the result, in bytes.
    inline: u64,
    /// Memory for more, if the run is in the background.
    room: Option<&'a Semaphore>,
    taken: Option<SemaphorePermit<'a>>,
    total: u64,
    is_cut: [bool; 2],
}

impl<'a> Printed<'a> {
    pub(super) const fn new(log: OutputLog, output_kb: u64, room: Option<&'a Semaphore>) -> Self {
        Self {
            log,
            inline: output_kb << 10,
            room,
            taken: None,
            total: 0,
            is_cut: [false; 2],
        }
    }

    /// Adds bytes. Returns `false` if there is no room for all of them.
    pub(super) fn push(&mut self, stream: Stream, bytes: &[u8]) -> bool {
        self.total += bytes.len() as u64;
        if self.is_cut[stream.index()] {
            return false;
        }
        let (before, length) = (self.log.len(stream), bytes.len() as u64);
        if before + length <= self.inline || before + length <= MAX_KEPT && self.take_room(length) {
            self.log.push(stream, bytes);
            return true;
        }
        self.log.push(
            stream,
            &bytes[..self.inline.saturating_sub(before) as usize],
        );
        self.log.cut(stream);
        self.is_cut[stream.index()] = true;
        if self.room.is_some() {
            self.log.push(
                Stream::Stderr,
                format!("\r\n[output after {before} bytes is not kept; write it to a file]\r\n")
                    .as_bytes(),
            );
        }
        false
    }

    fn take_room(&mut self, bytes: u64) -> bool {
        let Some(more) = self
            .room
            .and_then(|room| room.try_acquire_many(bytes as u32).ok())
        else {
            return false;
        };
        match &mut self.taken {
            Some(taken) => taken.merge(more),
            none => *none = Some(more),
        }
        true
    }

    /// Returns whether the run must end for its output.
    pub(super) const fn is_flooded(&self) -> bool {
        self.room.is_none() && self.total > self.inline * OUTPUT_EXCESS
    }

    pub(super) async fn finish(self, store: &JobFiles) -> Output {
        let (mut streams, mut is_cut, mut files) =
            (<[_; 2]>::from(self.log.finish()), self.is_cut, Vec::new());
        for (n, bytes) in streams.iter_mut().enumerate() {
            if bytes.len() as u64 > self.inline {
                files.push(store.output(WHOLE_OUTPUT[n], bytes.clone()).await);
                bytes.truncate(text::complete_len(&bytes[..self.inline as usize]));
                is_cut[n] = true;
            }
        }
        let ([stdout, stderr], [stdout_truncated, stderr_truncated]) = (streams, is_cut);
        Output {
            stdout,
            stderr,
            stdout_truncated,
            stderr_truncated,
            files,
            ..Output::default()
        }
    }
}
