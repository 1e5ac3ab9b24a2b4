//! [Calls](super::file_calls) that move a whole directory as a tar archive.
//!
//! Both take the path of the call, and replace it by the one at which they fail.

use std::ffi::OsString;
use std::fs::{self, Metadata, OpenOptions, Permissions};
use std::io::{self, Read, Write};
use std::mem::ManuallyDrop;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Component, Path, PathBuf};

use quorun_warden::protocol::container::{FileAction, FileInfo};
use quorun_warden::protocol::encode;
use quorun_warden::protocol::tar_links::append_link;
use rustix::io::Errno;
use tar::{Builder, EntryType, Header};

use super::file_calls::{act, regular, resolve, stdout};

/// Size up to which a file is read before its header is written, in bytes. The files in `/proc` and
/// `/sys` do not know their sizes.
const READ_AHEAD: u64 = 64 << 10;

/// Unpacks an archive into a directory, which it creates if necessary.
pub(super) fn unpack(root: &Path, path: &mut String, input: impl Read) -> io::Result<()> {
    let named = PathBuf::from(&*path);
    let top = resolve(root, path);
    let mut new_directories = Vec::new();
    let mut is_top_new = !top.is_dir();
    if is_top_new {
        act(root, &top, &FileAction::MakeDirectory, &mut io::empty())?;
    }

    let malformed = |_| io::Error::other("this is not a complete, uncompressed tar archive");
    let mut archive = tar::Archive::new(input);
    for entry in archive.entries()? {
        *path = named.display().to_string();
        let mut entry = entry.map_err(malformed)?;
        let kind = entry.header().entry_type();
        if kind == EntryType::XGlobalHeader {
            continue;
        }
        let mode = entry.header().mode().map_err(malformed)? & 0o7777;
        let name = name_below(&entry.path()?)?;
        let is_top = name.as_os_str().is_empty();
        let place = top.join(&name);
        *path = named.join(&name).display().to_string();
        let mut above = name.ancestors().skip(1);
        if above.any(|above| !above.as_os_str().is_empty() && top.join(above).is_symlink()) {
            return Err(io::Error::other("its path leads through a link"));
        }

        match kind {
            EntryType::Directory if is_top => {
                if std::mem::take(&mut is_top_new) {
                    new_directories.push((name, mode));
                }
            }
            EntryType::Directory => {
                if !fs::symlink_metadata(&place).is_ok_and(|found| found.is_dir()) {
                    act(root, &place, &FileAction::MakeDirectory, &mut io::empty())?;
                    new_directories.push((name, mode));
                }
            }
            _ if is_top => return Err(Errno::ISDIR.into()),
            EntryType::Regular => {
                // Writing would follow a link, and fail for a file that is read-only.
                let is_in_the_way =
                    |old: Metadata| old.is_symlink() || old.is_file() && old.mode() & 0o200 == 0;
                if fs::symlink_metadata(&place).is_ok_and(is_in_the_way) {
                    fs::remove_file(&place)?;
                }
                let size = entry.size();
                let mut content = (&mut entry).take(size);
                let write = FileAction::Write {
                    mode: Some(mode),
                    attributes: None,
                };
                act(root, &place, &write, &mut content)?;
                if content.limit() > 0 {
                    return Err(io::Error::other("the archive ends within this file"));
                }
            }
            EntryType::Symlink => {
                let target = entry.link_name_bytes().unwrap_or_default();
                let target = String::from_utf8(target.into_owned());
                let target = target.map_err(|_| io::Error::other("its target is not UTF-8"))?;
                act(root, &place, &FileAction::Link(target), &mut io::empty())?;
            }
            _ => {
                let reason = "an archive may have only files, directories and symbolic links";
                return Err(io::Error::other(reason));
            }
        }
    }

    *path = named.display().to_string();
    check_end(archive.into_inner())?;

    // Last and from the inside, because a mode can close its directory.
    for (name, mode) in new_directories.into_iter().rev() {
        *path = named.join(&name).display().to_string();
        fs::set_permissions(top.join(name), Permissions::from_mode(mode))?;
    }
    Ok(())
}

/// Checks what follows the entries of an archive. The library takes any end of the input for the
/// archive's, and stops at the first of its two empty blocks.
fn check_end(rest: impl Read) -> io::Result<()> {
    let mut is_complete = false;
    for byte in io::BufReader::new(rest).bytes() {
        if byte? != 0 {
            return Err(io::Error::other(
                "further data follows the end of the archive",
            ));
        }
        is_complete = true;
    }
    if !is_complete {
        return Err(io::Error::other(
            "the archive lacks its end, so it may be cut short",
        ));
    }
    Ok(())
}

