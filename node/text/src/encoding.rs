//! Decoding of bytes to text.
//!
//! Nothing is guessed. The same bytes mean different letters in each code page, so a wrong guess
//! would go unnoticed.

use std::borrow::Cow;
use std::path::Path;

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};

use crate::document;
use crate::pattern::fixed;

/// Reason why bytes cannot be read as text. The message continues a sentence that begins with the
/// name of the text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotText {
    /// The bytes are not UTF-8, and nothing names another encoding.
    #[error("is not UTF-8: byte {place} is wrong; save it as UTF-8")]
    NotUtf8 {
        /// Position of the first invalid byte, from 0.
        place: usize,
    },
    /// The bytes have a zero, which no text has.
    #[error(
        "is not UTF-8 text: byte {place} is zero, as in binary data or in UTF-16 without a byte-order mark; save it as UTF-8"
    )]
    Binary {
        /// Position of the first zero, from 0.
        place: usize,
    },
    /// The bytes are no text in the encoding that their mark or the user names.
    #[error("is not valid {0}; save it as UTF-8")]
    Invalid(&'static str),
    /// A source has a byte-order mark, and declares a code page.
    #[error("has a byte-order mark, but declares a code page; remove its line with `coding`")]
    Contradictory,
}

impl NotText {
    /// Returns the position of the first invalid byte, if it is known.
    #[must_use]
    pub const fn place(&self) -> Option<usize> {
        match self {
            Self::NotUtf8 { place } | Self::Binary { place } => Some(*place),
            Self::Invalid(_) | Self::Contradictory => None,
        }
    }

    /// Returns the message for a command that has the option `--encoding`.
    #[must_use]
    pub fn with_option(&self) -> String {
        let example = match self {
            Self::NotUtf8 { .. } => "windows-1252",
            Self::Binary { .. } => "utf-16le",
            Self::Invalid(_) | Self::Contradictory => return self.to_string(),
        };
        format!("{self}, or name its encoding, as in --encoding {example}")
    }
}

/// Returns the encoding with a label of the Encoding Standard, such as `windows-1252`.
///
/// # Errors
/// Returns an error if the label is unknown, or if its texts cannot be told from UTF-8.
pub fn named(label: &str) -> Result<&'static Encoding, &'static str> {
    Encoding::for_label(label.as_bytes())
        .filter(|encoding| encoding.is_ascii_compatible() || is_utf_16(encoding))
        .ok_or("it should be an encoding such as windows-1252, windows-1251, gbk, shift_jis or utf-16le")
}

fn is_utf_16(encoding: &'static Encoding) -> bool {
    [UTF_16LE, UTF_16BE].contains(&encoding)
}

/// Decodes bytes by their byte-order mark, which is dropped, and else as UTF-8.
///
/// `other` is the encoding that the user names. It applies only to what is no text in UTF-8, so that
/// one command can read files of both kinds.
///
/// # Errors
/// Returns an error if the text has another encoding or the bytes are not text.
pub fn decode<'a>(
    bytes: &'a [u8],
    other: Option<&'static Encoding>,
) -> Result<Cow<'a, str>, NotText> {
    let error = match decode_as(bytes, UTF_8) {
        Ok(text) => return Ok(text),
        Err(error) => error,
    };

    // UTF-16 would accept most texts of a code page, and a code page most binary data.
    let has_zero = matches!(error, NotText::Binary { .. });
    match other {
        Some(other) if is_utf_16(other) == has_zero => decode_as(bytes, other),
        _ => Err(error),
    }
}

fn decode_as<'a>(bytes: &'a [u8], unmarked: &'static Encoding) -> Result<Cow<'a, str>, NotText> {
    let (text, encoding, is_malformed) = unmarked.decode(bytes);
    if !is_malformed && !text.contains('\0') {
        return Ok(text);
    }
    if encoding != UTF_8 {
        return Err(NotText::Invalid(encoding.name()));
    }

    Err(match bytes.iter().position(|byte| *byte == 0) {
        Some(place) => NotText::Binary { place },
        None => NotText::NotUtf8 {
            place: Encoding::utf8_valid_up_to(bytes),
        },
    })
}

/// Returns the text of any bytes for a search of ASCII words. It is not fit to be run or shown.
#[must_use]
pub fn searchable(bytes: &[u8]) -> Cow<'_, str> {
    UTF_8.decode(bytes).0
}

/// Returns whether a source in Python or Ruby declares a code page. Its interpreter decodes it then,
/// so its bytes must stay as they are.
#[must_use]
pub fn declares_code_page(path: &Path, source: &[u8]) -> bool {
    if !document::is(path, "py") && !document::is(path, "rb") {
        return false;
    }

    // Editors write `coding: utf-8` into new files, whatever encoding they save them in.
    let declaration = fixed(r"^[ \t\f]*#.*?coding[:=][ \t]*([-\w.]+)");
    source.split(|byte| *byte == b'\n').take(2).any(|line| {
        let line = String::from_utf8_lossy(line);
        let found = declaration.captures(&line);
        found.is_some_and(|found| !found[1].to_ascii_lowercase().starts_with("utf"))
    })
}

