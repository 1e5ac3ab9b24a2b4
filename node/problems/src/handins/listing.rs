//! The names and sizes of the files in a directory or an archive, whose contents are read later.
//!
//! A listing reads no more than it must, so one student's files cost the others nothing. No link is
//! followed, and nothing is unpacked under its name.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, bail, ensure};
use flate2::Compression;
use flate2::read::{DeflateDecoder, GzDecoder};
use flate2::write::DeflateEncoder;
use parking_lot::Mutex;
use quorun_text::{Encoding, decode};
use zip::ZipArchive;

use super::export::is_of_student;
use super::tree::{Content, MAX_HANDIN, NoContent};
use crate::files::{is_litter, join};

/// Directories that tools fill with libraries.
const LIBRARIES: [&str; 3] = ["node_modules", "site-packages", "venv"];
/// Extensions of archives. Only the first four can be unpacked.
const ARCHIVES: [&str; 8] = [
    "zip", "tar", "tar.gz", "tgz", "7z", "rar", "tar.bz2", "tar.xz",
];
/// Maximum length of a path, in bytes.
const MAX_PATH: usize = 1024;

/// Reason of a directory without files. It is listed, because it can stand for a student.
const EMPTY: &str = "the directory is empty";
const SPECIAL: &str = "it is a link or a special file";
const LITTER: &str = "there is only a backup or a hidden file";

/// Files by their paths. A directory is listed only if it has no file, with a slash at its end.
pub(super) type Listing = BTreeMap<String, Listed>;
pub(super) type Listed = Result<Member, NoContent>;

pub(super) trait Archive: Read + Seek + Send {}
impl<T: Read + Seek + Send> Archive for T {}

/// A file that has not been read.
#[derive(Clone)]
pub(super) struct Member {
    /// Size as the directory or the archive states it, in bytes.
    pub size: u64,
    place: Place,
}

#[derive(Clone)]
enum Place {
    Disk(PathBuf),
    /// Index in a ZIP archive.
    Zip(Arc<Mutex<ZipArchive<Box<dyn Archive>>>>, usize),
    /// Offset of the compressed content in a temporary file, since tar can be read only in order.
    Copy(Arc<Mutex<File>>, u64),
}

impl Member {
    /// Reads the content, but no more than the stated size.
    pub(super) fn read(&self) -> Content {
        let read = |from: &mut dyn Read| {
            let mut bytes = Vec::with_capacity(usize::try_from(self.size).unwrap_or_default());
            let read = from.take(self.size + 1).read_to_end(&mut bytes);
            if read.map_err(NoContent::because)? as u64 > self.size {
                return Err(NoContent::because("it is longer than its stated size"));
            }
            Ok(bytes)
        };
        match &self.place {
            Place::Disk(path) => read(&mut File::open(path).map_err(NoContent::because)?),
            Place::Zip(archive, index) => {
                let mut archive = archive.lock();
                let mut member = archive.by_index(*index).map_err(NoContent::because)?;
                let bytes = read(&mut member)?;
                if member.is_symlink() {
                    let target = String::from_utf8_lossy(&bytes).into_owned();
                    return Err(NoContent::Link(target));
                }
                Ok(bytes)
            }
            Place::Copy(file, offset) => {
                let mut file = file.lock();
                let start = SeekFrom::Start(*offset);
                file.seek(start).map_err(NoContent::because)?;
                read(&mut DeflateDecoder::new(&mut *file))
            }
        }
    }
}

/// Returns the extension of an archive, and nothing for another file.
pub(super) fn archive_kind(name: &str) -> Option<&'static str> {
    let name = name.to_lowercase();
    ARCHIVES
        .into_iter()
        .find(|kind| name.ends_with(&format!(".{kind}")))
}

/// Lists the files at a path. A file that is no archive, or what cannot be read, has the empty path.
/// `encoding` is that of the names in an archive that are not UTF-8.
pub(super) fn of_path(path: &Path, encoding: Option<&'static Encoding>) -> Listing {
    let list = || {
        if path.is_dir() {
            return of_directory(path);
        }
        let Some(kind) = archive_kind(&path.to_string_lossy()) else {
            return Ok(Listing::from([(String::new(), on_disk(path))]));
        };
        let file = BufReader::new(File::open(path)?);
        of_archive(kind, Box::new(file), u64::MAX, encoding)
    };
    list().unwrap_or_else(|error| Listing::from([(String::new(), Err(NoContent::because(error)))]))
}

fn on_disk(path: &Path) -> Listed {
    let about = fs::metadata(path).map_err(NoContent::because)?;
    Ok(Member {
        // A pipe states no size.
        size: if about.is_file() {
            about.len()
        } else {
            MAX_HANDIN / 2
        },
        place: Place::Disk(path.to_owned()),
    })
}

pub(super) fn of_directory(path: &Path) -> anyhow::Result<Listing> {
    let mut files = Listing::new();
    let mut pending = vec![(path.to_owned(), String::new())];
    while let Some((directory, prefix)) = pending.pop() {
        let entries = match fs::read_dir(&directory) {
            Err(error) if !prefix.is_empty() => {
                files.insert(prefix, Err(NoContent::because(error)));
                continue;
            }
            entries => entries.with_context(|| directory.display().to_string())?,
        };
        for entry in entries {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let kind = entry.file_type()?;
            let path = format!("{prefix}{name}");
            if kind.is_dir() {
                if !is_passed_over(&name) {
                    pending.push((entry.path(), format!("{path}/")));
                }
                add(&mut files, &format!("{path}/"), || {
                    Err(NoContent::because(EMPTY))
                });
                continue;
            }
            add(&mut files, &path, || match fs::read_link(entry.path()) {
                Ok(target) => Err(NoContent::Link(target.to_string_lossy().into_owned())),
                Err(_) if kind.is_file() => on_disk(&entry.path()),
                Err(_) => Err(NoContent::because(SPECIAL)),
            });
        }
    }
    Ok(without_full_directories(files))
}

