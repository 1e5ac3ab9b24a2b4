//! Stream cursor of a follower: how far it has come, and what it has not received yet. With it, a
//! client can resume an interrupted event stream on any node.
//!
//! A position consists of an attempt, the number of bytes received from its stdout and its stderr,
//! and the number of its test cases. The output of an attempt is the same whether it comes from the
//! node that runs the attempt or from the committed result. The position is therefore all the state
//! that is needed, and the client keeps it.

use std::fmt;
use std::str::FromStr;

use bytes::Bytes;
use quorun_model::JobState;
use quorun_sandbox::Stream as Std;

/// Upper bound of the length of a position, in bytes.
const MAX_TEXT: usize = 80;
/// Last part of the position after which no event follows.
const END: &str = "end";

/// Position of a follower. Its text form is the id of an event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// Number of the attempt. 0 before the first one.
    pub attempt: u32,
    /// Number of bytes received from stdout and from stderr.
    pub received: [u64; 2],
    /// Number of test cases received.
    pub cases: u32,
    /// True if the end of the job was received.
    pub ended: bool,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [stdout, stderr] = self.received;
        write!(f, "{}-{stdout}-{stderr}", self.attempt)?;
        if self.cases > 0 || self.ended {
            write!(f, "-{}", self.cases)?;
        }
        if self.ended {
            write!(f, "-{END}")?;
        }
        Ok(())
    }
}

/// Error for a text that is not a valid position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InvalidPosition;

impl FromStr for Position {
    type Err = InvalidPosition;

    fn from_str(text: &str) -> Result<Self, InvalidPosition> {
        if text.len() > MAX_TEXT {
            return Err(InvalidPosition);
        }
        let mut parts = text.split('-');
        let position = Self {
            attempt: number(parts.next())?,
            received: [number(parts.next())?, number(parts.next())?],
            cases: match parts.next() {
                None => 0,
                some => number(some)?,
            },
            ended: match parts.next() {
                None => false,
                Some(END) => true,
                Some(_) => return Err(InvalidPosition),
            },
        };
        match parts.next() {
            None => Ok(position),
            Some(_) => Err(InvalidPosition),
        }
    }
}

/// Parses a number that consists of digits only. `parse` would also accept a sign.
fn number<T: FromStr>(text: Option<&str>) -> Result<T, InvalidPosition> {
    let text = text.filter(|text| text.bytes().all(|byte| byte.is_ascii_digit()));
    text.and_then(|text| text.parse().ok())
        .ok_or(InvalidPosition)
}

/// Returns the number of the attempt whose output counts. A queued job has lost its previous
/// attempt, so its next one counts.
pub const fn current_attempt(state: JobState, attempt: u32) -> u32 {
    match state {
        JobState::Queued => attempt.saturating_add(1),
        JobState::Running | JobState::Finished => attempt,
    }
}

/// Event that declares the output received so far void.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replaced {
    /// Attempt that was received. `None` if the client sent an invalid position.
    pub attempt: Option<u32>,
    /// Attempt that replaces it. Its output starts from the beginning.
    pub by: u32,
}

/// Stream cursor: the position of a follower, and whether the client sent an invalid one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamCursor {
    position: Position,
    /// True if the client sent a position that cannot be parsed.
    unknown: bool,
}

impl StreamCursor {
    /// Creates a cursor from the id of the last event that the client received, if any.
    pub fn from_id(id: Option<&str>) -> Self {
        let (position, unknown) = match id.map(str::parse) {
            None => (Position::default(), false),
            Some(Ok(position)) => (
                Position {
                    ended: false,
                    ..position
                },
                false,
            ),
            Some(Err(InvalidPosition)) => (Position::default(), true),
        };
        Self { position, unknown }
    }

    /// Returns the current position.
    pub const fn position(&self) -> Position {
        self.position
    }

    fn has_received(&self) -> bool {
        let Position {
            received, cases, ..
        } = self.position;
        self.unknown || received != [0; 2] || cases > 0
    }

    /// Moves the cursor to an attempt. If the client has received output of another attempt,
    /// returns the event that declares it void.
    pub fn switch_to(&mut self, attempt: u32) -> Option<Replaced> {
        if self.position.attempt == attempt && !self.unknown {
            return None;
        }
        let replaced = self.has_received().then_some(Replaced {
            attempt: (!self.unknown).then_some(self.position.attempt),
            by: attempt,
        });
        *self = Self {
            position: Position {
                attempt,
                ..Position::default()
            },
            unknown: false,
        };
        replaced
    }

