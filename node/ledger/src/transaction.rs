//! Transactions: the writes of the rules are collected on top of a store, then committed or dropped
//! as a whole.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;
use quorun_model::NodeId;

use crate::command::Reply;
use crate::counters::Counters;
use crate::event::Event;
use crate::keys;
use crate::node::Node;
use crate::record::Record;
use crate::store::{Pair, Store, StoreError, Writes};
use crate::tombstone_cache::TombstoneCache;
use crate::view::View;

/// Result of applying a batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Applied {
    /// One reply for each command, in order.
    pub replies: Vec<Reply>,
    /// Events for all nodes, in the order in which they occurred.
    pub events: Vec<Event>,
}

/// Batches applied on top of a store, not yet committed to it.
///
/// The ledger has the following invariants between two batches:
///
/// - A job is queued if and only if exactly one queue entry refers to it. A job is running if and
///   only if exactly one node holds its current attempt.
/// - A node's `busy` is the number of attempts that it holds, and never exceeds its slots.
/// - A finished job has an outcome, no queue entry, and one entry in the expiry index. If the age
///   index already covers it, it also has one entry there, or among the finished jobs with a
///   pending callback. These two indexes contain only finished jobs.
/// - Each counter equals the sum that it stands for. The state hash covers every record except the
///   counters.
#[derive(Debug)]
pub struct Transaction<S> {
    layer: Layer<S>,
    /// The ledger's counters. Written to the store's record at the end.
    pub(crate) counters: Counters,
    /// All nodes, as of this transaction.
    pub(crate) nodes: BTreeMap<NodeId, Node>,
    changed_nodes: BTreeSet<NodeId>,
    pub(crate) events: Vec<Event>,
}

/// Cached state with which a transaction begins: the counters and the nodes. The only writer of a
/// store can pass the state at the end of one transaction to the next one, which then does not have
/// to read it.
#[derive(Clone, Debug)]
pub struct CachedState {
    counters: Counters,
    nodes: BTreeMap<NodeId, Node>,
}

impl CachedState {
    /// Reads the state from `store`.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn of(store: impl Store) -> Result<Self, StoreError> {
        let view = View::new(store);
        Ok(Self {
            counters: view.counters()?,
            nodes: view.nodes()?.into_iter().map(|n| (n.id, n)).collect(),
        })
    }
}

impl<S: Store> Transaction<S> {
    /// Begins a transaction on top of `store`.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn begin(store: S) -> Result<Self, StoreError> {
        let state = CachedState::of(&store)?;
        Ok(Self::after(store, state))
    }

    /// Begins a transaction on top of `store`, whose current state is `state`.
    pub fn after(store: S, state: CachedState) -> Self {
        Self {
            layer: Layer {
                store,
                writes: Writes::new(),
                tombstones: RefCell::default(),
            },
            counters: state.counters,
            nodes: state.nodes,
            changed_nodes: BTreeSet::new(),
            events: Vec::new(),
        }
    }

    /// Ends the transaction and returns its writes. The caller must commit them atomically before
    /// it reads anything else.
    ///
    /// The transaction has read every record that the writes replace or remove, except the
    /// counters.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn finish(self) -> Result<Writes, StoreError> {
        self.end().map(|(writes, _)| writes)
    }

    /// Like [`finish`](Self::finish), but also returns the cached state for the transaction that
    /// follows once the writes are committed.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn end(mut self) -> Result<(Writes, CachedState), StoreError> {
        for id in std::mem::take(&mut self.changed_nodes) {
            if let Some(node) = self.nodes.get(&id) {
                let value = node.to_record();
                self.put_bytes(keys::node(id), value)?;
            }
        }
        let counters = self.counters.encode();
        self.layer
            .write(keys::COUNTERS.to_vec(), Some(counters.into()));
        let state = CachedState {
            counters: self.counters,
            nodes: self.nodes,
        };
        Ok((self.layer.writes, state))
    }

    /// The ledger as of this transaction. Excludes changes to nodes and counters, which are in the
    /// fields of these names.
    pub(crate) fn view(&self) -> View<&Layer<S>> {
        View::new(&self.layer)
    }

    /// Returns the first pair in a range of keys, as of this transaction.
    pub(crate) fn first(&self, from: &[u8], to: &[u8]) -> Result<Option<Pair>, StoreError> {
        self.layer.first(from, to)
    }

    /// Returns the last pair in a range of keys, as of this transaction.
    pub(crate) fn last(&self, from: &[u8], to: &[u8]) -> Result<Option<Pair>, StoreError> {
        self.layer.last(from, to)
    }

    /// Writes a record.
    pub(crate) fn put<T: Record>(&mut self, key: Vec<u8>, value: &T) -> Result<(), StoreError> {
        self.put_bytes(key, value.to_record())
    }

    /// Writes a record under a key that does not exist yet. This saves reading the old value, which
    /// is most of the cost of a write. If the key did exist, the state hash would become wrong.
    pub(crate) fn put_new<T: Record>(&mut self, key: Vec<u8>, value: &T) {
        debug_assert!(
            !matches!(self.layer.get(&key), Ok(Some(_))),
            "a record is there already under {}",
            key.escape_ascii()
        );
        self.write(key, value.to_record());
    }

    fn put_bytes(&mut self, key: Vec<u8>, value: Vec<u8>) -> Result<(), StoreError> {
        if let Some(old) = self.layer.get(&key)? {
            self.counters.hash.remove(&key, &old);
        }
        self.write(key, value);
        Ok(())
    }

    fn write(&mut self, key: Vec<u8>, value: Vec<u8>) {
        self.counters.hash.add(&key, &value);
        self.layer.write(key, Some(value.into()));
    }

    /// Removes a record if it exists.
    pub(crate) fn remove(&mut self, key: Vec<u8>) -> Result<(), StoreError> {
        self.take(key).map(drop)
    }

    /// Removes a record, and returns whether it existed.
    pub(crate) fn take(&mut self, key: Vec<u8>) -> Result<bool, StoreError> {
        let Some(old) = self.layer.get(&key)? else {
            return Ok(false);
        };
        self.counters.hash.remove(&key, &old);
        self.layer.write(key, None);
        Ok(true)
    }

    /// Returns a node for modification.
    pub(crate) fn node_mut(&mut self, id: NodeId) -> Option<&mut Node> {
        let node = self.nodes.get_mut(&id)?;
        self.changed_nodes.insert(id);
        Some(node)
    }

    /// Deletes the record of a node that holds no attempts any more.
    pub(crate) fn forget_node(&mut self, id: NodeId) -> Result<(), StoreError> {
        self.nodes.remove(&id);
        self.changed_nodes.remove(&id);
        self.remove(keys::node(id))
    }

    /// Inserts or replaces a node's record.
    pub(crate) fn set_node(&mut self, node: Node) {
        self.changed_nodes.insert(node.id);
        self.nodes.insert(node.id, node);
    }
}

