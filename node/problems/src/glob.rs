//! Patterns of `submissions.yaml`: `*` within a name, and `{one,other}`.

use anyhow::ensure;

/// Maximum number of patterns that one with braces stands for, with those on the way that still
/// have braces.
const MAX_PATTERNS: usize = 2000;

/// A pattern, as the patterns without braces that it stands for.
pub struct Glob(pub Vec<String>);

impl Glob {
    /// Expands the braces of a pattern.
    pub fn new(pattern: &str) -> anyhow::Result<Self> {
        let (mut open, mut expanded, mut count) = (vec![pattern.to_owned()], Vec::new(), 0);
        while let Some(own) = open.pop() {
            let Some((start, end)) = braces(&own) else {
                expanded.push(own);
                continue;
            };
            for word in own[start + 1..end].split(',').map(str::trim) {
                count += 1;
                ensure!(
                    count <= MAX_PATTERNS,
                    "{pattern} has more than {MAX_PATTERNS} alternatives"
                );
                open.push(format!("{}{word}{}", &own[..start], &own[end + 1..]));
            }
        }
        Ok(Self(expanded))
    }

    /// Returns whether the pattern matches a path.
    pub fn matches(&self, path: &str) -> bool {
        let mut patterns = self.0.iter();
        patterns.any(|pattern| is_match(pattern.as_bytes(), path.as_bytes()))
    }

    /// Returns whether the pattern matches a path or a directory that it is in.
    pub fn covers(&self, path: &str) -> bool {
        let ends = path.match_indices('/').map(|(end, _)| end);
        ends.chain([path.len()])
            .any(|end| self.matches(&path[..end]))
    }
}

/// Returns the places of the innermost braces that come first.
fn braces(pattern: &str) -> Option<(usize, usize)> {
    let end = pattern.find('}')?;
    Some((pattern[..end].rfind('{')?, end))
}

fn is_match(pattern: &[u8], text: &[u8]) -> bool {
    // Place behind the last star, and where its match ends.
    let (mut p, mut t, mut star) = (0, 0, None);
    while t < text.len() {
        if pattern.get(p) == Some(&b'*') {
            p += 1;
            star = Some((p, t));
        } else if pattern.get(p) == Some(&text[t]) {
            (p, t) = (p + 1, t + 1);
        } else {
            match star {
                Some((after, end)) if text[end] != b'/' => {
                    star = Some((after, end + 1));
                    (p, t) = (after, end + 1);
                }
                _ => return false,
            }
        }
    }
    pattern[p..].iter().all(|byte| *byte == b'*')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_names_and_directories() {
        let matches = |pattern, path| Glob::new(pattern).unwrap().matches(path);
        let covers = |pattern, path| Glob::new(pattern).unwrap().covers(path);
        for (pattern, path) in [
            ("accepted/*", "accepted/a.py"),
            ("*/a*.{py,cpp}", "accepted/abc.cpp"),
            ("{a,b{c,d}}", "bd"),
            ("*", "a"),
            ("a*b*c", "axbxbc"),
        ] {
            assert!(matches(pattern, path), "{pattern} {path}");
        }
        for (pattern, path) in [
            ("*", "a/b"),
            ("a", "ab"),
            ("*.py", "a.cpp"),
            ("{a", "a"),
            ("a*", "b"),
        ] {
            assert!(!matches(pattern, path), "{pattern} {path}");
        }
        assert!(covers("accepted", "accepted/a/b.py") && covers("secret/*-easy", "secret/1-easy"));
        assert!(!covers("accept", "accepted/a.py"));
    }
}
