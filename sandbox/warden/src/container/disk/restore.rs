//! Applies a checkpoint to an unused container.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::Path;

use quorun_warden::checkpoint::{
    DIRECTORY, FIFO, HOME_OWNER, Inode, LINK, Place, REGULAR, State, TYPE,
};
use quorun_warden::protocol::container::HOME;
use rustix::fs::{self, AtFlags, FileType, Gid, Mode, OFlags, Timespec, Timestamps, Uid};
use rustix::io::Errno;

use super::journal::Journal;
use super::layer::Overlap;
use super::paths::{Root, if_there, join, named, split};
use super::segments::Reader;
use crate::container::attributes;
use crate::{files, supervision, supervisor};

/// A path that a restore has created, and has yet to fill and to finish.
struct Created<'a> {
    path: &'a [u8],
    inode: &'a Inode,
}

/// A chunk that a file needs. Chunks sort in the order of the segments.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Chunk {
    place: Place,
    /// Index of the file among the created paths.
    file: usize,
    /// Offset in the file.
    at: u64,
}

/// What the first step of a restore leaves to the others.
#[derive(Default)]
struct Skeleton<'a> {
    created: Vec<Created<'a>>,
    chunks: Vec<Chunk>,
    /// First path of each file with hard links, by the number that its records share.
    first_names: HashMap<u64, &'a [u8]>,
    /// Paths that have no directory.
    orphans: Vec<Vec<u8>>,
}

/// Creates all paths first, then fills the files in the order of the segments, and then sets what
/// these steps would change or be hindered by. Returns the paths that have no directory.
pub(super) fn apply(
    journal: &mut Journal,
    overlap: &Overlap,
    root: &mut Root,
) -> io::Result<Vec<Vec<u8>>> {
    for path in &overlap.surplus {
        remove(root, path).map_err(|error| named(path, error))?;
    }
    root.forget();
    let home_owner = root
        .stat(HOME.as_bytes())?
        .map_or((0, 0), |home| (home.st_uid, home.st_gid));

    let mut skeleton = Skeleton::default();
    for (path, held) in overlap.select(&journal.records, false) {
        let placed = match &held.state {
            State::Reverted => Ok(()),
            State::Removed { .. } => remove(root, path),
            State::Present(inode) => skeleton.add_path(journal, root, path, inode),
        };
        placed.map_err(|error| named(path, error))?;
    }

    let mut reader = Reader::new(journal.node.clone(), 0, Vec::new());
    skeleton.fill_files(root, &mut reader)?;

    for (links, path) in skeleton.first_names {
        if let Some(found) = root.stat(path)? {
            journal.links.insert(found.st_ino, links);
        }
    }

    // A directory comes after its contents, because its mode can deny access to them.
    for Created { path, inode } in skeleton.created.into_iter().rev() {
        let owner = match inode.owner {
            (HOME_OWNER, _) => home_owner,
            owner => owner,
        };
        set_metadata(root, path, inode, owner).map_err(|error| named(path, error))?;
    }
    Ok(skeleton.orphans)
}

impl<'a> Skeleton<'a> {
    /// Creates a path without its content, or as a further name of a file that exists.
    fn add_path(
        &mut self,
        journal: &Journal,
        root: &mut Root,
        path: &'a [u8],
        inode: &'a Inode,
    ) -> io::Result<()> {
        // Checkpoints of earlier releases are not one instant, and a newer image can differ.
        let (directory, _) = split(path);
        if !make_directories(root, directory)? {
            self.orphans.push(path.to_vec());
            return Ok(());
        }

        if inode.links != 0 {
            match self.first_names.entry(inode.links) {
                Entry::Occupied(first) => return link(root, first.get(), path),
                Entry::Vacant(first) => first.insert(path),
            };
        }

        let file = self.created.len();
        self.chunks.extend(inode.extents.iter().map(|extent| Chunk {
            place: extent.place,
            file,
            at: extent.at,
        }));
        self.created.push(Created { path, inode });

        let target = link_target(journal, root, path, inode);
        create(root, path, inode, &target)
    }

    /// Writes all chunks, in the order in which the reader is fast.
    fn fill_files(&mut self, root: &mut Root, reader: &mut Reader) -> io::Result<()> {
        self.chunks.sort_unstable();
        for chunks in self.chunks.chunk_by(|one, other| one.file == other.file) {
            let path = self.created[chunks[0].file].path;
            let file = File::from(root.open(path, OFlags::WRONLY)?);
            for chunk in chunks {
                file.write_all_at(reader.read(chunk.place)?, chunk.at)
                    .map_err(|error| named(path, error))?;
            }
        }
        Ok(())
    }
}

