//! Sandboxes: how they begin, are found, and end.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::extract::Path;
use axum::response::IntoResponse;
use futures::{StreamExt as _, stream};
use http::{HeaderMap, StatusCode, header};
use quorun_engine::limits::LEAST;
use quorun_engine::sessions::{self, Step};
use quorun_ledger::session::{Session, SessionLimits, SessionSettings};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::code::{self, Context};
use super::network::Network;
use super::ports::Ingress;
use super::templates::TEMPLATES;
use super::watch::Watcher;
use super::{Answer, Failure, LIFETIME_S};
use crate::Api;
use quorun_http::access::Caller;
use quorun_http::error::{ApiError, quoted};
use quorun_http::render::json::Json;
use quorun_http::render::values;
use quorun_http::v1::sessions::SessionClient;

/// Version of E2B's own service, on which its clients depend.
const VERSION: &str = "0.6.4";
/// Version of envd for a sandbox that older nodes may serve: its files have no metadata.
const OLDER_VERSION: &str = "0.5.7";
/// Memory of a sandbox that asks for none, in KiB.
const MEMORY_KB: u64 = 1 << 20;
/// Maximum number of copies in a request.
const MAX_COPIES: usize = 100;
/// Number of copies that are made at the same time.
const COPIES_AT_ONCE: usize = 10;

/// Data of a sandbox that its session keeps.
#[derive(Deserialize, Serialize)]
pub struct Sandbox {
    pub template: String,
    pub metadata: BTreeMap<String, String>,
    /// Time at which it ends, in Unix milliseconds.
    end_ms: u64,
    /// Whether it is kept after its end, and can be resumed.
    pauses: bool,
    /// Lifetime that a request to it begins while it is paused, in seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    resumes_s: Option<u64>,
    pub contexts: Vec<Context>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub watchers: Vec<Watcher>,
    #[serde(flatten)]
    pub ingress: Ingress,
}

impl Sandbox {
    fn of(settings: &SessionSettings) -> Option<Self> {
        serde_json::from_str(settings.data.as_ref()?).ok()
    }

    /// Changes what the settings of a session remember.
    pub fn change(settings: &mut SessionSettings, change: impl FnOnce(&mut Self)) {
        if let Some(mut sandbox) = Self::of(settings) {
            change(&mut sandbox);
            settings.data = Some(json!(sandbox).to_string());
        }
    }

    /// Begins a new lifetime.
    fn live(client: &SessionClient, settings: &mut SessionSettings, seconds: u64) {
        let sessions = &client.sessions;
        let end_ms = sessions.time_ms() + seconds * 1000;
        Self::change(settings, |sandbox| sandbox.end_ms = end_ms);
        settings.until_ms = Some(end_ms);
        settings.paused = false;
        let pauses = Self::of(settings).is_some_and(|sandbox| sandbox.pauses);
        keep(
            settings,
            if pauses {
                sessions.longest_retention_s()
            } else {
                seconds
            },
        );
    }
}

/// Keeps a session for at least this time. It never becomes shorter: the last run is the one that counts,
/// so it has to be the last one that is removed.
fn keep(settings: &mut SessionSettings, seconds: u64) {
    settings.retention_ms = settings.retention_ms.max(seconds * 1000);
}

/// A sandbox that is there.
pub struct Found {
    pub session: Session,
    pub sandbox: Sandbox,
}

impl Found {
    /// Returns the sandbox of a session, unless there is none or it has ended.
    pub fn of(client: &SessionClient, session: Session) -> Option<Self> {
        let sandbox = Sandbox::of(&session.settings)?;
        let found = Self { session, sandbox };
        let is_kept = found.sandbox.pauses || found.session.settings.paused;
        (is_kept || found.is_running(client)).then_some(found)
    }

    /// Returns the id of the session.
    pub fn id(&self) -> String {
        self.session.id.to_string()
    }

    pub fn is_running(&self, client: &SessionClient) -> bool {
        !self.session.settings.paused && client.sessions.time_ms() < self.sandbox.end_ms
    }

    pub fn memory_mb(&self) -> u64 {
        self.session.settings.limits.memory_kb.unwrap_or(MEMORY_KB) / 1024
    }

