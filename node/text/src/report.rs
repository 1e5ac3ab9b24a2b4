//! Names of unit tests and of their files.

/// Returns whether the name of a test has the key of a weight as whole words.
#[must_use]
pub fn is_named(name: &str, key: &str) -> bool {
    let is_word = |sign: char| sign.is_alphanumeric() || sign == '_';
    name.match_indices(key).any(|(at, _)| {
        !name[..at].ends_with(is_word) && !name[at + key.len()..].starts_with(is_word)
    })
}

/// Returns whether the path of a source suggests that it has tests.
#[must_use]
pub fn is_test_file(path: &str) -> bool {
    let path = path.to_lowercase();
    path.contains("test") || path.contains("spec")
}
