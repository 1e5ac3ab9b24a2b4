//! Files of a package, in a directory or a ZIP archive.
//!
//! Only names and sizes are read when a package is opened. Nothing is unpacked: content is streamed
//! to whoever needs it.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use parking_lot::Mutex;
use quorun_text::encoding::{NotText, contradicts_mark, declares_code_page, searchable};
use quorun_text::statement::is_picture;
use quorun_text::{Encoding, decode, unix};
use zip::ZipArchive;

use crate::ReadOptions;
use crate::budget::Budget;
use crate::layout::{
    GENERATORS, INPUT_VALIDATORS, Layout, MEMORY_LIMIT, OUTPUT_VALIDATORS, TIME_LIMIT, is_part,
    is_starter, is_statement, root, top,
};
use crate::lines::UnixLines;
use crate::naming::{is_sample, is_secret, is_word_for_samples};

/// Maximum number of files in a package.
const MAX_FILES: usize = 100_000;
/// Maximum size of all files of a package together, unpacked and with a copy for each link.
const MAX_TOTAL: u64 = 16 << 30;
/// Maximum size of a file that is read into memory: settings and sources.
pub const MAX_TEXT: u64 = 4 << 20;
/// Maximum size of an input or an answer that is converted to UTF-8, which happens in memory.
const MAX_CONVERTED: u64 = 256 << 20;
/// Maximum length of a path, and of the target of a link, in bytes.
const MAX_PATH: usize = 1024;
/// Maximum number of directories in a path.
const MAX_DEPTH: usize = 64;
/// Maximum number of links from a name to its file.
const MAX_LINKS: usize = 16;

/// A file of a package.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PackageFile {
    /// Path in the package, with `/` between its parts.
    pub path: String,
    /// Size in the package. Text with Windows line ends is shorter when it is read.
    pub size: u64,
}

/// Files of a package, by path.
pub struct Files {
    archive: Option<Mutex<ZipArchive<File>>>,
    entries: BTreeMap<String, Entry>,
    pub(crate) budget: Budget,
    /// Name of the directory or archive, without its extension.
    pub name: String,
    /// Directories within it that all files are in, with a slash behind each.
    root: String,
    /// Names that were skipped although they look like parts of the package.
    pub(crate) warnings: Vec<String>,
    /// Names at the top of the package that the reader does not use.
    pub(crate) unused: BTreeSet<String>,
    /// Arrangement of the files.
    pub layout: Layout,
    /// Encoding of the texts that are not UTF-8.
    pub encoding: Option<&'static Encoding>,
    /// Paths of the inputs and answers.
    pub(crate) cases: BTreeSet<String>,
}

#[derive(Clone)]
struct Entry {
    size: u64,
    place: Place,
}

#[derive(Clone)]
enum Place {
    Path(PathBuf),
    Member(usize),
}

enum Found {
    File(Entry),
    Link(String),
}

impl Files {
    /// Lists the files of a package.
    ///
    /// # Errors
    /// Returns an error that names the file if the package cannot be read, exceeds a limit, has a
    /// name or a link that leaves it, or is not a single problem.
    pub fn open(path: &Path, options: &ReadOptions) -> anyhow::Result<Self> {
        let label = path.display();
        let kind = fs::metadata(path).with_context(|| label.to_string())?;
        let (archive, found) = if kind.is_dir() {
            let around = options.links_within.as_ref().map(|around| {
                around
                    .canonicalize()
                    .with_context(|| around.display().to_string())
            });
            (None, directory(path, around.transpose()?.as_deref())?)
        } else {
            let (archive, found) = members(path).with_context(|| label.to_string())?;
            (Some(Mutex::new(archive)), found)
        };

        let paths: Vec<&str> = found.keys().map(String::as_str).collect();
        let root = root(&paths).with_context(|| label.to_string())?;
        let layout = if options.plain {
            Layout::Plain
        } else {
            Layout::of(root, &paths).with_context(|| label.to_string())?
        };
        let root = root.to_owned();

        let own = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        let own = if kind.is_dir() {
            own.file_name()
        } else {
            own.file_stem()
        };
        let own = own.map(|name| name.to_string_lossy().into_owned());
        let top = root.trim_end_matches('/').rsplit('/').next();
        let top = top
            .filter(|top| !top.is_empty() && layout != Layout::Plain)
            .map(str::to_owned);

        let mut files = Self {
            archive,
            entries: BTreeMap::new(),
            budget: Budget::default(),
            root: root.clone(),
            name: top.or(own).unwrap_or_default(),
            warnings: Vec::new(),
            unused: BTreeSet::new(),
            layout,
            encoding: options.encoding,
            cases: BTreeSet::new(),
        };
        files.add(&root, found)?;
        Ok(files)
    }

