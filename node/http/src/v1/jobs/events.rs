//! `GET /v1/jobs/{id}/events`: a job as server-sent events, from its current state to its end.
//!
//! The events and their data are:
//!
//! - `state`: `{state, attempt, node}`, and `waiting` while the job waits for an image or for memory
//! - `output`: `{attempt, stream, offset, text}`, with `base64` instead of `text` if the bytes are
//!   not UTF-8
//! - `test`: `{attempt, index, verdict, …}`
//! - `replaced`: `{attempt, by}`. The events of the attempt are void, because another one has
//!   replaced it.
//! - `finished`: the job, as in `GET /v1/jobs/{id}`
//! - `error`: the problem details of the error
//! - `shown`: `{attempt}`. With `follow=false`, the stream has reached the present.
//!
//! The last three end the stream. Each event except `error` has an id with the position in the
//! stream. A client that sends the last id it received continues from there, at any node.

use std::time::Duration;

use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::response::sse::{Event, KeepAlive};
use axum::response::{IntoResponse, Response, Sse};
use futures::StreamExt;
use http::{HeaderMap, HeaderValue, StatusCode, header};
use quorun_api::event::{OutputEvent, ReplacedEvent, ShownEvent, StateEvent};
use quorun_engine::jobs::follow::{FollowUntil, JobEvent, StreamEvent};
use quorun_engine::jobs::{Error, Jobs};
use quorun_engine::problems::results::has_score;
use quorun_engine::streams::cursor::{Position, StreamCursor};
use quorun_model::JobState;

use crate::error::ApiError;
use crate::render;
use crate::render::json::text;
use crate::render::notices::waiting_for_resource;
use crate::render::results;
use crate::render::results::ViewOptions;
use crate::render::values::{Encoding, state, stream};
use crate::request::Requester;
use crate::request::path_parameters::{job_id, path};
use crate::request::query::{Parameters, RawQuery};

/// Interval of keep-alive comments, which prevent proxies from closing an idle connection.
const KEEP_ALIVE: Duration = Duration::from_secs(15);
/// Header with the id of the last event that the client received.
const LAST_EVENT_ID: &str = "last-event-id";

/// Query parameters.
#[derive(Debug)]
pub struct Params {
    last_event_id: Option<String>,
    /// False if the stream ends when it has reached the present; true by default.
    follow: Option<bool>,
}

