//! Rules that leave out paths.

use crate::Pattern;

/// Patterns of paths to leave out, and exceptions. The last one that matches a path or a directory of it decides.
#[derive(Clone, Debug, Default)]
pub struct IgnoreRules(Vec<Rule>);

#[derive(Clone, Debug)]
struct Rule {
    pattern: Pattern,
    is_exception: bool,
}

impl IgnoreRules {
    /// Reads the text of a `.dockerignore`.
    ///
    /// # Errors
    /// Returns an error that quotes a malformed pattern.
    pub fn read(text: &str) -> Result<Self, String> {
        let mut rules = Vec::new();
        for line in text.trim_start_matches('\u{feff}').lines() {
            if line.starts_with('#') {
                continue;
            }
            let line = line.trim();
            let mut parts = Vec::new();
            for part in line.strip_prefix('!').unwrap_or(line).trim().split('/') {
                match part {
                    "" | "." => {}
                    ".." if parts.pop().is_some() => {}
                    _ => parts.push(part),
                }
            }
            if !parts.is_empty() {
                rules.push(Rule {
                    pattern: Pattern::of_path(&parts.join("/"))
                        .ok_or_else(|| format!("the pattern {line:.200} lacks a ]"))?,
                    is_exception: line.starts_with('!'),
                });
            }
        }
        Ok(Self(rules))
    }

    /// Returns whether a relative path is left out.
    #[must_use]
    pub fn excludes(&self, path: &str) -> bool {
        let path = Vec::from_iter(path.chars());
        let is_whole = |end: &usize| *end > 0 && path.get(*end).is_none_or(|next| *next == '/');
        let mut rules = self.0.iter().rev();
        rules
            .find(|rule| rule.pattern.beginnings(&path).iter().any(is_whole))
            .is_some_and(|rule| !rule.is_exception)
    }

    /// Returns whether a path can stay although its directory is left out.
    #[must_use]
    pub fn has_exceptions(&self) -> bool {
        self.0.iter().any(|rule| rule.is_exception)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_rule_decides() -> Result<(), String> {
        let text = "\u{feff}# a\r\n/build/\r\n**/*.log\r\n ! build/keep \r\n./x/../y\r\n";
        let rules = IgnoreRules::read(text)?;
        for path in ["build", "build/a/b", "a/b.log", "y"] {
            assert!(rules.excludes(path), "{path}");
        }
        for path in ["# a", "builder", "a/build", "build/keep/a.log", "x"] {
            assert!(!rules.excludes(path), "{path}");
        }
        Ok(())
    }
}
