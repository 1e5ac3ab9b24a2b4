//! Base64 as the decoders of other systems read it.

use base64::Engine as _;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};

/// Decoder that accepts any length, with and without padding.
const LENIENT: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

fn is_digit(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"+/".contains(&byte)
}

/// Decodes base64 and ignores characters that do not belong to it, as Ruby, Python and Node.js do.
pub fn decode(text: &str) -> Vec<u8> {
    let mut digits: Vec<u8> = text
        .bytes()
        .take_while(|byte| *byte != b'=')
        .filter(|byte| is_digit(*byte))
        .collect();
    // A single digit at the end has less than a byte.
    if digits.len() % 4 == 1 {
        digits.pop();
    }
    LENIENT.decode(digits).unwrap_or_default()
}

/// Decodes base64 in which only white space is ignored, as PHP does. Returns `None` for other text.
pub fn decode_strictly(text: &str) -> Option<Vec<u8>> {
    let text: String = text.split_ascii_whitespace().collect();
    let digits = text.trim_end_matches('=');
    let valid = digits.bytes().all(is_digit) && digits.len() % 4 != 1;
    valid.then(|| decode(digits))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn base64_is_decoded_leniently() {
        for text in [
            "aGVsbG8=",
            "aGVsbG8",
            "aGVs\nbG8=\n",
            " aGV*sbG8== ",
            "aGVsbG9",
        ] {
            assert!(decode(text).starts_with(b"hell"), "{text}");
        }
        assert_eq!(decode("aGVsbG8=\n"), b"hello");
        assert_eq!(decode("a"), b"");
        assert_eq!(decode(""), b"");
    }

    #[test]
    fn strict_decoder_ignores_only_white_space() {
        for text in ["aGVsbG8=", "aGVsbG8", "aGVs\n bG8=\n"] {
            assert_eq!(decode_strictly(text).unwrap(), b"hello", "{text}");
        }
        for text in ["aGV*sbG8=", "aGVsbG8=a", "a"] {
            assert_eq!(decode_strictly(text), None, "{text}");
        }
        assert_eq!(decode_strictly("").unwrap(), b"");
    }
}
