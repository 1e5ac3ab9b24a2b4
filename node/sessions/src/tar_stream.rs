//! Files of a checkpoint as a tar archive.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Component, Path};
use std::{io, mem, vec};

use bytes::Bytes;
use futures::{Stream, stream};
use quorun_warden::protocol::tar_links::append_link;
use tar::{Builder, EntryType, Header};

use crate::archive::{Archive, Entry, PIECE};

/// Size of a block, in bytes. The parts of an archive are multiples of it.
const BLOCK: u64 = 512;
/// Maximum length of the target of a link, in bytes.
const TARGET: u64 = 4096;

/// A tar archive on its way to a client.
struct Tar {
    archive: Archive,
    entries: vec::IntoIter<Entry>,
    /// File whose content follows, and how much of it has been sent.
    current: Option<(Entry, u64)>,
    /// Number of zeros behind it.
    padding: usize,
    is_over: bool,
}

impl Archive {
    /// Returns some of the files, directories and links as a tar archive, in pieces.
    pub fn tar(self, entries: Vec<Entry>) -> impl Stream<Item = io::Result<Bytes>> {
        let tar = Tar {
            archive: self,
            entries: entries.into_iter(),
            current: None,
            padding: 0,
            is_over: false,
        };
        stream::try_unfold(tar, Tar::next)
    }
}

impl Tar {
    /// Returns the next piece.
    async fn next(mut self) -> io::Result<Option<(Bytes, Self)>> {
        if let Some((entry, sent)) = self.current.take() {
            let size = (entry.size - sent).min(PIECE);
            let piece = self.read(&entry, sent, size).await?;
            let sent = sent + size;
            self.current = (sent < entry.size).then_some((entry, sent));
            return Ok(Some((piece, self)));
        }
        let mut piece = vec![0; mem::take(&mut self.padding)];
        if let Some(entry) = self.entries.next() {
            let target = if entry.is_link() {
                Some(self.read(&entry, 0, entry.size.min(TARGET)).await?)
            } else {
                None
            };
            piece.extend(head(&entry, target.as_deref())?);
            if entry.is_file() {
                self.padding = ((BLOCK - entry.size % BLOCK) % BLOCK) as usize;
                self.current = (entry.size > 0).then_some((entry, 0));
            }
        } else if mem::replace(&mut self.is_over, true) {
            return Ok(None);
        } else {
            // Two empty blocks are the end.
            piece.resize(piece.len() + 2 * BLOCK as usize, 0);
        }
        Ok(Some((piece.into(), self)))
    }

    async fn read(&self, entry: &Entry, from: u64, size: u64) -> io::Result<Bytes> {
        let read = self.archive.content(entry, from, size).await;
        read.map_err(io::Error::other)
    }
}

/// Returns what is before the content of a file, directory or link.
fn head(entry: &Entry, target: Option<&[u8]>) -> io::Result<Vec<u8>> {
    let is_directory = !entry.is_file() && !entry.is_link() && !entry.is_fifo();
    let name = [&entry.name[..], if is_directory { b"/" } else { b"" }].concat();
    let path = Path::new(OsStr::from_bytes(&name));
    // A program can write any index.
    let is_below = |part| matches!(part, Component::Normal(_));
    if name.contains(&0) || !path.components().all(is_below) {
        return Err(io::Error::other("a file of the session has no valid name"));
    }
    let mut header = Header::new_gnu();
    header.set_mode(entry.mode & 0o7777);
    header.set_mtime(entry.mtime / 1_000_000_000);
    header.set_size(0);
    let mut builder = Builder::new(Vec::new());
    if let Some(target) = target {
        header.set_entry_type(EntryType::Symlink);
        append_link(&mut builder, &mut header, path, OsStr::from_bytes(target))?;
    } else {
        if is_directory {
            header.set_entry_type(EntryType::Directory);
        } else if entry.is_fifo() {
            header.set_entry_type(EntryType::Fifo);
        } else {
            header.set_size(entry.size);
        }
        builder.append_data(&mut header, path, io::empty())?;
    }
    Ok(mem::take(builder.get_mut()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether an entry gets a head. A reader of tar must find the same entry in it.
    fn accepts(entry: &Entry) -> bool {
        let Ok(head) = head(entry, entry.is_link().then_some(&entry.name)) else {
            return false;
        };
        assert_eq!(head.len() as u64 % BLOCK, 0);
        let mut archive = tar::Archive::new(&head[..]);
        let read = archive.entries().unwrap().next().unwrap().unwrap();
        let path = read.path().unwrap();
        assert_eq!(path, Path::new(OsStr::from_bytes(&entry.name)));
        // Most readers end a name at the first zero.
        assert!(!read.path_bytes().contains(&0));
        assert!(
            path.components()
                .all(|part| matches!(part, Component::Normal(_)))
        );
        assert_eq!(read.size(), if entry.is_file() { entry.size } else { 0 });
        assert_eq!(read.header().entry_type().is_symlink(), entry.is_link());
        true
    }

    fn entry(name: &[u8], mode: u32) -> Entry {
        let mut entry = Entry::home();
        (entry.name, entry.mode, entry.size) = (name.to_vec(), mode, 9 << 30);
        entry
    }

    #[test]
    fn long_name_with_zero_is_rejected() {
        let name = format!("..\0{}", "a".repeat(200));
        assert!(head(&entry(name.as_bytes(), 0o040_755), None).is_err());
    }

    #[test]
    fn archive_head_survives_any_input() {
        let inputs = quorun_fuzz::Inputs {
            examples: vec![b"a".into(), b"a/\x80".into(), b"long/name".repeat(12)],
            words: &["../", "./", "/", "\0"],
            cases: 5000,
        };
        inputs.check(|name| {
            [0o040_755, 0o100_644, 0o120_777]
                .iter()
                .all(|mode| accepts(&entry(name, *mode)))
        });
    }
}
