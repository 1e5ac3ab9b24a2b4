//! Copies of files that programs are still writing.
//!
//! The kernel does not tell which parts of a file were written, so a pause must read all of it. A copy
//! makes that cheap. It knows a fingerprint of each piece, which is faster to compute than a chunk's
//! hash, and keeps the pieces that the node lacks in a local file. They are cut, hashed and sent when
//! the programs run again.

use std::fs::{self, File};
use std::io::{self, Read};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use quorun_warden::checkpoint::{self, Extent, MAX_CHUNK};
use xxhash_rust::xxh3::xxh3_128;

/// Size of a piece in the spool, in bytes.
const BLOCK: usize = 16 << 10;

/// A file without a name, for the pieces of all copies.
pub(super) struct Spool {
    file: File,
    end: u64,
}

impl Spool {
    pub(super) fn new(parent: &Path) -> io::Result<Self> {
        // Writes to a removed file still cause events in its directory, so it gets one of its own.
        let directory = parent.join(".spool");
        let path = directory.join("file");
        fs::create_dir_all(&directory)?;
        let file = File::options()
            .read(true)
            .write(true)
            .create_new(true)
            .open(&path)?;
        fs::remove_file(path)?;
        fs::remove_dir(directory)?;
        Ok(Self { file, end: 0 })
    }

    /// Frees the space of all copies.
    pub(super) fn clear(&mut self) {
        if std::mem::take(&mut self.end) > 0 {
            // If this fails, the next copies use the space again.
            let _ = self.file.set_len(0);
        }
    }
}

struct Piece {
    at: u64,
    length: usize,
    /// `None` until a stored piece has been compared with the file.
    fingerprint: Option<u128>,
    source: Source,
}

#[derive(Clone, Copy)]
enum Source {
    Stored(Extent),
    /// Offset in the spool.
    Spooled(u64),
}

impl Piece {
    const fn end(&self) -> u64 {
        self.at + self.length as u64
    }
}

/// Content of a file, as pieces in the order of their offsets.
pub(super) struct FileCopy(Vec<Piece>);

/// A part of a copy.
pub(super) enum Part<'a> {
    /// A chunk that the node has.
    Stored(Extent),
    /// New bytes, with their offset in the file.
    New(u64, Spooled<'a>),
}

impl FileCopy {
    /// Begins with the chunks that the file had earlier. It lacks the short one at the end, or a growing
    /// file would collect many of them.
    pub(super) fn new(earlier: &[Extent]) -> Self {
        let pieces = earlier.iter().map(|extent| Piece {
            at: extent.at,
            length: extent.place.length as usize,
            fingerprint: None,
            source: Source::Stored(*extent),
        });
        Self(pieces.filter(|piece| piece.length >= BLOCK).collect())
    }

    /// Makes it equal to a file that has data in these ranges. If the file shrinks meanwhile, the copy
    /// is incomplete until the next call.
    pub(super) fn update(
        &mut self,
        file: &File,
        data: &[Range<u64>],
        spool: &mut Spool,
    ) -> io::Result<()> {
        let mut earlier = std::mem::take(&mut self.0).into_iter().peekable();
        let mut window = Window::default();
        for range in data {
            let mut at = range.start;
            while at < range.end {
                let is_unfit = |piece: &Piece| {
                    piece.at < at
                        || piece.at == at
                            && (piece.end() > range.end
                                || piece.length < BLOCK && piece.end() < range.end)
                };
                while earlier.next_if(is_unfit).is_some() {}
                let known = earlier.next_if(|piece| piece.at == at);
                let gap = earlier
                    .peek()
                    .map_or(range.end, |next| next.at.min(range.end))
                    - at;
                let length = known
                    .as_ref()
                    .map_or(gap.min(MAX_CHUNK as u64) as usize, |piece| piece.length);
                let Some(bytes) = window.read(file, at..range.end, length)? else {
                    return Ok(());
                };
                self.add(at, bytes, known, spool)?;
                at += length as u64;
            }
        }
        Ok(())
    }

    /// Adds bytes of the file, which were the piece `known` before.
    fn add(
        &mut self,
        at: u64,
        bytes: &[u8],
        known: Option<Piece>,
        spool: &mut Spool,
    ) -> io::Result<()> {
        if let Some(piece) = known {
            let fingerprint = Some(xxh3_128(bytes));
            let is_equal = match (piece.fingerprint, piece.source) {
                (None, Source::Stored(extent)) => checkpoint::hash(bytes) == extent.hash,
                (earlier, _) => earlier == fingerprint,
            };
            if let (false, Source::Spooled(offset)) = (is_equal, piece.source) {
                spool.file.write_all_at(bytes, offset)?;
            }
            if is_equal || matches!(piece.source, Source::Spooled(_)) {
                self.0.push(Piece {
                    fingerprint,
                    ..piece
                });
                return Ok(());
            }
        }
        let offset = spool.end;
        spool.end += bytes.len() as u64;
        spool.file.write_all_at(bytes, offset)?;
        let blocks = bytes.chunks(BLOCK).zip((0..).step_by(BLOCK));
        self.0.extend(blocks.map(|(block, before)| Piece {
            at: at + before,
            length: block.len(),
            fingerprint: Some(xxh3_128(block)),
            source: Source::Spooled(offset + before),
        }));
        Ok(())
    }

