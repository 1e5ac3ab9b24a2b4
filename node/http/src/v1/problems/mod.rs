//! `/v1/problems`: problems that submissions are judged by.

pub(crate) mod change;
pub(crate) mod content;
mod merge_patch;
mod parts;
pub(crate) mod results;
pub(crate) mod starters;
mod tags;

use axum::Extension;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, StatusCode, header};
use quorun_api::problems::{self as api, MAX_LABELS, ProblemList, ProblemRequest};
use quorun_engine::caller::Principal;
use quorun_engine::files::Error;
use quorun_engine::problems::{ProblemFilter, Problems};
use quorun_engine::submission::{Submissions, check_labels};
use quorun_ledger::{self as ledger, ListedProblem};
use serde_json::json;
use utoipa::ToSchema;

use super::jobs::list as lists;
use crate::access::Caller;
use crate::access::tokens::Scope;
use crate::error::{ApiError, ErrorType, quoted};
use crate::render::json::{Json, text};
use crate::render::yardstick::yardstick;
use crate::render::{etag, values};
use crate::request::path_parameters::path;
use crate::request::query::{Parameters, RawQuery, allows_stale};
use crate::request::{cursor, schemas};

/// Default number of problems on a page.
const PAGE: usize = 50;
/// Maximum number of problems on a page.
const MAX_PAGE: usize = 500;
/// Maximum length of a name, in bytes.
const MAX_NAME: usize = 128;
/// Maximum length of a search, in characters.
const MAX_SEARCH: usize = 256;

/// Get a problem
#[utoipa::path(
    get, path = "/v1/problems/{name}", operation_id = "get_problem", tag = "problems",
    params(
        ("name" = String, Path, description = "Name of the problem"),
        ("include" = Option<Part>, Query, description = "`content` adds what was stored, with the test cases. `export` adds it with the yardstick of the validation, for an exact copy, and fails unless you can read all of it"),
        ("owner" = Option<String>, Query, description = "Owner of a problem that is shared with you. Admins can name any; empty for none"),
        ("If-None-Match" = Option<String>, Header, description = "The `ETag` of an earlier response"),
    ),
    responses(
        (status = 200, description = "The problem", body = api::Problem, headers(("ETag" = String, description = "Changes with the response. `If-Match` takes it as well as the field `etag`")),
            example = json!(example())),
        (status = 304, description = "The response would be the same"),
    ),
    extensions(("x-problems" = json!(["unknown-problem", "file-unavailable", "disk-full", "no-quorum", "node-failing"]))),
)]
pub async fn get(
    State(submissions): State<Submissions>,
    State(problems): State<Problems>,
    Extension(caller): Extension<Caller>,
    name: Result<Path<String>, PathRejection>,
    query: RawQuery,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let parameters = Parameters::new(query)?;
    let parts = parameters.set("include", "content or export", |word| {
        ["content", "export"].into_iter().find(|part| *part == word)
    })?;
    let name = path(name)?;
    let (owner, problem) = find(&problems, &caller, &name, &parameters).await?;
    let mut content = None;
    if !parts.is_empty() {
        let is_export = parts.contains("export");
        let request =
            readable_content(&problems, &caller, &owner, &problem.content, is_export).await?;
        content = Some(json!(request));
    }

    let ledger::ProblemContent {
        has_signature,
        manifest,
        ..
    } = problem.content;
    let mut shown = api::Problem {
        content,
        ..render(&caller.principal(), owner, name, problem)
    };
    if has_signature {
        let manifest = problems.manifest(manifest).await?;
        starters::add(&mut shown, &manifest, &submissions.rules())?;
    } else if shown.tests == 0 {
        let manifest = problems.manifest(manifest).await?;
        if let Some(tests) = manifest.judging.checker.unit_tests() {
            shown.layout = tests.layout().to_vec();
        }
    }

    let tag = tags::of_response(&shown, text(&shown).as_bytes());
    let is_known = etag::is_known(&tag, &headers);
    let tag = [(header::ETAG, tag)];
    Ok(if is_known {
        (StatusCode::NOT_MODIFIED, tag).into_response()
    } else {
        (tag, Json(shown)).into_response()
    })
}

/// Returns the request that stores a problem, as far as the caller may read it.
async fn readable_content(
    problems: &Problems,
    caller: &Caller,
    owner: &str,
    stored: &ledger::ProblemContent,
    is_export: bool,
) -> Result<ProblemRequest, ApiError> {
    let is_author = caller.has_scope(Scope::Problems) && caller.principal().sees_hidden(owner);
    if is_export && !is_author {
        let detail = "an export has the hidden tests, so it needs a permanent token of the problem's owner with the scope problems";
        return Err(ApiError::new(ErrorType::NotAllowed, detail).with("field", "include"));
    }

    let manifest = problems.manifest(stored.manifest).await?;
    let mut request = if is_author {
        content::of_author(stored, &manifest)
    } else {
        let public = problems.public_part(&manifest).await?;
        let mut request = content::request(stored.title.clone(), &public);
        request.checker = None;
        request.labels.0.extend(stored.labels.iter().cloned());
        request
    };

    if is_export {
        request
            .tests
            .0
            .iter_mut()
            .for_each(content::preserve_line_ends);
        if let Some(exported) = &mut request.unit_tests
            && let Some(tests) = manifest.judging.checker.unit_tests()
        {
            exported.yardstick = tests.yardstick.as_ref().map(yardstick);
        }
    }
    Ok(request)
}

