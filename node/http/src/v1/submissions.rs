//! `/v1/submissions`: the lasting records of submissions to problems.

use axum::Extension;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use http::StatusCode;
use quorun_api::job::Job;
use quorun_api::record::{SubmissionList, SubmissionQuota, SubmissionRecord};
use quorun_api::words::{self, ProgramState};
use quorun_engine::caller::Principal;
use quorun_engine::cluster::settings::ClusterSettings;
use quorun_engine::jobs::{self, Jobs};
use quorun_engine::languages::registry::LanguageRegistry;
use quorun_engine::problems::grades::{self, Error};
use quorun_engine::submission::Submissions;
use quorun_ledger::grades::{Grade, Keeping, Report, has_score};
use quorun_model::{JobId, JobSpec};

use super::jobs::list::{MAX_PAGE, confine, filter, limit, wants_oldest_first};
use crate::access::Caller;
use crate::error::{ApiError, ErrorType, quoted};
use crate::render::job::{self, compile_step, judgement};
use crate::render::json::Json;
use crate::render::notices::notice;
use crate::render::results::{self, ViewOptions};
use crate::render::values::{cause, time, us_to_ms};
use crate::request::path_parameters::path;
use crate::request::query::{Parameters, RawQuery};
use crate::request::{cursor, schemas};

/// Default number of submissions on a page.
const PAGE: usize = 50;

/// List submissions
#[utoipa::path(
    get, path = "/v1/submissions", operation_id = "list_submissions", tag = "problems",
    description = "Returns your submissions and those to your problems, newest first, also after their jobs have expired. A temporary token gets those of its end user. Each request scans at most 10,000 records, so a page can be short or empty and still have a cursor.",
    params(
        ("problem" = Option<Vec<String>>, Query, style = Form, explode = false, description = "Submissions to one of these problems"),
        ("end_user" = Option<String>, Query, max_length = 128, description = "Submissions of this end user: yours, or that of `owner`. If it is empty, those without an end user"),
        ("owner" = Option<Vec<String>>, Query, style = Form, explode = false, description = "Submissions of one of these owners"),
        ("language" = Option<Vec<String>>, Query, style = Form, explode = false, description = "Submissions in one of these languages"),
        ("label" = Option<Vec<String>>, Query, max_items = 16, description = "Submissions that have all of these labels"),
        ("verdict" = Option<Vec<words::Verdict>>, Query, style = Form, explode = false, description = "Submissions for which one of these verdicts counts"),
        ("outdated" = Option<bool>, Query, description = "Submissions whose problem has, or has not, changed what judges since their result"),
        ("submitted_after" = Option<String>, Query, format = DateTime, description = "Submissions at or after this time"),
        ("submitted_before" = Option<String>, Query, format = DateTime, description = "Submissions before this time"),
        ("order" = Option<schemas::Order>, Query, description = "Sort order"),
        ("limit" = Option<u64>, Query, minimum = 1, maximum = 500, description = "Page size; 50 by default"),
        ("cursor" = Option<String>, Query, description = "`next_cursor` of the previous page"),
    ),
    responses((status = 200, description = "A page", body = SubmissionList,
        example = json!({ "next_cursor": null, "submissions": [example()] }))),
    extensions(("x-problems" = json!(["unknown-language", "older-nodes", "no-quorum", "node-failing"]))),
)]
pub async fn list(
    State(jobs): State<Jobs>,
    State(submissions): State<Submissions>,
    State(settings): State<ClusterSettings>,
    Extension(caller): Extension<Caller>,
    query: RawQuery,
) -> Result<Json<SubmissionList>, ApiError> {
    let caller = caller.principal();
    let parameters = Parameters::new(query)?;
    let mut filter = filter(&submissions.rules(), &parameters)?;
    // A temporary token always has its own end user.
    let nobody = filter.end_user.take_if(|name| name.is_empty());
    confine(&mut filter, &caller)?;
    filter.end_user = filter.end_user.or(nobody);
    filter.oldest_first = wants_oldest_first(&parameters)?;
    if filter.end_user.is_some() && filter.submitters.is_empty() {
        filter.submitters.insert(caller.owner_name().to_owned());
    }
    let limit = limit(&parameters, PAGE, MAX_PAGE)?;
    let outdated = parameters.flag("outdated")?;
    let behind = match parameters.one("cursor")? {
        Some(text) => Some(cursor::read(text, &filter)?),
        None => None,
    };

    let history = grades::list(&jobs, &caller, filter.clone(), outdated, behind, limit).await?;
    let records = history
        .grades
        .into_iter()
        .map(|(grade, is_outdated)| summary(&caller, grade, is_outdated));
    let mut page = SubmissionList {
        next_cursor: history.next.map(|id| cursor::after(id, &filter)),
        quota: None,
        submissions: records.collect(),
    };
    if caller.end_user().is_none() {
        let quota = settings.current().grades;
        page.quota = Some(SubmissionQuota {
            dropped_programs: history.totals.over_quota,
            dropped_submissions: history.totals.dropped,
            lost_scores: history.totals.lost,
            max_program_bytes: quota.bytes,
            max_submissions: quota.grades,
            program_bytes: history.totals.bytes,
            submissions: history.totals.grades,
        });
    }
    Ok(Json(page))
}

