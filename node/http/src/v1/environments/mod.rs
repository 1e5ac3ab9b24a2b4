//! `/v1/environments`: named starting points for sessions.

mod recipe;

use std::collections::BTreeSet;
use std::time::Instant;

use axum::body::Body;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, StatusCode, header};
use quorun_api::environment::{
    Build, BuildState, Environment, EnvironmentList, EnvironmentRequest, LogEntry, LogKind,
};
use quorun_engine::jobs;
use quorun_engine::languages::Precondition;
use quorun_ledger::environment as record;
use quorun_sessions::environments::{Environments, RequestMark, Target, name_for};
use serde_json::{Value, json};
use uuid::Uuid;

use super::sessions::SessionClient;
use crate::error::{ApiError, ErrorType};
use crate::render::json::Json;
use crate::render::{self, values};
use crate::request::idempotency::{digest, idempotency};
use crate::request::path_parameters::path;
use crate::request::precondition;
use crate::request::query::{Parameters, RawQuery, wait_time};

/// Maximum number of environments in a list.
const MAX_LISTED: usize = 100;

fn render_build(id: Uuid, build: &record::Build) -> Build {
    let (state, job, error) = match &build.state {
        record::BuildState::Waiting { .. } => (BuildState::Building, None, None),
        record::BuildState::Building { job, .. } => {
            (BuildState::Building, job.map(render::job::id), None)
        }
        record::BuildState::Ready(_) => (BuildState::Ready, None, None),
        record::BuildState::Failed { reason, .. } => {
            (BuildState::Failed, None, Some(reason.clone()))
        }
    };
    Build {
        changed_at: values::time(build.changed_ms),
        entrypoint: None,
        error,
        healthcheck: None,
        id,
        job,
        log: None,
        state,
        warnings: None,
    }
}

async fn with_log(
    environments: &Environments,
    id: Uuid,
    build: &record::Build,
) -> Result<Json<Build>, ApiError> {
    let log = environments.log(build).await?;
    let warnings = log.iter().filter(|entry| entry.kind == LogKind::Warning);
    let warnings = warnings.map(|entry| entry.text.clone()).collect();
    let log = log.into_iter().map(|entry| LogEntry {
        kind: entry.kind,
        step: entry.step,
        text: entry.text,
    });
    let point = environments.result_of(build).await?.unwrap_or_default();
    Ok(Json(Build {
        entrypoint: point.entrypoint,
        healthcheck: point.healthcheck,
        log: Some(log.collect()),
        warnings: Some(warnings),
        ..render_build(id, build)
    }))
}

fn render_environment(client: &SessionClient, environment: record::Environment) -> Environment {
    Environment {
        builds: environment
            .builds
            .iter()
            .rev()
            .map(|(id, build)| render_build(*id, build))
            .collect(),
        name: name_for(&client.user.principal, &environment),
        tags: environment.tags,
    }
}

fn example_of_build(state: &str) -> Value {
    json!({ "changed_at": "2026-01-01T00:00:00.000Z", "error": null, "id": "01900000-0000-7000-8000-000000000002", "job": null, "state": state })
}

fn example() -> Value {
    let build = example_of_build("ready");
    json!({ "builds": [build], "name": "app", "tags": { "default": build["id"] } })
}

