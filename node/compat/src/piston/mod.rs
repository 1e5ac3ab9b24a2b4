//! The API of Piston 3.1, under `/api/v2`.

mod connect;
mod contest;
mod request;
mod socket;

use std::time::{Duration, Instant};

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use contest::Contest;
use http::{HeaderMap, StatusCode};
use quorun_engine::jobs::Details;
use quorun_engine::languages::Catalogue;
use quorun_engine::submission::Submissions;
use quorun_http::app::App;
use quorun_http::error::Explanation;
use quorun_http::render::json::Json;
use quorun_http::render::language::render;
use quorun_http::request::Requester;
use quorun_http::v1::jobs::Waiter;
use quorun_model::{Commands, Outcome, StepLimits, Verdict};
use request::{Request, accepts};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::dialects::{self, System};
use crate::ended::{Ended, signal_name};
use crate::languages::{LANGUAGES, of_piston, version, with_remedy};
use crate::{Answer, Refusal};

/// Maximum time to wait for a program.
const TIMEOUT: Duration = Duration::from_secs(600);

/// Returns the routes. The public server has them in the directory `piston`.
pub fn routes() -> Router<App> {
    let all = || {
        Router::new()
            .route("/runtimes", get(list))
            .route("/execute", post(execute))
            .route("/connect", get(connect::connect))
            .route("/packages", get(packages).post(install).delete(uninstall))
    };
    Router::new()
        .nest("/api/v2", all())
        .nest("/api/v2/piston", all())
}

/// Returns an error in the form of Piston.
pub fn refuse_request(status: StatusCode, why: &Explanation) -> Response {
    let (status, message) = match status {
        StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED => {
            (StatusCode::NOT_FOUND, "Not Found")
        }
        _ if crate::is_validation(status, why) => (StatusCode::BAD_REQUEST, why.detail.as_str()),
        status => (status, why.detail.as_str()),
    };
    (status, Json(json!({ "message": message }))).into_response()
}

/// A language as Piston shows it.
#[derive(Clone, Debug)]
struct Runtime {
    /// Name in Piston.
    name: String,
    version: String,
    aliases: Vec<String>,
    /// Name in Quorun.
    language: String,
    /// Name of a source file, and the extensions that it may have.
    source: String,
    extensions: Vec<String>,
    limits: StepLimits,
    compiled: bool,
    /// Commands that replace those of the language.
    commands: Option<Commands>,
    /// Set if it judges solutions instead of only running them.
    contest: Option<Contest>,
    /// True if a node can run it now.
    offered: bool,
}

impl Runtime {
    fn is_called(&self, name: &str) -> bool {
        let mut names = std::iter::once(&self.name).chain(&self.aliases);
        names.any(|known| known.eq_ignore_ascii_case(name))
    }
}

/// Returns the languages of the cluster. A language that the table does not have keeps its name.
async fn runtimes(catalogue: &Catalogue) -> Vec<Runtime> {
    let listing = catalogue.list().await;
    let runtimes = listing.languages.advertised().map(|known| {
        let language = render(listing.status(known));
        let names = LANGUAGES.iter();
        let mut names = names.filter(|names| names.language == language.name);
        let names = names.find(|names| names.piston.is_some());
        let installed = language.installed_version.unwrap_or(language.title);
        let own = [language.name.clone()];
        let aliases = names.map_or(language.aliases, |names| names.aliases.clone());
        let name = names.and_then(|names| names.piston.clone());
        let name = name.unwrap_or_else(|| language.name.clone());
        let aliases = aliases
            .into_iter()
            .chain(own)
            .filter(|alias| *alias != name);
        let mut aliases: Vec<String> = aliases.collect();
        aliases.dedup();
        Runtime {
            version: version(&installed),
            aliases,
            language: language.name,
            source: language.source,
            extensions: language.extensions,
            limits: StepLimits {
                cpu_ms: language.limits.cpu_ms,
                wall_ms: language.limits.wall_ms,
            },
            compiled: language.compiled,
            commands: dialects::commands(System::Piston, &known.language),
            contest: None,
            offered: language.offered,
            name,
        }
    });
    let mut runtimes: Vec<_> = runtimes.collect();
    runtimes.extend(contest::runtimes(&runtimes));
    runtimes
}

fn refuse(status: StatusCode, message: impl Into<Value>) -> Refusal {
    Refusal::own(status, json!({ "message": message.into() }))
}

