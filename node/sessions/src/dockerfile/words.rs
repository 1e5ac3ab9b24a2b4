//! Quotes and variables in the arguments of a Dockerfile, as BuildKit reads them.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

use quorun_patterns::Pattern;

/// Maximum sum of the bytes that all expansions of a build produce, and of the steps of their patterns.
const MAX_WORK: usize = 4 << 20;
/// Maximum number of `${` within each other.
const MAX_DEPTH: usize = 32;

pub(crate) type Variables = BTreeMap<String, String>;

/// Returns the length of the first word. Spaces within quotes or behind the escape character do not end it.
pub(super) fn first_length(text: &str, escape: char) -> usize {
    let mut quote = None;
    let mut rest = text.char_indices();
    while let Some((at, character)) = rest.next() {
        match quote {
            None if character.is_whitespace() => return at,
            None | Some('"') if character == escape => drop(rest.next()),
            None if matches!(character, '"' | '\'') => quote = Some(character),
            Some(open) if character == open => quote = None,
            _ => {}
        }
    }
    text.len()
}

/// Returns the words of a text, with their quotes.
pub(super) fn split(mut text: &str, escape: char) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let word;
        text = text.trim_start();
        (word, text) = text.split_at(first_length(text, escape));
        (!word.is_empty()).then_some(word)
    })
}

/// Expands the words of one build, within a limit for all of them.
#[derive(Clone, Debug)]
pub(crate) struct Expander {
    escape: char,
    left: usize,
}

struct Reader<'a> {
    rest: Peekable<Chars<'a>>,
    variables: &'a Variables,
    escape: char,
    /// False in a here-document, where a quote is like any other character.
    has_quotes: bool,
    depth: usize,
    left: &'a mut usize,
}

impl Expander {
    pub(crate) const fn new(escape: char) -> Self {
        Self {
            escape,
            left: MAX_WORK,
        }
    }

    /// Removes quotes and escape characters, and replaces variables.
    pub(crate) fn word(&mut self, text: &str, variables: &Variables) -> Result<String, String> {
        self.reader(text, variables).until(None, false)
    }

    /// Like [`word`](Self::word), for a here-document.
    pub(crate) fn document(&mut self, text: &str, variables: &Variables) -> Result<String, String> {
        let mut reader = Reader {
            escape: '\\',
            has_quotes: false,
            ..self.reader(text, variables)
        };
        reader.until(None, false)
    }

    /// Counts a value that is used as it is.
    pub(crate) fn spend(&mut self, value: &str) -> Result<(), String> {
        spend(&mut self.left, value.len())
    }

    fn reader<'a>(&'a mut self, text: &'a str, variables: &'a Variables) -> Reader<'a> {
        Reader {
            rest: text.chars().peekable(),
            variables,
            escape: self.escape,
            has_quotes: true,
            depth: 0,
            left: &mut self.left,
        }
    }
}

fn spend(left: &mut usize, work: usize) -> Result<(), String> {
    *left = left.checked_sub(work).ok_or_else(|| {
        format!(
            "the variables of the Dockerfile expand to more than {} MiB",
            MAX_WORK >> 20
        )
    })?;
    Ok(())
}

impl<'a> Reader<'a> {
    /// Reads up to a character, or to the end. A pattern keeps its escape characters.
    fn until(&mut self, end: Option<char>, is_pattern: bool) -> Result<String, String> {
        let mut done = String::new();
        loop {
            match self.rest.next() {
                next if next == end => return Ok(done),
                None => return Err(format!("a `${{` lacks its `{}`", end.unwrap_or_default())),
                Some('$') => done += &self.variable()?,
                Some(quote @ ('"' | '\'')) if self.has_quotes => done += &self.quoted(quote)?,
                Some(character) if character == self.escape => {
                    done.extend(is_pattern.then_some('\\'));
                    done.extend(self.rest.next());
                }
                Some(character) => done.push(character),
            }
        }
    }

    fn quoted(&mut self, quote: char) -> Result<String, String> {
        let mut done = String::new();
        let escape = self.escape;
        loop {
            match self.rest.next() {
                None => return Err(format!("a {quote} is not closed")),
                Some(character) if character == quote => return Ok(done),
                Some('$') if quote == '"' => done += &self.variable()?,
                Some(character) if quote == '"' && character == escape => {
                    let escaped = self.rest.next_if(|next| ['"', '$', escape].contains(next));
                    done.push(escaped.unwrap_or(character));
                }
                Some(character) => done.push(character),
            }
        }
    }

    fn name(&mut self) -> String {
        if let Some(special) = self.rest.next_if(|next| "@*#?-$!".contains(*next)) {
            return special.into();
        }
        let is_number = self.rest.peek().is_some_and(char::is_ascii_digit);
        let belongs = |next: &char| {
            if is_number {
                next.is_ascii_digit()
            } else {
                next.is_alphanumeric() || *next == '_'
            }
        };
        std::iter::from_fn(|| self.rest.next_if(belongs)).collect()
    }