    /// Returns the memory that it takes, in bytes.
    pub(super) const fn memory(&self) -> usize {
        self.0.capacity() * size_of::<Piece>()
    }

    pub(super) fn parts<'a>(&'a self, spool: &'a Spool) -> impl Iterator<Item = Part<'a>> {
        let is_new = |piece: &Piece| matches!(piece.source, Source::Spooled(_));
        self.0
            .chunk_by(move |one, next| is_new(one) && is_new(next) && one.end() == next.at)
            .map(move |pieces| match pieces[0].source {
                Source::Stored(extent) => Part::Stored(extent),
                Source::Spooled(_) => Part::New(
                    pieces[0].at,
                    Spooled {
                        spool,
                        pieces,
                        done: 0,
                    },
                ),
            })
    }
}

/// Reader of pieces in the spool.
pub(super) struct Spooled<'a> {
    spool: &'a Spool,
    pieces: &'a [Piece],
    /// Number of bytes that were read of the first one.
    done: usize,
}

impl Read for Spooled<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let [
            Piece {
                length,
                source: Source::Spooled(offset),
                ..
            },
            rest @ ..,
        ] = self.pieces
        else {
            return Ok(0);
        };
        let wanted = buffer.len().min(length - self.done);
        self.spool
            .file
            .read_exact_at(&mut buffer[..wanted], offset + self.done as u64)?;
        self.done += wanted;
        if self.done == *length {
            self.pieces = rest;
            self.done = 0;
        }
        Ok(wanted)
    }
}

/// Bytes of a file, read ahead in portions that stay in the processor's cache.
#[derive(Default)]
struct Window {
    at: u64,
    bytes: Vec<u8>,
}

impl Window {
    /// Returns the first bytes of a range, or `None` if the file has become shorter than that range.
    fn read(&mut self, file: &File, range: Range<u64>, length: usize) -> io::Result<Option<&[u8]>> {
        if range.start + length as u64 > self.at + self.bytes.len() as u64 {
            // Stored pieces are long, and would mostly be read twice.
            let most = if length > BLOCK { length } else { 4 * BLOCK };
            self.at = range.start;
            self.bytes
                .resize((range.end - range.start).min(most as u64) as usize, 0);
            match file.read_exact_at(&mut self.bytes, self.at) {
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
                read => read?,
            }
        }
        Ok(Some(
            &self.bytes[(range.start - self.at) as usize..][..length],
        ))
    }
}

#[cfg(test)]
mod tests {
    use quorun_warden::checkpoint::Place;

    use super::*;

    #[test]
    fn copy_follows_its_file() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let path = directory.path().join("file");
        let mut spool = Spool::new(directory.path())?;
        let mut random = blake3::Hasher::new().finalize_xof();
        let mut first = vec![0; 2 << 20];
        random.fill(&mut first);
        let mut extents = Vec::new();
        checkpoint::cut(&first[..], |at, hash, bytes| {
            let place = Place {
                segment: 0,
                offset: at,
                length: bytes.len() as u32,
            };
            extents.push(Extent { at, hash, place });
            Ok(())
        })?;
        let mut copy = FileCopy::new(&extents);
        let mut content = first.clone();
        for (size, changed, hole) in [
            (2 << 20, 70_000..70_001, 0..0),
            (3_000_001, 2_000_000..3_000_001, 0..0),
            (3_000_500, 69_000..90_000, 500_000..900_000),
            (1_500_000, 0..1, 0..0),
        ] {
            content.resize(size, 0);
            random.fill(&mut content[changed]);
            content[hole.clone()].fill(0);
            fs::write(&path, &content)?;
            let data = [0..hole.start as u64, hole.end as u64..size as u64];
            copy.update(&File::open(&path)?, &data, &mut spool)?;
            let mut joined = Vec::new();
            let mut stored = 0;
            for part in copy.parts(&spool) {
                match part {
                    Part::Stored(Extent { at, place, .. }) => {
                        joined.resize(at as usize, 0);
                        joined.extend(&first[at as usize..][..place.length as usize]);
                        stored += place.length;
                    }
                    Part::New(at, mut bytes) => {
                        joined.resize(at as usize, 0);
                        bytes.read_to_end(&mut joined)?;
                    }
                }
            }
            assert!(joined == content, "size {size}");
            assert!(stored > 400_000, "size {size}: {stored}");
        }
        Ok(())
    }
}
