//! Format of checkpoints: the changes that a session has made to its image.
//!
//! A checkpoint is a list of *segments*. Each begins with chunks of files and ends with [`Record`]s, one
//! after the other in postcard. A later record of a path replaces an earlier one, so a new checkpoint
//! is mostly the last one with one more segment. A large upload is a segment as it is, without records.
//!
//! Files are cut into chunks by their content, and a chunk is stored once. The types here are stored
//! data: their fields must not change.

use std::collections::BTreeMap;
use std::io::{self, Read};

use fastcdc::v2020::FastCDC;
use serde::{Deserialize, Serialize};

/// Size up to which a segment is part of the log's entry instead of a stored file, in bytes.
pub const INLINE: u64 = 8 << 10;
/// Maximum number of paths that differ from the image.
pub const MAX_PATHS: usize = 500_000;
/// Maximum length of a path, in bytes.
pub const MAX_PATH: usize = 4096;
/// Maximum size of a chunk, in bytes.
pub const MAX_CHUNK: usize = 256 << 10;
const MIN_CHUNK: usize = 16 << 10;
const USUAL_CHUNK: usize = 64 << 10;
/// Stands for the owner and the group of the home directory.
pub const HOME_OWNER: u32 = u32::MAX;

/// Names in the root that are not part of the disk.
pub const FOREIGN: [&[u8]; 4] = [b"proc", b"sys", b"dev", b".quorun"];
/// File in which a layer has its [`LayerList`].
pub const LAYER_LIST: &str = "/.session/.layer";

/// Bits of a mode that are the type.
pub const TYPE: u32 = 0o170_000;
/// Type of a regular file.
pub const REGULAR: u32 = 0o100_000;
/// Type of a directory.
pub const DIRECTORY: u32 = 0o040_000;
/// Type of a symbolic link.
pub const LINK: u32 = 0o120_000;
/// Type of a named pipe.
pub const FIFO: u32 = 0o010_000;

/// Beginning of a chunk's BLAKE3 hash.
pub type ChunkHash = [u8; 16];

/// Paths that a layer adds to its image, each with its [digest](Inode::layer_digest).
pub type LayerList = BTreeMap<Vec<u8>, ChunkHash>;

/// Description of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SegmentInfo {
    /// Number by which extents refer to it. A newer segment has a higher one.
    pub id: u32,
    /// Size in bytes.
    pub size: u64,
    /// Offset of its records.
    pub records_at: u64,
    /// True if it is part of the log's entry. The next checkpoint replaces such a segment.
    pub is_inline: bool,
}

/// State of a path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The absolute path. That of the root is empty.
    #[serde(with = "serde_bytes")]
    pub path: Vec<u8>,
    /// Lowest ID of a segment that can have a record of the path.
    pub since: u32,
    /// How it differs from the image.
    pub state: State,
}

/// Difference between a path and the image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum State {
    /// There is none any more, or the path has gone with its directory.
    Reverted,
    /// The image has it, and the session does not.
    Removed {
        /// True if it is a directory in the image.
        #[serde(rename = "is_folder")]
        is_directory: bool,
    },
    /// It is new or has changed.
    Present(Inode),
}

/// A file, directory, symbolic link or named pipe.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inode {
    /// Type and permissions, as in `stat`.
    pub mode: u32,
    /// Numbers of its user and its group.
    pub owner: (u32, u32),
    /// Time of the last change: Unix seconds, and nanoseconds.
    pub modified: (i64, u32),
    /// Size of a file or of a link's target, in bytes.
    pub size: u64,
    /// True if the image has this path too.
    pub in_image: bool,
    /// Number that all hard links to it share, or 0 if it has one name.
    pub links: u64,
    /// Target of a symbolic link.
    pub target: Box<[u8]>,
    /// Names and values of its extended attributes.
    pub attributes: Box<[(Vec<u8>, Vec<u8>)]>,
    /// Content of a file, in order. The gaps are holes.
    pub extents: Box<[Extent]>,
}

impl Inode {
    /// Returns a hash of all that a restore brings back, or `None` if a layer of an image cannot keep all
    /// of that. It would lose holes and attributes, and the first write would part hard links.
    #[must_use]
    pub fn layer_digest(&self) -> Option<ChunkHash> {
        let follows = |end: u64, extent: &Extent| {
            (extent.at == end).then(|| end + u64::from(extent.place.length))
        };
        let filled = self.extents.iter().try_fold(0, follows);
        let is_whole = match self.mode & TYPE {
            REGULAR => filled == Some(self.size),
            DIRECTORY | LINK => filled == Some(0),
            _ => false,
        };
        let is_plain = self.links == 0 && self.attributes.is_empty() && self.modified.0 > 0;
        if !is_whole || !is_plain || self.in_image || self.owner.0 == HOME_OWNER {
            return None;
        }
        let chunks = Vec::from_iter(self.extents.iter().map(|extent| extent.hash));
        let all = (self.mode, self.owner, self.modified, &self.target, chunks);
        postcard::to_vec(&all).ok().map(|bytes| hash(&bytes))
    }

    /// Returns whether two files or links have the same content and the same holes.
    #[must_use]
    pub fn has_content_of(&self, other: &Self) -> bool {
        let chunk = |extent: &Extent| (extent.at, extent.hash);
        (self.size, &self.target) == (other.size, &other.target)
            && self
                .extents
                .iter()
                .map(chunk)
                .eq(other.extents.iter().map(chunk))
    }
}

