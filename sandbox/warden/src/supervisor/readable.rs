//! The parts of the host that programs can read, and the symbolic links that lead to them.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::path::{Path, PathBuf};

/// Facts about the processors and the memory, by which runtimes size themselves.
const HARDWARE: [&str; 3] = [
    "/sys/devices/system/cpu",
    "/sys/devices/system/node",
    "/sys/kernel/mm/transparent_hugepage",
];

/// Number of links that Linux follows in one path.
const MAX_LINKS: usize = 40;

#[derive(Debug)]
pub(super) struct Readable {
    /// Files and directories, by their paths without links. None lies below another.
    pub(super) trees: Vec<PathBuf>,
    /// Links outside of those, with their targets.
    pub(super) links: BTreeMap<PathBuf, PathBuf>,
}

impl Readable {
    /// Resolves the granted paths. Links count if they lie on the way to one of these or in a directory of
    /// `search_path`, and lead to something readable. The `foreign` directories are not searched for links.
    pub(super) fn find(granted: &[PathBuf], search_path: &[PathBuf], foreign: &[&str]) -> Self {
        let mut trees = Vec::from_iter(granted.iter().filter_map(|path| path.canonicalize().ok()));
        trees.sort();
        trees.dedup_by(|later, earlier| later.starts_with(earlier));
        let mut readable = Self {
            trees,
            links: BTreeMap::new(),
        };

        let above = readable.trees.iter().flat_map(|tree| tree.ancestors());
        let mut directories = BTreeSet::from_iter(above.map(Path::to_owned));
        directories.extend(search_path.iter().filter_map(|bin| bin.canonicalize().ok()));
        directories.retain(|directory| !readable.includes(directory));
        directories.retain(|directory| !foreign.iter().any(|other| directory == Path::new(other)));
        let entries = directories
            .iter()
            .flat_map(std::fs::read_dir)
            .flatten()
            .flatten();
        let links = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_symlink()));

        let mut paths = Vec::from_iter(links.map(|link| link.path()));
        paths.retain(|link| {
            link.canonicalize()
                .is_ok_and(|real| is_on_the_way(&real, &readable.trees))
        });
        for path in paths.iter().chain(granted).chain(search_path) {
            readable.note_links(path);
        }

        let hardware = HARDWARE.map(PathBuf::from).into_iter();
        readable.trees.extend(hardware.filter(|path| path.exists()));
        readable
    }

    /// Returns whether a path without links is one of the trees, lies in one, or leads to one.
    pub(super) fn shows(&self, path: &Path) -> bool {
        is_on_the_way(path, &self.trees) || self.links.keys().any(|link| link.starts_with(path))
    }

    fn includes(&self, path: &Path) -> bool {
        self.trees.iter().any(|tree| path.starts_with(tree))
    }

    /// Resolves an absolute path as the kernel does, and notes the links that it passes.
    fn note_links(&mut self, path: &Path) {
        let mut waiting: Vec<OsString> = path.iter().rev().map(Into::into).collect();
        let mut real = PathBuf::new();
        let mut followed = 0;
        while let Some(part) = waiting.pop() {
            if part == ".." {
                real.pop();
                continue;
            }
            real.push(part);
            let Ok(target) = real.read_link() else {
                continue;
            };

            followed += 1;
            if followed > MAX_LINKS {
                return;
            }
            waiting.extend(target.iter().rev().map(Into::into));
            if !self.includes(&real) {
                self.links.insert(real.components().collect(), target);
            }
            real.pop();
        }
    }
}

/// Returns whether a path leads to one of the others, or below it.
pub(super) fn is_on_the_way(path: &Path, others: &[PathBuf]) -> bool {
    others
        .iter()
        .any(|other| path.starts_with(other) || other.starts_with(path))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn only_links_to_readable_paths_are_shown() {
        let directory = tempfile::tempdir().unwrap();
        let top = directory.path().canonicalize().unwrap();
        for name in ["tools/v2", "bin", "between", "private"] {
            std::fs::create_dir_all(top.join(name)).unwrap();
        }
        std::fs::write(top.join("tools/v2/tool"), "").unwrap();
        for (link, target) in [
            ("tools/current", "v2"),
            ("between/tool", "../tools/current/tool"),
            ("bin/tool", "../between/tool"),
            ("bin/other", "../private"),
        ] {
            symlink(target, top.join(link)).unwrap();
        }

        let readable = Readable::find(&[top.join("tools/v2")], &[top.join("bin")], &[]);
        for name in [
            "bin",
            "bin/tool",
            "between/tool",
            "tools/current",
            "tools/v2/tool",
        ] {
            assert!(readable.shows(&top.join(name)), "{name}");
        }
        for name in ["bin/other", "private"] {
            assert!(!readable.shows(&top.join(name)), "{name}");
        }
    }
}
