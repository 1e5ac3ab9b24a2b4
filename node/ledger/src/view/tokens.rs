//! Queries on API tokens.

use super::{View, decode};
use crate::keys;
use crate::store::{Store, StoreError};
use crate::token::{StoredToken, TokenHash, TokenKey, TokenTotals};

impl<S: Store> View<S> {
    /// Returns the counts of the tokens.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn token_totals(&self) -> Result<TokenTotals, StoreError> {
        Ok(self.read(keys::TOKEN_TOTALS)?.unwrap_or_default())
    }

    /// Returns whether the cluster has a token, or anything that belongs to an owner.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn has_owners(&self) -> Result<bool, StoreError> {
        let totals = self.token_totals()?;
        if totals.tokens > 0 || totals.file_keys > 0 {
            return Ok(true);
        }
        for (from, to) in keys::of_owners() {
            if self.store.first(&from, &to)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns whether a node of the cluster has ever asked for tokens. Before the rules
    /// [`RULES_SAFE_DEFAULTS`](quorun_model::RULES_SAFE_DEFAULTS), only what their bearers have left shows that.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn has_had_tokens(&self) -> Result<bool, StoreError> {
        Ok(self.token_totals()?.changes > 0 || self.has_owners()?)
    }

    /// Returns a token.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn token(&self, hash: TokenHash) -> Result<Option<StoredToken>, StoreError> {
        self.read(&keys::token(hash))
    }

    /// Returns all tokens, by hash.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn tokens(&self) -> Result<Vec<StoredToken>, StoreError> {
        self.pairs(keys::tokens())
            .map(|pair| pair.and_then(|(key, value)| decode(&key, &value)))
            .collect()
    }

    /// Returns the keys of the tokens that are in the nodes' files.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn file_token_keys(&self) -> Result<Vec<TokenKey>, StoreError> {
        self.pairs(keys::file_token_keys())
            .map(|pair| pair.and_then(|(key, value)| decode(&key, &value)))
            .collect()
    }
}
