//! `GET /v1/jobs`: lists of jobs, and their filters.

use axum::extract::State;
use quorun_api::job::JobList;
use quorun_api::words;
use quorun_engine::caller::Principal;
use quorun_engine::jobs::Jobs;
use quorun_engine::submission::{Rules, Submissions, end_user_of};
use quorun_ledger::JobFilter;
use quorun_model::{JobState, Priority, Verdict};

use super::include::{Include, JobRenderer};
use crate::error::ApiError;
use crate::render;
use crate::render::json::Json;
use crate::request::query::{Parameters, RawQuery, allows_stale};
use crate::request::{Requester, cursor, schemas};

/// Default number of jobs on a page.
const PAGE: usize = 50;
/// Maximum number of jobs on a page.
pub const MAX_PAGE: usize = 500;
/// Maximum number of labels in a filter. No job has more.
const MAX_LABELS: usize = 16;

/// What a verdict in a request should be.
pub const VERDICTS: &str = "one of accepted, wrong_answer, compile_error, runtime_error, time_limit, memory_limit, output_limit, cancelled and internal_error";

/// List jobs
#[utoipa::path(
    get, path = "/v1/jobs", operation_id = "list_jobs", tag = "jobs",
    description = "Returns jobs without their output, newest first. For pagination, pass `next_cursor` as `cursor`, with the same filter and order. Each request scans at most 10,000 jobs, so a page can be short or empty and still have a cursor.",
    params(
        ("state" = Option<Vec<words::JobState>>, Query, style = Form, explode = false, description = "Jobs in one of these states"),
        ("language" = Option<Vec<String>>, Query, style = Form, explode = false, description = "Jobs in one of these languages"),
        ("owner" = Option<Vec<String>>, Query, style = Form, explode = false, description = "Jobs of one of these owners"),
        ("end_user" = Option<String>, Query, min_length = 1, max_length = 128, description = "Jobs of this end user"),
        ("problem" = Option<Vec<String>>, Query, style = Form, explode = false, description = "Submissions to one of these problems"),
        ("label" = Option<Vec<String>>, Query, max_items = 16, description = "Jobs that have all of these labels"),
        ("verdict" = Option<Vec<words::Verdict>>, Query, style = Form, explode = false, description = "Jobs with one of these verdicts"),
        ("node" = Option<Vec<u64>>, Query, style = Form, explode = false, description = "Jobs of one of these nodes"),
        ("priority" = Option<Vec<words::Priority>>, Query, style = Form, explode = false, description = "Jobs of one of these priorities"),
        ("submitted_after" = Option<String>, Query, format = DateTime, description = "Jobs submitted at or after this time"),
        ("submitted_before" = Option<String>, Query, format = DateTime, description = "Jobs submitted before this time"),
        ("order" = Option<schemas::Order>, Query, description = "Sort order"),
        ("limit" = Option<u64>, Query, minimum = 1, maximum = 500, description = "Page size; 50 by default"),
        ("cursor" = Option<String>, Query, description = "`next_cursor` of the previous page"),
        ("consistency" = Option<schemas::Consistency>, Query, description = "Consistency of the read"),
        ("include" = Option<Vec<schemas::Include>>, Query, style = Form, explode = false, description = "Additional parts of each job to return, such as its output, source code or test cases"),
    ),
    responses((status = 200, description = "A page", body = JobList,
        example = json!({ "jobs": [render::job::example_in_list()], "next_cursor": null }))),
    extensions(("x-problems" = json!(["unknown-language", "no-quorum", "node-failing"]))),
)]
pub async fn list(
    State(jobs): State<Jobs>,
    State(submissions): State<Submissions>,
    State(renderer): State<JobRenderer>,
    requester: Requester,
    query: RawQuery,
) -> Result<Json<JobList>, ApiError> {
    let parameters = Parameters::new(query)?;
    let stale = allows_stale(&parameters)?;
    let mut filter = filter(&submissions.rules(), &parameters)?;
    confine(&mut filter, &requester.principal())?;
    filter.oldest_first = wants_oldest_first(&parameters)?;
    let limit = limit(&parameters, PAGE, MAX_PAGE)?;
    let behind = match parameters.one("cursor")? {
        None => None,
        Some(text) => Some(cursor::read(text, &filter)?),
    };
    let include = Include::read(&parameters)?.allowed_for(&requester)?;
    let page = jobs.list(filter.clone(), behind, limit, stale).await?;
    Ok(Json(JobList {
        jobs: renderer.many(&requester, include, &page.jobs).await?,
        next_cursor: page.next.map(|id| cursor::after(id, &filter)),
    }))
}

