//! Tokens of sources in Java, C++, Go and Rust, as far as needed to find their declarations.

/// Returns the words and punctuation of a source, without comments and string or character
/// literals.
pub(crate) fn tokens(text: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let word = |c: char| c.is_alphanumeric() || matches!(c, '_' | '$');
        let length = if rest.starts_with("//") {
            rest.find('\n').unwrap_or(rest.len())
        } else if let Some(comment) = rest.strip_prefix("/*") {
            comment.find("*/").map_or(rest.len(), |end| end + 4)
        } else if let Some(block) = rest.strip_prefix("\"\"\"") {
            3 + literal(block, "\"\"\"")
        } else if let Some(raw) = rest.strip_prefix('`') {
            raw.find('`').map_or(rest.len(), |end| end + 2)
        } else if first == '"' || is_character(rest) {
            1 + literal(&rest[1..], &rest[..1])
        } else {
            let end = rest.find(|c| !word(c)).unwrap_or(rest.len());
            let length = end.max(first.len_utf8());
            if !first.is_whitespace() {
                tokens.push(&rest[..length]);
            }
            length
        };
        rest = &rest[length..];
    }
    tokens
}

/// Returns the length of a literal's text including the closing quotes.
fn literal(text: &str, quotes: &str) -> usize {
    let mut escaped = false;
    for (at, c) in text.char_indices() {
        if !escaped && text[at..].starts_with(quotes) {
            return at + quotes.len();
        }
        escaped = c == '\\' && !escaped;
    }
    text.len()
}

/// Returns whether a character literal follows. A lifetime of Rust, or a separator of digits in C++,
/// begins alike.
fn is_character(text: &str) -> bool {
    text.starts_with("'\\") || text.starts_with('\'') && text.chars().nth(2) == Some('\'')
}

/// Returns the offset behind one of a text's own tokens.
pub(crate) fn end_of(token: &str, text: &str) -> usize {
    token.as_ptr().addr() - text.as_ptr().addr() + token.len()
}
