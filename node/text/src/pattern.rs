//! The checkers `contains`, `substring` and `regex`, which look for something anywhere in an output.

use regex_lite::{Regex, RegexBuilder};

/// Maximum size of an output that is searched with a regular expression, and of the compiled expression, in
/// bytes. A search can take their product.
pub const MAX_SEARCHED: usize = 64 << 10;

/// Returns a text without the white space at the ends of its lines and at its own end.
fn trimmed(text: &[u8]) -> String {
    Vec::from_iter(
        String::from_utf8_lossy(text)
            .trim_end()
            .lines()
            .map(str::trim_end),
    )
    .join("\n")
}

/// Returns whether an output has the expected text.
#[must_use]
pub fn contains(printed: &[u8], expected: &[u8]) -> bool {
    trimmed(printed).contains(&trimmed(expected))
}

/// Returns whether an output has the expected text, and that neither begins nor ends within a word
/// or a number.
#[must_use]
pub fn contains_words(printed: &[u8], expected: &[u8]) -> bool {
    with_marked_words(&trimmed(printed)).contains(&with_marked_words(&trimmed(expected)))
}

/// Returns a text with a mark before and behind each word. A number includes its minus sign, its
/// separators and its exponent, and a fraction is one word.
fn with_marked_words(text: &str) -> String {
    const BEGIN: char = '\u{2}';
    const END: char = '\u{3}';

    let mut marked = String::with_capacity(text.len());
    let mut is_in_word = false;
    let mut is_in_exponent = false;
    let mut previous = ' ';
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        let precedes_digit = characters.peek().is_some_and(char::is_ascii_digit);
        let belongs = match character {
            '-' => precedes_digit && (!is_in_word || is_in_exponent),
            '.' => precedes_digit && !previous.is_alphabetic() && previous != '.',
            ',' | '/' => precedes_digit && previous.is_ascii_digit(),
            other => is_word_character(other),
        };
        if belongs != is_in_word {
            marked.push(if belongs { BEGIN } else { END });
        }
        marked.push(character);
        is_in_word = belongs;
        is_in_exponent = previous.is_ascii_digit() && matches!(character, 'e' | 'E');
        previous = character;
    }
    if is_in_word {
        marked.push(END);
    }
    marked
}

/// Returns whether a character continues a word. In Thai, Chinese and the other scripts from that
/// block on that have no letter case, a text does not show where its words end.
fn is_word_character(character: char) -> bool {
    const THAI: char = '\u{e00}';
    character == '_'
        || character.is_alphanumeric() && character < THAI
        || character.is_lowercase()
        || character.is_uppercase()
}

/// Returns whether a part of an output matches a regular expression.
///
/// # Errors
/// Returns the reason if the expression is invalid or too large.
pub fn matches(printed: &[u8], expression: &[u8]) -> Result<bool, String> {
    Ok(compile(expression)?.is_match(&trimmed(printed)))
}

/// Returns whether a regular expression matches every output, as `.*` and `a||b` do.
#[must_use]
pub fn matches_anything(expression: &[u8]) -> bool {
    // One that asks for an empty output or an empty line fails the second text.
    compile(expression).is_ok_and(|regex| regex.is_match("") && regex.is_match("\u{1}"))
}

/// Compiles an expression that stands in the source.
///
/// # Panics
/// Panics if it is invalid, which any test of its user shows.
#[must_use]
pub fn fixed(expression: &'static str) -> Regex {
    Regex::new(expression).expect("a valid expression")
}

fn compile(expression: &[u8]) -> Result<Regex, String> {
    if expression.len() > 4096 {
        return Err("it has more than 4096 bytes".to_owned());
    }
    RegexBuilder::new(&trimmed(expression))
        .multi_line(true)
        .size_limit(MAX_SEARCHED)
        .build()
        .map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expected_text_must_be_whole_words() {
        for (printed, expected, is_found) in [
            ("Number: twice that is 8.\n", "8\n", true),
            ("n=8, done", "8", true),
            ("3-8", "8", true),
            ("it is -8", "-8", true),
            ("11 1 1", "1 1", true),
            ("a \r\nb\r\n", "a\nb", true),
            ("结果是8个", "8", true),
            ("80", "8", false),
            ("18", "8", false),
            ("-8", "8", false),
            ("8.5", "8", false),
            ("0.8", "8", false),
            (".8", "8", false),
            ("8,000", "8", false),
            ("1e-8", "8", false),
            ("1/8", "8", false),
            ("3.14159", "3.14", false),
            ("invalid", "valid", false),
            ("größer", "grö", false),
            ("is_even", "even", false),
        ] {
            assert!(
                contains(printed.as_bytes(), expected.as_bytes()),
                "{printed}"
            );
            let found = contains_words(printed.as_bytes(), expected.as_bytes());
            assert_eq!(found, is_found, "{expected} in {printed}");
        }
    }
}
