//! Directories of a native sandbox, and the names under which its programs know them.
//!
//! Programs and libraries have `/tmp` and `/dev/shm` built in, and a session must find its home
//! directory under the same name after a restore. With namespaces, the directories are mounted under these
//! names. Without, the supervisor translates them.

use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};

use quorun_warden::protocol::container::{HOME, STATE, USER};
use quorun_warden::protocol::native::{Isolation, SHARED_MEMORY};
use rustix::fs::OFlags;
use rustix::io::{Errno, Result};

use super::namespaces::{self, HOST_NAME, NOBODY};
use super::readable::{Readable, is_on_the_way};
use super::thread::Pinned;
use crate::environment::USER_NAME;

pub(super) const BOX: &str = "/box";
pub(super) const SHM: &str = "/dev/shm";

/// Names of a job's directories, and their places in the sandbox. The first name of each is the one shown.
const OF_JOB: &[(&str, &str)] = &[
    ("/box", "box"),
    (HOME, "box"),
    ("/tmp", "tmp"),
    (SHM, SHARED_MEMORY),
];

/// The same for a session, whose disk is `box`.
const OF_SESSION: &[(&str, &str)] = &[
    (HOME, "box/home/user"),
    ("/box", "box/home/user"),
    ("/tmp", "box/tmp"),
    ("/var/tmp", "box/var/tmp"),
    ("/workspace", "box/workspace"),
    (STATE, "box/.session"),
    (SHM, SHARED_MEMORY),
];

/// Directory in which Node looks for packages last, wherever a program is.
pub(super) const NODE_MODULES: &str = "/node_modules";

/// Files that are the sandbox's own, in place of the host's.
pub(super) const RECORDS: [&str; 3] = ["/etc/passwd", "/etc/group", "/etc/hosts"];

/// `/dev/tty` is a program's own terminal or none, because each leads its session.
pub(super) const DEVICES: [&str; 6] = [
    "/dev/null",
    "/dev/zero",
    "/dev/full",
    "/dev/random",
    "/dev/urandom",
    "/dev/tty",
];

/// Paths below `/dev` that lead to a program's own descriptors and terminal.
const STREAMS: [&str; 5] = [
    "/dev/fd",
    "/dev/stdin",
    "/dev/stdout",
    "/dev/stderr",
    "/dev/pts",
];

#[derive(Debug)]
pub(super) struct Layout {
    /// The sandbox's directory, and that of the warden's program, as the host has them.
    pub(super) directory: PathBuf,
    pub(super) own_directory: PathBuf,
    pub(super) is_session: bool,
    pub(super) has_namespaces: bool,
    pub(super) readable: Readable,
    /// The programs' directories, as the supervisor finds them.
    pub(super) writable: Vec<PathBuf>,
    /// Names that the supervisor translates.
    names: &'static [(&'static str, &'static str)],
    /// Paths that programs need, and that one of the names would hide.
    covered: Vec<PathBuf>,
    /// Directories of the host's global Node packages.
    pub(super) node_packages: Vec<PathBuf>,
}

impl Layout {
    /// Plans a sandbox. Without namespaces, this also creates its directories. The paths of `directory` and
    /// `own_directory` must contain no link.
    pub(super) fn create(
        directory: &Path,
        own_directory: &Path,
        is_session: bool,
        isolation: Isolation,
        granted: &[PathBuf],
    ) -> io::Result<Self> {
        let search_path = |variable| {
            let value = std::env::var_os(variable).unwrap_or_default();
            Vec::from_iter(std::env::split_paths(&value).filter(|path| path.is_absolute()))
        };
        let names = if is_session { OF_SESSION } else { OF_JOB };
        let own_names = Vec::from_iter(names.iter().map(|(name, _)| *name));
        let mut layout = Self {
            directory: directory.to_owned(),
            own_directory: own_directory.to_owned(),
            is_session,
            has_namespaces: isolation == Isolation::Namespaces,
            readable: Readable::find(granted, &search_path("PATH"), &own_names),
            writable: Vec::new(),
            names: &[],
            covered: Vec::new(),
            node_packages: search_path("NODE_PATH"),
        };

        let mut directories = names.to_vec();
        directories.dedup_by_key(|(_, place)| *place);
        if layout.has_namespaces {
            layout.writable = directories.iter().map(|(name, _)| name.into()).collect();
        } else {
            layout.writable = directories
                .iter()
                .map(|(_, place)| directory.join(place))
                .collect();
            layout.names = names;
            layout.create_directories()?;
        }
        Ok(layout)
    }

