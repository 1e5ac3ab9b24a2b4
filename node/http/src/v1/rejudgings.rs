//! `/v1/rejudgings`: finished jobs are judged again, and their results compared before they count.

use axum::Extension;
use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use http::{HeaderMap, StatusCode};
use quorun_api::rejudging::{
    self as api, RejudgedJobs, RejudgingList, RejudgingRequest, VerdictChange,
};
use quorun_api::words;
use quorun_engine::rejudgings::{Error, Rejudgings};
use quorun_engine::submission::{Rules, Submissions};
use quorun_ledger::rejudging::{self as ledger, Phase, RejudgingId, Selection};
use quorun_model::{JobId, Verdict};
use tokio::time::Instant;

use super::jobs::{ids, list as lists};
use crate::access::Caller;
use crate::app::Shutdown;
use crate::error::{ApiError, ErrorType, quoted};
use crate::render;
use crate::render::job::judgement;
use crate::render::json::Json;
use crate::render::values::{time, verdict};
use crate::request::idempotency::{digest, idempotency};
use crate::request::path_parameters::path;
use crate::request::query::{Parameters, RawQuery, wait_time};
use crate::request::{Requester, body, cursor};

/// Default number of jobs on a page.
const PAGE: usize = 50;
/// Maximum number of jobs on a page.
const MAX_PAGE: usize = 500;
/// Maximum size of a request body, in bytes.
const MAX_BODY: usize = 256 * 1024;

/// Judge jobs again
#[utoipa::path(
    post, path = "/v1/rejudgings", operation_id = "create_rejudging", tag = "rejudgings",
    description = "Makes a new job for each of the selected ones that have finished, with the same program and the current version of its problem. Submissions to problems are selected even if their jobs have expired. The new jobs have low priority, and neither labels nor callbacks. Their results do not count until they are applied.",
    params(
        ("Idempotency-Key" = Option<String>, Header, min_length = 1, max_length = 255, pattern = "^[ -~]+$",
            description = "Unique key, such as a UUID, that makes it safe to retry the request; printable ASCII"),
    ),
    request_body(content = RejudgingRequest, example = json!({ "problems": ["sum"], "verdicts": ["wrong_answer"] })),
    responses((status = 201, description = "The rejudging was created, and its jobs are being queued", body = api::Rejudging, example = json!(example()))),
    extensions(("x-problems" = json!([
        "unknown-language", "idempotency-conflict", "too-many-rejudgings", "older-nodes", "no-quorum", "unconfirmed", "node-failing",
    ]))),
)]
pub async fn create(
    State(rejudgings): State<Rejudgings>,
    State(submissions): State<Submissions>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
    body: Body,
) -> Result<(StatusCode, Json<api::Rejudging>), ApiError> {
    let bytes = body::read(&headers, body, MAX_BODY).await?;
    let mut selection = selection(&submissions.rules(), body::json(&bytes)?)?;
    selection.owner = caller.only().map(ToOwned::to_owned);
    let id = idempotency(&headers, serde_json::Value::default)?.map(|key| {
        let digest = digest(caller.principal().owner_name(), &key);
        uuid::Builder::from_custom_bytes(digest).into_uuid()
    });
    let (id, created) = rejudgings.create(id, selection).await?;
    let created = with_problems(&rejudgings, &caller, id, created).await?;
    Ok((StatusCode::CREATED, Json(created)))
}

/// List rejudgings
#[utoipa::path(
    get, path = "/v1/rejudgings", operation_id = "list_rejudgings", tag = "rejudgings",
    description = "Returns rejudgings, newest first. They are deleted after 30 days, but applied results are kept.",
    responses((status = 200, description = "All rejudgings", body = RejudgingList,
        example = json!({ "rejudgings": [example()] }))),
    extensions(("x-problems" = json!(["no-quorum", "node-failing"]))),
)]
pub async fn list(
    State(rejudgings): State<Rejudgings>,
    Extension(caller): Extension<Caller>,
) -> Result<Json<RejudgingList>, ApiError> {
    let mut all = Vec::new();
    for (id, found) in rejudgings.list(caller.only()).await? {
        all.push(with_problems(&rejudgings, &caller, id, found).await?);
    }
    Ok(Json(RejudgingList { rejudgings: all }))
}

