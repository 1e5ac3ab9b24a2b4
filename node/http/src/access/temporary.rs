//! Temporary tokens: claims with an Ed25519 signature. The cluster stores nothing for them.
//!
//! The private key is derived from the secret of the parent token, which a node sees only in the
//! request for a temporary token. The ledger has the public key. So neither the token file, nor the
//! ledger, nor a backup is enough to make one.
//!
//! A token is `quorun_t_CLAIMS.SIGNATURE`, both in base64url, and the signature covers all before
//! the dot. It is not a JWT, because there is one algorithm, and no other party has to read it.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use quorun_engine::caller::Restrictions;
use quorun_ledger::token::{EndUserLimits, Grant, Role, Scope, TokenHash, TokenKey};
use quorun_model::Priority;
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey};
use serde::{Deserialize, Serialize};

use super::secret::hash_of;

/// Prefix of a temporary token.
pub const PREFIX: &str = "quorun_t_";
/// Maximum length of a temporary token, in bytes. Proxies often limit a header to 8 KiB.
pub const MAX_LENGTH: usize = 4096;
/// Context of the key's derivation. With another text, the stored public keys would be wrong.
const KEY_CONTEXT: &str = "quorun temporary tokens: Ed25519 seed, version 1";

/// Content of a temporary token. A node rejects claims that it does not know, because they may be
/// restrictions.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Claims {
    /// Id of the parent token.
    pub parent: String,
    /// Name of the end user.
    pub end_user: String,
    /// Date of the expiry, in Unix milliseconds.
    pub expires_ms: u64,
    /// Parts of the API that it can use.
    pub scopes: BTreeSet<Scope>,
    /// Limits of the end user, in addition to those that the parent sets.
    pub limits: EndUserLimits,
    /// What its jobs and sessions can ask for.
    pub restrictions: Restrictions,
}

impl Claims {
    /// Returns the rights of the token, given those that its parent has now.
    #[must_use]
    pub fn narrow(&self, mut grant: Grant) -> Grant {
        let scopes = self.scopes.iter().copied();
        grant.scopes = Some(scopes.filter(|scope| grant.has_scope(*scope)).collect());
        grant.role = grant.role.min(Role::Submit);
        grant.inherits = false;
        // A higher value is a lower priority.
        grant.max_priority = grant.max_priority.max(Some(Priority::Normal));

        let max_jobs = [grant.end_user_limits.max_jobs, self.limits.max_jobs];
        grant.end_user_limits.max_jobs = max_jobs.into_iter().flatten().min();
        grant
    }
}

/// Private key of a parent token.
pub struct Signer {
    hash: TokenHash,
    pair: Ed25519KeyPair,
}

impl Signer {
    /// Derives the key from the secret of a token.
    ///
    /// # Errors
    /// Returns an error if the library rejects the key.
    pub fn new(secret: &[u8]) -> anyhow::Result<Self> {
        let seed = blake3::derive_key(KEY_CONTEXT, secret);
        let pair = Ed25519KeyPair::from_seed_unchecked(&seed)
            .map_err(|error| anyhow::anyhow!("derive the key of a token: {error}"))?;
        Ok(Self {
            hash: hash_of(secret),
            pair,
        })
    }

    /// Returns what the ledger stores.
    #[must_use]
    pub fn key(&self) -> TokenKey {
        TokenKey {
            hash: self.hash,
            public: self.pair.public_key().as_ref().to_vec().into(),
        }
    }

    /// Returns a temporary token.
    #[must_use]
    pub fn sign(&self, claims: &Claims) -> String {
        let json = serde_json::json!(claims).to_string();
        let signed = format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(json));
        let signature = URL_SAFE_NO_PAD.encode(self.pair.sign(signed.as_bytes()));
        format!("{signed}.{signature}")
    }
}

/// A temporary token as a client has presented it.
pub struct Unverified<'a> {
    signed: &'a str,
    signature: Vec<u8>,
    claims: Claims,
}

impl<'a> Unverified<'a> {
    /// Parses a token. Returns `None` if it does not have the form of a temporary one.
    #[must_use]
    pub fn parse(presented: &'a [u8]) -> Option<Self> {
        if presented.len() > MAX_LENGTH {
            return None;
        }
        let (signed, signature) = std::str::from_utf8(presented).ok()?.split_once('.')?;
        let json = URL_SAFE_NO_PAD.decode(signed.strip_prefix(PREFIX)?).ok()?;
        Some(Self {
            signed,
            signature: URL_SAFE_NO_PAD.decode(signature).ok()?,
            claims: serde_json::from_slice(&json).ok()?,
        })
    }

    /// Returns the id of the token whose key must verify it.
    #[must_use]
    pub fn parent(&self) -> &str {
        &self.claims.parent
    }

    /// Returns the claims if the signature is right.
    #[must_use]
    pub fn verify(self, key: &TokenKey) -> Option<Claims> {
        let key = UnparsedPublicKey::new(&ED25519, &key.public);
        key.verify(self.signed.as_bytes(), &self.signature).ok()?;
        Some(self.claims)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claims() -> Claims {
        Claims {
            end_user: "ada".to_owned(),
            scopes: [Scope::Jobs, Scope::Sessions].into(),
            ..Claims::default()
        }
    }

    fn verified(token: &[u8], key: &TokenKey) -> Option<Claims> {
        Unverified::parse(token)?.verify(key)
    }

    #[test]
    fn changed_or_truncated_token_is_rejected() {
        let signer = Signer::new(b"secret").unwrap();
        let token = signer.sign(&claims()).into_bytes();
        assert_eq!(verified(&token, &signer.key()), Some(claims()));
        for n in 0..token.len() {
            let mut changed = token.clone();
            changed[n] ^= 1;
            assert_eq!(verified(&changed, &signer.key()), None, "{n}");
            assert_eq!(verified(&token[..n], &signer.key()), None, "{n}");
        }
    }

    #[test]
    fn stored_values_cannot_sign() {
        // HMAC would replace a key of this length by its SHA-256, which is stored.
        let key = Signer::new(&[7; 100]).unwrap().key();
        for stored in [&key.hash.as_bytes()[..], &key.public[..]] {
            let as_seed = Signer {
                hash: key.hash,
                pair: Ed25519KeyPair::from_seed_unchecked(stored).unwrap(),
            };
            for signer in [as_seed, Signer::new(stored).unwrap()] {
                assert_eq!(verified(signer.sign(&claims()).as_bytes(), &key), None);
            }
        }
    }

    #[test]
    fn token_has_no_more_rights_than_its_parent() {
        let admin = claims().narrow(Grant {
            role: Role::Admin,
            inherits: true,
            ..Grant::default()
        });
        assert_eq!(admin.role, Role::Submit);
        assert_eq!(admin.max_priority, Some(Priority::Normal));
        assert!(!admin.inherits && !admin.has_scope(Scope::Files));

        let mut weak = Grant {
            scopes: Some([Scope::Jobs].into()),
            max_priority: Some(Priority::Low),
            ..Grant::default()
        };
        weak.end_user_limits.max_jobs = Some(1);
        let mut generous = claims();
        generous.limits.max_jobs = Some(9);
        assert_eq!(generous.narrow(weak.clone()), weak);
    }
}
