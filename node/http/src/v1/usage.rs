//! `/v1/usage`: jobs, CPU time and session time by owner, end user and day.

use std::time::UNIX_EPOCH;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use futures::{StreamExt as _, stream};
use quorun_api::usage::{Usage, UsageList};
use quorun_engine::caller::Principal;
use quorun_engine::end_users;
use quorun_engine::jobs::{self, Jobs};
use quorun_engine::submission::end_user_of;
use quorun_ledger::usage::{self as record, DAY_MS, Day};
use quorun_ledger::view::{UsageFilter, UsageGroup};
use quorun_model::codec;
use quorun_text::sheet;

use super::end_users::named_owner;
use super::jobs::list::limit;
use crate::access::Caller;
use crate::error::ApiError;
use crate::render::json::Json;
use crate::render::{CSV_HEADERS, values};
use crate::request::cursor;
use crate::request::query::{Parameters, RawQuery, wants_csv};

/// Default number of rows on a page.
const PAGE: usize = 1000;
/// Maximum number of rows on a page.
const MAX_PAGE: usize = 10_000;

/// Get usage
#[utoipa::path(
    get, path = "/v1/usage", operation_id = "get_usage", tag = "usage",
    description = "Jobs, CPU time and session time, for billing and quotas. An admin sees all owners. Each job counts once, on the day on which it finishes. The sums are kept for 400 days.",
    params(
        ("from" = Option<String>, Query, format = Date, description = "First day, in UTC"),
        ("to" = Option<String>, Query, format = Date, description = "Last day, in UTC"),
        ("owner" = Option<String>, Query, description = "Only this owner"),
        ("end_user" = Option<String>, Query, min_length = 1, max_length = 128, description = "Only this end user"),
        ("group_by" = Option<Vec<String>>, Query, style = Form, explode = false, description = "Any of `owner`, `end_user` and `day`; all three by default"),
        ("format" = Option<String>, Query, pattern = "^(json|csv)$", description = "`csv` returns all rows, without pagination"),
        ("limit" = Option<u64>, Query, minimum = 1, maximum = 10000, description = "Page size; 1000 by default"),
        ("cursor" = Option<String>, Query, description = "The `next_cursor` of the previous page"),
    ),
    responses((status = 200, description = "The usage", content(
        (UsageList = "application/json", example = json!({ "next_cursor": null, "usage": [
            { "cpu_ms": 5210, "day": "2026-01-01", "end_user": "ada", "jobs": 12, "owner": "site", "session_s": 0 },
        ] })),
        (String = "text/csv", example = "owner,end_user,day,jobs,cpu_ms,session_s\nsite,ada,2026-01-01,12,5210,0\n"),
    ))),
    extensions(("x-problems" = json!(["not-allowed", "older-nodes", "no-quorum", "node-failing"]))),
)]
pub async fn get(
    State(jobs): State<Jobs>,
    Extension(caller): Extension<Caller>,
    query: RawQuery,
) -> Result<Response, ApiError> {
    let parameters = Parameters::new(query)?;
    let filter = filter(&caller.principal(), &parameters)?;
    if wants_csv(&parameters)? {
        for name in ["limit", "cursor"] {
            if parameters.one(name)?.is_some() {
                let detail =
                    format!("`{name}` and `format=csv` cannot be combined; CSV has all rows");
                return Err(ApiError::invalid(name, detail));
            }
        }
        return csv(jobs, filter).await;
    }

    let limit = limit(&parameters, PAGE, MAX_PAGE)?;
    let behind = match parameters.one("cursor")? {
        Some(text) => {
            let position = cursor::read_position(text, &filter)?;
            Some(codec::decode(&position).map_err(|_| cursor::malformed(text))?)
        }
        None => None,
    };
    let page = Page::read(&jobs, &filter, behind, limit).await?;
    let next_cursor = page
        .next
        .map(|group| cursor::after_position(&codec::encode(&group), &filter));
    Ok(Json(UsageList {
        next_cursor,
        usage: page.rows,
    })
    .into_response())
}