    pub fn disk_mb(&self, client: &SessionClient) -> u64 {
        self.session
            .settings
            .limits
            .disk_mb
            .unwrap_or(client.sessions.policy().disk_mb)
    }

    /// Returns the sandbox as clients see it.
    pub fn render(&self, client: &SessionClient) -> Value {
        // Its lifetime has begun among older nodes, on which files count as memory.
        let (version, disk_mb) =
            match sessions::is_chain(&self.session) || self.session.settings.until_ms.is_none() {
                true => (OLDER_VERSION, self.memory_mb()),
                false => (VERSION, self.disk_mb(client)),
            };
        json!({
            "templateID": self.sandbox.template,
            "sandboxID": self.id(),
            "clientID": "quorun",
            "envdVersion": version,
            "startedAt": values::time(self.session.created_ms()),
            "endAt": values::time(self.sandbox.end_ms),
            "cpuCount": 1,
            "memoryMB": self.memory_mb(),
            "diskSizeMB": disk_mb,
            "state": if self.is_running(client) { "running" } else { "paused" },
            "metadata": self.sandbox.metadata,
            "pausedRetentionSeconds": null,
            "expiresAt": null,
        })
    }

    /// Returns the sandbox with what its client needs to send requests to it.
    fn opened(&self, client: &SessionClient, headers: &HeaderMap) -> Value {
        let mut rendered = self.render(client);
        let token = headers
            .get(header::AUTHORIZATION)
            .and_then(|token| token.to_str().ok());
        if let (Caller::Bearer(_), Some((_, token))) = (
            &client.requester.caller,
            token.and_then(|t| t.split_once(' ')),
        ) {
            rendered["envdAccessToken"] = token.trim().into();
            rendered["trafficAccessToken"] = token.trim().into();
        } else {
            // It is no secret. Clients sign URLs with it, which then name the sandbox.
            rendered["envdAccessToken"] = self.id().into();
            if self.sandbox.ingress.is_private() {
                rendered["trafficAccessToken"] = self.id().into();
            }
        }
        rendered
    }
}

/// Returns a sandbox of the client, unless it has ended.
pub async fn find(client: &SessionClient, id: &str) -> Result<Option<Found>, ApiError> {
    match client.sessions.get(&client.user.principal, id).await {
        Ok(session) => Ok(Found::of(client, session)),
        Err(sessions::Error::Unknown(_)) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Returns the error for a sandbox that is not there. Clients look for the words "was not found".
pub fn unknown(status: StatusCode, id: &str) -> Failure {
    let text = format!(
        "the sandbox {} was not found; it may have ended",
        quoted(id)
    );
    Failure::new(status, text)
}

/// Returns a sandbox that takes requests, after resuming one that has asked for that. Clients take the
/// status 502 as its end.
pub async fn running(client: &SessionClient, id: &str) -> Result<Found, Failure> {
    let mut found = find(client, id).await?;
    let only_reads = matches!(&client.requester.caller, Caller::Bearer(token) if token.role == quorun_http::access::tokens::Role::Read);
    let paused = found
        .as_ref()
        .filter(|found| !only_reads && !found.is_running(client));
    if let Some(seconds) = paused.and_then(|paused| paused.sandbox.resumes_s) {
        let live = |settings: &mut SessionSettings| Sandbox::live(client, settings, seconds);
        found = Found::of(
            client,
            client.sessions.change(&client.user, id, &live).await?,
        );
    }
    found
        .filter(|found| found.is_running(client))
        .ok_or_else(|| unknown(StatusCode::BAD_GATEWAY, id))
}

pub async fn known(client: &SessionClient, id: &str) -> Result<Found, Failure> {
    let found = find(client, id).await?;
    found.ok_or_else(|| unknown(StatusCode::NOT_FOUND, id))
}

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
        .unwrap_or(MEMORY_KB);
    let mut settings = SessionSettings {
        retention_ms: 0,
        network: hosts,
        limits: SessionLimits {
            cpu_ms: Some(most.cpu_ms),
            wall_ms: Some(most.wall_ms),
            memory_kb: Some(memory_kb.clamp(LEAST.memory_kb, most.memory_kb)),
            processes: Some(most.processes.into()),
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
        None => sessions.create(user, settings, Step::default()).await?,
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
    if was_running && client.sessions.time_ms() + seconds * 1000 <= found.sandbox.end_ms {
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
