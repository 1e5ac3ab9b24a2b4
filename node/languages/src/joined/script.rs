//! What tests in PHP, Perl and Bash have in common.

use std::collections::BTreeMap;

use super::outline::Outline;
use crate::tokens::{end_of, first_word, is_letter, name_parts};

/// Returns a script with blanks in the place of its strings, here-documents and comments. All else
/// keeps its offset.
///
/// `literal` gets the text before a place and the rest. It returns the length of the string or
/// comment that begins there, if one does.
pub(crate) fn mask_literals(code: &str, literal: fn(&str, &str) -> Option<usize>) -> String {
    let mut masked = String::with_capacity(code.len());
    // The last line of a here-document that begins in the next line.
    let mut terminator = "";
    let mut may_have_documents = true;

    while let Some(first) = code[masked.len()..].chars().next() {
        let (before, rest) = code.split_at(masked.len());
        if may_have_documents && let Some(name) = rest.strip_prefix("<<") {
            let name = name.strip_prefix(['-', '~']).unwrap_or(name);
            terminator = first_word(name.trim_start_matches([' ', '"', '\'']));
        }

        let skipped = if first == '\n' && terminator.starts_with(char::is_alphabetic) {
            let name = std::mem::take(&mut terminator);
            let mut lines = rest.lines().map(|line| line.trim().trim_end_matches(';'));
            let last = lines.find(|line| *line == name);
            // A shift looks alike. Searching again for each one would take quadratic time.
            may_have_documents = last.is_some();
            last.map(|line| end_of(line, rest))
        } else if first == '#' && (before.is_empty() || before.ends_with(char::is_whitespace)) {
            Some(rest.find('\n').unwrap_or(rest.len()))
        } else {
            literal(before, rest)
        };

        match skipped {
            Some(length) => masked.extend(std::iter::repeat_n(' ', length)),
            None => masked.push(first),
        }
    }
    masked
}

/// Returns the length of the string in quotes with which a text begins.
pub(crate) fn quoted(text: &str) -> Option<usize> {
    if text.starts_with(['"', '\'', '`']) {
        Some(delimited(text))
    } else {
        None
    }
}

/// Returns the length of the text from its first character to the one that closes it.
pub(crate) fn delimited(text: &str) -> usize {
    let mut bytes = text.bytes().enumerate();
    let open = bytes.next().map_or(0, |(_, byte)| byte);
    let close = match open {
        b'(' => b')',
        b'[' => b']',
        b'{' => b'}',
        same => same,
    };

    let mut depth = 1;
    while let Some((at, byte)) = bytes.next() {
        if byte == b'\\' {
            bytes.next();
        } else if byte == close && depth == 1 {
            return at + 1;
        } else {
            depth += i32::from(byte == open) - i32::from(byte == close);
        }
    }
    text.len()
}

/// Returns an assertion without its last line, if that exits with success.
pub(crate) fn without_last_exit(assertion: &str) -> Option<&str> {
    let (rest, last) = assertion.trim_end().rsplit_once('\n')?;
    match last.trim_end_matches(';') {
        "exit" | "exit 0" | "exit(0)" => Some(rest),
        _ => None,
    }
}

/// Returns the calls of the tests that an assertion only defines. `call` follows each name.
pub(crate) fn missing_calls(assertion: &str, outline: &Outline<'_>, call: &str) -> String {
    // A name in a string can be a call too.
    let mut counts = BTreeMap::new();
    for word in assertion.split(|c| !is_letter(c)) {
        *counts.entry(word).or_insert(0) += 1;
    }

    let mut calls = String::new();
    for definition in &outline.definitions {
        let name = outline.token(definition.name);
        let is_test = matches!(name, "check" | "main")
            || name_parts(name).iter().any(|part| part.starts_with("test"));
        let is_method = matches!(
            outline.before(definition.name, 2),
            "public" | "protected" | "private" | "static"
        );
        if is_test && !is_method && counts.get(name) == Some(&1) {
            calls.extend([name, call, "\n"]);
        }
    }
    calls
}
