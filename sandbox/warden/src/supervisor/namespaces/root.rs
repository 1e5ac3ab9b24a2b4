//! The file system of a sandbox with namespaces.
//!
//! A job's root is in memory. A session's root is its disk, so that a rename between its directories stays
//! within one mount. The host's readable paths are mounted at their own places. The directories on the
//! way there lie in *covers*: small file systems that become read-only in the end. Programs therefore
//! cannot change the way to a toolchain, even to one below `/tmp`.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};

use quorun_warden::protocol::container::{HOME, MAX_TERMINALS};
use quorun_warden::protocol::native::WARDEN_DIRECTORY;

use super::mounts::{self, DEVICE, READ_ONLY, WRITABLE};
use super::{USER, failed};
use crate::supervisor::broker::OF_HOST;
use crate::supervisor::layout::{DEVICES, Layout, NODE_MODULES, RECORDS, SHM};

/// Options of a cover, and of a directory in memory until the first limits give it its size.
const COVER: &str = "size=4m,mode=755";
const UNSIZED: &str = "size=16m,mode=1777";

/// Maximum number of terminals of a job. The whole host has a few thousand.
const JOB_TERMINALS: usize = 16;

/// Entries of `/proc` that are about the namespaces, besides the processes.
const OF_SANDBOX: [&str; 5] = ["self", "thread-self", "mounts", "net", "sysvipc"];

const DEVICE_LINKS: [(&str, &str); 5] = [
    ("/dev/fd", "/proc/self/fd"),
    ("/dev/stdin", "/proc/self/fd/0"),
    ("/dev/stdout", "/proc/self/fd/1"),
    ("/dev/stderr", "/proc/self/fd/2"),
    ("/dev/ptmx", "pts/ptmx"),
];

/// Builds the file system and makes it the root. For a session, the working directory becomes a view
/// of its disk without any mounts.
pub(super) fn enter(layout: &Layout) -> io::Result<()> {
    mounts::make_private()?;
    let mut root = Root {
        layout,
        top: layout.directory.join("box"),
        covers: Vec::new(),
    };
    let mut disk = None;
    if layout.is_session {
        fs::create_dir_all(&root.top)?;
        disk = Some(mounts::open_view(&root.top)?);
        root.mount_disk()?;
    } else {
        root.mount_memory()?;
    }

    root.add_devices()?;
    root.add_proc()?;
    root.add_toolchains()?;
    root.add_node_packages()?;
    root.make_way(Path::new("/etc/hosts"))?;
    layout.write_records(&root.top, USER, USER)?;
    if !layout.is_session && !root.place(Path::new(HOME)).exists() {
        root.link(Path::new(HOME), Path::new("/box"))?;
    }

    root.covers
        .iter()
        .try_for_each(|cover| mounts::seal(cover))?;
    if layout.is_session {
        // Landlock refuses to write there. With this mode, `access` says so too.
        for directory in ["", "home", "var"].map(|name| root.top.join(name)) {
            fs::set_permissions(directory, Permissions::from_mode(0o555))?;
        }
    }
    std::env::set_current_dir(&root.top)?;
    mounts::pivot()?;
    Ok(disk.map_or(Ok(()), rustix::process::fchdir)?)
}

/// A root that is being built.
struct Root<'a> {
    layout: &'a Layout,
    /// Its place on the host.
    top: PathBuf,
    covers: Vec<PathBuf>,
}

