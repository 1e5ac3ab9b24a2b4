//! The files of one hand-in, in memory.

use std::collections::BTreeMap;
use std::fmt;
use std::io::Cursor;
use std::path::Path;

use quorun_text::Encoding;

use super::listing::{self, Listing, archive_kind};
use crate::files::join;

/// Maximum size of the files of a hand-in, and again of what its archives contain, in bytes.
pub(super) const MAX_HANDIN: u64 = 32 << 20;
/// Maximum size of the files of a directory that is no hand-in, in bytes.
const MAX_DIRECTORY: u64 = 2 << 30;
/// Size with which a file counts beyond its content, in bytes.
const OVERHEAD: u64 = 256;
/// Maximum number of archives around a file of a student.
const MAX_DEPTH: usize = 4;

/// Files by their paths, each with its content or the reason why it has none.
pub type Tree = BTreeMap<String, Content>;
/// The bytes of a file, or why it has none.
pub type Content = Result<Vec<u8>, NoContent>;

/// The reason why a file has no content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NoContent {
    /// It is a symbolic link with this target.
    Link(String),
    /// It is another version of the file with this path.
    VersionOf(String),
    /// Only an earlier attempt has it.
    Superseded,
    /// It is an archive that cannot be unpacked, for this reason.
    Archive(String),
    /// Any other reason, in words.
    Other(String),
}

impl NoContent {
    pub(super) fn because(reason: impl fmt::Display) -> Self {
        Self::Other(format!("{reason:#}"))
    }

    pub(super) fn too_large() -> Self {
        Self::Other(format!("the files have more than {} MiB", MAX_HANDIN >> 20))
    }
}

impl fmt::Display for NoContent {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Link(_) => "it is a link",
            Self::VersionOf(_) => "another file has its name",
            Self::Superseded => "only an earlier attempt has it",
            Self::Archive(reason) | Self::Other(reason) => reason,
        })
    }
}

/// Reads the files of a hand-in, with those in its archives.
pub(super) fn read(listing: &Listing, encoding: Option<&'static Encoding>) -> Tree {
    let mut files = read_within(listing, &mut { MAX_HANDIN });
    let mut room = MAX_HANDIN;
    for depth in 0..=MAX_DEPTH {
        let archives = files.extract_if(.., |path, _| archive_kind(path).is_some());
        for (path, content) in Vec::from_iter(archives) {
            match unpack(&path, content, depth, &mut room, encoding) {
                Ok(inside) => merge(&mut files, &path, inside),
                Err(reason) => drop(files.insert(path, Err(reason))),
            }
        }
    }
    copy_linked(&mut files, room);
    files
}

/// Reads the smallest files first, while there is room. A damaged file takes its room too.
fn read_within(listing: &Listing, room: &mut u64) -> Tree {
    let mut by_size = Vec::from_iter(listing);
    by_size.sort_by_key(|(_, listed)| listed.as_ref().map_or(0, |member| member.size));
    let mut files = Tree::new();
    for (path, listed) in by_size {
        let content = listed.as_ref().map_err(Clone::clone).and_then(|member| {
            let left = room.checked_sub(member.size.saturating_add(OVERHEAD));
            *room = left.ok_or_else(NoContent::too_large)?;
            member.read()
        });
        files.insert(path.clone(), content);
    }
    files
}

/// Returns the files of an archive that lies within `depth` others.
fn unpack(
    path: &str,
    content: Content,
    depth: usize,
    room: &mut u64,
    encoding: Option<&'static Encoding>,
) -> Result<Tree, NoContent> {
    let bytes = content.map_err(|reason| match reason {
        NoContent::Other(reason) => NoContent::Archive(reason),
        reason => reason,
    })?;
    let Some(kind) = archive_kind(path).filter(|_| depth < MAX_DEPTH) else {
        let reason = format!("it is within {MAX_DEPTH} other archives");
        return Err(NoContent::Archive(reason));
    };

    // Members that are passed over must be decompressed too.
    let listed = listing::of_archive(kind, Box::new(Cursor::new(bytes)), 8 * *room, encoding);
    match listed {
        Ok(listing) if listing.is_empty() => Err(NoContent::because("the archive is empty")),
        Ok(listing) if listing.len() as u64 * OVERHEAD > *room => {
            Err(NoContent::Archive("it has too many files".to_owned()))
        }
        Ok(listing) => Ok(read_within(&listing, room)),
        Err(error) => {
            // Many such archives must not each take that long.
            *room -= *room / 8;
            Err(NoContent::Archive(format!("{error:#}")))
        }
    }
}

/// Puts the files of an archive in its place. Of two files with the same name, the earlier one stays.
fn merge(files: &mut Tree, archive: &str, inside: Tree) {
    let directory = &archive[..archive.rfind('/').map_or(0, |at| at + 1)];
    for (name, content) in inside {
        let place = format!("{directory}{name}");
        match files.get(&place) {
            None => drop(files.insert(place, content)),
            Some(known) if *known == content => {}
            Some(_) => {
                let reason = NoContent::VersionOf(place);
                files.insert(format!("{name} of {archive}"), Err(reason));
            }
        }
    }
}

/// Gives each link the content of its target, if that is among the files and there is room.
fn copy_linked(files: &mut Tree, mut room: u64) {
    let mut copies = Vec::new();
    for (path, content) in &*files {
        let Err(NoContent::Link(target)) = content else {
            continue;
        };
        let directory = path.rsplit_once('/').unwrap_or_default().0;
        if let Some(Ok(bytes)) = join(directory, target).and_then(|end| files.get(&end))
            && let Some(left) = room.checked_sub(bytes.len() as u64)
        {
            room = left;
            copies.push((path.clone(), Ok(bytes.clone())));
        }
    }
    files.extend(copies);
}

/// Returns the files of a directory. Its archives stay as they are.
///
/// # Errors
/// Returns an error if it cannot be listed, or is too large.
pub fn directory(path: &Path) -> anyhow::Result<Tree> {
    let mut listing = listing::of_directory(path)?;
    for listed in listing.values_mut() {
        if listed.as_ref().is_ok_and(|file| file.size > MAX_HANDIN) {
            let reason = format!("it has more than {} MiB", MAX_HANDIN >> 20);
            *listed = Err(NoContent::Other(reason));
        }
    }
    let sizes = listing.values().flatten().map(|file| file.size + OVERHEAD);
    anyhow::ensure!(
        sizes.sum::<u64>() <= MAX_DIRECTORY,
        "{} is too large",
        path.display()
    );
    Ok(read_within(&listing, &mut { MAX_DIRECTORY }))
}
