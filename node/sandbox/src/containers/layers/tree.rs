//! The paths of a layer for jobs: all changes that an environment has made to its image.
//!
//! The engine unpacks them as root, and they come from a client. A tree has the following invariants:
//!
//! - The parent of each entry is an entry too, and a directory. So no path leads through a link.
//! - There are only directories, files and links. All belong to root, and have neither set-ID bits nor
//!   extended attributes.
//! - Nothing is [reserved](is_reserved), and `/etc` is a directory.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::sync::Arc;

use quorun_warden::checkpoint::{
    DIRECTORY, Extent, Inode, LINK, REGULAR, Record, State, TYPE, split,
};

use super::archive::{HARD_LINK, Plan};
use crate::containers::handle::Listing;
use crate::image_store::END_OF_TAR;

/// Mount points of a sandbox, and files that the engine reads or writes before it gives up its rights.
/// By `nsswitch.conf`, the image gives the users of jobs a name.
const RESERVED: [&str; 17] = [
    "/.dockerenv",
    "/.quorun",
    "/.quorun-node",
    "/.session",
    "/box",
    "/dev",
    "/proc",
    "/run",
    "/sys",
    "/tmp",
    "/etc/group",
    "/etc/hostname",
    "/etc/hosts",
    "/etc/mtab",
    "/etc/nsswitch.conf",
    "/etc/passwd",
    "/etc/resolv.conf",
];
/// Beginning of a name that tells the engine to remove another one.
const WHITEOUT: &[u8] = b".wh.";
/// Maximum length of a path, in bytes. The engine puts its own directory in front of it.
const MAX_PATH: usize = 3500;
/// Directory in which Node looks for packages last.
const NODE_MODULES: &str = "/node_modules";

/// What a path is in an image.
#[derive(PartialEq, Eq)]
enum Listed {
    Directory,
    Other,
    Absent,
}

pub(super) struct Tree {
    image: Arc<Listing>,
    entries: BTreeMap<Vec<u8>, Inode>,
}

impl Tree {
    /// Reads the records of a checkpoint. It takes long enough to need a thread of its own.
    pub(super) fn new(mut records: &[u8], image: Arc<Listing>) -> io::Result<Self> {
        let mut states = BTreeMap::new();
        while !records.is_empty() {
            let Record { path, state, .. } = Record::take(&mut records)?;
            states.insert(path, state);
        }

        let mut tree = Self {
            image,
            entries: BTreeMap::new(),
        };
        for (path, state) in states {
            if is_reserved(&path) {
                continue;
            }
            if path.len() > MAX_PATH && matches!(state, State::Present(_)) {
                let path = String::from_utf8_lossy(&path);
                return Err(io::Error::other(format!(
                    "the path {path:.60}… has more than {MAX_PATH} bytes"
                )));
            }
            match state {
                State::Present(inode)
                    if matches!(inode.mode & TYPE, DIRECTORY | LINK | REGULAR) =>
                {
                    tree.add(path, plain(inode)?);
                }
                // A named pipe would connect the jobs of a sandbox.
                State::Present(_) | State::Removed { .. } => tree.remove(&path),
                State::Reverted => {}
            }
        }
        Ok(tree)
    }

    pub(super) fn get(&self, path: &str) -> Option<&Inode> {
        self.entries.get(path.as_bytes())
    }

    /// Returns the names of the entries in all directories that are called `bin`.
    pub(super) fn programs(&self) -> impl Iterator<Item = &str> {
        let paths = self.entries.keys().map(|path| split(path));
        let programs = paths.filter(|(directory, _)| directory.ends_with(b"/bin"));
        programs.filter_map(|(_, name)| str::from_utf8(name).ok())
    }

    /// Lets programs in any directory import the npm packages of a project. Only its `direct` dependencies
    /// replace packages of the image, whose test frameworks need their own versions of the others.
    pub(super) fn link_packages(&mut self, project: &str, direct: &BTreeSet<String>) {
        let installed = format!("{project}{NODE_MODULES}/");
        let paths = self
            .entries
            .keys()
            .filter_map(|path| str::from_utf8(path).ok());
        let names = paths.filter_map(|path| path.strip_prefix(&installed));
        let packages = Vec::from_iter(names.filter(|name| is_package(name)).map(str::to_owned));

        for name in packages {
            let path = format!("{NODE_MODULES}/{name}").into_bytes();
            let is_wanted = direct.contains(&name) || self.in_image(&path) == Listed::Absent;
            if is_wanted && !self.entries.contains_key(&path) && !is_reserved(&path) {
                let link = Inode {
                    mode: LINK | 0o777,
                    target: format!("{installed}{name}").into_bytes().into(),
                    ..Inode::default()
                };
                self.entries.remove(&whiteout(&path));
                self.add(path, link);
            }
        }
    }

