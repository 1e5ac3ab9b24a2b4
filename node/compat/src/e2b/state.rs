//! What the session of a sandbox keeps for it, and how a request finds its sandbox.

use std::collections::BTreeMap;

use http::{HeaderMap, StatusCode, header};
use quorun_http::access::Caller;
use quorun_http::error::{ApiError, quoted};
use quorun_http::render::values;
use quorun_http::v1::sessions::SessionClient;
use quorun_ledger::session::{Session, SessionSettings};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Failure;

/// Version of E2B's own service, on which its clients depend.
const VERSION: &str = "0.6.4";
/// Version that a sandbox of the second release has told its clients: its files have no metadata.
const OLDER_VERSION: &str = "0.5.7";
/// Memory of a sandbox that asks for none, in KiB.
pub const MEMORY_KB: u64 = 1 << 20;
/// Maximum number of warnings that wait for the next command or cell.
const MAX_WARNINGS: usize = 16;

/// Variables that cells share. Each language has a context whose id is its name; the others are in the
/// [`Sandbox`].
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub struct Context {
    pub id: String,
    pub language: String,
    pub cwd: String,
}

/// A directory that is watched.
#[derive(Clone, Deserialize, Serialize)]
pub struct Watcher {
    pub id: String,
    #[serde(rename = "folder")]
    pub directory: String,
    pub recursive: bool,
    pub include_entry: bool,
    /// Last run whose events the client has.
    pub seen: u32,
}

/// Settings of a sandbox for requests to its servers.
#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Ingress {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allow_public_traffic: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mask_request_host: Option<String>,
}

/// Data of a sandbox that its session keeps.
#[derive(Deserialize, Serialize)]
pub struct Sandbox {
    pub template: String,
    pub metadata: BTreeMap<String, String>,
    /// Time at which it ends, in Unix milliseconds.
    pub end_ms: u64,
    /// Whether it is kept after its end, and can be resumed.
    pub pauses: bool,
    /// Lifetime that a request to it begins while it is paused, in seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resumes_s: Option<u64>,
    /// Whether its variables are removed when it resumes after its end.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pauses_without_memory: bool,
    /// Time for which it is kept while it is paused, in seconds, if its client has chosen one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused_retention_s: Option<u64>,
    /// Time at which a client has last paused it, in Unix milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused_ms: Option<u64>,
    /// Sentences about requests that were not honoured, until a command or a cell has printed them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    pub contexts: Vec<Context>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub watchers: Vec<Watcher>,
    #[serde(flatten)]
    pub ingress: Ingress,
}

impl Sandbox {
    pub fn of(settings: &SessionSettings) -> Option<Self> {
        serde_json::from_str(settings.data.as_ref()?).ok()
    }

    /// Changes what the settings of a session remember.
    pub fn change(settings: &mut SessionSettings, change: impl FnOnce(&mut Self)) {
        if let Some(mut sandbox) = Self::of(settings) {
            change(&mut sandbox);
            settings.data = Some(json!(sandbox).to_string());
        }
    }

    /// Keeps a warning for the next command or cell.
    pub fn warn(&mut self, warning: Option<&str>) {
        if let Some(warning) = warning
            && self.warnings.len() < MAX_WARNINGS
            && !self.warnings.iter().any(|known| known == warning)
        {
            self.warnings.push(warning.to_owned());
        }
    }

    /// Returns the retention of its session if a pause begins in `after_s` seconds.
    pub fn retention_s(&self, client: &SessionClient, after_s: u64) -> u64 {
        let longest = client.sessions.longest_retention_s();
        self.paused_retention_s
            .map_or(longest, |seconds| longest.min(after_s + seconds))
    }

    /// Begins a new lifetime.
    pub fn live(client: &SessionClient, settings: &mut SessionSettings, seconds: u64) {
        let sessions = &client.sessions;
        let end_ms = sessions.steady_ms() + seconds * 1000;
        Self::change(settings, |sandbox| {
            sandbox.end_ms = end_ms;
            sandbox.paused_ms = None;
        });
        settings.until_ms = Some(end_ms);
        settings.paused = false;
        let retention_s = match Self::of(settings) {
            Some(sandbox) if sandbox.pauses => sandbox.retention_s(client, seconds),
            _ => seconds,
        };
        keep(settings, retention_s);
    }
}

