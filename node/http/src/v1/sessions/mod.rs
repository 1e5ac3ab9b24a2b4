//! `/v1/sessions`: containers that keep their disk and their variables between runs.

mod client;
mod content;
pub(crate) mod diff;
pub(crate) mod download;
pub(crate) mod files;
pub(crate) mod output;
mod paths;
pub mod ports;
pub(crate) mod processes;
mod restricted;
pub(crate) mod root;
pub(crate) mod runs;

use axum::body::Body;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, StatusCode, header};
use quorun_api::session::{
    ChangeRequest, ForkRequest, Permissions, RewindRequest, Session, SessionList, SessionRequest,
    SessionState,
};
use quorun_engine::limits::MIN_RETENTION;
use quorun_ledger::session::{self as record, SessionSettings};
use quorun_sessions::{RunPlan, Sessions, session_limits, session_links};
use serde_json::json;
use uuid::uuid;

use crate::error::{ApiError, ErrorType};
use crate::render::json::Json;
use crate::render::{self, values};
use crate::request::path_parameters::path;
use crate::request::query::{Parameters, RawQuery};
use crate::request::{draft, idempotency};

pub use client::SessionClient;

/// Maximum number of sessions in a list.
const MAX_LISTED: usize = 100;

type Parts = Result<Path<(String, String)>, PathRejection>;

pub(super) fn parts(parsed: Parts) -> Result<(String, String), ApiError> {
    parsed.map(|Path(parts)| parts).map_err(|error| {
        let text = format!("a part of the path cannot be read: {}", error.body_text());
        ApiError::new(ErrorType::MalformedPath, text).with("field", "path")
    })
}

/// Returns a session as clients see it.
async fn render_session(
    sessions: &Sessions,
    session: record::Session,
) -> Result<Session, ApiError> {
    let node = sessions.home(&session).await?;
    let ready_timeout_s = session.settings.ready_timeout().as_secs();
    Ok(Session {
        cpus: f64::from(session.settings.limits.given_millicpus()) / 1000.0,
        created_at: values::time(session.created_ms()),
        expires_at: sessions.expires_ms(&session).await?.map(values::time),
        end_user: session.settings.end_user,
        environment: session.settings.environment,
        id: session.id,
        idle_s: session.settings.idle_s,
        image: session.settings.image,
        job: render::job::id(session.last_job),
        language: session.settings.language,
        links: session.settings.links,
        network: session.settings.network,
        node,
        owner: session.owner,
        permissions: session
            .settings
            .image_permissions
            .then_some(Permissions::Image),
        ready: session.settings.ready,
        ready_timeout_s,
        root: session.settings.root,
        run: session.last_run,
        start: session.settings.start,
        state: node.map_or(SessionState::Parked, |_| SessionState::Live),
        sudo: session.settings.root
            && !session.settings.no_sudo
            && !session.settings.image_permissions,
        ttl_s: session.settings.retention_ms / 1000,
        user: session
            .settings
            .user
            .unwrap_or_else(|| quorun_sessions::USER.to_owned()),
    })
}

fn example() -> Session {
    Session {
        created_at: "2026-01-01T00:00:00.000Z".to_owned(),
        expires_at: Some("2026-01-02T00:00:00.000Z".to_owned()),
        id: uuid!("01900000-0000-7000-8000-000000000001"),
        job: uuid!("01900000-0000-7000-8000-000000000000"),
        language: "python".to_owned(),
        owner: Some("agent".to_owned()),
        run: 0,
        ttl_s: 86_400,
        end_user: None,
        environment: None,
        idle_s: 600,
        image: None,
        links: [].into(),
        network: Vec::new(),
        node: Some(2),
        permissions: None,
        start: Vec::new(),
        ready: None,
        ready_timeout_s: 120,
        root: false,
        sudo: false,
        cpus: 1.0,
        state: SessionState::Live,
        user: quorun_sessions::USER.to_owned(),
    }
}

