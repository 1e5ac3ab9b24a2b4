//! `GET /v1/token`: the rights of the client that asks.

use axum::Extension;
use quorun_api::cluster::Rights;
use quorun_api::words::TokenRole;

use crate::access::Caller;
use crate::access::tokens::Role;
use crate::render::json::Json;
use crate::render::values::priority;

/// Get the rights of your token
#[utoipa::path(
    get, path = "/v1/token", operation_id = "get_rights", tag = "description",
    description = "What the bearer of the request's token may do. Without tokens, everybody is an admin.",
    responses((status = 200, description = "The rights", body = Rights, example = json!({
        "name": "judge", "role": "submit", "max_priority": "high",
    }))),
)]
pub async fn show(Extension(caller): Extension<Caller>) -> Json<Rights> {
    let (name, role) = match &caller {
        Caller::Anybody => (None, TokenRole::Admin),
        Caller::Bearer(token) => (Some(token.name.clone()), role(token.role)),
    };
    Json(Rights {
        name,
        role,
        max_priority: priority(caller.max_priority()),
    })
}

const fn role(role: Role) -> TokenRole {
    match role {
        Role::Read => TokenRole::Read,
        Role::Submit => TokenRole::Submit,
        Role::Admin => TokenRole::Admin,
    }
}