impl Root<'_> {
    /// Returns where a path of the sandbox is now.
    fn place(&self, path: &Path) -> PathBuf {
        self.top.iter().chain(path.iter().skip(1)).collect()
    }

    fn mount_disk(&self) -> io::Result<()> {
        mounts::bind(&self.top, &self.top, WRITABLE)?;
        for name in self
            .layout
            .writable
            .iter()
            .filter(|name| *name != Path::new(SHM))
        {
            fs::create_dir_all(self.place(name))?;
            for directory in name.ancestors() {
                chown(self.place(directory), Some(USER), Some(USER))?;
            }
        }
        symlink(HOME, self.top.join("box"))
    }

    /// Mounts a job's root. Its two directories share one file system, and so one size.
    fn mount_memory(&mut self) -> io::Result<()> {
        let store = self.layout.directory.join("tmp");
        fs::create_dir_all(&store)?;
        mounts::create("tmpfs", &store, UNSIZED)?;
        fs::create_dir_all(&self.top)?;
        self.cover(self.top.clone())?;

        for (name, mode) in [("box", 0o755), ("tmp", 0o1777)] {
            let directory = store.join(name);
            fs::create_dir(&directory)?;
            fs::set_permissions(&directory, Permissions::from_mode(mode))?;
            chown(&directory, Some(USER), Some(USER))?;
            fs::create_dir(self.top.join(name))?;
            mounts::bind(&directory, &self.top.join(name), WRITABLE)?;
        }
        Ok(())
    }

    fn add_devices(&mut self) -> io::Result<()> {
        for device in DEVICES
            .map(Path::new)
            .into_iter()
            .filter(|path| path.exists())
        {
            self.bind(device, device, DEVICE)?;
        }
        for (link, target) in DEVICE_LINKS {
            self.link(Path::new(link), Path::new(target))?;
        }

        let most = if self.layout.is_session {
            MAX_TERMINALS
        } else {
            JOB_TERMINALS
        };
        let options = format!("newinstance,ptmxmode=0666,mode=0620,max={most}");
        self.create("devpts", "/dev/pts", &options)?;
        self.create("tmpfs", SHM, UNSIZED)?;
        chown(self.place(Path::new(SHM)), Some(USER), Some(USER))
    }

    /// Mounts `/proc`. Of its entries about the host, only the harmless ones and the kernel's settings
    /// have their content.
    fn add_proc(&mut self) -> io::Result<()> {
        self.create("proc", "/proc", "").map_err(|error| {
            let remedy = "the kernel refuses that while mounts cover parts of /proc, as with systemd's ProtectKernelTunables";
            io::Error::other(format!("{error}; {remedy}"))
        })?;
        let null = self.top.join("dev/null");
        let empty = self.make_way(Path::new("/dev/.empty"))?;
        fs::create_dir(&empty)?;

        for entry in fs::read_dir(self.top.join("proc"))? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let is_listed = |path: &&str| path.split('/').next() == Some(&name);
            if name.parse::<u32>().is_ok() || OF_SANDBOX.iter().chain(OF_HOST).any(is_listed) {
                continue;
            }
            let mask = if entry.file_type()?.is_dir() {
                &empty
            } else {
                &null
            };
            mounts::bind(mask, &entry.path(), DEVICE)?;
        }
        Ok(())
    }

    fn add_toolchains(&mut self) -> io::Result<()> {
        let Layout {
            readable,
            own_directory,
            ..
        } = self.layout;
        self.lend(own_directory, Path::new(WARDEN_DIRECTORY))
            .map_err(failed(own_directory.display()))?;

        let is_replaced = |path: &Path| RECORDS.iter().any(|record| path == Path::new(record));
        for tree in readable.trees.iter().filter(|tree| !is_replaced(tree)) {
            self.lend(tree, tree).map_err(failed(tree.display()))?;
        }
        for (link, target) in readable.links.iter().filter(|(link, _)| !is_replaced(link)) {
            self.link(link, target).map_err(failed(link.display()))?;
        }
        Ok(())
    }

    /// Links the host's global packages into the directory where `import` and TypeScript look.
    fn add_node_packages(&mut self) -> io::Result<()> {
        let modules = Path::new(NODE_MODULES);
        if self.place(modules).symlink_metadata().is_ok() {
            return Ok(());
        }
        let list = |directory: &Path| fs::read_dir(directory).into_iter().flatten().flatten();
        for directory in &self.layout.node_packages {
            let mut packages = Vec::new();
            for entry in list(directory) {
                if entry.file_name().as_encoded_bytes().starts_with(b"@") {
                    packages.extend(list(&entry.path()).map(|scoped| scoped.path()));
                } else {
                    packages.push(entry.path());
                }
            }
            for package in packages {
                let link = modules.join(package.strip_prefix(directory).map_err(io::Error::other)?);
                if !self.place(&link).is_symlink() {
                    self.link(&link, &package)?;
                }
            }
        }
        Ok(())
    }

    /// Mounts a path of the host for reading.
    fn lend(&mut self, source: &Path, path: &Path) -> io::Result<()> {
        let found = source.metadata()?;
        let rights = if found.is_dir() { 0o005 } else { 0o004 };
        let is_root = rustix::process::geteuid().is_root();
        if is_root && found.uid() == 0 && found.mode() & rights != rights {
            return Err(io::Error::other(
                "only root can read it, and programs are not root; use chmod -R o+rX",
            ));
        }
        self.bind(source, path, READ_ONLY)
    }

    fn bind(&mut self, source: &Path, path: &Path, attributes: u64) -> io::Result<()> {
        let place = self.make_way(path)?;
        if source.is_dir() {
            fs::create_dir(&place)?;
        } else {
            File::create_new(&place)?;
        }
        mounts::bind(source, &place, attributes)
    }

    fn create(&mut self, kind: &str, path: &str, options: &str) -> io::Result<()> {
        let place = self.make_way(Path::new(path))?;
        fs::create_dir(&place)?;
        mounts::create(kind, &place, options)
    }

    fn link(&mut self, path: &Path, target: &Path) -> io::Result<()> {
        let place = self.make_way(path)?;
        if self.is_programs(path) && !self.layout.is_session {
            return Err(io::Error::other(
                "a job could replace this link for the next one",
            ));
        }
        if place.symlink_metadata().is_ok() {
            return Err(io::Error::other(
                "the sandbox needs a directory in the place of this link",
            ));
        }
        symlink(target, place)
    }

    /// Returns whether programs can write the directory that a path lies in.
    fn is_programs(&self, path: &Path) -> bool {
        let Some(own) = self
            .layout
            .writable
            .iter()
            .find(|own| path.starts_with(own))
        else {
            return false;
        };
        let own = self.place(own);
        let place = self.place(path);
        let mut covers = self.covers.iter();
        !covers.any(|cover| cover.starts_with(&own) && place.starts_with(cover))
    }

    /// Creates the directories above a path, and returns its place.
    fn make_way(&mut self, path: &Path) -> io::Result<PathBuf> {
        if path.starts_with("/box") {
            return Err(io::Error::other("/box is the directory of programs"));
        }
        let above = Vec::from_iter(path.ancestors().skip(1));
        for directory in above.into_iter().rev() {
            let place = self.place(directory);
            match place.symlink_metadata() {
                Ok(found) if found.is_dir() => continue,
                // Here, a link would still lead to the host's own directories.
                Ok(_) => {
                    return Err(io::Error::other(format!(
                        "{} is a link",
                        directory.display()
                    )));
                }
                Err(_) => fs::create_dir(&place)?,
            }

            let is_in_cover = self.covers.iter().any(|cover| place.starts_with(cover));
            if self.layout.is_session && directory.starts_with(HOME) {
                // A session needs directories such as `.local` itself. As a mount, it cannot be moved.
                chown(&place, Some(USER), Some(USER))?;
                mounts::bind(&place, &place, WRITABLE)?;
            } else if !is_in_cover || self.is_programs(directory) {
                self.cover(place)?;
            }
        }
        Ok(self.place(path))
    }

    fn cover(&mut self, place: PathBuf) -> io::Result<()> {
        mounts::create("tmpfs", &place, COVER)?;
        self.covers.push(place);
        Ok(())
    }
}