    fn create_directories(&mut self) -> io::Result<()> {
        self.writable.iter().try_for_each(std::fs::create_dir_all)?;
        let settings = self.directory.join("etc");
        std::fs::create_dir(&settings)?;
        let uid = rustix::process::getuid().as_raw();
        let gid = rustix::process::getgid().as_raw();
        self.write_records(&self.directory, uid, gid)?;
        self.readable
            .trees
            .extend([settings, self.own_directory.clone()]);

        // Programs compute relative paths from the names, such as `../usr` from `/box`.
        let root = self
            .directory
            .join(if self.is_session { "box" } else { "" });
        for name in ["bin", "lib", "opt", "usr"] {
            std::os::unix::fs::symlink(Path::new("/").join(name), root.join(name))?;
        }

        let Readable { trees, links } = &self.readable;
        let needed = trees.iter().chain(links.keys()).chain([&self.directory]);
        let is_covered =
            |path: &&PathBuf| self.names.iter().any(|(name, _)| path.starts_with(name));
        self.covered = needed.filter(is_covered).cloned().collect();
        Ok(())
    }

    /// Gives the programs' user and `localhost` the [`RECORDS`] that they have in a container. The
    /// host's own can be on a server, which programs cannot ask.
    pub(super) fn write_records(&self, root: &Path, uid: u32, gid: u32) -> io::Result<()> {
        let (name, home) = if self.is_session {
            (USER, HOME)
        } else {
            (USER_NAME, "/box")
        };
        let users = format!(
            "{name}:x:{uid}:{gid}::{home}:/bin/bash\nroot:x:0:0::/root:/bin/bash\n\
             nobody:x:{NOBODY}:{NOBODY}::/nonexistent:/bin/false\n"
        );
        let groups = format!("{name}:x:{gid}:\nroot:x:0:\nnogroup:x:{NOBODY}:\n");
        // Only sessions have sockets for IPv6.
        let mut hosts = format!("127.0.0.1 localhost {HOST_NAME}\n");
        if self.is_session {
            hosts.push_str("::1 localhost\n");
        }

        for (record, text) in RECORDS.iter().zip([users, groups, hosts]) {
            std::fs::write(root.join(&record[1..]), text)?;
        }
        Ok(())
    }

    /// Returns where an absolute path of a program is, if it begins with one of the names.
    pub(super) fn locate(&self, path: &Path) -> Option<PathBuf> {
        if self.has_namespaces {
            return None;
        }
        if let Some(name) = RECORDS.iter().find(|name| path.as_os_str() == **name) {
            return Some(self.directory.join(&name[1..]));
        }
        if let Ok(rest) = path.strip_prefix(NODE_MODULES) {
            return self.locate_node_package(rest);
        }
        let (place, rest) = self
            .names
            .iter()
            .find_map(|(name, place)| Some((place, path.strip_prefix(name).ok()?)))?;
        let place = self.directory.join(place);
        if rest.as_os_str().is_empty() {
            return Some(place);
        }
        if is_on_the_way(path, &self.covered) {
            return None;
        }

        // These endings ask for a directory, and `strip_prefix` drops them.
        let mut located = place.join(rest);
        match path.as_os_str().as_bytes() {
            [.., b'/'] => located.push(""),
            [.., b'/', b'.'] => located.push("."),
            _ => {}
        }
        Some(located)
    }

    /// Returns where a path below [`NODE_MODULES`] is among the global packages. `import` and
    /// TypeScript ignore `NODE_PATH`.
    fn locate_node_package(&self, path: &Path) -> Option<PathBuf> {
        if path.iter().any(|part| part == "..") {
            return None;
        }
        let has_scope = path.as_os_str().as_bytes().starts_with(b"@");
        let package = PathBuf::from_iter(path.iter().take(if has_scope { 2 } else { 1 }));
        let mut directories = self.node_packages.iter();
        let directory = directories.find(|directory| directory.join(&package).exists())?;
        Some(directory.iter().chain(path).collect())
    }

    /// Returns whether a relative path can lead into a named directory from above, as `mkdir -p` does.
    pub(super) fn may_enter(&self, path: &Path) -> bool {
        let first = path.iter().find(|part| *part != ".");
        let mut parts = self
            .names
            .iter()
            .flat_map(|(name, _)| Path::new(name).iter());
        parts.any(|part| Some(part) == first)
    }

    /// Returns the name under which programs know a path of the sandbox.
    pub(super) fn name_of(&self, path: &Path) -> Option<PathBuf> {
        let within = path.strip_prefix(&self.directory).ok()?;
        self.names.iter().find_map(|(name, place)| {
            let rest = within.strip_prefix(place).ok()?;
            Some(Path::new(name).iter().chain(rest).collect())
        })
    }

    /// Returns whether a path without links leads to one of the programs' directories, or into one.
    pub(super) fn is_writable(&self, path: &Path) -> bool {
        self.writable
            .iter()
            .any(|directory| path.starts_with(directory))
    }

