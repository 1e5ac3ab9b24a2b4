//! API tokens, and temporary tokens for browsers.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::bounded::BoundedVec;
use super::submission::LimitsRequest;
use super::words::{Origin, Priority, Scope, TokenRole};

/// Maximum number of items in each list of a token.
pub const MAX_ITEMS: usize = 64;

/// A token to create.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = NewToken)]
pub struct TokenRequest {
    /// Owner (tenant) of the jobs and data that the token creates. An owner may have several
    /// tokens.
    #[schema(pattern = "^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$")]
    pub name: String,
    pub role: TokenRole,
    /// Parts of the API that the token can use; all by default.
    #[schema(value_type = Option<Vec<Scope>>, min_items = 1, max_items = 64)]
    pub scopes: Option<BoundedVec<Scope, MAX_ITEMS>>,
    /// Lifetime in seconds. By default it does not expire.
    #[schema(minimum = 1, maximum = 315_360_000)]
    pub expires_in_s: Option<u64>,
    /// Description of the token's purpose.
    #[schema(max_length = 256)]
    pub description: Option<String>,
    /// Rate limit, in requests per second per node.
    #[schema(minimum = 1, format = Int64, maximum = 4_294_967_295_u32)]
    pub requests_per_s: Option<u32>,
    /// Burst size of the rate limit, in requests; `requests_per_s` by default.
    #[schema(minimum = 1, format = Int64, maximum = 4_294_967_295_u32)]
    pub burst: Option<u32>,
    /// Maximum number of the owner's unfinished jobs.
    #[schema(minimum = 1, format = "uint64")]
    pub max_jobs: Option<u64>,
    /// Share of the queue that the owner's jobs may fill.
    #[schema(minimum = 1, maximum = 100)]
    pub queue_percent: Option<u8>,
    pub max_priority: Option<Priority>,
    /// Whether the token can access data that was stored before authentication was enabled.
    pub inherits: Option<bool>,
    /// Whether programs in its sessions may be root.
    pub root: Option<bool>,
    /// Requirements on the labels of the nodes that run its programs.
    #[schema(value_type = Option<Vec<String>>, max_items = 64)]
    pub requires: Option<BoundedVec<String, MAX_ITEMS>>,
    pub end_user_limits: Option<EndUserLimits>,
}

/// Limits that apply to each end user of a token.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct EndUserLimits {
    /// Burst size of the rate limit, in requests; `requests_per_s` by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, format = Int64, maximum = 4_294_967_295_u32)]
    pub burst: Option<u32>,
    /// Maximum number of unfinished jobs.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, format = Int64, maximum = 4_294_967_295_u32)]
    pub max_jobs: Option<u32>,
    /// Rate limit, in requests per second per node.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, format = Int64, maximum = 4_294_967_295_u32)]
    pub requests_per_s: Option<u32>,
}

/// An API token (API key). Limits that are not set are null.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
pub struct Token {
    #[schema(required = true, format = Int64, maximum = 4_294_967_295_u32)]
    pub burst: Option<u32>,
    /// Creation time; null for a token from the token file.
    #[schema(required = true, format = DateTime)]
    pub created_at: Option<String>,
    #[schema(required = true)]
    pub description: Option<String>,
    pub end_user_limits: EndUserLimits,
    /// Whether `expires_at` has passed.
    pub expired: bool,
    /// Expiry time; null if the token does not expire.
    #[schema(required = true, format = DateTime)]
    pub expires_at: Option<String>,
    /// The first 12 hexadecimal digits of the secret's SHA-256.
    pub id: String,
    pub inherits: bool,
    #[schema(required = true, format = "uint64")]
    pub max_jobs: Option<u64>,
    pub max_priority: Priority,
    /// Owner (tenant) of the token.
    pub name: String,
    #[schema(required = true)]
    pub queue_percent: Option<u8>,
    /// ID of its successor, if it was rotated.
    #[schema(required = true)]
    pub replaced_by: Option<String>,
    #[schema(required = true, format = Int64, maximum = 4_294_967_295_u32)]
    pub requests_per_s: Option<u32>,
    pub requires: Vec<String>,
    pub role: TokenRole,
    pub root: bool,
    pub scopes: Vec<Scope>,
    pub source: Origin,
    /// The secret. Only the response that creates the token has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub token: Option<String>,
}

/// A page of tokens.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
pub struct TokenList {
    /// Cursor of the next page; null on the last one.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
    pub tokens: Vec<Token>,
}

/// Replacement of a token by one with the same rights.
#[derive(Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = TokenRotation)]
pub struct RotationRequest {
    /// Seconds for which the old token stays valid; 0 by default.
    #[schema(maximum = 315_360_000)]
    pub grace_s: Option<u64>,
    /// Lifetime of the new token in seconds; by default the same as the old token's.
    #[schema(minimum = 1, maximum = 315_360_000)]
    pub expires_in_s: Option<u64>,
}

/// A temporary token to create.
#[derive(Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = NewTemporaryToken)]
pub struct TemporaryTokenRequest {
    /// Your application's identifier for the user, such as an account ID.
    #[schema(min_length = 1)]
    pub end_user: String,
    /// Lifetime in seconds; 3600 by default. It never outlives the token that created it.
    #[schema(minimum = 1, maximum = 86_400)]
    pub expires_in_s: Option<u64>,
    /// Any of `jobs` (the default), `sessions` and `problems`.
    #[schema(value_type = Option<Vec<Scope>>, min_items = 1, max_items = 64)]
    pub scopes: Option<BoundedVec<Scope, MAX_ITEMS>>,
    /// Problems that the token can read and submit to, as `NAME` or `OWNER/NAME`; all by default.
    #[schema(value_type = Option<Vec<String>>, max_items = 64)]
    pub problems: Option<BoundedVec<String, MAX_ITEMS>>,
    /// Labels that a problem must all have, such as `published`. Other problems do not exist for the
    /// token. Nor do those of other owners, unless `problems` names them.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>, min_items = 1, max_items = 32)]
    pub problem_labels: Option<BoundedVec<String, { crate::problems::MAX_LABELS }>>,
    /// Languages of its jobs; by default all that have no network.
    #[schema(value_type = Option<Vec<String>>, max_items = 64)]
    pub languages: Option<BoundedVec<String, MAX_ITEMS>>,
    /// Environments that its jobs and sessions can name; none by default.
    #[schema(value_type = Option<Vec<String>>, max_items = 64)]
    pub environments: Option<BoundedVec<String, MAX_ITEMS>>,
    /// Maximum number of the end user's unfinished jobs.
    #[schema(minimum = 1, format = Int64, maximum = 4_294_967_295_u32)]
    pub max_jobs: Option<u32>,
    /// Rate limit of the end user, in requests per second per node.
    #[schema(minimum = 1, format = Int64, maximum = 4_294_967_295_u32)]
    pub requests_per_s: Option<u32>,
    /// Burst size of the rate limit, in requests; `requests_per_s` by default.
    #[schema(minimum = 1, format = Int64, maximum = 4_294_967_295_u32)]
    pub burst: Option<u32>,
    /// Maximum resource limits that the token's jobs and sessions can request. Omitted limits
    /// cannot be raised.
    pub limits: Option<LimitsRequest>,
}

/// A temporary token.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
pub struct TemporaryToken {
    pub end_user: String,
    #[schema(format = DateTime)]
    pub expires_at: String,
    pub scopes: Vec<Scope>,
    /// The token, for `Authorization: Bearer`.
    pub token: String,
}
