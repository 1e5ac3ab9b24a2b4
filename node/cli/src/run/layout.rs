//! The directory of a hand-in in which its program runs.
//!
//! `geometry/area.py` can be a module of a package, or a file that a student has packed with its
//! directory. The paths of the solution or `submitted_files` tell which. With neither, only the tests
//! can tell, so the next root is tried while a hand-in earns no more than an empty submission.

use std::cmp::Reverse;
use std::path::{Component, Path, PathBuf};

use serde_json::Value;

use super::doubt::{Doubt, backup_marks};
use super::job::{FileContent, ProgramFiles};

/// Maximum number of roots that are tried.
const MAX_ROOTS: usize = 5;

/// Files of a hand-in, with the directories in which it can be meant to run.
pub struct Project {
    /// Files by their paths in the hand-in, the one that is run first.
    pub files: Vec<(PathBuf, Vec<u8>)>,
    /// The likeliest root.
    pub root: PathBuf,
    /// Other possible roots, the outermost first.
    pub other_roots: Vec<PathBuf>,
    /// Reasons why a score may not be that of the work.
    pub doubts: Vec<Doubt>,
    /// Paths of its sources, in the language in which it is judged.
    pub sources: Vec<PathBuf>,
}

pub fn is_header(path: &Path) -> bool {
    path.extension()
        .is_some_and(|end| end == "h" || end == "hpp")
}

impl Project {
    /// Finds the roots among the directories that have all `sources` and headers.
    pub fn new(files: Vec<(PathBuf, Vec<u8>)>, sources: &[PathBuf], has_unit_tests: bool) -> Self {
        let paths = files.iter().map(|(path, _)| path);
        let headers = paths.filter(|path| is_header(path));
        let code = Vec::from_iter(sources.iter().chain(headers));

        // The innermost directory comes first.
        let directories = sources
            .iter()
            .take(1)
            .flat_map(|path| path.ancestors().skip(1));
        let mut directories = Vec::from_iter(directories.map(Path::to_owned));
        directories.retain(|directory| code.iter().all(|path| path.starts_with(directory)));

        let is_part_of_project = |directory: &Path| {
            sources.contains(&directory.join("__init__.py"))
                || has_unit_tests && is_in_sources(directory)
        };
        let root = directories
            .iter()
            .find(|directory| !is_part_of_project(directory));
        let root = root.cloned().unwrap_or_default();

        let mut other_roots = Vec::new();
        if has_unit_tests {
            for (index, directory) in directories.into_iter().enumerate().rev() {
                let is_package = index > 0 && directory.parent().is_some_and(is_in_sources);
                if directory != root && !is_package {
                    other_roots.push(directory);
                }
            }
            other_roots.drain(..other_roots.len().saturating_sub(MAX_ROOTS - 1));
        }
        Self {
            files,
            root,
            other_roots,
            doubts: Vec::new(),
            sources: sources.to_vec(),
        }
    }

    /// Returns the root and the new directory with which most sources get paths of `layout`.
    pub fn fit(&self, layout: &[String]) -> (PathBuf, PathBuf) {
        let extension = self.files.first().and_then(|(path, _)| path.extension());
        let sources = || {
            let paths = self.files.iter().map(|(path, _)| path.as_path());
            paths.filter(move |path| path.extension() == extension)
        };

        let mut places = vec![(self.root.as_path(), Path::new(""))];
        for path in sources() {
            for wanted in layout.iter().map(Path::new) {
                let parts = path.iter().rev().zip(wanted.iter().rev());
                let common = parts.take_while(|(a, b)| a == b).count();
                let place = path.ancestors().zip(wanted.ancestors()).nth(common);
                if let Some(place) = place
                    && common > 0
                    && !places.contains(&place)
                {
                    places.push(place);
                }
            }
        }

        // In Go, for one, the names of files are free. Then only their directories can be matched.
        let wanted = layout
            .iter()
            .map(Path::new)
            .filter(|path| path.extension() == extension);
        let has_known_name = sources().any(|path| {
            wanted
                .clone()
                .any(|other| other.file_name() == path.file_name())
        });
        if !has_known_name
            && let (Some(root), Some(directory)) =
                (only_directory(sources()), only_directory(wanted))
        {
            return (root.to_owned(), directory.to_owned());
        }

        // Of equally good places, the outer one is more likely the work than a copy of it.
        let best = places.into_iter().min_by_key(|(root, directory)| {
            let inside = sources().filter_map(|path| path.strip_prefix(root).ok());
            let fitting = inside.filter(|path| {
                let placed = directory.join(path);
                layout.iter().any(|wanted| placed == Path::new(wanted))
            });
            (
                Reverse(fitting.count()),
                backup_marks(&root.to_string_lossy()),
                directory.iter().count(),
                root.iter().count(),
            )
        });
        best.map(|(root, directory)| (root.to_owned(), directory.to_owned()))
            .unwrap_or_default()
    }