/// Build an environment
#[utoipa::path(
    put, path = "/v1/environments/{name}", operation_id = "put_environment", tag = "sessions",
    description = "Sessions get the previous version until the build is ready. Steps whose results are cached do not run again.",
    params(
        ("name" = String, Path, pattern = "^[A-Za-z0-9][A-Za-z0-9._-]{0,127}(:[A-Za-z0-9][A-Za-z0-9._-]{0,127})?$", description = "`NAME` or `NAME:TAG`"),
        ("wait" = Option<f64>, Query, minimum = 0, description = "Time to wait for the end of the build, in seconds; by default 300. With `session`, time to wait for its runs before the request fails with `session-busy`; there, 0 means the default."),
        ("If-None-Match" = Option<String>, Header, pattern = "^[*]$", description = "With `*`, proceed only if the environment does not exist"),
        ("Idempotency-Key" = Option<String>, Header, min_length = 1, max_length = 255, pattern = "^[ -~]+$",
            description = "Unique key, such as a UUID, that makes it safe to retry the request; printable ASCII"),
    ),
    request_body(content = Option<EnvironmentRequest>, example = json!({ "steps": [{ "run": "echo hello > greeting" }] })),
    responses(
        (status = 200, description = "The build is ready", body = Build, headers(("Location" = String, description = "URL of the build")), example = json!(example_of_build("ready"))),
        (status = 202, description = "The wait timed out, and the build is still running", body = Build, headers(("Location" = String, description = "URL of the build")), example = json!(example_of_build("building"))),
    ),
    extensions(("x-problems" = json!([
        "build-failed", "environment-exists", "idempotency-conflict", "unknown-environment", "unknown-session", "session-busy", "too-many-environments", "file-quota", "older-nodes", "disk-full", "no-quorum", "unconfirmed", "node-failing",
    ]))),
)]
pub async fn put(
    client: SessionClient,
    name: Result<Path<String>, PathRejection>,
    query: RawQuery,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let (sessions, user, environments) = (
        &client.sessions,
        &client.user,
        client.sessions.environments(),
    );
    let request: EnvironmentRequest = client.read(&headers, body).await?;
    let wait = wait_time(Parameters::new(query)?.one("wait")?)?;
    let _waits = client.requester.waiting_slot()?;
    let reference = path(name)?;
    let key = idempotency(&headers, || json!([reference, request]))?;
    let owner = user.principal.owner_name();
    let target = Target {
        request: key.map(|key| RequestMark::new(digest(owner, &key), key.fingerprint)),
        must_be_new: must_be_new(&headers)?,
        ..Target::new(&reference, BTreeSet::new())?
    };
    recipe::check(&request)?;
    // The session or the files of a repeated request may be gone by now.
    let place = if let Some(earlier) = environments.repeated(&user.principal, &target).await? {
        earlier
    } else if let Some(id) = request.session {
        let session = sessions.get(&user.principal, &id.to_string()).await?;
        // Clients that follow a build send 0, and expect a snapshot to wait as usual.
        if let Some(wait) = wait.filter(|wait| !wait.is_zero()) {
            sessions
                .settle(&session, request.run, Instant::now() + wait)
                .await?;
        }
        let state = match request.run {
            Some(run) => sessions.state_after(&session, "run", run).await?,
            None => sessions.present_state(&session).await?,
        };
        environments
            .take(&user.principal, target, session, state)
            .await?
    } else {
        let reading = tokio::task::spawn_blocking(|| recipe::read(request));
        let recipe = reading
            .await
            .map_err(|_| quorun_sessions::Error::from(jobs::Error::Stopped))??;
        environments.build(user, &target, recipe).await?
    };
    let build = environments
        .wait(
            &place,
            wait.map_or_else(quorun_sessions::deadline, |wait| Instant::now() + wait),
        )
        .await?;
    let location = format!("/v1/environments/{}/builds/{}", place.name, place.id);
    let status = match &build.state {
        record::BuildState::Failed { reason, .. } => {
            return Err(
                ApiError::new(ErrorType::BuildFailed, reason.clone()).with("build", location)
            );
        }
        record::BuildState::Ready(_) => StatusCode::OK,
        _ => StatusCode::ACCEPTED,
    };
    let build = with_log(&environments, place.id, &build).await?;
    Ok((status, [(header::LOCATION, location)], build).into_response())
}

/// Returns whether a request has `If-None-Match: *`.
fn must_be_new(headers: &HeaderMap) -> Result<bool, ApiError> {
    match precondition::parse(headers)? {
        Precondition::Anything => Ok(false),
        Precondition::None => Ok(true),
        Precondition::Some | Precondition::Versions(_) => Err(ApiError::invalid(
            "if-match",
            "an environment has no ETag; leave out If-Match",
        )),
    }
}

