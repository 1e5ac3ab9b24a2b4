//! Files on their way from a directory or a tar archive to another one.

use std::collections::HashMap;
use std::collections::hash_map::Entry as Slot;
use std::fs::{self, File, Metadata};
use std::io::{self, BufReader, Read, Seek, Write};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Component, Path, PathBuf};
use std::process::{Command, Stdio};

use quorun_patterns::IgnoreRules;
use tar::{EntryType, Header};

use super::named;

/// First bytes of the compressed files that a program of the image must unpack, and its name.
const COMPRESSORS: [(&[u8], &str); 3] = [
    (b"BZh", "bzip2"),
    (b"\xFD7zXZ\0", "xz"),
    (b"\x28\xB5\x2F\xFD", "zstd"),
];
const GZIP: &[u8] = b"\x1F\x8B";
const BLOCK: u64 = 512;
/// Maximum number of names in a path of an archive. The time of a copy grows with their cube.
const MAX_DEPTH: usize = 256;

/// A path with what is there.
pub(super) struct Entry {
    /// A relative path without `..`.
    pub(super) path: PathBuf,
    pub(super) kind: Kind,
    pub(super) mode: u32,
    pub(super) owner: (u32, u32),
    /// Time of its last change, in Unix seconds.
    pub(super) modified: u64,
}

pub(super) enum Kind {
    /// A file of this size.
    File(u64),
    Directory,
    Link(PathBuf),
    /// Another name of an earlier entry.
    HardLink(PathBuf),
    Pipe,
}

/// Receiver of entries, each with its content.
pub(super) type Sink<'a> = dyn FnMut(Entry, &mut dyn Read) -> io::Result<()> + 'a;

/// Reader of the entries in directories. It follows no link.
pub(super) struct Walker<'a, 's> {
    sink: &'a mut Sink<'s>,
    excluded: &'a IgnoreRules,
    first_names: HashMap<(u64, u64), PathBuf>,
}

impl<'a, 's> Walker<'a, 's> {
    pub(super) fn new(sink: &'a mut Sink<'s>, excluded: &'a IgnoreRules) -> Self {
        Self {
            sink,
            excluded,
            first_names: HashMap::new(),
        }
    }

    /// Sends all that is in `source/within`, as entries in `directory/within`.
    pub(super) fn content(
        &mut self,
        source: &Path,
        directory: &Path,
        within: &Path,
    ) -> io::Result<()> {
        for name in names(&source.join(within))? {
            let within = within.join(name);
            let found = source.join(&within);
            let is_excluded = self.excluded.excludes(&within.to_string_lossy());
            // These are the kernel's and the warden's, in an export of the whole container.
            let is_foreign = ["/proc", "/sys", "/dev", "/.quorun", "/.session"]
                .iter()
                .any(|foreign| found == Path::new(foreign));
            if !is_excluded && !is_foreign {
                self.one(&found, directory.join(&within))?;
            }
            let may_have_more = !is_foreign && (!is_excluded || self.excluded.has_exceptions());
            if may_have_more && fs::symlink_metadata(&found)?.is_dir() {
                self.content(source, directory, &within)?;
            }
        }
        Ok(())
    }

    /// Sends a file, a link, or a directory without its content.
    pub(super) fn one(&mut self, source: &Path, path: PathBuf) -> io::Result<()> {
        let found = fs::symlink_metadata(source).map_err(|error| named(source, &error))?;
        let Some(kind) = self.kind(source, &found, &path)? else {
            eprintln!(
                "{} is left out: it is a socket or a device",
                source.display()
            );
            return Ok(());
        };
        let mut content: Box<dyn Read> = match kind {
            Kind::File(_) => Box::new(File::open(source).map_err(|error| named(source, &error))?),
            _ => Box::new(io::empty()),
        };
        let entry = Entry {
            path,
            kind,
            mode: found.mode() & 0o7777,
            owner: (found.uid(), found.gid()),
            modified: found.mtime().max(0).cast_unsigned(),
        };
        (self.sink)(entry, &mut content)
    }

    fn kind(&mut self, source: &Path, found: &Metadata, path: &Path) -> io::Result<Option<Kind>> {
        if found.is_file() && found.nlink() > 1 {
            match self.first_names.entry((found.dev(), found.ino())) {
                Slot::Occupied(first) if first.get() != path => {
                    return Ok(Some(Kind::HardLink(first.get().clone())));
                }
                slot => drop(slot.or_insert_with(|| path.to_owned())),
            }
        }
        Ok(match found.file_type() {
            kind if kind.is_file() => Some(Kind::File(found.len())),
            kind if kind.is_dir() => Some(Kind::Directory),
            kind if kind.is_symlink() => Some(Kind::Link(fs::read_link(source)?)),
            kind => kind.is_fifo().then_some(Kind::Pipe),
        })
    }
}

/// Returns the names in a directory, in order.
pub(super) fn names(directory: &Path) -> io::Result<Vec<std::ffi::OsString>> {
    let entries = fs::read_dir(directory).map_err(|error| named(directory, &error))?;
    let names = entries.map(|entry| Ok(entry?.file_name()));
    let mut names = names.collect::<io::Result<Vec<_>>>()?;
    names.sort();
    Ok(names)
}

