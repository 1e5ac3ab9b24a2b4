// Strings and characters.

impl Io {
    /// Reads a byte of a string, which may be escaped.
    #[inline(never)]
    fn read_byte(&mut self) -> u8 {
        let (byte, length): (u8, usize) = match self.input[self.at..] {
            [b'\\', b'u', _, _, high, low, ..] => {
                let digit = |hex: u8| (hex & 15) + 9 * (hex >> 6);
                (digit(high) * 16 + digit(low), 6)
            }
            [b'\\', b'b', ..] => (8, 2),
            [b'\\', b'f', ..] => (12, 2),
            [b'\\', b'n', ..] => (b'\n', 2),
            [b'\\', b'r', ..] => (b'\r', 2),
            [b'\\', b't', ..] => (b'\t', 2),
            [b'\\', byte, ..] => (byte, 2),
            _ => (self.input[self.at], 1),
        };
        self.at += length;
        byte
    }

    #[inline(never)]
    fn write_text(&mut self, mut text: &[u8]) {
        const HEX: &[u8; 16] = b"0123456789abcdef";
        self.put(b"\"");
        while let (&[byte, ref rest @ ..], []) = (text, self.failure) {
            if let 0..=31 | b'"' | b'\\' = byte {
                self.put(b"\\u00");
                self.put(&[HEX[byte as usize / 16], HEX[byte as usize % 16]]);
            } else {
                self.put(&[byte]);
            }
            text = rest;
        }
        self.put(b"\",");
    }
}

impl Value for String {
    fn read(io: &mut Io) -> Self {
        let mut bytes = Vec::new();
        io.take(b'"');
        while io.input[io.at] != b'"' {
            bytes.push(io.read_byte());
        }
        io.at += 1;
        String::from_utf8(bytes).unwrap_or_default()
    }

    fn write(&self, io: &mut Io) {
        io.write_text(self.as_bytes());
    }
}

impl Value for char {
    fn read(io: &mut Io) -> Self {
        io.take(b'"');
        let byte = io.read_byte();
        io.at += 1;
        byte as char
    }

    fn write(&self, io: &mut Io) {
        io.write_text(self.encode_utf8(&mut [0; 4]).as_bytes());
    }
}
