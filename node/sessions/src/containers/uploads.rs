//! Large uploads as segments of a checkpoint, so that their bytes are stored once.
//!
//! The node cuts an upload into the chunks that the warden will find in the written files, and offers
//! them with the run's checkpoint. The warden uses a chunk only where it reads the same bytes, so a
//! program may change the files meanwhile.

use std::io::{self, Cursor, Read};

use quorun_model::action::{FileAction, FileCall};
use quorun_model::{Content, StoredContent};
use quorun_sandbox::attempt::files::{JobFiles, Pieces};
use quorun_warden::checkpoint::cut;
use quorun_warden::protocol::container::Offer;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

/// Size from which an upload is offered, in bytes. Smaller segments are soon merged anyway.
const LARGE: u64 = 1 << 20;
/// Size from which a file in an archive is offered, in bytes. Smaller ones are mostly header and padding.
const LARGE_ENTRY: u64 = 1 << 10;
/// Maximum number of chunks that are offered. They must fit into one message.
const MAX_CHUNKS: usize = 100_000;

/// An upload with its chunks.
pub(super) struct Upload {
    pub(super) stored: StoredContent,
    pub(super) offer: Offer,
}

impl Upload {
    /// Begins to cut the content of a call, if that is a large upload.
    pub(super) fn begin_cutting(
        files: &JobFiles,
        call: &FileCall,
    ) -> Option<JoinHandle<io::Result<Self>>> {
        let stored = *call.content.stored().filter(|file| file.size >= LARGE)?;
        let is_archive = match call.action {
            FileAction::Write { .. } | FileAction::Replace => false,
            FileAction::Unpack => true,
            _ => return None,
        };

        let files = files.clone();
        Some(tokio::task::spawn_blocking(move || {
            let content = BlockingReader {
                pieces: files.pieces(Content::Stored(stored), 0),
                piece: Cursor::default(),
            };
            let mut offer = Offer {
                size: stored.size,
                chunks: Vec::new(),
            };
            if is_archive {
                add_entries(&mut offer, content)?;
            } else {
                add_chunks(&mut offer, 0, content)?;
            }
            Ok(Self { stored, offer })
        }))
    }
}

fn add_entries(offer: &mut Offer, archive: impl Read) -> io::Result<()> {
    // Otherwise the library would read a name of any length into memory.
    for entry in tar::Archive::new(archive).entries()?.raw(true) {
        let entry = entry?;
        if entry.header().entry_type().is_file() && entry.size() >= LARGE_ENTRY {
            add_chunks(offer, entry.raw_file_position(), entry)?;
        }
    }
    Ok(())
}

/// Adds the chunks of a file that begins at the offset `start` of the upload.
fn add_chunks(offer: &mut Offer, start: u64, file: impl Read) -> io::Result<()> {
    cut(file, |at, hash, chunk| {
        if offer.chunks.len() < MAX_CHUNKS {
            offer.chunks.push((hash, start + at, chunk.len() as u32));
        }
        Ok(())
    })
}

/// Reader of a stored file, for a thread of the runtime that may block.
struct BlockingReader<'a> {
    pieces: Pieces<'a>,
    piece: Cursor<Vec<u8>>,
}

impl Read for BlockingReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.piece.position() == self.piece.get_ref().len() as u64 {
            let piece = Handle::current().block_on(self.pieces.next())?;
            self.piece = Cursor::new(piece.unwrap_or_default());
        }
        self.piece.read(buffer)
    }
}
