//! What the path of a test case says about who may see it.

/// Returns whether a path marks its case as a sample, which makes it visible in a package.
#[must_use]
pub fn is_sample(path: &str) -> bool {
    has_word(path, &["sample", "samples"])
}

/// Returns whether a path marks its case as secret, which hides it in a folder of tests.
#[must_use]
pub fn is_secret(path: &str) -> bool {
    has_word(path, &["hidden", "secret"])
}

/// Returns whether its author probably means a case to be visible, or to be hidden.
#[must_use]
pub fn seems_visible(path: &str) -> Option<bool> {
    if is_secret(path) || has_word(path, &["private"]) {
        return Some(false);
    }
    let is_shown = has_word(path, &["example", "examples", "public", "visible"]);
    (is_shown || is_sample(path)).then_some(true)
}

fn has_word(path: &str, wanted: &[&str]) -> bool {
    let lower = path.to_lowercase();
    let mut words = lower.split(|letter: char| !letter.is_alphabetic());
    words.any(|word| wanted.contains(&word))
}