/// Create a session
#[utoipa::path(
    post, path = "/v1/sessions", operation_id = "create_session", tag = "sessions",
    description = "Creates a persistent sandbox. After the response to each run, its whole file system and its saved variables survive the loss of any single node.",
    params(
        ("Idempotency-Key" = Option<String>, Header, min_length = 1, max_length = 255, pattern = "^[ -~]+$",
            description = "Unique key, such as a UUID, that makes it safe to retry the request; printable ASCII"),
    ),
    request_body(content = Option<SessionRequest>, example = json!({ "language": "python", "files": [{ "name": "data.csv", "content": "a,b\n1,2\n" }] })),
    responses((status = 201, description = "Created", body = Session, headers(("Location" = String, description = "URL of the session")), example = json!(example()))),
    extensions(("x-problems" = json!(["idempotency-conflict", "unknown-environment", "unknown-file", "too-many-sessions", "older-nodes", "file-quota", "owner-busy", "queue-full", "disk-full", "no-quorum", "unconfirmed", "node-failing", "attempts-lost"]))),
)]
pub async fn create(
    client: SessionClient,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let mut request: SessionRequest = client.read(&headers, body).await?;
    let key = idempotency::idempotency(&headers, || json!(request))?;
    client
        .requester
        .count_end_user(request.end_user.as_deref())?;
    let _creating = restricted::restrict_session(&client, &mut request, key.as_ref()).await?;
    let default = client.sessions.default_settings();
    let mut settings = SessionSettings {
        language: request
            .language
            .map_or(default.language, |name| name.to_lowercase()),
        image: request.image,
        user: request.user,
        no_sudo: request.sudo == Some(false),
        image_permissions: request.permissions == Some(Permissions::Image),
        cwd: request.cwd,
        start: request.start.map(|start| start.0).unwrap_or_default(),
        ready: request.ready,
        ready_timeout_s: request.ready_timeout_s,
        limits: session_limits(&request.limits),
        env: request.env.0,
        network: request.network.0,
        links: session_links(request.links.as_ref())?.unwrap_or_default(),
        labels: request.labels.0,
        end_user: request.end_user,
        retention_ms: request
            .ttl_s
            .map_or(default.retention_ms, |ttl_s| ttl_s.saturating_mul(1000)),
        idle_s: request.idle_s.unwrap_or(default.idle_s),
        ..default
    };
    check_sudo(request.sudo, &settings)?;
    if request.sudo == Some(true) {
        client.sessions.check_sudo(&client.user, None)?;
    }
    let first = RunPlan {
        key,
        ..RunPlan::of_calls(draft::added_files(request.files)?, None)
    };
    let session = match &request.environment {
        None if request.entrypoint == Some(true) => {
            return Err(ApiError::invalid(
                "entrypoint",
                "`entrypoint` needs `environment`",
            ));
        }
        Some(name) => {
            let environments = client.sessions.environments();
            let mut point = environments
                .starting_point(&client.user.principal, name)
                .await?;
            check_sudo(request.sudo, &point.settings)?;
            point.settings.no_sudo &= request.sudo != Some(true);
            if request.entrypoint == Some(true) {
                point.start_entrypoint(&mut settings)?;
            }
            environments
                .create_session(&client.user, point, settings, first)
                .await?
        }
        None => {
            client
                .sessions
                .create(&client.user, settings, first)
                .await?
        }
    };
    created(&client.sessions, session).await
}

/// Rejects the field `sudo` for a session whose image decides that.
fn check_sudo(sudo: Option<bool>, settings: &SessionSettings) -> Result<(), ApiError> {
    if sudo.is_some() && settings.image_permissions {
        let text = "`sudo` cannot be combined with `permissions: \"image\"`; the image decides who may become root";
        return Err(ApiError::invalid("sudo", text));
    }
    Ok(())
}

async fn created(sessions: &Sessions, session: record::Session) -> Result<Response, ApiError> {
    let location = [(header::LOCATION, format!("/v1/sessions/{}", session.id))];
    let session = render_session(sessions, session).await?;
    Ok((StatusCode::CREATED, location, Json(session)).into_response())
}