async fn list(State(catalogue): State<Catalogue>) -> Response {
    let runtimes = runtimes(&catalogue).await.into_iter();
    // Applications build their menus from this list, and a contest's runtime runs no plain program.
    let runtimes = runtimes.filter(|runtime| runtime.offered && runtime.contest.is_none());
    let runtimes = runtimes.map(|runtime| {
        json!({ "language": runtime.name, "version": runtime.version, "aliases": runtime.aliases })
    });
    Json(runtimes.collect::<Vec<Value>>()).into_response()
}

async fn execute(
    State(catalogue): State<Catalogue>,
    State(submissions): State<Submissions>,
    State(waiter): State<Waiter>,
    requester: Requester,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let (admission, bytes) = requester.admit_bytes(&headers, body, true).await?;
    let request = Request::read(&bytes)?;
    drop(bytes);
    let runtimes = runtimes(&catalogue).await;
    let runtime = request.runtime(&runtimes, &submissions.rules().languages)?;
    let most = &submissions.ceilings().limits;
    let mut draft = request.draft(runtime, most)?;
    // Its memory is reserved only until the job is accepted.
    drop(request);
    match runtime.contest {
        Some(contest) => contest.judge(&runtime.name, &mut draft, most)?,
        None => (draft.output_order, draft.buffered) = (true, true),
    }
    let has_checker = draft.judging.checker.is_some();
    let caller = requester.principal();
    let mut accepted = submissions
        .submit(&caller, admission.place, draft, None)
        .await?;
    let details = waiter
        .finish_here(&mut accepted, Instant::now() + TIMEOUT)
        .await?;
    let Some(details) = details else {
        return Err(waiter.unfinished(accepted.job).await.into());
    };
    let mut answer = result(runtime, &details);
    if let Some(contest) = runtime.contest {
        contest.score(&mut answer, &details, has_checker)?;
    }
    Ok(Json(answer).into_response())
}

/// Returns the result of an execution. If the program was not compiled, the run is a copy of the
/// compile step.
fn result(runtime: &Runtime, details: &Details) -> Value {
    let mut answer = json!({ "language": runtime.name, "version": runtime.version });
    let Some(ended) = Ended::of(details) else {
        return answer;
    };
    if let Some(compile) = ended.compile {
        let failed = ended.verdict == Verdict::CompileError;
        let verdict = match failed {
            true if ended.is_compiler_late() => Verdict::TimeLimit,
            true => Verdict::RuntimeError,
            false => Verdict::Accepted,
        };
        let outcome = Outcome {
            verdict,
            recorded_cause: ended.outcome.cause().filter(|_| failed),
            exit_code: compile.exit_code,
            signal: compile.signal,
            cpu_us: compile.cpu_us,
            wall_us: compile.wall_us,
            memory_kb: compile.memory_kb,
            message: ended.outcome.message.clone().filter(|_| failed),
            judged: None,
            unchecked: false,
            recorded_notices: None,
        };
        answer["compile"] = stage(&Ended {
            verdict,
            outcome: &outcome,
            stdout: &compile.stdout,
            stderr: &compile.stderr,
            order: &[],
            stdout_truncated: false,
            stderr_truncated: false,
            compile: Some(compile),
            job_outcome: ended.job_outcome.filter(|_| failed),
        });
        if failed {
            answer["run"] = answer["compile"].clone();
            return answer;
        }
    }
    answer["run"] = stage(&ended);
    answer
}

/// Returns the result of one step.
fn stage(ended: &Ended<'_>) -> Value {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let (code, signal) = (ended.exit_code(), ended.outcome.signal);
    let killed = Some("SIGKILL".to_owned());
    let reason = ended.outcome.message.clone();
    let (status, code, signal, message) = match ended.verdict {
        Verdict::Accepted | Verdict::WrongAnswer => (None, Some(0), None, None),
        Verdict::TimeLimit => {
            let wall = if ended.is_over_wall() {
                " (wall clock)"
            } else {
                ""
            };
            let message = format!("Time limit exceeded{wall}");
            (Some("TO"), None, killed, Some(message))
        }
        Verdict::OutputLimit => {
            let (status, stream) = if ended.stderr_truncated && !ended.stdout_truncated {
                ("EL", "stderr")
            } else {
                ("OL", "stdout")
            };
            let message = format!("{stream} length exceeded");
            (Some(status), None, killed, Some(message))
        }
        Verdict::InternalError | Verdict::Cancelled => (Some("XX"), None, None, reason),
        Verdict::MemoryLimit if code.is_none() => (Some("SG"), None, killed, reason),
        Verdict::RuntimeError | Verdict::CompileError | Verdict::MemoryLimit => {
            match (code, signal) {
                (Some(code), _) => {
                    let message = format!("Exited with error status {code}");
                    (Some("RE"), Some(code), None, Some(message))
                }
                (None, Some(signal)) => {
                    let message = format!("Caught fatal signal {signal}");
                    (Some("SG"), None, Some(signal_name(signal)), Some(message))
                }
                (None, None) => (Some("RE"), Some(1), None, reason),
            }
        }
    };
    let message = match ended.verdict {
        // These messages name the limit already.
        Verdict::OutputLimit => ended.with_notices(message),
        Verdict::MemoryLimit if code.is_none() => ended.with_cuts(message),
        _ => ended.explain(message),
    };
    json!({
        "stdout": text(ended.stdout),
        "stderr": text(ended.stderr),
        "output": text(&ended.both_streams()),
        "code": code,
        "signal": signal,
        "message": message,
        "status": status,
        "cpu_time": ended.outcome.cpu_us / 1000,
        "wall_time": ended.outcome.wall_us / 1000,
        "memory": ended.outcome.memory_kb * 1000,
    })
}