    /// Returns the files with their paths from `root`. Those outside it move into it.
    pub fn files_from(&self, root: &Path, notes: &mut Vec<String>) -> ProgramFiles {
        let mut files = Vec::from_iter(&self.files);
        files.sort_by_key(|(path, _)| !path.starts_with(root));

        let mut placed = ProgramFiles::new();
        for (path, content) in files {
            let name = root
                .ancestors()
                .find_map(|directory| path.strip_prefix(directory).ok())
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

/// Returns the directory of these files, if they all have the same.
fn only_directory<'a>(mut paths: impl Iterator<Item = &'a Path>) -> Option<&'a Path> {
    let directory = paths.next()?.parent()?;
    paths
        .all(|path| path.parent() == Some(directory))
        .then_some(directory)
}

/// Returns the paths in a list of JSON, which can be absent.
pub fn paths(list: &Value) -> Vec<String> {
    let paths = list
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str);
    paths
        .map(|path| path.trim_start_matches("./").to_owned())
        .collect()
}

/// Returns whether a directory is a project's directory of sources, or is within one.
fn is_in_sources(directory: &Path) -> bool {
    directory.iter().any(|name| name == "src" || name == "lib")
}

/// Returns the path that a file of the command line has as a hand-in. A file outside the current
/// directory keeps only a directory of sources.
pub fn path_of_argument(path: &Path) -> String {
    let mut parts = Vec::from_iter(path.components().filter(|part| *part != Component::CurDir));
    if !parts
        .iter()
        .all(|part| matches!(part, Component::Normal(_)))
    {
        let kept = match parts[..] {
            [.., directory, _] if is_in_sources(directory.as_ref()) => 2,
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
    fn layout_places_the_handin() {
        for (names, wanted, root, directory) in [
            (&["week/shapes/a.py"][..], "shapes/a.py", "week", ""),
            (&["src/a.py"], "a.py", "src", ""),
            (&["week/a.py"], "shapes/a.py", "week", "shapes"),
            (&["week/old/a.py", "week/a.py"], "a.py", "week", ""),
            (&["backup/a.py", "week/a.py"], "a.py", "week", ""),
            (&["shapes/b.go"], "shapes/a.go", "shapes", "shapes"),
        ] {
            let sources = Vec::from_iter(names.iter().map(PathBuf::from));
            let files = sources.iter().map(|path| (path.clone(), Vec::new()));
            let project = Project::new(files.collect(), &sources, true);
            assert_eq!(
                project.fit(&[wanted.to_owned()]),
                (root.into(), directory.into()),
                "{names:?}"
            );
        }
    }

    #[test]
    fn arguments_keep_their_directories() {
        for (argument, path) in [
            ("./shapes/a.py", "shapes/a.py"),
            ("../ada/a.py", "a.py"),
            ("/home/ada/src/a.py", "src/a.py"),
        ] {
            assert_eq!(path_of_argument(Path::new(argument)), path);
        }
    }
}
