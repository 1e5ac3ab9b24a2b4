//! `/v1/tokens`: the API tokens of the cluster.

mod request;
mod retry;
pub(crate) mod rights;
pub(crate) mod temporary;

use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, StatusCode, header};
use quorun_api::token::{RotationRequest, Token, TokenList, TokenRequest};
use quorun_engine::tokens::{Error, check_description};
use quorun_ledger::token::{Grant, Rotation, StoredToken};

use super::jobs::list as lists;
use crate::access::Caller;
use crate::access::authenticator::Authenticator;
use crate::access::secret::{self, Source};
use crate::access::temporary::Signer;
use crate::error::{ApiError, ErrorType};
use crate::middleware::audit::Subject;
use crate::render::json::Json;
use crate::render::token::{example, of_cluster, of_file};
use crate::request::cursor;
use crate::request::path_parameters::path;
use crate::request::query::{Parameters, RawQuery};
use request::{internal, issuer};
use retry::RepeatableRequest;

/// Default number of tokens on a page.
const PAGE: usize = 100;
/// Maximum number of tokens on a page.
const MAX_PAGE: usize = 500;
/// Maximum lifetime of a token that expires, in seconds: ten years.
const MAX_LIFETIME_S: u64 = 10 * 365 * 86_400;

/// Create a token
#[utoipa::path(
    post, path = "/v1/tokens", operation_id = "create_token", tag = "tokens",
    description = "Creates an API key that is valid at every node. Only this response contains its secret.",
    params(
        ("Idempotency-Key" = Option<String>, Header, min_length = 1, max_length = 255, pattern = "^[ -~]+$",
            description = "A retry by the same caller with the same key gets the same token, with its secret"),
    ),
    request_body(content = TokenRequest, example = json!({ "name": "site", "role": "submit" })),
    responses((status = 201, description = "Created", body = Token, example = json!(example(Some("quorun_c_…"))))),
    extensions(("x-problems" = json!(["idempotency-conflict", "tokens-disabled", "too-many-tokens", "older-nodes", "no-quorum", "unconfirmed", "node-failing"]))),
)]
pub async fn create(
    State(tokens): State<Arc<Authenticator>>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let (mut asked, sent) = request::read::<TokenRequest>(&headers, body).await?;
    issuer(&caller)?;
    check_description(asked.description.as_deref().unwrap_or_default())?;
    let new = NewToken {
        description: asked.description.take(),
        lifetime_ms: lifetime_ms(asked.expires_in_s)?,
        grant: request::grant(asked)?,
        rotation: None,
    };
    issue(&tokens, new, RepeatableRequest::of(&headers, sent)?).await
}

/// Rotate a token
#[utoipa::path(
    post, path = "/v1/tokens/{id}/rotate", operation_id = "rotate_token", tag = "tokens",
    description = "Creates a token with the same rights and a new secret. The old one ends after `grace_s`, or at its own expiry if that is earlier.",
    params(
        ("id" = String, Path, description = "Id of the old token"),
        ("Idempotency-Key" = Option<String>, Header, min_length = 1, max_length = 255, pattern = "^[ -~]+$",
            description = "A retry by the same caller with the same key gets the same token, with its secret"),
    ),
    request_body(content = Option<RotationRequest>, example = json!({ "grace_s": 3600 })),
    responses((status = 201, description = "The new token", body = Token, example = json!(example(Some("quorun_c_…"))))),
    extensions(("x-problems" = json!([
        "no-such-token", "token-of-file", "token-rotated", "idempotency-conflict", "tokens-disabled", "too-many-tokens", "older-nodes", "no-quorum", "unconfirmed", "node-failing",
    ]))),
)]
pub async fn rotate(
    State(tokens): State<Arc<Authenticator>>,
    Extension(caller): Extension<Caller>,
    id: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let (asked, sent) = request::read::<RotationRequest>(&headers, body).await?;
    issuer(&caller)?;
    let grace_s = asked.grace_s.unwrap_or(0);
    if grace_s > MAX_LIFETIME_S {
        return Err(ApiError::over_limit("grace_s", grace_s, MAX_LIFETIME_S));
    }

    let id = path(id)?;
    let repeatable = RepeatableRequest::of(&headers, serde_json::json!([id, sent]))?;
    let old = stored(&tokens, &id).await;
    // An earlier try may have revoked the old token. The search has brought this node up to date.
    if let Some(request) = &repeatable
        && let Some(token) = tokens.cluster.local().snapshot.created_by(request.hash())
    {
        return Ok(created(&tokens, token, request.recover_secret(token)?));
    }

    let old = old?;
    let old_lifetime_ms = old
        .expires_ms
        .map(|expires_ms| expires_ms.saturating_sub(old.created_ms));
    let new = NewToken {
        grant: old.grant,
        description: old.description,
        lifetime_ms: lifetime_ms(asked.expires_in_s)?.or(old_lifetime_ms),
        rotation: Some(Rotation {
            old: old.key.hash,
            grace_ms: grace_s * 1000,
        }),
    };
    issue(&tokens, new, repeatable).await
}

