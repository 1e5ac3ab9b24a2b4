//! The tar archive of a layer.
//!
//! For sessions it has only paths that the image lacks, so a restore can take away all that its checkpoint
//! does not have. Records come from inside a container, and are not trusted.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use futures::{Stream, stream};
use quorun_model::checkpoint::Segment;
use quorun_warden::checkpoint::{
    self, DIRECTORY, FOREIGN, Inode, LAYER_LIST, LINK, LayerList, Place, REGULAR, Record, State,
    TYPE, split,
};
use tar::{EntryType, Header};

use super::renames;
use crate::attempt::files::{JobFiles, Pieces};
use crate::containers::handle::Listing;
use crate::image_store::{END_OF_TAR, padding};

/// Maximum size of the records of a checkpoint that gets a layer, in bytes.
const MAX_RECORDS: u64 = 64 << 20;
/// Size from which a piece of the archive is sent, and gap up to which reading on is cheaper than asking
/// anew, in bytes.
const PIECE: usize = 256 << 10;

/// Type of an entry that is a further name of the file at its `target`. No inode has it.
pub(super) const HARD_LINK: u32 = TYPE;

/// Content of a layer.
pub(super) struct Plan {
    /// Paths in the order of the archive.
    entries: Vec<(Vec<u8>, Inode)>,
    /// Bytes that follow them.
    end: Vec<u8>,
    /// Size of the archive, in bytes.
    pub(super) size: u64,
    /// List of its topmost directories, for users.
    pub(super) directories: Option<String>,
}

/// Returns the records of some segments, one after the other.
pub(super) async fn records(files: &JobFiles, segments: &[Segment]) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    for segment in segments {
        let mut pieces = files.pieces(segment.content.clone(), segment.records_at);
        while let Some(piece) = pieces.next().await? {
            bytes.extend(piece);
            if bytes.len() as u64 > MAX_RECORDS {
                return Err(io::Error::new(
                    io::ErrorKind::Unsupported,
                    "the checkpoint has too many paths",
                ));
            }
        }
    }
    Ok(bytes)
}

impl Plan {
    /// Chooses the paths of a checkpoint. It takes long enough to need a thread of its own.
    pub(super) fn new(mut records: &[u8], image: &Listing) -> io::Result<Self> {
        let mut states = BTreeMap::new();
        while !records.is_empty() {
            let Record { path, state, .. } = Record::take(&mut records)?;
            states.insert(path, state);
        }
        let mut chosen = BTreeMap::<Vec<u8>, Inode>::new();
        let mut list = LayerList::new();
        let mut parents = BTreeSet::from([split(LAYER_LIST.as_bytes()).0.to_vec()]);
        for (path, state) in states {
            let State::Present(inode) = state else {
                continue;
            };
            let directory = split(&path).0;
            let is_in_new_directory = chosen
                .get(directory)
                .is_some_and(|it| it.mode & TYPE == DIRECTORY);
            if is_addable(&path, image, is_in_new_directory)
                && let Some(digest) = inode.layer_digest()
            {
                parents.extend((!is_in_new_directory).then(|| directory.to_vec()));
                list.insert(path.clone(), digest);
                chosen.insert(path, inode);
            }
        }

        renames::remove_small_directories(&mut chosen);
        list.retain(|path, _| chosen.contains_key(path));
        let directories = renames::describe_directories(&chosen);

        // Otherwise the engine would give the image's directories other owners and modes.
        while let Some(path) = parents.pop_last().filter(|path| !path.is_empty()) {
            let directory = image.get(&path).ok_or(io::ErrorKind::NotFound)?;
            parents.insert(split(&path).0.to_vec());
            let inode = Inode {
                mode: directory.mode,
                owner: directory.owner,
                modified: directory.modified,
                ..Inode::default()
            };
            chosen.insert(path, inode);
        }
        let plan = Self::of_entries(chosen, end(&checkpoint::encode_layer_list(&list)?)?)?;
        Ok(Self {
            directories,
            ..plan
        })
    }

    /// Orders the entries of an archive. The extents of each must be in order, and within its size.
    pub(super) fn of_entries(entries: BTreeMap<Vec<u8>, Inode>, end: Vec<u8>) -> io::Result<Self> {
        let mut entries = Vec::from_iter(entries);
        // Directories have no content, and so keep their order at the beginning.
        entries.sort_by_key(|(_, inode)| {
            let place = inode.extents.first().map(|extent| extent.place);
            (inode.mode & TYPE == HARD_LINK, place)
        });
        let mut size = end.len() as u64;
        for (path, inode) in &entries {
            let content = size_of(inode).div_ceil(512).saturating_mul(512);
            size = size
                .saturating_add(header(path, inode)?.len() as u64)
                .saturating_add(content);
        }
        Ok(Self {
            entries,
            end,
            size,
            directories: None,
        })
    }

