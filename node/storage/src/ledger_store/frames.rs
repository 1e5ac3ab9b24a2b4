//! Framing of the ledger's files. A file is a sequence of frames, each with its length, a CRC-32
//! and its body. In a body, the length of each key and value precedes it. Numbers are big-endian.

use std::io;

use rustix::io::Errno;

/// Size at which a frame of keys and values is complete, in bytes.
pub(super) const FRAME: usize = 64 * 1024;
/// Upper bound of the size of a body, in bytes. Frames stay far below it: they are complete at
/// [`FRAME`] bytes, and keys and values are small.
pub(super) const MAX_FRAME: usize = 1 << 20;

/// Size of the length and the CRC-32 before a body, in bytes.
pub(super) const HEAD: usize = 8;

/// Returns the size of the frame of a body, in bytes.
pub(super) const fn length(body: &[u8]) -> u64 {
    (HEAD + body.len()) as u64
}

pub(super) struct FrameWriter<W>(pub(super) W);

impl<W: io::Write> FrameWriter<W> {
    pub(super) fn write(&mut self, body: &[u8]) -> io::Result<()> {
        let length = u32::try_from(body.len())
            .ok()
            .filter(|length| *length as usize <= MAX_FRAME)
            .ok_or_else(|| io::Error::other("a frame that is too large"))?;
        self.0.write_all(&length.to_be_bytes())?;
        self.0.write_all(&crc32fast::hash(body).to_be_bytes())?;
        self.0.write_all(body)
    }
}

pub(super) struct FrameReader<R>(pub(super) R);

impl<R: io::Read> FrameReader<R> {
    /// Reads the next frame and returns its body.
    pub(super) fn read(&mut self) -> io::Result<Vec<u8>> {
        let mut head = [0; HEAD];
        self.0.read_exact(&mut head).map_err(cut_short)?;
        let (length, crc) = head.split_at(4);
        let length = length.iter().fold(0, |n, byte| n << 8 | usize::from(*byte));
        if length > MAX_FRAME {
            return Err(invalid("a frame that is too large"));
        }
        let mut body = vec![0; length];
        self.0.read_exact(&mut body).map_err(cut_short)?;
        if crc32fast::hash(&body).to_be_bytes() != crc {
            return Err(invalid("a frame whose checksum is wrong"));
        }
        Ok(body)
    }
}

pub(super) fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

#[allow(clippy::needless_pass_by_value)] // for map_err
pub(super) fn cut_short(error: io::Error) -> io::Error {
    if error.kind() == io::ErrorKind::UnexpectedEof {
        invalid("it is cut short")
    } else {
        error
    }
}

/// Turns an error of reading a file into damage if the file is short or gone, or if the disk cannot
/// read it.
pub(super) fn unreadable(error: io::Error) -> io::Error {
    let is_bad_sector = Errno::from_io_error(&error) == Some(Errno::IO);
    if is_bad_sector || error.kind() == io::ErrorKind::NotFound {
        return invalid(&error.to_string());
    }
    cut_short(error)
}

/// Returns whether an error of the ledger means that its data is not what was written.
#[must_use]
pub fn is_damage(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::InvalidData
}

pub(super) fn put(frame: &mut Vec<u8>, bytes: &[u8]) {
    // Keys and values of the ledger are far smaller than 4 GiB.
    frame.extend_from_slice(&u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_be_bytes());
    frame.extend_from_slice(bytes);
}

pub(super) fn take<'a>(frame: &mut &'a [u8]) -> io::Result<&'a [u8]> {
    let (length, rest) = frame
        .split_at_checked(4)
        .ok_or_else(|| invalid("a malformed frame"))?;
    let length = length.iter().fold(0, |n, byte| n << 8 | usize::from(*byte));
    let (bytes, rest) = rest
        .split_at_checked(length)
        .ok_or_else(|| invalid("a malformed frame"))?;
    *frame = rest;
    Ok(bytes)
}
