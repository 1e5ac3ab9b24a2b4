//! Files of a hand-in that its program does not need: what tools have generated, and what exceeds
//! the limits of a job.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use quorun_problems::handins::Tree;

use super::handin_language::Task;

/// Directories that only tools write.
const GENERATED: [&str; 3] = ["CMakeFiles", "htmlcov", "lcov-report"];
/// Content of a virtual environment of Python, which can share its directory with the work.
const OF_ENVIRONMENT: [&str; 7] = [
    "bin/", "include/", "Include/", "lib/", "Lib/", "lib64", "Scripts/",
];
/// Files that a build tool reads without being told.
const BUILD_FILES: [&str; 12] = [
    "Makefile",
    "makefile",
    "GNUmakefile",
    "CMakeLists.txt",
    "Cargo.toml",
    "go.mod",
    "go.sum",
    "package.json",
    "tsconfig.json",
    "pom.xml",
    "build.gradle",
    "pyproject.toml",
];
/// Size of a hand-in above which files that nothing names are left out, in bytes. A sandbox keeps
/// its files in the program's memory.
const MAX_BYTES: usize = 16 << 20;
/// Maximum number of files that a note names.
const MAX_NAMED: usize = 10;

/// Removes build directories, virtual environments and coverage reports.
pub fn remove_generated(files: &mut Tree, notes: &mut Vec<String>) {
    let mut prefixes = BTreeSet::new();
    for path in files.keys() {
        let (directory, name) = path.split_at(path.rfind('/').map_or(0, |at| at + 1));
        let is_project = || files.contains_key(&format!("{directory}CMakeLists.txt"));
        match name {
            "CMakeCache.txt" if is_project() => drop(prefixes.insert(path.clone())),
            "CACHEDIR.TAG" | "CMakeCache.txt" if !directory.is_empty() => {
                prefixes.insert(directory.to_owned());
            }
            "pyvenv.cfg" => {
                prefixes.extend(OF_ENVIRONMENT.map(|part| format!("{directory}{part}")));
            }
            _ => {}
        }

        let mut length = 0;
        for part in directory.split_terminator('/') {
            length += part.len() + 1;
            if GENERATED.contains(&part) {
                prefixes.insert(path[..length].to_owned());
            }
        }
    }

    // An outer directory comes first, and leaves nothing of those within it.
    for prefix in prefixes {
        let count = files.len();
        files.retain(|path, _| !path.starts_with(&prefix));
        if files.len() < count {
            notes.push(format!("{prefix} is left out: a tool has generated it"));
        }
    }
}

/// How likely a program needs a file, from the most to the least.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    Code,
    Named,
    InNamedDirectory,
    StrayCode,
    Unnamed,
}

/// Leaves out the files that are least likely needed, until the others fit into a job with `most`
/// files. The task's tests can name files, as the program's own code can.
pub fn trim(
    files: &mut Vec<(PathBuf, Vec<u8>)>,
    is_code: impl Fn(&Path) -> bool,
    Task { texts, layout, .. }: &Task,
    most: usize,
    notes: &mut Vec<String>,
) {
    // A node refuses a name that looks like an option.
    let is_refused = |path: &Path| path.iter().any(|part| part.as_encoded_bytes()[0] == b'-');
    let mut bytes: usize = files.iter().map(|(_, content)| content.len()).sum();
    let mut count = files.len();
    if count <= most && bytes <= MAX_BYTES && !files.iter().any(|(path, _)| is_refused(path)) {
        return;
    }

    let is_build_file = |path: &Path| BUILD_FILES.iter().any(|name| path.ends_with(name));
    let is_code = |path: &Path| is_code(path) || is_build_file(path);
    let mut texts = texts.clone();
    for (_, content) in files.iter().filter(|(path, _)| is_code(path)) {
        texts += &quorun_text::encoding::searchable(content);
    }
    let is_named = |path: &Path| {
        let name = path.file_name().and_then(|name| name.to_str());
        name.is_some_and(|name| has_word(&texts, name))
    };

    // A hand-in can lie in further directories, so the names of the solution's files show where it is.
    let is_wanted = |path: &&PathBuf| {
        let mut names = layout.iter().map(|name| Path::new(name).file_name());
        names.any(|name| name == path.file_name())
    };
    let wanted = files.iter().map(|(path, _)| path).filter(is_wanted);
    let directories = BTreeSet::from_iter(wanted.filter_map(|path| path.parent()));
    // A helper can look like a stray source, so those stay if all code fits.
    let has_too_much_code = files.iter().filter(|(path, _)| is_code(path)).count() > most;
    let is_stray = |path: &Path| {
        let is_elsewhere = path.parent().is_some_and(|own| !directories.contains(own));
        let is_unmentioned = !is_named(path) && !is_build_file(path);
        has_too_much_code && !directories.is_empty() && is_elsewhere && is_unmentioned
    };
    let need = |path: &Path| match path {
        _ if is_code(path) && is_stray(path) => Need::StrayCode,
        _ if is_code(path) => Need::Code,
        _ if is_named(path) => Need::Named,
        _ if path.parent().is_some_and(is_named) => Need::InNamedDirectory,
        _ => Need::Unnamed,
    };
    let ranked = files
        .iter()
        .map(|(path, content)| (need(path), content.len(), path));
    let ranked = BTreeSet::from_iter(ranked);

    let mut left_out = BTreeSet::new();
    for (need, size, path) in ranked.into_iter().rev() {
        let is_surplus = match need {
            Need::Code => false,
            Need::Named | Need::InNamedDirectory | Need::StrayCode => count > most,
            Need::Unnamed => count > most || bytes > MAX_BYTES || is_refused(path),
        };
        if is_surplus {
            left_out.insert(path.clone());
            count -= 1;
            bytes -= size;
        }
    }
    if left_out.is_empty() {
        return;
    }

    files.retain(|(path, _)| !left_out.contains(path));
    let names = left_out
        .iter()
        .take(MAX_NAMED)
        .map(|path| path.to_string_lossy());
    let mut names = Vec::from_iter(names).join(", ");
    if left_out.len() > MAX_NAMED {
        names += &format!(" and {} more", left_out.len() - MAX_NAMED);
    }
    notes.push(format!("left out to fit into a job: {names}"));
}