/// Lists an archive. One in tar is decompressed for that, but no further than `most` bytes.
pub(super) fn of_archive(
    kind: &str,
    from: Box<dyn Archive>,
    most: u64,
    encoding: Option<&'static Encoding>,
) -> anyhow::Result<Listing> {
    let files = match kind {
        "zip" => of_zip(from, encoding)?,
        "tar" => of_tar(from.take(most))?,
        "tar.gz" | "tgz" => of_tar(GzDecoder::new(from).take(most))?,
        _ => bail!("a .{kind} archive cannot be unpacked; ZIP, .tar and .tar.gz can"),
    };
    Ok(without_full_directories(files))
}

fn without_full_directories(mut files: Listing) -> Listing {
    let paths = Vec::from_iter(files.keys().cloned());
    for pair in paths.windows(2) {
        if pair[0].ends_with('/') && pair[1].starts_with(&pair[0]) {
            files.remove(&pair[0]);
        }
    }
    files
}

fn of_zip(from: Box<dyn Archive>, encoding: Option<&'static Encoding>) -> anyhow::Result<Listing> {
    let shared = Arc::new(Mutex::new(ZipArchive::new(from)?));
    let archive = shared.lock();
    let mut files = Listing::new();
    for index in 0..archive.len() {
        let member = archive.by_index_data(index)?;
        let name = match decode(member.name_raw(), encoding) {
            Ok(name) => name.replace('\\', "/"),
            Err(_) => with_slashes(&member.name()?),
        };
        add(&mut files, &name, || {
            Ok(Member {
                size: member.size(),
                place: Place::Zip(Arc::clone(&shared), index),
            })
        });
    }
    Ok(files)
}

/// Replaces the separators of Windows in a name of an unknown encoding. In Big5, GBK and Shift JIS,
/// the second byte of a letter can be that of a backslash.
fn with_slashes(name: &str) -> String {
    let mut is_second_byte = false;
    let convert = |sign: char| {
        let converted = match sign {
            '\\' if !is_second_byte => '/',
            _ => sign,
        };
        is_second_byte = !is_second_byte && !sign.is_ascii();
        converted
    };
    name.chars().map(convert).collect()
}

fn of_tar(from: io::Take<impl Read>) -> anyhow::Result<Listing> {
    let mut archive = tar::Archive::new(from);
    let mut files = Listing::new();
    let listed = add_tar_members(&mut archive, &mut files);
    ensure!(archive.into_inner().limit() > 0, "the archive is too large");
    listed.map(|()| files)
}

fn add_tar_members(
    archive: &mut tar::Archive<impl Read>,
    files: &mut Listing,
) -> anyhow::Result<()> {
    let copies = Arc::new(Mutex::new(tempfile::tempfile()?));
    for member in archive.entries()? {
        let mut member = member?;
        let kind = member.header().entry_type();
        if kind.is_pax_global_extensions() {
            continue;
        }
        let name = String::from_utf8_lossy(&member.path_bytes()).into_owned();
        let name = if kind.is_dir() { name + "/" } else { name };
        add(files, &name, || {
            if let Some(target) = member.link_name_bytes().filter(|_| kind.is_symlink()) {
                let target = String::from_utf8_lossy(&target[..target.len().min(MAX_PATH)]);
                return Err(NoContent::Link(target.into_owned()));
            }
            if !kind.is_file() {
                return Err(NoContent::because(SPECIAL));
            }
            let size = member.size();
            if size > MAX_HANDIN {
                return Err(NoContent::too_large());
            }
            let offset = append(&mut member, &mut copies.lock()).map_err(NoContent::because)?;
            let place = Place::Copy(Arc::clone(&copies), offset);
            Ok(Member { size, place })
        });
    }
    Ok(())
}

/// Appends a content to a file in compressed form, and returns its offset.
fn append(content: &mut impl Read, file: &mut File) -> io::Result<u64> {
    let offset = file.seek(SeekFrom::End(0))?;
    let mut compressed = DeflateEncoder::new(file, Compression::fast());
    io::copy(content, &mut compressed)?;
    compressed.finish()?;
    Ok(offset)
}

fn is_passed_over(name: &str) -> bool {
    is_litter(name.strip_prefix(". ").unwrap_or(name)) || LIBRARIES.contains(&name)
}

/// Adds a file, unless it is passed over. The name of a directory ends with a slash.
fn add(files: &mut Listing, name: &str, list: impl FnOnce() -> Listed) {
    let Some(path) = join("", name).filter(|path| path.len() <= MAX_PATH) else {
        // It stays with the student in whose directory it begins.
        let parts = name
            .split('/')
            .filter(|part| !matches!(*part, "" | "." | ".."));
        let mut path = Vec::from_iter(parts).join("/");
        path.truncate(path.floor_char_boundary(MAX_PATH));
        let reason = "its path leaves the archive, or is too long";
        files.entry(path).or_insert(Err(NoContent::because(reason)));
        return;
    };

    let parts = Vec::from_iter(path.split('/'));
    if let Some(at) = parts.iter().position(|part| is_passed_over(part)) {
        // A student must get a row, even with nothing else.
        let kept = &parts[..at + usize::from(is_of_student(parts[at]))];
        if !kept.is_empty() {
            files.insert(kept.join("/") + "/", Err(NoContent::because(LITTER)));
        }
    } else if name.ends_with('/') && !path.is_empty() {
        let empty = Err(NoContent::because(EMPTY));
        files.entry(path + "/").or_insert(empty);
    } else if !path.is_empty() {
        files.insert(path, list());
    }
}