/// Get a submission
#[utoipa::path(
    get, path = "/v1/submissions/{id}", operation_id = "get_submission", tag = "problems",
    description = "Returns the program and the result that counts, with the first failed test case. Every caller sees only as much of that case as its submitter may.",
    params(("id" = String, Path, format = Uuid, description = "The submission's first job")),
    responses((status = 200, description = "The submission", body = SubmissionRecord, example = json!(example()))),
    extensions(("x-problems" = json!(["unknown-submission", "older-nodes", "no-quorum", "node-failing"]))),
)]
pub async fn get(
    State(jobs): State<Jobs>,
    State(languages): State<LanguageRegistry>,
    Extension(caller): Extension<Caller>,
    id: Result<Path<String>, PathRejection>,
) -> Result<Json<SubmissionRecord>, ApiError> {
    let caller = caller.principal();
    let whole = grades::get(&jobs, &caller, submission_id(&path(id)?)?).await?;
    let has_outside_submitter = whole.grade.has_outside_submitter();
    let mut record = summary(&caller, whole.grade, whole.is_outdated);
    if let Some(program) = whole.program {
        add_program(&mut record, program, &languages);
    }
    if let Some(report) = whole.report {
        add_report(&mut record, report, has_outside_submitter);
    }
    Ok(Json(record))
}

/// Delete a submission
#[utoipa::path(
    delete, path = "/v1/submissions/{id}", operation_id = "delete_submission", tag = "problems",
    description = "Removes the record with its program and its score, and purges its jobs. Only the owner of the problem or an admin can.",
    params(("id" = String, Path, format = Uuid, description = "The submission's first job")),
    responses((status = 204, description = "Deleted")),
    extensions(("x-problems" = json!([
        "unknown-submission", "not-allowed", "unfinished", "undelivered", "older-nodes", "no-quorum", "unconfirmed", "node-failing",
    ]))),
)]
pub async fn remove(
    State(jobs): State<Jobs>,
    Extension(caller): Extension<Caller>,
    id: Result<Path<String>, PathRejection>,
) -> Result<StatusCode, ApiError> {
    let caller = caller.principal();
    let id = submission_id(&path(id)?)?;
    let author = grades::get(&jobs, &caller, id).await?.grade.author;
    if !caller.sees_hidden(&author) {
        let detail =
            "only the owner of a shared problem, or an admin, can remove a submission to it";
        let error = ApiError::new(ErrorType::NotAllowed, detail);
        return Err(error.with("needed", "admin").with("role", "submit"));
    }
    match jobs.purge(id).await {
        Ok(()) => Ok(StatusCode::NO_CONTENT),
        Err(jobs::Error::NotFound(_)) => Err(Error::NotFound(id).into()),
        Err(error) => Err(error.into()),
    }
}

