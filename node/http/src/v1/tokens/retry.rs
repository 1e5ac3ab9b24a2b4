//! Requests for tokens that have an idempotency key.

use bytes::Bytes;
use http::HeaderMap;
use quorun_ledger::token::{StoredToken, TokenHash, TokenOrigin, id_of};
use serde_json::Value;

use super::request::internal;
use crate::access::retry::RequestKey;
use crate::access::secret;
use crate::error::{ApiError, ErrorType};
use crate::middleware::authorization::presented;
use crate::request::idempotency::idempotency;

/// A request that gets the same token each time.
pub(super) struct RepeatableRequest {
    key: RequestKey,
    fingerprint: [u8; 16],
}

impl RepeatableRequest {
    /// Returns `None` for a request without an idempotency key.
    pub(super) fn of(headers: &HeaderMap, asked: Value) -> Result<Option<Self>, ApiError> {
        let Some(given) = idempotency(headers, || asked)? else {
            return Ok(None);
        };
        Ok(Some(Self {
            key: RequestKey::new(presented(headers)?, given.key.as_bytes()),
            fingerprint: given.fingerprint,
        }))
    }

    /// Returns the hash by which the ledger knows the request.
    pub(super) fn hash(&self) -> TokenHash {
        self.key.hash()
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
        self.key.derive_secret(origin)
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
