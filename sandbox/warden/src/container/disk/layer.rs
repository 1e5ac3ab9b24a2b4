//! The layer of a container: paths of an earlier checkpoint that the node has added to the image.
//!
//! A restore keeps those that are the same in its checkpoint, and removes or replaces the others. The
//! tracker still compares with the image alone, so checkpoints do not depend on any layer.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use quorun_warden::checkpoint::{LAYER_LIST, LayerList, State};

use super::journal::{Held, Journal};
use super::paths::split;

pub(super) struct Layer(LayerList);

/// Relation of a layer to a checkpoint.
pub(super) struct Overlap {
    /// For each record of the checkpoint in their order, whether its path need not be touched.
    is_kept: Vec<bool>,
    /// Paths that the checkpoint lacks.
    pub(super) surplus: BTreeSet<Vec<u8>>,
}

impl Overlap {
    /// Returns the records whose paths are kept, or the others.
    pub(super) fn select<'a>(
        &'a self,
        records: &'a BTreeMap<Vec<u8>, Held>,
        are_kept: bool,
    ) -> impl Iterator<Item = (&'a Vec<u8>, &'a Held)> {
        let all = records.iter().zip(&self.is_kept);
        all.filter_map(move |(record, is_kept)| (*is_kept == are_kept).then_some(record))
    }
}

impl Layer {
    /// Reads and removes the list of the layer's paths. Without one, the layer is empty.
    pub(super) fn take(root: &Path) -> io::Result<Self> {
        let file = root.join(&LAYER_LIST[1..]);
        let bytes = match std::fs::read(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(Self(LayerList::new()));
            }
            read => read?,
        };
        std::fs::remove_file(file)?;
        postcard::from_bytes(&bytes)
            .map(Self)
            .map_err(io::Error::other)
    }

    /// Compares the two sorted lists in one pass, because a start waits for it.
    pub(super) fn compare(&mut self, journal: &Journal) -> Overlap {
        let mut own = std::mem::take(&mut self.0).into_iter().peekable();
        let mut is_kept = Vec::with_capacity(journal.records.len());
        let mut surplus = BTreeSet::new();
        for (path, held) in &journal.records {
            while let Some((earlier, _)) = own.next_if(|(other, _)| other < path) {
                surplus.insert(earlier);
            }
            let same = own.next_if(|(other, _)| other == path);
            is_kept.push(same.is_some_and(|(path, digest)| match &held.state {
                State::Present(inode) if !surplus.contains(split(&path).0) => {
                    inode.layer_digest() == Some(digest)
                }
                _ => {
                    surplus.insert(path);
                    false
                }
            }));
        }
        surplus.extend(own.map(|(path, _)| path));
        if is_kept.contains(&true) {
            // A change in a directory changes its time.
            let all = journal.records.keys().zip(&is_kept);
            let written = all.filter_map(|(path, is_kept)| (!is_kept).then_some(path));
            let directories =
                BTreeSet::from_iter(written.chain(&surplus).map(|path| split(path).0));
            for (path, is_kept) in journal.records.keys().zip(&mut is_kept) {
                *is_kept &= !directories.contains(&path[..]);
            }
        }
        Overlap { is_kept, surplus }
    }
}