/// Get a build with its log
#[utoipa::path(
    get, path = "/v1/environments/{name}/builds/{build}", operation_id = "get_environment_build", tag = "sessions",
    params(
        ("name" = String, Path, description = "The environment"),
        ("build" = String, Path, format = Uuid, description = "The build"),
        ("wait" = Option<f64>, Query, minimum = 0, description = "Time to wait for the build to finish, in seconds"),
    ),
    responses((status = 200, description = "The build", body = Build, example = json!(example_of_build("ready")))),
    extensions(("x-problems" = json!(["unknown-environment", "no-quorum", "node-failing"]))),
)]
pub async fn get_build(
    client: SessionClient,
    parts: Result<Path<(String, String)>, PathRejection>,
    query: RawQuery,
) -> Result<Json<Build>, ApiError> {
    let (environments, (name, id)) = (
        client.sessions.environments(),
        super::sessions::parts(parts)?,
    );
    let wait = wait_time(Parameters::new(query)?.one("wait")?)?;
    let (place, mut build) = environments
        .find_build(&client.user.principal, &name, &id)
        .await?;
    if let Some(wait) = wait {
        let _waits = client.requester.waiting_slot()?;
        build = environments.wait(&place, Instant::now() + wait).await?;
    }
    with_log(&environments, place.id, &build).await
}

/// Get an environment
#[utoipa::path(
    get, path = "/v1/environments/{name}", operation_id = "get_environment", tag = "sessions",
    params(("name" = String, Path, description = "The environment")),
    responses((status = 200, description = "The environment", body = Environment, example = json!(example()))),
    extensions(("x-problems" = json!(["unknown-environment", "no-quorum", "node-failing"]))),
)]
pub async fn get(
    client: SessionClient,
    name: Result<Path<String>, PathRejection>,
) -> Result<Json<Environment>, ApiError> {
    let reference = path(name)?;
    let (name, tag) = quorun_sessions::environments::split_tag(&reference);
    let environment = client
        .sessions
        .environments()
        .get(&client.user.principal, name)
        .await?;
    if name != reference {
        quorun_sessions::environments::build_of(&environment, tag)?;
    }
    Ok(Json(render_environment(&client, environment)))
}

/// List environments
#[utoipa::path(
    get, path = "/v1/environments", operation_id = "list_environments", tag = "sessions",
    params(("cursor" = Option<String>, Query, description = "`next_cursor` of the previous page")),
    responses((status = 200, description = "The environments of the caller, by name; for an admin, those of all owners", body = EnvironmentList, example = json!({ "environments": [example()], "next_cursor": null }))),
    extensions(("x-problems" = json!(["no-quorum", "node-failing"]))),
)]
pub async fn list(
    client: SessionClient,
    query: RawQuery,
) -> Result<Json<EnvironmentList>, ApiError> {
    let parameters = Parameters::new(query)?;
    let page = client
        .sessions
        .environments()
        .list(
            &client.user.principal,
            parameters.one("cursor")?,
            MAX_LISTED,
        )
        .await?;
    let environments = Vec::from_iter(
        page.into_iter()
            .map(|found| render_environment(&client, found)),
    );
    let next_cursor = environments
        .get(MAX_LISTED - 1)
        .map(|last| last.name.clone());
    Ok(Json(EnvironmentList {
        environments,
        next_cursor,
    }))
}

/// Remove an environment
#[utoipa::path(
    delete, path = "/v1/environments/{name}", operation_id = "remove_environment", tag = "sessions",
    description = "Its builds are cancelled. Sessions that began with it go on.",
    params(("name" = String, Path, description = "`NAME`, or `NAME:TAG` for one tag")),
    responses((status = 204, description = "Removed")),
    extensions(("x-problems" = json!(["unknown-environment", "no-quorum", "node-failing"]))),
)]
pub async fn remove(
    client: SessionClient,
    name: Result<Path<String>, PathRejection>,
) -> Result<StatusCode, ApiError> {
    client
        .sessions
        .environments()
        .remove(&client.user.principal, &path(name)?)
        .await?;
    Ok(StatusCode::NO_CONTENT)
}
