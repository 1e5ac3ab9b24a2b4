//! Files of a directory or an archive, in memory. Nothing is unpacked to disk, and no link is followed there.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::{self, File};
use std::io::{BufReader, Cursor, Read, Seek};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use flate2::read::GzDecoder;
use zip::ZipArchive;

use super::export::is_of_student;
use crate::files::{is_litter, join};

/// Maximum size of a file, and of the unpacked archives of one student, in bytes.
const MAX_FILE: u64 = 32 << 20;
/// Maximum size of all that one path has, in bytes. Each file counts with at least 4 KiB.
const MAX_TOTAL: u64 = 2 << 30;
/// Maximum number of archives around a file of a student.
const MAX_DEPTH: usize = 4;
/// Directories that tools fill with libraries.
const LIBRARIES: [&str; 3] = ["node_modules", "site-packages", "venv"];
/// Extensions of archives. Only the first four can be unpacked.
const ARCHIVES: [&str; 8] = [
    "zip", "tar", "tar.gz", "tgz", "7z", "rar", "tar.bz2", "tar.xz",
];

/// Files by their paths, each with its content or the reason why it has none.
pub type Tree = BTreeMap<String, Content>;
/// The bytes of a file, or why it has none.
pub type Content = Result<Vec<u8>, NoContent>;

/// The reason why a file has no content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NoContent {
    /// It is a symbolic link with this target.
    Link(String),
    /// Any other reason, in words.
    Other(String),
}

impl NoContent {
    pub(super) fn because(reason: impl fmt::Display) -> Self {
        Self::Other(format!("{reason:#}"))
    }
}

impl fmt::Display for NoContent {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Link(_) => "it is a link",
            Self::Other(reason) => reason,
        })
    }
}

/// A directory that is still to be listed.
struct Unread {
    directory: PathBuf,
    /// Beginning of the paths of its files in the tree.
    prefix: String,
}

/// Returns the extension of an archive, and nothing for another file.
fn archive_kind(name: &str) -> Option<&'static str> {
    let name = name.to_lowercase();
    ARCHIVES
        .into_iter()
        .find(|kind| name.ends_with(&format!(".{kind}")))
}

/// Returns the files at a path. A file that is no archive, or what cannot be read, has the empty path.
pub(super) fn read(path: &Path) -> Tree {
    match tree(path) {
        Ok(Some(files)) => files,
        Ok(None) => Tree::from([(String::new(), file(path, &mut { MAX_TOTAL }))]),
        Err(error) => Tree::from([(String::new(), Err(NoContent::because(error)))]),
    }
}

/// Replaces the archives among a student's files by their content. Of two files with the same name,
/// the one in fewer archives stays. Links to the student's own files become copies.
pub(super) fn unpack_all(mut files: Tree) -> Tree {
    let mut room = MAX_FILE;
    for depth in 0..=MAX_DEPTH {
        let is_archive = |path: &String, content: &mut Result<_, _>| {
            content.is_ok() && archive_kind(path).is_some()
        };
        for (path, content) in Vec::from_iter(files.extract_if(.., is_archive)) {
            let bytes = Cursor::new(content.unwrap_or_default());
            let inside = match archive_kind(&path).filter(|_| depth < MAX_DEPTH) {
                Some(kind) => unpack(kind, bytes, &mut room).map_err(|error| format!("{error:#}")),
                None => Err(format!("it is within {MAX_DEPTH} other archives")),
            };
            let inside = match inside {
                Ok(inside) if !inside.is_empty() => inside,
                other => {
                    let reason = other
                        .err()
                        .unwrap_or_else(|| "the archive is empty".to_owned());
                    files.insert(path, Err(NoContent::Other(reason)));
                    continue;
                }
            };
            let directory = &path[..path.rfind('/').map_or(0, |at| at + 1)];
            for (name, content) in inside {
                let place = format!("{directory}{name}");
                match files.get(&place) {
                    None => drop(files.insert(place, content)),
                    Some(known) if *known == content => {}
                    Some(_) => {
                        let reason = NoContent::because("another file has its name");
                        files.insert(format!("{name} of {path}"), Err(reason));
                    }
                }
            }
        }
    }
    copy_linked(&mut files, room);
    files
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

/// Returns the files of a directory or an archive, and nothing for another file.
///
/// # Errors
/// Returns an error if it cannot be listed, or is too large.
pub fn tree(path: &Path) -> anyhow::Result<Option<Tree>> {
    let mut room = MAX_TOTAL;
    if !path.is_dir() {
        return archive_kind(&path.to_string_lossy())
            .map(|kind| unpack(kind, BufReader::new(File::open(path)?), &mut room))
            .transpose();
    }
    let mut files = Tree::new();
    let mut pending = vec![Unread {
        directory: path.to_owned(),
        prefix: String::new(),
    }];
    while let Some(Unread { directory, prefix }) = pending.pop() {
        let before = files.len() + pending.len();
        for entry in fs::read_dir(&directory).with_context(|| directory.display().to_string())? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let kind = entry.file_type()?;
            match is_passed_over(&name) {
                true if is_of_student(&name) => {
                    drop(files.insert(format!("{prefix}{name}"), Err(NoContent::because(LITTER))));
                }
                true => {}
                false if kind.is_dir() => pending.push(Unread {
                    directory: entry.path(),
                    prefix: format!("{prefix}{name}/"),
                }),
                false if kind.is_file() => {
                    drop(files.insert(format!("{prefix}{name}"), file(&entry.path(), &mut room)));
                }
                false => {
                    let reason = match fs::read_link(entry.path()) {
                        Ok(target) => NoContent::Link(target.to_string_lossy().into_owned()),
                        Err(_) => NoContent::because(SPECIAL),
                    };
                    files.insert(format!("{prefix}{name}"), Err(reason));
                }
            }
            ensure!(room > 0, "the directory is too large");
        }
        if before == files.len() + pending.len() && !prefix.is_empty() {
            files.insert(prefix, Err(NoContent::because(EMPTY)));
        }
    }
    Ok(Some(files))
}