    /// Adds the files below the package's directory, and resolves links between them.
    fn add(&mut self, root: &str, found: BTreeMap<String, Found>) -> anyhow::Result<()> {
        let layout = self.layout;
        let uses = |path: &str| layout != Layout::Kattis || is_part(path);
        let mut links = BTreeMap::new();
        for (path, found) in found {
            let Some(path) = path.strip_prefix(root) else {
                continue;
            };
            if !uses(path) {
                self.unused.insert(top(path).to_owned());
            }
            // A stray copy of a source would be compiled with the original.
            let is_compiled = top(path) == "include" || OUTPUT_VALIDATORS.contains(&top(path));
            if path.contains(char::is_control) || is_compiled && !is_valid(path) {
                self.warnings
                    .push(format!("{} is skipped: {VALID_NAMES}", path.escape_debug()));
                continue;
            }
            match found {
                Found::File(entry) => {
                    self.entries.insert(path.to_owned(), entry);
                }
                Found::Link(target) => {
                    links.insert(path.to_owned(), target);
                }
            }
        }

        let mut needed = Vec::new();
        for path in links.keys().filter(|path| uses(path)) {
            // Judging needs no input validators.
            if INPUT_VALIDATORS.contains(&top(path)) {
                match follow(path, &links).and_then(|target| self.link(path, &target)) {
                    Ok(true) => {}
                    Ok(false) => self.warnings.push(format!("{path} is a link to nothing")),
                    Err(error) => self.warnings.push(error.to_string()),
                }
            } else {
                needed.push(path.as_str());
            }
        }
        self.resolve(&needed, &links)?;

        self.entries.retain(|path, _| {
            uses(path)
                || is_statement(path)
                || is_starter(path)
                || is_picture(path)
                || path == GENERATORS
        });

        let mut total = 0_u64;
        for (path, entry) in &self.entries {
            total = total.saturating_add(entry.size);
            ensure!(
                total <= MAX_TOTAL,
                "the package is larger than {} GiB; the files up to {path} exceed it",
                MAX_TOTAL >> 30
            );
        }
        Ok(())
    }

    /// Adds the targets of some links. A linked directory may have links in it, which are files after a
    /// further round.
    fn resolve(&mut self, needed: &[&str], links: &BTreeMap<String, String>) -> anyhow::Result<()> {
        let mut growing = "";
        for _ in 0..=MAX_LINKS {
            let (before, mut missing) = (self.entries.len(), None);
            for path in needed {
                let (target, known) = (follow(path, links)?, self.entries.len());
                if !self.link(path, &target)? {
                    missing.get_or_insert((path, target));
                } else if self.entries.len() > known {
                    growing = path;
                }
            }
            if self.entries.len() > before {
                continue;
            }
            let Some((path, target)) = missing else {
                return Ok(());
            };
            bail!("{path} is a link to {target}, which is not in the package");
        }
        bail!("{growing} is a link that leads in a circle")
    }

    /// Adds the target of a link, a file or the files of a directory, under the path of the link.
    /// Returns whether there is any.
    fn link(&mut self, path: &str, target: &str) -> anyhow::Result<bool> {
        let file = self.entries.get(target).cloned();
        let mut linked: Vec<_> = file
            .map(|entry| (path.to_owned(), entry))
            .into_iter()
            .collect();
        let directory = format!("{target}/");
        let around = path.starts_with(&directory);
        ensure!(
            !around,
            "{path} is a link to {target}, the directory that it is in"
        );
        let inside = self.below(&directory);
        linked.extend(inside.map(|(rest, entry)| (format!("{path}/{rest}"), entry.clone())));
        let is_there = !linked.is_empty();
        for (linked, entry) in linked {
            check_path(&linked)?;
            self.budget.spend_on_texts(path, [&linked])?;
            self.entries.insert(linked, entry);
        }
        ensure!(self.entries.len() <= MAX_FILES, too_many());
        Ok(is_there)
    }

