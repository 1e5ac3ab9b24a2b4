//! The files in a checkpoint, which any node can read without a container. It follows no link, and
//! bounds what it takes from the segments.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use bytes::Bytes;
use futures::Stream;
use quorun_engine::files::{self, Files};
use quorun_model::checkpoint::Segment;
use quorun_model::{Content, FileHash};
use quorun_warden::checkpoint::{
    DIRECTORY, FIFO, Inode, LINK, MAX_PATHS, REGULAR, Record, State, TYPE,
};
use quorun_warden::protocol::container::HOME;
use tokio::sync::{Mutex, Semaphore};

use crate::error::Error;

/// Maximum size of all records of a checkpoint, in bytes.
const MAX_RECORDS: u64 = 256 << 20;
/// Maximum size of a piece that is sent at once, in bytes.
pub(crate) const PIECE: u64 = 1 << 20;
/// Bounds the memory for checkpoints that are being read.
pub(crate) static READERS: Semaphore = Semaphore::const_new(4);

/// A file, directory or link.
#[derive(Clone, Debug)]
pub struct Entry {
    /// Path below the home directory. Other paths are absolute.
    pub name: Vec<u8>,
    /// The name as text.
    pub path: String,
    /// Type and permissions, as in `stat`.
    pub mode: u32,
    /// Size in bytes.
    pub size: u64,
    /// Time of the last change, in Unix nanoseconds. One before 1970 or after 2554 is the nearest in range.
    pub mtime: u64,
    pub(crate) inode: Inode,
}

impl Entry {
    pub(crate) fn new(path: &[u8], inode: Inode) -> Self {
        let name = path
            .strip_prefix(HOME.as_bytes())
            .and_then(|rest| rest.strip_prefix(b"/"))
            .unwrap_or(path);
        let (seconds, nanoseconds) = inode.modified;
        Self {
            name: name.to_vec(),
            path: String::from_utf8_lossy(name).into_owned(),
            mode: inode.mode,
            size: inode.size,
            mtime: u64::try_from(seconds).map_or(0, |seconds| {
                seconds
                    .saturating_mul(1_000_000_000)
                    .saturating_add(nanoseconds.into())
            }),
            inode,
        }
    }

    /// Returns the directory that all others are in.
    pub fn home() -> Self {
        Self::new(
            b"",
            Inode {
                mode: DIRECTORY | 0o755,
                ..Inode::default()
            },
        )
    }

    /// Returns whether it is within the home directory.
    pub fn is_at_home(&self) -> bool {
        self.name.first().is_some_and(|first| *first != b'/')
    }

    /// Returns whether it is a regular file.
    pub const fn is_file(&self) -> bool {
        self.mode & TYPE == REGULAR
    }

    /// Returns whether it is a directory.
    pub const fn is_directory(&self) -> bool {
        self.mode & TYPE == DIRECTORY
    }

    /// Returns whether it is a named pipe.
    pub const fn is_fifo(&self) -> bool {
        self.mode & TYPE == FIFO
    }

    /// Returns whether it is a symbolic link, whose content is its target.
    pub const fn is_link(&self) -> bool {
        self.mode & TYPE == LINK
    }

    /// Compares paths as a walk meets them: what is in a directory follows that directory directly.
    pub fn walk_order(&self, other: &Self) -> Ordering {
        let is_slash = |byte: &u8| *byte == b'/';
        self.name.split(is_slash).cmp(other.name.split(is_slash))
    }
}

/// Reader of the files in a checkpoint.
pub struct Archive {
    files: Files,
    segments: Vec<Segment>,
    /// Stored files are read in blocks, each of which can hold thousands of a session's files.
    last: Mutex<Option<Block>>,
}

struct Block {
    hash: FileHash,
    file: files::Content,
    offset: u64,
    bytes: Bytes,
}

pub(crate) fn damaged(reason: impl std::fmt::Display) -> Error {
    Error::Damaged(format!("the files of the session cannot be read: {reason}"))
}

impl Archive {
    pub(crate) fn new(files: Files, segments: Vec<Segment>) -> Self {
        Self {
            files,
            segments,
            last: Mutex::default(),
        }
    }