    /// Returns the same, except for the directories that the next job gets too.
    pub(super) fn is_own(&self, path: &Path) -> bool {
        self.is_writable(path)
            && (self.is_session || self.writable.iter().all(|directory| directory != path))
    }

    /// Returns the same for a file that the supervisor has found.
    pub(super) fn owns(&self, file: &Pinned) -> Result<bool> {
        Ok(self.is_own(&file.real_path()?) && self.is_on_own_mount(file)?)
    }

    /// Returns whether programs may write a directory that the supervisor has found.
    pub(super) fn may_write(&self, directory: &Pinned) -> Result<bool> {
        Ok(self.is_writable(&directory.real_path()?) && self.is_on_own_mount(directory)?)
    }

    /// With namespaces, a path that looks like the programs' can be that of a toolchain below `/tmp`, or
    /// of a file of the host to which a link in `/proc` leads.
    fn is_on_own_mount(&self, file: &Pinned) -> Result<bool> {
        Ok(!self.has_namespaces || namespaces::is_on_writable_mount(&file.descriptor)?)
    }

    /// Returns a named pipe in a readable directory that lies below one of the programs' own. With
    /// namespaces, Landlock would let them write to it, and a read-only mount does not prevent that.
    pub(super) fn find_exposed_pipe(&self) -> Option<PathBuf> {
        let mut waiting = self.readable.trees.clone();
        waiting.retain(|tree| OF_SESSION.iter().any(|(name, _)| tree.starts_with(name)));
        while let Some(path) = waiting.pop() {
            let Ok(found) = path.symlink_metadata() else {
                continue;
            };
            if found.file_type().is_fifo() {
                return Some(path);
            }
            if found.is_dir() {
                let entries = std::fs::read_dir(path).into_iter().flatten().flatten();
                waiting.extend(entries.map(|entry| entry.path()));
            }
        }
        None
    }

    /// Returns whether an absolute path outside of the names and of `/proc` leads to something that
    /// programs cannot read. It must seem to be missing, because tools such as Git give up otherwise.
    pub(super) fn is_hidden(&self, path: &Path, follows_link: bool) -> bool {
        if path.starts_with("/dev") {
            return !DEVICES
                .iter()
                .chain(&STREAMS)
                .map(Path::new)
                .any(|device| path.starts_with(device) || device.starts_with(path));
        }

        let flags = if follows_link {
            OFlags::empty()
        } else {
            OFlags::NOFOLLOW
        };
        match Pinned::find(path, flags).and_then(|file| file.real_path()) {
            Ok(real) => {
                let leads_to_name = self
                    .names
                    .iter()
                    .any(|(name, _)| Path::new(name).starts_with(&real));
                let is_shown = self.readable.shows(&real)
                    || is_on_the_way(&real, std::slice::from_ref(&self.directory))
                    // A link can lead to the streams of whoever follows it.
                    || real.is_relative() || real.starts_with("/dev");
                !is_shown && !leads_to_name
            }
            Err(errno) => errno == Errno::ACCESS,
        }
    }
}

/// Returns the target that a restored link of a session needs without namespaces, if that is another
/// one. The kernel follows a link without the supervisor, so it must not begin with one of the names.
pub(crate) fn relative_target(link: &Path, target: &Path) -> Option<PathBuf> {
    let (place, rest) = OF_SESSION
        .iter()
        .find_map(|(name, place)| Some((place, target.strip_prefix(name).ok()?)))?;
    let within = Path::new(place).strip_prefix("box").ok()?;
    let up = link.parent()?.iter().skip(1).map(|_| "..".as_ref());
    Some(up.chain(within).chain(rest).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_lead_into_the_sandbox_and_hide_no_toolchain() {
        let directory = tempfile::tempdir().unwrap();
        let own = Path::new("/home/user/.pyenv/3");
        let layout = Layout::create(directory.path(), own, true, Isolation::Landlock, &[]).unwrap();
        for (path, place) in [
            ("/tmp", Some("box/tmp")),
            ("//tmp/a/", Some("box/tmp/a/")),
            ("/box/a", Some("box/home/user/a")),
            ("/home/user/.ssh", Some("box/home/user/.ssh")),
            ("/var/tmp/a", Some("box/var/tmp/a")),
            ("/var/lib", None),
            ("/tmpfile", None),
            ("/home/user/.pyenv", None),
            ("/home/user/.pyenv/3/bin", None),
        ] {
            let located = layout.locate(Path::new(path)).map(PathBuf::into_os_string);
            assert_eq!(
                located,
                place.map(|place| directory.path().join(place).into()),
                "{path}"
            );
        }
        let home = layout
            .name_of(&directory.path().join("box/home/user"))
            .unwrap();
        assert_eq!(home.as_os_str(), HOME);
    }
}
