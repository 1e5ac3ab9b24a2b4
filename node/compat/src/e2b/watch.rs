//! Watching folders.
//!
//! Events are the differences between two checkpoints, so they come when a run has ended. A client
//! either keeps a stream open, or asks a watcher, which is kept with the sandbox.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use axum::body::Body;
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http::StatusCode;
use quorun_engine::sessions::{self, Change, Difference, Entry};
use quorun_ledger::session::{Session, SessionSettings};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use uuid::Uuid;

use super::files::Request;
use super::output::{QUIET, Runs};
use super::sandbox::{Found, Sandbox};
use super::{Answer, Failure, connect, files};
use quorun_http::error::quoted;
use quorun_http::v1::sessions::SessionClient;

/// Maximum number of watchers of a sandbox.
const MAX_WATCHERS: usize = 100;
/// Maximum number of paths whose events are sent at once.
const MAX_CHANGES: usize = 20_000;

/// A folder that is watched.
#[derive(Clone, Deserialize, Serialize)]
pub struct Watcher {
    id: String,
    folder: String,
    recursive: bool,
    include_entry: bool,
    /// Last run whose events the client has.
    seen: u32,
}

impl Watcher {
    async fn new(
        client: &SessionClient,
        session: &Session,
        request: &Request,
    ) -> Result<Self, Failure> {
        let seen = client.sessions.last_ended(session).await?;
        let files = files::with_home(client.sessions.files_after(session, seen).await?);
        Ok(Self {
            id: Uuid::now_v7().to_string(),
            folder: files::folder(&files, &request.path)?,
            recursive: request.recursive,
            include_entry: request.include_entry,
            seen,
        })
    }

    /// Returns the events of the runs that have ended since the last call.
    async fn events(
        &mut self,
        client: &SessionClient,
        session: &Session,
    ) -> Result<Vec<Value>, Failure> {
        let sessions = &client.sessions;
        let last = sessions.last_ended(session).await?;
        if last <= self.seen {
            return Ok(Vec::new());
        }
        let depth = if self.recursive { usize::MAX } else { 1 };
        let is_watched = |file: &Entry| files::is_below(&file.path, &self.folder, depth);
        let why = match sessions
            .changes(session, Some(self.seen), last, &is_watched)
            .await
        {
            Ok(changes) if changes.len() <= MAX_CHANGES => {
                self.seen = last;
                return Ok(changes
                    .iter()
                    .flat_map(|change| self.render(change))
                    .collect());
            }
            Ok(_) => format!("more than {MAX_CHANGES} paths have changed"),
            Err(sessions::Error::Invalid(_)) => "the state before them has expired".to_owned(),
            Err(error) => return Err(error.into()),
        };
        // A watcher goes on from here.
        self.seen = last;
        let text =
            format!("events are lost, because {why}; list the folder to see what it has now");
        Err(Failure::new(StatusCode::GONE, text))
    }

    fn render(&self, Change { difference, entry }: &Change) -> Vec<Value> {
        let kinds: &[&str] = match *difference {
            Difference::Added if entry.is_file() && entry.size > 0 => &["CREATE", "WRITE"],
            Difference::Added => &["CREATE"],
            Difference::Removed => &["REMOVE"],
            Difference::Modified { mode: false, .. } => &["WRITE"],
            Difference::Modified { content: false, .. } => &["CHMOD"],
            Difference::Modified { .. } => &["WRITE", "CHMOD"],
        };
        let name = entry.path[self.folder.len()..].trim_start_matches('/');
        let has_entry = self.include_entry && *difference != Difference::Removed;
        let event = |kind| {
            let mut event = json!({ "name": name, "type": format!("EVENT_TYPE_{kind}") });
            if has_entry {
                event["entry"] = files::render(entry);
            }
            event
        };
        kinds.iter().map(event).collect()
    }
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

fn known<'a>(found: &'a Found, request: &Request) -> Result<&'a Watcher, Failure> {
    let id = &request.watcher_id;
    let mut watchers = found.sandbox.watchers.iter();
    watchers.find(|watcher| watcher.id == *id).ok_or_else(|| {
        let text = format!("there is no watcher {}", quoted(id));
        Failure::new(StatusCode::NOT_FOUND, text)
    })
}

