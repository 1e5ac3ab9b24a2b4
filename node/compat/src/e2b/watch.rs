//! Watching directories.
//!
//! Events are the differences between two checkpoints. A client either keeps a stream open, which
//! remembers the first of them, or asks a watcher. That is kept with the sandbox, and names a run.

use std::path::Path;
use std::time::{Duration, Instant};

use axum::body::Body;
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http::StatusCode;
use quorun_http::app::Shutdown;
use quorun_http::error::quoted;
use quorun_http::v1::sessions::SessionClient;
use quorun_ledger::session::SessionSettings;
use quorun_model::checkpoint::Checkpoint;
use quorun_sessions::{Change, Difference, FileInfo};
use serde_json::{Value, json};
use uuid::Uuid;

use super::output::QUIET;
use super::state::{Found, Sandbox, Watcher};
use super::{Answer, Failure, connect, entry};
use crate::home::{HOME, absolute};

/// Maximum number of watchers of a sandbox.
const MAX_WATCHERS: usize = 100;
/// Maximum number of paths whose events are sent at once.
const MAX_CHANGES: usize = 20_000;
/// Intervals at which a stream looks for a new checkpoint, and at which it asks for one.
const READ_EVERY: Duration = Duration::from_millis(100);
const SAVE_EVERY: Duration = Duration::from_secs(1);

impl Watcher {
    pub fn new(directory: FileInfo, recursive: bool, include_entry: bool) -> Result<Self, Failure> {
        let is_directory = entry::is_directory(&directory);
        let directory = directory.target.unwrap_or(directory.path);
        if !is_directory
            || ["/dev", "/proc", "/sys"]
                .iter()
                .any(|other| Path::new(&directory).starts_with(other))
        {
            let text = format!(
                "{} is not a directory on the sandbox's disk",
                quoted(&directory)
            );
            return Err(Failure::new(StatusCode::BAD_REQUEST, text));
        }
        Ok(Self {
            id: Uuid::now_v7().to_string(),
            directory,
            recursive,
            include_entry,
            seen: 0,
        })
    }

    /// Returns the events between two states.
    async fn events(
        &self,
        client: &SessionClient,
        old: Checkpoint,
        new: Checkpoint,
    ) -> Result<Vec<Value>, Failure> {
        let (changes, directory) = (
            Box::pin(client.sessions.compare(old, new)).await?,
            absolute(&self.directory),
        );
        let watched = Vec::from_iter(changes.iter().filter_map(|change| {
            let path = Path::new(HOME).join(&change.entry.path);
            let name = path.strip_prefix(&directory).ok()?.to_str()?;
            (!name.is_empty() && (self.recursive || !name.contains('/')))
                .then(|| (name.to_owned(), change))
        }));
        if watched.len() > MAX_CHANGES {
            return Err(lost(&format!("more than {MAX_CHANGES} paths have changed")));
        }
        Ok(watched
            .iter()
            .flat_map(|(name, change)| self.render(name, change))
            .collect())
    }

    fn render(&self, name: &str, change: &Change) -> Vec<Value> {
        let Change { difference, entry } = change;
        let kinds: &[&str] = match *difference {
            Difference::Added if entry.is_file() && entry.size > 0 => &["CREATE", "WRITE"],
            Difference::Added => &["CREATE"],
            Difference::Removed => &["REMOVE"],
            Difference::Modified { mode: false, .. } => &["WRITE"],
            Difference::Modified { content: false, .. } => &["CHMOD"],
            Difference::Modified { .. } => &["WRITE", "CHMOD"],
        };
        let has_entry = self.include_entry && *difference != Difference::Removed;
        let event = |kind| {
            let mut event = json!({ "name": name, "type": format!("EVENT_TYPE_{kind}") });
            if has_entry {
                event["entry"] = entry::render(&change.described());
            }
            event
        };
        kinds.iter().map(event).collect()
    }
}

fn lost(why: &str) -> Failure {
    let text = format!("events are lost, because {why}; list the directory to see what it has now");
    Failure::new(StatusCode::GONE, text)
}

/// Changes the watchers of a sandbox.
async fn change(
    client: &SessionClient,
    found: &Found,
    change: impl Fn(&mut Vec<Watcher>) + Sync,
) -> Result<(), Failure> {
    let edit = |settings: &mut SessionSettings| {
        Sandbox::change(settings, |sandbox| change(&mut sandbox.watchers));
    };
    client
        .sessions
        .change(&client.user, &found.id(), &edit)
        .await?;
    Ok(())
}

fn known<'a>(found: &'a Found, id: &str) -> Result<&'a Watcher, Failure> {
    let mut watchers = found.sandbox.watchers.iter();
    watchers.find(|watcher| watcher.id == *id).ok_or_else(|| {
        let text = format!("there is no watcher {}", quoted(id));
        Failure::new(StatusCode::NOT_FOUND, text)
    })
}

pub async fn create(
    client: &SessionClient,
    found: &Found,
    mut new: Watcher,
) -> Result<Value, Failure> {
    if found.sandbox.watchers.len() >= MAX_WATCHERS {
        let text = format!("the sandbox has {MAX_WATCHERS} watchers; stop one");
        return Err(Failure::new(StatusCode::TOO_MANY_REQUESTS, text));
    }
    client.sessions.save_background(&found.session).await?;
    new.seen = client.sessions.mark(&client.user, &found.session).await?;
    let add = |watchers: &mut Vec<Watcher>| {
        watchers.retain(|known| known.id != new.id);
        watchers.push(new.clone());
    };
    change(client, found, add).await?;
    Ok(json!({ "watcherId": new.id }))
}