/// Creates the directories that a newer image no longer has. Returns `false` if something else is in
/// the way.
fn make_directories(root: &mut Root, path: &[u8]) -> io::Result<bool> {
    match root.directory(path).map(drop) {
        Err(Errno::NOENT) if make_directories(root, split(path).0)? => {
            root.at(path, |directory, name| {
                fs::mkdirat(directory, name, Mode::from_raw_mode(0o755))
            })?;
            Ok(true)
        }
        opened => Ok(if_there(opened)?.is_some()),
    }
}

fn remove(root: &mut Root, path: &[u8]) -> io::Result<()> {
    let unlinked = root.at(path, |directory, name| {
        fs::unlinkat(directory, name, AtFlags::empty())
    });
    match if_there(unlinked) {
        Err(Errno::ISDIR) => {
            for (name, _) in root.list(path)? {
                remove(root, &join(path, &name))?;
            }
            Ok(root.at(path, |directory, name| {
                fs::unlinkat(directory, name, AtFlags::REMOVEDIR)
            })?)
        }
        // The engine mounts files such as `/etc/hosts`. They are written in place.
        Ok(_) | Err(Errno::BUSY) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

fn link(root: &mut Root, first: &[u8], path: &[u8]) -> io::Result<()> {
    remove(root, path)?;
    let (source, original) = split(first);
    let source = root.directory(source)?.try_clone_to_owned()?;
    Ok(root.at(path, |directory, name| {
        fs::linkat(source, original, directory, name, AtFlags::empty())
    })?)
}

/// Returns the target that a link needs in this sandbox.
fn link_target(journal: &Journal, root: &mut Root, path: &[u8], inode: &Inode) -> Vec<u8> {
    let link = Path::new(OsStr::from_bytes(path));
    let target = Path::new(OsStr::from_bytes(&inode.target));

    if let Some(relative) = supervisor::relative_target(link, target)
        && supervision::shares_host()
    {
        // A toolchain of the host can lie below one of the session's directories.
        let is_of_host = target.exists()
            && !journal.records.contains_key(&inode.target[..])
            && !matches!(root.stat(&inode.target), Ok(Some(_)));
        if !is_of_host {
            return relative.into_os_string().into_encoded_bytes();
        }
    }
    inode.target.to_vec()
}

/// Creates a path in the place of whatever is there. A directory that exists stays.
fn create(root: &mut Root, path: &[u8], inode: &Inode, target: &[u8]) -> io::Result<()> {
    let kind = inode.mode & TYPE;
    match root.stat(path)? {
        Some(found) if kind == DIRECTORY && found.st_mode & TYPE == DIRECTORY => return Ok(()),
        Some(_) => remove(root, path)?,
        None => {}
    }

    Ok(match kind {
        DIRECTORY => root.at(path, |directory, name| {
            fs::mkdirat(directory, name, Mode::RWXU)
        }),
        LINK => root.at(path, |directory, name| {
            fs::symlinkat(target, directory, name)
        }),
        FIFO => root.at(path, |directory, name| {
            fs::mknodat(directory, name, FileType::Fifo, Mode::RWXU, 0)
        }),
        _ => fs::ftruncate(
            root.open(path, OFlags::WRONLY | OFlags::CREATE | OFlags::TRUNC)?,
            inode.size,
        ),
    }?)
}

/// Sets the owner, the attributes, the mode and the time of a path.
fn set_metadata(
    root: &mut Root,
    path: &[u8],
    inode: &Inode,
    (uid, gid): (u32, u32),
) -> io::Result<()> {
    // Without a container, all files belong to the node's user. The owner comes first, because a
    // new one clears capabilities and set-ID bits.
    if std::process::id() == 1 {
        root.at(path, |directory, name| {
            fs::chownat(
                directory,
                name,
                Some(Uid::from_raw(uid)),
                Some(Gid::from_raw(gid)),
                AtFlags::SYMLINK_NOFOLLOW,
            )
        })?;
    }

    let kind = inode.mode & TYPE;
    if [REGULAR, DIRECTORY].contains(&kind) && (inode.in_image || !inode.attributes.is_empty()) {
        attributes::replace(
            root.open(path, OFlags::RDONLY)?.as_fd(),
            "",
            &inode.attributes,
        )?;
    }

    let time = Timespec {
        tv_sec: inode.modified.0,
        tv_nsec: inode.modified.1.into(),
    };
    let times = Timestamps {
        last_access: time,
        last_modification: time,
    };
    let mut mode = Mode::from_raw_mode(inode.mode);
    if supervision::shares_host() {
        mode = files::readable_mode(mode, FileType::from_raw_mode(inode.mode));
    }
    Ok(root.at(path, |directory, name| {
        if kind != LINK {
            fs::chmodat(directory, name, mode, AtFlags::empty())?;
        }
        fs::utimensat(directory, name, &times, AtFlags::SYMLINK_NOFOLLOW)
    })?)
}