    fn below<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a Entry)> {
        let entries = self.entries.range(prefix.to_owned()..);
        entries.map_while(move |(path, entry)| Some((path.strip_prefix(prefix)?, entry)))
    }

    /// Returns the files of a directory and of the directories in it, with their paths below the directory.
    pub fn directory(&self, path: &str) -> Vec<(String, PackageFile)> {
        let prefix = format!("{path}/");
        let inside = self.below(&prefix).map(|(rest, entry)| {
            let path = format!("{prefix}{rest}");
            let size = entry.size;
            (rest.to_owned(), PackageFile { path, size })
        });
        inside.collect()
    }

    /// Returns whether a path, or a directory up to the given one, marks a case as secret.
    pub fn is_secret(&self, path: &str) -> bool {
        is_secret(&format!("{}/{}{path}", self.name, self.root))
    }

    /// Returns whether the path of a case marks it as a sample.
    pub(crate) fn is_sample(&self, path: &str) -> bool {
        // The top directory of an archive is the given directory itself, whose name shows no case.
        let is_in_samples =
            self.archive.is_none() && is_word_for_samples(self.root.trim_end_matches('/'));
        (is_in_samples || is_sample(path)) && !self.is_secret(path)
    }

    /// Returns the file with this path.
    pub(crate) fn get(&self, path: &str) -> Option<PackageFile> {
        let (path, size) = (path.to_owned(), self.entries.get(path)?.size);
        Some(PackageFile { path, size })
    }

    /// Returns all files.
    pub(crate) fn all(&self) -> impl Iterator<Item = PackageFile> {
        self.entries.keys().filter_map(|path| self.get(path))
    }

    /// Returns the path of a file at the top of the package, whose name may be in any letter case.
    pub fn top(&self, name: &str) -> Option<String> {
        let found = self
            .entries
            .keys()
            .find(|path| path.eq_ignore_ascii_case(name));
        found.cloned()
    }

    /// Writes the content of a file to `to`, piece by piece. Text with Windows line ends gets those
    /// that the format requires, and loses its byte-order mark. Returns the number of bytes written.
    ///
    /// # Errors
    /// Returns an error that names the file if it cannot be read, or is longer than it was.
    pub fn copy(&self, file: &PackageFile, to: &mut dyn Write) -> anyhow::Result<u64> {
        let mut lines = UnixLines::new(to);
        let copied = match self.converted(file) {
            Ok(Some(text)) => lines.write_all(text.as_bytes()),
            Ok(None) => self.raw(&file.path, &mut lines),
            Err(error) => Err(error),
        };
        let written = copied.and_then(|()| lines.finish());
        written.with_context(|| file.path.clone())
    }

    /// Returns the text of a file that is converted to UTF-8, or nothing if it keeps its bytes.
    fn converted(&self, file: &PackageFile) -> io::Result<Option<String>> {
        let named = self.encoding.filter(|_| self.cases.contains(&file.path));
        // Other formats prescribe UTF-8, so all else in them is data, unless the user says otherwise.
        if self.layout != Layout::Plain && named.is_none() {
            return Ok(None);
        }

        let mut content = Vec::new();
        self.beginning(&file.path, 2, &mut content)?;
        let is_utf_16 = Encoding::for_bom(&content).is_some();
        if is_utf_16 && file.size > MAX_CONVERTED {
            let most = MAX_CONVERTED >> 20;
            return Err(io::Error::other(format!(
                "is UTF-16 and larger than {most} MiB; save it as UTF-8"
            )));
        }
        if !is_utf_16 && (named.is_none() || file.size > MAX_CONVERTED) {
            return Ok(None);
        }

        content.clear();
        self.raw(&file.path, &mut content)?;
        if is_utf_16 {
            let text = decode(&content, None).map_err(io::Error::other)?;
            return Ok(Some(text.into_owned()));
        }
        // A case can be binary, and a code page would accept any bytes.
        let is_binary = |letter: char| letter.is_ascii_control() && !letter.is_ascii_whitespace();
        match decode(&content, named) {
            Ok(Cow::Owned(text)) if !text.contains(is_binary) => Ok(Some(text)),
            _ => Ok(None),
        }
    }

    /// Writes up to `length` bytes of a file to `to`, and returns their number.
    fn beginning(&self, path: &str, length: u64, to: &mut dyn Write) -> io::Result<u64> {
        let entry = self.entries.get(path).ok_or(io::ErrorKind::NotFound)?;
        match (&entry.place, &self.archive) {
            (Place::Member(index), Some(archive)) => {
                let mut archive = archive.lock();
                let mut member = archive.by_index(*index)?;
                io::copy(&mut (&mut member).take(length), to)
            }
            (Place::Path(path), _) => io::copy(&mut File::open(path)?.take(length), to),
            (Place::Member(_), None) => Err(io::ErrorKind::NotFound.into()),
        }
    }

    fn raw(&self, path: &str, to: &mut dyn Write) -> io::Result<()> {
        let entry = self.entries.get(path).ok_or(io::ErrorKind::NotFound)?;
        let copied = self.beginning(path, entry.size + 1, to)?;
        if copied == entry.size {
            return Ok(());
        }
        let size = entry.size;
        Err(io::Error::other(format!(
            "is not {size} bytes long, as its package says"
        )))
    }

    /// Returns the content of a file as text with Unix line ends.
    ///
    /// # Errors
    /// Returns an error that names the file if it is not text, or too long for a text.
    pub fn text(&self, path: &str) -> anyhow::Result<String> {
        let Some(bytes) = self.bytes(path)? else {
            let most = MAX_TEXT >> 20;
            bail!("{path} is larger than {most} MiB, too much for a text");
        };
        match decode(&bytes, self.encoding) {
            Ok(text) => Ok(unix(text.into_owned())),
            Err(error) => bail!("{path} {}", error.with_option()),
        }
    }

    /// Returns a file of a program as text with Unix line ends, or nothing if it keeps its bytes.
    pub(crate) fn source(&self, path: &str, is_source: bool) -> anyhow::Result<Option<String>> {
        let Some(bytes) = self.bytes(path)? else {
            return Ok(None);
        };
        if contradicts_mark(Path::new(path), &bytes) {
            bail!("{path} {}", NotText::Contradictory);
        }
        let may_convert = || is_source && !declares_code_page(Path::new(path), &bytes);
        let text = decode(&bytes, self.encoding.filter(|_| may_convert())).ok();
        Ok(text.map(|text| unix(text.into_owned())))
    }

    /// Returns a source in any encoding for a search of ASCII words, or nothing if it is too long.
    pub(crate) fn lossy_text(&self, path: &str) -> anyhow::Result<String> {
        let bytes = self.bytes(path)?.unwrap_or_default();
        Ok(unix(searchable(&bytes).into_owned()))
    }

    pub(crate) fn bytes(&self, path: &str) -> anyhow::Result<Option<Vec<u8>>> {
        let size = self.entries.get(path).map_or(0, |entry| entry.size);
        if size > MAX_TEXT {
            return Ok(None);
        }
        self.budget.spend(path, usize::try_from(size)?)?;
        let mut bytes = Vec::new();
        self.raw(path, &mut bytes)
            .with_context(|| path.to_owned())?;
        Ok(Some(bytes))
    }
}

