//! Sends the jobs of a sample, and says how it has done.

use anyhow::Context as _;
use http::Method;
use quorun_api::job::Job;
use quorun_api::words::{Party, Reason, Verdict};
use quorun_client::error::ErrorResponse;
use quorun_client::{Client, IDEMPOTENCY_KEY};
use serde_json::Value;

use super::problem::Problem;
use crate::retry;
use crate::uploads::Uploads;

/// Maximum size of a sample, in bytes. It keeps a job within the default limits of a cluster.
const MAX_SOURCE: usize = 500_000;
/// Number of times that a job is sent if the cluster fails to judge it, for example because its node is
/// overloaded.
const TRIES: u32 = 3;

/// A failure of the tests. The trial of the problem decides whether it counts against the sample.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// They have decided nothing, which a wrong program can bring about.
    Undecided,
    /// They cannot be compiled.
    NotCompiled,
}

/// Result of a program.
pub struct Judged {
    /// Verdict of the deciding job, or why there is no job.
    pub verdict: String,
    pub message: Option<String>,
    pub job: String,
    pub fault: Option<Fault>,
}

impl Judged {
    fn without_job(verdict: &str) -> Self {
        Self {
            verdict: verdict.to_owned(),
            message: None,
            job: String::new(),
            fault: None,
        }
    }

    pub fn has_passed(&self) -> bool {
        self.is_among(&[Verdict::Accepted])
    }

    pub fn is_among(&self, verdicts: &[Verdict]) -> bool {
        verdicts
            .iter()
            .any(|verdict| verdict.to_string() == self.verdict)
    }
}

/// A job that says nothing about its sample.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct NotJudged(pub String);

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

/// Judges the programs of a sample until one passes. Otherwise, the first has the result. The jobs
/// have idempotency keys that begin with `key`.
pub async fn judge(
    client: &Client,
    problem: &Problem,
    sources: &[String],
    key: &str,
) -> anyhow::Result<Judged> {
    let mut first = None;
    for (n, source) in sources.iter().enumerate() {
        let key = format!("{key}-{n}");
        let judged = Box::pin(judge_program(client, problem, source, &key)).await?;
        if judged.has_passed() {
            return Ok(judged);
        }
        first.get_or_insert(judged);
    }
    Ok(first.unwrap_or_else(|| Judged::without_job("no_program")))
}

async fn judge_program(
    client: &Client,
    problem: &Problem,
    source: &str,
    key: &str,
) -> anyhow::Result<Judged> {
    if source.len() > MAX_SOURCE {
        return Ok(Judged::without_job("too_long"));
    }
    if let Some(reason) = problem.lacks_crate(source) {
        return Ok(Judged {
            message: Some(reason),
            ..Judged::without_job("compile_error")
        });
    }

    let mut judged = Judged::without_job("no_program");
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

/// Runs one job.
pub async fn run(client: &Client, request: &Value, key: &str) -> anyhow::Result<Judged> {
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
            Err(error) if status(&error) == Some(413) => {
                return Ok(Judged {
                    message: Some(error.to_string()),
                    fault: Some(Fault::Undecided),
                    ..Judged::without_job("too_long")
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

    let fault = match (&verdict, &job.cause) {
        (Verdict::InternalError, Some(cause)) if cause.party != Party::Cluster => {
            Some(match cause.reason {
                Reason::NotCompiled => Fault::NotCompiled,
                _ => Fault::Undecided,
            })
        }
        (Verdict::Cancelled | Verdict::InternalError, _) => {
            return Err(NotJudged(format!("{verdict}: {}", message.unwrap_or_default())).into());
        }
        _ => None,
    };
    Ok(Judged {
        verdict: fault.map_or(verdict, |_| Verdict::WrongAnswer).to_string(),
        fault,
        message,
        job: job.id.to_string(),
    })
}

/// Returns the HTTP status with which the cluster has refused a request.
fn status(error: &anyhow::Error) -> Option<u16> {
    Some(error.downcast_ref::<ErrorResponse>()?.status().as_u16())
}

async fn finished(client: &Client, request: &Value, key: &str) -> anyhow::Result<Job> {
    let headers = [(IDEMPOTENCY_KEY, key)];
    let path = "/v1/jobs?wait=30";
    let body = retry::ask(client, Method::POST, path, Some(request), &headers).await?;
    Ok(retry::finished(client, body).await?.1)
}