/// Parses the `order` parameter.
pub fn wants_oldest_first(parameters: &Parameters) -> Result<bool, ApiError> {
    match parameters.word("order")?.as_deref() {
        None | Some("newest") => Ok(false),
        Some("oldest") => Ok(true),
        Some(other) => Err(ApiError::no_such(
            "order",
            other,
            "newest (the default) or oldest",
        )),
    }
}

/// Restricts a filter to the jobs that a caller may list.
pub fn confine(filter: &mut JobFilter, caller: &Principal) -> Result<(), ApiError> {
    filter.owner = caller.only().map(str::to_owned);
    filter.end_user = end_user_of(caller, filter.end_user.as_deref())?;
    // Other owners submit to shared problems, and their end users can have the same name.
    if caller.end_user().is_some() && filter.owner_of_end_user() != Some(caller.owner_name()) {
        let detail = "owner differs from that of this temporary token; leave it out";
        return Err(ApiError::invalid("owner", detail));
    }
    Ok(())
}

/// Parses the filter of a query.
pub fn filter(rules: &Rules<'_>, parameters: &Parameters) -> Result<JobFilter, ApiError> {
    let names = |name| {
        parameters
            .all(name)
            .flat_map(|names| names.split(','))
            .map(str::to_owned)
            .collect()
    };
    let mut filter = JobFilter {
        submitters: names("owner"),
        problems: names("problem"),
        end_user: parameters.one("end_user")?.map(str::to_owned),
        states: parameters.set("state", "queued, running or finished", state)?,
        verdicts: parameters.set("verdict", VERDICTS, Verdict::named)?,
        nodes: parameters.set("node", "the number of a node", |text| text.parse().ok())?,
        priorities: parameters.set("priority", "high, normal or low", Priority::named)?,
        labels: parameters.all("label").map(ToOwned::to_owned).collect(),
        from_ms: time(parameters, "submitted_after")?,
        until_ms: time(parameters, "submitted_before")?,
        ..JobFilter::default()
    };
    let labels = filter.labels.len() as u64;
    if filter.labels.len() > MAX_LABELS {
        return Err(ApiError::over_limit("label", labels, MAX_LABELS as u64));
    }
    if filter.labels.contains("") {
        return Err(
            ApiError::invalid("label", "label is empty; no job has such a label").with("value", ""),
        );
    }
    for name in parameters
        .all("language")
        .flat_map(|names| names.split(','))
    {
        filter.languages.insert(rules.language(name)?.name.clone());
    }
    if let (Some(from), Some(until)) = (filter.from_ms, filter.until_ms)
        && from >= until
    {
        return Err(ApiError::invalid(
            "submitted_before",
            "submitted_before is not later than submitted_after, so no job can be in between",
        )
        .with("value", parameters.one("submitted_before")?));
    }
    Ok(filter)
}

fn state(name: &str) -> Option<JobState> {
    [JobState::Queued, JobState::Running, JobState::Finished]
        .into_iter()
        .find(|state| state.as_str() == name)
}

/// Parses a parameter that is a time, as Unix milliseconds.
pub fn time(parameters: &Parameters, name: &str) -> Result<Option<u64>, ApiError> {
    moment(name, parameters.one(name)?)
}

/// Parses a field that is a time, as Unix milliseconds.
pub fn moment(name: &str, text: Option<&str>) -> Result<Option<u64>, ApiError> {
    let Some(text) = text else {
        return Ok(None);
    };
    let should = "a time with its zone, such as 2026-01-01T00:00:00Z or 2026-01-01T01:00:00+01:00";
    let ms = unix_ms(text).ok_or_else(|| ApiError::no_such(name, text, should))?;
    Ok(Some(ms))
}