/// Checks the length and the depth of a path.
fn check_path(path: &str) -> anyhow::Result<()> {
    let start = &path[..path.floor_char_boundary(60)];
    ensure!(
        path.matches('/').count() <= MAX_DEPTH,
        "{start}… is more than {MAX_DEPTH} directories deep"
    );
    ensure!(
        path.len() <= MAX_PATH,
        "{start}… is a path of more than {MAX_PATH} bytes"
    );
    Ok(())
}

fn too_many() -> String {
    format!("the package has more than {MAX_FILES} files")
}

/// Rule of the format about names.
pub const VALID_NAMES: &str = "names have only letters, digits, dots, hyphens and underscores";

/// Returns whether the format permits this path.
pub fn is_valid(path: &str) -> bool {
    let valid = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
    path.split('/')
        .all(|name| !name.starts_with(['.', '-']) && name.bytes().all(valid))
}

/// Returns whether a file was left by an editor, an interpreter or an operating system.
pub(crate) fn is_litter(name: &str) -> bool {
    const NAMES: [&str; 4] = ["__macosx", "__pycache__", "desktop.ini", "thumbs.db"];
    const ENDS: [&str; 7] = ["~", "#", ".bak", ".orig", ".pyc", ".swp", ".tmp"];
    let name = name.to_lowercase();
    (name.starts_with('.') && name != TIME_LIMIT && name != MEMORY_LIMIT)
        || NAMES.contains(&name.as_str())
        || ENDS.iter().any(|end| name.ends_with(end))
}