/// Sends the entries of a file if it is a tar archive, which may be compressed. Returns whether it is one.
pub(super) fn unpack(path: &Path, sink: &mut Sink<'_>) -> io::Result<bool> {
    let mut file = File::open(path)?;
    let mut magic = Vec::new();
    (&file).take(8).read_to_end(&mut magic)?;
    file.rewind()?;
    let Some((_, program)) = COMPRESSORS.iter().find(|(own, _)| magic.starts_with(own)) else {
        return match magic.starts_with(GZIP) {
            true => read_if_tar(flate2::read::MultiGzDecoder::new(file), sink),
            false => read_if_tar(BufReader::new(file), sink),
        };
    };
    let mut command = Command::new(program);
    let started = command
        .arg("-dc")
        .stdin(file)
        .stdout(Stdio::piped())
        .spawn();
    let mut child = started.map_err(|error| {
        io::Error::other(format!(
            "the image needs the program {program} for this archive, or use gzip: {error}"
        ))
    })?;
    let output = child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
    let is_tar = read_if_tar(output, sink);
    match (child.wait()?.success(), is_tar?) {
        (false, true) => Err(io::Error::other(format!(
            "{program} cannot read all of the archive"
        ))),
        (_, is_tar) => Ok(is_tar),
    }
}

fn read_if_tar(mut bytes: impl Read, sink: &mut Sink<'_>) -> io::Result<bool> {
    let mut first = Vec::new();
    let is_read = bytes.by_ref().take(BLOCK).read_to_end(&mut first).is_ok();
    let is_tar = is_read && first.len() as u64 == BLOCK && {
        let mut header = Header::from_byte_slice(&first).clone();
        let sum = header.cksum().ok();
        header.set_cksum();
        sum.is_some() && sum == header.cksum().ok()
    };
    if is_tar {
        read_tar(first.chain(&mut bytes), sink)?;
        // Only its end shows whether compressed data are intact.
        io::copy(&mut bytes, &mut io::sink())?;
    }
    Ok(is_tar)
}

pub(super) fn read_tar(bytes: impl Read, sink: &mut Sink<'_>) -> io::Result<()> {
    for found in tar::Archive::new(bytes).entries()? {
        let mut found = found?;
        let path = relative(&found.path()?)?;
        let target = found.link_name()?.unwrap_or_default().into_owned();
        let header = found.header();
        let kind = match header.entry_type() {
            EntryType::Directory => Kind::Directory,
            EntryType::Symlink => Kind::Link(target),
            EntryType::Link => Kind::HardLink(relative(&target)?),
            EntryType::Fifo => Kind::Pipe,
            EntryType::XGlobalHeader => continue,
            EntryType::Char | EntryType::Block => {
                eprintln!("{} is left out: it is a device", path.display());
                continue;
            }
            _ => Kind::File(found.size()),
        };
        // Some programs leave these fields empty.
        let id = |id: io::Result<u64>| id.ok().and_then(|id| id.try_into().ok()).unwrap_or(0);
        let entry = Entry {
            path,
            kind,
            mode: header.mode()? & 0o7777,
            owner: (id(header.uid()), id(header.gid())),
            modified: header.mtime().unwrap_or(0),
        };
        sink(entry, &mut found)?;
    }
    Ok(())
}

fn relative(path: &Path) -> io::Result<PathBuf> {
    if path.components().any(|part| part == Component::ParentDir) {
        let text = format!("the archive has a path that leaves it: {}", path.display());
        return Err(io::Error::other(text));
    }
    let parts = path.components();
    let path: PathBuf = parts
        .filter(|part| matches!(part, Component::Normal(_)))
        .collect();

    let depth = path.components().count();
    if depth > MAX_DEPTH {
        return Err(io::Error::other(format!(
            "the archive has a path with {depth} levels, and at most {MAX_DEPTH} are allowed: {:.100}…",
            path.to_string_lossy()
        )));
    }
    Ok(path)
}

pub(super) fn write_tar(
    archive: &mut tar::Builder<impl Write>,
    entry: &Entry,
    content: &mut dyn Read,
) -> io::Result<()> {
    let mut header = Header::new_gnu();
    header.set_mode(entry.mode);
    header.set_uid(entry.owner.0.into());
    header.set_gid(entry.owner.1.into());
    header.set_mtime(entry.modified);
    let (kind, size, target) = match &entry.kind {
        Kind::File(size) => (EntryType::Regular, *size, None),
        Kind::Directory => (EntryType::Directory, 0, None),
        Kind::Link(target) => (EntryType::Symlink, 0, Some(target)),
        Kind::HardLink(target) => (EntryType::Link, 0, Some(target)),
        Kind::Pipe => (EntryType::Fifo, 0, None),
    };
    header.set_entry_type(kind);
    header.set_size(size);
    match target {
        Some(target) => archive.append_link(&mut header, &entry.path, target),
        None => archive.append_data(&mut header, &entry.path, content.take(size)),
    }
}