/// Get a rejudging
#[utoipa::path(
    get, path = "/v1/rejudgings/{id}", operation_id = "get_rejudging", tag = "rejudgings",
    description = "With `wait`, the request blocks until all results are complete or applied, or the time is up. It also returns if the node shuts down; repeat it on another node then.",
    params(
        ("id" = String, Path, format = Uuid, description = "The rejudging"),
        ("wait" = Option<f64>, Query, minimum = 0, description = "Time to wait, in seconds; capped at 300"),
    ),
    responses((status = 200, description = "Its progress, and the verdicts so far", body = api::Rejudging, example = json!(example()))),
    extensions(("x-problems" = json!(["unknown-rejudging", "no-quorum", "node-failing"]))),
)]
pub async fn get(
    State(rejudgings): State<Rejudgings>,
    State(shutdown): State<Shutdown>,
    requester: Requester,
    id: Result<Path<String>, PathRejection>,
    query: RawQuery,
) -> Result<Json<api::Rejudging>, ApiError> {
    let timeout = wait_time(Parameters::new(query)?.one("wait")?)?;
    let (id, only) = (rejudging_id(&path(id)?)?, requester.caller.only());
    let mut found = rejudgings.get(id, only).await?;
    if let Some(timeout) = timeout {
        let _waits = requester.waiting_slot()?;
        tokio::select! {
            waited = rejudgings.wait(id, only, Instant::now() + timeout) => found = waited?,
            () = shutdown.begun() => {}
        }
    }
    let unfinished = rejudgings.first_unfinished(found.clone()).await?;
    Ok(Json(api::Rejudging {
        unfinished: unfinished.map(render::job::id),
        ..with_problems(&rejudgings, &requester.caller, id, found).await?
    }))
}

/// Compare the results of a rejudging
#[utoipa::path(
    get, path = "/v1/rejudgings/{id}/jobs", operation_id = "get_rejudged_jobs", tag = "rejudgings",
    description = "Returns the old and the new result of each job with its submitter, oldest first. Each request scans at most 10,000 jobs, so a page can be short or empty and still have a cursor.",
    params(
        ("id" = String, Path, format = Uuid, description = "The rejudging"),
        ("changed" = Option<bool>, Query, description = "Only jobs whose verdict or score differs"),
        ("limit" = Option<usize>, Query, minimum = 1, maximum = 500, description = "Page size; 50 by default"),
        ("cursor" = Option<String>, Query, description = "`next_cursor` of the previous page"),
    ),
    responses((status = 200, description = "A page", body = RejudgedJobs, example = json!({
        "jobs": [{
            "after": judgement(example_job(2), Some(&example_result(Verdict::Accepted))),
            "before": judgement(example_job(1), Some(&example_result(Verdict::WrongAnswer))),
            "end_user": "ada", "owner": "judge", "problem": "sum", "submission": render::job::id(example_job(1)),
        }],
        "next_cursor": null,
    }))),
    extensions(("x-problems" = json!(["unknown-rejudging", "no-quorum", "node-failing"]))),
)]
pub async fn jobs(
    State(rejudgings): State<Rejudgings>,
    Extension(caller): Extension<Caller>,
    id: Result<Path<String>, PathRejection>,
    query: RawQuery,
) -> Result<Json<RejudgedJobs>, ApiError> {
    let id = rejudging_id(&path(id)?)?;
    let parameters = Parameters::new(query)?;
    let only_changed = match parameters.one("changed")? {
        None | Some("false") => false,
        Some("true") => true,
        Some(other) => {
            let should = "true, or false (the default)";
            return Err(ApiError::no_such("changed", other, should));
        }
    };
    let limit = lists::limit(&parameters, PAGE, MAX_PAGE)?;
    let filter = (id, only_changed);
    let behind = match parameters.one("cursor")? {
        None => None,
        Some(text) => JobId::from_slice(&cursor::read_position(text, &filter)?),
    };
    let page = rejudgings.jobs(id, caller.only(), only_changed, behind, limit);
    let (page, origins) = page.await?;
    let viewer = caller.principal();
    let jobs = page
        .jobs
        .into_iter()
        .zip(origins)
        .map(|((old, job), origin)| api::RejudgedJob {
            after: judgement(job.job, job.after.as_ref()),
            before: judgement(old, Some(&job.before)),
            end_user: origin.end_user,
            owner: origin.owner,
            problem: origin
                .problem
                .map(|problem| problem.for_owner(viewer.owner_name())),
            submission: origin.has_grade.then(|| render::job::id(old)),
        });
    Ok(Json(RejudgedJobs {
        jobs: jobs.collect(),
        next_cursor: page
            .next
            .map(|job| cursor::after_position(job.as_bytes(), &filter)),
    }))
}

