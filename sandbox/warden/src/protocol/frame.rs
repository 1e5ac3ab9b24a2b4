//! Frames: length-prefixed encodings of messages.

use std::fmt;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::MAX_OUTPUT;

/// Maximum length of a frame, in bytes. A longer frame is an error and never allocated.
pub const MAX_FRAME: usize = 64 << 20;

/// Length of the header before the payload of a frame, in bytes.
pub const HEADER: usize = 4;

/// Reason why a frame could not be written or read.
#[derive(Debug)]
pub enum FrameError {
    /// The frame is longer than [`MAX_FRAME`].
    TooLong(usize),
    /// The payload is not an encoding of the expected type.
    Malformed(Box<dyn std::error::Error + Send + Sync>),
}

impl fmt::Display for FrameError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooLong(length) => {
                write!(f, "a frame of {length} bytes; the most is {MAX_FRAME}")
            }
            Self::Malformed(error) => write!(f, "a malformed frame: {error}"),
        }
    }
}

impl std::error::Error for FrameError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::TooLong(_) => None,
            Self::Malformed(error) => Some(&**error),
        }
    }
}

/// Appends `message` to `buffer` as one frame. On an error the buffer is unchanged.
///
/// # Errors
///
/// Returns an error if the message is longer than [`MAX_FRAME`] or cannot be encoded.
pub fn encode<T: Serialize>(message: &T, buffer: &mut Vec<u8>) -> Result<(), FrameError> {
    let start = buffer.len();
    let result = encode_at(message, buffer, start);
    if result.is_err() {
        buffer.truncate(start);
    }
    result
}

fn encode_at<T: Serialize>(
    message: &T,
    buffer: &mut Vec<u8>,
    start: usize,
) -> Result<(), FrameError> {
    buffer.extend_from_slice(&[0; HEADER]);
    postcard::to_extend(message, buffer).map_err(|error| FrameError::Malformed(error.into()))?;
    let length = buffer.len() - start - HEADER;
    match u32::try_from(length) {
        Ok(header) if length <= MAX_FRAME => {
            buffer[start..start + HEADER].copy_from_slice(&header.to_be_bytes());
            Ok(())
        }
        _ => Err(FrameError::TooLong(length)),
    }
}

/// Reassembles frames from bytes that arrive in pieces of any size.
#[derive(Debug, Default)]
pub struct Decoder {
    buffer: Vec<u8>,
    read: usize,
}

impl Decoder {
    /// Adds bytes that have arrived.
    pub fn extend(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// Returns the next complete frame, if it has arrived.
    ///
    /// # Errors
    ///
    /// Returns an error if the frame is longer than [`MAX_FRAME`] or is not an encoding of `T`. The
    /// bytes that follow cannot be decoded.
    pub fn frame<T: DeserializeOwned>(&mut self) -> Result<Option<T>, FrameError> {
        let waiting = &self.buffer[self.read..];
        let Some((header, rest)) = waiting.split_first_chunk::<HEADER>() else {
            return Ok(None);
        };
        let length = u32::from_be_bytes(*header) as usize;
        if length > MAX_FRAME {
            return Err(FrameError::TooLong(length));
        }
        let Some(payload) = rest.get(..length) else {
            // Reserve the exact size of the frame instead of growing by doubling.
            let missing = HEADER + length - waiting.len();
            self.compact();
            self.buffer.reserve_exact(missing);
            return Ok(None);
        };
        let message =
            postcard::from_bytes(payload).map_err(|error| FrameError::Malformed(error.into()))?;
        self.read += HEADER + length;
        if self.read == self.buffer.len() {
            self.read = 0;
            if self.buffer.capacity() > 2 * MAX_OUTPUT {
                self.buffer = Vec::new();
            } else {
                self.buffer.clear();
            }
        }
        Ok(Some(message))
    }

    /// Returns `true` if no undelivered bytes are buffered.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.read == self.buffer.len()
    }

    /// Returns the bytes behind the last frame.
    #[must_use]
    pub fn rest(&self) -> &[u8] {
        &self.buffer[self.read..]
    }

