//! Text as people save it: [`decode`] reads its bytes, and [`unix`] gives it one kind of line end.
//!
//! [`compare`] has the comparisons of the built-in checkers, and [`values`] that of returned values.

pub mod compare;
pub mod document;
pub mod encoding;
pub mod json_weight;
pub mod pattern;
pub mod python_json;
pub mod report;
pub mod sheet;
pub mod statement;
pub mod values;

pub use encoding::{NotText, decode};
pub use encoding_rs::Encoding;

/// Byte-order mark in decoded text.
const MARK: char = '\u{feff}';

/// Removes the byte-order mark and converts line ends to `\n`. A carriage return within a line is
/// kept, unless the text has no other line ends.
#[must_use]
pub fn unix(text: String) -> String {
    if !text.starts_with(MARK) && !text.contains('\r') {
        return text;
    }
    let text = text.trim_start_matches(MARK);
    if !text.contains('\n') {
        return text.replace('\r', "\n");
    }
    let mut unix = String::with_capacity(text.len());
    for line in text.split_inclusive('\n') {
        unix += line.trim_end_matches(['\r', '\n']);
        if line.ends_with('\n') {
            unix.push('\n');
        }
    }
    unix
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_end_as_on_unix() {
        for (saved, read) in [
            ("a\r\nb\r\n", "a\nb\n"),
            ("a\rb\r", "a\nb\n"),
            ("a\nb", "a\nb"),
            ("a\r\nb\r", "a\nb"),
            ("a\r\r\nb", "a\nb"),
            ("\u{feff}a\r\n\r\n", "a\n\n"),
            ("\u{feff}a", "a"),
            ("1\r2\r\n3", "1\r2\n3"),
            ("\r\n", "\n"),
            ("", ""),
        ] {
            assert_eq!(unix(saved.to_owned()), read, "{saved:?}");
        }
    }
}