/// List sessions
#[utoipa::path(
    get, path = "/v1/sessions", operation_id = "list_sessions", tag = "sessions",
    params(
        ("end_user" = Option<String>, Query, min_length = 1, max_length = 128, description = "Sessions of this end user"),
        ("cursor" = Option<String>, Query, format = Uuid, description = "`next_cursor` of the previous page"),
    ),
    responses((status = 200, description = "The sessions of the caller; for an admin, those of all owners", body = SessionList, example = json!({ "sessions": [example()], "next_cursor": null }))),
    extensions(("x-problems" = json!(["no-quorum", "node-failing"]))),
)]
pub async fn list(client: SessionClient, query: RawQuery) -> Result<Json<SessionList>, ApiError> {
    let parameters = Parameters::new(query)?;
    let behind = parameters.one("cursor")?.map(|cursor| {
        cursor
            .parse()
            .map_err(|_| ApiError::no_such("cursor", cursor, "the next_cursor of a page"))
    });
    let page = client
        .sessions
        .list(
            &client.user.principal,
            parameters.one("end_user")?,
            behind.transpose()?,
            MAX_LISTED,
        )
        .await?;
    let next_cursor = page.get(MAX_LISTED - 1).map(|session| session.id);
    let mut sessions = Vec::new();
    for session in page {
        sessions.push(render_session(&client.sessions, session).await?);
    }
    Ok(Json(SessionList {
        sessions,
        next_cursor,
    }))
}

/// Get a session
#[utoipa::path(
    get, path = "/v1/sessions/{id}", operation_id = "get_session", tag = "sessions",
    params(
        ("id" = String, Path, format = Uuid, description = "The session"),
        ("wake" = Option<bool>, Query, description = "With `false`, the request neither restores the session nor counts as a use of it"),
    ),
    responses((status = 200, description = "The session", body = Session, example = json!(example()))),
    extensions(("x-problems" = json!(["unknown-session", "no-quorum", "node-failing"]))),
)]
pub async fn get(
    client: SessionClient,
    id: Result<Path<String>, PathRejection>,
) -> Result<Json<Session>, ApiError> {
    let session = client
        .sessions
        .get(&client.user.principal, &path(id)?)
        .await?;
    Ok(Json(render_session(&client.sessions, session).await?))
}

