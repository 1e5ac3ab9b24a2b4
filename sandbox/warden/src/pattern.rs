//! File names that match a shell pattern.
//!
//! `*`, `?` and `[a-z]` match characters within one part of a path, and `**` matches any directories. A
//! name that begins with a dot is matched only by a pattern that begins with one.
//!
//! The directories belong to the job. The search therefore starts from an open descriptor, follows no
//! link, and is limited by [`ENTRIES`] and [`DEPTH`].

use std::collections::BTreeMap;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use quorun_warden::protocol::is_pattern;
use rustix::fs::{AtFlags, CWD, FileType};

use crate::files::{self, directory_at, entries};

/// Maximum number of directory entries examined for one pattern.
const ENTRIES: usize = 10_000;
/// Maximum depth of nested directories that are searched.
const DEPTH: usize = 32;

/// Files by name, each with its version.
pub(crate) type Found = BTreeMap<String, Version>;

/// State of a file that changes when it is written to: the time of its last status change, which no
/// program can set, its inode and its size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    changed: (i64, u64),
    inode: u64,
    size: i64,
}

/// Returns the files below `root` that match a pattern.
pub(crate) fn find(root: &Path, pattern: &str) -> Found {
    let mut parts: Vec<&str> = pattern.split('/').collect();
    if parts.last() == Some(&"**") {
        parts.push("*");
    }
    let mut walk = Walk {
        found: Found::new(),
        left: ENTRIES,
    };
    if let Ok(root) = directory_at(CWD, root) {
        walk.directory(&root, "", &parts, 0);
    }
    walk.found
}

struct Walk {
    found: Found,
    left: usize,
}

impl Walk {
    fn directory(&mut self, directory: &OwnedFd, path: &str, parts: &[&str], depth: usize) {
        let Some((part, behind)) = parts.split_first() else {
            return;
        };
        let any_directories = *part == "**";
        if any_directories {
            self.directory(directory, path, behind, depth);
        }
        let names = if is_pattern(part) {
            // Skip directories that cannot be read, because their files cannot be read either.
            entries(directory.as_fd()).unwrap_or_default()
        } else {
            files::parts(part.as_bytes()).unwrap_or_default()
        };
        for name in names {
            if self.left == 0 {
                return;
            }
            self.left -= 1;
            let Ok(text) = name.to_str() else { continue };
            if !matches(if any_directories { "*" } else { part }, text) {
                continue;
            }
            let Ok(stat) = rustix::fs::statat(directory, &name, AtFlags::SYMLINK_NOFOLLOW) else {
                continue;
            };
            let path = format!("{path}{text}");
            match FileType::from_raw_mode(stat.st_mode) {
                FileType::RegularFile if behind.is_empty() => {
                    let version = Version {
                        changed: (stat.st_ctime, stat.st_ctime_nsec),
                        inode: stat.st_ino,
                        size: stat.st_size,
                    };
                    self.found.insert(path, version);
                }
                FileType::Directory if !behind.is_empty() && depth < DEPTH => {
                    let below = if any_directories { parts } else { behind };
                    if let Ok(directory) = directory_at(directory, &name) {
                        self.directory(&directory, &format!("{path}/"), below, depth + 1);
                    }
                }
                _ => {}
            }
        }
    }
}

/// Returns `true` if one part of a path matches one part of a pattern.
fn matches(pattern: &str, name: &str) -> bool {
    if name.starts_with('.') && !pattern.starts_with('.') {
        return false;
    }
    let (mut pattern, mut name) = (pattern, name);
    // The pattern after the last `*`, and the name from where that `*` stops matching.
    let mut star: Option<(&str, &str)> = None;
    while let Some(letter) = name.chars().next() {
        let behind = &name[letter.len_utf8()..];
        if let Some(rest) = pattern.strip_prefix('*') {
            star = Some((rest, name));
            pattern = rest;
        } else if let Some(rest) = takes(pattern, letter) {
            (pattern, name) = (rest, behind);
        } else if let Some((rest, from)) = star {
            let mut from = from.chars();
            from.next();
            star = Some((rest, from.as_str()));
            (pattern, name) = (rest, from.as_str());
        } else {
            return false;
        }
    }
    pattern.chars().all(|letter| letter == '*')
}

