//! `/v1/results`: a table of owners by problems.

use std::collections::BTreeSet;

use axum::Extension;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::header;
use quorun_api::problems::{BestSubmission, OwnerResults, Results};
use quorun_engine::jobs::Jobs;
use quorun_engine::problems::results::{Best, best};
use quorun_engine::submission::Submissions;

use crate::access::Caller;
use crate::error::ApiError;
use crate::render::job::judgement;
use crate::render::json::Json;
use crate::render::values;
use crate::request::query::{Parameters, RawQuery};
use crate::v1::jobs::list::filter;

/// Get the best submission of each owner to each problem
#[utoipa::path(
    get, path = "/v1/results", operation_id = "get_results", tag = "problems",
    description = "Of all submissions to the problems that you share, and of your own jobs that are still kept. Applied rejudgings count.",
    params(
        ("problem" = Option<Vec<String>>, Query, style = Form, explode = false, description = "Only these problems"),
        ("submitted_after" = Option<String>, Query, format = DateTime, description = "Jobs that were submitted then or later"),
        ("submitted_before" = Option<String>, Query, format = DateTime, description = "Jobs that were submitted earlier"),
        ("format" = Option<String>, Query, pattern = "^(json|csv)$", description = "`csv` gives scores, totals and times for a spreadsheet"),
    ),
    responses((status = 200, description = "The table", content(
        (Results = "application/json", example = json!({ "owners": [], "problems": [] })), (String = "text/csv", example = "owner,sum,total,sum submitted at\nada,0.5,0.5,2026-01-01T00:00:00.000Z\n"),
    ))),
    extensions(("x-problems" = json!(["no-quorum", "node-failing"]))),
)]
pub async fn results(
    State(jobs): State<Jobs>,
    State(submissions): State<Submissions>,
    Extension(caller): Extension<Caller>,
    query: RawQuery,
) -> Result<Response, ApiError> {
    let parameters = Parameters::new(query)?;
    let is_csv = match parameters.word("format")?.as_deref() {
        None | Some("json") => false,
        Some("csv") => true,
        Some(other) => return Err(ApiError::no_such("format", other, "json or csv")),
    };
    let filter = filter(&submissions.rules(), &parameters)?;
    let table = best(&jobs, &caller.principal(), filter).await?;
    let detail = "there are too many jobs; choose a shorter time with submitted_after";
    let table = table.ok_or_else(|| ApiError::invalid("submitted_after", detail))?;
    let problems = Vec::from_iter(BTreeSet::from_iter(
        table.values().flat_map(|row| row.keys().cloned()),
    ));
    let cell = |(problem, own): (String, Best)| {
        (
            problem,
            BestSubmission {
                best: judgement(own.grade.job, own.grade.result.as_ref()),
                outdated: own.is_outdated,
                submitted_at: values::time(own.grade.submitted_ms),
                submissions: own.submissions,
            },
        )
    };
    let owners = table.into_iter().map(|(owner, row)| OwnerResults {
        end_user: None,
        owner,
        problems: row.into_iter().map(cell).collect(),
    });
    let results = Results {
        owners: owners.collect(),
        problems,
    };
    if !is_csv {
        return Ok(Json(results).into_response());
    }
    let about = [
        (header::CONTENT_TYPE, "text/csv; charset=utf-8"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    Ok((about, quorun_text::sheet::csv(&results.rows(true))).into_response())
}