    /// Fills a buffer from a segment.
    async fn read(&self, id: u32, mut from: u64, mut buffer: &mut [u8]) -> Result<(), Error> {
        let short = || damaged("a segment is missing or too short");
        let end = from.saturating_add(buffer.len() as u64);
        let segment = self
            .segments
            .iter()
            .find(|segment| segment.id == id && end <= segment.content.size());
        let hash = match &segment.ok_or_else(short)?.content {
            Content::Stored(stored) => stored.hash,
            Content::Inline(bytes) => {
                buffer.copy_from_slice(&bytes[from as usize..end as usize]);
                return Ok(());
            }
        };

        let mut last = self.last.lock().await;
        let mut block = match last.take().filter(|block| block.hash == hash) {
            Some(block) => block,
            None => Block {
                hash,
                file: self.files.open(hash).await?,
                offset: 0,
                bytes: Bytes::new(),
            },
        };

        while !buffer.is_empty() {
            if !(block.offset..block.offset + block.bytes.len() as u64).contains(&from) {
                block.bytes = block.file.read(from).await?;
                block.offset = from;
            }
            match std::io::Write::write(&mut buffer, &block.bytes[(from - block.offset) as usize..])
            {
                Ok(length @ 1..) => from += length as u64,
                _ => return Err(short()),
            }
        }
        *last = Some(block);
        Ok(())
    }

    /// Reads a part of a file of the session.
    ///
    /// # Errors
    /// Returns an error if the checkpoint cannot be read.
    pub async fn content(&self, file: &Entry, from: u64, size: u64) -> Result<Bytes, Error> {
        if file.is_link() {
            return Ok(file
                .inode
                .target
                .iter()
                .copied()
                .skip(from as usize)
                .take(size as usize)
                .collect());
        }

        let mut bytes = vec![0; size as usize];
        let end = from.saturating_add(size);
        let extents = &file.inode.extents;
        let first = extents
            .partition_point(|extent| extent.at <= from)
            .saturating_sub(1);
        for extent in extents[first..].iter().take_while(|extent| extent.at < end) {
            let start = extent.at.max(from);
            let stop = extent
                .at
                .saturating_add(extent.place.length.into())
                .min(end);
            if start < stop {
                let offset = extent.place.offset.saturating_add(start - extent.at);
                self.read(
                    extent.place.segment,
                    offset,
                    &mut bytes[(start - from) as usize..(stop - from) as usize],
                )
                .await?;
            }
        }
        Ok(bytes.into())
    }

    /// Returns a file of the session in pieces.
    pub fn stream(self, file: Entry) -> impl Stream<Item = Result<Bytes, Error>> {
        futures::stream::try_unfold((self, file, 0), async |(archive, file, sent)| {
            let size = (file.size - sent).min(PIECE);
            if size == 0 {
                return Ok(None);
            }
            let piece = archive.content(&file, sent, size).await?;
            Ok(Some((piece, (archive, file, sent + size))))
        })
    }

    /// Returns how each path differs from the image.
    pub(crate) async fn states(&self) -> Result<BTreeMap<Vec<u8>, State>, Error> {
        let _turn = READERS.acquire().await;
        let mut states = BTreeMap::new();
        let mut room = MAX_RECORDS;
        for segment in &self.segments {
            let size = segment.content.size().saturating_sub(segment.records_at);
            room = room
                .checked_sub(size)
                .ok_or_else(|| damaged("their list is too large"))?;
            let mut bytes = vec![0; size as usize];
            if size > 0 {
                self.read(segment.id, segment.records_at, &mut bytes)
                    .await?;
            }

            let mut rest = &bytes[..];
            while !rest.is_empty() {
                tokio::task::consume_budget().await;
                match Record::take(&mut rest).map_err(damaged)? {
                    Record {
                        path,
                        state: State::Reverted,
                        ..
                    } => states.remove(&path),
                    Record { path, state, .. } => states.insert(path, state),
                };
                // Older segments can have paths that are gone.
                if states.len() > 3 * MAX_PATHS {
                    return Err(damaged("there are too many"));
                }
            }
        }
        Ok(states)
    }

    /// Returns the files, directories and links that the session has written, directory by directory.
    pub(crate) async fn entries(&self) -> Result<Vec<Entry>, Error> {
        let present = |(path, state): (Vec<u8>, _)| {
            if let State::Present(inode) = state {
                Some(Entry::new(&path, inode))
            } else {
                None
            }
        };
        let mut entries: Vec<Entry> = self
            .states()
            .await?
            .into_iter()
            .filter_map(present)
            .collect();

        fn directory(entry: &Entry) -> Option<&Path> {
            Path::new(OsStr::from_bytes(&entry.name)).parent()
        }
        entries.sort_by(|one, other| directory(one).cmp(&directory(other)));
        Ok(entries)
    }
}