/// A chunk as part of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extent {
    /// Offset in the file.
    pub at: u64,
    /// Hash of the bytes.
    pub hash: ChunkHash,
    /// Place of the bytes.
    pub place: Place,
}

/// Place of a chunk in a checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Place {
    /// ID of the segment.
    pub segment: u32,
    /// Offset there.
    pub offset: u64,
    /// Length in bytes.
    pub length: u32,
}

impl Record {
    /// Returns the bytes of the record.
    ///
    /// # Errors
    /// Returns an error if there is no memory for them.
    pub fn encode(&self) -> io::Result<Vec<u8>> {
        postcard::to_vec(self).map_err(io::Error::other)
    }

    /// Takes a record from the beginning of some bytes.
    ///
    /// # Errors
    /// Returns an error if the record is malformed, or its path could lead anywhere else than it says.
    pub fn take(bytes: &mut &[u8]) -> io::Result<Self> {
        let (record, rest) = postcard::take_from_bytes::<Self>(bytes).map_err(io::Error::other)?;
        *bytes = rest;
        let mut names = record.path.split(|byte| *byte == b'/');
        let is_sound = record.path.len() <= MAX_PATH
            && names.next() == Some(b"")
            && names.all(|name| !matches!(name, b"" | b"." | b"..") && !name.contains(&0))
            && record
                .state
                .extents()
                .iter()
                .all(|extent| extent.place.length as usize <= MAX_CHUNK);
        is_sound
            .then_some(record)
            .ok_or_else(|| io::Error::other("a record of the checkpoint is invalid"))
    }
}

impl State {
    /// Returns the extents, if it is a file.
    #[must_use]
    pub fn extents(&self) -> &[Extent] {
        match self {
            Self::Present(inode) => &inode.extents,
            Self::Reverted | Self::Removed { .. } => &[],
        }
    }
}

/// Returns the content of the file [`LAYER_LIST`].
///
/// # Errors
/// Returns an error if there is no memory for it.
pub fn encode_layer_list(list: &LayerList) -> io::Result<Vec<u8>> {
    postcard::to_vec(list).map_err(io::Error::other)
}

/// Returns the directory and the name of a path.
#[must_use]
pub fn split(path: &[u8]) -> (&[u8], &[u8]) {
    path.iter()
        .rposition(|byte| *byte == b'/')
        .map_or((b"", b"."), |slash| (&path[..slash], &path[slash + 1..]))
}

/// Returns the hash of a chunk.
#[must_use]
pub fn hash(chunk: &[u8]) -> ChunkHash {
    let hash = blake3::hash(chunk);
    std::array::from_fn(|n| hash.as_bytes()[n])
}

/// Cuts bytes into chunks, and calls `each` with the offset, the hash and the bytes of each.
///
/// # Errors
/// Returns the first error of `source` or `each`.
pub fn cut(
    mut source: impl Read,
    mut each: impl FnMut(u64, ChunkHash, &[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let (mut buffer, mut at) = (Vec::with_capacity(MIN_CHUNK), 0);
    loop {
        let room = 4 * MAX_CHUNK - buffer.len();
        let is_last = source.by_ref().take(room as u64).read_to_end(&mut buffer)? < room;
        let mut done = 0;
        for chunk in FastCDC::new(&buffer, MIN_CHUNK, USUAL_CHUNK, MAX_CHUNK) {
            // The end of this chunk can depend on bytes that are not read yet.
            if !is_last && done + MAX_CHUNK > buffer.len() {
                break;
            }
            let bytes = &buffer[done..done + chunk.length];
            each(at + done as u64, hash(bytes), bytes)?;
            done += chunk.length;
        }
        if is_last {
            return Ok(());
        }
        buffer.drain(..done);
        at += done as u64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hashes(bytes: &[u8]) -> io::Result<Vec<ChunkHash>> {
        let (mut hashes, mut joined) = (Vec::new(), Vec::new());
        cut(bytes, |at, hash, chunk| {
            assert_eq!(at, joined.len() as u64);
            joined.extend_from_slice(chunk);
            hashes.push(hash);
            Ok(())
        })?;
        assert!(joined == bytes);
        Ok(hashes)
    }

    #[test]
    fn insertion_changes_one_chunk() -> io::Result<()> {
        let mut bytes = vec![0; 3 << 20];
        blake3::Hasher::new().finalize_xof().fill(&mut bytes);
        let before = hashes(&bytes)?;
        bytes.splice(1000..1000, *b"inserted");
        assert_eq!(
            hashes(&bytes)?
                .iter()
                .filter(|hash| !before.contains(hash))
                .count(),
            1
        );
        Ok(())
    }

    #[test]
    fn record_with_misleading_path_is_rejected() -> io::Result<()> {
        for (path, is_sound) in [
            ("", true),
            ("/a/b", true),
            ("a", false),
            ("/a/../b", false),
            ("/a//b", false),
            ("/a\0", false),
        ] {
            let bytes = Record {
                path: path.into(),
                since: 0,
                state: State::Reverted,
            }
            .encode()?;
            assert_eq!(Record::take(&mut &bytes[..]).is_ok(), is_sound, "{path}");
        }
        Ok(())
    }
}
