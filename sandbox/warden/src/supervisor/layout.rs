//! Folders of a native sandbox, and the names under which its programs know them.
//!
//! Programs and libraries have `/tmp` and `/dev/shm` built in, and a session must find its home
//! folder under the same name after a restore.

use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use quorun_warden::protocol::machine::{HOME, STATE, USER};
use quorun_warden::protocol::native::SHARED_MEMORY;

use crate::environment::USER_NAME;

/// Names of a job's folders, and their places in the sandbox. The first name of each is the one shown.
const OF_JOB: &[(&str, &str)] = &[
    ("/box", "box"),
    (HOME, "box"),
    ("/tmp", "tmp"),
    ("/dev/shm", SHARED_MEMORY),
];

/// The same for a session, whose disk is `box`.
const OF_SESSION: &[(&str, &str)] = &[
    (HOME, "box/home/user"),
    ("/box", "box/home/user"),
    ("/tmp", "box/tmp"),
    ("/workspace", "box/workspace"),
    (STATE, "box/.session"),
    ("/dev/shm", SHARED_MEMORY),
];

/// Folder in which Node looks for packages last, wherever a program is.
const NODE_MODULES: &str = "/node_modules";

#[derive(Debug)]
pub(super) struct Layout {
    pub(super) folder: PathBuf,
    pub(super) is_session: bool,
    pub(super) readable: Vec<PathBuf>,
    pub(super) writable: Vec<PathBuf>,
    names: &'static [(&'static str, &'static str)],
    /// Paths that programs need, and that one of the names would hide.
    covered: Vec<PathBuf>,
    /// Folders of the machine's global Node packages.
    node_packages: Vec<PathBuf>,
}

impl Layout {
    /// Creates the folders. The path of `folder` must contain no link.
    pub(super) fn create(
        folder: &Path,
        is_session: bool,
        mut readable: Vec<PathBuf>,
    ) -> io::Result<Self> {
        let names = if is_session { OF_SESSION } else { OF_JOB };
        let mut writable = Vec::new();
        for (_, place) in names {
            std::fs::create_dir_all(folder.join(place))?;
            writable.push(folder.join(place));
        }
        writable.dedup();

        readable.push(write_names(folder, is_session)?);
        // Programs compute relative paths from the names, such as `../usr` from `/box`.
        let root = folder.join(if is_session { "box" } else { "" });
        for name in ["bin", "lib", "opt", "usr"] {
            std::os::unix::fs::symlink(Path::new("/").join(name), root.join(name))?;
        }

        let mut covered = readable.clone();
        covered.push(folder.to_owned());
        covered.retain(|path| names.iter().any(|(name, _)| path.starts_with(name)));
        Ok(Self {
            folder: folder.to_owned(),
            is_session,
            readable,
            writable,
            names,
            covered,
            node_packages: Vec::from_iter(std::env::split_paths(
                &std::env::var_os("NODE_PATH").unwrap_or_default(),
            )),
        })
    }

    /// Returns where an absolute path of a program is, if it begins with one of the names.
    pub(super) fn locate(&self, path: &Path) -> Option<PathBuf> {
        if let Some(name @ ("/etc/passwd" | "/etc/group" | "/etc/hosts")) = path.to_str() {
            return Some(self.folder.join(&name[1..]));
        }
        if let Ok(rest) = path.strip_prefix(NODE_MODULES) {
            return self.locate_node_package(rest);
        }
        let (place, rest) = self
            .names
            .iter()
            .find_map(|(name, place)| Some((place, path.strip_prefix(name).ok()?)))?;
        let place = self.folder.join(place);
        if rest.as_os_str().is_empty() {
            return Some(place);
        }
        if is_on_the_way(path, &self.covered) {
            return None;
        }

        // These endings ask for a folder, and `strip_prefix` drops them.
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
        let mut folders = self.node_packages.iter();
        let folder =
            folders.find(|folder| folder.is_absolute() && folder.join(&package).exists())?;
        Some(folder.iter().chain(path).collect())
    }

    /// Returns whether a relative path can lead into a named folder from above, as `mkdir -p` does.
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
        let within = path.strip_prefix(&self.folder).ok()?;
        self.names.iter().find_map(|(name, place)| {
            let rest = within.strip_prefix(place).ok()?;
            Some(Path::new(name).iter().chain(rest).collect())
        })
    }

    /// Returns whether a path without links leads to one of the programs' folders, or into one.
    pub(super) fn is_writable(&self, path: &Path) -> bool {
        self.writable.iter().any(|folder| path.starts_with(folder))
    }

    /// Returns the same, except for the folders that the next job gets too.
    pub(super) fn is_own(&self, path: &Path) -> bool {
        self.is_writable(path)
            && (self.is_session || self.writable.iter().all(|folder| folder != path))
    }

    /// Returns whether a path is a setting of the machine that programs cannot read. It must seem to be
    /// missing, because tools such as Git give up otherwise.
    pub(super) fn is_hidden(&self, path: &Path) -> bool {
        path.starts_with("/etc")
            && !is_on_the_way(path, &self.readable)
            && self.locate(path).is_none()
    }
}

/// Gives the node's user and `localhost` the records that they have in a container. The machine's own
/// can be on a server, which programs cannot ask. Returns the folder of these files.
fn write_names(folder: &Path, is_session: bool) -> io::Result<PathBuf> {
    let (name, home) = if is_session {
        (USER, HOME)
    } else {
        (USER_NAME, "/box")
    };
    let uid = rustix::process::getuid().as_raw();
    let gid = rustix::process::getgid().as_raw();

    let settings = folder.join("etc");
    std::fs::create_dir(&settings)?;
    let users = format!("{name}:x:{uid}:{gid}::{home}:/bin/bash\nroot:x:0:0::/root:/bin/bash\n");
    std::fs::write(settings.join("passwd"), users)?;
    std::fs::write(
        settings.join("group"),
        format!("{name}:x:{gid}:\nroot:x:0:\n"),
    )?;
    std::fs::write(
        settings.join("hosts"),
        "127.0.0.1 localhost\n::1 localhost\n",
    )?;
    Ok(settings)
}

/// Returns whether a path leads to one of the others, or below it.
fn is_on_the_way(path: &Path, others: &[PathBuf]) -> bool {
    others
        .iter()
        .any(|other| path.starts_with(other) || other.starts_with(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_lead_into_the_sandbox_and_hide_no_toolchain() {
        let folder = tempfile::tempdir().unwrap();
        let layout =
            Layout::create(folder.path(), true, vec!["/home/user/.pyenv/3".into()]).unwrap();
        for (path, place) in [
            ("/tmp", Some("box/tmp")),
            ("//tmp/a/", Some("box/tmp/a/")),
            ("/box/a", Some("box/home/user/a")),
            ("/home/user/.ssh", Some("box/home/user/.ssh")),
            ("/tmpfile", None),
            ("/home/user/.pyenv", None),
            ("/home/user/.pyenv/3/bin", None),
        ] {
            let located = layout.locate(Path::new(path)).map(PathBuf::into_os_string);
            assert_eq!(
                located,
                place.map(|place| folder.path().join(place).into()),
                "{path}"
            );
        }
        let home = layout
            .name_of(&folder.path().join("box/home/user"))
            .unwrap();
        assert_eq!(home.as_os_str(), HOME);
    }
}
