//! `PUT`, `PATCH` and `DELETE` of `/v1/problems/{name}`.
//!
//! A validation can take minutes. So a handler checks a precondition against the problem that it has read,
//! and the ledger then checks that the problem is still that one.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use futures::future::BoxFuture;
use http::{HeaderMap, StatusCode, header};
use quorun_api::problems::{self as api, ProblemRequest};
use quorun_engine::admission::{Permit, Resource};
use quorun_engine::caller::Principal;
use quorun_engine::files::Error;
use quorun_engine::jobs::SubmissionPermit;
use quorun_engine::problems::{Base, Current, Problems};
use quorun_engine::submission::{
    Change, CheckedProblem, EditedCases, ProblemDraft, ProblemEdit, StoredProblem, Submissions,
};
use quorun_ledger::{Manifest, Problem, ProblemContent};

use super::merge_patch::Patch;
use super::tags::{self, Expectation};
use super::{example, find, parts, render, valid_name};
use crate::access::Caller;
use crate::error::ApiError;
use crate::render::json::Json;
use crate::render::yardstick::yardstick;
use crate::request::path_parameters::path;
use crate::request::query::{Parameters, RawQuery};
use crate::request::values::MOST_WITH_TESTS;
use crate::request::{Requester, body, draft};

/// Store a problem
#[utoipa::path(
    put, path = "/v1/problems/{name}", operation_id = "put_problem", tag = "problems",
    description = "Submissions name it in `problem`. Jobs that were accepted before are judged by the version of that time. With a `solution` or with unit tests, the answer waits until the problem has been tried. An existing problem is replaced whole, and `warnings` names the parts that this drops.",
    params(
        ("name" = String, Path, min_length = 1, max_length = 128, pattern = "^[A-Za-z0-9][A-Za-z0-9_.-]*$", description = "Name of the problem"),
        ("If-Match" = Option<String>, Header, pattern = "^([*]|(W/)?\"[0-9]+(-[0-9a-f]+)?(-gzip|-zstd|-br)?\"(, ?(W/)?\"[0-9]+(-[0-9a-f]+)?(-gzip|-zstd|-br)?\")*)$", description = "Proceed only if the problem has this `ETag` or version, in quotes; with `*`, only if it exists"),
        ("If-None-Match" = Option<String>, Header, pattern = "^[*]$", description = "With `*`, proceed only if the problem does not exist"),
        ("Idempotency-Key" = Option<String>, Header, min_length = 1, max_length = 255, pattern = "^[ -~]+$",
            description = "With any key, a failed precondition is no error if the change is already there"),
    ),
    request_body(content = ProblemRequest, example = json!({
        "title": "Sum", "tests": [{ "name": "1", "stdin": "1 2\n", "expected": "3\n" }],
        "checker": "tokens", "limits": { "cpu_ms": 1000 }, "time_factors": { "python": 3.0 },
    })),
    responses(
        (status = 201, description = "Stored", body = api::Problem, headers(("ETag" = String, description = "Same as the field `etag`")),
            example = json!(example())),
        (status = 200, description = "The owner's problem with this name was replaced, or is the same", body = api::Problem, headers(("ETag" = String, description = "Same as the field `etag`")),
            example = json!(example())),
    ),
    extensions(("x-problems" = json!([
        "unknown-language", "unknown-file", "unknown-environment", "file-quota", "file-not-stored", "too-many-problems", "older-nodes",
        "language-disabled", "language-not-ready", "language-unavailable", "empty-source", "owner-busy", "queue-full", "cluster-unreachable",
        "not-tried", "disk-full", "no-quorum", "unconfirmed", "node-failing", "problem-changed",
    ]))),
)]
pub async fn put(
    State(submissions): State<Submissions>,
    State(problems): State<Problems>,
    requester: Requester,
    name: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let (_memory, bytes) = requester.read_json(&headers, body, MOST_WITH_TESTS).await?;
    let name = valid_name("name", path(name)?)?;
    let expectation = Expectation::parse(&headers)?;
    let draft = draft::problem(body::json(&bytes)?)?;
    drop(bytes);

    let caller = requester.principal();
    let old = problems.current(&caller, &name).await?;
    let base = if expectation.is_conditional() {
        expectation.base(&name, &old)?
    } else {
        Base::Any
    };
    let mut old_parts = BTreeSet::new();
    // A problem whose manifest is lost must remain replaceable.
    if let Some(Problem { content, .. }) = &old.problem
        && let Ok(manifest) = problems.manifest(content.manifest).await
    {
        old_parts = parts::names(content, &manifest);
    }

    let checked = submissions
        .check_problem(&caller, &name, draft, Change::Whole, base)
        .await?;
    let permits = admit_validation(&requester, &checked).await?;
    let stored = submissions
        .store_problem(&caller, &name, checked, permits)
        .await?;
    Ok(respond(&caller, name, stored, &old_parts))
}