/// Returns the name of an entry without `.`, or an error if it leaves the archive's directory.
fn name_below(name: &Path) -> io::Result<PathBuf> {
    let mut below = PathBuf::new();
    for part in name.components() {
        match part {
            Component::Normal(part) => below.push(part),
            Component::CurDir => {}
            _ => {
                let name = name.to_string_lossy();
                let reason = format!("the archive has {name:.200}, which is absolute or has `..`");
                return Err(io::Error::other(reason));
            }
        }
    }
    Ok(below)
}

/// Prints the size of the files in a directory, and then its content.
pub(super) fn pack(root: &Path, path: &mut String) -> io::Result<()> {
    let top = resolve(root, path);
    let mut walk = Walk {
        top: &top,
        name: PathBuf::new(),
    };
    let packed = print_archive(&mut walk);
    if !walk.name.as_os_str().is_empty() {
        *path = Path::new(path).join(walk.name).display().to_string();
    }
    packed
}

fn print_archive(walk: &mut Walk<'_>) -> io::Result<()> {
    // Once the archive has begun, a client no longer learns the reason of a failure.
    let mut info = FileInfo::default();
    walk.visit(&mut |place, _, found| {
        if found.is_file() {
            regular(OpenOptions::new().read(true), place)?;
            info.size = info.size.saturating_add(found.size());
        }
        Ok(())
    })?;
    let mut frame = Vec::new();
    encode(&info, &mut frame).map_err(io::Error::other)?;
    let mut out = stdout()?;
    out.write_all(&frame)?;

    // Dropping it would end the archive, which after an error must not look complete.
    let mut archive = ManuallyDrop::new(Builder::new(&mut out));
    walk.visit(&mut |place, name, found| append(&mut archive, place, name, found))?;
    archive.finish()?;
    out.flush()
}

fn append(
    archive: &mut Builder<impl Write>,
    place: &Path,
    name: &Path,
    found: &Metadata,
) -> io::Result<()> {
    let mut header = Header::new_gnu();
    header.set_mode(found.mode() & 0o7777);
    header.set_mtime(u64::try_from(found.mtime()).unwrap_or(0));
    header.set_uid(0);
    header.set_gid(0);
    header.set_size(0);
    if found.is_symlink() {
        header.set_entry_type(EntryType::Symlink);
        return append_link(
            archive,
            &mut header,
            name,
            fs::read_link(place)?.as_os_str(),
        );
    }
    if found.is_dir() {
        header.set_entry_type(EntryType::Directory);
        return archive.append_data(&mut header, name.join(""), io::empty());
    }
    if !found.is_file() {
        // Tar has no type for sockets.
        header.set_entry_type(EntryType::Fifo);
        return archive.append_data(&mut header, name, io::empty());
    }

    let file = regular(OpenOptions::new().read(true), place)?;
    let mut first = Vec::with_capacity(found.size().min(READ_AHEAD) as usize);
    let mut size = (&file).take(READ_AHEAD).read_to_end(&mut first)? as u64;
    if size == READ_AHEAD {
        size = file.metadata()?.size();
    }
    header.set_size(size);
    let mut content = first.as_slice().chain(&file).take(size);
    if size >= first.len() as u64 {
        archive.append_data(&mut header, name, &mut content)?;
        if content.limit() == 0 {
            return Ok(());
        }
    }
    Err(io::Error::other("its size has changed while it was read"))
}

/// A walk through a directory that follows no link in it.
struct Walk<'a> {
    top: &'a Path,
    /// Path below `top` at which it is.
    name: PathBuf,
}

/// Function that gets the place, the name and the metadata of each path.
type Visitor<'a> = dyn FnMut(&Path, &Path, &Metadata) -> io::Result<()> + 'a;

impl Walk<'_> {
    /// Visits what is below the present directory. Fails if a program removes a path meanwhile.
    fn visit(&mut self, visitor: &mut Visitor<'_>) -> io::Result<()> {
        let entries = fs::read_dir(self.top.join(&self.name))?;
        let names = entries.map(|entry| Ok(entry?.file_name()));
        let mut names = names.collect::<io::Result<Vec<OsString>>>()?;
        names.sort();
        for name in names {
            self.name.push(name);
            self.visit_path(visitor)?;
            self.name.pop();
        }
        Ok(())
    }

    fn visit_path(&mut self, visitor: &mut Visitor<'_>) -> io::Result<()> {
        let place = self.top.join(&self.name);
        let found = fs::symlink_metadata(&place)?;
        visitor(&place, &self.name, &found)?;
        if found.is_dir() {
            self.visit(visitor)?;
        }
        Ok(())
    }
}
