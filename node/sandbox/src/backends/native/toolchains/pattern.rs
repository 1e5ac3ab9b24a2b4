//! Search for paths by patterns with `*`.

use std::path::{Path, PathBuf};

/// Returns the existing paths below `root` that match one of the space-separated patterns.
pub(super) fn find(root: &Path, patterns: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for pattern in patterns.split_whitespace() {
        let mut paths = vec![root.to_owned()];
        for name in pattern.split('/') {
            paths = paths.iter().flat_map(|path| entries(path, name)).collect();
        }
        found.extend(paths.into_iter().filter(|path| path.exists()));
    }
    found
}

fn entries(directory: &Path, pattern: &str) -> Vec<PathBuf> {
    if !pattern.contains('*') {
        return vec![directory.join(pattern)];
    }
    let Ok(entries) = directory.read_dir() else {
        return Vec::new();
    };
    entries
        .flatten()
        .filter(|entry| matches(pattern.as_bytes(), entry.file_name().as_encoded_bytes()))
        .map(|entry| entry.path())
        .collect()
}

fn matches(pattern: &[u8], name: &[u8]) -> bool {
    match pattern.split_first() {
        None => name.is_empty(),
        Some((b'*', rest)) => (0..=name.len()).any(|skipped| matches(rest, &name[skipped..])),
        Some((first, rest)) => name.first() == Some(first) && matches(rest, &name[1..]),
    }
}
