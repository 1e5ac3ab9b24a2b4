//! Sandboxes: how they begin, change and end.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::extract::Path;
use axum::response::IntoResponse;
use futures::{StreamExt as _, stream};
use http::{HeaderMap, StatusCode};
use quorun_ledger::session::{Session, SessionLimits, SessionSettings};
use quorun_sessions::Step;
use serde::Deserialize;
use serde_json::{Value, json};

use super::network::Network;
use super::state::{Found, MEMORY_KB, Sandbox, keep, known, unknown};
use super::templates::TEMPLATES;
use super::{Answer, Failure, LIFETIME_S, code};
use crate::Api;
use quorun_http::error::ApiError;
use quorun_http::render::json::Json;
use quorun_http::v1::sessions::SessionClient;

/// Maximum number of copies in a request.
const MAX_COPIES: usize = 100;
/// Folders in which all users of E2B's own templates can write, each with whether the standard image has it.
const OPEN_FOLDERS: [(&str, bool); 10] = [
    ("/code", false),
    ("/usr/local", true),
    ("/usr/local/bin", true),
    ("/usr/local/etc", true),
    ("/usr/local/include", true),
    ("/usr/local/lib", true),
    ("/usr/local/sbin", true),
    ("/usr/local/share", true),
    ("/usr/local/share/man", true),
    ("/usr/local/src", true),
];
/// Number of copies that are made at the same time.
const COPIES_AT_ONCE: usize = 10;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct New {
    #[serde(rename = "templateID")]
    template: Option<String>,
    timeout: Option<u64>,
    metadata: Option<BTreeMap<String, String>>,
    env_vars: Option<BTreeMap<String, String>>,
    #[serde(rename = "memoryMB")]
    memory_mb: Option<u64>,
    cpu_count: Option<u32>,
    auto_pause: Option<bool>,
    auto_resume: Value,
    #[serde(rename = "allow_internet_access")]
    has_internet: Option<bool>,
    network: Option<Network>,
    volume_mounts: Option<Vec<Value>>,
}

/// Returns a lifetime if sessions can be kept as long.
fn lifetime(client: &SessionClient, asked: Option<u64>, default: u64) -> Result<u64, ApiError> {
    let seconds = asked.unwrap_or(default);
    let longest = client.sessions.longest_retention_s();
    if seconds > longest {
        return Err(ApiError::over_limit("timeout", seconds, longest));
    }
    Ok(seconds)
}

pub async fn create(client: SessionClient, headers: HeaderMap, body: Body, default: u64) -> Answer {
    let new: New = client.read(&headers, body).await?;
    let mut network = new.network.unwrap_or_default();
    network.has_internet = new.has_internet.or(network.has_internet);
    let ingress = network.ingress.clone();
    // A mask that is no host name is refused now, not with each request.
    ingress.host(u16::MAX)?;
    let hosts = network.hosts(&client.sessions.policy().network)?;
    let seconds = lifetime(&client, new.timeout, default)?;
    let template = new.template.unwrap_or_else(|| TEMPLATES[0].to_owned());
    let environments = client.sessions.environments();
    let point = match TEMPLATES.contains(&template.as_str()) {
        true => None,
        false => Some(
            environments
                .starting_point(&client.user.principal, &template)
                .await?,
        ),
    };
    if new.volume_mounts.is_some_and(|mounts| !mounts.is_empty()) {
        let text = "volumeMounts: there are no volumes; write files into the sandbox";
        return Err(ApiError::invalid("volumeMounts", text).into());
    }
    let most = client.sessions.most_limits();
    let asked_kb = new.memory_mb.map(|mb| mb.saturating_mul(1024));
    let inherited = point.as_ref().map(|point| &point.settings);
    let contexts = inherited
        .and_then(Sandbox::of)
        .map(|sandbox| sandbox.contexts);
    let sandbox = Sandbox {
        template,
        metadata: new.metadata.unwrap_or_default(),
        end_ms: 0,
        resumes_s: (new.auto_resume["enabled"] == true).then_some(seconds.max(LIFETIME_S)),
        pauses: new.auto_pause.unwrap_or_default(),
        contexts: contexts.unwrap_or_default(),
        watchers: Vec::new(),
        ingress,
    };
    let (sessions, user) = (&client.sessions, &client.user);
    let memory_kb = asked_kb
        .or(inherited.and_then(|settings| settings.limits.memory_kb))
        .unwrap_or(MEMORY_KB.min(sessions.policy().sizes.max_memory_kb));
    let mut settings = SessionSettings {
        retention_ms: 0,
        network: hosts,
        limits: SessionLimits {
            cpu_ms: Some(most.cpu_ms),
            wall_ms: Some(most.wall_ms),
            memory_kb: Some(memory_kb),
            millicpus: new.cpu_count.map(|count| count.saturating_mul(1000)),
            output_kb: Some(most.output_kb),
            ..SessionLimits::default()
        },
        env: new.env_vars.unwrap_or_default(),
        data: Some(json!(sandbox).to_string()),
        labels: vec![Api::E2b.name().to_owned()],
        ..sessions.default_settings()
    };
    Sandbox::live(&client, &mut settings, seconds);
    let session = match point {
        Some(point) => {
            environments
                .create_session(user, point, settings, Step::default())
                .await?
        }
        None => {
            let opened = sessions.with_open_folders(&OPEN_FOLDERS)?;
            let first = Step {
                from: sessions.may_be_root(user).then_some(opened),
                ..Step::default()
            };
            sessions.create(user, settings, first).await?
        }
    };
    opened(&client, &headers, session, StatusCode::CREATED)
}