/// Lists the files and links below a directory. A link to a file below `around` counts as that file.
fn directory(path: &Path, around: Option<&Path>) -> anyhow::Result<BTreeMap<String, Found>> {
    let mut found = BTreeMap::new();
    let mut directories = vec![(path.to_owned(), String::new())];
    while let Some((directory, prefix)) = directories.pop() {
        let label = || directory.display().to_string();
        for entry in fs::read_dir(&directory).with_context(label)? {
            let entry = entry.with_context(label)?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if is_litter(&name) {
                continue;
            }
            let (path, relative) = (entry.path(), format!("{prefix}{name}"));
            check_path(&relative)?;
            let target = around.and_then(|around| {
                path.canonicalize()
                    .ok()
                    .filter(|target| target.starts_with(around) && target.is_file())
            });
            let path = target.unwrap_or(path);
            let kind = path.symlink_metadata().with_context(|| relative.clone())?;
            let one = if kind.is_dir() {
                directories.push((path, format!("{relative}/")));
                continue;
            } else if kind.is_symlink() {
                let target = fs::read_link(&path).with_context(|| relative.clone())?;
                Found::Link(
                    target
                        .to_string_lossy()
                        .replace(std::path::MAIN_SEPARATOR, "/"),
                )
            } else if kind.is_file() {
                let (size, place) = (kind.len(), Place::Path(path));
                Found::File(Entry { size, place })
            } else {
                bail!("{relative} is neither a file nor a directory");
            };
            found.insert(relative, one);
            ensure!(found.len() <= MAX_FILES, too_many());
        }
    }
    Ok(found)
}

/// Lists the files and links of a ZIP archive.
fn members(path: &Path) -> anyhow::Result<(ZipArchive<File>, BTreeMap<String, Found>)> {
    let archive = ZipArchive::new(File::open(path)?);
    let mut archive = archive.context("neither a directory nor a ZIP archive")?;
    ensure!(archive.len() <= MAX_FILES, too_many());
    ensure!(
        !archive.has_duplicate_names(),
        "two files of the archive have the same name"
    );
    let mut found = BTreeMap::new();
    for index in 0..archive.len() {
        let member = archive.by_index_data(index)?;
        // Some programs for Windows write backslashes.
        let name = member.name()?.replace('\\', "/");
        let path = join("", &name).with_context(|| format!("\"{name}\" leaves the archive"))?;
        if member.is_dir() || path.split('/').any(is_litter) {
            continue;
        }
        check_path(&path)?;
        ensure!(!member.encrypted(), "{path} is encrypted");
        let (size, linked) = (member.size(), member.is_symlink());
        let one = if linked {
            ensure!(
                size <= MAX_PATH as u64,
                "{path} is a link with {size} bytes"
            );
            let mut target = String::new();
            let read = archive
                .by_index(index)?
                .take(size)
                .read_to_string(&mut target);
            read.with_context(|| path.clone())?;
            Found::Link(target)
        } else {
            let place = Place::Member(index);
            Found::File(Entry { size, place })
        };
        let twice = found.insert(path, one).is_some();
        ensure!(!twice, "two files of the archive have the name {name}");
    }
    Ok((archive, found))
}

/// Returns the path that a relative path means in a directory, or nothing if it leaves the top directory.
pub(crate) fn join(directory: &str, path: &str) -> Option<String> {
    if path.starts_with('/') {
        return None;
    }
    let mut parts: Vec<&str> = directory
        .split('/')
        .filter(|part| !part.is_empty())
        .collect();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()?),
            part => parts.push(part),
        }
    }
    Some(parts.join("/"))
}

/// Returns the path of the file or directory at the end of a chain of links.
fn follow(path: &str, links: &BTreeMap<String, String>) -> anyhow::Result<String> {
    let mut end = path.to_owned();
    for _ in 0..MAX_LINKS {
        let Some(target) = links.get(&end) else {
            return Ok(end);
        };
        let directory = end.rsplit_once('/').map_or("", |(directory, _)| directory);
        end = join(directory, target).with_context(|| {
            format!("{path} is a link to {target}, outside the package; see --links-within")
        })?;
    }
    bail!("{path} is a link that leads in a circle")
}
