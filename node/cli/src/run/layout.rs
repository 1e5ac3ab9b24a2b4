//! The folder of a hand-in in which its program runs.
//!
//! `geometry/area.py` can be a module of a package, or a file that a student has packed with its
//! folder. Only the tests can tell. So a hand-in for unit tests has several possible roots, and the
//! next one is tried while it earns no more than an empty submission.

use std::path::{Component, Path, PathBuf};

use super::job::{FileContent, ProgramFiles};

/// Maximum number of roots that are tried.
const MAX_ROOTS: usize = 5;

/// Files of a hand-in, with the folders in which it can be meant to run.
pub struct Project {
    /// Files by their paths in the hand-in, the one that is run first.
    pub files: Vec<(PathBuf, Vec<u8>)>,
    /// The likeliest root.
    pub root: PathBuf,
    /// Other possible roots, the outermost first.
    pub other_roots: Vec<PathBuf>,
}

impl Project {
    /// Finds the roots among the folders that have all `sources` and headers.
    pub fn new(files: Vec<(PathBuf, Vec<u8>)>, sources: &[PathBuf], has_unit_tests: bool) -> Self {
        let paths = files.iter().map(|(path, _)| path);
        let headers = paths.filter(|path| {
            path.extension()
                .is_some_and(|end| end == "h" || end == "hpp")
        });
        let code = Vec::from_iter(sources.iter().chain(headers));

        // The innermost folder comes first.
        let folders = sources
            .iter()
            .take(1)
            .flat_map(|path| path.ancestors().skip(1));
        let mut folders = Vec::from_iter(folders.map(Path::to_owned));
        folders.retain(|folder| code.iter().all(|path| path.starts_with(folder)));

        let is_part_of_project = |folder: &Path| {
            sources.contains(&folder.join("__init__.py")) || has_unit_tests && is_in_sources(folder)
        };
        let root = folders.iter().find(|folder| !is_part_of_project(folder));
        let root = root.cloned().unwrap_or_default();

        let mut other_roots = Vec::new();
        if has_unit_tests {
            for (index, folder) in folders.into_iter().enumerate().rev() {
                let is_package = index > 0 && folder.parent().is_some_and(is_in_sources);
                if folder != root && !is_package {
                    other_roots.push(folder);
                }
            }
            other_roots.drain(..other_roots.len().saturating_sub(MAX_ROOTS - 1));
        }
        Self {
            files,
            root,
            other_roots,
        }
    }

    /// Returns the files with their paths from `root`. Those outside it move into it.
    pub fn files_from(&self, root: &Path, notes: &mut Vec<String>) -> ProgramFiles {
        let mut files = Vec::from_iter(&self.files);
        files.sort_by_key(|(path, _)| !path.starts_with(root));

        let mut placed = ProgramFiles::new();
        for (path, content) in files {
            let name = root
                .ancestors()
                .find_map(|folder| path.strip_prefix(folder).ok())
                .unwrap_or(path);
            if placed.iter().any(|(other, _)| other == name) {
                notes.push(format!(
                    "{} is left out: a file beside the program has its name",
                    path.display()
                ));
            } else {
                placed.push((name.to_owned(), FileContent::Read(content.clone())));
            }
        }
        placed
    }
}

/// Returns whether a folder is a project's folder of sources, or is within one.
fn is_in_sources(folder: &Path) -> bool {
    folder.iter().any(|name| name == "src" || name == "lib")
}

/// Returns the path that a file of the command line has as a hand-in. A file outside the current
/// folder keeps only a folder of sources.
pub fn path_of_argument(path: &Path) -> String {
    let mut parts = Vec::from_iter(path.components().filter(|part| *part != Component::CurDir));
    if !parts
        .iter()
        .all(|part| matches!(part, Component::Normal(_)))
    {
        let kept = match parts[..] {
            [.., folder, _] if is_in_sources(folder.as_ref()) => 2,
            _ => 1,
        };
        parts.drain(..parts.len() - kept);
    }
    Vec::from_iter(parts.iter().map(|part| part.as_os_str().to_string_lossy())).join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn roots_do_not_depend_on_other_files() {
        for (source, root, others) in [
            ("a.py", "", &[][..]),
            ("src/a.py", "", &["src"]),
            ("shapes/a.py", "shapes", &[""]),
            ("shapes/__init__.py", "", &["shapes"]),
            ("week/lib/a.rb", "week", &["", "week/lib"]),
            ("src/main/java/A.java", "", &["src", "src/main/java"]),
        ] {
            for names in [&[source][..], &[source, "README.md"]] {
                let files = names.iter().map(|name| (PathBuf::from(name), Vec::new()));
                let project = Project::new(files.collect(), &[source.into()], true);
                assert_eq!(project.root, Path::new(root), "{names:?}");
                assert_eq!(
                    project.other_roots,
                    Vec::from_iter(others.iter().map(PathBuf::from))
                );
            }
        }
    }

    #[test]
    fn arguments_keep_their_folders() {
        for (argument, path) in [
            ("./shapes/a.py", "shapes/a.py"),
            ("../ada/a.py", "a.py"),
            ("/home/ada/src/a.py", "src/a.py"),
        ] {
            assert_eq!(path_of_argument(Path::new(argument)), path);
        }
    }
}