/// Parses a time of RFC 3339. A blank stands for the plus of a zone, which is what a query makes of it.
fn unix_ms(text: &str) -> Option<u64> {
    let of_utc = |text: &str| {
        let time = humantime::parse_rfc3339(text).ok()?;
        u64::try_from(time.duration_since(std::time::UNIX_EPOCH).ok()?.as_millis()).ok()
    };
    if text.ends_with('Z') {
        return of_utc(text);
    }
    let (local, zone) = text.split_at_checked(text.len().checked_sub("+01:00".len())?)?;
    let local = of_utc(&format!("{local}Z"))?;
    let (sign, offset) = zone.split_at_checked(1)?;
    let offset = of_utc(&format!("1970-01-01T{offset}:00Z"))?;
    match sign {
        "+" | " " => local.checked_sub(offset),
        "-" => local.checked_add(offset),
        _ => None,
    }
}

/// Parses the `limit` parameter.
pub fn limit(parameters: &Parameters, default: usize, most: usize) -> Result<usize, ApiError> {
    let Some(text) = parameters.one("limit")? else {
        return Ok(default);
    };
    text.parse()
        .ok()
        .filter(|limit| (1..=most).contains(limit))
        .ok_or_else(|| {
            ApiError::no_such("limit", text, &format!("1 to {most}")).with("limit", most)
        })
}

#[cfg(test)]
mod tests {
    use axum::extract::Query;
    use proptest::prelude::*;

    use super::*;
    use crate::fuzz;

    const NAMES: &[&str] = &[
        "state",
        "language",
        "label",
        "verdict",
        "node",
        "priority",
        "submitted_after",
        "submitted_before",
        "limit",
        "cursor",
    ];

    fn read(query: &http::Uri) -> Result<(), ApiError> {
        let parameters = Parameters::new(Query::try_from_uri(query))?;
        let filter = filter(&fuzz::rules(), &parameters)?;
        allows_stale(&parameters)?;
        limit(&parameters, PAGE, MAX_PAGE)?;
        if let Some(cursor) = parameters.one("cursor")? {
            cursor::read(cursor, &filter)?;
        }
        Ok(())
    }

    #[test]
    fn time_can_have_any_zone() {
        let noon = unix_ms("2026-01-01T12:00:00Z");
        assert_eq!(noon, Some(1_767_268_800_000));
        for time in ["13:00:00+01:00", "13:00:00 01:00", "08:30:00.000-03:30"] {
            assert_eq!(unix_ms(&format!("2026-01-01T{time}")), noon, "{time}");
        }
        for time in [
            "12:00:00",
            "12:00:00+25:00",
            "12:00:00é1:00",
            "12:00:00*01:00",
        ] {
            assert_eq!(unix_ms(&format!("2026-01-01T{time}")), None, "{time}");
        }
    }

    #[test]
    fn invalid_filters_are_named() {
        for (query, field) in [
            ("cursor=".to_owned(), "cursor"),
            ("cursor=x".to_owned(), "cursor"),
            ("cursor=a&cursor=b".to_owned(), "cursor"),
            ("state=done".to_owned(), "state"),
            ("state=".to_owned(), "state"),
            ("verdict=ok".to_owned(), "verdict"),
            ("priority=1".to_owned(), "priority"),
            ("node=-1".to_owned(), "node"),
            ("limit=0".to_owned(), "limit"),
            ("limit=501".to_owned(), "limit"),
            ("limit=many".to_owned(), "limit"),
            ("limit=1&limit=2".to_owned(), "limit"),
            ("label=".to_owned(), "label"),
            ("submitted_after=yesterday".to_owned(), "submitted_after"),
            (
                "submitted_before=1960-01-01T00:00:00Z".to_owned(),
                "submitted_before",
            ),
            (
                "submitted_after=2026-01-02T00:00:00Z&submitted_before=2026-01-01T00:00:00Z"
                    .to_owned(),
                "submitted_before",
            ),
            ("consistency=maybe".to_owned(), "consistency"),
            ("label=a&".repeat(101), "query"),
            ((0..17).map(|n| format!("label={n}&")).collect(), "label"),
            ("language=klingon".to_owned(), "language"),
        ] {
            let uri = format!("/?{query}").parse().unwrap();
            fuzz::assert_names(read(&uri), field, &query);
        }
    }

    proptest! {
        #[test]
        fn any_filter_is_accepted_or_explained(query in fuzz::queries(NAMES)) {
            if let Err(problem) = read(&query) {
                fuzz::assert_actionable(&problem);
            }
        }
    }
}
