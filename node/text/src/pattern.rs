//! The checkers `contains` and `regex`, which look for something anywhere in an output.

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

/// Returns whether a part of an output matches a regular expression.
///
/// # Errors
/// Returns the reason if the expression is invalid or too large.
pub fn matches(printed: &[u8], expression: &[u8]) -> Result<bool, String> {
    Ok(compile(expression)?.is_match(&trimmed(printed)))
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
