//! From nodes to the notation. A program has linked them, so they can have any shape.

use std::collections::{HashMap, HashSet, VecDeque};

use quorun_text::values::MAX_ITEMS;

use crate::signature::conform::list;
use crate::signature::heap::{Node, Pointer, reachable};
use crate::signature::{Mismatch, NodeKind};

/// The string behind each level of a `NextTreeNode`.
pub(in crate::signature) const END_OF_LEVEL: &str = "#";
const NULL: &str = "null";

/// Writes the values of one result.
#[derive(Debug, Default)]
pub(in crate::signature) struct Writer {
    /// Number of links that have been followed. Trees may share their subtrees, so a few nodes can
    /// stand for a huge value.
    steps: usize,
}

impl Writer {
    pub(in crate::signature) fn write(
        &mut self,
        kind: NodeKind,
        nodes: &[Node],
        root: Pointer,
    ) -> Result<String, Mismatch> {
        let Some(root) = root else {
            return Ok(list(&[]));
        };
        let items = match kind {
            NodeKind::List => values(nodes, &self.chain(nodes, root, 0)?),
            NodeKind::Random => self.random_list(nodes, root)?,
            NodeKind::Tree | NodeKind::Nary => self.tree(kind, nodes, root)?,
            NodeKind::Graph => self.graph(nodes, root)?,
            NodeKind::NextTree => self.levels(nodes, root)?,
        };
        Ok(list(&items))
    }

    fn spend(&mut self, steps: usize) -> Result<(), Mismatch> {
        self.steps += steps;
        if self.steps > MAX_ITEMS {
            return Err(Mismatch::new(format!("has more than {MAX_ITEMS} items")));
        }
        Ok(())
    }

    /// Returns the rows along the link with this index.
    fn chain(&mut self, nodes: &[Node], first: usize, link: usize) -> Result<Vec<usize>, Mismatch> {
        let mut rows = Vec::new();
        let mut seen = HashSet::from([first]);
        let mut row = first;
        loop {
            self.spend(1)?;
            rows.push(row);
            match nodes[row].links[link] {
                None => return Ok(rows),
                Some(next) if seen.insert(next) => row = next,
                Some(next) => return Err(cycle(&nodes[row], &nodes[next])),
            }
        }
    }

    fn random_list(&mut self, nodes: &[Node], head: usize) -> Result<Vec<String>, Mismatch> {
        let rows = self.chain(nodes, head, 0)?;
        let positions: HashMap<usize, usize> = rows.iter().copied().zip(0..).collect();
        let pairs = rows.iter().map(|row| {
            let Node { val, links, .. } = &nodes[*row];
            match links[1].map(|random| positions.get(&random)) {
                None => Ok(format!("[{val},{NULL}]")),
                Some(Some(position)) => Ok(format!("[{val},{position}]")),
                Some(None) => Err(Mismatch::new(format!(
                    "has a node with the val {val} whose random pointer leaves the list"
                ))),
            }
        });
        pairs.collect()
    }

    fn tree(
        &mut self,
        kind: NodeKind,
        nodes: &[Node],
        root: usize,
    ) -> Result<Vec<String>, Mismatch> {
        check_acyclic(nodes, root)?;
        let mut items = values(nodes, &[root]);
        let mut parents = VecDeque::from([root]);
        while let Some(parent) = parents.pop_front() {
            let children = &nodes[parent].links;
            self.spend(children.len())?;
            if kind.has_list() {
                check_complete(&nodes[parent])?;
                items.push(NULL.to_owned());
            }
            for child in children {
                items.push(child.map_or_else(|| NULL.to_owned(), |row| nodes[row].val.to_string()));
                parents.extend(child);
            }
        }

        while items.last().is_some_and(|item| item == NULL) {
            items.pop();
        }
        Ok(items)
    }

    /// The neighbours are sorted, because their order is no property of a graph.
    fn graph(&mut self, nodes: &[Node], root: usize) -> Result<Vec<String>, Mismatch> {
        let mut rows = reachable(nodes, Some(root));
        rows.sort_by_key(|row| nodes[*row].val);
        if rows[0] != root
            || rows
                .iter()
                .zip(1..)
                .any(|(row, val)| nodes[*row].val != val)
        {
            return Err(Mismatch::new(format!(
                "should be the node 1 of a graph whose {0} nodes have each val from 1 to {0}",
                rows.len()
            )));
        }

        let mut items = Vec::new();
        for row in rows {
            check_complete(&nodes[row])?;
            self.spend(nodes[row].links.len())?;
            let mut neighbours = Vec::from_iter(nodes[row].links.iter().flatten().copied());
            neighbours.sort_by_key(|row| nodes[*row].val);
            items.push(list(&values(nodes, &neighbours)));
        }
        Ok(items)
    }

    fn levels(&mut self, nodes: &[Node], root: usize) -> Result<Vec<String>, Mismatch> {
        const NEXT: usize = 2;
        let mut items = Vec::new();
        let mut firsts = HashSet::from([root]);
        let mut first = root;
        loop {
            let rows = self.chain(nodes, first, NEXT)?;
            items.extend(values(nodes, &rows));
            items.push(format!("{END_OF_LEVEL:?}"));

            let mut parents = rows.iter().map(|row| &nodes[*row]);
            match parents.find_map(|node| Some((node, node.links[0].or(node.links[1])?))) {
                None => return Ok(items),
                Some((_, child)) if firsts.insert(child) => first = child,
                Some((parent, child)) => return Err(cycle(parent, &nodes[child])),
            }
        }
    }
}

fn values(nodes: &[Node], rows: &[usize]) -> Vec<String> {
    rows.iter().map(|row| nodes[*row].val.to_string()).collect()
}

fn check_complete(node: &Node) -> Result<(), Mismatch> {
    if node.links.contains(&None) {
        return Err(Mismatch::new(format!(
            "has a node with the val {} whose list contains null",
            node.val
        )));
    }
    Ok(())
}

/// Searches depth first for a node that links to one of its ancestors.
fn check_acyclic(nodes: &[Node], root: usize) -> Result<(), Mismatch> {
    let mut is_ancestor = HashMap::from([(root, true)]);
    let mut path = vec![(root, nodes[root].links.iter().flatten())];
    while let Some((parent, children)) = path.last_mut() {
        let Some(&child) = children.next() else {
            is_ancestor.insert(*parent, false);
            path.pop();
            continue;
        };
        match is_ancestor.get(&child) {
            Some(true) => return Err(cycle(&nodes[*parent], &nodes[child])),
            Some(false) => {}
            None => {
                is_ancestor.insert(child, true);
                path.push((child, nodes[child].links.iter().flatten()));
            }
        }
    }
    Ok(())
}

fn cycle(from: &Node, to: &Node) -> Mismatch {
    Mismatch::new(format!(
        "has a cycle: the node with the val {} links back to the node with the val {}",
        from.val, to.val
    ))
}