/// Uncommitted writes on top of a store. They hide the store's values.
#[derive(Debug)]
pub(crate) struct Layer<S> {
    store: S,
    writes: Writes,
    /// Ranges in which removals hide all records of the store.
    tombstones: RefCell<TombstoneCache>,
}

impl<S> Layer<S> {
    fn write(&mut self, key: Vec<u8>, value: Option<Bytes>) {
        if value.is_some() {
            self.tombstones.get_mut().written(&key);
        }
        self.writes.insert(key, value);
    }
}

fn between<'a>(from: &'a [u8], to: &'a [u8]) -> (Bound<&'a [u8]>, Bound<&'a [u8]>) {
    (Bound::Included(from), Bound::Excluded(to))
}

impl<S: Store> Store for Layer<S> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        match self.writes.get(key) {
            Some(written) => Ok(written.clone()),
            None => self.store.get(key),
        }
    }

    fn first(&self, from: &[u8], to: &[u8]) -> Result<Option<Pair>, StoreError> {
        let start = self.tombstones.borrow().end(from).map(<[u8]>::to_vec);
        let start = start.as_deref().unwrap_or(from);
        if start >= to {
            return Ok(None);
        }
        let mut removed = false;
        let mut below = self.store.first(start, to)?;
        let mut found = None;
        for (key, value) in self.writes.range::<[u8], _>(between(start, to)) {
            if below.as_ref().is_some_and(|(below, _)| below < key) {
                break;
            }
            if let Some(value) = value {
                found = Some((Bytes::copy_from_slice(key), value.clone()));
                break;
            }
            removed = true;
            if below.as_ref().is_some_and(|(below, _)| below == key) {
                let mut behind = key.clone();
                behind.push(0);
                below = self.store.first(&behind, to)?;
            }
        }
        let found = found.or(below);
        if removed {
            let end = found.as_ref().map_or(to, |(key, _)| key);
            self.tombstones.borrow_mut().note(from, end);
        }
        Ok(found)
    }

    fn last(&self, from: &[u8], to: &[u8]) -> Result<Option<Pair>, StoreError> {
        let mut to = to.to_vec();
        while from < to.as_slice() {
            let below = self.store.last(from, &to)?;
            let above = self.writes.range::<[u8], _>(between(from, &to)).next_back();
            match (below, above) {
                (below, None) => return Ok(below),
                (Some(below), Some((key, _))) if below.0 > key.as_slice() => {
                    return Ok(Some(below));
                }
                (_, Some((key, Some(value)))) => {
                    return Ok(Some((Bytes::copy_from_slice(key), value.clone())));
                }
                (_, Some((key, None))) => to.clone_from(key),
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::store::MemoryStore;

    /// Only a few keys, so that the steps often hit the same ones.
    fn key() -> impl Strategy<Value = u8> {
        0_u8..24
    }

    proptest! {
        #[test]
        fn layer_reads_like_committed_store(
            stored in prop::collection::btree_set(key(), 0..16),
            steps in prop::collection::vec((key(), any::<bool>(), key(), key()), 1..60),
        ) {
            let mut store = MemoryStore::default();
            let value = Bytes::from_static(b"stored");
            store.commit(stored.iter().map(|key| (vec![*key], Some(value.clone()))).collect());
            let mut layer = Layer { store, writes: Writes::new(), tombstones: RefCell::default() };
            let mut there: BTreeSet<u8> = stored;
            for (key, written, from, to) in steps {
                if written {
                    there.insert(key);
                    layer.write(vec![key], Some(Bytes::from_static(b"written")));
                } else {
                    there.remove(&key);
                    layer.write(vec![key], None);
                }
                // Repeated queries with the same start use the tombstone cache.
                for (from, to) in [(from, to), (0, 24), (0, to), (from, 24)] {
                    let expected = |mut keys: std::collections::btree_set::Range<'_, u8>, back| {
                        let key: Option<&u8> = if back { keys.next_back() } else { keys.next() };
                        key.map(|key| vec![*key])
                    };
                    let range = || there.range(from..to.max(from));
                    let seen = |pair: Option<Pair>| pair.map(|(key, _)| key.to_vec());
                    let first = layer.first(&[from], &[to]).unwrap();
                    prop_assert_eq!(seen(first), expected(range(), false));
                    let last = layer.last(&[from], &[to]).unwrap();
                    prop_assert_eq!(seen(last), expected(range(), true));
                }
            }
        }
    }
}
