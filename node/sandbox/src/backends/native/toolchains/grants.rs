//! The set of readable paths.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::pattern;

/// Paths that programs may read, each with everything below it.
///
/// None of them is a private path or contains one. One can lie below a private path, as a toolchain
/// lies in the home directory.
pub(super) struct Grants {
    private: Vec<PathBuf>,
    granted: BTreeSet<PathBuf>,
}

impl Grants {
    pub(super) fn new(private: &[PathBuf]) -> Self {
        Self {
            private: private.iter().map(|path| resolve(path)).collect(),
            granted: BTreeSet::new(),
        }
    }

    /// Grants those of the paths that exist, except for what is private in them.
    pub(super) fn allow(&mut self, paths: impl IntoIterator<Item = PathBuf>) {
        let mut waiting = Vec::from_iter(paths);
        while let Some(path) = waiting.pop() {
            let Ok(real) = path.canonicalize() else {
                continue;
            };
            if !self.private.iter().any(|other| other.starts_with(&real)) {
                self.granted.extend([path, real]);
            } else if !self.private.contains(&real) {
                // A rule for a link would grant its target, which the directory does not contain.
                let entries = pattern::find(&path, "*").into_iter();
                waiting.extend(entries.filter(|entry| !entry.is_symlink()));
            }
        }
    }

    /// Returns whether a path exists and programs may read it.
    pub(super) fn covers(&self, path: &Path) -> bool {
        path.canonicalize().is_ok_and(|real| self.includes(&real))
    }

    /// Returns the granted paths that do not lie below another one.
    pub(super) fn into_paths(self) -> Vec<PathBuf> {
        let is_topmost = |path: &&PathBuf| !path.parent().is_some_and(|above| self.includes(above));
        self.granted.iter().filter(is_topmost).cloned().collect()
    }

    fn includes(&self, path: &Path) -> bool {
        path.ancestors().any(|above| self.granted.contains(above))
    }
}

/// Returns the absolute form of a path without symbolic links. Its end need not exist yet.
pub(super) fn resolve(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    for above in path.ancestors() {
        if let Ok(mut real) = above.canonicalize() {
            real.extend(path.components().skip(above.components().count()));
            return real;
        }
    }
    path
}