/// Reason of a directory without files. It is listed, because it can stand for a student.
const EMPTY: &str = "the directory is empty";
const SPECIAL: &str = "it is a link or a special file";
const LITTER: &str = "there is only a backup or a hidden file";

fn is_passed_over(name: &str) -> bool {
    is_litter(name) || LIBRARIES.contains(&name)
}

fn unpack(kind: &str, from: impl Read + Seek, room: &mut u64) -> anyhow::Result<Tree> {
    let mut files = match kind {
        "zip" => zip_members(from, room)?,
        "tar" => tar_members(from, room)?,
        "tar.gz" | "tgz" => tar_members(GzDecoder::new(from), room)?,
        _ => bail!("a .{kind} archive cannot be unpacked; ZIP, .tar and .tar.gz can"),
    };
    let paths = Vec::from_iter(files.keys().cloned());
    for pair in paths
        .windows(2)
        .filter(|pair| pair[0].ends_with('/') && pair[1].starts_with(&pair[0]))
    {
        files.remove(&pair[0]);
    }
    Ok(files)
}

fn zip_members(from: impl Read + Seek, room: &mut u64) -> anyhow::Result<Tree> {
    let mut archive = ZipArchive::new(from)?;
    let mut files = Tree::new();
    for index in 0..archive.len() {
        let member = archive.by_index_data(index)?;
        let name = member.name()?.replace('\\', "/");
        let is_link = member.is_symlink();
        add_member(&mut files, &name, room, |room| {
            let bytes = content(archive.by_index(index).map_err(NoContent::because)?, room)?;
            if is_link {
                return Err(NoContent::Link(
                    String::from_utf8_lossy(&bytes).into_owned(),
                ));
            }
            Ok(bytes)
        })?;
    }
    Ok(files)
}

fn tar_members(from: impl Read, room: &mut u64) -> anyhow::Result<Tree> {
    // Members that are passed over must be decompressed too.
    let mut archive = tar::Archive::new(from.take(room.saturating_mul(8)));
    let mut files = Tree::new();
    for member in archive.entries()? {
        let member = member?;
        let kind = member.header().entry_type();
        if kind.is_pax_global_extensions() {
            continue;
        }
        let name = String::from_utf8_lossy(&member.path_bytes()).into_owned();
        let name = if kind.is_dir() { name + "/" } else { name };
        add_member(&mut files, &name, room, |room| {
            if let Some(target) = member.link_name_bytes().filter(|_| kind.is_symlink()) {
                *room = room.saturating_sub(target.len() as u64);
                return Err(NoContent::Link(
                    String::from_utf8_lossy(&target).into_owned(),
                ));
            }
            if !kind.is_file() {
                return Err(NoContent::because(SPECIAL));
            }
            content(member, room)
        })?;
    }
    ensure!(archive.into_inner().limit() > 0, "the archive is too large");
    Ok(files)
}

/// Adds a member of an archive, unless it is passed over. The name of a directory ends with a slash.
fn add_member(
    files: &mut Tree,
    name: &str,
    room: &mut u64,
    read: impl FnOnce(&mut u64) -> Content,
) -> anyhow::Result<()> {
    let path = join("", name).with_context(|| format!("{name} leaves the archive"))?;
    ensure!(
        path.len() <= 1024 && *room > 0,
        "the archive is too large, or has too long a path"
    );
    if path.is_empty() || path.split('/').any(is_passed_over) {
        // The student must get a row, even with nothing else.
        let student = path.split('/').position(is_of_student);
        if let Some(at) = student.filter(|_| !path.starts_with("__MACOSX")) {
            let entry = Vec::from_iter(path.split('/').take(at + 1)).join("/");
            files
                .entry(entry + "/")
                .or_insert_with(|| Err(NoContent::because(LITTER)));
        }
    } else if name.ends_with('/') {
        files.insert(path + "/", Err(NoContent::because(EMPTY)));
    } else {
        files.insert(path, read(room));
    }
    Ok(())
}

fn file(path: &Path, room: &mut u64) -> Content {
    content(File::open(path).map_err(NoContent::because)?, room)
}

fn content(from: impl Read, room: &mut u64) -> Content {
    let mut bytes = Vec::new();
    let size = from
        .take(MAX_FILE + 1)
        .read_to_end(&mut bytes)
        .map_err(NoContent::because)? as u64;
    *room = room.saturating_sub(size.max(4096));
    (size <= MAX_FILE)
        .then_some(bytes)
        .ok_or_else(|| NoContent::Other(format!("it has more than {} MiB", MAX_FILE >> 20)))
}
