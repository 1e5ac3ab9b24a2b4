//! Queries on the cluster's identity, and on the files that it has had.

use std::collections::BTreeSet;

use quorun_model::file::FileHash;
use uuid::Uuid;

use super::{View, malformed};
use crate::keys;
use crate::store::{Store, StoreError};

impl<S: Store> View<S> {
    /// Returns the random identity of the cluster, once it has one.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn identity(&self) -> Result<Option<Uuid>, StoreError> {
        self.read(keys::IDENTITY)
    }

    /// Returns the files whose last record was removed, and that are not forgotten yet. Some may have
    /// been stored again.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn gone_files(&self) -> Result<BTreeSet<FileHash>, StoreError> {
        self.pairs(keys::gone_files())
            .map(|pair| {
                let (key, _) = pair?;
                keys::hash_of_gone_file(&key).ok_or_else(|| malformed(&key))
            })
            .collect()
    }
}
