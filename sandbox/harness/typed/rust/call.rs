// Reads and writes the values of a signature in Rust. The module `signature` of the crate
// `languages` describes the protocol.
//
// It is compiled and optimized with each program. So it has plain loops, uses little of the generic
// library, and is divided into parts that a signature includes only if it needs them.

/// The state of a case.
struct Io {
    input: &'static [u8],
    at: usize,
    /// The record so far. Each value in it is followed by a comma.
    record: Vec<u8>,
    items: usize,
    /// The record that replaces it, unless this is empty.
    failure: &'static [u8],
    tables: Tables,
}

impl Io {
    /// Skips a separator, and then a byte if it follows.
    #[inline(never)]
    fn take(&mut self, byte: u8) -> bool {
        if let b',' | b':' = self.input[self.at] {
            self.at += 1;
        }
        let follows = self.input[self.at] == byte;
        self.at += follows as usize;
        follows
    }

    #[inline(never)]
    fn read_integer(&mut self) -> i64 {
        let is_key = self.take(b'"');
        let sign: i64 = if self.take(b'-') { -1 } else { 1 };
        let mut number: i64 = 0;
        while let digit @ b'0'..=b'9' = self.input[self.at] {
            number = number * 10 + sign * (digit - b'0') as i64;
            self.at += 1;
        }
        self.at += is_key as usize;
        number
    }

    #[inline(never)]
    fn put(&mut self, bytes: &[u8]) {
        if self.record.len() + bytes.len() > 64 << 20 {
            self.failure = b"!it is larger than 64 MiB";
        } else {
            self.record.extend_from_slice(bytes);
        }
    }

    /// Appends bytes in the place of the last value's comma.
    #[inline(never)]
    fn close(&mut self, bytes: &[u8]) {
        if let [.., b','] = *self.record {
            self.record.pop();
        }
        self.put(bytes);
    }

    /// Counts an item of the result, and returns whether it is to be written.
    fn admit(&mut self) -> bool {
        self.items += 1;
        if self.items > 2_000_000 {
            self.failure = b"!it has more than 2,000,000 items";
        }
        self.failure.is_empty()
    }

    fn write_integer(&mut self, number: i64) {
        if number < 0 {
            self.put(b"-");
        }
        self.put_digits(number.unsigned_abs());
        self.put(b",");
    }

    #[inline(never)]
    fn put_digits(&mut self, number: u64) {
        if number > 9 {
            self.put_digits(number / 10);
        }
        self.put(&[b'0' + (number % 10) as u8]);
    }

    fn write_null(&mut self) {
        self.put(b"null,");
    }

    fn write_empty_table(&mut self) {
        self.put(b"[],");
    }

    fn begin_snapshot(&mut self) {
        self.put(b"[");
    }

    fn end_snapshot(&mut self) {
        self.close(b"],");
    }
}

trait Value {
    fn read(io: &mut Io) -> Self;
    fn write(&self, io: &mut Io);
}

/// A type that a function may return for an integer. Older problems have unsigned ones.
#[diagnostic::on_unimplemented(message = "the function returns `{Self}`, and not an integer")]
trait Integer {
    fn widen(self) -> i64;
}

macro_rules! integers {
    ($($kind:ty)*) => {$(
        #[diagnostic::do_not_recommend]
        impl Integer for $kind {
            fn widen(self) -> i64 {
                self as i64
            }
        }

        impl Value for $kind {
            fn read(io: &mut Io) -> Self {
                io.read_integer() as Self
            }

            fn write(&self, io: &mut Io) {
                io.write_integer(*self as i64);
            }
        }
    )*};
}
integers!(i32 i64 u32);

impl Value for bool {
    fn read(io: &mut Io) -> Self {
        let value = io.take(b't');
        io.at += if value { 3 } else { 5 };
        value
    }

    fn write(&self, io: &mut Io) {
        io.put(if *self { b"true," } else { b"false," });
    }
}

impl<T: Value> Value for Vec<T> {
    fn read(io: &mut Io) -> Self {
        let mut items = std::mem::ManuallyDrop::new(Vec::new());
        io.take(b'[');
        while !io.take(b']') {
            items.push(T::read(io));
        }
        std::mem::ManuallyDrop::into_inner(items)
    }

    fn write(&self, io: &mut Io) {
        io.put(b"[");
        let mut items: &[T] = self;
        while let [item, rest @ ..] = items {
            if !io.admit() {
                return;
            }
            item.write(io);
            items = rest;
        }
        io.close(b"],");
    }
}

pub fn run() {
    each_case(|input| {
        // Nodes would be dropped by recursion.
        let mut io = std::mem::ManuallyDrop::new(Io {
            input,
            at: 1,
            record: Vec::new(),
            items: 0,
            failure: b"",
            tables: Tables::default(),
        });
        io.put(b"=[");
        case(&mut io);
        io.close(b"]");
        match io.failure {
            [] => std::mem::take(&mut io.record).leak(),
            failure => failure,
        }
    });
}