fn opened(
    client: &SessionClient,
    headers: &HeaderMap,
    session: Session,
    status: StatusCode,
) -> Answer {
    let id = session.id.to_string();
    let found = Found::of(client, session).ok_or_else(|| unknown(StatusCode::NOT_FOUND, &id))?;
    Ok((status, Json(found.opened(client, headers))).into_response())
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Lifetime {
    timeout: Option<u64>,
    /// Number of copies.
    count: Option<usize>,
}

pub async fn connect(
    client: SessionClient,
    Path(id): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let request: Lifetime = client.read(&headers, body).await?;
    let seconds = lifetime(&client, request.timeout, LIFETIME_S)?;
    let found = known(&client, &id).await?;
    let was_running = found.is_running(&client);
    if was_running && client.sessions.steady_ms() + seconds * 1000 <= found.sandbox.end_ms {
        return Ok(Json(found.opened(&client, &headers)).into_response());
    }
    let live = |settings: &mut SessionSettings| Sandbox::live(&client, settings, seconds);
    let session = client.sessions.change(&client.user, &id, &live).await?;
    let status = if was_running {
        StatusCode::OK
    } else {
        StatusCode::CREATED
    };
    opened(&client, &headers, session, status)
}

pub async fn set_timeout(
    client: SessionClient,
    Path(id): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let request: Lifetime = client.read(&headers, body).await?;
    let asked = request
        .timeout
        .ok_or_else(|| ApiError::invalid("timeout", "timeout is missing"));
    let seconds = lifetime(&client, Some(asked?), 0)?;
    if !known(&client, &id).await?.is_running(&client) {
        return Err(Failure::new(
            StatusCode::CONFLICT,
            "the sandbox is paused; connect to it",
        ));
    }
    let live = |settings: &mut SessionSettings| Sandbox::live(&client, settings, seconds);
    client.sessions.change(&client.user, &id, &live).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

pub async fn set_network(
    client: SessionClient,
    Path(id): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let network: Network = client.read(&headers, body).await?;
    let hosts = network.hosts(&client.sessions.policy().network)?;
    known(&client, &id).await?;
    let set = |settings: &mut SessionSettings| settings.network.clone_from(&hosts);
    client.sessions.change(&client.user, &id, &set).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Pause {
    /// Whether the variables are kept.
    memory: Option<bool>,
}

pub async fn pause(
    client: SessionClient,
    Path(id): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let request: Pause = client.read(&headers, body).await?;
    let found = known(&client, &id).await?;
    if !found.is_running(&client) {
        return Err(Failure::new(
            StatusCode::CONFLICT,
            "the sandbox is paused already",
        ));
    }
    let pause = |settings: &mut SessionSettings| {
        settings.paused = true;
        keep(settings, client.sessions.longest_retention_s());
    };
    client.sessions.change(&client.user, &id, &pause).await?;
    // No cell can come in between any more.
    if request.memory == Some(false) {
        code::forget_variables(&client, &id, &found.sandbox.contexts).await?;
    }
    Ok(StatusCode::NO_CONTENT.into_response())
}

pub async fn fork(
    client: SessionClient,
    Path(id): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let request: Lifetime = client.read(&headers, body).await?;
    let seconds = lifetime(&client, request.timeout, LIFETIME_S)?;
    let count = request.count.unwrap_or(1);
    if count > MAX_COPIES {
        return Err(ApiError::over_limit("count", count as u64, MAX_COPIES as u64).into());
    }
    let SessionClient { sessions, user, .. } = &client;
    let original = known(&client, &id).await?.session;
    // All copies begin with the same checkpoint.
    let mut from = None;
    if count > 1 {
        sessions.present_state(&original).await?;
        from = Some(sessions.mark(user, &original).await?);
    }
    let live = |settings: &mut SessionSettings| {
        Sandbox::change(settings, |sandbox| sandbox.watchers.clear());
        Sandbox::live(&client, settings, seconds);
    };
    let forks = Vec::from_iter((0..count).map(|_| sessions.fork(user, &id, from, None, &live)));
    let mut copies: Vec<_> = stream::iter(forks).buffered(COPIES_AT_ONCE).collect().await;
    if copies.iter().all(Result::is_err) {
        copies.pop().transpose()?;
    }
    let copies = copies.into_iter().filter_map(|copy| match copy {
        Ok(copy) => Some(json!({ "sandbox": Found::of(&client, copy)?.opened(&client, &headers) })),
        Err(error) => {
            let (status, text) = Failure::from(error).into_parts();
            Some(json!({ "error": { "code": status.as_u16(), "message": text } }))
        }
    });
    Ok((StatusCode::CREATED, Json(Vec::from_iter(copies))).into_response())
}

pub async fn show(client: SessionClient, Path(id): Path<String>, headers: HeaderMap) -> Answer {
    let found = known(&client, &id).await?;
    Ok(Json(found.opened(&client, &headers)).into_response())
}

pub async fn remove(client: SessionClient, Path(id): Path<String>) -> Answer {
    if !known(&client, &id).await?.session.active.is_empty() {
        // The clients of its runs then learn why these end. The removal does not depend on that.
        let end = |settings: &mut SessionSettings| {
            Sandbox::change(settings, |sandbox| {
                (sandbox.end_ms, sandbox.pauses, sandbox.resumes_s) = (0, true, None);
            });
        };
        let _ = client.sessions.change(&client.user, &id, &end).await;
    }
    client.sessions.remove(&client.user.principal, &id).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}