    /// Returns the archive's plan, in which the names of one file share its content.
    pub(super) fn into_plan(mut self) -> io::Result<Plan> {
        let mut first_names = HashMap::new();
        for (path, inode) in &mut self.entries {
            if inode.links == 0 || inode.mode & TYPE != REGULAR {
                continue;
            }
            let first = *first_names.entry(inode.links).or_insert(path);
            if first != path {
                inode.mode |= HARD_LINK;
                inode.target = first[1..].into();
                inode.extents = Box::default();
            }
        }
        Plan::of_entries(self.entries, END_OF_TAR.to_vec())
    }

    fn remove(&mut self, path: &[u8]) {
        if self.in_image(path) != Listed::Absent {
            let empty = Inode {
                mode: REGULAR,
                ..Inode::default()
            };
            self.add(whiteout(path), empty);
        }
    }

    /// Adds an entry with its directories, unless something else is in the place of one.
    fn add(&mut self, path: Vec<u8>, inode: Inode) {
        let mut missing = Vec::new();
        let mut directory = split(&path).0;
        while !directory.is_empty() {
            match self.entries.get(directory) {
                Some(entry) if entry.mode & TYPE == DIRECTORY => break,
                Some(_) => return,
                None if self.entries.contains_key(&whiteout(directory)) => return,
                None if self.in_image(directory) == Listed::Other => return,
                None => missing.push(directory),
            }
            directory = split(directory).0;
        }

        for directory in missing {
            let listed = self.image.get(directory);
            let inode = Inode {
                mode: DIRECTORY | listed.map_or(0o755, |listed| listed.mode & 0o777),
                ..Inode::default()
            };
            self.entries.insert(directory.to_vec(), inode);
        }
        self.entries.insert(path, inode);
    }

    fn in_image(&self, path: &[u8]) -> Listed {
        if self.image.contains_key(path) {
            return Listed::Directory;
        }
        let (directory, name) = split(path);
        let names = self
            .image
            .get(directory)
            .map_or(&[][..], |listed| &listed.names);
        if names
            .split(|byte| matches!(byte, 0 | b'/'))
            .any(|other| other == name)
        {
            Listed::Other
        } else {
            Listed::Absent
        }
    }
}

/// Returns whether a path stays as the image has it.
fn is_reserved(path: &[u8]) -> bool {
    let is_within = |reserved: &&str| {
        matches!(
            path.strip_prefix(reserved.as_bytes()),
            Some([] | [b'/', ..])
        )
    };
    matches!(path, b"" | b"/etc")
        || RESERVED.iter().any(is_within)
        || path
            .split(|byte| *byte == b'/')
            .any(|name| name.starts_with(WHITEOUT))
}

/// Returns whether a path within `node_modules` is `NAME` or `@SCOPE/NAME`.
fn is_package(path: &str) -> bool {
    !path.starts_with('.') && path.matches('/').count() == usize::from(path.starts_with('@'))
}

fn whiteout(path: &[u8]) -> Vec<u8> {
    let (directory, name) = split(path);
    [directory, b"/", WHITEOUT, name].concat()
}

/// Returns an inode without anything that gives rights.
fn plain(inode: Inode) -> io::Result<Inode> {
    // Content beyond the size would become further entries of the archive.
    let size = if inode.mode & TYPE == REGULAR {
        inode.size
    } else {
        0
    };
    let follows = |end: u64, extent: &Extent| {
        extent
            .at
            .checked_add(extent.place.length.into())
            .filter(|_| extent.at >= end)
    };
    if inode
        .extents
        .iter()
        .try_fold(0, follows)
        .is_none_or(|end| end > size)
    {
        return Err(io::Error::other("a record of the checkpoint is invalid"));
    }

    Ok(Inode {
        mode: inode.mode & (TYPE | 0o777),
        owner: (0, 0),
        modified: inode.modified.max((0, 0)),
        attributes: Box::default(),
        ..inode
    })
}

