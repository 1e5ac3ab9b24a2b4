//! Names of unit tests and of their files.

use std::sync::LazyLock;

use regex_lite::Regex;

use crate::pattern::fixed;

/// Returns whether the name of a test has the key of a weight as whole words.
#[must_use]
pub fn is_named(name: &str, key: &str) -> bool {
    let is_word = |sign: char| sign.is_alphanumeric() || sign == '_';
    name.match_indices(key).any(|(at, _)| {
        !name[..at].ends_with(is_word) && !name[at + key.len()..].starts_with(is_word)
    })
}

/// Returns the line of a compiler or a runtime that most likely names the cause of its failure.
#[must_use]
pub fn error_line(printed: &str) -> Option<&str> {
    /// Signs of such a line, the surest first. Go names only the place of an error.
    static SIGNS: LazyLock<[Regex; 3]> = LazyLock::new(|| {
        [
            r"(?i:error)(?:\[\w+\]| \[\w+\]| TS\d+)?:|Error\)$|undefined reference|multiple definition",
            r"^\S+\.go:\d+:\d+: ",
            r"rror|Exception|undefined|Cannot",
        ]
        .map(fixed)
    });
    let mut lines = SIGNS
        .iter()
        .map(|sign| printed.lines().find(|line| sign.is_match(line)));
    let line = lines.find_map(|line| line)?;
    // Ruby begins with a long path in its own library.
    let own = line.split_once("require': ").map_or(line, |(_, rest)| rest);
    Some(own.trim())
}

/// Returns whether the path of a source suggests that it has tests.
#[must_use]
pub fn is_test_file(path: &str) -> bool {
    let path = path.to_lowercase();
    path.contains("test") || path.contains("spec")
}

/// Returns whether the path of a file suggests that it is another version of the file `original`, as
/// `old/calc.c` and `calc (1).c` do.
#[must_use]
pub fn is_copy_of(path: &str, original: &str) -> bool {
    static MARKS: LazyLock<Regex> = LazyLock::new(|| {
        fixed(concat!(
            r"(?i)^(?:copy of |old_|backup_)",
            r"|(?:[ _.-]*(?:\(\d+\)|backup|bak|copy|final|new|old|orig|v?\d+))+(\.\w+)$",
        ))
    });
    let [name, other] = [path, original].map(|path| path.rsplit('/').next().unwrap_or(path));
    path != original && (name == other || MARKS.replace_all(name, "$1") == other)
}
