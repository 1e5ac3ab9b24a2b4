//! Sandboxes: how they begin, are found, and end.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::extract::Path;
use axum::response::IntoResponse;
use http::{HeaderMap, StatusCode, header};
use quorun_api::submission::LimitsRequest;
use quorun_engine::limits::LEAST;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::code::Context;
use super::{Answer, Failure, LIFETIME_S};
use crate::Api;
use quorun_http::access::Caller;
use quorun_http::error::{ApiError, ErrorType, quoted};
use quorun_http::render::json::Json;
use quorun_http::render::values;
use quorun_http::v1::sessions;
use quorun_http::v1::sessions::Guest;
use quorun_http::v1::sessions::chain::{self, Head};
use quorun_http::v1::sessions::run::{self, Settings, Step};

/// Templates that sandboxes can be made from. All of them are the image of Python.
const TEMPLATES: [&str; 2] = ["code-interpreter-v1", "base"];
/// Version of E2B's own service, on which its clients depend.
const VERSION: &str = "0.5.7";
/// Memory of a sandbox that asks for none, in KiB.
const MEMORY_KB: u64 = 1 << 20;
/// Maximum number of copies in a request.
const MAX_COPIES: usize = 100;

/// What a session remembers of its sandbox.
#[derive(Deserialize, Serialize)]
pub struct Sandbox {
    pub template: String,
    pub metadata: BTreeMap<String, String>,
    /// Time at which it ends, in Unix milliseconds.
    end_ms: u64,
    /// Whether it is kept after its end, and can be resumed.
    pauses: bool,
    /// Whether a client has ended it in this way before its time.
    is_paused: bool,
    pub contexts: Vec<Context>,
}

fn now(guest: &Guest) -> u64 {
    guest.app.consensus.time_ms()
}

impl Sandbox {
    fn of(settings: &Settings) -> Option<Self> {
        Self::deserialize(&settings.data).ok()
    }

    pub fn is_running(&self, guest: &Guest) -> bool {
        !self.is_paused && now(guest) < self.end_ms
    }

    /// Changes what the settings of a session remember.
    pub fn change(settings: &mut Settings, change: impl FnOnce(&mut Self)) {
        if let Some(mut sandbox) = Self::of(settings) {
            change(&mut sandbox);
            settings.data = json!(sandbox);
        }
    }

    /// Begins a new lifetime.
    fn live(guest: &Guest, settings: &mut Settings, seconds: u64) {
        let longest = guest.app.submissions.longest_retention_s();
        Self::change(settings, |sandbox| {
            sandbox.end_ms = now(guest) + seconds * 1000;
            sandbox.is_paused = false;
        });
        let pauses = Self::of(settings).is_some_and(|sandbox| sandbox.pauses);
        keep(settings, if pauses { longest } else { seconds });
    }
}

/// Keeps the jobs of a session for at least this time. It never becomes shorter: the last run is the one
/// that counts, so it has to be the last one that is removed.
fn keep(settings: &mut Settings, seconds: u64) {
    settings.retention_s = settings.retention_s.max(Some(seconds));
}

/// A sandbox that is there.
pub struct Found {
    pub head: Head,
    settings: Settings,
    pub sandbox: Sandbox,
}

impl Found {
    /// Returns the id of the session.
    pub fn id(&self) -> String {
        self.head.session.to_string()
    }

    /// Returns the sandbox as clients see it.
    pub fn shown(&self, guest: &Guest) -> Value {
        let memory_mb = self.settings.limits.memory_kb.unwrap_or(MEMORY_KB) / 1024;
        let is_running = self.sandbox.is_running(guest);
        json!({
            "templateID": self.sandbox.template,
            "sandboxID": self.id(),
            "clientID": "quorun",
            "envdVersion": VERSION,
            "startedAt": values::time(self.head.created_ms()),
            "endAt": values::time(self.sandbox.end_ms),
            "cpuCount": 1,
            "memoryMB": memory_mb,
            // Files count as memory.
            "diskSizeMB": memory_mb,
            "state": if is_running { "running" } else { "paused" },
            "metadata": self.sandbox.metadata,
            "pausedRetentionSeconds": null,
            "expiresAt": null,
        })
    }