pub async fn events(client: &SessionClient, found: &Found, id: &str) -> Result<Value, Failure> {
    let (watcher, sessions, session) = (known(found, id)?, &client.sessions, &found.session);
    sessions.save_background(session).await?;
    let old = sessions.state_of_run(session, watcher.seen).await?;
    // Without events nothing is written, until the run needs a successor.
    if let Some(old) = &old
        && !old.expires_soon
    {
        let events = watcher
            .events(
                client,
                old.checkpoint.clone(),
                sessions.committed_state(session).await?,
            )
            .await;
        if events.is_ok_and(|events| events.is_empty()) {
            return Ok(json!({ "events": [] }));
        }
    }
    let seen = sessions.mark(&client.user, session).await?;
    let events = match old {
        Some(old) => {
            watcher
                .events(
                    client,
                    old.checkpoint,
                    sessions.state_after(session, "run", seen).await?,
                )
                .await
        }
        None => Err(lost("the state before them has expired")),
    };
    // After any other failure, the client can ask for the same events again.
    if matches!(events, Ok(_) | Err(Failure::Other(StatusCode::GONE, _))) {
        let advance = |watchers: &mut Vec<Watcher>| {
            for known in watchers.iter_mut().filter(|known| known.id == id) {
                known.seen = known.seen.max(seen);
            }
        };
        change(client, found, advance).await?;
    }
    Ok(json!({ "events": events? }))
}

pub async fn remove(client: &SessionClient, found: &Found, id: &str) -> Result<Value, Failure> {
    known(found, id)?;
    let remove = |watchers: &mut Vec<Watcher>| watchers.retain(|known| known.id != *id);
    change(client, found, remove).await?;
    Ok(json!({}))
}

/// Answers with the events of a directory, until the client leaves, its timeout is over, or the sandbox stops
/// running.
pub async fn stream(
    shutdown: Shutdown,
    client: SessionClient,
    found: &Found,
    watcher: Watcher,
    timeout_ms: Option<u64>,
) -> Answer {
    let waits = client.requester.waiting_slot()?;
    let begun = Instant::now();
    let timeout = timeout_ms.map_or(Duration::MAX, Duration::from_millis);
    client.sessions.save_background(&found.session).await?;
    let seen = client.sessions.committed_state(&found.session).await?;
    let watch = Watch {
        client,
        id: found.id(),
        watcher,
        seen,
        saved: begun,
    };
    let first = Some((shutdown, watch, waits));
    let frames = stream::unfold(first, move |state| async move {
        let (shutdown, mut watch, waits) = state?;
        let frames = tokio::select! {
            frames = watch.next() => frames,
            () = shutdown.grace_over() => Err(ended("this node is shutting down; watch the directory again")),
            () = tokio::time::sleep(timeout.saturating_sub(begun.elapsed())) => {
                Err(Failure::new(StatusCode::GATEWAY_TIMEOUT, "the timeout of the watch is over"))
            }
        };
        Some(match frames {
            Ok(frames) => (frames, Some((shutdown, watch, waits))),
            Err(failure) => (failure.into_frame(), None),
        })
    });
    let begun = connect::message(&json!({ "start": {} }));
    let frames = stream::iter([begun]).chain(frames).map(Ok::<_, !>);
    Ok(connect::stream(Body::from_stream(frames)))
}

fn ended(why: &str) -> Failure {
    Failure::new(StatusCode::SERVICE_UNAVAILABLE, why)
}

/// State of a stream.
struct Watch {
    client: SessionClient,
    /// ID of the sandbox.
    id: String,
    watcher: Watcher,
    seen: Checkpoint,
    saved: Instant,
}

impl Watch {
    /// Returns the next events or a sign of life.
    async fn next(&mut self) -> Result<Bytes, Failure> {
        let (client, began) = (&self.client, Instant::now());
        let sessions = &client.sessions;
        while began.elapsed() < QUIET {
            tokio::time::sleep(READ_EVERY).await;
            let session = match sessions.find(&client.user.principal, &self.id).await {
                Err(quorun_sessions::Error::Unknown(_)) => {
                    return Err(ended("the sandbox has ended"));
                }
                session => session?,
            };
            if self.saved.elapsed() >= SAVE_EVERY {
                // If the container is lost, the stream goes on with the next one.
                let _ = sessions.save_background(&session).await;
                self.saved = Instant::now();
            }
            let new = sessions
                .committed_state(&session)
                .await
                .map_err(|error| ended(&error.to_string()))?;
            let events = self
                .watcher
                .events(client, std::mem::replace(&mut self.seen, new.clone()), new)
                .await?;
            if !events.is_empty() {
                let frame = |event| connect::message(&json!({ "filesystem": event }));
                return Ok(Vec::from_iter(events.iter().map(frame)).concat().into());
            }
            if !Found::of(client, session).is_some_and(|found| found.is_running(client)) {
                return Err(ended("the sandbox has ended or is paused"));
            }
        }
        Ok(connect::message(&json!({ "keepalive": {} })))
    }
}