/// Revoke a token
#[utoipa::path(
    delete, path = "/v1/tokens/{id}", operation_id = "revoke_token", tag = "tokens",
    description = "Its temporary tokens, its open connections and its terminals end too. The owner's jobs and data stay.",
    params(("id" = String, Path, description = "Id of the token")),
    responses((status = 204, description = "Revoked")),
    extensions(("x-problems" = json!(["no-such-token", "token-of-file", "no-quorum", "unconfirmed", "node-failing"]))),
)]
pub async fn revoke(
    State(tokens): State<Arc<Authenticator>>,
    id: Result<Path<String>, PathRejection>,
) -> Result<Response, ApiError> {
    let token = stored(&tokens, &path(id)?).await?;
    tokens.cluster.revoke(vec![token.key.hash]).await?;
    Ok((StatusCode::NO_CONTENT, Extension(Subject::of(&token))).into_response())
}

/// Get a token
#[utoipa::path(
    get, path = "/v1/tokens/{id}", operation_id = "get_token", tag = "tokens",
    params(("id" = String, Path, description = "Id of the token")),
    responses((status = 200, description = "The token, without its secret", body = Token, example = json!(example(None)))),
    extensions(("x-problems" = json!(["no-such-token", "no-quorum", "node-failing"]))),
)]
pub async fn get(
    State(tokens): State<Arc<Authenticator>>,
    id: Result<Path<String>, PathRejection>,
) -> Result<Json<Token>, ApiError> {
    let id = path(id)?;
    if let Some(token) = in_file(&tokens).into_iter().find(|token| token.id == id) {
        return Ok(Json(token));
    }
    let token = stored(&tokens, &id).await?;
    Ok(Json(of_cluster(&token, tokens.cluster.now_ms())))
}

/// List tokens
#[utoipa::path(
    get, path = "/v1/tokens", operation_id = "list_tokens", tag = "tokens",
    description = "The tokens of the cluster and of this node's file, by owner and date. Temporary tokens are not stored, and so not listed.",
    params(
        ("name" = Option<String>, Query, description = "Only the tokens of this owner"),
        ("limit" = Option<usize>, Query, minimum = 1, maximum = 500, description = "Page size; 100 by default"),
        ("cursor" = Option<String>, Query, description = "`next_cursor` of the previous page"),
    ),
    responses((status = 200, description = "A page", body = TokenList, example = json!({ "next_cursor": null, "tokens": [example(None)] }))),
    extensions(("x-problems" = json!(["no-quorum", "node-failing"]))),
)]
pub async fn list(
    State(tokens): State<Arc<Authenticator>>,
    query: RawQuery,
) -> Result<Json<TokenList>, ApiError> {
    let parameters = Parameters::new(query)?;
    let name = parameters.one("name")?;
    let limit = lists::limit(&parameters, PAGE, MAX_PAGE)?;
    let behind = match parameters.one("cursor")? {
        Some(text) => cursor::read_position(text, &name)?,
        None => Vec::new(),
    };

    let snapshot = tokens.cluster.refresh().await.map_err(Error::from)?;
    let now_ms = tokens.cluster.now_ms();
    let mut listed = in_file(&tokens);
    listed.extend(
        snapshot
            .tokens
            .values()
            .map(|token| of_cluster(token, now_ms)),
    );
    listed.retain(|token| name.is_none_or(|name| name == token.name) && position(token) > behind);
    listed.sort_by_cached_key(position);

    let mut next_cursor = None;
    if listed.len() > limit {
        listed.truncate(limit);
        next_cursor = listed
            .last()
            .map(|last| cursor::after_position(&position(last), &name));
    }
    Ok(Json(TokenList {
        next_cursor,
        tokens: listed,
    }))
}