#[cfg(test)]
mod tests {
    use quorun_warden::checkpoint::{FIFO, Place};
    use quorun_warden::protocol::container::ImageDirectory;

    use super::*;

    fn present(mode: u32) -> State {
        State::Present(Inode {
            mode,
            ..Inode::default()
        })
    }

    fn tree(states: Vec<(&str, State)>) -> io::Result<Tree> {
        let image = [
            ("", "bin\0etc/node_modules/usr/"),
            ("/etc", "passwd\0"),
            ("/node_modules", "glob/lodash/"),
            ("/usr", "changed\0gone/"),
            ("/usr/gone", ""),
        ];
        let image = image.map(|(path, names)| {
            let directory = ImageDirectory {
                path: Vec::new(),
                names: names.into(),
                mode: DIRECTORY | 0o711,
                owner: (0, 0),
                modified: (1, 0),
            };
            (path.into(), directory)
        });
        let mut records = Vec::new();
        for (path, state) in states {
            records.extend(
                Record {
                    path: path.into(),
                    since: 0,
                    state,
                }
                .encode()?,
            );
        }
        Tree::new(&records, Arc::new(image.into()))
    }

    fn listed(tree: &Tree, prefix: &str) -> Vec<String> {
        let lines = tree
            .entries
            .iter()
            .map(|(path, inode)| format!("{} {:o}", path.escape_ascii(), inode.mode));
        lines.filter(|line| line.starts_with(prefix)).collect()
    }

    #[test]
    fn tree_keeps_its_invariants() -> io::Result<()> {
        let tree = tree(vec![
            ("", present(DIRECTORY)),
            ("/.quorun/warden", present(REGULAR)),
            ("/bin/through", present(REGULAR)),
            ("/box", present(LINK)),
            ("/boxes/new", present(REGULAR)),
            ("/etc", present(LINK)),
            (
                "/etc/passwd",
                State::Removed {
                    is_directory: false,
                },
            ),
            ("/usr/.wh..wh..opq/below", present(REGULAR)),
            ("/usr/changed", present(REGULAR | 0o6755)),
            ("/usr/device", present(0o060_666)),
            ("/usr/gone", State::Removed { is_directory: true }),
            ("/usr/gone/below", present(REGULAR)),
            ("/usr/link", present(LINK)),
            ("/usr/link/a/through", present(REGULAR)),
            ("/usr/pipe", present(FIFO)),
        ])?;
        let expected = [
            "/boxes 40755",
            "/boxes/new 100000",
            "/usr 40711",
            "/usr/.wh.gone 100000",
            "/usr/changed 100755",
            "/usr/link 120000",
        ];
        assert_eq!(listed(&tree, ""), expected);
        Ok(())
    }

    #[test]
    fn only_direct_dependencies_replace_packages() -> io::Result<()> {
        let paths = [".bin/a", "@scope/a/b", "glob/a", "lodash/a"]
            .map(|name| format!("/app/node_modules/{name}"));
        let mut tree = tree(
            paths
                .iter()
                .map(|path| (&**path, present(REGULAR)))
                .collect(),
        )?;
        tree.link_packages("/app", &["lodash".to_owned()].into());
        let expected = [
            "/node_modules/@scope 40755",
            "/node_modules/@scope/a 120777",
            "/node_modules/lodash 120777",
        ];
        assert_eq!(listed(&tree, "/node_modules/"), expected);
        Ok(())
    }

    #[test]
    fn long_path_is_refused() {
        let path = "/a".repeat(MAX_PATH / 2 + 1);
        assert!(tree(vec![(&path, present(REGULAR))]).is_err());
        assert!(tree(vec![(&path, State::Reverted)]).is_ok());
    }

    #[test]
    fn content_must_fit_its_file() {
        for (mode, offsets, is_valid) in [
            (REGULAR, [0, 6], true),
            (REGULAR, [0, 7], false),
            (REGULAR, [0, 3], false),
            (REGULAR, [0, u64::MAX], false),
            (LINK, [0, 4], false),
        ] {
            let place = Place {
                segment: 0,
                offset: 0,
                length: 4,
            };
            let extents = offsets
                .map(|at| Extent {
                    at,
                    hash: [0; 16],
                    place,
                })
                .into();
            let inode = Inode {
                mode,
                size: 10,
                extents,
                ..Inode::default()
            };
            assert_eq!(plain(inode).is_ok(), is_valid, "{mode:o} {offsets:?}");
        }
    }
}
