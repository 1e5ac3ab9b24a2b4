//! Writes entries into a directory. No path and no link leads out of it.

use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{PermissionsExt, lchown, symlink};
use std::path::{Component, Path, PathBuf};

use quorun_warden::protocol::build::Destination;
use rustix::fs::{AtFlags, CWD, FileType, Mode, Timespec, Timestamps};
use rustix::io::Errno;

use super::entries::{Entry, Kind};
use super::{mode, named};
use crate::container::accounts::Account;

/// Number of links that one path can lead through.
const MAX_LINKS: usize = 255;

/// Returns where a path leads if `root` is taken for the root directory. The result has no links.
pub(super) fn resolve(root: &Path, path: &Path) -> io::Result<PathBuf> {
    let mut done = root.to_owned();
    let mut rest = path.to_owned();
    for _ in 0..MAX_LINKS {
        let mut parts = rest.components();
        rest = loop {
            match parts.next() {
                None => return Ok(done),
                Some(Component::RootDir) => root.clone_into(&mut done),
                Some(Component::ParentDir) if done != root => drop(done.pop()),
                Some(Component::Normal(name)) => match fs::read_link(done.join(name)) {
                    Ok(target) => break target.join(parts.as_path()),
                    Err(_) => done.push(name),
                },
                Some(_) => {}
            }
        };
    }
    Err(named(path, &Errno::LOOP.into()))
}

pub(super) struct Placer {
    root: PathBuf,
    /// Owner of all that is new, in place of that of its entry.
    pub(super) owner: Option<(u32, u32)>,
    mode: Option<String>,
    /// Directories whose attributes are set at the end.
    directories: Vec<(PathBuf, Entry)>,
}

impl Placer {
    pub(super) fn new(root: &Path, to: &Destination) -> io::Result<Self> {
        let owner = to.owner.as_deref().map(|owner| {
            // A number alone is the group too.
            let numbers = owner.parse().ok().map(|id| (id, id));
            numbers
                .or_else(|| Account::find(owner).map(|account| (account.uid, account.gid)))
                .ok_or_else(|| {
                    io::Error::other(format!("the image has no user or group {owner:?}"))
                })
        });
        Ok(Self {
            root: root.to_owned(),
            owner: owner.transpose()?,
            mode: to.mode.clone(),
            directories: Vec::new(),
        })
    }

    /// Creates a directory with its parents as far as they are missing, and returns its place.
    pub(super) fn make_directories(&self, path: &Path) -> io::Result<PathBuf> {
        let directory = resolve(&self.root, path)?;
        let missing = Vec::from_iter(directory.ancestors().take_while(|one| !one.is_dir()));
        for new in missing.into_iter().rev() {
            let made = fs::create_dir(new).and_then(|()| give(new, self.owner));
            made.map_err(|error| named(new, &error))?;
        }
        Ok(directory)
    }

    /// Creates the directory for the content of another one, with the mode that was asked for.
    pub(super) fn make_destination(&self, path: &Path) -> io::Result<()> {
        let is_new = !resolve(&self.root, path)?.exists();
        let directory = self.make_directories(path)?;
        let Some(change) = self.mode.as_ref().filter(|_| is_new) else {
            return Ok(());
        };
        fs::set_permissions(
            directory,
            Permissions::from_mode(mode::changed(0o755, change, true)?),
        )
    }

    pub(super) fn put(&mut self, entry: Entry, content: &mut dyn Read) -> io::Result<()> {
        let (Some(directory), Some(name)) = (entry.path.parent(), entry.path.file_name()) else {
            return Ok(());
        };
        let path = self.make_directories(directory)?.join(name);
        if matches!(entry.kind, Kind::Directory) {
            // A link to a directory stays, such as `/bin`.
            if self.make_directories(&entry.path)? == path {
                self.directories.push((path, entry));
            }
            return Ok(());
        }
        let written = self.write(&path, &entry, content);
        written.map_err(|error| named(&path, &error))
    }

    fn write(&self, path: &Path, entry: &Entry, content: &mut dyn Read) -> io::Result<()> {
        match rustix::fs::unlink(path) {
            // The engine mounts files such as `/etc/hosts`. They are written in place.
            Ok(()) | Err(Errno::NOENT | Errno::BUSY) => {}
            Err(error) => return Err(error.into()),
        }
        match &entry.kind {
            Kind::File(size) if io::copy(content, &mut File::create(path)?)? < *size => {
                return Err(io::Error::other("the archive ends within this file"));
            }
            Kind::File(_) | Kind::Directory => {}
            Kind::Link(target) => symlink(target, path)?,
            Kind::HardLink(first) => return fs::hard_link(resolve(&self.root, first)?, path),
            Kind::Pipe => rustix::fs::mknodat(CWD, path, FileType::Fifo, Mode::RWXU, 0)?,
        }
        self.set_attributes(path, entry)
    }

    /// Sets the attributes of the directories, which could have hindered what is in them.
    pub(super) fn finish(self) -> io::Result<()> {
        for (path, entry) in self.directories.iter().rev() {
            match self.set_attributes(path, entry) {
                // Only root can change the directories of others.
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                    eprintln!("{} keeps its owner and its mode", path.display());
                }
                set => set.map_err(|error| named(path, &error))?,
            }
        }
        Ok(())
    }

    fn set_attributes(&self, path: &Path, entry: &Entry) -> io::Result<()> {
        give(path, self.owner.or(Some(entry.owner)))?;
        if !matches!(entry.kind, Kind::Link(_)) {
            let is_directory = matches!(entry.kind, Kind::Directory);
            let mode = match &self.mode {
                Some(change) => mode::changed(entry.mode, change, is_directory)?,
                None => entry.mode,
            };
            fs::set_permissions(path, Permissions::from_mode(mode))?;
        }
        let time = Timespec {
            tv_sec: entry.modified.try_into().unwrap_or(0),
            tv_nsec: 0,
        };
        let times = Timestamps {
            last_access: time,
            last_modification: time,
        };
        Ok(rustix::fs::utimensat(
            CWD,
            path,
            &times,
            AtFlags::SYMLINK_NOFOLLOW,
        )?)
    }
}

/// Gives a path to an owner. In a build that may not be root, all that is new belongs to its user.
fn give(path: &Path, owner: Option<(u32, u32)>) -> io::Result<()> {
    match owner.filter(|_| rustix::process::geteuid().is_root()) {
        Some((uid, gid)) => lchown(path, Some(uid), Some(gid)),
        None => Ok(()),
    }
}
