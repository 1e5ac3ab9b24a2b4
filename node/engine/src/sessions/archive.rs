//! The files of a session, as its kernel saves them (`sandbox/kernel/saved.py`).

use std::cmp::Ordering;
use std::collections::HashMap;
use std::fmt::Display;

use bytes::Bytes;
use futures::Stream;
use quorun_executor::kernel::{PARTS, STATE};
use quorun_ledger::{Content, SourceFile};
use serde::{Deserialize, Deserializer};

use super::Error;
use crate::files::Files;

/// Maximum size of an index, in bytes.
const MAX_INDEX: u64 = 16 << 20;
/// Maximum size of a piece that is sent at once, in bytes.
pub const PIECE: u64 = 1 << 20;
/// Types of files in their mode.
const TYPE: u32 = 0o170_000;
const REGULAR: u32 = 0o100_000;
const FOLDER: u32 = 0o040_000;
const LINK: u32 = 0o120_000;
const FIFO: u32 = 0o010_000;

#[derive(Debug, Deserialize)]
struct Index {
    files: Vec<Entry>,
}

/// A file, folder or link.
#[derive(Debug, Deserialize)]
pub struct Entry {
    /// Path below the folder of the session.
    #[serde(rename = "path", with = "serde_bytes")]
    pub name: Vec<u8>,
    /// The name as text.
    #[serde(skip)]
    pub path: String,
    /// Type and permissions, as in `stat`.
    pub mode: u32,
    /// Size in bytes.
    pub size: u64,
    /// Time of the last change, in Unix nanoseconds.
    #[serde(deserialize_with = "nearest_time")]
    pub mtime: u64,
    /// Name of the part with the content, unless it is in the state.
    part: Option<String>,
    /// Place of the content there.
    #[serde(default)]
    offset: u64,
}

impl Entry {
    /// Returns the folder that all others are in.
    pub const fn home() -> Self {
        Self {
            name: Vec::new(),
            path: String::new(),
            mode: FOLDER | 0o755,
            size: 0,
            mtime: 0,
            part: None,
            offset: 0,
        }
    }

    /// Returns whether it is a regular file.
    pub const fn is_file(&self) -> bool {
        self.mode & TYPE == REGULAR
    }

    /// Returns whether it is a folder.
    pub const fn is_folder(&self) -> bool {
        self.mode & TYPE == FOLDER
    }

    /// Returns whether it is a named pipe.
    pub const fn is_fifo(&self) -> bool {
        self.mode & TYPE == FIFO
    }

    /// Returns whether it is a symbolic link, whose content is its target.
    pub const fn is_link(&self) -> bool {
        self.mode & TYPE == LINK
    }

    /// Compares paths as a walk meets them: what is in a folder follows that folder directly.
    pub fn walk_order(&self, other: &Self) -> Ordering {
        let is_slash = |byte: &u8| *byte == b'/';
        self.name.split(is_slash).cmp(other.name.split(is_slash))
    }

    /// Returns the name of the checkpoint's file that has the content.
    fn holder(&self) -> String {
        let part = self.part.as_ref();
        part.map_or_else(|| STATE.to_owned(), |part| format!("{PARTS}{part}"))
    }

    pub(super) const fn has_type_of(&self, other: &Self) -> bool {
        self.mode & TYPE == other.mode & TYPE
    }

    /// Returns whether both contents begin at the same place of the same part.
    pub(super) fn has_place_of(&self, other: &Self) -> bool {
        self.part.is_some() && (&self.part, self.offset) == (&other.part, other.offset)
    }
}

/// Reads a time. A file can have one before 1970 or after 2554, which becomes the nearest in range.
fn nearest_time<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
    let time = i128::deserialize(from)?;
    Ok(u64::try_from(time.max(0)).unwrap_or(u64::MAX))
}

/// Returns a name as bytes. Python writes those that are no text as surrogates.
fn bytes(mut name: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(name.len());
    while let [first, rest @ ..] = name {
        let (byte, rest) = match name {
            [0xed, 0xb2, byte, rest @ ..] => (*byte, rest),
            [0xed, 0xb3, byte, rest @ ..] => (byte.wrapping_add(0x40), rest),
            _ => (*first, rest),
        };
        bytes.push(byte);
        name = rest;
    }
    bytes
}

/// Reader of the files in a checkpoint.
pub struct Archive {
    files: Files,
    state: Vec<SourceFile>,
}

impl Archive {
    pub(super) const fn new(files: Files, state: Vec<SourceFile>) -> Self {
        Self { files, state }
    }

    /// Reads a part of one of the files that make up the state.
    async fn read(&self, name: &str, from: u64, size: u64) -> Result<Bytes, Error> {
        let file = self.state.iter().find(|file| file.name == name);
        let stored = match &file.ok_or_else(damaged)?.content {
            Content::Inline(bytes) => return slice(bytes, from, size),
            Content::Stored(stored) => stored,
        };
        let mut opened = self.files.open(stored.hash).await?;
        let mut part = Vec::new();
        while (part.len() as u64) < size {
            let piece = opened.read(from + part.len() as u64).await?;
            if piece.is_empty() {
                return Err(damaged());
            }
            let left = usize::try_from(size).unwrap_or(usize::MAX) - part.len();
            part.extend_from_slice(&piece[..left.min(piece.len())]);
        }
        Ok(part.into())
    }