/// Follow a job
#[utoipa::path(
    get, path = "/v1/jobs/{id}/events", operation_id = "follow_job", tag = "live",
    description = "Streams the job's state and live output as server-sent events. Each event has JSON data: `state` (`StateEvent`), `output` (`OutputEvent`), `test` (`TestEvent`) and `replaced` (`ReplacedEvent`). The stream ends with `finished` (`Job`), `error` (an object with a `detail`), or, with `follow=false`, `shown` (`ShownEvent`).\n\nEvery event except `error` has an id. To resume a broken stream, send the last id as `Last-Event-ID` to any node.",
    params(
        ("id" = String, Path, format = Uuid, description = "The job"),
        ("last_event_id" = Option<String>, Query, description = "ID of the last event received. The `Last-Event-ID` header takes precedence"),
        ("follow" = Option<bool>, Query, description = "With `false`, the stream ends after the events so far. Its last event is `shown` if the job is unfinished"),
        ("access_token" = Option<String>, Query, description = "A temporary token, for an `EventSource`, which cannot set `Authorization`"),
        ("Last-Event-ID" = Option<String>, Header, description = "ID of the last event received, to resume after it"),
    ),
    responses(
        (status = 200, description = "The events", body = String, content_type = "text/event-stream",
            example = json!("event: state\nid: 1-0-0\ndata: {\"attempt\":1,\"node\":2,\"state\":\"running\"}\n\n")),
        (status = 204, description = "The job has finished, and there are no more events"),
    ),
    extensions(("x-problems" = json!(["unknown-job", "no-quorum", "node-failing"]))),
)]
pub async fn events(
    State(jobs): State<Jobs>,
    requester: Requester,
    id: Result<Path<String>, PathRejection>,
    query: RawQuery,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let id = job_id(&path(id)?)?;
    let query = read(query)?;
    let until = match query.follow {
        Some(false) => FollowUntil::Now,
        None | Some(true) => FollowUntil::End,
    };
    let last = query.last_event_id(&headers);
    // Only this read asks the cluster. From here on, the stream follows this node's copy of the
    // ledger.
    let details = jobs.get(id, false).await?;
    let cursor = StreamCursor::from_id(last.as_deref());
    let end = last
        .and_then(|id| id.parse::<Position>().ok())
        .filter(|position| position.ended);
    let job = &details.job;
    if job.state == JobState::Finished && end.is_some_and(|end| end.attempt == job.attempt) {
        // This status tells an `EventSource` in a browser not to reconnect.
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    let waits = requester.waiting_slot()?;
    let show = ViewOptions {
        has_outside_submitter: job.has_outside_submitter(),
        ..ViewOptions::default()
    };
    // A case that was not judged is only in the finished job.
    let events = jobs.follow(id, cursor, until).filter(|item| {
        std::future::ready(match item {
            Ok((JobEvent::Case { result, .. }, _)) => has_score(result.outcome.verdict),
            _ => true,
        })
    });
    let events = events.map(move |item| {
        let _waits = &waits;
        Ok::<_, !>(event(visible_part(&requester, item), &show))
    });
    let mut response = Sse::new(events)
        .keep_alive(KeepAlive::new().interval(KEEP_ALIVE))
        .into_response();
    // Reverse proxies must not buffer the events.
    let headers = response.headers_mut();
    headers.insert(
        header::HeaderName::from_static("x-accel-buffering"),
        HeaderValue::from_static("no"),
    );
    Ok(response)
}

/// Removes the callback from an event for an end user. The owner's URL may contain a secret.
pub(super) fn visible_part(
    requester: &Requester,
    mut item: Result<StreamEvent, Error>,
) -> Result<StreamEvent, Error> {
    if let Ok((JobEvent::Finished(details), _)) = &mut item
        && requester.caller.is_end_user()
    {
        details.callback = None;
    }
    item
}

/// Parses the query parameters.
pub fn read(query: RawQuery) -> Result<Params, ApiError> {
    let parameters = Parameters::new(query)?;
    Ok(Params {
        last_event_id: parameters.one("last_event_id")?.map(ToOwned::to_owned),
        follow: parameters.flag("follow")?,
    })
}

impl Params {
    /// Returns the id of the last event that the client received.
    ///
    /// The header takes precedence, because an `EventSource` updates it when it reconnects. A
    /// header that is not UTF-8 becomes an invalid id, which is handled like any other invalid id.
    pub fn last_event_id(self, headers: &HeaderMap) -> Option<String> {
        let sent = headers.get(LAST_EVENT_ID).map(HeaderValue::as_bytes);
        let id = sent
            .map(|id| String::from_utf8_lossy(id).into_owned())
            .or(self.last_event_id);
        id.filter(|id| !id.is_empty())
    }
}

fn event(item: Result<StreamEvent, Error>, show: &ViewOptions) -> Event {
    let (followed, position) = match item {
        Ok(item) => item,
        Err(error) => {
            let problem = ApiError::from(error).to_json();
            return Event::default().event("error").data(problem.to_string());
        }
    };
    let (name, data) = name_and_data(followed, show);
    let event = Event::default().event(name).id(position.to_string());
    event.data(data)
}

/// Returns the name of an event and its data.
fn name_and_data(followed: JobEvent, show: &ViewOptions) -> (&'static str, String) {
    match followed {
        JobEvent::State {
            state: word,
            attempt,
            node,
            awaited,
        } => {
            let state = state(word);
            let event = StateEvent {
                attempt,
                node,
                state,
                waiting: awaited.as_ref().map(waiting_for_resource),
                waiting_for: awaited.map(|resource| resource.to_string()),
            };
            ("state", text(&event))
        }
        JobEvent::Output {
            attempt,
            stream: of,
            offset,
            data,
        } => {
            let (utf8, base64) = Encoding::Text.file(&data);
            let event = OutputEvent {
                attempt,
                base64,
                offset,
                stream: stream(of),
                text: utf8,
            };
            ("output", text(&event))
        }
        JobEvent::Case {
            attempt,
            index,
            result,
        } => ("test", text(&results::ended(attempt, index, &result, show))),
        JobEvent::Replaced(replaced) => {
            let event = ReplacedEvent {
                attempt: replaced.attempt,
                by: replaced.by,
            };
            ("replaced", text(&event))
        }
        JobEvent::Finished(details) => ("finished", text(&render::job::details(&details))),
        JobEvent::Shown { attempt } => ("shown", text(&ShownEvent { attempt })),
    }
}