/// Keeps a session for at least this time. It never becomes shorter: the last run is the one that counts,
/// so it has to be the last one that is removed.
pub fn keep(settings: &mut SessionSettings, seconds: u64) {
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
        let has_expired = found
            .expires_ms(client)
            .is_some_and(|at| at <= client.sessions.steady_ms());
        (is_kept && !has_expired || found.is_running(client)).then_some(found)
    }

    /// Returns when a paused sandbox with a retention of its own is removed, in steady time.
    fn expires_ms(&self, client: &SessionClient) -> Option<u64> {
        let seconds = self.sandbox.paused_retention_s?;
        if self.is_running(client) {
            return None;
        }
        let since_ms = self.sandbox.paused_ms.unwrap_or(self.sandbox.end_ms);
        let of_session = self.session.used_ms + self.session.settings.retention_ms;
        Some(of_session.min(since_ms + seconds * 1000))
    }

    /// Records a warning for the next command or cell.
    pub async fn warn(
        &mut self,
        client: &SessionClient,
        warning: Option<String>,
    ) -> Result<(), Failure> {
        if warning.is_some() {
            let add = |settings: &mut SessionSettings| {
                Sandbox::change(settings, |sandbox| sandbox.warn(warning.as_deref()));
            };
            client
                .sessions
                .change(&client.user, &self.id(), &add)
                .await?;
            self.sandbox.warn(warning.as_deref());
        }
        Ok(())
    }

    /// Returns its warnings, and removes them. If that fails, the next run prints them again.
    pub async fn take_warnings(&self, client: &SessionClient) -> &[String] {
        let taken = &self.sandbox.warnings;
        if !taken.is_empty() {
            let remove = |settings: &mut SessionSettings| {
                Sandbox::change(settings, |sandbox| {
                    sandbox.warnings.retain(|warning| !taken.contains(warning));
                });
            };
            let _ = client
                .sessions
                .change(&client.user, &self.id(), &remove)
                .await;
        }
        taken
    }

    /// Returns the id of the session.
    pub fn id(&self) -> String {
        self.session.id.to_string()
    }

    pub fn is_running(&self, client: &SessionClient) -> bool {
        !self.session.settings.paused && client.sessions.steady_ms() < self.sandbox.end_ms
    }

    pub fn memory_mb(&self) -> u64 {
        self.session.settings.limits.memory_kb.unwrap_or(MEMORY_KB) / 1024
    }

    pub fn disk_mb(&self, client: &SessionClient) -> u64 {
        self.session
            .settings
            .limits
            .disk_mb
            .unwrap_or(client.sessions.policy().sizes.disk_mb)
    }

    /// Returns the sandbox as clients see it.
    pub fn render(&self, client: &SessionClient) -> Value {
        // Its lifetime has begun in the second release, in which files count as memory.
        let (version, disk_mb) = match self.session.settings.until_ms.is_none() {
            true => (OLDER_VERSION, self.memory_mb()),
            false => (VERSION, self.disk_mb(client)),
        };
        json!({
            "templateID": self.sandbox.template,
            "sandboxID": self.id(),
            "clientID": "quorun",
            "envdVersion": version,
            "startedAt": values::time(self.session.created_ms()),
            "endAt": values::time(client.sessions.date_of(self.sandbox.end_ms)),
            "cpuCount": self.session.settings.limits.processors(),
            "memoryMB": self.memory_mb(),
            "diskSizeMB": disk_mb,
            "state": if self.is_running(client) { "running" } else { "paused" },
            "metadata": self.sandbox.metadata,
            "lifecycle": {
                "onTimeout": if self.sandbox.pauses { "pause" } else { "kill" },
                "autoResume": self.sandbox.resumes_s.is_some(),
            },
            "pausedRetentionSeconds": self.sandbox.paused_retention_s,
            "expiresAt": self.expires_ms(client).map(|at| values::time(client.sessions.date_of(at))),
            "warnings": self.sandbox.warnings,
        })
    }

    /// Returns the sandbox with what its client needs to send requests to it.
    pub fn opened(&self, client: &SessionClient, headers: &HeaderMap) -> Value {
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
        Err(quorun_sessions::Error::Unknown(_)) => Ok(None),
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
    let only_reads = matches!(&client.requester.caller, Caller::Bearer(token) if token.grant.role == quorun_http::access::tokens::Role::Read);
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
