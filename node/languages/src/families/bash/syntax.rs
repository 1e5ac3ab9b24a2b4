//! The strings, statements and functions of a script in Bash.

use crate::joined::outline::Outline;
use crate::joined::script::{mask_literals, quoted};
use crate::tokens::masked_tokens;

/// Returns a script with blanks in the place of its strings and comments.
pub(super) fn mask(code: &str) -> String {
    mask_literals(code, |before, rest| {
        if rest.starts_with('\\') {
            Some(rest.chars().take(2).map(char::len_utf8).sum())
        } else if rest.starts_with('"') || (rest.starts_with('\'') && !before.ends_with('$')) {
            Some(shell_string(rest))
        } else {
            quoted(rest)
        }
    })
}

pub(super) fn outline(masked: &str) -> Outline<'_> {
    Outline::new(masked, masked_tokens(masked), |outline, name| {
        if outline.follows(name, &["function"]) || outline.has(name + 1, &["(", ")", "{"]) {
            outline.function(name)
        } else {
            None
        }
    })
}

/// Returns whether a token is the name of a command, and not an argument or a variable.
pub(super) fn is_command(outline: &Outline<'_>, at: usize) -> bool {
    let begins = outline.begins_line(at)
        || matches!(
            outline.before(at, 1),
            ";" | "{" | "|" | "&" | ")" | "then" | "else" | "do"
        );
    let next = outline.text[outline.end(at)..].chars().next();
    begins && next.is_none_or(|next| next.is_whitespace() || next == ';')
}

/// Returns the length of a string of Bash, which can contain commands with further strings.
fn shell_string(text: &str) -> usize {
    let mut open = Vec::new();
    let mut bytes = text.bytes().enumerate();
    while let Some((at, byte)) = bytes.next() {
        match (open.last(), byte) {
            (Some(b'\''), b'\'') | (Some(b'"'), b'"') | (Some(b'('), b')') => _ = open.pop(),
            (Some(b'"' | b'('), b'\\') => _ = bytes.next(),
            (Some(b'"'), b'(') if text[..at].ends_with('$') => open.push(byte),
            (None | Some(b'('), b'"' | b'\'' | b'(') => open.push(byte),
            _ => {}
        }
        if open.is_empty() {
            return at + 1;
        }
    }
    text.len()
}

/// Divides code without strings at the ends of its statements, of the patterns of `case`, and of the heads of
/// functions. What stands in brackets is not divided.
pub(super) fn pieces(masked: &str) -> Vec<&str> {
    let mut pieces = Vec::new();
    let mut start = 0;
    let mut depth = 0_usize;
    let mut is_continued = false;

    for (at, c) in masked.char_indices() {
        let piece = &masked[start..at];
        let is_end = match c {
            ';' => depth == 0,
            '\n' => depth == 0 && !is_continued,
            ')' if depth == 1 && piece.ends_with('(') => !piece.ends_with("=("),
            ')' => depth == 0,
            _ => false,
        };

        depth += usize::from(matches!(c, '(' | '['));
        depth = depth.saturating_sub(usize::from(matches!(c, ')' | ']')));
        if !c.is_whitespace() {
            is_continued = c == '|' || (c == '&' && piece.ends_with('&'));
        }

        if is_end {
            pieces.push(&masked[start..=at]);
            start = at + 1;
        }
    }
    pieces.push(&masked[start..]);
    pieces
}

/// Returns a piece without the words that begin a block.
pub(super) fn statement(mut piece: &str) -> &str {
    if piece.trim_start().starts_with("function ") {
        piece = piece.find('{').map_or("", |at| &piece[at..]);
    }
    let openers = ["{ ", "do ", "then ", "else "];
    while let Some(rest) = (openers.iter()).find_map(|word| piece.trim_start().strip_prefix(word)) {
        piece = rest;
    }
    piece
}
