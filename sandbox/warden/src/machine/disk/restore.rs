//! Applies a checkpoint to an unused machine.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::Path;

use quorun_warden::checkpoint::{FIFO, FOLDER, HOME_OWNER, Inode, LINK, REGULAR, State, TYPE};
use quorun_warden::protocol::machine::HOME;
use rustix::fs::{self, AtFlags, FileType, Gid, Mode, OFlags, Timespec, Timestamps, Uid};
use rustix::io::Errno;

use super::journal::Journal;
use super::layer::Overlap;
use super::paths::{Root, if_there, join, named, split};
use super::segments::Reader;
use crate::machine::attributes;
use crate::{files, supervision, supervisor};

/// Creates all paths first, then fills the files in the order of the segments, and then sets what
/// these steps would change or be hindered by. Returns the paths that have no folder.
pub(super) fn apply(
    journal: &mut Journal,
    overlap: &Overlap,
    root: &mut Root,
) -> io::Result<Vec<Vec<u8>>> {
    for path in &overlap.surplus {
        remove(root, path).map_err(|error| named(path, error))?;
    }
    root.forget();
    let home = root
        .stat(HOME.as_bytes())?
        .map_or((0, 0), |home| (home.st_uid, home.st_gid));
    let (mut created, mut chunks, mut first_names, mut orphans) = (
        Vec::new(),
        Vec::new(),
        HashMap::<u64, &[u8]>::new(),
        Vec::new(),
    );
    for (path, held) in overlap.select(&journal.records, false) {
        let mut place = || match &held.state {
            State::Reverted => Ok(()),
            State::Removed { .. } => remove(root, path),
            State::Present(inode) => {
                // Checkpoints of earlier releases are not one instant, and a newer image can differ.
                if !make_folders(root, split(path).0)? {
                    orphans.push(path.clone());
                    return Ok(());
                }
                if inode.links != 0 {
                    match first_names.entry(inode.links) {
                        Entry::Occupied(first) => return link(root, first.get(), path),
                        Entry::Vacant(first) => first.insert(&path[..]),
                    };
                }
                chunks.extend(
                    inode
                        .extents
                        .iter()
                        .map(|extent| (extent.place, created.len(), extent.at)),
                );
                created.push((path, inode));
                let target = link_target(journal, root, path, inode);
                create(root, path, inode, &target)
            }
        };
        place().map_err(|error| named(path, error))?;
    }
    chunks.sort_unstable();
    let mut reader = Reader::new(journal.node.clone(), 0, Vec::new());
    for chunks in chunks.chunk_by(|one, other| one.1 == other.1) {
        let path = created[chunks[0].1].0;
        let file = File::from(root.open(path, OFlags::WRONLY)?);
        for (place, _, at) in chunks {
            file.write_all_at(reader.read(*place)?, *at)
                .map_err(|error| named(path, error))?;
        }
    }
    for (links, path) in first_names {
        journal
            .links
            .extend(root.stat(path)?.map(|found| (found.st_ino, links)));
    }
    for (path, inode) in created.into_iter().rev() {
        let owner = if inode.owner.0 == HOME_OWNER {
            home
        } else {
            inode.owner
        };
        finish(root, path, inode, owner).map_err(|error| named(path, error))?;
    }
    Ok(orphans)
}

/// Creates the folders that a newer image no longer has. Returns `false` if something else is in the way.
fn make_folders(root: &mut Root, path: &[u8]) -> io::Result<bool> {
    match root.folder(path).map(drop) {
        Err(Errno::NOENT) if make_folders(root, split(path).0)? => {
            root.at(path, |folder, name| {
                fs::mkdirat(folder, name, Mode::from_raw_mode(0o755))
            })?;
            Ok(true)
        }
        opened => Ok(if_there(opened)?.is_some()),
    }
}

fn remove(root: &mut Root, path: &[u8]) -> io::Result<()> {
    match if_there(root.at(path, |folder, name| {
        fs::unlinkat(folder, name, AtFlags::empty())
    })) {
        Err(Errno::ISDIR) => {
            root.list(path)?
                .iter()
                .try_for_each(|(name, _)| remove(root, &join(path, name)))?;
            Ok(root.at(path, |folder, name| {
                fs::unlinkat(folder, name, AtFlags::REMOVEDIR)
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
    let source = root.folder(source)?.try_clone_to_owned()?;
    Ok(root.at(path, |folder, name| {
        fs::linkat(source, original, folder, name, AtFlags::empty())
    })?)
}

/// Returns the target that a link needs in this sandbox.
fn link_target(journal: &Journal, root: &mut Root, path: &[u8], inode: &Inode) -> Vec<u8> {
    let [link, target] = [path, &inode.target[..]].map(|bytes| Path::new(OsStr::from_bytes(bytes)));
    let relative =
        supervisor::relative_target(link, target).filter(|_| supervision::shares_machine());
    // A toolchain of the machine can lie below one of the session's folders.
    let mut is_of_machine = || {
        target.exists()
            && !journal.records.contains_key(&inode.target[..])
            && !matches!(root.stat(&inode.target), Ok(Some(_)))
    };
    match relative.filter(|_| !is_of_machine()) {
        Some(relative) => relative.into_os_string().into_encoded_bytes(),
        None => inode.target.to_vec(),
    }
}

fn create(root: &mut Root, path: &[u8], inode: &Inode, target: &[u8]) -> io::Result<()> {
    let kind = inode.mode & TYPE;
    match root.stat(path)? {
        Some(found) if kind == FOLDER && found.st_mode & TYPE == FOLDER => return Ok(()),
        Some(_) => remove(root, path)?,
        None => {}
    }
    Ok(match kind {
        FOLDER => root.at(path, |folder, name| fs::mkdirat(folder, name, Mode::RWXU)),
        LINK => root.at(path, |folder, name| fs::symlinkat(target, folder, name)),
        FIFO => root.at(path, |folder, name| {
            fs::mknodat(folder, name, FileType::Fifo, Mode::RWXU, 0)
        }),
        _ => fs::ftruncate(
            root.open(path, OFlags::WRONLY | OFlags::CREATE | OFlags::TRUNC)?,
            inode.size,
        ),
    }?)
}

fn finish(root: &mut Root, path: &[u8], inode: &Inode, (uid, gid): (u32, u32)) -> io::Result<()> {
    // Without a container, all files belong to the node's user. The owner comes first, because a new
    // one clears capabilities and set-ID bits.
    if std::process::id() == 1 {
        root.at(path, |folder, name| {
            fs::chownat(
                folder,
                name,
                Some(Uid::from_raw(uid)),
                Some(Gid::from_raw(gid)),
                AtFlags::SYMLINK_NOFOLLOW,
            )
        })?;
    }

    let kind = inode.mode & TYPE;
    if [REGULAR, FOLDER].contains(&kind) && (inode.in_image || !inode.attributes.is_empty()) {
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
    let mut mode = Mode::from_raw_mode(inode.mode);
    if supervision::shares_machine() {
        mode = files::readable_mode(mode, FileType::from_raw_mode(inode.mode));
    }
    Ok(root.at(path, |folder, name| {
        if kind != LINK {
            fs::chmodat(folder, name, mode, AtFlags::empty())?;
        }
        fs::utimensat(
            folder,
            name,
            &Timestamps {
                last_access: time,
                last_modification: time,
            },
            AtFlags::SYMLINK_NOFOLLOW,
        )
    })?)
}
