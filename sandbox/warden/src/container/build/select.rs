//! Finds the files of a copy.

use std::io;
use std::path::{Component, Path, PathBuf};

use quorun_patterns::{IgnoreRules, Pattern};
use quorun_warden::protocol::build::Selection;

use super::entries::{Sink, Walker, names};
use super::place::resolve;

/// First part of the path of an entry that is a source by itself, and of one that is in a directory.
pub(super) const SINGLE: &str = "single";
pub(super) const CONTENT: &str = "content";

/// Sends the selected entries of `root`, each below [`SINGLE`] or [`CONTENT`]. `takes` sees each single
/// file first, and returns whether it has dealt with it.
pub(super) fn select(
    root: &Path,
    selection: &Selection,
    takes: &mut dyn FnMut(&Path) -> io::Result<bool>,
    sink: &mut Sink<'_>,
) -> io::Result<()> {
    let excluded = IgnoreRules::read(&selection.excluded.join("\n")).map_err(io::Error::other)?;
    let content = Path::new(CONTENT);
    for source in &selection.sources {
        let pivot = source.split_once("/./").filter(|_| selection.keeps_parents);
        let (base, pattern) = pivot.unwrap_or(("", source));
        let base = Path::new(base);
        let parts = Vec::from_iter(pattern.split('/').filter(|part| !part.is_empty()));
        let mut found = Vec::new();
        let search = Search {
            root,
            base,
            is_deep: selection.keeps_parents,
        };
        search.find(PathBuf::new(), &parts, &mut found)?;
        if found.is_empty() && !has_wildcards(source) {
            let text = format!("{source} was not found, or .dockerignore excludes it");
            return Err(io::Error::other(text));
        }
        for path in found {
            // Hard links stay only within one source.
            let mut walker = Walker::new(sink, &excluded);
            let place = resolve(root, &base.join(&path))?;
            let name = path.file_name().unwrap_or_default();
            if selection.keeps_parents {
                for parent in Vec::from_iter(path.ancestors()).into_iter().rev() {
                    walker.one(&resolve(root, &base.join(parent))?, content.join(parent))?;
                }
                if place.is_dir() {
                    walker.content(&place, &content.join(&path), Path::new(""))?;
                }
            } else if place.is_dir() {
                walker.one(&place, content.to_owned())?;
                walker.content(&place, content, Path::new(""))?;
            } else if !(excluded.excludes(&name.to_string_lossy()) || takes(&place)?) {
                walker.one(&place, Path::new(SINGLE).join(name))?;
            }
        }
    }
    Ok(())
}

fn has_wildcards(text: &str) -> bool {
    text.contains(['*', '?', '['])
}

struct Search<'a> {
    root: &'a Path,
    base: &'a Path,
    /// True if `**` stands for any directories.
    is_deep: bool,
}

impl Search<'_> {
    /// Adds the paths that begin with `path` and go on as `parts` say.
    fn find(&self, mut path: PathBuf, parts: &[&str], found: &mut Vec<PathBuf>) -> io::Result<()> {
        let place = resolve(self.root, &self.base.join(&path))?;
        let Some((part, rest)) = parts.split_first() else {
            found.extend(place.exists().then_some(path));
            return Ok(());
        };
        if !has_wildcards(part) {
            match Path::new(part).components().next() {
                Some(Component::Normal(name)) => path.push(name),
                Some(Component::ParentDir) => drop(path.pop()),
                _ => {}
            }
            return self.find(path, rest, found);
        }
        if !place.is_dir() {
            return Ok(());
        }
        let pattern = Pattern::of_path(part)
            .ok_or_else(|| io::Error::other(format!("the pattern {part} lacks a ]")))?;
        let is_any_directories = self.is_deep && *part == "**";
        if is_any_directories {
            self.find(path.clone(), rest, found)?;
        }
        for name in names(&place)? {
            if is_any_directories && !rest.is_empty() && !place.join(&name).is_symlink() {
                self.find(path.join(name), parts, found)?;
            } else if !is_any_directories && pattern.matches(&name.to_string_lossy()) {
                self.find(path.join(name), rest, found)?;
            }
        }
        Ok(())
    }
}