fn submission_id(text: &str) -> Result<JobId, ApiError> {
    text.parse().map_err(|_| {
        let detail = format!(
            "{} is not the id of a submission; ids look like 01900000-0000-7000-8000-000000000000",
            quoted(text)
        );
        ApiError::new(ErrorType::UnknownSubmission, detail).with("submission", text)
    })
}

/// Returns a submission as in lists.
fn summary(caller: &Principal, grade: Grade, outdated: bool) -> SubmissionRecord {
    let named = |name: String| Some(name).filter(|name| !name.is_empty());
    let result = judgement(grade.job, grade.result.as_ref());
    // The sum would give away the times of hidden cases.
    let is_solved = result.verdict == Some(words::Verdict::Accepted) && result.score >= Some(1.0);
    let shows_runtime = is_solved || caller.sees_hidden(&grade.author);
    let runtime_us = grade.assessment.runtime_us.filter(|_| shows_runtime);
    SubmissionRecord {
        problem: grade.problem_for(caller.owner_name()),
        cpu_ms: grade.assessment.cpu_us.map(us_to_ms),
        end_user: named(grade.end_user),
        id: job::id(grade.id),
        job: result.id,
        labels: grade.labels,
        language: grade.language,
        max_points: result.max_points,
        memory_kb: grade.assessment.memory_kb,
        outdated,
        owner: named(grade.owner),
        points: result.points,
        program: match grade.program {
            Keeping::Kept => ProgramState::Kept,
            Keeping::NotKept => ProgramState::NotKept,
            Keeping::OverQuota => ProgramState::OverQuota,
        },
        runtime_ms: runtime_us.map(us_to_ms),
        score: result.score,
        submitted_at: time(grade.submitted_ms),
        tests_passed: result.tests_passed,
        tests_total: result.tests_total,
        verdict: result.verdict,
        ..SubmissionRecord::default()
    }
}

/// Adds the program in the form that a job has with `include=source`.
fn add_program(record: &mut SubmissionRecord, program: JobSpec, languages: &LanguageRegistry) {
    let usual_name = languages.of_job(&program).map(|language| language.source);
    let options = ViewOptions {
        program: Some((program.files, program.entrypoint, usual_name)),
        ..ViewOptions::default()
    };
    let mut job = Job::default();
    results::add_program(&mut job, &options);
    record.entrypoint = job.entrypoint;
    record.source = job.source;
    record.source_base64 = job.source_base64;
    record.source_files = job.source_files;
}

fn add_report(record: &mut SubmissionRecord, report: Report, has_outside_submitter: bool) {
    let options = ViewOptions {
        has_outside_submitter,
        ..ViewOptions::default()
    };
    record.cause = cause(&report.outcome);
    record.message = report.outcome.public_message().map(str::to_owned);
    record.notices = report.outcome.notices().iter().map(notice).collect();
    record.compile = report
        .compile
        .map(|step| compile_step(&step, options.encoding));
    if has_score(report.outcome.verdict) {
        record.groups = results::groups(&report.groups);
    }
    if let Some((index, test)) = report.failed_test {
        record.failed_test = results::tests(&[test], &report.groups, &[], &options).pop();
        record.failed_test_index = Some(index);
    }
}

impl From<Error> for ApiError {
    fn from(error: Error) -> Self {
        let detail = error.to_string();
        match error {
            Error::NotFound(id) => {
                Self::new(ErrorType::UnknownSubmission, detail).with("submission", id.to_string())
            }
            Error::Migrating => Self::new(ErrorType::OlderNodes, detail),
            Error::Cluster(error) => error.into(),
        }
    }
}

fn example() -> SubmissionRecord {
    let job = job::example_in_list();
    SubmissionRecord {
        cpu_ms: job.cpu_ms,
        end_user: Some("ada".to_owned()),
        id: job.id,
        job: job.id,
        language: Some(job.language),
        memory_kb: job.memory_kb,
        problem: "sum".to_owned(),
        score: Some(1.0),
        submitted_at: job.submitted_at,
        tests_passed: Some(2),
        tests_total: Some(2),
        verdict: job.verdict,
        ..SubmissionRecord::default()
    }
}
