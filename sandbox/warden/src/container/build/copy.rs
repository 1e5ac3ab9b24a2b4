//! `COPY` and `ADD`.

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use quorun_patterns::IgnoreRules;
use quorun_warden::protocol::build::{Destination, EXPORTED, INPUT, Origin, STAGED, Selection};

use super::entries::{self, Entry, Kind, Walker, names};
use super::place::{Placer, resolve};
use super::select::{CONTENT, SINGLE, select};
use super::within;
use crate::container::file_calls;

pub(super) fn copy(root: &Path, origin: Origin, to: &Destination) -> io::Result<()> {
    let input = within(root, INPUT);
    let mut placer = Placer::new(root, to)?;
    if matches!(origin, Origin::Context { .. }) {
        placer.owner.get_or_insert((0, 0));
    }
    let mut sink = |mut entry: Entry, content: &mut dyn Read| {
        if entry.path == Path::new(CONTENT) {
            return placer.make_destination(Path::new(&to.path));
        }
        entry.path = destination(root, to, &entry.path)?;
        if let Kind::HardLink(first) = &mut entry.kind {
            *first = destination(root, to, first)?;
        }
        placer.put(entry, content)
    };
    match origin {
        Origin::Context { selection, unpacks } => {
            let mut takes = |file: &Path| Ok(unpacks && file.is_file() && unpack(root, file, to)?);
            select(&context(&input)?, &selection, &mut takes, &mut sink)?;
        }
        Origin::Exported => {
            let mut whole: Box<dyn Read> = Box::new(io::empty());
            for name in names(&input.join("pieces"))? {
                whole = Box::new(whole.chain(File::open(input.join("pieces").join(name))?));
            }
            entries::read_tar(BufReader::new(whole), &mut sink)?;
        }
        Origin::Document(name, text) => {
            let entry = Entry {
                path: Path::new(SINGLE).join(Path::new(&name).file_name().unwrap_or_default()),
                kind: Kind::File(text.len() as u64),
                mode: 0o644,
                owner: (0, 0),
                modified: SystemTime::UNIX_EPOCH
                    .elapsed()
                    .unwrap_or_default()
                    .as_secs(),
            };
            sink(entry, &mut text.as_bytes())?;
        }
    }
    placer.finish()?;
    file_calls::remove(&input)
}

/// Returns the path that the copy of a selected entry gets.
fn destination(root: &Path, to: &Destination, selected: &Path) -> io::Result<PathBuf> {
    let path = Path::new(&to.path);
    let Ok(name) = selected.strip_prefix(SINGLE) else {
        return Ok(path.join(selected.strip_prefix(CONTENT).map_err(io::Error::other)?));
    };
    let place = resolve(root, path)?;
    Ok(match to.path.ends_with('/') || place.is_dir() {
        true => path.join(name),
        false => place
            .strip_prefix(root)
            .map_err(io::Error::other)?
            .to_owned(),
    })
}

/// Unpacks a file at the destination if it is a tar archive, and returns whether it is one.
fn unpack(root: &Path, file: &Path, to: &Destination) -> io::Result<bool> {
    let unchanged = Destination {
        mode: None,
        ..to.clone()
    };
    let mut placer = Placer::new(&resolve(root, Path::new(&to.path))?, &unchanged)?;
    let is_archive = entries::unpack(file, &mut |entry, content| placer.put(entry, content))?;
    placer.finish().map(|()| is_archive)
}

/// Joins the archive and the files of the context, and returns their directory.
fn context(input: &Path) -> io::Result<PathBuf> {
    let directory = input.join("context");
    fs::create_dir_all(&directory)?;
    let mut placer = Placer::new(&directory, &Destination::default())?;
    let mut sink = |entry, content: &mut dyn Read| placer.put(entry, content);
    let archive = input.join("archive");
    if archive.exists() && !entries::unpack(&archive, &mut sink)? && !is_empty_archive(&archive)? {
        return Err(io::Error::other("the context is not a tar archive"));
    }
    if input.join("files").exists() {
        let top = Path::new("");
        Walker::new(&mut sink, &IgnoreRules::default()).content(&input.join("files"), top, top)?;
    }
    placer.finish()?;
    if let Ok(text) = fs::read(resolve(&directory, Path::new(".dockerignore"))?) {
        let rules = IgnoreRules::read(&String::from_utf8_lossy(&text))
            .map_err(|why| io::Error::other(format!(".dockerignore: {why}")))?;
        prune(&directory, Path::new(""), &rules)?;
    }
    Ok(directory)
}

fn is_empty_archive(path: &Path) -> io::Result<bool> {
    let mut first = Vec::new();
    File::open(path)?.take(1024).read_to_end(&mut first)?;
    Ok(first.iter().all(|byte| *byte == 0))
}

/// Removes what the rules exclude in `root/directory`.
fn prune(root: &Path, directory: &Path, rules: &IgnoreRules) -> io::Result<()> {
    for name in names(&root.join(directory))? {
        let path = directory.join(name);
        let place = root.join(&path);
        let is_excluded = rules.excludes(&path.to_string_lossy());
        let may_stay = !is_excluded || rules.has_exceptions();
        if may_stay && fs::symlink_metadata(&place)?.is_dir() {
            prune(root, &path, rules)?;
            if is_excluded && names(&place)?.is_empty() {
                fs::remove_dir(place)?;
            }
        } else if is_excluded {
            file_calls::remove(&place)?;
        }
    }
    Ok(())
}

pub(super) fn export(root: &Path, selection: &Selection) -> io::Result<()> {
    fs::create_dir_all(within(root, STAGED))?;
    let mut archive = tar::Builder::new(BufWriter::new(File::create(within(root, EXPORTED))?));
    let mut sink =
        |entry, content: &mut dyn Read| entries::write_tar(&mut archive, &entry, content);
    select(root, selection, &mut |_| Ok(false), &mut sink)?;
    archive.into_inner()?.flush()
}
