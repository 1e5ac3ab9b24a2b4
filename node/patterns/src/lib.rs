//! Wildcards as Docker reads them: in the paths of `COPY`, in `.dockerignore`, and in `${NAME%pattern}`.
//!
//! A match takes at most the product of both lengths in steps, whatever the pattern is.

mod ignore;

use std::ops::RangeInclusive;

pub use self::ignore::IgnoreRules;

/// A pattern with wildcards.
#[derive(Clone, Debug)]
pub struct Pattern(Vec<Token>);

#[derive(Clone, Debug)]
enum Token {
    /// One character that is in these ranges, or with `false` one that is not.
    One(Vec<RangeInclusive<char>>, bool),
    /// Any characters but slashes.
    Name,
    /// Any characters.
    Anything,
    /// Nothing, or any characters that end with a slash.
    Directories,
}

impl Token {
    fn literal(character: char) -> Self {
        Self::One(vec![RangeInclusive::new(character, character)], true)
    }
}

impl Pattern {
    /// Reads a pattern for paths, with `*`, `?`, `[a-z]` and `**`. Returns `None` if a bracket is not closed.
    #[must_use]
    pub fn of_path(text: &str) -> Option<Self> {
        let mut tokens = Vec::new();
        let mut rest = text.chars().peekable();
        while let Some(character) = rest.next() {
            tokens.push(match character {
                '*' if rest.next_if_eq(&'*').is_none() => Token::Name,
                '*' if rest.next_if_eq(&'/').is_some() && rest.peek().is_some() => {
                    Token::Directories
                }
                '*' => Token::Anything,
                '?' => Token::One(vec![RangeInclusive::new('/', '/')], false),
                '[' => {
                    let is_within = rest.next_if_eq(&'^').is_none();
                    let mut ranges = Vec::new();
                    while rest.next_if_eq(&']').is_none() {
                        rest.next_if_eq(&'\\');
                        let first = rest.next()?;
                        let last = match rest.next_if_eq(&'-') {
                            Some(_) => rest.next()?,
                            None => first,
                        };
                        ranges.push(first..=last);
                    }
                    Token::One(ranges, is_within)
                }
                '\\' => Token::literal(rest.next().unwrap_or('\\')),
                other => Token::literal(other),
            });
        }
        Some(Self(tokens))
    }

    /// Reads a pattern for the value of a variable, with `*` and `?`. A slash is like any other character.
    #[must_use]
    pub fn of_value(text: &str) -> Self {
        let mut tokens = Vec::new();
        let mut rest = text.chars();
        while let Some(character) = rest.next() {
            tokens.push(match character {
                '*' => Token::Anything,
                '?' => Token::One(Vec::new(), false),
                '\\' => Token::literal(rest.next().unwrap_or('\\')),
                other => Token::literal(other),
            });
        }
        Self(tokens)
    }

    /// Returns a pattern [of a value](Self::of_value) for texts that are read from their end.
    #[must_use]
    pub fn reversed(mut self) -> Self {
        self.0.reverse();
        self
    }

    /// Returns whether it matches a whole text.
    #[must_use]
    pub fn matches(&self, text: &str) -> bool {
        let text = Vec::from_iter(text.chars());
        self.beginnings(&text).last() == Some(&text.len())
    }

    /// Returns the lengths of all beginnings of a text that it matches, the shortest first.
    #[must_use]
    pub fn beginnings(&self, text: &[char]) -> Vec<usize> {
        let mut ends = vec![0];
        for token in &self.0 {
            let Some(&first) = ends.first() else { break };
            ends = match token {
                Token::One(ranges, is_within) => {
                    let fits =
                        |next: &char| ranges.iter().any(|all| all.contains(next)) == *is_within;
                    let fitting = ends.iter().filter(|end| text.get(**end).is_some_and(fits));
                    fitting.map(|end| end + 1).collect()
                }
                Token::Anything => (first..=text.len()).collect(),
                Token::Name | Token::Directories => {
                    let mut earlier = ends.iter().peekable();
                    let mut is_reached = false;
                    let reached = (first..=text.len()).filter(|end| {
                        is_reached = earlier.next_if_eq(&end).is_some()
                            || match token {
                                Token::Name => is_reached && text[end - 1] != '/',
                                _ => text[end - 1] == '/',
                            };
                        is_reached
                    });
                    reached.collect()
                }
            };
        }
        ends
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_match_by_their_parts() {
        for (pattern, path, expected) in [
            ("*.txt", ".a.txt", true),
            ("*.txt", "a/b.txt", false),
            ("a?c", "a/c", false),
            ("[^a-c]x", "dx", true),
            ("[a-c]x", "dx", false),
            ("**/b", "b", true),
            ("**/b", "a/c/b", true),
            ("**/b", "ab", false),
            ("a/**", "a/b/c", true),
            (r"\*", "a", false),
            ("*a*b", "xaab", true),
        ] {
            let matches = Pattern::of_path(pattern).map(|read| read.matches(path));
            assert_eq!(matches, Some(expected), "{pattern} {path}");
        }
        assert!(Pattern::of_path("[a").is_none());
    }
}
