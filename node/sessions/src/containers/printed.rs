//! Output of a run.
//!
//! Followers continue a stream from the run's result, so a log only grows, and the result is a prefix
//! of it. The end of a long stream is therefore held back until the run is over.

use std::collections::VecDeque;
use std::time::Duration;

use quorun_judge::OUTPUT_EXCESS;
use quorun_model::Output;
use quorun_sandbox::attempt::files::JobFiles;
use quorun_sandbox::attempt::output_log::{OutputLog, Stream};
use quorun_sandbox::attempt::text;
use tokio::sync::{Semaphore, SemaphorePermit};

/// Size of the beginning that is kept of each stream of a run in the background, in bytes.
pub const MAX_KEPT: u64 = 32 << 20;
/// Output files with the stdout and the stderr of such a run, if they exceed its `output_kb`.
pub const WHOLE_OUTPUT: [&str; 2] = ["__session__/stdout", "__session__/stderr"];
/// Room for the line that names a gap, in bytes.
const GAP_LINE: usize = 40;

/// Treatment of output beyond `output_kb`.
#[derive(Clone, Copy)]
pub(super) enum Excess<'a> {
    /// It is dropped, and much of it ends the run.
    Kill,
    /// The beginning and the end of the stream share `output_kb`.
    Truncate,
    /// It is kept while there is room in this memory, and so is the end of the stream.
    Keep(&'a Semaphore),
}

pub(super) struct Printed<'a> {
    pub(super) log: OutputLog,
    /// Size up to which a stream is part of the result, in bytes.
    inline: u64,
    excess: Excess<'a>,
    taken: Option<SemaphorePermit<'a>>,
    total: u64,
    /// Set for a stream whose log takes no more.
    tails: [Option<Tail>; 2],
}

/// The last bytes of a stream.
struct Tail {
    bytes: VecDeque<u8>,
    capacity: usize,
    /// Number of bytes between the log and these.
    omitted: u64,
}

impl Tail {
    fn push(&mut self, bytes: &[u8]) {
        self.bytes.extend(bytes);
        self.omit(self.bytes.len().saturating_sub(self.capacity));
    }

    fn omit(&mut self, count: usize) {
        self.omitted += self.bytes.drain(..count).len() as u64;
    }

    /// Returns the rest of the stream: the line about a gap, and whole characters.
    fn finish(&mut self) -> Vec<u8> {
        let mut rest = Vec::new();
        if self.omitted > 0 {
            self.omit(GAP_LINE.min(self.bytes.len()));
            let first = self.bytes.iter().take(3);
            self.omit(first.take_while(|byte| matches!(byte, 0x80..=0xbf)).count());
            rest = format!("\n[{} bytes left out]\n", self.omitted).into_bytes();
        }
        rest.extend(&self.bytes);
        rest
    }
}

impl<'a> Printed<'a> {
    pub(super) const fn new(log: OutputLog, output_kb: u64, excess: Excess<'a>) -> Self {
        Self {
            log,
            inline: output_kb << 10,
            excess,
            taken: None,
            total: 0,
            tails: [None, None],
        }
    }

    /// Adds bytes. Returns `false` if the log has no room for all of them.
    pub(super) fn push(&mut self, stream: Stream, bytes: &[u8]) -> bool {
        let length = bytes.len() as u64;
        self.total += length;
        if let Some(tail) = &mut self.tails[stream.index()] {
            tail.push(bytes);
            return false;
        }

        let before = self.log.len(stream);
        let head = match self.excess {
            Excess::Truncate => self.inline / 2,
            Excess::Kill | Excess::Keep(_) => self.inline,
        };
        let after = before + length;
        // Beyond its head, a stream in the background takes memory that all runs of the node share.
        let fits = after <= head || after <= MAX_KEPT && self.take_room(length);
        if fits {
            self.log.push(stream, bytes);
            return true;
        }

        let (fitting, rest) = bytes.split_at(head.saturating_sub(before) as usize);
        self.log.push(stream, fitting);
        self.begin_tail(stream).push(rest);
        false
    }

