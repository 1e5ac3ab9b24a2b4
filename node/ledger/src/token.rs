//! API tokens of the cluster. Nothing here is secret: the ledger has their hashes, and the public
//! keys that verify their temporary tokens.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorun_model::priority::Priority;
use serde::{Deserialize, Serialize};

/// Maximum number of tokens, and also of [keys](TokenKey). Each node has all of them in memory.
pub const MAX_TOKENS: u64 = 10_000;

/// SHA-256 of a token's secret.
pub type TokenHash = quorun_model::file::FileHash;

/// Returns the beginning of a token's hash, by which lists and the audit log name it.
#[must_use]
pub fn id_of(hash: TokenHash) -> String {
    let mut id = hash.to_string();
    id.truncate(12);
    id
}

/// Role of a token.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Reads its owner's data.
    #[default]
    Read,
    /// Also creates, changes and removes its owner's data.
    Submit,
    /// Has access to the data of all owners, and changes the cluster.
    Admin,
}

impl Role {
    /// Returns the name of the role in the API and in the token file.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Submit => "submit",
            Self::Admin => "admin",
        }
    }
}

/// Part of the API that a token can use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[expect(missing_docs, reason = "the names are those of the API's resources")]
pub enum Scope {
    Jobs,
    Sessions,
    Problems,
    Files,
    Environments,
}

impl Scope {
    /// All scopes.
    pub const ALL: [Self; 5] = [
        Self::Jobs,
        Self::Sessions,
        Self::Problems,
        Self::Files,
        Self::Environments,
    ];

    /// Returns the name of the scope in the API and in the token file.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Jobs => "jobs",
            Self::Sessions => "sessions",
            Self::Problems => "problems",
            Self::Files => "files",
            Self::Environments => "environments",
        }
    }
}

/// Rights and limits of a token.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// Name of the owner. An owner may have several tokens.
    pub name: String,
    /// Role of the token.
    pub role: Role,
    /// Parts of the API that it can use. `None` means all.
    pub scopes: Option<BTreeSet<Scope>>,
    /// Rate limit at each node.
    pub requests_per_s: Option<u32>,
    /// Maximum number of requests at once, after a pause.
    pub burst: Option<u32>,
    /// Maximum number of unfinished jobs of the owner in the whole cluster.
    pub max_jobs: Option<u64>,
    /// Maximum share of the queue that the owner's waiting jobs may take, in percent.
    pub queue_percent: Option<u8>,
    /// Highest priority of the owner's jobs, whatever they request.
    pub max_priority: Option<Priority>,
    /// True if the token can use what was stored before the cluster had tokens.
    pub inherits: bool,
    /// True if the sessions that it creates may be root.
    pub root: bool,
    /// Requirements on the labels of the nodes that run its programs.
    pub requires: Vec<String>,
    /// Limits of each of its end users.
    pub end_user_limits: EndUserLimits,
}

impl Grant {
    /// Returns whether the token has a scope.
    #[must_use]
    pub fn has_scope(&self, scope: Scope) -> bool {
        self.scopes.as_ref().is_none_or(|own| own.contains(&scope))
    }
}

/// Limits of one end user.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndUserLimits {
    /// Maximum number of unfinished jobs in the whole cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_jobs: Option<u32>,
    /// Rate limit at each node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requests_per_s: Option<u32>,
    /// Maximum number of requests at once, after a pause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub burst: Option<u32>,
}

/// Public key of a token. The private key follows from the token's secret, and is stored nowhere.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenKey {
    /// Hash of the token.
    pub hash: TokenHash,
    /// Ed25519 key that verifies its temporary tokens.
    pub public: Bytes,
}

/// What a node needs to answer a repeated request for a token. The token's secret follows from the
/// salt, the secret of the caller and the idempotency key. The last two are stored nowhere.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenOrigin {
    /// Hash of the caller's secret and the idempotency key. No two tokens have the same.
    pub request: TokenHash,
    /// Fingerprint of what was asked for.
    pub fingerprint: Bytes,
    /// Random bytes.
    pub salt: Bytes,
}

/// Record of a token. It outlasts the token's expiry, so that no jump of a clock removes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredToken {
    /// Its hash and its public key.
    pub key: TokenKey,
    /// Its rights.
    pub grant: Grant,
    /// Its purpose, for people.
    pub description: Option<String>,
    /// Date of its creation, in Unix milliseconds.
    pub created_ms: u64,
    /// Date of its expiry, in Unix milliseconds. It is not steady time, which stands still while
    /// the cluster is off.
    pub expires_ms: Option<u64>,
    /// Its successor, if it was rotated.
    pub replaced_by: Option<TokenHash>,
    /// The request that has created it, if that had an idempotency key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<TokenOrigin>,
}

impl StoredToken {
    /// Returns whether the token has expired by this date.
    #[must_use]
    pub fn has_expired(&self, now_ms: u64) -> bool {
        self.expires_ms
            .is_some_and(|expires_ms| expires_ms <= now_ms)
    }
}

/// The token that a new one replaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rotation {
    /// Hash of the old token.
    pub old: TokenHash,
    /// Time for which it stays valid, in milliseconds. With 0, it is revoked.
    pub grace_ms: u64,
}

/// Counts of the tokens.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenTotals {
    /// Number of changes so far. It tells a node whether its copy is current. The first
    /// [token file](crate::Command::NoteTokenFile) counts as one.
    pub changes: u64,
    /// Number of tokens that were revoked so far.
    pub revoked: u64,
    /// Number of tokens.
    pub tokens: u64,
    /// Number of keys whose tokens are in the nodes' files.
    pub file_keys: u64,
}
