//! Lists of sandboxes.

use std::collections::BTreeMap;

use axum::extract::RawQuery;
use axum::response::IntoResponse;
use http::{HeaderName, HeaderValue};
use serde_json::Value;
use url::form_urlencoded::parse;
use uuid::Uuid;

use super::Answer;
use super::sandbox::Found;
use quorun_http::error::ApiError;
use quorun_http::render::json::Json;
use quorun_http::v1::jobs::list::moment;
use quorun_http::v1::sessions::SessionClient;

/// Maximum number of sandboxes on a page.
const PAGE: usize = 100;
/// Header with the id of the last sandbox on a page, if others follow.
const NEXT: HeaderName = HeaderName::from_static("x-next-token");

/// Sandboxes that a client wants.
#[derive(Debug, PartialEq)]
struct Filter {
    metadata: BTreeMap<String, String>,
    states: Vec<String>,
    template: Option<String>,
    /// Earliest start, in Unix milliseconds.
    from_ms: u64,
    limit: usize,
    behind: Option<Uuid>,
}

impl Filter {
    fn read(query: &str) -> Result<Self, ApiError> {
        let mut filter = Self {
            metadata: BTreeMap::new(),
            states: Vec::new(),
            template: None,
            from_ms: 0,
            limit: PAGE,
            behind: None,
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
                "limit" => {
                    let limit = value
                        .parse()
                        .ok()
                        .filter(|limit| (1..=PAGE).contains(limit));
                    let should = format!("1 to {PAGE}");
                    filter.limit =
                        limit.ok_or_else(|| ApiError::no_such("limit", &value, &should))?;
                }
                "nextToken" => {
                    let behind = value.parse().ok();
                    let should = "the x-next-token of the page before";
                    let behind =
                        behind.ok_or_else(|| ApiError::no_such("nextToken", &value, should));
                    filter.behind = Some(behind?);
                }
                "order" if value == "asc" => {
                    let text = "order: sandboxes are listed from the newest to the oldest only";
                    return Err(ApiError::invalid("order", text));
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
    let filter = Filter::read(query.as_deref().unwrap_or_default())?;
    let mut behind = filter.behind;
    let mut page = Vec::new();
    let mut next = None;
    'page: loop {
        let sessions = client
            .sessions
            .list(&client.user.principal, behind, PAGE)
            .await?;
        if sessions.is_empty() {
            break;
        }
        for session in sessions {
            let id = session.id;
            let found = Found::of(&client, session).map(|found| (found.render(&client), found));
            if let Some((rendered, found)) = found
                && filter.admits(&found, &rendered)
            {
                if page.len() == filter.limit {
                    next = behind;
                    break 'page;
                }
                page.push(rendered);
            }
            behind = Some(id);
        }
    }
    let mut response = Json(page).into_response();
    if let Some(next) = next.and_then(|id| HeaderValue::from_str(&id.to_string()).ok()) {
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
        assert_eq!((filter.limit, filter.from_ms), (5, 1000));
        assert_eq!(filter.behind, id.parse().ok());
        for wrong in ["limit=0", "limit=x", "nextToken=1", "order=asc"] {
            assert!(Filter::read(wrong).is_err(), "{wrong}");
        }
    }
}
