//! Sandboxes: how they begin, change and end.

use std::collections::BTreeMap;
use std::num::NonZeroU64;

use axum::body::Body;
use axum::extract::Path;
use axum::response::IntoResponse;
use futures::{StreamExt as _, stream};
use http::{HeaderMap, StatusCode};
use quorun_http::error::ApiError;
use quorun_http::render::json::Json;
use quorun_http::request::body;
use quorun_http::request::idempotency::idempotency;
use quorun_http::v1::sessions::SessionClient;
use quorun_ledger::session::{Session, SessionLimits, SessionSettings};
use quorun_model::IdempotencyKey;
use quorun_sessions::RunPlan;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::ignored::Ignored;
use super::network::Network;
use super::state::{Found, MEMORY_KB, Sandbox, keep, known, unknown};
use super::templates::TEMPLATES;
use super::{Answer, Failure, LIFETIME_S, code};
use crate::Api;

/// Maximum number of copies in a request.
const MAX_COPIES: usize = 100;
/// Directories in which all users of E2B's own templates can write, each with whether the standard image has it.
const OPEN_DIRECTORIES: [(&str, bool); 10] = [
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
    auto_pause_memory: Value,
    auto_resume: Value,
    paused_retention_seconds: Option<NonZeroU64>,
    #[serde(rename = "allow_internet_access")]
    has_internet: Option<bool>,
    network: Option<Network>,
    volume_mounts: Option<Vec<Value>>,
    #[serde(flatten)]
    ignored: Ignored,
}

impl New {
    /// Returns the data of a sandbox with this lifetime, with warnings about what it does not get.
    fn sandbox(
        &mut self,
        client: &SessionClient,
        network: &Network,
        seconds: u64,
    ) -> Result<Sandbox, ApiError> {
        let resumes = self.auto_resume["enabled"] == true;
        let forgets = self.auto_pause_memory == false;
        if forgets && resumes {
            self.ignored.add("autoPauseMemory");
        }
        let paused_retention_s = self.paused_retention_seconds.map(NonZeroU64::get);
        let longest = client.sessions.longest_retention_s();
        if let Some(asked) = paused_retention_s.filter(|asked| *asked > longest) {
            return Err(ApiError::over_limit(
                "pausedRetentionSeconds",
                asked,
                longest,
            ));
        }
        let warnings = Vec::from_iter(self.ignored.warning("the sandbox")?);

        Ok(Sandbox {
            template: self
                .template
                .take()
                .unwrap_or_else(|| TEMPLATES[0].to_owned()),
            metadata: self.metadata.take().unwrap_or_default(),
            end_ms: 0,
            resumes_s: resumes.then_some(seconds.max(LIFETIME_S)),
            pauses: self.auto_pause.unwrap_or_default(),
            pauses_without_memory: forgets && !resumes,
            paused_retention_s,
            paused_ms: None,
            warnings,
            contexts: Vec::new(),
            watchers: Vec::new(),
            ingress: network.ingress.clone(),
        })
    }
}

