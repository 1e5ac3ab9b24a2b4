// Lists whose nodes own their successors. Such nodes move, so they have no origin.

/// The value and the link of each node, in the input and in the current snapshot.
#[derive(Default)]
struct BoxedTable {
    given: Vec<(i64, i64)>,
    listed: Vec<(i64, i64)>,
}

impl BoxedTable {
    fn read(io: &mut Io) {
        io.take(b'[');
        while io.take(b'[') {
            let row = (io.read_integer(), io.read_integer());
            io.tables.list_node.given.push(row);
            io.take(b']');
        }
        io.take(b']');
    }

    fn write(io: &mut Io) {
        io.put(b"[");
        let mut row = 0;
        while let Some(&(val, next)) = io.tables.list_node.listed.get(row) {
            io.put(b"[-1,");
            io.write_integer(val);
            io.write_integer(next);
            io.close(b"],");
            row += 1;
        }
        io.tables.list_node.listed.clear();
        io.close(b"],");
    }
}

impl Value for Option<Box<ListNode>> {
    fn read(io: &mut Io) -> Self {
        let mut head = None;
        let mut tail = &mut head;
        let mut row = io.read_integer();
        while let Some(&(val, next)) = io.tables.list_node.given.get(row as usize) {
            let val = val as _;
            tail = &mut tail.insert(Box::new(ListNode { val, next: None })).next;
            row = next;
        }
        head
    }

    fn write(&self, io: &mut Io) {
        let mut row = io.tables.list_node.listed.len() as i64;
        io.write_integer(if self.is_some() { row } else { -1 });

        let mut link = self;
        while let Some(node) = link {
            if !io.admit() {
                return;
            }
            link = &node.next;
            row += 1;
            let next = if link.is_some() { row } else { -1 };
            io.tables.list_node.listed.push((node.val as i64, next));
        }
    }
}