    /// Returns the archive in pieces.
    pub(super) fn pieces<'a>(
        &'a self,
        files: &'a JobFiles,
        segments: &'a [Segment],
    ) -> impl Stream<Item = io::Result<Vec<u8>>> + Send + 'a {
        let writer = Writer {
            plan: self,
            chunks: Chunks::new(files, segments),
            entry: 0,
            extent: 0,
            written: 0,
        };
        stream::try_unfold(writer, |mut writer| async move {
            let piece = writer.next().await?;
            Ok((!piece.is_empty()).then_some((piece, writer)))
        })
    }
}

fn is_addable(path: &[u8], image: &Listing, is_in_new_directory: bool) -> bool {
    let (directory, name) = split(path);
    // To the engine, such a name means that another one is removed.
    let is_special = path.is_empty() || name.starts_with(b".wh.") || path == LAYER_LIST.as_bytes();
    // The warden prepares the container by what it finds in `/etc`, and by its shell.
    let is_reserved = path.ends_with(b"/bin/bash")
        || directory == b"/etc"
        || directory.is_empty() && FOREIGN.contains(&name);
    let is_new = image.get(directory).map_or(is_in_new_directory, |listed| {
        let mut names = listed.names.split(|byte| matches!(byte, 0 | b'/'));
        !names.any(|other| other == name)
    });
    is_new && !is_special && !is_reserved
}

fn size_of(inode: &Inode) -> u64 {
    if inode.mode & TYPE == REGULAR {
        inode.size
    } else {
        0
    }
}

/// Returns the blocks that precede the content of a path.
fn header(path: &[u8], inode: &Inode) -> io::Result<Vec<u8>> {
    let (seconds, nanoseconds) = inode.modified;
    let time = format!("{seconds}.{nanoseconds:09}");
    let mut fields = vec![("path", &path[1..]), ("mtime", time.as_bytes())];
    let mut header = Header::new_ustar();
    header.set_entry_type(match inode.mode & TYPE {
        DIRECTORY => EntryType::Directory,
        LINK => {
            fields.push(("linkpath", &inode.target));
            EntryType::Symlink
        }
        HARD_LINK => {
            fields.push(("linkpath", &inode.target));
            EntryType::Link
        }
        _ => EntryType::Regular,
    });
    header.set_path("path")?;
    header.set_mode(inode.mode & !TYPE);
    header.set_uid(inode.owner.0.into());
    header.set_gid(inode.owner.1.into());
    header.set_size(size_of(inode));
    header.set_cksum();
    let mut archive = tar::Builder::new(Vec::new());
    archive.append_pax_extensions(fields)?;
    Ok([archive.get_ref(), &header.as_bytes()[..]].concat())
}

/// Returns the last file of the archive, and its end.
fn end(list: &[u8]) -> io::Result<Vec<u8>> {
    let inode = Inode {
        mode: REGULAR | 0o600,
        size: list.len() as u64,
        ..Inode::default()
    };
    let header = header(LAYER_LIST.as_bytes(), &inode)?;
    Ok([&header, list, padding(inode.size), &END_OF_TAR].concat())
}

struct Writer<'a> {
    plan: &'a Plan,
    chunks: Chunks<'a>,
    /// Index of the next entry, and of its next extent.
    entry: usize,
    extent: usize,
    /// Bytes of that entry's content that are written.
    written: u64,
}

/// Reader of the chunks in some segments.
pub(super) struct Chunks<'a> {
    files: &'a JobFiles,
    segments: &'a [Segment],
    open: Option<OpenSegment<'a>>,
}

struct OpenSegment<'a> {
    id: u32,
    /// Bytes from `offset` on, and those that follow.
    read: Vec<u8>,
    offset: u64,
    rest: Pieces<'a>,
}