/// Change a session
#[utoipa::path(
    patch, path = "/v1/sessions/{id}", operation_id = "change_session", tag = "sessions",
    description = "Its processes go on, and its `ttl_s` begins anew; a shorter one applies from the next run on. This is not a run.",
    params(("id" = String, Path, format = Uuid, description = "The session")),
    request_body(content = Option<ChangeRequest>, example = json!({ "network": [], "ttl_s": 3600 })),
    responses((status = 200, description = "The session", body = Session, example = json!(example()))),
    extensions(("x-problems" = json!(["unknown-session", "session-busy", "older-nodes", "file-quota", "no-quorum", "unconfirmed", "node-failing"]))),
)]
pub async fn change(
    client: SessionClient,
    id: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Session>, ApiError> {
    let request: ChangeRequest = client.read(&headers, body).await?;
    let id = path(id)?;
    if let Some(sudo) = request.sudo {
        let settings = client.session(&id).await?.settings;
        check_sudo(request.sudo, &settings)?;
        if sudo {
            client.sessions.check_sudo(&client.user, Some(&settings))?;
        }
    }
    let links = session_links(request.links.as_ref())?;
    let edit = |settings: &mut SessionSettings| {
        if let Some(start) = &request.start {
            settings.start.clone_from(&start.0);
            if start.0.is_empty() {
                settings.ready = None;
            }
        }
        if request.ready.is_some() {
            settings.ready.clone_from(&request.ready);
        }
        settings.ready_timeout_s = request.ready_timeout_s.or(settings.ready_timeout_s);

        if let Some(hosts) = &request.network {
            settings.network.clone_from(&hosts.0);
        }
        if let Some(links) = &links {
            settings.links.clone_from(links);
        }
        if let Some(ttl_s) = request.ttl_s {
            settings.retention_ms = ttl_s.max(MIN_RETENTION.as_secs()).saturating_mul(1000);
        }
        settings.no_sudo = request.sudo.map_or(settings.no_sudo, |sudo| !sudo);
        settings.idle_s = request.idle_s.unwrap_or(settings.idle_s);
    };
    client.sessions.change(&client.user, &id, &edit).await?;
    // Its new expiry is in the ledger.
    let session = client.session(&id).await?;
    Ok(Json(render_session(&client.sessions, session).await?))
}

/// Remove a session
#[utoipa::path(
    delete, path = "/v1/sessions/{id}", operation_id = "remove_session", tag = "sessions",
    description = "Deletes the session with its runs, and kills its processes. Unfinished runs are cancelled.",
    params(("id" = String, Path, format = Uuid, description = "The session")),
    responses((status = 204, description = "Removed")),
    extensions(("x-problems" = json!(["unknown-session", "older-nodes", "no-quorum", "unconfirmed", "node-failing"]))),
)]
pub async fn remove(
    client: SessionClient,
    id: Result<Path<String>, PathRejection>,
) -> Result<StatusCode, ApiError> {
    client
        .sessions
        .remove(&client.user.principal, &path(id)?)
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Copy a session
#[utoipa::path(
    post, path = "/v1/sessions/{id}/fork", operation_id = "fork_session", tag = "sessions",
    description = "Creates a session that begins with the files and variables of this one, as they were after its last run or an earlier one.",
    params(
        ("id" = String, Path, format = Uuid, description = "The session"),
        ("Idempotency-Key" = Option<String>, Header, min_length = 1, max_length = 255, pattern = "^[ -~]+$",
            description = "Unique key, such as a UUID, that makes it safe to retry the request; printable ASCII"),
    ),
    request_body(content = Option<ForkRequest>, example = json!({ "run": 1 })),
    responses((status = 201, description = "Created", body = Session, headers(("Location" = String, description = "URL of the session")), example = json!(example()))),
    extensions(("x-problems" = json!(["unknown-session", "idempotency-conflict", "too-many-sessions", "session-busy", "file-quota", "owner-busy", "queue-full", "disk-full", "no-quorum", "unconfirmed", "node-failing", "attempts-lost"]))),
)]
pub async fn fork(
    client: SessionClient,
    id: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let request: ForkRequest = client.read(&headers, body).await?;
    let id = path(id)?;
    let key = idempotency::idempotency(&headers, || {
        let mut asked = json!(request);
        asked["fork"] = json!(id);
        asked
    })?;
    let links = session_links(request.links.as_ref())?.unwrap_or_default();
    let edit = |settings: &mut SessionSettings| settings.links.clone_from(&links);
    let copy = client
        .sessions
        .fork(&client.user, &id, request.run, key, &edit)
        .await?;
    created(&client.sessions, copy).await
}

/// Go back to an earlier run
#[utoipa::path(
    post, path = "/v1/sessions/{id}/rewind", operation_id = "rewind_session", tag = "sessions",
    description = "The files and variables become those after that run. This is a run too, so it can be undone in the same way.",
    params(
        ("id" = String, Path, format = Uuid, description = "The session"),
        ("Idempotency-Key" = Option<String>, Header, min_length = 1, max_length = 255, pattern = "^[ -~]+$",
            description = "Unique key, such as a UUID, that makes it safe to retry the request; printable ASCII"),
    ),
    request_body(content = RewindRequest, example = json!({ "to": 0 })),
    responses((status = 200, description = "The session", body = Session, example = json!(example()))),
    extensions(("x-problems" = json!(["unknown-session", "idempotency-conflict", "session-busy", "file-quota", "owner-busy", "queue-full", "disk-full", "no-quorum", "unconfirmed", "node-failing", "attempts-lost"]))),
)]
pub async fn rewind(
    client: SessionClient,
    id: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Session>, ApiError> {
    let RewindRequest { to } = client.read(&headers, body).await?;
    let key = idempotency::idempotency(&headers, || json!({ "to": to }))?;
    let session = client
        .sessions
        .rewind(&client.user, &path(id)?, to, key)
        .await?;
    Ok(Json(render_session(&client.sessions, session).await?))
}
