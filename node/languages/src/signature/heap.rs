//! The tables of nodes that a harness reads and writes.

use std::collections::HashSet;
use std::ops::{Index, IndexMut};

use quorun_text::values::Value;

use super::conform::{int, list};
use super::{Mismatch, NodeKind};

/// Index of a node's row, or none.
pub(super) type Pointer = Option<usize>;

#[derive(Debug)]
pub(super) struct Node {
    pub(super) val: i32,
    /// One for each link of its kind, or the items of its list of nodes.
    pub(super) links: Vec<Pointer>,
    /// Its row in the input, if a harness has returned one of the arguments' nodes.
    pub(super) origin: Pointer,
}

/// A table for each kind. Every link refers to a row of its own table.
#[derive(Debug, Default)]
pub(super) struct Heap([Vec<Node>; NodeKind::ALL.len()]);

impl Index<NodeKind> for Heap {
    type Output = Vec<Node>;

    fn index(&self, kind: NodeKind) -> &Vec<Node> {
        &self.0[kind as usize]
    }
}

impl IndexMut<NodeKind> for Heap {
    fn index_mut(&mut self, kind: NodeKind) -> &mut Vec<Node> {
        &mut self.0[kind as usize]
    }
}

impl Heap {
    /// Reads the tables of a snapshot.
    pub(super) fn read(kinds: &[NodeKind], tables: &[Value<'_>]) -> Result<Self, Mismatch> {
        if tables.len() != kinds.len() {
            return Err(malformed());
        }
        let mut heap = Self::default();
        for (kind, table) in kinds.iter().zip(tables) {
            let rows = parts(table)?;
            for row in rows {
                heap[*kind].push(read_row(*kind, row, rows.len())?);
            }
        }
        Ok(heap)
    }

    /// Returns a table as a harness reads it.
    pub(super) fn table(&self, kind: NodeKind) -> String {
        let rows = self[kind].iter().map(|node| {
            let links = Vec::from_iter(node.links.iter().copied().map(write_pointer)).join(",");
            if kind.has_list() {
                format!("[{},[{links}]]", node.val)
            } else {
                format!("[{},{links}]", node.val)
            }
        });
        list(&Vec::from_iter(rows))
    }
}

fn read_row(kind: NodeKind, row: &Value<'_>, rows: usize) -> Result<Node, Mismatch> {
    let (origin, val, links) = match parts(row)? {
        [origin, val, links] if kind.has_list() => (origin, val, parts(links)?),
        [origin, val, links @ ..] if links.len() == kind.links().len() => (origin, val, links),
        _ => return Err(malformed()),
    };
    let links = links.iter().map(|link| read_pointer(link, rows));
    Ok(Node {
        val: int(val)
            .map_err(|error| Mismatch::new(format!("has a node whose val {}", error.message)))?,
        links: links.collect::<Result<_, _>>()?,
        origin: read_pointer(origin, usize::MAX)?,
    })
}

/// Returns the items of a list that the protocol prescribes.
pub(super) fn parts<'a>(value: &'a Value<'_>) -> Result<&'a [Value<'a>], Mismatch> {
    match value {
        Value::List(items) => Ok(items),
        _ => Err(malformed()),
    }
}

/// Returns the error for a record that no harness writes.
pub(super) fn malformed() -> Mismatch {
    Mismatch::new("cannot be read: the program has damaged or forged it")
}

/// Reads a pointer into a table with this number of rows.
pub(super) fn read_pointer(value: &Value<'_>, rows: usize) -> Result<Pointer, Mismatch> {
    let number = value.integer().ok_or_else(malformed)?;
    match usize::try_from(number) {
        Ok(row) if row < rows => Ok(Some(row)),
        _ if number == -1 => Ok(None),
        _ => Err(malformed()),
    }
}

pub(super) fn write_pointer(pointer: Pointer) -> String {
    pointer.map_or_else(|| "-1".to_owned(), |row| row.to_string())
}

/// Returns the rows that can be reached from a node, each once and the nearest first.
pub(super) fn reachable(nodes: &[Node], root: Pointer) -> Vec<usize> {
    let mut rows = Vec::from_iter(root);
    let mut seen: HashSet<usize> = root.into_iter().collect();
    let mut next = 0;
    while let Some(&row) = rows.get(next) {
        next += 1;
        for &linked in nodes[row].links.iter().flatten() {
            if seen.insert(linked) {
                rows.push(linked);
            }
        }
    }
    rows
}
