//! Snapshots: templates that are made from a sandbox.
//!
//! A snapshot is a fork of the sandbox's session whose settings hold a [`Snapshot`]. A sandbox that is
//! created from it is a fork of that.

use std::pin::pin;

use axum::body::Body;
use axum::extract::{Path, RawQuery};
use axum::response::IntoResponse;
use futures::{Stream, TryStreamExt as _, future};
use http::{HeaderMap, StatusCode};
use quorun_engine::sessions;
use quorun_ledger::session::{Session, SessionSettings};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use url::form_urlencoded::parse;
use uuid::Uuid;

use super::code::{self, Context};
use super::list::{self, Paging};
use super::sandbox::{self, TEMPLATES};
use super::{Answer, Failure};
use quorun_http::error::{ApiError, quoted};
use quorun_http::render::json::Json;
use quorun_http::v1::sessions::SessionClient;

/// Maximum length of a name with its tag, in bytes.
const MAX_NAME: usize = 128;
/// Tag of a name that has none.
const DEFAULT_TAG: &str = "default";
/// Time after which a snapshot expires if its request has not completed it, in milliseconds.
const INCOMPLETE_MS: u64 = 600_000;

/// Data of a snapshot that its session keeps.
#[derive(Deserialize, Serialize)]
pub struct Snapshot {
    /// Id of the sandbox that it was taken of.
    snapshot_of: String,
    /// Name with its tag.
    name: Option<String>,
    pub contexts: Vec<Context>,
}

/// A snapshot with its session.
pub struct Stored {
    pub session: Session,
    pub snapshot: Snapshot,
}

impl Stored {
    /// Returns the snapshot of a session. Each owner has names of its own, so an admin knows the
    /// snapshots of others only by their ids.
    fn of(client: &SessionClient, session: Session) -> Option<Self> {
        let mut snapshot: Snapshot = serde_json::from_str(session.settings.data.as_ref()?).ok()?;
        let own = client.user.principal.owner_name();
        snapshot
            .name
            .take_if(|_| session.owner.as_ref().is_some_and(|owner| owner != own));
        Some(Self { session, snapshot })
    }

    /// Returns the id by which clients name it.
    fn id(&self) -> String {
        let name = self.snapshot.name.clone();
        name.unwrap_or_else(|| tagged(&self.session.id.to_string()))
    }

    fn render(&self) -> Value {
        json!({ "snapshotID": self.id(), "names": self.snapshot.name.as_slice() })
    }
}

/// Returns a name with a tag.
fn tagged(name: &str) -> String {
    match name.contains(':') {
        true => name.to_owned(),
        false => format!("{name}:{DEFAULT_TAG}"),
    }
}

/// Returns a new name with its tag, if it cannot be taken for another template.
fn checked(name: &str) -> Result<String, ApiError> {
    let is_word = |word: &str| {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        !word.is_empty() && word.bytes().all(is_allowed)
    };
    let (plain, tag) = name.split_once(':').unwrap_or((name, DEFAULT_TAG));
    if name.len() > MAX_NAME || !is_word(plain) || !is_word(tag) {
        let should = format!("NAME or NAME:TAG, in up to {MAX_NAME} letters, digits and -_.");
        return Err(ApiError::no_such("name", name, &should));
    }
    if TEMPLATES.contains(&plain) || plain.parse::<Uuid>().is_ok() {
        let text = format!("name: {} is that of a template, or an id", quoted(plain));
        return Err(ApiError::invalid("name", text));
    }
    Ok(tagged(name))
}

/// Returns the snapshots with a name and tag, newest first.
fn named<'a>(
    client: &'a SessionClient,
    name: &'a str,
) -> impl Stream<Item = Result<Stored, sessions::Error>> + 'a {
    list::newest(client, None).try_filter_map(move |session| {
        let stored = Stored::of(client, session).filter(|stored| stored.id() == name);
        future::ready(Ok(stored))
    })
}