    /// Reads what follows a dollar sign.
    fn variable(&mut self) -> Result<String, String> {
        let is_braced = self.rest.next_if_eq(&'{').is_some();
        let name = self.name();
        let value: Option<&'a str> = self.variables.get(&name).map(String::as_str);
        spend(self.left, value.map_or(0, str::len))?;
        match is_braced {
            false if name.is_empty() => Ok("$".to_owned()),
            false => Ok(value.unwrap_or_default().to_owned()),
            true if name.is_empty() => Err("a `${` lacks the name of a variable".to_owned()),
            true if self.depth == MAX_DEPTH => Err(format!("more than {MAX_DEPTH} `${{` are open")),
            true => {
                self.depth += 1;
                let modified = self.modified(&name, value);
                self.depth -= 1;
                modified
            }
        }
    }

    /// Reads what follows the name in `${NAME…}`.
    fn modified(&mut self, name: &str, value: Option<&str>) -> Result<String, String> {
        let is_empty_unset = self.rest.next_if_eq(&':').is_some();
        let given = value.filter(|value| !is_empty_unset || !value.is_empty());
        let value = value.unwrap_or_default();
        match self.rest.next() {
            Some('}') if !is_empty_unset => Ok(value.to_owned()),
            Some(operator @ ('-' | '+' | '?')) => {
                let word = self.until(Some('}'), false)?;
                match (operator, given) {
                    ('-', None) | ('+', Some(_)) => Ok(word),
                    ('?', None) => Err(format!("{name} needs a value. {word}")),
                    _ => Ok(given.unwrap_or_default().to_owned()),
                }
            }
            Some(operator @ ('#' | '%')) if !is_empty_unset => {
                let is_greedy = self.rest.next_if_eq(&operator).is_some();
                let text = self.until(Some('}'), true)?;
                spend(self.left, text.len().saturating_mul(value.len()))?;
                let mut pattern = Pattern::of_value(&text);
                let mut rest = Vec::from_iter(value.chars());
                if operator == '%' {
                    pattern = pattern.reversed();
                    rest.reverse();
                }
                let lengths = pattern.beginnings(&rest);
                let length = if is_greedy {
                    lengths.last()
                } else {
                    lengths.first()
                };
                let rest = rest[length.copied().unwrap_or(0)..].iter();
                Ok(if operator == '%' {
                    rest.rev().collect()
                } else {
                    rest.collect()
                })
            }
            Some('/') if !is_empty_unset => self.replaced(value),
            _ => Err(format!(
                "`${{{name:.100}` should go on with one of }} :- - :+ + :? ? # ## % %% / //"
            )),
        }
    }

    /// Reads what follows `${NAME/`.
    fn replaced(&mut self, value: &str) -> Result<String, String> {
        let mut times = self.rest.next_if_eq(&'/').map_or(1, |_| usize::MAX);
        let text = self.until(Some('/'), true)?;
        let pattern = Pattern::of_value(&text);
        let reach = if text.contains('*') { value.len() } else { 1 };
        let replacement = self.until(Some('}'), false)?;
        let characters = Vec::from_iter(value.chars());
        let mut rest = &characters[..];
        let mut done = String::new();
        while let (Some(first), true) = (rest.first(), times > 0) {
            spend(self.left, text.len().saturating_mul(reach))?;
            let length = pattern.beginnings(rest).last().copied().unwrap_or(0);
            if length > 0 {
                spend(self.left, replacement.len())?;
                done += &replacement;
                times -= 1;
            } else {
                done.push(*first);
            }
            rest = &rest[length.max(1)..];
        }
        done.extend(rest);
        Ok(done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expand(text: &str) -> Result<String, String> {
        let variables = [("A", "x"), ("E", ""), ("F", "a/b.tar.gz")];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        Expander::new('\\').word(text, &variables.into())
    }

    #[test]
    fn all_forms_of_variables_are_replaced() {
        for (text, expected) in [
            (r#""$A"_y '$A' \$A "\$\n" $"#, r"x_y $A $A $\n $"),
            ("${N:-d} ${E:-d} ${E-d}.", "d d ."),
            ("${A:+:${A}} ${E+s} ${E:+s}.", ":x s ."),
            (
                "${F%.*} ${F%%.*} ${F#*.} ${F##*/}",
                "a/b.tar a/b tar.gz b.tar.gz",
            ),
            (
                r"${F/./-} ${F//./-} ${F/*\//}",
                "a/b-tar.gz a/b-tar-gz b.tar.gz",
            ),
        ] {
            assert_eq!(expand(text).as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn mistakes_are_named() {
        let nested = "${A:-".repeat(1000);
        let large = "$F".repeat(500_000);
        for (text, cause) in [
            ("${E:?set it}", "E needs a value. set it"),
            ("${A", "should go on with"),
            ("${A:-b", "lacks its `}`"),
            ("'a", "is not closed"),
            (&nested, "more than 32"),
            (&large, "more than 4 MiB"),
        ] {
            assert!(
                expand(text).is_err_and(|why| why.contains(cause)),
                "{cause}"
            );
        }
    }
}
