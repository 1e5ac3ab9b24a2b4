//! `/v1/starters`: the code with which a learner begins, generated from a signature.

use axum::body::Body;
use axum::extract::State;
use http::HeaderMap;
use quorun_api::problems::Problem;
use quorun_api::signature::{Starters, StartersRequest};
use quorun_engine::submission::{Invalid, Rules, Submissions};
use quorun_ledger::Manifest;
use serde_json::json;

use crate::error::ApiError;
use crate::render::json::Json;
use crate::request::body;

/// Maximum size of a request, in bytes.
const MAX_BODY: usize = 256 << 10;

/// Generate starters
#[utoipa::path(
    post, path = "/v1/starters", operation_id = "generate_starters", tag = "problems",
    description = "Validates a signature, and returns the code with which a learner begins in each language. Nothing is stored.",
    request_body(content = StartersRequest, example = json!({
        "signature": { "name": "twice", "parameters": [{ "name": "n", "type": "int" }], "returns": "int" },
    })),
    responses((status = 200, description = "The starters", body = Starters, example = json!({
        "starters": { "python": "class Solution:\n    def twice(self, n: int) -> int:\n        pass\n" },
        "unavailable": {},
    }))),
)]
pub async fn generate(
    State(submissions): State<Submissions>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Starters>, ApiError> {
    let bytes = body::read(&headers, body, MAX_BODY).await?;
    let request: StartersRequest = body::json(&bytes)?;
    let signature = json!(request.signature).to_string();
    let starters = submissions
        .rules()
        .starters(&signature, request.result_argument, &[])?;
    Ok(Json(starters))
}

/// Adds the signature of a stored problem, and the starters for its languages.
pub(super) fn add(
    problem: &mut Problem,
    manifest: &Manifest,
    rules: &Rules<'_>,
) -> Result<(), Invalid> {
    if let Some(calls) = manifest.judging.checker.calls()
        && let Some(signature) = &calls.signature
    {
        let generated = rules.starters(signature, calls.result_argument, &manifest.languages)?;
        problem.starters = Some(generated.starters);
        problem.signature = serde_json::from_str(signature).ok();
        problem.result_argument = calls.result_argument;
    }
    Ok(())
}
