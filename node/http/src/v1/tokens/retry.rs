//! Requests for tokens that have an idempotency key.
//!
//! A retry must get the same secret from any node, and no node may store it. So the secret is a keyed
//! hash of a random salt. The ledger has the salt, and the hash's key follows from the caller's secret
//! and the idempotency key. Neither a backup nor a revoked token of an admin is enough to compute it.

use bytes::Bytes;
use http::HeaderMap;
use quorun_ledger::token::{StoredToken, TokenHash, TokenOrigin, id_of};
use serde_json::Value;

use super::request::internal;
use crate::access::secret::{self, Source};
use crate::error::{ApiError, ErrorType};
use crate::middleware::authorization::presented;
use crate::request::idempotency::idempotency;

/// Context of the key's derivation. With another text, no retry would find its token.
const KEY_CONTEXT: &str = "quorun tokens: key of a repeatable request, version 1";

/// A request that gets the same token each time.
pub(super) struct RepeatableRequest {
    key: [u8; 32],
    fingerprint: [u8; 16],
}

impl RepeatableRequest {
    /// Returns `None` for a request without an idempotency key.
    pub(super) fn of(headers: &HeaderMap, asked: Value) -> Result<Option<Self>, ApiError> {
        let Some(given) = idempotency(headers, || asked)? else {
            return Ok(None);
        };
        // No header contains the byte 0.
        let material = [presented(headers)?, &[0], given.key.as_bytes()].concat();
        Ok(Some(Self {
            key: blake3::derive_key(KEY_CONTEXT, &material),
            fingerprint: given.fingerprint,
        }))
    }

    /// Returns the hash by which the ledger knows the request.
    pub(super) fn hash(&self) -> TokenHash {
        secret::hash_of(&self.key)
    }

    /// Returns the origin of a new token.
    pub(super) fn draw_origin(&self) -> Result<TokenOrigin, ApiError> {
        let salt = secret::draw().map_err(|error| internal(&error))?;
        Ok(TokenOrigin {
            request: self.hash(),
            fingerprint: Bytes::copy_from_slice(&self.fingerprint),
            salt: Bytes::copy_from_slice(&salt),
        })
    }

    /// Returns the secret of the token with this origin.
    pub(super) fn derive_secret(&self, origin: &TokenOrigin) -> String {
        let bits = blake3::keyed_hash(&self.key, &origin.salt);
        secret::encode(Source::Cluster, bits.as_bytes())
    }

    /// Returns the secret of the token that has the request's key, unless it was asked for differently.
    pub(super) fn recover_secret(&self, token: &StoredToken) -> Result<String, ApiError> {
        if let Some(origin) = &token.origin
            && origin.fingerprint[..] == self.fingerprint
        {
            return Ok(self.derive_secret(origin));
        }
        let detail = format!(
            "the Idempotency-Key was used for token {} with a different request; use a new key for a new request",
            id_of(token.key.hash)
        );
        Err(ApiError::new(ErrorType::IdempotencyConflict, detail).with("field", "Idempotency-Key"))
    }
}
