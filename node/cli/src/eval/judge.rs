//! Sends the jobs of a sample, and says how it has done.

use anyhow::Context as _;
use http::Method;
use quorun_api::job::Job;
use quorun_api::words::{Party, Verdict};
use quorun_client::error::ErrorResponse;
use quorun_client::{Client, IDEMPOTENCY_KEY};
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use super::problem::{Code, Problem};
use crate::retry;
use crate::uploads::Uploads;

/// Maximum size of a sample, in bytes. It keeps a job within the default limits of a cluster.
const MAX_SOURCE: usize = 500_000;
/// Number of times that a job is sent if the cluster fails to judge it, for example because its node is
/// overloaded.
const TRIES: u32 = 3;
/// Fields that a job without test cases cannot have.
const OF_TESTS: [&str; 6] = [
    "tests",
    "setup",
    "share_process",
    "checker",
    "tolerance",
    "any_order",
];

/// Result of a sample that is about the sample.
pub struct Judged {
    /// Verdict of the deciding job, or why there is no job.
    pub verdict: String,
    pub message: Option<String>,
    pub job: String,
}

impl Judged {
    fn without_job(verdict: &str) -> Self {
        Self {
            verdict: verdict.to_owned(),
            message: None,
            job: String::new(),
        }
    }

    pub fn has_passed(&self) -> bool {
        self.verdict == Verdict::Accepted.to_string()
    }
}

/// A job that says nothing about its sample.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct NotJudged(String);

/// Stores the large parts of a problem, and asks for what else its jobs need from the cluster.
pub async fn prepare(client: &Client, problem: &mut Problem) -> anyhow::Result<()> {
    for job in &mut problem.readings {
        Uploads::new(client).replace_large(job).await?;
    }
    let has_files = |job: &Value| job["files"].as_array().is_some_and(|all| !all.is_empty());
    if problem.readings.iter().any(has_files) {
        let name = problem.language.as_str();
        let all = retry::ask(client, Method::GET, "/v1/languages", None, &[]).await?;
        let mut languages = all["languages"].as_array().into_iter().flatten();
        let found = languages.find(|language| {
            let mut aliases = language["aliases"].as_array().into_iter().flatten();
            language["name"] == name || aliases.any(|alias| alias == name)
        });
        let source = found.and_then(|language| language["source"].as_str());
        let source = source.with_context(|| format!("the cluster has no language {name}"))?;
        problem.source_name = Some(source.to_owned());
    }
    Ok(())
}

/// Judges a program. Its jobs have idempotency keys that begin with `key`.
pub async fn judge(
    client: &Client,
    problem: &Problem,
    source: Option<&str>,
    key: &str,
) -> anyhow::Result<Judged> {
    let mut judged = Judged::without_job("no_program");
    let Some(source) = source else {
        return Ok(judged);
    };
    if source.len() > MAX_SOURCE {
        return Ok(Judged::without_job("too_long"));
    }
    if let Some(reason) = problem.lacks_crate(source) {
        return Err(NotJudged(reason).into());
    }
    for (n, reading) in problem.readings.iter().enumerate() {
        for (part, request) in problem.jobs(reading, source).iter().enumerate() {
            judged = run(client, request, &format!("{key}-{n}-{part}")).await?;
            if !judged.has_passed() {
                break;
            }
        }
        if judged.has_passed() {
            break;
        }
    }
    Ok(judged)
}

/// Fails with [`NotJudged`] if the prompt imports a library that the language lacks. Problems with
/// the same imports and the same `key` share one job.
pub async fn try_imports(client: &Client, problem: &Problem, key: &str) -> anyhow::Result<()> {
    let (Some(source), Some(Value::Object(reading))) =
        (problem.context.import_trial(), problem.readings.first())
    else {
        return Ok(());
    };
    let mut fields = reading.clone();
    fields.retain(|name, _| !OF_TESTS.contains(&name.as_str()));

    for request in problem.jobs(&fields.into(), &source) {
        let digest = Sha256::digest(request.to_string());
        let judged = run(client, &request, &format!("{key}-{digest:.32x}")).await?;
        let failures =
            [Verdict::CompileError, Verdict::RuntimeError].map(|verdict| verdict.to_string());
        if failures.contains(&judged.verdict) {
            let reason = format!(
                "its prompt needs a library that {} lacks here (job {}): {}",
                problem.language,
                judged.job,
                problem.context.imports().join(", ")
            );
            return Err(NotJudged(reason).into());
        }
    }
    Ok(())
}

/// Fails with [`NotJudged`] if the problem has solutions, and none of them passes.
pub async fn try_solutions(client: &Client, problem: &Problem, key: &str) -> anyhow::Result<()> {
    let mut failure = None;
    for solution in &problem.solutions {
        let source = problem.source(&Code::Solution(solution.clone()), false);
        let key = format!("{key}-{:.16x}", Sha256::digest(solution));
        let judged = judge(client, problem, source.as_deref(), &key).await?;
        if judged.has_passed() {
            return Ok(());
        }
        failure = Some(judged);
    }

    let Some(Judged {
        verdict,
        message,
        job,
    }) = failure
    else {
        return Ok(());
    };
    let reason = format!(
        "its own solution fails too (job {job}): {}; --trust-tests counts the sample as failed",
        message.unwrap_or(verdict)
    );
    Err(NotJudged(reason).into())
}

async fn run(client: &Client, request: &Value, key: &str) -> anyhow::Result<Judged> {
    let mut tries = 0;
    let job = loop {
        tries += 1;
        let job = match finished(client, request, &format!("{key}-{tries}")).await {
            Err(error) if error.downcast_ref().and_then(ErrorResponse::field) == Some("source") => {
                return Ok(Judged {
                    message: Some(error.to_string()),
                    ..Judged::without_job("no_program")
                });
            }
            job => job?,
        };
        let party = job.cause.as_ref().map(|cause| &cause.party);
        if tries == TRIES || party != Some(&Party::Cluster) {
            break job;
        }
    };
    let verdict = job.verdict.unwrap_or_default();
    let mut cases = job.tests.iter().flatten();
    let detail = cases.find_map(|test| test.message.clone().flatten());
    let message = detail.or(job.message);
    if matches!(verdict, Verdict::Cancelled | Verdict::InternalError) {
        return Err(NotJudged(format!("{verdict}: {}", message.unwrap_or_default())).into());
    }
    Ok(Judged {
        verdict: verdict.to_string(),
        message,
        job: job.id.to_string(),
    })
}

async fn finished(client: &Client, request: &Value, key: &str) -> anyhow::Result<Job> {
    let headers = [(IDEMPOTENCY_KEY, key)];
    let path = "/v1/jobs?wait=30";
    let body = retry::ask(client, Method::POST, path, Some(request), &headers).await?;
    Ok(retry::finished(client, body).await?.1)
}