/// Returns the problem that a request names, with its owner. Each owner has its own names, so an admin
/// has to name the owner of another's problem.
async fn find(
    problems: &Problems,
    caller: &Caller,
    name: &str,
    parameters: &Parameters,
) -> Result<(String, ledger::Problem), ApiError> {
    match parameters.one("owner")? {
        Some(owner) => Ok((
            owner.to_owned(),
            problems.of_owner(&caller.principal(), owner, name).await?,
        )),
        None => match problems.visible_to(&caller.principal(), name).await {
            Err(error @ Error::NoProblem(_)) if caller.inherits() && caller.only().is_none() => {
                let detail = format!("{error}; for another owner's problem, add ?owner=NAME");
                Err(ApiError::new(ErrorType::UnknownProblem, detail).with("problem", name))
            }
            found => Ok(found?),
        },
    }
}

/// Optional part of a problem.
#[derive(ToSchema)]
#[schema(rename_all = "snake_case", as = ProblemPart)]
#[expect(dead_code, reason = "it describes a parameter, and is never made")]
pub enum Part {
    Content,
    Export,
}

/// List problems
#[utoipa::path(
    get, path = "/v1/problems", operation_id = "list_problems", tag = "problems",
    description = "Your own and those that are shared with you, sorted by owner and name.",
    params(
        ("label" = Option<Vec<String>>, Query, max_items = 32, description = "Problems that have all of these labels"),
        ("search" = Option<String>, Query, max_length = 256, description = "Problems whose title or name contains each of these words, in any letter case"),
        ("limit" = Option<usize>, Query, minimum = 1, maximum = 500, description = "Page size; 50 by default"),
        ("cursor" = Option<String>, Query, description = "`next_cursor` of the previous page"),
        ("consistency" = Option<schemas::Consistency>, Query, description = "Consistency of the read"),
    ),
    responses((status = 200, description = "A page", body = ProblemList,
        example = json!({ "next_cursor": null, "problems": [example()] }))),
    extensions(("x-problems" = json!(["no-quorum", "node-failing"]))),
)]
pub async fn list(
    State(problems): State<Problems>,
    Extension(caller): Extension<Caller>,
    query: RawQuery,
) -> Result<Json<ProblemList>, ApiError> {
    let parameters = Parameters::new(query)?;
    let stale = allows_stale(&parameters)?;
    let limit = lists::limit(&parameters, PAGE, MAX_PAGE)?;
    let only = caller.only().map(ToOwned::to_owned);
    let behind = match parameters.one("cursor")? {
        None => None,
        Some(text) => Some(cursor::read_position(text, &only)?),
    };
    let principal = caller.principal();
    let filter = filter(&parameters)?;
    let page = problems
        .list(&principal, &filter, behind, limit, stale)
        .await?;
    let problems = page.problems.into_iter().map(|listed| {
        let ListedProblem {
            owner,
            name,
            problem,
        } = listed;
        render(&principal, owner, name, problem)
    });
    Ok(Json(ProblemList {
        problems: problems.collect(),
        next_cursor: page
            .next
            .map(|position| cursor::after_position(&position, &only)),
    }))
}

fn filter(parameters: &Parameters) -> Result<ProblemFilter, ApiError> {
    let labels = Vec::from_iter(parameters.all("label").map(ToOwned::to_owned));
    let search = parameters.one("search")?.unwrap_or_default();
    for (field, size, most) in [
        ("label", labels.len(), MAX_LABELS),
        ("search", search.chars().count(), MAX_SEARCH),
    ] {
        if size > most {
            return Err(ApiError::over_limit(field, size as u64, most as u64));
        }
    }
    check_labels("label", &labels)?;
    Ok(ProblemFilter::new(labels.into_iter().collect(), search))
}

/// Validates the name of a problem.
pub fn valid_name(field: &str, name: String) -> Result<String, ApiError> {
    let valid = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
    if name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(valid)
        && name.len() <= MAX_NAME
    {
        return Ok(name);
    }
    let detail = format!(
        "{} should be 1 to {MAX_NAME} letters, digits, dots, hyphens and underscores, and begin with a letter or digit",
        quoted(&name)
    );
    Err(ApiError::invalid(field, detail).with("value", name))
}

fn render(
    caller: &Principal,
    owner: String,
    name: String,
    problem: ledger::Problem,
) -> api::Problem {
    api::Problem {
        changed_at: values::time(problem.changed_ms),
        content: None,
        created_at: values::time(problem.created_ms),
        // The stamp depends on the hidden tests.
        etag: caller.sees_hidden(&owner).then(|| tags::of(&problem)),
        labels: problem.content.labels.into_iter().collect(),
        name,
        shared_with: problem
            .content
            .shared_with
            .into_iter()
            .filter(|_| caller.sees_hidden(&owner))
            .collect(),
        owner: Some(owner).filter(|owner| !owner.is_empty()),
        tests: problem.content.tests,
        title: problem.content.title,
        validation: None,
        layout: Vec::new(),
        yardstick: None,
        result_argument: None,
        signature: None,
        starters: None,
        version: problem.version,
        warnings: Vec::new(),
    }
}

fn example() -> api::Problem {
    api::Problem {
        layout: Vec::new(),
        yardstick: None,
        changed_at: values::time(1_767_312_000_000),
        content: None,
        created_at: values::time(1_767_225_600_000),
        etag: Some("\"2-5f3a9c01d27be648\"".to_owned()),
        labels: vec!["easy".to_owned()],
        name: "sum".to_owned(),
        owner: Some("judge".to_owned()),
        shared_with: Vec::new(),
        tests: 12,
        title: Some("Sum".to_owned()),
        validation: None,
        result_argument: None,
        signature: None,
        starters: None,
        version: 2,
        warnings: Vec::new(),
    }
}
