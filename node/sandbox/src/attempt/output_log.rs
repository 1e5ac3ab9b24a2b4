//! Output log of a running job. The job's result and the clients that follow the job are served
//! from the same buffer.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorun_model::job::TestResult;
use quorun_warden::protocol;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::attempt::text;

/// Maximum length of a chunk, in bytes.
const MAX_CHUNK: usize = 64 << 10;

/// Time for which an incomplete character waits for its remaining bytes in an interactive job. The
/// bytes may not be text at all, and the program may be waiting for a reply to them.
const INCOMPLETE_DELAY: Duration = Duration::from_millis(50);

/// Maximum number of sections whose order is known. A reader that is further behind gets the oldest
/// output of one stream before that of the other.
const MAX_SECTIONS: usize = 1024;

/// Output stream of a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Stream {
    /// The program's stdout.
    Stdout,
    /// The program's stderr.
    Stderr,
}

impl Stream {
    /// Both streams, in the order of their indices.
    pub const ALL: [Self; 2] = [Self::Stdout, Self::Stderr];

    /// Returns the index of the stream in an array with an item for each stream.
    #[must_use]
    pub const fn index(self) -> usize {
        self as usize
    }
}

impl From<protocol::Stream> for Stream {
    fn from(stream: protocol::Stream) -> Self {
        match stream {
            protocol::Stream::Stdout => Self::Stdout,
            protocol::Stream::Stderr => Self::Stderr,
        }
    }
}

/// Part of the run step's unmodified output. Output beyond the job's limit is not included.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chunk {
    /// Stream to which the program wrote.
    pub stream: Stream,
    /// Position of the first byte in the stream.
    pub offset: u64,
    /// The bytes.
    pub data: Bytes,
}

/// Result of a test case, available as soon as the case has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CaseEnded {
    /// Index of the test case, starting at 0.
    pub index: u32,
    /// Result of the case without the program's output, which may be secret. The job's result
    /// contains that output.
    pub result: TestResult,
}

/// Next item of an output log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogChunk {
    /// The program has printed something.
    Output(Chunk),
    /// A test case has ended.
    Case(Box<CaseEnded>),
}

/// Output log of an attempt. Clones share the same log.
///
/// - A reader delays neither the program nor other readers. A slow one gets larger chunks.
/// - Text is not split within a character.
/// - If the job starts again, its log does too. Readers keep their positions, so they do not
///   receive anything twice.
#[derive(Clone, Debug, Default)]
pub struct OutputLog(watch::Sender<Contents>);

#[derive(Debug, Default)]
struct Contents {
    streams: [StreamLog; 2],
    /// The latest sections of output, in the order in which they were printed: the stream, and its
    /// readable length at the end of the section. Neighbouring sections differ in their streams.
    sections: VecDeque<(Stream, usize)>,
    cases: Vec<TestResult>,
    closed: bool,
}

#[derive(Debug, Default)]
struct StreamLog {
    bytes: Bytes,
    /// Length of the part that can be read. It excludes an incomplete character at the end.
    readable: usize,
    /// Arrival time of that incomplete character.
    incomplete_since: Option<Instant>,
}

impl OutputLog {
    /// Reads the log from a position on. The reader already has `printed` bytes of each stream, and
    /// `cases` test cases.
    #[must_use]
    pub fn read(&self, printed: [u64; 2], cases: u32) -> OutputReader {
        OutputReader {
            log: self.0.subscribe(),
            position: Position {
                printed: printed.map(|length| usize::try_from(length).unwrap_or(usize::MAX)),
                cases: cases as usize,
            },
            until: None,
        }
    }

    /// Frees the log's memory and ends its readers, even if they have not read everything.
    pub fn close(&self) {
        self.0.send_replace(Contents {
            closed: true,
            ..Contents::default()
        });
    }

    /// Clears the log because the job starts again.
    pub fn restart(&self) {
        self.0.send_replace(Contents::default());
    }

    /// Appends output of the program.
    pub fn push(&self, stream: Stream, data: &[u8]) {
        self.0.send_modify(|contents| contents.push(stream, data));
    }

    /// Handles the truncation of a stream: removes an incomplete character at its end, and returns it.
    pub fn cut(&self, stream: Stream) -> Vec<u8> {
        let mut incomplete = Vec::new();
        self.0.send_modify(|contents| {
            let log = &mut contents.streams[stream.index()];
            incomplete = log.bytes[log.readable..].to_vec();
            log.bytes.truncate(log.readable);
            log.incomplete_since = None;
        });
        incomplete
    }

    /// Appends the result of a test case, without its output.
    pub fn push_case(&self, result: TestResult) {
        self.0.send_modify(|contents| contents.cases.push(result));
    }

