// The types that few signatures have: floating-point numbers, options and maps.

impl Value for f64 {
    fn read(io: &mut Io) -> Self {
        let sign = if io.take(b'-') { -1.0 } else { 1.0 };
        let start = io.at;
        while !matches!(io.input[io.at], b',' | b']' | b'}') {
            io.at += 1;
        }
        let text = std::str::from_utf8(&io.input[start..io.at]).unwrap_or("");
        sign * text.parse().unwrap_or(f64::NAN)
    }

    fn write(&self, io: &mut Io) {
        if !self.is_finite() {
            io.failure = b"!a number that is not finite";
        }
        io.put(format!("{self:?},").as_bytes());
    }
}

impl<T: Value> Value for Option<T> {
    fn read(io: &mut Io) -> Self {
        if io.take(b'n') {
            io.at += 3;
            return None;
        }
        Some(T::read(io))
    }

    fn write(&self, io: &mut Io) {
        match self {
            Some(value) => value.write(io),
            None => io.write_null(),
        }
    }
}

impl<K: Value + Eq + std::hash::Hash, V: Value> Value for HashMap<K, V> {
    fn read(io: &mut Io) -> Self {
        let mut entries = Self::new();
        io.take(b'{');
        while !io.take(b'}') {
            entries.insert(K::read(io), V::read(io));
        }
        entries
    }

    fn write(&self, io: &mut Io) {
        io.put(b"{");
        for (key, value) in self {
            let start = io.record.len();
            key.write(io);
            if !io.admit() {
                return;
            }
            if io.record[start] != b'"' {
                io.record.insert(start, b'"');
                io.close(b"\"");
            }
            io.close(b":");
            value.write(io);
        }
        io.close(b"},");
    }
}
