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