/// Returns whether a source has a byte-order mark, and declares a code page in which its interpreter
/// would read other letters.
#[must_use]
pub fn contradicts_mark(path: &Path, source: &[u8]) -> bool {
    if Encoding::for_bom(source).is_none() {
        return false;
    }
    let text = searchable(source);
    !text.is_ascii() && declares_code_page(path, text.as_bytes())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const PROGRAM: &str = "# Grüße, мир, 世界 😀\nprint('é')\n";

    fn utf_16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    fn read(bytes: &[u8], label: Option<&str>) -> Result<String, NotText> {
        decode(bytes, label.map(|label| named(label).unwrap())).map(Cow::into_owned)
    }

    #[test]
    fn mark_and_utf_8_go_before_named_encoding() {
        let marked = format!("\u{feff}{PROGRAM}");
        for saved in [
            PROGRAM.as_bytes().to_vec(),
            marked.clone().into_bytes(),
            utf_16(&marked, u16::to_le_bytes),
            utf_16(&marked, u16::to_be_bytes),
        ] {
            for label in [None, Some("utf-8"), Some("UTF-16"), Some("latin1")] {
                assert_eq!(read(&saved, label).unwrap(), PROGRAM, "{saved:?} {label:?}");
            }
        }
        assert_eq!(read(b"", Some("utf-16")).unwrap(), "");
    }

    #[test]
    fn other_encodings_must_be_named() {
        let ascii = utf_16("a = 1", u16::to_le_bytes);
        let wide = utf_16(PROGRAM, u16::to_be_bytes);
        for (bytes, place, label, text) in [
            (&b"'\xe9t\xe9'"[..], 1, "windows-1252", "'été'"),
            (b"# \xec\xe8\xf0", 2, "cp1251", "# мир"),
            (b"# \x90\xa2\x8a\x45", 2, "Shift_JIS", "# 世界"),
            (&ascii, 1, "utf-16le", "a = 1"),
            (&wide, 0, "utf-16be", PROGRAM),
        ] {
            let error = read(bytes, None).unwrap_err();
            assert_eq!(error.place(), Some(place), "{label}");
            assert!(error.to_string().ends_with("save it as UTF-8"), "{error}");
            assert!(error.with_option().contains("--encoding"), "{error}");
            assert_eq!(read(bytes, Some(label)).unwrap(), text);
        }
        assert!(named("ansi").is_err() && named("iso-2022-jp").is_err());
    }

    #[test]
    fn named_encoding_reads_only_what_can_be_in_it() {
        let binary = read(b"\x7fELF\0\x01\xff\0\0", Some("latin1"));
        assert_eq!(binary, Err(NotText::Binary { place: 4 }));
        let latin = read(b"caf\xe9", Some("utf-16le"));
        assert_eq!(latin, Err(NotText::NotUtf8 { place: 3 }));
        let cut = read(b"# \x90", Some("shift_jis"));
        assert_eq!(cut, Err(NotText::Invalid("Shift_JIS")));
    }

    #[test]
    fn damaged_text_with_mark_is_refused() {
        for label in [None, Some("latin1")] {
            let error = |bytes| read(bytes, label).unwrap_err();
            assert_eq!(error(b"\xff\xfea\0b"), NotText::Invalid("UTF-16LE"));
            assert_eq!(error(b"\xef\xbb\xbfab\xff").place(), Some(5));
            // The mark of UTF-32 begins with that of UTF-16.
            assert_eq!(error(b"\xff\xfe\0\0a\0\0\0"), NotText::Invalid("UTF-16LE"));
        }
    }

    #[test]
    fn only_a_code_page_counts_as_declared() {
        for (name, source, declares) in [
            ("a.py", "# -*- coding: latin-1 -*-\r\n", true),
            ("a.RB", "#!/usr/bin/ruby\n# encoding: cp1252", true),
            ("a.py", "# -*- coding: UTF-8 -*-", false),
            ("a.py", "# My coding homework", false),
            ("a.py", "text = open(name, encoding=own)", false),
            ("a.py", "\n\n# coding: latin-1", false),
            ("a.sh", "# coding: latin-1", false),
        ] {
            let found = declares_code_page(Path::new(name), source.as_bytes());
            assert_eq!(found, declares, "{name}: {source}");
        }
    }

    proptest! {
        #[test]
        fn what_people_save_is_read_as_meant(
            lines in prop::collection::vec("[a-zà-ü=(){}'# 世😀]{0,12}", 1..8),
            end in prop::sample::select(vec!["\n", "\r\n", "\r"]),
            how in 0..4,
        ) {
            let meant = format!("#{}\n", lines.join("\n"));
            let saved = meant.replace('\n', end);
            let marked = format!("\u{feff}{saved}");
            let bytes = match how {
                0 => saved.into_bytes(),
                1 => marked.into_bytes(),
                2 => utf_16(&marked, u16::to_le_bytes),
                _ => utf_16(&marked, u16::to_be_bytes),
            };
            prop_assert_eq!(crate::unix(read(&bytes, None).unwrap()), meant);
        }
    }
}
