//! Conversion of UTF-16, as PowerShell writes it, while it is copied.

use std::io::{self, Write};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};

/// Writer that turns text with the byte-order mark of UTF-16 into UTF-8, and passes all else on.
pub struct Utf8<'a> {
    to: &'a mut dyn Write,
    /// True until the first piece has shown the encoding.
    may_convert: bool,
    decoder: Option<Decoder>,
}

impl<'a> Utf8<'a> {
    pub fn new(to: &'a mut dyn Write, may_convert: bool) -> Self {
        Self {
            to,
            may_convert,
            decoder: None,
        }
    }

    /// Returns an error if the text ends within a character.
    pub fn finish(mut self) -> io::Result<()> {
        self.pass(&[], true)
    }

    fn pass(&mut self, bytes: &[u8], is_last: bool) -> io::Result<()> {
        let Some(decoder) = &mut self.decoder else {
            return self.to.write_all(bytes);
        };
        let room = decoder.max_utf8_buffer_length_without_replacement(bytes.len());
        let mut text = String::with_capacity(room.unwrap_or_default());
        match decoder
            .decode_to_string_without_replacement(bytes, &mut text, is_last)
            .0
        {
            DecoderResult::InputEmpty => self.to.write_all(text.as_bytes()),
            _ => Err(io::Error::other("begins as UTF-16, but is damaged")),
        }
    }
}

impl Write for Utf8<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !bytes.is_empty() && std::mem::take(&mut self.may_convert) {
            let wide = Encoding::for_bom(bytes).filter(|(encoding, _)| *encoding != UTF_8);
            self.decoder = wide.map(|(encoding, _)| encoding.new_decoder());
        }
        self.pass(bytes, false)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn convert(bytes: &[u8]) -> io::Result<Vec<u8>> {
        let mut out = Vec::new();
        let mut narrow = Utf8::new(&mut out, true);
        bytes
            .chunks(3)
            .try_for_each(|piece| narrow.write_all(piece))?;
        narrow.finish()?;
        Ok(out)
    }

    #[test]
    fn utf_16_is_converted_across_pieces() {
        for order in [u16::to_le_bytes, u16::to_be_bytes] {
            let wide = Vec::from_iter("\u{feff}4 é😀\n".encode_utf16().flat_map(order));
            assert_eq!(convert(&wide).unwrap(), "4 é😀\n".as_bytes());
            assert!(convert(&wide[..wide.len() - 1]).is_err());
        }
        assert_eq!(convert(b"4\0\xff\xff\xfe").unwrap(), b"4\0\xff\xff\xfe");
    }
}