    fn compact(&mut self) {
        if self.read > 0 {
            self.buffer.drain(..self.read);
            self.read = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::network::{Message, Traffic};
    use super::super::{Collect, End, Event, File, Limits, Program, Report, Request, Run, Step};
    use super::*;

    fn run() -> Request {
        let limits = Limits {
            cpu_us: 2_000_000,
            wall_us: 5_000_000,
            memory_kb: 262_144,
            processes: 64,
            stdout_bytes: 409_600,
            stderr_bytes: 409_600,
            printed_bytes: 4_096_000,
            file_bytes: 1 << 26,
            open_files: 1024,
            stack_bytes: 1 << 26,
        };
        Request::Run(Box::new(Run {
            program: Program::Files(vec![File {
                name: "src/main.py".into(),
                content: vec![0xff; 70_000],
                rest: 0,
                executable: false,
            }]),
            compile: None,
            hold: Some(1 << 20),
            data: Vec::new(),
            run: Some(Step {
                argv: vec!["python3".into(), "main.py".into()],
                env: vec![("A".into(), "b".into())],
                limits,
            }),
            collect: Collect::default(),
            stdin: vec![0, 1, 2, 255],
            stdin_rest: 0,
            close_stdin: true,
            terminal: None,
            template: None,
            is_series: false,
        }))
    }

    fn decode_in_pieces(bytes: &[u8], piece: usize) -> Vec<Request> {
        let mut decoder = Decoder::default();
        let mut requests = Vec::new();
        for part in bytes.chunks(piece) {
            decoder.extend(part);
            while let Some(request) = decoder.frame().unwrap() {
                requests.push(request);
            }
        }
        assert!(decoder.is_empty());
        requests
    }

    #[test]
    fn decoder_accepts_any_fragmentation() {
        let sent = vec![
            run(),
            Request::Stdin {
                data: b"abc".to_vec(),
            },
            Request::CloseStdin,
            Request::Signal { signal: 15 },
            Request::Kill,
        ];
        let mut bytes = Vec::new();
        for request in &sent {
            encode(request, &mut bytes).unwrap();
        }
        for piece in [1, 3, 4, 5, 1000, 65_536, bytes.len()] {
            assert_eq!(decode_in_pieces(&bytes, piece), sent, "pieces of {piece}");
        }
    }

    #[test]
    fn decoder_rejects_too_long_frame() {
        let mut decoder = Decoder::default();
        decoder.extend(&u32::MAX.to_be_bytes());
        assert!(matches!(
            decoder.frame::<Request>(),
            Err(FrameError::TooLong(_))
        ));
    }

    #[test]
    fn failed_encode_leaves_buffer_unchanged() {
        let mut bytes = b"before".to_vec();
        let request = Request::Stdin {
            data: vec![0; MAX_FRAME + 1],
        };
        assert!(matches!(
            encode(&request, &mut bytes),
            Err(FrameError::TooLong(_))
        ));
        assert_eq!(bytes, b"before");
    }

    #[test]
    fn decoder_rejects_malformed_frame() {
        let mut decoder = Decoder::default();
        decoder.extend(&[0, 0, 0, 2, 250, 250]);
        assert!(matches!(
            decoder.frame::<Request>(),
            Err(FrameError::Malformed(_))
        ));
    }

    #[test]
    fn decoder_frees_buffer_of_large_frame() {
        let mut bytes = Vec::new();
        encode(
            &Request::Stdin {
                data: vec![7; 4 << 20],
            },
            &mut bytes,
        )
        .unwrap();
        let mut decoder = Decoder::default();
        decoder.extend(&bytes);
        assert!(decoder.frame::<Request>().unwrap().is_some());
        assert_eq!(decoder.buffer.capacity(), 0);
    }

    /// Returns the messages up to the first error, and whether all bytes were decoded.
    fn decoded<T: DeserializeOwned>(bytes: &[u8], piece: usize) -> (Vec<T>, bool) {
        let (mut decoder, mut messages) = (Decoder::default(), Vec::new());
        for part in bytes.chunks(piece) {
            decoder.extend(part);
            loop {
                match decoder.frame() {
                    Ok(Some(message)) => messages.push(message),
                    Ok(None) => break,
                    Err(_) => return (messages, false),
                }
            }
            assert!(decoder.buffer.capacity() <= HEADER + MAX_FRAME + 2 * bytes.len());
        }
        (messages, decoder.is_empty())
    }

    fn encoded<T: Serialize>(messages: &[T]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for message in messages {
            encode(message, &mut bytes).unwrap();
        }
        bytes
    }

    /// Checks that fragmentation does not matter, and that the messages can be sent again.
    fn accepts<T: Serialize + DeserializeOwned + PartialEq + fmt::Debug>(bytes: &[u8]) -> bool {
        let whole = decoded::<T>(bytes, usize::MAX);
        assert_eq!(decoded(bytes, 1 + bytes.len() % 13), whole);
        assert_eq!(decoded::<T>(&encoded(&whole.0), usize::MAX).0, whole.0);
        whole.1
    }

    #[test]
    fn frame_survives_any_input() {
        let Request::Run(mut run) = run() else {
            unreachable!()
        };
        run.program = Program::Held;
        let (name, data) = ("a/b".to_owned(), b"data".to_vec());
        run.data.push(File {
            name: name.clone(),
            content: data.clone(),
            rest: 1,
            executable: false,
        });
        let traffic = Traffic {
            connection: 1,
            message: Message::Data { data: data.clone() },
        };
        let requests = [Request::Run(run), Request::Network(traffic), Request::Kill];
        let events = [
            Event::File {
                index: 0,
                found: Some(name.clone()),
                size: Ok(4),
                data,
            },
            Event::Done(End::Ran(Report::default())),
            Event::Clean {
                ok: false,
                left: vec![name],
                worn: false,
            },
        ];
        let inputs = quorun_fuzz::Inputs {
            examples: vec![encoded(&requests), encoded(&events)],
            words: &["\0\0\0\x01\x02", "\x04\0\0\0", "\x04\0\0\x01"],
            cases: 5000,
        };
        inputs.check(|input| accepts::<Request>(input) | accepts::<Event>(input));
    }
}