/// Returns the key by which tokens are sorted.
fn position(token: &Token) -> Vec<u8> {
    let created_at = token.created_at.as_deref().unwrap_or_default();
    format!("{} {created_at} {}", token.name, token.id).into_bytes()
}

/// Returns the tokens of this node's file.
fn in_file(tokens: &Authenticator) -> Vec<Token> {
    let Some(file) = &tokens.file else {
        return Vec::new();
    };
    file.now()
        .all()
        .into_iter()
        .map(|token| of_file(token.id(), &token.grant))
        .collect()
}

/// Returns a token of the cluster. The error does not repeat the id, which may be a secret.
async fn stored(tokens: &Authenticator, id: &str) -> Result<StoredToken, ApiError> {
    let snapshot = tokens.cluster.refresh().await.map_err(Error::from)?;
    if let Some(token) = snapshot.with_id(id) {
        return Ok(token.clone());
    }
    if in_file(tokens).iter().any(|token| token.id == id) {
        let detail = "this token is in the file of --tokens; remove it on every node with `quorun token revoke ID --file FILE`";
        return Err(ApiError::new(ErrorType::TokenOfFile, detail));
    }
    Err(Error::NotFound.into())
}

fn lifetime_ms(expires_in_s: Option<u64>) -> Result<Option<u64>, ApiError> {
    expires_in_s
        .map(|seconds| request::lifetime_ms(seconds, MAX_LIFETIME_S))
        .transpose()
}

/// A token that has no secret yet.
struct NewToken {
    grant: Grant,
    description: Option<String>,
    lifetime_ms: Option<u64>,
    rotation: Option<Rotation>,
}

/// Stores a token, unless an earlier try of the request has done so.
async fn issue(
    tokens: &Authenticator,
    new: NewToken,
    repeatable: Option<RepeatableRequest>,
) -> Result<Response, ApiError> {
    let mut origin = None;
    let mut secret = match &repeatable {
        Some(request) => request.derive_secret(origin.insert(request.draw_origin()?)),
        None => secret::generate(Source::Cluster).map_err(|error| internal(&error))?,
    };
    let signer = Signer::new(secret.as_bytes()).map_err(|error| internal(&error))?;
    let now_ms = tokens.cluster.now_ms();
    let token = StoredToken {
        key: signer.key(),
        grant: new.grant,
        description: new.description,
        created_ms: now_ms,
        expires_ms: new.lifetime_ms.map(|lifetime_ms| now_ms + lifetime_ms),
        replaced_by: None,
        origin,
    };

    let token = tokens.cluster.create(token, new.rotation).await?;
    if let Some(request) = &repeatable {
        secret = request.recover_secret(&token)?;
    }
    Ok(created(tokens, &token, secret))
}

/// Returns the only response that has the secret of a token.
fn created(tokens: &Authenticator, token: &StoredToken, secret: String) -> Response {
    let body = Token {
        token: Some(secret),
        ..of_cluster(token, tokens.cluster.now_ms())
    };
    let headers = [(header::CACHE_CONTROL, "no-store")];
    (
        StatusCode::CREATED,
        headers,
        Extension(Subject::of(token)),
        Json(body),
    )
        .into_response()
}
