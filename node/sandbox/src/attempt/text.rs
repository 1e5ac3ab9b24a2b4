//! Splits UTF-8 text at character boundaries.

/// Returns the length of the longest prefix that does not end within a character. If the bytes are
/// not UTF-8, the prefix omits at most the last three.
pub fn complete_len(bytes: &[u8]) -> usize {
    let length = bytes.len();
    for back in 1..=length.min(3) {
        let size = match bytes[length - back] {
            0x80..=0xbf => continue,
            0xc2..=0xdf => 2,
            0xe0..=0xef => 3,
            0xf0..=0xf4 => 4,
            _ => 1,
        };
        return if size > back { length - back } else { length };
    }
    length
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_incomplete_character_is_omitted() {
        for (bytes, length) in [
            (&b""[..], 0),
            (b"a", 1),
            ("a\u{e9}".as_bytes(), 3),
            (b"a\xc3", 1),
            (b"a\xe2\x82", 1),
            (b"a\xf0\x9f\x98", 1),
            (b"\xc3", 0),
            // Not UTF-8.
            (b"a\xff", 2),
            (b"a\x80\x80\x80\x80", 5),
            (b"\xc3\x80\x80", 3),
        ] {
            assert_eq!(complete_len(bytes), length, "{bytes:?}");
        }
    }

    proptest! {
        #[test]
        fn prefix_ends_at_character_boundary(text: String, at: proptest::sample::Index) {
            let at = at.index(text.len() + 1);
            let length = complete_len(&text.as_bytes()[..at]);
            prop_assert!(at - length < 4);
            prop_assert!(text.is_char_boundary(length));
        }
    }
}
