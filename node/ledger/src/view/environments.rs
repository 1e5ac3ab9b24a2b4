//! Queries on environments.

use super::{View, decode};
use crate::environment::Environment;
use crate::keys;
use crate::store::{Store, StoreError};

impl<S: Store> View<S> {
    /// Returns an owner's environment.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn environment(&self, owner: &str, name: &str) -> Result<Option<Environment>, StoreError> {
        self.read(&keys::environment(owner, name))
    }

    /// Returns up to `limit` environments of one owner or of all, by owner and name. They begin behind
    /// the given owner and name.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn environments(
        &self,
        only: Option<&str>,
        behind: (&str, &str),
        limit: usize,
    ) -> Result<Vec<Environment>, StoreError> {
        let (from, to) = keys::environments(only);
        let from = from.max([keys::environment(behind.0, behind.1), vec![0]].concat());
        if from >= to {
            return Ok(Vec::new());
        }
        self.pairs((from, to))
            .take(limit)
            .map(|pair| pair.and_then(|(key, value)| decode(&key, &value)))
            .collect()
    }
}
