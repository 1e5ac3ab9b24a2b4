//! Lists of sandboxes, and pages of any list.

use std::collections::{BTreeMap, VecDeque};
use std::pin::pin;

use axum::extract::RawQuery;
use axum::response::IntoResponse;
use futures::{Stream, TryStreamExt as _, stream};
use http::{HeaderName, HeaderValue};
use quorun_ledger::session::Session;
use serde_json::Value;
use url::form_urlencoded::parse;
use uuid::Uuid;

use super::Answer;
use super::state::Found;
use quorun_http::error::ApiError;
use quorun_http::render::json::Json;
use quorun_http::v1::jobs::list::moment;
use quorun_http::v1::sessions::SessionClient;

/// Maximum number of entries on a page.
const PAGE: usize = 100;
/// Header with the id of the last session on a page, if others follow.
pub const NEXT: HeaderName = HeaderName::from_static("x-next-token");

/// Sandboxes that a client wants.
#[derive(Debug, PartialEq)]
struct Filter {
    metadata: BTreeMap<String, String>,
    states: Vec<String>,
    template: Option<String>,
    /// Earliest start, in Unix milliseconds.
    from_ms: u64,
}

impl Filter {
    fn read(query: &str) -> Result<Self, ApiError> {
        let mut filter = Self {
            metadata: BTreeMap::new(),
            states: Vec::new(),
            template: None,
            from_ms: 0,
        };
        for (name, value) in parse(query.as_bytes()) {
            match &*name {
                "metadata" => filter.metadata = metadata(&value),
                "state" => filter.states.extend(value.split(',').map(str::to_owned)),
                "template" => filter.template = Some(value.into_owned()),
                "startedAfter" => {
                    let time = value.replace("+00:00", "Z");
                    filter.from_ms = moment("startedAfter", Some(&time))?.unwrap_or_default();
                }
                _ => {}
            }
        }
        Ok(filter)
    }

    fn admits(&self, found: &Found, rendered: &Value) -> bool {
        let of_state = |state: &String| rendered["state"] == **state;
        let mut metadata = self.metadata.iter();
        (self.states.is_empty() || self.states.iter().any(of_state))
            && self
                .template
                .iter()
                .all(|template| *template == found.sandbox.template)
            && found.session.created_ms() >= self.from_ms
            && metadata.all(|(name, value)| found.sandbox.metadata.get(name) == Some(value))
    }
}

/// Reads pairs whose names and values were encoded before they were encoded together.
fn metadata(text: &str) -> BTreeMap<String, String> {
    let once = parse(text.as_bytes()).map(|(name, value)| format!("{name}={value}"));
    let once: Vec<String> = once.collect();
    parse(once.join("&").as_bytes()).into_owned().collect()
}

pub async fn list(client: SessionClient, RawQuery(query): RawQuery) -> Answer {
    let query = query.unwrap_or_default();
    let filter = Filter::read(&query)?;
    let pick = |session| {
        let found = Found::of(&client, session)?;
        let rendered = found.render(&client);
        filter.admits(&found, &rendered).then_some(rendered)
    };
    page(&client, Paging::read(&query)?, &pick).await
}

/// Page that a client wants.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Paging {
    pub limit: usize,
    pub behind: Option<Uuid>,
    is_oldest_first: bool,
}

impl Paging {
    pub fn read(query: &str) -> Result<Self, ApiError> {
        let mut paging = Self {
            limit: PAGE,
            behind: None,
            is_oldest_first: false,
        };
        for (name, value) in parse(query.as_bytes()) {
            let wrong = |should: &str| ApiError::no_such(&name, &value, should);
            match &*name {
                "limit" => {
                    let limit = value.parse().ok();
                    let limit = limit.filter(|limit| (1..=PAGE).contains(limit));
                    paging.limit = limit.ok_or_else(|| wrong(&format!("1 to {PAGE}")))?;
                }
                "nextToken" => {
                    let should = "the x-next-token of the page before";
                    paging.behind = Some(value.parse().map_err(|_| wrong(should))?);
                }
                "order" => paging.is_oldest_first = value == "asc",
                _ => {}
            }
        }
        Ok(paging)
    }
}

/// Returns the sessions that a client reaches, newest first: all, or those older than `behind`.
pub fn newest(
    client: &SessionClient,
    behind: Option<Uuid>,
) -> impl Stream<Item = Result<Session, quorun_sessions::Error>> {
    let pages = stream::try_unfold(behind, move |behind| async move {
        let page = client
            .sessions
            .list(&client.user.principal, None, behind, PAGE)
            .await?;
        let last = page.last().map(|session| session.id);
        let page = stream::iter(page.into_iter().map(Ok));
        Ok::<_, quorun_sessions::Error>(last.map(|last| (page, Some(last))))
    });
    pages.try_flatten()
}

/// Answers with a page of the sessions that `pick` renders.
pub async fn page(
    client: &SessionClient,
    paging: Paging,
    pick: &(dyn Fn(Session) -> Option<Value> + Sync),
) -> Answer {
    let Paging {
        limit,
        behind,
        is_oldest_first,
    } = paging;
    // One more than fits shows that another page follows.
    let mut picked = VecDeque::new();
    let mut sessions = pin!(newest(client, behind.filter(|_| !is_oldest_first)));
    while let Some(session) = sessions.try_next().await? {
        let id = session.id;
        if is_oldest_first && Some(id) <= behind {
            break;
        }
        let Some(rendered) = pick(session) else {
            continue;
        };
        if is_oldest_first {
            picked.push_front((id, rendered));
            picked.truncate(limit + 1);
        } else {
            picked.push_back((id, rendered));
            if picked.len() > limit {
                break;
            }
        }
    }
    let next = (picked.len() > limit).then(|| picked[limit - 1].0.to_string());
    let page = picked.into_iter().take(limit).map(|(_, rendered)| rendered);
    let mut response = Json(Vec::from_iter(page)).into_response();
    if let Some(next) = next.and_then(|id| HeaderValue::from_str(&id).ok()) {
        response.headers_mut().insert(NEXT, next);
    }
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_are_read() {
        let id = "01900000-0000-7000-8000-000000000001";
        let query = format!(
            "metadata=a%252520b%3Dc%252526d%26e%3Df&state=running,paused&limit=5&nextToken={id}&startedAfter=1970-01-01T00:00:01%2B00:00"
        );
        let filter = Filter::read(&query).unwrap();
        let metadata =
            [("a b", "c&d"), ("e", "f")].map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(filter.metadata, metadata.into());
        assert_eq!(filter.states, ["running", "paused"]);
        assert_eq!(filter.from_ms, 1000);
        let paging = Paging::read(&query).unwrap();
        assert_eq!((paging.limit, paging.behind), (5, id.parse().ok()));
        for wrong in ["limit=0", "limit=x", "nextToken=1"] {
            assert!(Paging::read(wrong).is_err(), "{wrong}");
        }
    }
}