/// Returns whether a name occurs in a text, other than within a longer word.
fn has_word(text: &str, name: &str) -> bool {
    let is_letter = |sign: char| sign.is_alphanumeric() || sign == '_';
    text.match_indices(name).any(|(at, _)| {
        !text[..at].ends_with(is_letter) && !text[at + name.len()..].starts_with(is_letter)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn build_file_and_named_data_outlast_output_files() {
        let kept = ["Makefile", "calc.c", "data/1.txt"];
        let names = kept.into_iter().chain(["out/1.txt", "out/2.txt"]);
        let mut files = Vec::from_iter(names.map(|name| (PathBuf::from(name), Vec::new())));
        files[0].1 = b"all: calc".to_vec();
        files[1].1 = b"fputs(\"data\", stdout)".to_vec();
        files[2].1 = vec![0; 100];

        trim(
            &mut files,
            |path| path == "calc.c",
            &Task::default(),
            3,
            &mut Vec::new(),
        );
        assert!(files.iter().map(|(path, _)| path).eq(kept.map(Path::new)));
    }

    #[test]
    fn generated_directories_go_and_the_work_beside_them_stays() {
        let work = ["CMakeLists.txt", "calc.c", "pyvenv.cfg", "src/bin/a.rs"];
        let generated = [
            "CMakeCache.txt",
            "CMakeFiles/3/probe.c",
            "bin/activate_this.py",
            "debug/CMakeCache.txt",
            "debug/_deps/library.c",
            "target/CACHEDIR.TAG",
        ];
        let paths = work.iter().chain(&generated);
        let mut files = Tree::from_iter(paths.map(|path| ((*path).to_owned(), Ok(Vec::new()))));
        let mut notes = Vec::new();
        remove_generated(&mut files, &mut notes);
        assert_eq!(Vec::from_iter(files.into_keys()), work);
        assert_eq!(notes.len(), 5, "{notes:?}");
    }

    #[test]
    fn files_that_nothing_names_go_first() {
        let files = [
            ("a.py", "open('large.txt'); listdir('data')"),
            ("data/1.txt", "1"),
            ("large.txt", "a long text"),
            ("out/1.txt", ""),
        ];
        for (most, expected) in [(3, 3), (2, 2), (0, 1)] {
            let mut kept = Vec::from(files.map(|(name, text)| (name.into(), text.into())));
            trim(
                &mut kept,
                |path| path.ends_with("a.py"),
                &Task::default(),
                most,
                &mut Vec::new(),
            );
            let by_need = ["a.py", "large.txt", "data/1.txt"].map(PathBuf::from);
            let kept = BTreeSet::from_iter(kept.iter().map(|(path, _)| path));
            assert_eq!(kept, BTreeSet::from_iter(&by_need[..expected]));
        }
    }
}