    /// Returns the sandbox with what its client needs to send requests to it.
    fn opened(&self, guest: &Guest, headers: &HeaderMap) -> Value {
        let mut shown = self.shown(guest);
        let token = headers
            .get(header::AUTHORIZATION)
            .and_then(|token| token.to_str().ok());
        if let (Caller::Bearer(_), Some((_, token))) =
            (&guest.caller, token.and_then(|t| t.split_once(' ')))
        {
            shown["envdAccessToken"] = token.trim().into();
            shown["trafficAccessToken"] = token.trim().into();
        }
        shown
    }
}

/// Returns the sandbox of a session, unless there is none or it has ended.
pub async fn load(guest: &Guest, head: Head) -> Result<Option<Found>, ApiError> {
    let spec = guest.app.jobs.submitted(head.job).await?;
    let settings = run::settings(guest, &spec).await?;
    let sandbox = Sandbox::of(&settings);
    let sandbox =
        sandbox.filter(|sandbox| sandbox.pauses || sandbox.is_paused || sandbox.is_running(guest));
    Ok(sandbox.map(|sandbox| Found {
        head,
        settings,
        sandbox,
    }))
}

/// Returns a sandbox of the client, unless it has ended.
pub async fn find(guest: &Guest, id: &str) -> Result<Option<Found>, ApiError> {
    guest.app.jobs.linearize().await?;
    match chain::find(guest, id).await {
        Ok(head) => load(guest, head).await,
        Err(problem) if problem.is(ErrorType::UnknownSession) => Ok(None),
        Err(problem) => Err(problem),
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

async fn known(guest: &Guest, id: &str) -> Result<Found, Failure> {
    let found = find(guest, id).await?;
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
    volume_mounts: Option<Vec<Value>>,
}

/// Returns a lifetime if sessions can be kept as long.
fn lifetime(guest: &Guest, asked: Option<u64>, default: u64) -> Result<u64, ApiError> {
    let seconds = asked.unwrap_or(default);
    let longest = guest.app.submissions.longest_retention_s();
    if seconds > longest {
        return Err(ApiError::over_limit("timeout", seconds, longest));
    }
    Ok(seconds)
}

pub async fn create(guest: Guest, headers: HeaderMap, body: Body, default: u64) -> Answer {
    let new: New = sessions::read(&guest, &headers, body).await?;
    let seconds = lifetime(&guest, new.timeout, default)?;
    let template = new.template.unwrap_or_else(|| TEMPLATES[0].to_owned());
    if !TEMPLATES.contains(&template.as_str()) {
        let text = format!(
            "there is no template {}; {} are",
            quoted(&template),
            TEMPLATES.join(" and ")
        );
        return Err(Failure::new(StatusCode::NOT_FOUND, text));
    }
    if new.volume_mounts.is_some_and(|mounts| !mounts.is_empty()) {
        let text = "volumeMounts: there are no volumes; write files into the sandbox";
        return Err(ApiError::invalid("volumeMounts", text).into());
    }
    let most = &guest.app.options.ceilings.limits;
    let memory_kb = new
        .memory_mb
        .map_or(MEMORY_KB, |mb| mb.saturating_mul(1024));
    let sandbox = Sandbox {
        template,
        metadata: new.metadata.unwrap_or_default(),
        end_ms: 0,
        pauses: new.auto_pause.unwrap_or_default(),
        is_paused: false,
        contexts: Vec::new(),
    };
    let mut settings = Settings {
        language: "python".to_owned(),
        idle_s: sessions::IDLE_S,
        limits: LimitsRequest {
            cpu_ms: Some(most.cpu_ms),
            wall_ms: Some(most.wall_ms),
            memory_kb: Some(memory_kb.clamp(LEAST.memory_kb, most.memory_kb)),
            processes: Some(most.processes.into()),
            output_kb: Some(most.output_kb),
            ..LimitsRequest::default()
        },
        env: new.env_vars.unwrap_or_default(),
        data: json!(sandbox),
        labels: vec![Api::E2b.name().to_owned()],
        ..Settings::default()
    };
    Sandbox::live(&guest, &mut settings, seconds);
    let head = run::create(&guest, settings, Step::default()).await?;
    run::finished(&guest, head.job, sessions::patience()).await?;
    opened(&guest, &headers, head, StatusCode::CREATED).await
}

async fn opened(guest: &Guest, headers: &HeaderMap, head: Head, status: StatusCode) -> Answer {
    let found = load(guest, head).await?;
    let found = found.ok_or_else(|| unknown(StatusCode::NOT_FOUND, &head.session.to_string()))?;
    Ok((status, Json(found.opened(guest, headers))).into_response())
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Lifetime {
    timeout: Option<u64>,
    /// Number of copies.
    count: Option<usize>,
}

pub async fn connect(
    guest: Guest,
    Path(id): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let request: Lifetime = sessions::read(&guest, &headers, body).await?;
    let seconds = lifetime(&guest, request.timeout, LIFETIME_S)?;
    let found = known(&guest, &id).await?;
    let was_running = found.sandbox.is_running(&guest);
    if was_running && now(&guest) + seconds * 1000 <= found.sandbox.end_ms {
        return Ok(Json(found.opened(&guest, &headers)).into_response());
    }
    let step = |settings: &mut Settings| {
        Sandbox::live(&guest, settings, seconds);
        Step::default()
    };
    let head = sessions::change(&guest, &id, step).await?;
    let status = if was_running {
        StatusCode::OK
    } else {
        StatusCode::CREATED
    };
    opened(&guest, &headers, head, status).await
}

pub async fn set_timeout(
    guest: Guest,
    Path(id): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let request: Lifetime = sessions::read(&guest, &headers, body).await?;
    let asked = request
        .timeout
        .ok_or_else(|| ApiError::invalid("timeout", "timeout is missing"));
    let seconds = lifetime(&guest, Some(asked?), 0)?;
    if !known(&guest, &id).await?.sandbox.is_running(&guest) {
        return Err(Failure::new(
            StatusCode::CONFLICT,
            "the sandbox is paused; connect to it",
        ));
    }
    let step = |settings: &mut Settings| {
        Sandbox::live(&guest, settings, seconds);
        Step::default()
    };
    sessions::change(&guest, &id, step).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

pub async fn pause(guest: Guest, Path(id): Path<String>) -> Answer {
    if !known(&guest, &id).await?.sandbox.is_running(&guest) {
        return Err(Failure::new(
            StatusCode::CONFLICT,
            "the sandbox is paused already",
        ));
    }
    let step = |settings: &mut Settings| {
        Sandbox::change(settings, |sandbox| sandbox.is_paused = true);
        keep(settings, guest.app.submissions.longest_retention_s());
        Step::default()
    };
    sessions::change(&guest, &id, step).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

pub async fn fork(guest: Guest, Path(id): Path<String>, headers: HeaderMap, body: Body) -> Answer {
    let request: Lifetime = sessions::read(&guest, &headers, body).await?;
    let seconds = lifetime(&guest, request.timeout, LIFETIME_S)?;
    let count = request.count.unwrap_or(1);
    if count > MAX_COPIES {
        return Err(ApiError::over_limit("count", count as u64, MAX_COPIES as u64).into());
    }
    let found = known(&guest, &id).await?;
    let from = sessions::state_of(&guest, found.head.job).await?;
    let mut copies = Vec::new();
    for _ in 0..count {
        let Found { mut settings, .. } = load(&guest, found.head)
            .await?
            .ok_or_else(|| unknown(StatusCode::NOT_FOUND, &id))?;
        Sandbox::live(&guest, &mut settings, seconds);
        let step = Step {
            from: Some(from.clone()),
            ..Step::default()
        };
        let head = run::create(&guest, settings, step).await?;
        run::finished(&guest, head.job, sessions::patience()).await?;
        let copy = load(&guest, head).await?;
        copies.extend(copy.map(|copy| json!({ "sandbox": copy.opened(&guest, &headers) })));
    }
    Ok((StatusCode::CREATED, Json(copies)).into_response())
}

pub async fn show(guest: Guest, Path(id): Path<String>, headers: HeaderMap) -> Answer {
    let found = known(&guest, &id).await?;
    Ok(Json(found.opened(&guest, &headers)).into_response())
}

pub async fn remove(guest: Guest, Path(id): Path<String>) -> Answer {
    known(&guest, &id).await?;
    sessions::close(&guest, &id).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}