    /// Moves the cursor behind a chunk of output. Returns the part that was not received before,
    /// and its offset in bytes.
    ///
    /// A chunk that leaves a gap is skipped, and so are all chunks behind it. The job's result will
    /// contain them.
    pub fn take_output(&mut self, stream: Std, offset: u64, data: &Bytes) -> Option<(u64, Bytes)> {
        let received = &mut self.position.received[stream.index()];
        let known = usize::try_from(received.checked_sub(offset)?).ok()?;
        if known >= data.len() {
            return None;
        }
        let fresh = data.slice(known..);
        let from = *received;
        *received += fresh.len() as u64;
        Some((from, fresh))
    }

    /// Moves the cursor behind a test case. Returns whether the test case is the next one that was
    /// not received yet.
    pub fn take_case(&mut self, index: u32) -> bool {
        let news = index == self.position.cases;
        self.position.cases += u32::from(news);
        news
    }

    /// Records that the end of the job was sent.
    pub fn end(&mut self) {
        self.position.ended = true;
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn parses_only_valid_positions() {
        for text in ["0-0-0", "2-1024-0", "1-0-7-3", "3-5-6-0-end"] {
            let position: Position = text.parse().unwrap();
            assert_eq!(position.to_string(), text);
        }
        for text in [
            "",
            "1",
            "1-2",
            "1-2-",
            "-1-2-3",
            "1-+2-3",
            "1-2-3-4-5",
            "1-2-3-4-end-",
            "1-2-3-end",
            "4294967296-0-0",
            "1-18446744073709551616-0",
            "1- 2-3",
            "１-2-3",
            "1-2-3\n",
        ] {
            assert_eq!(text.parse::<Position>(), Err(InvalidPosition), "{text:?}");
        }
    }

    #[test]
    fn switching_the_attempt_voids_received_output() {
        let mut nothing = StreamCursor::from_id(None);
        assert_eq!(nothing.switch_to(1), None);
        assert_eq!(nothing.switch_to(2), None, "nothing of it was heard");
        let mut cursor = StreamCursor::from_id(Some("1-5-0"));
        assert_eq!(cursor.switch_to(1), None);
        let by = |attempt, by| Some(Replaced { attempt, by });
        assert_eq!(cursor.switch_to(2), by(Some(1), 2));
        assert_eq!(cursor.switch_to(2), None);
        assert_eq!(cursor.position().to_string(), "2-0-0");
        assert_eq!(
            StreamCursor::from_id(Some("9-1-0")).switch_to(2),
            by(Some(9), 2)
        );
        assert_eq!(StreamCursor::from_id(Some("9-0-0")).switch_to(2), None);
        assert_eq!(
            StreamCursor::from_id(Some("1-0-0-1")).switch_to(2),
            by(Some(1), 2)
        );
        let mut garbage = StreamCursor::from_id(Some("what"));
        assert_eq!(garbage.switch_to(0), by(None, 0));
        assert_eq!(garbage.switch_to(0), None);
    }

    /// Output of one attempt, and the size of the chunks in which its node sends it.
    #[derive(Clone, Debug)]
    struct Attempt {
        printed: [Vec<u8>; 2],
        cases: u32,
        cut: usize,
        /// Number of chunks that are seen live before the attempt or its node ends.
        seen: usize,
    }

    fn attempt() -> impl Strategy<Value = Attempt> {
        let printed = [vec(any::<u8>(), 0..40), vec(any::<u8>(), 0..40)];
        (printed, 0..4_u32, 1..9_usize, 0..30_usize).prop_map(|(printed, cases, cut, seen)| {
            Attempt {
                printed,
                cases,
                cut,
                seen,
            }
        })
    }

    enum LogChunk {
        Output(Std, u64, Bytes),
        Case(u32),
    }

    /// Returns the chunks that the attempt's node sends, always from the first byte.
    fn live(attempt: &Attempt) -> Vec<LogChunk> {
        let mut chunks = Vec::new();
        for stream in [Std::Stderr, Std::Stdout] {
            let mut offset = 0;
            for part in attempt.printed[stream.index()].chunks(attempt.cut) {
                let data = Bytes::copy_from_slice(part);
                chunks.push(LogChunk::Output(stream, offset, data));
                offset += part.len() as u64;
            }
        }
        chunks.extend((0..attempt.cases).map(LogChunk::Case));
        chunks
    }

    /// A client that accepts all events and detects gaps and repetitions.
    #[derive(Default)]
    struct Client {
        attempt: u32,
        printed: [Vec<u8>; 2],
        cases: u32,
        id: Option<String>,
    }

    impl Client {
        fn receive(&mut self, attempt: u32, cursor: &mut StreamCursor, chunk: &LogChunk) {
            match chunk {
                LogChunk::Output(stream, offset, data) => {
                    if let Some((from, fresh)) = cursor.take_output(*stream, *offset, data) {
                        let printed = &mut self.printed[stream.index()];
                        assert!(!fresh.is_empty());
                        assert_eq!(from, printed.len() as u64, "a gap or a repetition");
                        printed.extend_from_slice(&fresh);
                    }
                }
                LogChunk::Case(index) => {
                    if cursor.take_case(*index) {
                        assert_eq!(*index, self.cases);
                        self.cases += 1;
                    }
                }
            }
            assert_eq!(self.attempt, attempt);
            self.id = Some(cursor.position().to_string());
        }

        fn switch(&mut self, cursor: &mut StreamCursor, attempt: u32) {
            let void = self.printed.iter().any(|printed| !printed.is_empty()) || self.cases > 0;
            let replaced = cursor.switch_to(attempt);
            assert_eq!(
                replaced.is_some(),
                void && self.attempt != attempt,
                "told apart"
            );
            if let Some(replaced) = replaced {
                assert_eq!(replaced.attempt, Some(self.attempt));
                assert_eq!(replaced.by, attempt);
            }
            if self.attempt != attempt {
                *self = Self {
                    attempt,
                    id: self.id.take(),
                    ..Self::default()
                };
            }
            self.id = Some(cursor.position().to_string());
        }
    }

    proptest! {
        #[test]
        fn resumed_stream_has_no_gap_or_repetition(
            attempts in vec(attempt(), 1..4),
            breaks in vec(any::<bool>(), 1..30),
        ) {
            let mut breaks = breaks.into_iter().cycle();
            let mut client = Client::default();
            let mut cursor = StreamCursor::from_id(None);
            let last = attempts.len();
            for (number, attempt) in (1..).zip(&attempts) {
                client.switch(&mut cursor, number);
                let seen = attempt.seen.min(live(attempt).len());
                for (n, chunk) in live(attempt).iter().enumerate().take(seen) {
                    client.receive(number, &mut cursor, chunk);
                    if breaks.next() == Some(true) {
                        // Continue on another node, which starts at the first byte or at another
                        // point before the client's position.
                        cursor = StreamCursor::from_id(client.id.as_deref());
                        client.switch(&mut cursor, number);
                        for again in &live(attempt)[n / 2..=n] {
                            client.receive(number, &mut cursor, again);
                        }
                    }
                }
            }
            // The rest comes from the result, in one chunk.
            let end = &attempts[last - 1];
            let number = u32::try_from(last).unwrap();
            for stream in Std::ALL {
                let whole = Bytes::from(end.printed[stream.index()].clone());
                client.receive(number, &mut cursor, &LogChunk::Output(stream, 0, whole));
            }
            for index in 0..end.cases {
                client.receive(number, &mut cursor, &LogChunk::Case(index));
            }
            prop_assert_eq!(&client.printed, &end.printed);
            prop_assert_eq!(client.cases, end.cases);
        }

        #[test]
        fn any_text_is_parsed_without_panic(text in ".{0,100}", id in "[0-9end-]{0,40}") {
            for text in [text, id] {
                if let Ok(position) = text.parse::<Position>() {
                    prop_assert_eq!(position.to_string().parse(), Ok(position));
                }
                let mut cursor = StreamCursor::from_id(Some(&text));
                cursor.switch_to(3);
                cursor.take_output(Std::Stdout, u64::MAX, &Bytes::from_static(b"x"));
                cursor.take_output(Std::Stderr, 0, &Bytes::from_static(b"x"));
                cursor.take_case(u32::MAX);
                prop_assert_eq!(cursor.position().attempt, 3);
            }
        }
    }
}
