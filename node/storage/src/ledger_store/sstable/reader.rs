//! Reading of an SSTable's whole file. No byte is passed on before its checksum was verified.

use std::fs::File;
use std::io::{self, BufReader, Cursor, Read};
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use rustix::fs::{Advice, fadvise};

use super::super::frames::{self, FrameReader, FrameWriter, invalid};
use super::{MAGIC, SsTable, TRAILER, VERSION, parse_trailer, unreadable};

/// Size of one read from the file, in bytes.
const BUFFER: usize = 64 << 10;

/// Reader of a file that others read at the same time.
#[derive(Debug)]
struct SharedFile {
    file: File,
    at: u64,
}

impl Read for SharedFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read_at(buffer, self.at)?;
        self.at += read as u64;
        Ok(read)
    }
}

/// Reads and verifies the part at offset `at` of a file of `length` bytes: its head, a frame, or its
/// trailer.
fn read_part(mut from: impl Read, at: u64, length: u64) -> io::Result<Vec<u8>> {
    if at == 0 {
        let mut head = [0; MAGIC.len() + 1];
        from.read_exact(&mut head).map_err(frames::cut_short)?;
        if head.strip_prefix(MAGIC) != Some(&[VERSION]) {
            return Err(invalid("a run of another form"));
        }
        return Ok(head.to_vec());
    }

    let before_trailer = length.saturating_sub(TRAILER + at);
    if before_trailer == 0 {
        let mut trailer = [0; TRAILER as usize];
        from.read_exact(&mut trailer).map_err(frames::cut_short)?;
        parse_trailer(&trailer).ok_or_else(|| invalid("a run whose end is not one"))?;
        return Ok(trailer.to_vec());
    }

    let body = FrameReader(from.take(before_trailer)).read()?;
    // Zeros look like empty frames with the right checksum.
    if body.is_empty() {
        return Err(invalid("an empty frame"));
    }
    let mut frame = Vec::new();
    FrameWriter(&mut frame).write(&body)?;
    Ok(frame)
}

/// Reads the file of an SSTable. The file may have been removed from its directory meanwhile.
#[derive(Debug)]
pub(crate) struct SsTableReader {
    pub(crate) table: Arc<SsTable>,
    file: BufReader<SharedFile>,
    /// The part that is being passed on.
    part: Cursor<Vec<u8>>,
    /// Offset of the next part.
    next: u64,
}

impl Read for SsTableReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.part.read(buffer)?;
        if read > 0 || buffer.is_empty() || self.next == self.table.bytes {
            return Ok(read);
        }

        let part = read_part(&mut self.file, self.next, self.table.bytes)
            .map_err(|error| unreadable(&self.table.path, error))?;
        self.next += part.len() as u64;
        self.part = Cursor::new(part);
        self.part.read(buffer)
    }
}

impl SsTable {
    /// Returns a reader of the whole file.
    pub(crate) fn reader(self: &Arc<Self>) -> io::Result<SsTableReader> {
        Ok(self.reader_of(self.file.try_clone()?))
    }

    /// Returns a reader of what the disk has under the name of the file.
    pub(crate) fn reader_from_disk(self: &Arc<Self>) -> io::Result<SsTableReader> {
        let file = File::open(&self.path).map_err(|error| unreadable(&self.path, error))?;
        if file.metadata()?.len() != self.bytes {
            return Err(super::invalid(&self.path, "its length has changed"));
        }

        // Otherwise the kernel may answer from memory, whatever the disk has.
        fadvise(&file, 0, None, Advice::DontNeed)?;
        Ok(self.reader_of(file))
    }

    fn reader_of(self: &Arc<Self>, file: File) -> SsTableReader {
        SsTableReader {
            table: self.clone(),
            file: BufReader::with_capacity(BUFFER, SharedFile { file, at: 0 }),
            part: Cursor::default(),
            next: 0,
        }
    }

    /// Reads the file of an SSTable of `length` bytes and verifies its checksums.
    pub(crate) fn verify_file(mut reader: impl Read, length: u64) -> io::Result<()> {
        if length <= TRAILER {
            return Err(invalid("it is cut short"));
        }

        let mut at = 0;
        while at < length {
            at += read_part(&mut reader, at, length)?.len() as u64;
        }
        Ok(())
    }
}
