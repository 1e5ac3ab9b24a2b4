// Nodes that can have several owners.

trait Linked: Sized {
    fn table(io: &mut Io) -> &mut SharedTable<Self>;
    fn blank() -> Self;
    fn read_fields(io: &mut Io) -> Self;
    fn write_fields(&self, io: &mut Io);
}

macro_rules! linked {
    ($class:ty, $table:ident, $($link:ident),*) => {
        impl Linked for $class {
            fn table(io: &mut Io) -> &mut SharedTable<Self> {
                &mut io.tables.$table
            }

            fn blank() -> Self {
                Self { val: 0, $($link: Default::default()),* }
            }

            fn read_fields(io: &mut Io) -> Self {
                Self { val: io.read_integer() as _, $($link: Value::read(io)),* }
            }

            fn write_fields(&self, io: &mut Io) {
                io.write_integer(self.val as i64);
                $(Value::write(&self.$link, io);)*
            }
        }
    };
}

/// Addresses in the order of their insertion, as a search tree that branches by the bits of a
/// hash. A `HashMap` would take as long to compile as a small program.
struct Addresses(Vec<(usize, [u32; 4])>);

impl Addresses {
    /// Returns the position of an address, which it adds if necessary.
    #[inline(never)]
    fn position(&mut self, address: usize) -> usize {
        let entries: &mut [_] = &mut self.0;
        let length = entries.len();
        let mut hash = (address as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut at = 0;
        while at < length {
            if entries[at].0 == address {
                return at;
            }
            let child = &mut entries[at].1[(hash >> 62) as usize];
            if *child == 0 {
                *child = length as u32;
            }
            at = *child as usize;
            hash <<= 2;
        }
        self.0.push((address, [0; 4]));
        length
    }
}

/// The nodes of one kind, in the input and in the current snapshot.
struct SharedTable<N> {
    given: Vec<Rc<RefCell<N>>>,
    /// It begins with the given nodes once a table has been written.
    origins: Addresses,
    listed: Vec<Rc<RefCell<N>>>,
    rows: Addresses,
}

impl<N> Default for SharedTable<N> {
    fn default() -> Self {
        Self {
            given: Vec::new(),
            origins: Addresses(Vec::new()),
            listed: Vec::new(),
            rows: Addresses(Vec::new()),
        }
    }
}

impl<N: Linked> SharedTable<N> {
    /// Returns the node of a row of the input, which may be yet to come.
    #[inline(never)]
    fn node(&mut self, row: usize) -> Rc<RefCell<N>> {
        while self.given.len() <= row {
            self.given.push(Rc::new(RefCell::new(N::blank())));
        }
        self.given[row].clone()
    }

    /// Makes the program the only owner of its arguments. Their nodes then have no origin.
    fn release(io: &mut Io) {
        N::table(io).given.clear();
    }

    fn origin(&mut self, node: &Rc<RefCell<N>>) -> i64 {
        while let Some(given) = self.given.get(self.origins.0.len()) {
            self.origins.position(Rc::as_ptr(given) as usize);
        }
        match self.origins.position(Rc::as_ptr(node) as usize) {
            row if row < self.given.len() => row as i64,
            _ => -1,
        }
    }

    fn read(io: &mut Io) {
        io.take(b'[');
        let mut row = 0;
        while io.take(b'[') {
            std::mem::forget(N::table(io).node(row).replace(N::read_fields(io)));
            io.take(b']');
            row += 1;
        }
        io.take(b']');
    }

    fn write(io: &mut Io) {
        io.put(b"[");
        let mut row = 0;
        while row < N::table(io).listed.len() && io.admit() {
            let node = N::table(io).listed[row].clone();
            let origin = N::table(io).origin(&node);
            io.put(b"[");
            io.write_integer(origin);
            node.borrow().write_fields(io);
            io.close(b"],");
            row += 1;
        }
        N::table(io).listed.clear();
        N::table(io).rows.0.clear();
        io.close(b"],");
    }

    #[inline(never)]
    fn write_node(node: &Rc<RefCell<N>>, io: &mut Io) {
        let table = N::table(io);
        let row = table.rows.position(Rc::as_ptr(node) as usize);
        if row == table.listed.len() {
            table.listed.push(node.clone());
        }
        io.write_integer(row as i64);
    }
}

impl<N: Linked> Value for Option<Rc<RefCell<N>>> {
    fn read(io: &mut Io) -> Self {
        match io.read_integer() {
            -1 => None,
            row => Some(N::table(io).node(row as usize)),
        }
    }

    fn write(&self, io: &mut Io) {
        match self {
            Some(node) => SharedTable::write_node(node, io),
            None => io.put(b"-1,"),
        }
    }
}

/// Children or neighbours.
impl<N: Linked> Value for Vec<Rc<RefCell<N>>> {
    fn read(io: &mut Io) -> Self {
        let mut nodes = Vec::new();
        io.take(b'[');
        while !io.take(b']') {
            let row = io.read_integer();
            nodes.push(N::table(io).node(row as usize));
        }
        nodes
    }

    fn write(&self, io: &mut Io) {
        io.put(b"[");
        for node in self {
            SharedTable::write_node(node, io);
        }
        io.close(b"],");
    }
}
