//! From the notation to nodes.

use quorun_text::values::Value;

use crate::signature::conform::{int, items, unexpected};
use crate::signature::heap::{Node, Pointer, reachable};
use crate::signature::{Mismatch, NodeKind};

/// Maximum number of nodes in a table. With a copy of each, a record still has few enough items.
const MAX_NODES: usize = 150_000;

/// Appends the nodes of a value to their table, in its order, and returns the first.
pub(in crate::signature) fn read(
    kind: NodeKind,
    value: &Value<'_>,
    nodes: &mut Vec<Node>,
) -> Result<Pointer, Mismatch> {
    if value.is_null() {
        return Ok(None);
    }
    let items = items(value, &format!("a {}, written as a list", kind.name()))?;
    let first = nodes.len();
    let mut reader = Reader {
        kind,
        nodes,
        first,
        count: items.len(),
        nulls: 0,
    };
    for (index, item) in items.iter().enumerate() {
        reader.item(index, item).map_err(|error| error.at(index))?;
    }

    if nodes.len() == first {
        return Ok(None);
    }
    if kind == NodeKind::Graph && reachable(nodes, Some(first)).len() < items.len() {
        return Err(Mismatch::new(
            "should be a graph whose nodes can all be reached from the first",
        ));
    }
    Ok(Some(first))
}

struct Reader<'a> {
    kind: NodeKind,
    nodes: &'a mut Vec<Node>,
    /// Row of the value's first node.
    first: usize,
    /// Number of the value's items.
    count: usize,
    /// Number of nulls that a tree has had so far.
    nulls: usize,
}

impl Reader<'_> {
    fn item(&mut self, index: usize, item: &Value<'_>) -> Result<(), Mismatch> {
        match self.kind {
            NodeKind::List => self.add(int(item)?, vec![self.row(index + 1)]),
            NodeKind::Random => self.random_node(index, item),
            NodeKind::Graph => self.graph_node(index, item),
            NodeKind::Tree | NodeKind::NextTree | NodeKind::Nary if item.is_null() => {
                self.nulls += 1;
                Ok(())
            }
            NodeKind::Tree | NodeKind::NextTree => {
                let row = self.nodes.len();
                // Behind the root, each node in turn has two places for its children.
                if let Some(place) = index.checked_sub(1) {
                    self.parent(Some(place / 2))?.links[place % 2] = Some(row);
                }
                self.add(int(item)?, vec![None; self.kind.links().len()])
            }
            NodeKind::Nary => {
                let row = self.nodes.len();
                if index > 0 {
                    self.parent(self.nulls.checked_sub(1))?
                        .links
                        .push(Some(row));
                }
                self.add(int(item)?, Vec::new())
            }
        }
    }

    fn random_node(&mut self, index: usize, item: &Value<'_>) -> Result<(), Mismatch> {
        const EXPECTED: &str = "a pair of a val and a position";
        let [val, position] = items(item, EXPECTED)? else {
            return Err(unexpected(EXPECTED, item));
        };
        let val = int(val).map_err(|error| error.at(0))?;

        let mut random = None;
        if !position.is_null() {
            random = Some(self.numbered(position, 0).map_err(|error| error.at(1))?);
        }
        self.add(val, vec![self.row(index + 1), random])
    }

    fn graph_node(&mut self, index: usize, item: &Value<'_>) -> Result<(), Mismatch> {
        let mut links = Vec::new();
        for (place, number) in items(item, "a list of neighbours")?.iter().enumerate() {
            let row = self.numbered(number, 1).map_err(|error| error.at(place))?;
            links.push(Some(row));
        }
        self.add(index as i32 + 1, links)
    }

    /// Returns the row of an item, where each item is a node.
    fn row(&self, index: usize) -> Pointer {
        (index < self.count).then_some(self.first + index)
    }

    /// Returns the row of the node with this number, if the first has the number `base`.
    fn numbered(&self, number: &Value<'_>, base: usize) -> Result<usize, Mismatch> {
        let index = usize::try_from(int(number)?)
            .ok()
            .and_then(|n| n.checked_sub(base));
        index
            .and_then(|index| self.row(index))
            .ok_or_else(|| unexpected(&format!("from {base} to {}", base + self.count - 1), number))
    }

    fn parent(&mut self, position: Option<usize>) -> Result<&mut Node, Mismatch> {
        let parent = position.and_then(|position| self.nodes.get_mut(self.first + position));
        parent.ok_or_else(|| Mismatch::new("should be null, because no node can be its parent"))
    }

    fn add(&mut self, val: i32, links: Vec<Pointer>) -> Result<(), Mismatch> {
        if self.nodes.len() == MAX_NODES {
            return Err(Mismatch::new(format!(
                "exceeds the limit of {MAX_NODES} nodes"
            )));
        }
        self.nodes.push(Node {
            val,
            links,
            origin: None,
        });
        Ok(())
    }
}