/// Edit a problem
#[utoipa::path(
    patch, path = "/v1/problems/{name}", operation_id = "edit_problem", tag = "problems",
    description = "Applies a JSON merge patch (RFC 7396): fields that are left out stay, null removes one, objects are merged, and lists such as `tests` are replaced whole. The result is validated like a `PUT`. It is tried if what judges or the starter has changed, or the patch has a `solution`. Edits that arrive at the same time are applied one after the other.",
    params(
        ("name" = String, Path, description = "Name of the problem"),
        ("If-Match" = Option<String>, Header, pattern = "^([*]|(W/)?\"[0-9]+(-[0-9a-f]+)?(-gzip|-zstd|-br)?\"(, ?(W/)?\"[0-9]+(-[0-9a-f]+)?(-gzip|-zstd|-br)?\")*)$", description = "Proceed only if the problem has this `ETag` or version, in quotes; with `*`, only if it exists"),
        ("Idempotency-Key" = Option<String>, Header, min_length = 1, max_length = 255, pattern = "^[ -~]+$",
            description = "With any key, a failed precondition is no error if the change is already there"),
    ),
    request_body(content = Object, description = "Fields of `ProblemContent`, each of which can be null", example = json!({
        "labels": ["easy", "published"], "limits": { "cpu_ms": 2000 }, "feedback": null,
    })),
    responses((status = 200, description = "The problem after the edit", body = api::Problem, headers(("ETag" = String, description = "Same as the field `etag`")),
        example = json!(example()))),
    extensions(("x-problems" = json!([
        "unknown-language", "unknown-file", "unknown-environment", "file-quota", "file-not-stored", "too-many-problems", "older-nodes",
        "language-disabled", "language-not-ready", "language-unavailable", "empty-source", "owner-busy", "queue-full", "cluster-unreachable",
        "not-tried", "disk-full", "no-quorum", "unconfirmed", "node-failing", "problem-changed", "unknown-problem", "file-unavailable",
    ]))),
)]
pub async fn patch(
    State(submissions): State<Submissions>,
    requester: Requester,
    name: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let (_memory, bytes) = requester.read_json(&headers, body, MOST_WITH_TESTS).await?;
    let name = path(name)?;
    let expectation = Expectation::parse(&headers)?;
    let patch = Patch::parse(&bytes)?;
    drop(bytes);

    let caller = requester.principal();
    let edit = PatchRequest {
        name: &name,
        patch,
        expectation,
        requester,
    };
    let edited = submissions.edit_problem(&caller, &name, &edit).await?;

    let old_parts = parts::measured(&edited.previous);
    Ok(respond(&caller, name, edited.stored, &old_parts))
}