    /// Returns the length of a stream so far, in bytes.
    pub fn len(&self, stream: Stream) -> u64 {
        self.0.borrow().streams[stream.index()].bytes.len() as u64
    }

    /// Makes an incomplete character readable once its remaining bytes are overdue, or waits
    /// forever if there is none. This method is cancel safe.
    pub async fn release_incomplete(&self) {
        let since = self.0.borrow().incomplete_since();
        let Some(since) = since else {
            return std::future::pending().await;
        };
        tokio::time::sleep_until(since + INCOMPLETE_DELAY).await;
        self.0.send_modify(|contents| contents.release(since));
    }

    /// Makes the rest of the output readable, and returns the whole stdout and stderr.
    pub fn finish(&self) -> (Bytes, Bytes) {
        self.0
            .send_modify(|contents| contents.release(Instant::now()));
        let [stdout, stderr] = &self.0.borrow().streams;
        (stdout.bytes.clone(), stderr.bytes.clone())
    }

    /// Returns the order of the whole output, as the [result](quorun_model::Output::order) has it.
    pub fn order(&self) -> Vec<u32> {
        let contents = self.0.borrow();
        let mut printed = [0; 2];
        let mut lengths = Vec::with_capacity(contents.sections.len() + 1);
        for &(stream, end) in &contents.sections {
            // Sections differ from their neighbours, so only the first one can be out of turn.
            if lengths.len() % 2 != stream.index() {
                lengths.push(0);
            }
            let start = std::mem::replace(&mut printed[stream.index()], end);
            lengths.push(u32::try_from(end - start).unwrap_or(u32::MAX));
        }
        if lengths.len() <= 2 {
            lengths.clear();
        }
        lengths
    }
}

impl Contents {
    fn push(&mut self, stream: Stream, data: &[u8]) {
        let log = &mut self.streams[stream.index()];
        // This does not copy, because readers hold copies of their chunks.
        let mut bytes = BytesMut::from(std::mem::take(&mut log.bytes));
        bytes.extend_from_slice(data);
        log.bytes = bytes.freeze();
        let complete = text::complete_len(&log.bytes);
        log.incomplete_since = (complete < log.bytes.len()).then(Instant::now);
        self.make_readable(stream, complete);
    }

    fn make_readable(&mut self, stream: Stream, length: usize) {
        let log = &mut self.streams[stream.index()];
        if length <= log.readable {
            return;
        }
        log.readable = length;
        match self.sections.back_mut() {
            Some((last, end)) if *last == stream => *end = length,
            _ => {
                if self.sections.len() == MAX_SECTIONS {
                    self.sections.pop_front();
                }
                self.sections.push_back((stream, length));
            }
        }
    }

    fn incomplete_since(&self) -> Option<Instant> {
        let since = self.streams.iter().map(|log| log.incomplete_since);
        since.flatten().min()
    }

    /// Makes the incomplete characters readable that have arrived up to this time.
    fn release(&mut self, arrived: Instant) {
        for stream in Stream::ALL {
            let log = &mut self.streams[stream.index()];
            if log.incomplete_since.is_some_and(|since| since <= arrived) {
                log.incomplete_since = None;
                let length = log.bytes.len();
                self.make_readable(stream, length);
            }
        }
    }

    /// Returns the position behind everything that can be read.
    fn end(&self) -> Position {
        Position {
            printed: self.streams.each_ref().map(|log| log.readable),
            cases: self.cases.len(),
        }
    }

    /// Returns the next chunk between two positions.
    fn chunk(&self, from: &Position, until: &Position) -> Option<LogChunk> {
        let section = self.sections.iter().find_map(|&(stream, end)| {
            let start = from.printed[stream.index()];
            let end = end.min(until.printed[stream.index()]);
            (start < end).then_some((stream, start..end))
        });
        if let Some((stream, range)) = section {
            let offset = range.start as u64;
            let bytes = &self.streams[stream.index()].bytes[range];
            let length = match bytes.get(..MAX_CHUNK) {
                Some(beginning) if bytes.len() > MAX_CHUNK => text::complete_len(beginning),
                _ => bytes.len(),
            };
            return Some(LogChunk::Output(Chunk {
                stream,
                offset,
                data: Bytes::copy_from_slice(&bytes[..length]),
            }));
        }
        if from.cases >= until.cases {
            return None;
        }
        Some(LogChunk::Case(Box::new(CaseEnded {
            index: u32::try_from(from.cases).unwrap_or(u32::MAX),
            result: self.cases.get(from.cases)?.clone(),
        })))
    }
}

/// Position in a log.
#[derive(Clone, Copy, Debug)]
struct Position {
    /// Number of bytes of each stream before the position.
    printed: [usize; 2],
    /// Number of test cases before the position.
    cases: usize,
}