/// Returns the rest of the pattern if its beginning matches this letter.
fn takes(pattern: &str, letter: char) -> Option<&str> {
    let mut rest = pattern.chars();
    let first = rest.next()?;
    if first == '['
        && let Some((of, behind)) = set(rest.as_str())
    {
        let (of, others) = match of.strip_prefix(['!', '^']) {
            Some(of) => (of, true),
            None => (of, false),
        };
        return (in_set(of, letter) != others).then_some(behind);
    }
    (first == '?' || first == letter).then_some(rest.as_str())
}

/// Splits the text after an opening bracket into the content of the brackets and the rest. A
/// closing bracket in first position is part of the content.
fn set(text: &str) -> Option<(&str, &str)> {
    let first = text.strip_prefix(['!', '^']).unwrap_or(text);
    let skipped = text.len() - first.len() + first.chars().next()?.len_utf8();
    let end = skipped + text[skipped..].find(']')?;
    Some((&text[..end], &text[end + 1..]))
}

fn in_set(of: &str, letter: char) -> bool {
    let letters: Vec<char> = of.chars().collect();
    let mut rest = &letters[..];
    while let [first, behind @ ..] = rest {
        rest = match behind {
            ['-', last, behind @ ..] => {
                if (*first..=*last).contains(&letter) {
                    return true;
                }
                behind
            }
            _ if *first == letter => return true,
            _ => behind,
        };
    }
    false
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn patterns_match_like_shell() {
        for (pattern, yes, no) in [
            (
                "*.png",
                &["a.png", "é.png", "a.b.png"][..],
                &["a.PNG", ".png", "png", "a.pngx"][..],
            ),
            (
                "plot?.csv",
                &["plot1.csv", "plotä.csv"],
                &["plot.csv", "plot12.csv"],
            ),
            ("[a-c]*[!0-9]", &["ab", "c1x"], &["d", "b1", "a"]),
            ("[]x]", &["]", "x"], &["[", "y"]),
            ("a[b", &["a[b"], &["ab"]),
            (".*", &[".a"], &["a"]),
            ("*a*b*", &["ab", "xaxbx", "aab"], &["ba", "a"]),
            ("*", &["a", "a b"], &[".a"]),
        ] {
            for name in yes {
                assert!(matches(pattern, name), "{pattern} {name}");
            }
            for name in no {
                assert!(!matches(pattern, name), "{pattern} {name}");
            }
        }
    }

    #[test]
    fn find_ignores_links() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        std::fs::create_dir_all(root.join("plots/deep")).unwrap();
        std::fs::create_dir(root.join("folder.png")).unwrap();
        for name in ["b.png", "a.png", "a.txt", "plots/c.png", "plots/deep/d.png"] {
            std::fs::write(root.join(name), name).unwrap();
        }
        symlink("a.png", root.join("link.png")).unwrap();
        symlink("plots", root.join("way")).unwrap();
        for (pattern, names) in [
            ("*.png", &["a.png", "b.png"][..]),
            ("*/*.png", &["plots/c.png"]),
            (
                "**/*.png",
                &["a.png", "b.png", "plots/c.png", "plots/deep/d.png"],
            ),
            ("plots/**", &["plots/c.png", "plots/deep/d.png"]),
            ("*.jpg", &[]),
            ("way/*.png", &[]),
            ("plots/../*.png", &[]),
        ] {
            let found: Vec<_> = find(root, pattern).into_keys().collect();
            assert_eq!(found, names, "{pattern}");
        }
    }

    #[test]
    fn find_is_bounded() {
        let root = tempfile::tempdir().unwrap();
        let mut deep = root.path().to_owned();
        for _ in 0..2 * DEPTH {
            deep.push("d");
        }
        std::fs::create_dir_all(&deep).unwrap();
        std::fs::write(deep.join("f"), "").unwrap();
        std::fs::write(root.path().join("f"), "").unwrap();
        assert_eq!(
            find(root.path(), "**/f").into_keys().collect::<Vec<_>>(),
            ["f"]
        );
        let slow = "*a".repeat(60) + "b";
        assert!(!matches(&slow, &"a".repeat(255)));
    }
}
