//! Homework as teachers get it: files, folders and ZIP archives, and the exports of Moodle and Canvas.
//!
//! Nothing is unpacked to disk, and no link is followed. What one student has handed in cannot keep the
//! others from being read.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{Cursor, Read, Seek};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use quorun_text::document;
use zip::ZipArchive;

use crate::files::{is_litter, join};

/// Maximum size of a file, and of the unpacked archives of one student, in bytes.
const MAX_FILE: u64 = 32 << 20;
/// Maximum size of all that one path has, in bytes. Each file counts with at least 4 KiB.
const MAX_TOTAL: u64 = 2 << 30;
/// Part of each name in an export of Moodle.
const MOODLE: &str = "_assignsubmission_";
/// Folders that tools fill with libraries.
const LIBRARIES: [&str; 3] = ["node_modules", "site-packages", "venv"];

/// Files by their paths, each with its content or the reason why it has none.
pub type Tree = BTreeMap<String, Result<Vec<u8>, String>>;

/// What a student has handed in.
#[derive(Debug, Default)]
pub struct HandIn {
    /// The student in an export, or else the path.
    pub name: String,
    /// The student's number in an export. Names need not be unique.
    pub number: Option<String>,
    /// The files.
    pub files: Tree,
}

/// Returns the hand-ins at these paths. A folder or archive has one for each of its entries if it is an
/// export or the only path. Otherwise it is one itself.
#[must_use]
pub fn read(paths: &[PathBuf]) -> Vec<HandIn> {
    let mut all = Vec::new();
    for path in paths {
        let (label, name) = (
            path.to_string_lossy(),
            path.file_name().unwrap_or_default().to_string_lossy(),
        );
        let files = match tree(path) {
            Ok(Some(files)) => files,
            Ok(None) => Tree::from([(String::new(), file(path, &mut { MAX_TOTAL }))]),
            Err(error) => Tree::from([(String::new(), Err(format!("{error:#}")))]),
        };
        let parts = entries(files.clone());
        let is_class = student(&name).is_none()
            && !files.contains_key("")
            && !files.is_empty()
            && (paths.len() == 1
                || 2 * parts.keys().filter_map(|top| student(top)).count() > parts.len());
        if is_class {
            let has_short_ids = has_short_ids(&parts);
            for (top, files) in parts {
                let owner = student(&top).or_else(|| canvas(&top, true).filter(|_| has_short_ids));
                add(&mut all, &top, &top, files, owner);
            }
        } else {
            // Any file can have numbers in its name, as those of Canvas do.
            let owner = student(&name).filter(|_| name.contains(MOODLE));
            add(&mut all, &label, &name, files, owner);
        }
    }
    all
}

/// Groups files by the entries at the top, below the folders that have everything. A file has the empty path.
fn entries(files: Tree) -> BTreeMap<String, Tree> {
    let mut parts = BTreeMap::<_, Tree>::new();
    for (path, content) in files {
        let (top, rest) = path.split_once('/').unwrap_or((&path, ""));
        parts
            .entry(top.to_owned())
            .or_default()
            .insert(rest.to_owned(), content);
    }
    let is_alone = parts.len() == 1;
    match parts.first_entry() {
        Some(top) if is_alone && student(top.key()).is_none() && !top.get().contains_key("") => {
            entries(top.remove())
        }
        _ => parts,
    }
}

/// The student, the student's number and the original name of an entry of an export.
type Origin<'a> = (String, &'a str, String);

/// Returns whether entries are an export of Canvas even if its numbers are short. Names such as
/// `week_1_2_ann.py` have that form too, but not several students with a number of their own.
fn has_short_ids(parts: &BTreeMap<String, Tree>) -> bool {
    let found = Vec::from_iter(parts.keys().filter_map(|top| canvas(top, true)));
    let students = BTreeSet::from_iter(found.iter().map(|(name, number, _)| (name, number)));
    let names = BTreeSet::from_iter(students.iter().map(|(name, _)| name));
    let numbers = BTreeSet::from_iter(students.iter().map(|(_, number)| number));
    2 * found.len() > parts.len() && names.len() > 1 && numbers.len() == students.len()
}

/// Returns the origin of an entry whose name alone shows that it is from an export.
fn student(entry: &str) -> Option<Origin<'_>> {
    // Moodle: `NAME_NUMBER_assignsubmission_PLUGIN`, with `_FILE` if it makes no folders.
    if let Some((who, rest)) = entry.split_once(MOODLE) {
        let (name, number) = who.rsplit_once('_')?;
        return Some((
            name.to_owned(),
            number,
            rest.split_once('_').unwrap_or_default().1.to_owned(),
        ));
    }
    canvas(entry, false)
}

/// Reads Canvas' `NAME_[LATE_]NUMBER_ATTACHMENT_FILE`, where a second upload of `a.py` is `a-1.py`.
fn canvas(entry: &str, may_be_short: bool) -> Option<Origin<'_>> {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let parts = Vec::from_iter(entry.split('_'));
    let at = parts.windows(4).position(|own| {
        is_number(own[1])
            && is_number(own[2])
            && (may_be_short || own[1].len() > 2 && own[2].len() > 3)
    })? + 1;
    let name = parts[at + 2..].join("_");
    let (stem, extension) = name.rsplit_once('.')?;
    let stem = stem
        .rsplit_once('-')
        .filter(|(_, count)| is_number(count))
        .map_or(stem, |(stem, _)| stem);
    Some((
        parts[..at].join(" "),
        parts[at],
        format!("{stem}.{extension}"),
    ))
}