impl Position {
    /// Returns whether there is output or a test case between this position and another.
    fn is_before(&self, other: &Self) -> bool {
        let mut streams = self.printed.iter().zip(&other.printed);
        self.cases < other.cases || streams.any(|(own, other)| own < other)
    }
}

/// Reader of an output log.
#[derive(Debug)]
pub struct OutputReader {
    log: watch::Receiver<Contents>,
    position: Position,
    /// Position at which a limited reader stops.
    until: Option<Position>,
}

impl OutputReader {
    /// Limits the reader to the chunks that exist now.
    #[must_use]
    pub fn until_now(mut self) -> Self {
        let end = self.log.borrow().end();
        self.until = Some(end);
        self
    }

    /// Returns whether the end of this reader is that of a limited one, and not that of the log.
    #[must_use]
    pub fn is_up_to_date(&self) -> bool {
        self.until.is_some() && !self.log.borrow().closed
    }

    /// Waits for the next chunk and returns it. Returns `None` if the log was closed, even if the
    /// reader has not read all of it, or if a limited reader has read all its chunks.
    pub async fn next(&mut self) -> Option<LogChunk> {
        let Self {
            log,
            position,
            until,
        } = self;
        let contents = match until {
            Some(_) => log.borrow(),
            None => {
                let news = |log: &Contents| log.closed || position.is_before(&log.end());
                log.wait_for(news).await.ok()?
            }
        };
        let until = until.unwrap_or_else(|| contents.end());
        let chunk = contents.chunk(position, &until)?;
        match &chunk {
            LogChunk::Output(chunk) => position.printed[chunk.stream.index()] += chunk.data.len(),
            LogChunk::Case(_) => position.cases += 1,
        }
        Some(chunk)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use quorun_model::job::{Outcome, TestCase, Verdict};

    use super::*;

    /// Returns everything that a reader can read now: a letter for the stream, the offset and the
    /// output, or the index of a test case.
    fn read(reader: &mut OutputReader) -> Vec<String> {
        let chunks = std::iter::from_fn(|| reader.next().now_or_never()?);
        let rendered = chunks.map(|chunk| match chunk {
            LogChunk::Output(Chunk {
                stream,
                offset,
                data,
            }) => {
                let letter = ["o", "e"][stream.index()];
                format!("{letter}{offset} {}", data.escape_ascii())
            }
            LogChunk::Case(case) => case.index.to_string(),
        });
        rendered.collect()
    }

    fn case() -> TestResult {
        let outcome = Outcome::without_run(Verdict::Accepted, "x");
        TestResult::new(&TestCase::default(), outcome)
    }

    #[test]
    fn readers_get_output_in_its_order() {
        let log = OutputLog::default();
        let mut first = log.read([0, 0], 0);
        assert!(read(&mut first).is_empty());
        log.push(Stream::Stdout, b"a");
        assert_eq!(read(&mut first), ["o0 a"]);
        log.push(Stream::Stderr, b"E");
        log.push(Stream::Stdout, b"b");
        log.push(Stream::Stdout, b"c");
        let rest = ["e0 E", "o1 bc"];
        assert_eq!(read(&mut first), rest);
        assert_eq!(read(&mut log.read([0, 0], 0)), ["o0 a", rest[0], rest[1]]);
        assert_eq!(read(&mut log.read([2, 0], 0)), ["e0 E", "o2 c"]);
        assert!(read(&mut log.read([u64::MAX, 2], 9)).is_empty());
        let (stdout, stderr) = log.finish();
        assert_eq!((&stdout[..], &stderr[..]), (&b"abc"[..], &b"E"[..]));
    }

    #[test]
    fn result_has_order_of_output() {
        let order = |printed: &[(Stream, &str)]| {
            let log = OutputLog::default();
            for (stream, text) in printed {
                log.push(*stream, text.as_bytes());
            }
            log.finish();
            log.order()
        };
        let (out, err) = (Stream::Stdout, Stream::Stderr);
        assert!(order(&[]).is_empty());
        assert!(order(&[(out, "a"), (out, "b"), (err, "c")]).is_empty());
        assert_eq!(order(&[(err, "a"), (out, "bc")]), [0, 1, 2]);
        assert_eq!(order(&[(out, "a"), (err, "b"), (out, "cd")]), [1, 1, 2]);
        let many = [(err, "a"), (out, "b")].repeat(MAX_SECTIONS);
        let lengths = order(&many);
        assert!(lengths.len() <= MAX_SECTIONS + 1);
        assert_eq!(lengths.iter().sum::<u32>() as usize, many.len());
    }

    #[test]
    fn reader_far_behind_gets_everything() {
        let log = OutputLog::default();
        for _ in 0..MAX_SECTIONS {
            log.push(Stream::Stdout, b"o");
            log.push(Stream::Stderr, b"e");
        }
        assert_eq!(log.0.borrow().sections.len(), MAX_SECTIONS);
        let mut reader = log.read([0, 0], 0);
        let mut lengths = [0; 2];
        while let Some(Some(LogChunk::Output(chunk))) = reader.next().now_or_never() {
            assert_eq!(chunk.offset, lengths[chunk.stream.index()]);
            lengths[chunk.stream.index()] += chunk.data.len() as u64;
        }
        assert_eq!(lengths, [MAX_SECTIONS as u64; 2]);
    }

    #[test]
    fn restart_does_not_repeat_chunks() {
        let log = OutputLog::default();
        let mut reader = log.read([0, 0], 0);
        log.push(Stream::Stdout, b"abc");
        log.push_case(case());
        assert_eq!(read(&mut reader), ["o0 abc", "0"]);
        log.restart();
        log.push(Stream::Stdout, b"ab");
        log.push(Stream::Stderr, b"E");
        log.push_case(case());
        assert_eq!(read(&mut reader), ["e0 E"]);
        log.push(Stream::Stdout, b"cdef");
        log.push_case(case());
        assert_eq!(read(&mut reader), ["o3 def", "1"]);
        assert_eq!(&log.finish().0[..], b"abcdef");
    }

    #[test]
    fn chunks_do_not_split_characters() {
        let log = OutputLog::default();
        let text = format!("a{}", "\u{20ac}\u{1f600}".repeat(20_000));
        let mut reader = log.read([0, 0], 0);
        let mut pieces = Vec::new();
        let (first, second) = text.as_bytes().split_at(70_003);
        for part in [first, second] {
            log.push(Stream::Stdout, part);
            while let Some(Some(LogChunk::Output(chunk))) = reader.next().now_or_never() {
                assert!(chunk.data.len() <= MAX_CHUNK);
                pieces.push(String::from_utf8(chunk.data.to_vec()).unwrap());
            }
        }
        assert!(pieces.len() > 2);
        assert_eq!(pieces.concat(), text);
    }

    #[test]
    fn binary_output_arrives_unchanged() {
        let log = OutputLog::default();
        let mut reader = log.read([0, 0], 0);
        log.push(Stream::Stdout, b"a\xe2");
        assert_eq!(read(&mut reader), ["o0 a"]);
        log.push(Stream::Stdout, b"\xff\xf0\x90");
        assert_eq!(read(&mut reader), [r"o1 \xe2\xff"]);
        assert_eq!(&log.finish().0[..], b"a\xe2\xff\xf0\x90");
        assert_eq!(read(&mut reader), [r"o3 \xf0\x90"]);
    }

    #[tokio::test(start_paused = true)]
    async fn overdue_character_is_released() {
        let log = OutputLog::default();
        let mut reader = log.read([0, 0], 0);
        log.push(Stream::Stderr, b"\xe2");
        assert!(read(&mut reader).is_empty());
        log.release_incomplete().await;
        assert_eq!(read(&mut reader), [r"e0 \xe2"]);
        assert!(log.release_incomplete().now_or_never().is_none());
    }

    #[test]
    fn truncation_drops_incomplete_character() {
        let log = OutputLog::default();
        log.push(Stream::Stdout, b"ab\xe2\x82");
        log.cut(Stream::Stdout);
        assert_eq!(&log.finish().0[..], b"ab");
    }

    #[test]
    fn limited_reader_does_not_wait() {
        let log = OutputLog::default();
        let ended = |reader: &mut OutputReader| reader.next().now_or_never() == Some(None);
        let mut nothing = log.read([0, 0], 0).until_now();
        assert!(ended(&mut nothing) && nothing.is_up_to_date());
        log.push(Stream::Stdout, b"abc");
        let mut reader = log.read([1, 0], 0).until_now();
        log.push(Stream::Stdout, b"def");
        log.push_case(case());
        assert_eq!(read(&mut reader), ["o1 bc"]);
        assert!(ended(&mut reader) && reader.is_up_to_date());
        // A reader may miss chunks when the log is closed. The job's result contains them.
        let mut late = log.read([0, 0], 0).until_now();
        log.close();
        assert!(ended(&mut late) && !late.is_up_to_date());
    }

    #[tokio::test]
    async fn closing_frees_memory_and_ends_readers() {
        let log = OutputLog::default();
        log.push(Stream::Stdout, b"abc");
        let mut reader = log.read([0, 0], 0);
        let (stdout, _) = log.finish();
        assert!(!stdout.is_unique());
        log.close();
        assert!(stdout.is_unique());
        assert!(reader.next().await.is_none());
    }
}