/// Apply a rejudging
#[utoipa::path(
    post, path = "/v1/rejudgings/{id}/apply", operation_id = "apply_rejudging", tag = "rejudgings",
    description = "Makes the new results count: the old jobs then have `replaced_by`. New jobs that were cancelled or ended with `internal_error` replace none. Nor do they replace the results of a later rejudging; `superseded` counts these. A rejudging that is `outdated` is refused. Repeating the request does no harm.",
    params(("id" = String, Path, format = Uuid, description = "The rejudging")),
    responses((status = 200, description = "Being applied, or applied already", body = api::Rejudging, example = json!(example()))),
    extensions(("x-problems" = json!([
        "unknown-rejudging", "unfinished-rejudging", "outdated-rejudging", "no-quorum", "unconfirmed", "node-failing",
    ]))),
)]
pub async fn apply(
    State(rejudgings): State<Rejudgings>,
    Extension(caller): Extension<Caller>,
    id: Result<Path<String>, PathRejection>,
) -> Result<Json<api::Rejudging>, ApiError> {
    let id = rejudging_id(&path(id)?)?;
    rejudgings.settle(id, caller.only(), true).await?;
    let found = rejudgings.get(id, caller.only()).await?;
    Ok(Json(with_problems(&rejudgings, &caller, id, found).await?))
}

