//! Templates, their tags and their aliases. A template is an environment, and its ID is its name.

use std::collections::BTreeSet;

use axum::Router;
use axum::body::Body;
use axum::extract::Path;
use axum::response::IntoResponse;
use axum::routing::{delete, get, post};
use http::{HeaderMap, StatusCode};
use quorun_http::app::App;
use quorun_http::error::{ApiError, quoted};
use quorun_http::render::json::Json;
use quorun_http::render::values;
use quorun_http::v1::sessions::SessionClient;
use quorun_sessions::environments::{Target, build_of, split_tag};
use serde::Deserialize;
use serde_json::json;

use super::Answer;

/// Templates that every cluster has. All of them are the image of Python.
pub const TEMPLATES: [&str; 2] = ["code-interpreter-v1", "base"];

pub fn routes() -> Router<App> {
    Router::new()
        .route("/templates/{id}", delete(remove))
        .route("/templates/{id}/tags", get(tags))
        .route("/templates/tags", post(assign_tags).delete(remove_tags))
        .route("/templates/aliases/{name}", get(alias))
}

/// Reads the name of a new template or snapshot.
pub fn target(name: &str, tags: BTreeSet<String>) -> Result<Target, ApiError> {
    let target = Target::new(name, tags)?;
    if TEMPLATES.contains(&target.name.as_str()) {
        return Err(ApiError::invalid(
            "name",
            format!(
                "name: {} is that of a built-in template",
                quoted(&target.name)
            ),
        ));
    }
    Ok(target)
}

async fn alias(client: SessionClient, Path(reference): Path<String>) -> Answer {
    let (name, tag) = split_tag(&reference);
    let is_built_in = TEMPLATES.contains(&name);
    if !is_built_in {
        let environment = client
            .sessions
            .environments()
            .get(&client.user.principal, name)
            .await?;
        // Clients build a template only if it does not exist, so one that is not usable must not.
        if name != reference || environment.tags.is_empty() {
            build_of(&environment, tag)?;
        }
    }
    Ok(Json(json!({ "templateID": name, "public": is_built_in })).into_response())
}

async fn tags(client: SessionClient, Path(name): Path<String>) -> Answer {
    let environment = client
        .sessions
        .environments()
        .get(&client.user.principal, split_tag(&name).0)
        .await?;
    let tags = environment.tags.iter().map(|(tag, id)| {
        let time = environment
            .builds
            .get(id)
            .map(|build| values::time(build.changed_ms));
        json!({ "tag": tag, "buildID": id, "createdAt": time })
    });
    Ok(Json(Vec::from_iter(tags)).into_response())
}

#[derive(Deserialize)]
struct Tags {
    #[serde(alias = "name")]
    target: String,
    tags: BTreeSet<String>,
}

async fn assign_tags(client: SessionClient, headers: HeaderMap, body: Body) -> Answer {
    let Tags { target, tags } = client.read(&headers, body).await?;
    // Clients may repeat the name before a tag.
    let prefix = format!("{}:", split_tag(&target).0);
    let tags = tags
        .iter()
        .map(|tag| tag.strip_prefix(&prefix).unwrap_or(tag).to_owned())
        .collect();
    let id = client
        .sessions
        .environments()
        .tag(&client.user.principal, &target, &tags)
        .await?;
    Ok((
        StatusCode::CREATED,
        Json(json!({ "buildID": id, "tags": tags })),
    )
        .into_response())
}

async fn remove_tags(client: SessionClient, headers: HeaderMap, body: Body) -> Answer {
    let Tags { target, tags } = client.read(&headers, body).await?;
    let (environments, principal) = (client.sessions.environments(), &client.user.principal);
    for tag in environments.get(principal, &target).await?.tags.into_keys() {
        if tags.contains(&tag) {
            environments
                .remove(principal, &format!("{target}:{tag}"))
                .await?;
        }
    }
    Ok(StatusCode::NO_CONTENT.into_response())
}

async fn remove(client: SessionClient, Path(name): Path<String>) -> Answer {
    client
        .sessions
        .environments()
        .remove(&client.user.principal, &name)
        .await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}