    /// Reads a part of a file of the session.
    ///
    /// # Errors
    /// Returns an error if the checkpoint cannot be read.
    pub async fn content(&self, file: &Entry, from: u64, size: u64) -> Result<Bytes, Error> {
        let from = file.offset.saturating_add(from);
        self.read(&file.holder(), from, size).await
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

    /// Returns the files, folders and links.
    pub(super) async fn entries(&self) -> Result<Vec<Entry>, Error> {
        if self.state.is_empty() {
            return Ok(Vec::new());
        }
        let length = self.read(STATE, 0, 8).await?;
        let length = length[..].try_into().map_or(0, u64::from_be_bytes);
        if length > MAX_INDEX {
            let most = MAX_INDEX >> 20;
            return Err(unlisted(format!(
                "their list is larger than {most} MiB; remove some"
            )));
        }
        entries(&self.read(STATE, 8, length).await?)
    }
}

/// Reader of many files in a checkpoint. Stored files are read in blocks, which can hold thousands of
/// them, so it keeps the first parts that it needs.
pub(super) struct Cached {
    archive: Archive,
    sizes: HashMap<String, u64>,
    parts: HashMap<String, Bytes>,
    /// Number of bytes that it may still keep.
    room: u64,
}

impl Cached {
    pub fn new(archive: Archive, room: u64) -> Self {
        let state = archive.state.iter();
        Self {
            sizes: state
                .map(|file| (file.name.clone(), file.content.size()))
                .collect(),
            archive,
            parts: HashMap::new(),
            room,
        }
    }

    /// Returns the hash of a file that is a whole part, which has that hash as its name.
    pub fn hash<'a>(&self, file: &'a Entry) -> Option<&'a str> {
        let is_whole = self.sizes.get(&file.holder()) == Some(&file.size);
        file.part.as_deref().filter(|_| is_whole)
    }

    /// Like [`Archive::content`].
    pub async fn content(&mut self, file: &Entry, from: u64, size: u64) -> Result<Bytes, Error> {
        let name = file.holder();
        if let Some(&whole) = self.sizes.get(&name)
            && whole <= self.room
            && !self.parts.contains_key(&name)
        {
            let part = self.archive.read(&name, 0, whole).await?;
            self.parts.insert(name.clone(), part);
            self.room -= whole;
        }
        match self.parts.get(&name) {
            Some(part) => slice(part, file.offset.saturating_add(from), size),
            None => self.archive.content(file, from, size).await,
        }
    }
}

fn slice(bytes: &Bytes, from: u64, size: u64) -> Result<Bytes, Error> {
    let [from, to] = [from, from.saturating_add(size)].map(usize::try_from);
    let range = from.ok().zip(to.ok()).filter(|(_, to)| *to <= bytes.len());
    range
        .map(|(from, to)| bytes.slice(from..to))
        .ok_or_else(damaged)
}

fn damaged() -> Error {
    Error::Damaged("the files of the session are damaged".to_owned())
}

/// Returns the entries of an index. A program can write any index.
///
/// # Errors
/// Returns an error if the index is malformed.
pub fn entries(index: &[u8]) -> Result<Vec<Entry>, Error> {
    let Index { mut files } = serde_json::from_slice(index).map_err(unlisted)?;
    let mut offset = index.len() as u64 + 8;
    for file in &mut files {
        file.name = bytes(&file.name);
        file.path = String::from_utf8_lossy(&file.name).into_owned();
        if file.part.is_none() {
            file.offset = offset;
            offset = offset.saturating_add(file.size);
        }
    }
    Ok(files)
}

fn unlisted(reason: impl Display) -> Error {
    Error::Damaged(format!(
        "the files of the session cannot be listed: {reason}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_bytes() {
        let entry = |name: &str| {
            let text = format!(r#"{{"path": "{name}", "mode": 33188, "size": 0, "mtime": 0}}"#);
            bytes(&serde_json::from_str::<Entry>(&text).unwrap().name)
        };
        assert_eq!(entry("a/\\u00e4"), "a/ä".as_bytes());
        assert_eq!(entry("\\udc80\\udcbf\\udcc0\\udcffz"), b"\x80\xbf\xc0\xffz");
    }

    #[test]
    fn times_out_of_range_are_read() {
        for (time, nearest) in [("-1000000000", 0), ("99000000000000000000", u64::MAX)] {
            let index = format!(
                r#"{{"files": [{{"path": "a", "mode": 33188, "size": 0, "mtime": {time}}}]}}"#
            );
            assert_eq!(entries(index.as_bytes()).unwrap()[0].mtime, nearest);
        }
    }
}