/// Returns the snapshot with an id or a name.
pub async fn find(client: &SessionClient, id: &str) -> Result<Stored, Failure> {
    let name = tagged(id);
    let plain = name
        .strip_suffix(DEFAULT_TAG)
        .and_then(|rest| rest.strip_suffix(':'));
    let stored = match plain.filter(|plain| plain.parse::<Uuid>().is_ok()) {
        Some(id) => match client.sessions.get(&client.user.principal, id).await {
            Err(sessions::Error::Unknown(_)) => None,
            session => Stored::of(client, session?),
        },
        None => pin!(named(client, &name)).try_next().await?,
    };
    stored.ok_or_else(|| {
        let text = format!(
            "there is no snapshot {}; the other templates are {}",
            quoted(&name),
            TEMPLATES.join(" and ")
        );
        Failure::new(StatusCode::NOT_FOUND, text)
    })
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct New {
    name: Option<String>,
    /// Whether the variables belong to it.
    memory: Option<bool>,
}

pub async fn create(
    client: SessionClient,
    Path(id): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let new: New = client.read(&headers, body).await?;
    let name = new.name.as_deref().map(checked).transpose()?;
    let found = sandbox::known(&client, &id).await?;
    let (sessions, user) = (&client.sessions, &client.user);
    // Until it is complete, the fork is a plain session.
    let plain = |settings: &mut SessionSettings| {
        (settings.data, settings.paused, settings.idle_s) = (None, false, 0);
        settings.retention_ms = settings.retention_ms.min(INCOMPLETE_MS);
    };
    let last = Some(found.session.last_run);
    let fork = sessions.fork(user, &id, last, None, &plain).await?.id;
    let contexts = found.sandbox.contexts;
    if new.memory == Some(false) {
        code::forget_variables(&client, &fork.to_string(), &contexts).await?;
    }
    let snapshot = Snapshot {
        snapshot_of: id,
        name,
        contexts,
    };
    let keep = |settings: &mut SessionSettings| {
        settings.data = Some(json!(snapshot).to_string());
        settings.retention_ms = sessions.longest_retention_s() * 1000;
    };
    let session = sessions.change(user, &fork.to_string(), &keep).await?;
    let stored = Stored { session, snapshot };
    if stored.snapshot.name.is_some() {
        remove_all(&client, &stored, 1).await?;
    }
    Ok((StatusCode::CREATED, Json(stored.render())).into_response())
}

/// Removes the snapshots that have the owner and the id of this one, but for the `kept` newest.
async fn remove_all(
    client: &SessionClient,
    like: &Stored,
    kept: usize,
) -> Result<(), sessions::Error> {
    let mut ids = vec![like.session.id];
    if let Some(name) = &like.snapshot.name {
        let all: Vec<Stored> = named(client, name).try_collect().await?;
        let all = all
            .iter()
            .filter(|other| other.session.owner == like.session.owner);
        ids = all.map(|other| other.session.id).collect();
    }
    // The newest goes last, so that the name never falls back to an older one.
    for id in ids.iter().skip(kept).rev().map(Uuid::to_string) {
        match client.sessions.remove(&client.user.principal, &id).await {
            Ok(()) | Err(sessions::Error::Unknown(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

pub async fn remove(client: SessionClient, Path(id): Path<String>) -> Answer {
    remove_all(&client, &find(&client, &id).await?, 0).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

pub async fn list(client: SessionClient, RawQuery(query): RawQuery) -> Answer {
    let query = query.unwrap_or_default();
    let asked = |wanted: &str| {
        let pair = parse(query.as_bytes()).find(|(name, _)| name == wanted);
        pair.map(|(_, value)| value.into_owned())
    };
    let (sandbox, name) = (asked("sandboxID"), asked("name"));
    let pick = |session| {
        let stored = Stored::of(&client, session)?;
        let id = stored.id();
        // A name without a tag stands for all of its tags.
        let is_named = |name: &String| id == *name || id.split(':').next() == Some(name);
        let is_of = |sandbox: &String| *sandbox == stored.snapshot.snapshot_of;
        (name.iter().all(is_named) && sandbox.iter().all(is_of)).then(|| stored.render())
    };
    list::page(&client, Paging::read(&query)?, &pick).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_words_with_a_tag() {
        assert_eq!(checked("my-app").unwrap(), "my-app:default");
        assert_eq!(checked("app:v1.2").unwrap(), "app:v1.2");
        let (id, long) = (Uuid::now_v7().to_string(), "a".repeat(MAX_NAME + 1));
        for wrong in [
            "",
            "a b",
            "a/b",
            "a:",
            ":a",
            "a:b:c",
            "base",
            "base:mine",
            &id,
            &long,
        ] {
            assert!(checked(wrong).is_err(), "{wrong}");
        }
    }
}