pub async fn create(
    client: &SessionClient,
    found: &Found,
    request: &Request,
) -> Result<Value, Failure> {
    // Each change of such a session is a run, and older nodes would drop its watchers.
    if sessions::is_chain(&found.session) {
        let text = "a sandbox has watchers only after all nodes are upgraded";
        return Err(Failure::new(StatusCode::NOT_IMPLEMENTED, text));
    }
    if found.sandbox.watchers.len() >= MAX_WATCHERS {
        let text = format!("the sandbox has {MAX_WATCHERS} watchers; stop one");
        return Err(Failure::new(StatusCode::TOO_MANY_REQUESTS, text));
    }
    let new = Watcher::new(client, &found.session, request).await?;
    let add = |watchers: &mut Vec<Watcher>| {
        watchers.retain(|known| known.id != new.id);
        watchers.push(new.clone());
    };
    change(client, found, add).await?;
    Ok(json!({ "watcherId": new.id }))
}

pub async fn events(
    client: &SessionClient,
    found: &Found,
    request: &Request,
) -> Result<Value, Failure> {
    let before = known(found, request)?;
    let mut watcher = before.clone();
    let events = watcher.events(client, &found.session).await;
    if watcher.seen > before.seen {
        let advance = |watchers: &mut Vec<Watcher>| {
            for known in watchers.iter_mut().filter(|known| known.id == watcher.id) {
                known.seen = known.seen.max(watcher.seen);
            }
        };
        change(client, found, advance).await?;
    }
    Ok(json!({ "events": events? }))
}

pub async fn remove(
    client: &SessionClient,
    found: &Found,
    request: &Request,
) -> Result<Value, Failure> {
    let id = &known(found, request)?.id;
    let remove = |watchers: &mut Vec<Watcher>| watchers.retain(|known| known.id != *id);
    change(client, found, remove).await?;
    Ok(json!({}))
}

/// Answers with the events of a folder, until the client leaves, its timeout is over, or the sandbox stops
/// running.
pub async fn stream(
    runs: Runs,
    client: SessionClient,
    found: &Found,
    request: &Request,
    timeout_ms: Option<u64>,
) -> Answer {
    let waits = client.requester.waiting_slot()?;
    let begun = Instant::now();
    let timeout = timeout_ms.map_or(Duration::MAX, Duration::from_millis);
    let watcher = Watcher::new(&client, &found.session, request).await?;
    let first = Some((runs, client, found.id(), watcher, waits));
    let frames = stream::unfold(first, move |state| async move {
        let (runs, client, id, mut watcher, waits) = state?;
        let frames = tokio::select! {
            frames = next_frames(&client, &id, &mut watcher) => frames,
            () = runs.shutdown.grace_over() => Err(ended("this node is shutting down; watch the folder again")),
            () = tokio::time::sleep(timeout.saturating_sub(begun.elapsed())) => {
                Err(Failure::new(StatusCode::GATEWAY_TIMEOUT, "the timeout of the watch is over"))
            }
        };
        Some(match frames {
            Ok(frames) => (frames, Some((runs, client, id, watcher, waits))),
            Err(failure) => (failure.into_frame(), None),
        })
    });
    let begun = connect::message(&json!({ "start": {} }));
    let frames = stream::iter([begun]).chain(frames).map(Ok::<_, Infallible>);
    Ok(connect::stream(Body::from_stream(frames)))
}

fn ended(why: &str) -> Failure {
    Failure::new(StatusCode::SERVICE_UNAVAILABLE, why)
}

/// Returns the next events or a sign of life.
async fn next_frames(
    client: &SessionClient,
    id: &str,
    watcher: &mut Watcher,
) -> Result<Bytes, Failure> {
    let next = client
        .sessions
        .after_next_run(&client.user.principal, id, watcher.seen, QUIET);
    let session = match next.await {
        Err(sessions::Error::Unknown(_)) => return Err(ended("the sandbox has ended")),
        session => session?,
    };
    let events = watcher.events(client, &session).await?;
    if !events.is_empty() {
        let frame = |event| connect::message(&json!({ "filesystem": event }));
        return Ok(Vec::from_iter(events.iter().map(frame)).concat().into());
    }
    match Found::of(client, session).is_some_and(|found| found.is_running(client)) {
        true => Ok(connect::message(&json!({ "keepalive": {} }))),
        false => Err(ended("the sandbox has ended or is paused")),
    }
}
