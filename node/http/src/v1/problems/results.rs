//! `/v1/results`: a table of owners by problems.

use std::collections::BTreeSet;

use axum::Extension;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use quorun_api::problems::{BestSubmission, OwnerResults, Results};
use quorun_engine::jobs::Jobs;
use quorun_engine::problems::results::{Best, best};
use quorun_engine::submission::Submissions;

use crate::access::Caller;
use crate::error::ApiError;
use crate::render::job::judgement;
use crate::render::json::Json;
use crate::render::{CSV_HEADERS, values};
use crate::request::query::{Parameters, RawQuery, wants_csv};
use crate::v1::jobs::list::{confine, filter};

/// Get the best submission of each owner to each problem
#[utoipa::path(
    get, path = "/v1/results", operation_id = "get_results", tag = "problems",
    description = "Of all submissions to the problems that you share, and of your own jobs that are still kept. Each end user has a row, which outlives its jobs. Applied rejudgings count.",
    params(
        ("problem" = Option<Vec<String>>, Query, style = Form, explode = false, description = "Only these problems"),
        ("end_user" = Option<String>, Query, min_length = 1, max_length = 128, description = "Only this one of your end users"),
        ("submitted_after" = Option<String>, Query, format = DateTime, description = "Jobs submitted at or after this time"),
        ("submitted_before" = Option<String>, Query, format = DateTime, description = "Jobs submitted before this time"),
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
    let is_csv = wants_csv(&parameters)?;
    let mut filter = filter(&submissions.rules(), &parameters)?;
    confine(&mut filter, &caller.principal())?;
    let table = best(&jobs, &caller.principal(), filter).await?;
    let detail = "there are too many jobs; choose a shorter time with submitted_after, a problem or an end_user";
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
    let owners = table
        .into_iter()
        .map(|((owner, end_user), row)| OwnerResults {
            end_user,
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
    Ok((CSV_HEADERS, quorun_text::sheet::csv(&results.rows(true))).into_response())
}
