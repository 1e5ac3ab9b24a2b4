//! Snapshots: templates that are taken of a sandbox.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use axum::body::Body;
use axum::extract::{Path, RawQuery};
use axum::response::IntoResponse;
use http::{HeaderMap, StatusCode};
use quorun_http::render::json::Json;
use quorun_http::v1::sessions::SessionClient;
use quorun_ledger::session::SessionSettings;
use quorun_sessions::environments::{name_for, split_tag};
use serde::Deserialize;
use serde_json::{Value, json};
use url::form_urlencoded::parse;
use uuid::Uuid;

use super::ignored::Ignored;
use super::list::{NEXT, Paging};
use super::{Answer, code, state, templates};

/// Time after which the fork for a snapshot expires if its request has not removed it, in milliseconds.
const INCOMPLETE_MS: u64 = 600_000;
/// Number of environments that are read at once.
const AT_ONCE: usize = 500;

/// Returns a snapshot as clients see it. One that they have not named has a UUID.
fn render(name: &str, tags: &[&str]) -> Value {
    let mut names = Vec::from_iter(tags.iter().map(|tag| format!("{name}:{tag}")));
    let id = names.first().cloned();
    names.retain(|_| name.parse::<Uuid>().is_err());
    json!({ "snapshotID": id, "names": names })
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct New {
    name: Option<String>,
    /// Whether the variables belong to it.
    memory: Option<bool>,
    #[serde(flatten)]
    ignored: Ignored,
}

pub async fn create(
    client: SessionClient,
    Path(id): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let mut new: New = client.read(&headers, body).await?;
    let reference = new.name.unwrap_or_else(|| Uuid::now_v7().to_string());
    let target = templates::target(&reference, BTreeSet::new())?;
    let mut found = state::known(&client, &id).await?;
    new.ignored.add_key(&headers);
    found
        .warn(&client, new.ignored.warning("a snapshot")?)
        .await?;
    let (sessions, principal) = (&client.sessions, &client.user.principal);
    let mut fork = None;
    if new.memory == Some(false) {
        // The sandbox keeps its variables.
        let plain = |settings: &mut SessionSettings| {
            (settings.data, settings.paused, settings.until_ms) = (None, false, None);
            settings.start.clear();
            settings.retention_ms = settings.retention_ms.min(INCOMPLETE_MS);
        };
        let id = sessions
            .fork(&client.user, &id, None, None, &plain)
            .await?
            .id
            .to_string();
        code::forget_variables(&client, &id, &found.sandbox.contexts).await?;
        fork = Some(sessions.get(principal, &id).await?);
    }
    let state = sessions
        .present_state(fork.as_ref().unwrap_or(&found.session))
        .await?;
    sessions
        .environments()
        .take(principal, target, found.session, state)
        .await?;
    if let Some(fork) = fork {
        sessions.remove(principal, &fork.id.to_string()).await?;
    }
    let (name, tag) = split_tag(&reference);
    Ok((StatusCode::CREATED, Json(render(name, &[tag]))).into_response())
}

pub async fn list(client: SessionClient, RawQuery(query): RawQuery) -> Answer {
    let query = query.unwrap_or_default();
    let asked: BTreeMap<_, _> = parse(query.as_bytes()).collect();
    let (paging, principal) = (Paging::read(&query)?, &client.user.principal);
    let (mut found, mut behind) = (BTreeMap::new(), None::<String>);
    loop {
        let page = client
            .sessions
            .environments()
            .list(principal, behind.as_deref(), AT_ONCE)
            .await?;
        for environment in &page {
            let name = behind.insert(name_for(principal, environment));
            // A name without a tag stands for all of its tags.
            let is_named = |tag: &str| {
                asked
                    .get("name")
                    .is_none_or(|asked| *asked == *name || *asked == format!("{name}:{tag}"))
            };
            let is_of = |sandbox: Uuid| {
                asked
                    .get("sandboxID")
                    .is_none_or(|asked| *asked == sandbox.to_string())
            };
            for (id, build) in environment
                .builds
                .range(..paging.behind.unwrap_or(Uuid::max()))
            {
                let tags = environment
                    .tags
                    .iter()
                    .filter(|(tag, tagged)| *tagged == id && is_named(tag));
                let tags = Vec::from_iter(tags.map(|(tag, _)| tag.as_str()));
                if build.taken_of.is_some_and(is_of) && !tags.is_empty() {
                    found.insert(Reverse(*id), render(name, &tags));
                }
            }
        }
        if page.len() < AT_ONCE {
            break;
        }
    }
    let last = found
        .keys()
        .nth(paging.limit - 1)
        .filter(|_| found.len() > paging.limit);
    let next = last.map(|Reverse(id)| [(NEXT, id.to_string())]);
    Ok((
        next,
        Json(Vec::from_iter(found.into_values().take(paging.limit))),
    )
        .into_response())
}