    fn begin_tail(&mut self, stream: Stream) -> &mut Tail {
        let incomplete = self.log.cut(stream);
        let logged = self.log.len(stream);
        let capacity = match self.excess {
            Excess::Kill => 0,
            Excess::Truncate => self.inline - logged,
            Excess::Keep(_) => {
                let note = format!(
                    "\r\n[output after {logged} bytes is not kept, except for its end; write it to a file]\r\n"
                );
                self.log.push(Stream::Stderr, note.as_bytes());
                self.inline / 2
            }
        };
        self.tails[stream.index()].insert(Tail {
            bytes: incomplete.into(),
            capacity: capacity as usize,
            omitted: 0,
        })
    }

    fn take_room(&mut self, bytes: u64) -> bool {
        let Excess::Keep(room) = self.excess else {
            return false;
        };
        let Ok(more) = room.try_acquire_many(bytes as u32) else {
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
        matches!(self.excess, Excess::Kill) && self.total > self.inline * OUTPUT_EXCESS
    }

    /// Returns the output of the job, and the size of the gap within each stream.
    pub(super) async fn finish(mut self, store: &JobFiles) -> (Output, [u64; 2]) {
        let mut is_cut = [false; 2];
        let mut gaps = [0; 2];
        for stream in Stream::ALL {
            let Some(tail) = &mut self.tails[stream.index()] else {
                continue;
            };
            is_cut[stream.index()] = tail.omitted > 0;
            if !matches!(self.excess, Excess::Kill) {
                self.log.push(stream, &tail.finish());
                gaps[stream.index()] = tail.omitted;
            }
        }

        let mut streams = <[_; 2]>::from(self.log.finish());
        let mut files = Vec::new();
        for (n, bytes) in streams.iter_mut().enumerate() {
            if bytes.len() as u64 > self.inline {
                files.push(store.output(WHOLE_OUTPUT[n], bytes.clone()).await);
                bytes.truncate(text::complete_len(&bytes[..self.inline as usize]));
                is_cut[n] = true;
            }
        }

        let [stdout, stderr] = streams;
        let [stdout_truncated, stderr_truncated] = is_cut;
        let output = Output {
            stdout,
            stderr,
            stdout_truncated,
            stderr_truncated,
            files,
            ..Output::default()
        };
        (output, gaps)
    }
}

/// Pauses after a piece of surplus output, because endless output must not keep the node busy.
pub(super) async fn slow_down(piece: &[u8]) {
    if piece.len() > 4096 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn truncation_accounts_for_every_byte() {
        for count in [0, 51, 52, 101, 102, 103, 2000] {
            for (shift, piece) in (0..10).flat_map(|n| [(n, 1), (n, 7), (n, 4096)]) {
                let text = "-".repeat(shift) + &"aé€😀".repeat(count);
                let mut printed = Printed::new(OutputLog::default(), 1, Excess::Truncate);
                for bytes in text.as_bytes().chunks(piece) {
                    printed.push(Stream::Stdout, bytes);
                }
                assert!(!printed.is_flooded());

                let (output, [gap, _]) = printed.finish(&JobFiles::new(None, None)).await;
                let kept = std::str::from_utf8(&output.stdout).unwrap();
                assert_eq!(output.stdout_truncated, text.len() > 1024);
                if !output.stdout_truncated {
                    assert_eq!(kept, text);
                    continue;
                }
                let line = format!("\n[{gap} bytes left out]\n");
                let (head, tail) = kept.split_once(&line).unwrap();
                assert!(text.starts_with(head) && text.ends_with(tail));
                assert_eq!(head.len() + gap as usize + tail.len(), text.len());
                assert!((990..=1024).contains(&kept.len()), "{}", kept.len());
            }
        }
    }

    #[tokio::test]
    async fn background_keeps_the_end_without_room() {
        let room = Semaphore::new(2000);
        let log = OutputLog::default();
        let mut printed = Printed::new(log.clone(), 1, Excess::Keep(&room));
        for n in 0..5000 {
            printed.push(Stream::Stdout, format!("{n}\n").as_bytes());
        }

        let (output, _) = printed.finish(&JobFiles::new(None, None)).await;
        let (whole, _) = log.finish();
        assert!(whole.starts_with(&output.stdout) && whole.ends_with(b"\n4999\n"));
        assert!((3000..3600).contains(&whole.len()), "{}", whole.len());
    }
}
