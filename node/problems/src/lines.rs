//! Conversion of text with Windows line ends while it is copied.

use std::io::{self, Write};

// Releases do not optimize this crate, so a loop over each byte would be slow.
use memchr::memchr_iter;

const MARK: &[u8] = "\u{feff}".as_bytes();

/// Writer that passes bytes on with Unix line ends and without a byte-order mark. The first piece
/// with a line end decides: content that is not text, or whose lines end otherwise, is left as it is.
pub struct UnixLines<'a> {
    to: &'a mut dyn Write,
    begun: bool,
    /// Whether line ends are converted; unknown before the first one.
    converts: Option<bool>,
    /// The last byte was a carriage return, which has not been written.
    held: bool,
    written: u64,
}

impl<'a> UnixLines<'a> {
    pub fn new(to: &'a mut dyn Write) -> Self {
        Self {
            to,
            begun: false,
            converts: None,
            held: false,
            written: 0,
        }
    }

    /// Writes what was held back, and returns the number of bytes written.
    pub fn finish(mut self) -> io::Result<u64> {
        if self.held {
            self.pass(b"\r")?;
        }
        Ok(self.written)
    }

    fn pass(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.written += bytes.len() as u64;
        self.to.write_all(bytes)
    }
}

/// Returns whether the lines of a text end as on Windows, or nothing if it has no line end. `held`
/// says that a carriage return came before it.
fn is_windows(text: &[u8], held: bool) -> Option<bool> {
    let ends = memchr_iter(b'\n', text);
    let after = |n: usize| {
        n.checked_sub(1)
            .map_or(held, |before| text[before] == b'\r')
    };
    let mut ends = ends.map(after).peekable();
    ends.peek()?;
    Some(ends.all(|windows| windows) && !text.contains(&0))
}

impl Write for UnixLines<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut rest = bytes;
        if !self.begun && !bytes.is_empty() {
            self.begun = true;
            rest = bytes.strip_prefix(MARK).unwrap_or(bytes);
        }
        self.converts = self.converts.or_else(|| is_windows(rest, self.held));
        if self.converts == Some(false) {
            if std::mem::take(&mut self.held) {
                self.pass(b"\r")?;
            }
            self.pass(rest)?;
            return Ok(bytes.len());
        }
        let mut unix = Vec::with_capacity(rest.len() + 1);
        if !rest.is_empty() {
            if std::mem::take(&mut self.held) && rest[0] != b'\n' {
                unix.push(b'\r');
            }
            let mut start = 0;
            for at in memchr_iter(b'\r', rest) {
                self.held = at + 1 == rest.len();
                if self.held || rest[at + 1] == b'\n' {
                    unix.extend_from_slice(&rest[start..at]);
                    start = at + 1;
                }
            }
            unix.extend_from_slice(&rest[start..]);
        }
        self.pass(&unix)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_line_ends_are_converted_across_pieces() {
        let convert = |pieces: &[&[u8]]| {
            let mut out = Vec::new();
            let mut lines = UnixLines::new(&mut out);
            for piece in pieces {
                lines.write_all(piece).unwrap();
            }
            let written = lines.finish().unwrap();
            assert_eq!(written, out.len() as u64);
            out
        };
        assert_eq!(convert(&[b"1\r\n2\r", b"\n3\r", b"4\r"]), b"1\n2\n3\r4\r");
        assert_eq!(convert(&[b"\xef\xbb\xbf1 2\n"]), b"1 2\n");
        assert_eq!(convert(&[b"\xef\xbb\xbf1\r\n"]), b"1\n");
        assert_eq!(convert(&[b"1 2", b" 3\r", b"\n4\r\n"]), b"1 2 3\n4\n");
        assert_eq!(convert(&[b"1\r", b"2\n3\r\n"]), b"1\r2\n3\r\n");
        assert_eq!(convert(&[b"1\r\n\r\r", b"", b"\r\n"]), b"1\n\r\r\n");
        for kept in [&b"1\r\n2\n"[..], b"\0\r\n", b"1\r2", b"", b"\n", b"1"] {
            assert_eq!(convert(&[kept]), kept);
        }
    }
}