/// Remove a problem
#[utoipa::path(
    delete, path = "/v1/problems/{name}", operation_id = "remove_problem", tag = "problems",
    description = "Also removes the records of all submissions to it. Jobs that were accepted before are still judged by it. Its files are kept for a time, as all files.",
    params(
        ("name" = String, Path, description = "Name of the problem"),
        ("owner" = Option<String>, Query, description = "For admins: owner of the problem, if it is not that of the token; empty for none"),
        ("If-Match" = Option<String>, Header, pattern = "^([*]|(W/)?\"[0-9]+(-[0-9a-f]+)?(-gzip|-zstd|-br)?\"(, ?(W/)?\"[0-9]+(-[0-9a-f]+)?(-gzip|-zstd|-br)?\")*)$", description = "Proceed only if the problem has this `ETag` or version, in quotes; with `*`, only if it exists"),
    ),
    responses((status = 204, description = "Removed")),
    extensions(("x-problems" = json!(["unknown-problem", "problem-changed", "older-nodes", "no-quorum", "unconfirmed", "node-failing"]))),
)]
pub async fn remove(
    State(problems): State<Problems>,
    Extension(caller): Extension<Caller>,
    name: Result<Path<String>, PathRejection>,
    query: RawQuery,
    headers: HeaderMap,
) -> Result<StatusCode, ApiError> {
    let name = path(name)?;
    let expectation = Expectation::parse(&headers)?;
    let (owner, problem) = find(&problems, &caller, &name, &Parameters::new(query)?).await?;
    if !caller.reaches(&owner) {
        return Err(Error::NoProblem(name).into());
    }
    expectation.check(&name, Some(&problem))?;
    let base = if expectation.is_conditional() {
        Base::Stamp(Some(problem.stamp()))
    } else {
        Base::Any
    };
    problems.remove(&owner, &name, base).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// A `PATCH`, as the engine applies it.
struct PatchRequest<'a> {
    name: &'a str,
    patch: Patch,
    expectation: Expectation,
    requester: Requester,
}

impl ProblemEdit for PatchRequest<'_> {
    type Error = ApiError;

    fn check_precondition(&self, current: &Current) -> Result<Base, ApiError> {
        Ok(self.expectation.base(self.name, current)?)
    }

    fn reserve_memory(&self, bytes: u64) -> Result<Permit, ApiError> {
        Ok(self.requester.acquire(Resource::BodyBytes, bytes)?)
    }

    fn apply(
        &self,
        content: &ProblemContent,
        manifest: &Arc<Manifest>,
    ) -> Result<(ProblemDraft, Change), ApiError> {
        let patch = &self.patch;
        let mut draft = draft::problem(patch.apply(parts::request(content, manifest))?)?;
        draft.edited_cases = patch.unmarked_cases().map(|unmarked| EditedCases {
            stored: Arc::clone(manifest),
            unmarked,
        });

        let change = if patch.has_only_texts() {
            Change::Texts(Arc::clone(manifest))
        } else if patch.has_solution() {
            Change::Whole
        } else {
            Change::Settings(Arc::clone(manifest))
        };
        Ok((draft, change))
    }

    fn admit<'a>(
        &'a self,
        checked: &'a CheckedProblem,
    ) -> BoxFuture<'a, Result<Vec<SubmissionPermit>, ApiError>> {
        Box::pin(admit_validation(&self.requester, checked))
    }
}

/// Returns a permit for each job of a problem's validation.
async fn admit_validation(
    requester: &Requester,
    checked: &CheckedProblem,
) -> Result<Vec<SubmissionPermit>, ApiError> {
    let mut permits = Vec::new();
    for _ in 0..checked.validations() {
        permits.push(requester.admit_without_body(false).await?.place);
    }
    Ok(permits)
}

/// Builds the response to a change. It warns of those of `old_parts` that the problem has lost.
fn respond(
    caller: &Principal,
    name: String,
    mut stored: StoredProblem,
    old_parts: &BTreeSet<String>,
) -> Response {
    if !old_parts.is_empty() {
        let new_parts = parts::names(&stored.problem.content, &stored.manifest);
        let dropped = parts::warn_of_dropped(old_parts, &new_parts);
        stored.warnings.extend(dropped);
    }
    let status = if stored.is_new {
        StatusCode::CREATED
    } else {
        StatusCode::OK
    };

    let tag = [(header::ETAG, tags::of(&stored.problem))];
    let tests = stored.manifest.judging.checker.unit_tests();
    let problem = api::Problem {
        validation: stored.validation.map(|validation| api::Validation {
            empty: validation.empty.to_string(),
            solution: validation.solution.map(|job| job.to_string()),
        }),
        warnings: stored.warnings,
        yardstick: tests.and_then(|own| own.yardstick.as_ref()).map(yardstick),
        ..render(caller, caller.owner_name().to_owned(), name, stored.problem)
    };
    (status, tag, Json(problem)).into_response()
}