/// Reads a request with its idempotency key.
async fn read_with_key<T: DeserializeOwned>(
    client: &SessionClient,
    headers: &HeaderMap,
    body: Body,
) -> Result<(T, Option<IdempotencyKey>), ApiError> {
    let request: Value = client.read(headers, body).await?;
    let typed = body::json(request.to_string().as_bytes())?;
    Ok((typed, idempotency(headers, || json!({ "e2b": request }))?))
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
    let (mut new, key) = read_with_key::<New>(&client, &headers, body).await?;
    let mut network = new.network.take().unwrap_or_default();
    network.has_internet = new.has_internet.or(network.has_internet);
    // A mask that is no host name is refused now, not with each request.
    network.ingress.host(u16::MAX)?;
    let seconds = lifetime(&client, new.timeout, default)?;
    let mut sandbox = new.sandbox(&client, &network, seconds)?;
    let hosts = network.hosts(&client.sessions.policy().network)?;
    let environments = client.sessions.environments();
    let point = match TEMPLATES.contains(&sandbox.template.as_str()) {
        true => None,
        false => Some(
            environments
                .starting_point(&client.user.principal, &sandbox.template)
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
    if let Some(original) = inherited.and_then(Sandbox::of) {
        sandbox.contexts = original.contexts;
    }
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
    let mut first = RunPlan {
        key,
        ..RunPlan::default()
    };
    let session = match point {
        Some(point) => {
            environments
                .create_session(user, point, settings, first)
                .await?
        }
        None => {
            let opened = sessions.with_open_directories(&OPEN_DIRECTORIES)?;
            first.from = sessions.may_be_root(user).then_some(opened);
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
struct Connect {
    timeout: Option<u64>,
    /// False if a paused sandbox resumes without its variables.
    memory: Value,
    /// Older clients repeat this setting of the sandbox.
    #[serde(rename = "autoPause")]
    auto_pause: Value,
    #[serde(flatten)]
    ignored: Ignored,
}

pub async fn connect(
    client: SessionClient,
    Path(id): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let mut request: Connect = client.read(&headers, body).await?;
    let seconds = lifetime(&client, request.timeout, LIFETIME_S)?;
    let mut found = known(&client, &id).await?;
    if request.auto_pause == true && !found.sandbox.pauses {
        let text = "autoPause is not supported in connect; set it when you create the sandbox, or pause that before its timeout";
        return Err(ApiError::invalid("autoPause", text).into());
    }
    if !request.auto_pause.is_null() && request.auto_pause != found.sandbox.pauses {
        request.ignored.add("autoPause");
    }
    found
        .warn(&client, request.ignored.warning("connect")?)
        .await?;

    let was_running = found.is_running(&client);
    if was_running && client.sessions.steady_ms() + seconds * 1000 <= found.sandbox.end_ms {
        return Ok(Json(found.opened(&client, &headers)).into_response());
    }
    let has_no_memory = found.sandbox.pauses_without_memory && found.sandbox.paused_ms.is_none();
    if !was_running && (request.memory == false || has_no_memory) {
        reboot(&client, &found).await?;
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

/// Removes the variables and processes of a paused sandbox, unless another client has resumed it.
async fn reboot(client: &SessionClient, found: &Found) -> Result<(), Failure> {
    let pause = |settings: &mut SessionSettings| {
        if Sandbox::of(settings).is_some_and(|sandbox| sandbox.end_ms == found.sandbox.end_ms) {
            settings.paused = true;
            // Otherwise its node would stop the runs that remove the variables.
            settings.until_ms = Some(client.sessions.steady_ms() + LIFETIME_S * 1000);
        }
    };
    let id = found.id();
    let session = client.sessions.change(&client.user, &id, &pause).await?;
    if session.settings.paused {
        code::forget_variables(client, &id, &found.sandbox.contexts).await?;
    }
    Ok(())
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Lifetime {
    timeout: Option<u64>,
    #[serde(flatten)]
    ignored: Ignored,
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
    let mut found = known(&client, &id).await?;
    found
        .warn(&client, request.ignored.warning("a timeout")?)
        .await?;
    if !found.is_running(&client) {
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
    let asked = network.ingress.clone();
    asked.host(u16::MAX)?;
    let hosts = network.hosts(&client.sessions.policy().network)?;
    known(&client, &id).await?;

    let set = |settings: &mut SessionSettings| {
        settings.network.clone_from(&hosts);
        Sandbox::change(settings, |sandbox| {
            let ingress = &mut sandbox.ingress;
            if asked.allow_public_traffic.is_some() {
                ingress.allow_public_traffic = asked.allow_public_traffic;
            }
            if asked.mask_request_host.is_some() {
                ingress
                    .mask_request_host
                    .clone_from(&asked.mask_request_host);
            }
        });
    };
    client.sessions.change(&client.user, &id, &set).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Pause {
    /// Whether the variables are kept.
    memory: Option<bool>,
    #[serde(flatten)]
    ignored: Ignored,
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
    let warning = request.ignored.warning("a pause")?;
    let pause = |settings: &mut SessionSettings| {
        settings.paused = true;
        Sandbox::change(settings, |sandbox| {
            sandbox.paused_ms = Some(client.sessions.steady_ms());
            sandbox.warn(warning.as_deref());
        });
        keep(settings, found.sandbox.retention_s(&client, 0));
    };
    client.sessions.change(&client.user, &id, &pause).await?;
    // No cell can come in between any more.
    if request.memory == Some(false) {
        code::forget_variables(&client, &id, &found.sandbox.contexts).await?;
    }
    Ok(StatusCode::NO_CONTENT.into_response())
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Fork {
    timeout: Option<u64>,
    /// Number of copies.
    count: Option<usize>,
    #[serde(flatten)]
    ignored: Ignored,
}

pub async fn fork(
    client: SessionClient,
    Path(id): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let (request, key) = read_with_key::<Fork>(&client, &headers, body).await?;
    let warning = request.ignored.warning("a fork")?;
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
        Sandbox::change(settings, |sandbox| {
            sandbox.watchers.clear();
            sandbox.warn(warning.as_deref());
        });
        Sandbox::live(&client, settings, seconds);
    };
    let forks = Vec::from_iter((0..count).map(|n| {
        // No key of a client has a tab.
        let key = key.as_ref().map(|key| IdempotencyKey {
            key: format!("{}\t{}\t{n}", key.key, original.id),
            fingerprint: key.fingerprint,
        });
        sessions.fork(user, &id, from, key, &live)
    }));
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