impl Writer<'_> {
    async fn next(&mut self) -> io::Result<Vec<u8>> {
        let Plan { entries, end, .. } = self.plan;
        let mut piece = Vec::new();
        while piece.len() < PIECE && self.entry <= entries.len() {
            let Some((path, inode)) = entries.get(self.entry) else {
                piece.extend(end);
                self.entry += 1;
                break;
            };
            if self.extent == 0 && self.written == 0 {
                piece.extend(header(path, inode)?);
            }

            let extent = inode.extents.get(self.extent);
            let hole_end = extent.map_or(size_of(inode), |extent| extent.at);
            if self.written < hole_end {
                let zeros = (hole_end - self.written).min(PIECE as u64);
                piece.resize(piece.len() + zeros as usize, 0);
                self.written += zeros;
            } else if let Some(extent) = extent {
                piece.extend_from_slice(self.chunks.read(extent.place).await?);
                self.written += u64::from(extent.place.length);
                self.extent += 1;
            } else {
                piece.extend_from_slice(padding(size_of(inode)));
                self.entry += 1;
                self.extent = 0;
                self.written = 0;
            }
        }
        Ok(piece)
    }
}

impl<'a> Chunks<'a> {
    pub(super) const fn new(files: &'a JobFiles, segments: &'a [Segment]) -> Self {
        Self {
            files,
            segments,
            open: None,
        }
    }

    pub(super) async fn read(&mut self, place: Place) -> io::Result<&[u8]> {
        let missing = || io::Error::other("a segment is missing or too short");
        let is_near = |open: &OpenSegment<'_>| {
            let near = open.offset..=open.offset + (open.read.len() + PIECE) as u64;
            open.id == place.segment && near.contains(&place.offset)
        };
        let open = match self.open.take().filter(is_near) {
            Some(open) => open,
            None => {
                let segment = self.segments.iter().find(|one| one.id == place.segment);
                let content = segment.ok_or_else(missing)?.content.clone();
                OpenSegment {
                    id: place.segment,
                    read: Vec::new(),
                    offset: place.offset,
                    rest: self.files.pieces(content, place.offset),
                }
            }
        };
        let open = self.open.insert(open);
        loop {
            let from = (place.offset - open.offset) as usize;
            if from + place.length as usize <= open.read.len() {
                return Ok(&open.read[from..][..place.length as usize]);
            }
            open.offset += open.read.drain(..from.min(open.read.len())).len() as u64;
            open.read
                .extend(open.rest.next().await?.ok_or_else(missing)?);
        }
    }
}

#[cfg(test)]
mod tests {
    use quorun_warden::protocol::container::ImageDirectory;

    use super::*;

    #[test]
    fn layer_has_only_new_plain_paths() -> io::Result<()> {
        let image = [
            ("", "etc/usr/.session/"),
            ("/etc", ""),
            ("/usr", "old\0"),
            ("/.session", ""),
        ];
        let image = Listing::from_iter(image.map(|(path, names)| {
            let directory = ImageDirectory {
                path: Vec::new(),
                names: names.into(),
                mode: DIRECTORY | 0o711,
                owner: (0, 0),
                modified: (1, 0),
            };
            (path.into(), directory)
        }));
        let mut records = Vec::new();
        for (path, mode, size, links) in [
            ("/.session/new", DIRECTORY, 0, 0),
            ("/.session/new/file", REGULAR, 0, 0),
            ("/usr/new", DIRECTORY, 0, 0),
            ("/usr/new/file", REGULAR, 0, 0),
            ("/usr/link", LINK, 0, 0),
            ("/usr/link/through", REGULAR, 0, 0),
            ("/usr/old", REGULAR, 0, 0),
            ("/usr/hole", REGULAR, 1 << 40, 0),
            ("/usr/hard", REGULAR, 0, 7),
            ("/usr/device", 0o060_000, 0, 0),
            ("/usr/.wh.old", REGULAR, 0, 0),
            ("/etc/shadow", REGULAR, 0, 0),
            ("/proc", LINK, 0, 0),
            ("/no/folder", REGULAR, 0, 0),
        ] {
            let inode = Inode {
                mode,
                size,
                links,
                modified: (1, 0),
                ..Inode::default()
            };
            let record = Record {
                path: path.into(),
                since: 0,
                state: State::Present(inode),
            };
            records.extend(record.encode()?);
        }
        let plan = Plan::new(&records, &image)?;
        let paths = plan
            .entries
            .iter()
            .map(|(path, _)| String::from_utf8_lossy(path));
        assert_eq!(
            Vec::from_iter(paths),
            [
                "/.session",
                "/.session/new",
                "/.session/new/file",
                "/usr",
                "/usr/link"
            ]
        );
        Ok(())
    }
}