async fn packages(State(catalogue): State<Catalogue>) -> Response {
    let runtimes = runtimes(&catalogue).await.into_iter();
    let packages = runtimes.filter(|runtime| runtime.offered).map(|runtime| {
        json!({ "language": runtime.name, "language_version": runtime.version, "installed": true })
    });
    Json(packages.collect::<Vec<Value>>()).into_response()
}

/// A package that a request names.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Package {
    language: String,
    version: String,
}

/// Answers a request to change a package. All languages of the cluster are installed, and its
/// administrators change them.
async fn package(
    catalogue: &Catalogue,
    headers: &HeaderMap,
    body: Body,
    text: impl Fn(&str) -> String,
) -> Refusal {
    /// Maximum size of the body, in bytes.
    const MAX_BODY: usize = 64 << 10;

    let body = match quorun_http::request::body::whole(headers, body, MAX_BODY).await {
        Ok(body) => body,
        Err(error) => return error.into(),
    };
    let Package { language, version } = serde_json::from_slice(&body).unwrap_or_default();
    let name = format!("{language}-{version}");
    let runtimes = runtimes(catalogue).await;
    let mut called = runtimes.iter().filter(|known| known.is_called(&language));
    if called.any(|runtime| accepts(runtime, &version)) {
        return refuse(StatusCode::INTERNAL_SERVER_ERROR, text(&name));
    }
    let error = format!("Requested package {name} does not exist");
    let message = with_remedy(
        error,
        of_piston(&language),
        &catalogue.list().await.languages,
    );
    refuse(StatusCode::NOT_FOUND, message)
}

async fn install(State(catalogue): State<Catalogue>, headers: HeaderMap, body: Body) -> Refusal {
    package(&catalogue, &headers, body, |_| {
        "Already installed".to_owned()
    })
    .await
}

async fn uninstall(State(catalogue): State<Catalogue>, headers: HeaderMap, body: Body) -> Refusal {
    let text =
        |name: &str| format!("{name} belongs to the cluster; an administrator can disable it");
    package(&catalogue, &headers, body, text).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stages_have_statuses_of_piston() {
        let outcome = |verdict, exit_code, signal| Outcome {
            exit_code,
            signal,
            ..Outcome::without_run(verdict, "why")
        };
        for (outcome, expected) in [
            (
                outcome(Verdict::Accepted, Some(0), None),
                json!([null, 0, null, null]),
            ),
            (
                outcome(Verdict::RuntimeError, Some(3), None),
                json!(["RE", 3, null, "Exited with error status 3"]),
            ),
            (
                outcome(Verdict::RuntimeError, None, Some(11)),
                json!(["SG", null, "SIGSEGV", "Caught fatal signal 11"]),
            ),
            (
                outcome(Verdict::TimeLimit, None, Some(9)),
                json!(["TO", null, "SIGKILL", "Time limit exceeded"]),
            ),
            (
                outcome(Verdict::OutputLimit, None, Some(9)),
                json!(["OL", null, "SIGKILL", "stdout length exceeded"]),
            ),
            (
                outcome(Verdict::MemoryLimit, None, Some(9)),
                json!(["SG", null, "SIGKILL", "why"]),
            ),
            (
                outcome(Verdict::InternalError, None, None),
                json!(["XX", null, null, "why"]),
            ),
        ] {
            let answer = stage(&Ended::new(&outcome, &quorun_model::Output::default()));
            let fields = ["status", "code", "signal", "message"].map(|name| answer[name].clone());
            assert_eq!(json!(fields), expected);
        }
    }
}