struct Page {
    rows: Vec<Usage>,
    /// The last group, if further ones follow.
    next: Option<UsageGroup>,
}

impl Page {
    async fn read(
        jobs: &Jobs,
        filter: &UsageFilter,
        behind: Option<UsageGroup>,
        limit: usize,
    ) -> Result<Self, jobs::Error> {
        let mut sums = end_users::usage(jobs, filter.clone(), behind, limit + 1).await?;
        let mut next = None;
        if sums.len() > limit {
            sums.pop_last();
            next = sums.keys().next_back().cloned();
        }
        let rows = sums
            .into_iter()
            .map(|(group, used)| row(group, used))
            .collect();
        Ok(Self { rows, next })
    }

    fn csv(&self) -> String {
        self.rows
            .iter()
            .map(|row| sheet::line(&row.cells()))
            .collect()
    }
}

/// Sends all rows, one page at a time. If a later page fails, the response breaks off.
async fn csv(jobs: Jobs, filter: UsageFilter) -> Result<Response, ApiError> {
    let first = Page::read(&jobs, &filter, None, MAX_PAGE).await?;
    let start = sheet::csv(&[Usage::HEAD.map(str::to_owned).to_vec()]) + &first.csv();
    let rest = stream::try_unfold(
        (jobs, filter, first.next),
        |(jobs, filter, behind)| async move {
            if behind.is_none() {
                return Ok::<_, jobs::Error>(None);
            }
            let page = Page::read(&jobs, &filter, behind, MAX_PAGE).await?;
            Ok(Some((page.csv(), (jobs, filter, page.next))))
        },
    );
    let body = Body::from_stream(stream::iter([Ok(start)]).chain(rest));
    Ok((CSV_HEADERS, body).into_response())
}

fn row(group: UsageGroup, used: record::Usage) -> Usage {
    let name = |name: String| if name.is_empty() { None } else { Some(name) };
    Usage {
        cpu_ms: used.cpu_us.div_ceil(1000),
        day: group.day.map(date),
        end_user: name(group.end_user),
        jobs: used.jobs,
        owner: name(group.owner),
        session_s: used.session_ms.div_ceil(1000),
    }
}

fn filter(caller: &Principal, parameters: &Parameters) -> Result<UsageFilter, ApiError> {
    let days = day(parameters, "from")?.unwrap_or(0)..=day(parameters, "to")?.unwrap_or(Day::MAX);
    if days.is_empty() {
        let error = ApiError::invalid("to", "`to` is earlier than `from`");
        return Err(error.with("value", parameters.one("to")?));
    }

    let groups = parameters.set("group_by", "owner, end_user or day", |word| {
        ["owner", "end_user", "day"]
            .into_iter()
            .find(|known| *known == word)
    })?;
    let is_grouped = |name: &str| groups.is_empty() || groups.contains(name);
    Ok(UsageFilter {
        days,
        owner: named_owner(caller, parameters)?
            .or(caller.only())
            .map(str::to_owned),
        end_user: end_user_of(caller, parameters.one("end_user")?)?,
        by_owner: is_grouped("owner"),
        by_end_user: is_grouped("end_user"),
        by_day: is_grouped("day"),
    })
}

/// Formats a day as `YYYY-MM-DD`.
fn date(day: Day) -> String {
    let mut time = values::time(day.saturating_mul(DAY_MS));
    time.truncate("YYYY-MM-DD".len());
    time
}

/// Parses a parameter that is such a date.
fn day(parameters: &Parameters, name: &str) -> Result<Option<Day>, ApiError> {
    let Some(text) = parameters.one(name)? else {
        return Ok(None);
    };
    let time = humantime::parse_rfc3339(&format!("{text}T00:00:00Z")).ok();
    let age = time.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    match age.map(|age| age.as_secs() * 1000 / DAY_MS) {
        Some(day) if date(day) == text => Ok(Some(day)),
        _ => Err(ApiError::no_such(
            name,
            text,
            "a date from 1970 on, such as 2026-01-31",
        )),
    }
}
