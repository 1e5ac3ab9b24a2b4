//! `GET /v1/token`: the rights of the client that asks.

use axum::Extension;
use quorun_api::cluster::Rights;
use quorun_api::words::TokenRole;

use crate::access::Caller;
use crate::access::tokens::Token;
use crate::render::json::Json;
use crate::render::token::{role, scopes};
use crate::render::values::{priority, time};

/// Get the rights of your token
#[utoipa::path(
    get, path = "/v1/token", operation_id = "get_rights", tag = "description",
    description = "What the bearer of the request's token may do. Without tokens, everybody is an admin.",
    responses((status = 200, description = "The rights", body = Rights, example = json!({
        "name": "judge", "role": "submit", "max_priority": "high",
    }))),
)]
pub async fn show(Extension(caller): Extension<Caller>) -> Json<Rights> {
    let token = caller.token();
    let grant = token.map(|token| &token.grant);
    Json(Rights {
        name: grant.map(|grant| grant.name.clone()),
        role: grant.map_or(TokenRole::Admin, |grant| role(grant.role)),
        max_priority: priority(caller.max_priority()),
        scopes: grant.and_then(|grant| grant.scopes.as_ref()).map(scopes),
        id: token.map(Token::id),
        end_user: caller.principal().end_user().map(str::to_owned),
        expires_at: token.and_then(|token| token.expires_ms).map(time),
    })
}