/// Discard a rejudging
#[utoipa::path(
    delete, path = "/v1/rejudgings/{id}", operation_id = "discard_rejudging", tag = "rejudgings",
    description = "Cancels its unfinished jobs, and removes the comparison. Results that were applied stay.",
    params(("id" = String, Path, format = Uuid, description = "The rejudging")),
    responses((status = 204, description = "Discarded")),
    extensions(("x-problems" = json!(["unknown-rejudging", "no-quorum", "unconfirmed", "node-failing"]))),
)]
pub async fn discard(
    State(rejudgings): State<Rejudgings>,
    Extension(caller): Extension<Caller>,
    id: Result<Path<String>, PathRejection>,
) -> Result<StatusCode, ApiError> {
    let id = rejudging_id(&path(id)?)?;
    rejudgings.settle(id, caller.only(), false).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn rejudging_id(text: &str) -> Result<RejudgingId, ApiError> {
    RejudgingId::try_parse(text).map_err(|_| {
        let detail = format!(
            "{} is not the id of a rejudging; ids look like 01900000-0000-7000-8000-000000000000",
            quoted(text)
        );
        ApiError::new(ErrorType::UnknownRejudging, detail).with("rejudging", text)
    })
}

/// Validates a selection.
fn selection(rules: &Rules<'_>, request: RejudgingRequest) -> Result<Selection, ApiError> {
    let filters = [
        ("problems", !request.problems.is_empty()),
        ("languages", !request.languages.is_empty()),
        ("labels", !request.labels.is_empty()),
        ("verdicts", !request.verdicts.is_empty()),
        ("submitted_after", request.submitted_after.is_some()),
        ("submitted_before", request.submitted_before.is_some()),
    ];
    let filter = filters.iter().find(|(_, there)| *there);
    match (request.ids.is_empty(), filter) {
        (true, None) => {
            let detail = "without a filter every job would be judged again; send ids, or one of problems, languages, labels, verdicts, submitted_after and submitted_before";
            return Err(ApiError::invalid("ids", detail));
        }
        (false, Some((field, _))) => {
            let detail = format!("{field} cannot be combined with ids, which name the jobs");
            return Err(ApiError::invalid(field, detail));
        }
        _ => {}
    }
    let mut jobs = match request.ids.is_empty() {
        true => Vec::new(),
        false => ids::parse(&request.ids.0)?,
    };
    jobs.sort_unstable();
    let mut selection = Selection {
        jobs,
        problems: request.problems.0.into_iter().collect(),
        labels: request.labels.0.into_iter().collect(),
        from_ms: lists::moment("submitted_after", request.submitted_after.as_deref())?,
        until_ms: lists::moment("submitted_before", request.submitted_before.as_deref())?,
        ..Selection::default()
    };
    for name in &request.languages.0 {
        let language = rules.language(name)?;
        selection.languages.insert(language.name.clone());
    }
    for (n, word) in request.verdicts.0.iter().enumerate() {
        let verdict = Verdict::named(word);
        let field = format!("verdicts[{n}]");
        let verdict = verdict.ok_or_else(|| ApiError::no_such(&field, word, lists::VERDICTS))?;
        selection.verdicts.insert(verdict);
    }
    Ok(selection)
}

/// Returns a rejudging as a caller sees it.
async fn with_problems(
    rejudgings: &Rejudgings,
    caller: &Caller,
    id: RejudgingId,
    rejudging: ledger::Rejudging,
) -> Result<api::Rejudging, ApiError> {
    let judged = rejudgings.problems(id, rejudging.clone()).await?;
    let viewer = caller.principal();
    let names = judged
        .all
        .iter()
        .map(|problem| problem.for_owner(viewer.owner_name()));
    let mut problems = Vec::from_iter(names);
    if problems.is_empty() {
        problems.extend(rejudging.selection.problems.iter().cloned());
    }
    Ok(api::Rejudging {
        outdated: judged.changed.is_some(),
        problems,
        ..representation(id, rejudging)
    })
}

fn representation(id: RejudgingId, rejudging: ledger::Rejudging) -> api::Rejudging {
    let complete = rejudging.is_complete();
    let message = (complete && rejudging.jobs == 0).then(|| why_empty(&rejudging));
    let verdicts = rejudging.verdicts.iter().map(|change| VerdictChange {
        after: verdict(change.after),
        before: verdict(change.before),
        jobs: change.jobs,
    });
    api::Rejudging {
        changed: rejudging.changed,
        created_at: time(rejudging.created_ms),
        finished: rejudging.finished,
        id,
        jobs: rejudging.jobs,
        message,
        outdated: false,
        problems: Vec::new(),
        unfinished: None,
        state: match rejudging.phase {
            Phase::Selecting => words::RejudgingState::Selecting,
            Phase::Judging if complete => words::RejudgingState::Ready,
            Phase::Judging => words::RejudgingState::Judging,
            Phase::Applying | Phase::Removing => words::RejudgingState::Applying,
            Phase::Applied => words::RejudgingState::Applied,
        },
        superseded: rejudging.superseded,
        without_program: rejudging.without_program,
        verdicts: verdicts.collect(),
        owner: rejudging.selection.owner,
    }
}

/// Explains a rejudging that has judged nothing.
fn why_empty(rejudging: &ledger::Rejudging) -> String {
    let selection = &rejudging.selection;
    if rejudging.without_program > 0 {
        let count = rejudging.without_program;
        return format!("the programs of all selected submissions ({count}) are gone");
    }
    if !selection.jobs.is_empty() {
        return "none of the jobs can be judged again: they have expired, belong to another owner or to a removed problem, are interactive, or have run only samples".to_owned();
    }

    let mut conditions = Vec::new();
    let verdicts = selection.verdicts.iter().map(|own| own.as_str().to_owned());
    for (what, names, link) in [
        ("is for the problem", &selection.problems, " or "),
        ("is in the language", &selection.languages, " or "),
        ("has the label", &selection.labels, " and "),
        ("has the verdict", &verdicts.collect(), " or "),
    ] {
        if !names.is_empty() {
            let names = Vec::from_iter(names.iter().map(String::as_str)).join(link);
            conditions.push(format!("{what} {names}"));
        }
    }
    if let Some(from_ms) = selection.from_ms {
        conditions.push(format!("is from {} or later", time(from_ms)));
    }
    // Without a time of its own, a selection ends where the rejudging begins.
    if let Some(until_ms) = selection.until_ms.filter(|ms| *ms < rejudging.created_ms) {
        conditions.push(format!("is from before {}", time(until_ms)));
    }
    if conditions.is_empty() {
        return "there is no submission".to_owned();
    }
    format!("no submission {}", conditions.join(", and "))
}

impl From<Error> for ApiError {
    fn from(error: Error) -> Self {
        let detail = error.to_string();
        match error {
            Error::NotFound(id) => {
                Self::new(ErrorType::UnknownRejudging, detail).with("rejudging", id.to_string())
            }
            Error::Unfinished { finished, jobs } => {
                Self::new(ErrorType::UnfinishedRejudging, detail)
                    .with("value", finished)
                    .with("limit", jobs)
            }
            Error::Outdated(problem) => {
                Self::new(ErrorType::OutdatedRejudging, detail).with("problem", problem)
            }
            Error::KeyConflict(_) => {
                Self::new(ErrorType::IdempotencyConflict, detail).with("field", "Idempotency-Key")
            }
            Error::TooMany(limit) => {
                Self::new(ErrorType::TooManyRejudgings, detail).with("limit", limit)
            }
            Error::Cluster(error) => error.into(),
        }
    }
}

fn example() -> api::Rejudging {
    api::Rejudging {
        changed: 2,
        created_at: time(1_767_312_000_000),
        finished: 12,
        id: render::job::id(example_job(9)),
        jobs: 12,
        message: None,
        outdated: false,
        problems: vec!["sum".to_owned()],
        unfinished: None,
        owner: Some("judge".to_owned()),
        state: words::RejudgingState::Ready,
        superseded: 0,
        without_program: 0,
        verdicts: vec![
            VerdictChange {
                after: words::Verdict::Accepted,
                before: words::Verdict::WrongAnswer,
                jobs: 2,
            },
            VerdictChange {
                after: words::Verdict::WrongAnswer,
                before: words::Verdict::WrongAnswer,
                jobs: 10,
            },
        ],
    }
}

fn example_job(number: u8) -> JobId {
    let id = uuid::uuid!("01900000-0000-7000-8000-000000000000");
    JobId::new(uuid::Uuid::from_u128(id.as_u128() + u128::from(number)))
}

fn example_result(verdict: Verdict) -> ledger::Judgement {
    ledger::Judgement {
        verdict,
        judged: None,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;
    use crate::fuzz;

    fn read(request: &Value) -> Result<Selection, ApiError> {
        selection(&fuzz::rules(), body::json(request.to_string().as_bytes())?)
    }

    #[test]
    fn selection_names_jobs_or_filters_them() {
        let id = "01900000-0000-7000-8000-000000000000";
        assert_eq!(read(&json!({ "ids": [id, id] })).unwrap().jobs.len(), 1);
        let filter = json!({ "problems": ["sum"], "verdicts": ["wrong_answer"], "labels": ["a"], "languages": ["python3"],
            "submitted_after": "2026-01-01T00:00:00Z" });
        let selection = read(&filter).unwrap();
        assert!(selection.languages.contains("python") && selection.from_ms.is_some());
        for (request, field) in [
            (json!({}), "ids"),
            (json!({ "ids": [] }), "ids"),
            (json!({ "ids": ["x"] }), "ids[0]"),
            (json!({ "ids": [id], "labels": ["a"] }), "labels"),
            (json!({ "verdicts": ["ok"] }), "verdicts[0]"),
            (json!({ "submitted_after": "yesterday" }), "submitted_after"),
            (json!({ "problem": "sum" }), "problem"),
        ] {
            fuzz::assert_names(read(&request), field, &request);
        }
    }

    proptest! {
        #[test]
        fn any_selection_is_accepted_or_explained(
            bytes in fuzz::bodies(&json!({ "problems": ["a"], "verdicts": ["accepted"] }), fuzz::NAMES),
        ) {
            let request = body::json::<RejudgingRequest>(&bytes);
            if let Err(problem) = request.and_then(|request| selection(&fuzz::rules(), request)) {
                fuzz::assert_actionable(&problem);
            }
        }
    }
}