/// Adds an entry as a hand-in, or to that of its student.
fn add(all: &mut Vec<HandIn>, label: &str, entry: &str, files: Tree, owner: Option<Origin<'_>>) {
    let (name, number, original) = owner.map_or_else(
        || (label.to_owned(), None, entry.to_owned()),
        |(name, number, original)| (name, Some(number.to_owned()), original),
    );
    let at = all
        .iter()
        .position(|known| number.is_some() && (&known.name, &known.number) == (&name, &number))
        .unwrap_or(all.len());
    all.extend((at == all.len()).then(|| HandIn {
        name,
        number,
        files: Tree::new(),
    }));
    let (own, mut room) = (&mut all[at].files, MAX_FILE);
    for (path, content) in files {
        let path = if path.is_empty() {
            original.clone()
        } else {
            path
        };
        let unpacked = match content {
            Ok(bytes) if document::is(Path::new(&path), "zip") => {
                archive(Cursor::new(bytes), &mut room)
                    .unwrap_or_else(|error| [(path, Err(format!("{error:#}")))].into())
            }
            content => [(path, content)].into(),
        };
        for (path, content) in unpacked {
            if own.insert(path.clone(), content).is_some() {
                own.insert(
                    format!("another {path}"),
                    Err("a later file has its name".to_owned()),
                );
            }
        }
    }
}

/// Returns the files of a folder or a ZIP archive, and nothing for another file.
///
/// # Errors
/// Returns an error if it cannot be listed, or is too large.
pub fn tree(path: &Path) -> anyhow::Result<Option<Tree>> {
    let mut room = MAX_TOTAL;
    if !path.is_dir() {
        return document::is(path, "zip")
            .then(|| archive(File::open(path)?, &mut room))
            .transpose();
    }
    let (mut files, mut pending) = (Tree::new(), vec![(path.to_owned(), String::new())]);
    while let Some((folder, prefix)) = pending.pop() {
        let before = files.len() + pending.len();
        for entry in fs::read_dir(&folder).with_context(|| folder.display().to_string())? {
            let entry = entry?;
            let (name, kind) = (
                entry.file_name().to_string_lossy().into_owned(),
                entry.file_type()?,
            );
            match is_passed_over(&name) {
                true if is_of_student(&name) => {
                    drop(files.insert(format!("{prefix}{name}"), Err(LITTER.to_owned())));
                }
                true => {}
                false if kind.is_dir() => pending.push((entry.path(), format!("{prefix}{name}/"))),
                false if kind.is_file() => {
                    drop(files.insert(format!("{prefix}{name}"), file(&entry.path(), &mut room)));
                }
                false => drop(files.insert(
                    format!("{prefix}{name}"),
                    Err("it is a link or a special file".to_owned()),
                )),
            }
            ensure!(room > 0, "the folder is too large");
        }
        if before == files.len() + pending.len() && !prefix.is_empty() {
            files.insert(prefix, Err(EMPTY.to_owned()));
        }
    }
    Ok(Some(files))
}

/// Reason of a folder without files. It is listed, because it can stand for a student.
const EMPTY: &str = "the folder is empty";
const LITTER: &str = "there is only a backup or a hidden file";

fn is_of_student(name: &str) -> bool {
    !name.starts_with('.') && student(name).is_some()
}

fn is_passed_over(name: &str) -> bool {
    is_litter(name) || LIBRARIES.contains(&name)
}

fn archive(from: impl Read + Seek, room: &mut u64) -> anyhow::Result<Tree> {
    let (mut archive, mut files) = (ZipArchive::new(from)?, Tree::new());
    for index in 0..archive.len() {
        let member = archive.by_index_data(index)?;
        let (name, is_link) = (member.name()?.replace('\\', "/"), member.is_symlink());
        let path = join("", &name).with_context(|| format!("{name} leaves the archive"))?;
        ensure!(
            path.len() <= 1024 && *room > 0,
            "the archive is too large, or has too long a path"
        );
        if path.is_empty() || path.split('/').any(is_passed_over) {
            // The student must get a row, even with nothing else.
            if let Some(at) = path
                .split('/')
                .position(is_of_student)
                .filter(|_| !path.starts_with("__MACOSX"))
            {
                let entry = Vec::from_iter(path.split('/').take(at + 1)).join("/");
                files
                    .entry(entry + "/")
                    .or_insert_with(|| Err(LITTER.to_owned()));
            }
        } else if name.ends_with('/') {
            files.insert(path + "/", Err(EMPTY.to_owned()));
        } else if is_link {
            files.insert(path, Err("it is a link".to_owned()));
        } else {
            files.insert(
                path,
                archive
                    .by_index(index)
                    .map_err(|error| error.to_string())
                    .and_then(|member| content(member, room)),
            );
        }
    }
    let paths = Vec::from_iter(files.keys().cloned());
    for pair in paths
        .windows(2)
        .filter(|pair| pair[0].ends_with('/') && pair[1].starts_with(&pair[0]))
    {
        files.remove(&pair[0]);
    }
    Ok(files)
}

fn file(path: &Path, room: &mut u64) -> Result<Vec<u8>, String> {
    content(File::open(path).map_err(|error| error.to_string())?, room)
}

fn content(from: impl Read, room: &mut u64) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let size = from
        .take(MAX_FILE + 1)
        .read_to_end(&mut bytes)
        .map_err(|error| error.to_string())? as u64;
    *room = room.saturating_sub(size.max(4096));
    (size <= MAX_FILE)
        .then_some(bytes)
        .ok_or_else(|| format!("it has more than {} MiB", MAX_FILE >> 20))
}
