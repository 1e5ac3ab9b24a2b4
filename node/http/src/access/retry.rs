//! Secrets of tokens whose requests have an idempotency key.
//!
//! A retry must get the same secret from any node, and no node may store it. So the secret is a keyed
//! hash of a random salt. The ledger has the salt, and the hash's key follows from the caller's secret
//! and the idempotency key. Neither a backup nor a revoked token of an admin is enough to compute it.

use quorun_ledger::token::{TokenHash, TokenOrigin};

use super::secret::{self, Source};

/// Context of the key's derivation. With another text, no retry would find its token.
const KEY_CONTEXT: &str = "quorun tokens: key of a repeatable request, version 1";

/// Key that follows from the caller's secret and the idempotency key.
pub(crate) struct RequestKey([u8; 32]);

impl RequestKey {
    pub(crate) fn new(presented: &[u8], idempotency_key: &[u8]) -> Self {
        // No header contains the byte 0.
        let material = [presented, &[0], idempotency_key].concat();
        Self(blake3::derive_key(KEY_CONTEXT, &material))
    }

    /// Returns the hash by which the ledger knows the request.
    pub(crate) fn hash(&self) -> TokenHash {
        secret::hash_of(&self.0)
    }

    /// Returns the secret of the token with this origin.
    pub(crate) fn derive_secret(&self, origin: &TokenOrigin) -> String {
        let bits = blake3::keyed_hash(&self.0, &origin.salt);
        secret::encode(Source::Cluster, bits.as_bytes())
    }
}
