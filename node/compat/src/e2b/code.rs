//! Cells of code, and the contexts that keep their variables.

use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use futures::{StreamExt as _, stream};
use http::{HeaderMap, StatusCode, header};
use quorun_engine::jobs::Details;
use quorun_engine::languages::registry::LanguageRegistry;
use quorun_engine::submission::LONGEST_RUN_MS;
use quorun_http::error::quoted;
use quorun_http::render::json::Json;
use quorun_http::render::values;
use quorun_http::v1::sessions::SessionClient;
use quorun_ledger::session::SessionSettings;
use quorun_model::action::{Action, Code, RunSpec};
use quorun_model::{Verdict, action};
use quorun_sandbox::Stream as Std;
use quorun_sessions::{LANGUAGES, RunPlan, Sessions};
use serde::Deserialize;
use serde_json::{Value, json};
use uuid::Uuid;

use super::disk::Disk;
use super::output::{Event, Followed, GONE, Kind, QUIET, Runs, note, take_text};
use super::state::{Context, Sandbox};
use super::{Account, Answer, Failure, entry, inside};
use crate::home::{HOME, absolute};
use crate::losses;

/// Time for which output waits for the end of its line. Clients expect one message for one `print`.
const LINE_TIMEOUT: Duration = Duration::from_millis(100);
/// Least time limit of a cell, in milliseconds. Its client can prolong the sandbox meanwhile.
const LEAST_CELL_MS: u64 = 3_600_000;
/// Forms of a result, by media type.
const FORMS: [(&str, &str); 9] = [
    ("text/plain", "text"),
    ("text/html", "html"),
    ("text/markdown", "markdown"),
    ("image/svg+xml", "svg"),
    ("image/png", "png"),
    ("image/jpeg", "jpeg"),
    ("text/latex", "latex"),
    ("application/javascript", "javascript"),
    ("application/pdf", "pdf"),
];

impl Context {
    fn of_language(language: &str) -> Self {
        Self {
            id: language.to_owned(),
            language: language.to_owned(),
            cwd: HOME.to_owned(),
        }
    }

    /// Returns the name of a language that may be called by an alias, such as `js`.
    fn language(languages: &LanguageRegistry, asked: Option<&str>) -> String {
        let asked = asked.unwrap_or("python").to_lowercase();
        let known = languages.current();
        let known = known.find(&asked);
        known.map_or(asked, |known| known.language.name.clone())
    }

    fn find(sandbox: &Sandbox, id: &str) -> Result<Self, Failure> {
        let mut own = sandbox.contexts.iter();
        let own = own.find(|context| context.id == id).cloned();
        let known = || LANGUAGES.contains(&id).then(|| Self::of_language(id));
        own.or_else(known).ok_or_else(|| {
            let text = format!("there is no context {}", quoted(id));
            Failure::new(StatusCode::NOT_FOUND, text)
        })
    }

    /// Returns these variables as a run names them.
    fn variables(&self) -> action::Context {
        let name = Some(&self.id).filter(|id| **id != self.language);
        action::Context {
            language: Some(self.language.clone()),
            name: name.cloned().unwrap_or_default(),
        }
    }

    /// Returns the plan that removes them.
    fn reset(&self) -> RunPlan {
        Action::Reset(self.variables()).into()
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Cell {
    code: String,
    context_id: Option<String>,
    language: Option<String>,
    env_vars: Option<BTreeMap<String, String>>,
}

pub async fn execute(
    State(runs): State<Runs>,
    State(languages): State<LanguageRegistry>,
    client: SessionClient,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let cell: Cell = client.read(&headers, body).await?;
    let found = inside(&client, &headers).await?;
    let context = match (&cell.context_id, &cell.language) {
        (Some(_), Some(_)) => {
            let text = "send either context_id or language";
            return Err(Failure::new(StatusCode::BAD_REQUEST, text));
        }
        (Some(id), None) => Context::find(&found.sandbox, id)?,
        (None, language) => {
            Context::of_language(&Context::language(&languages, language.as_deref()))
        }
    };
    let code = Code {
        context: context.variables(),
        source: cell.code.into(),
        is_initial_cwd: true,
        ..Code::default()
    };
    let mut plan = RunPlan::from(RunSpec {
        env: cell.env_vars.unwrap_or_default(),
        cwd: Some(absolute(&context.cwd)).filter(|cwd| cwd != HOME),
        truncates_output: true,
        ..Action::Code(code).into()
    });
    // The SDK applies a cell's timeout by leaving, which cancels the run. This limit only ends a cell
    // whose client has lost its node.
    let life_ms = found
        .sandbox
        .end_ms
        .saturating_sub(client.sessions.steady_ms());
    plan.limits.wall_ms = Some(life_ms.clamp(LEAST_CELL_MS, LONGEST_RUN_MS));
    plan.limits.cpu_ms = Some(LONGEST_RUN_MS);

    let waits = client.requester.waiting_slot()?;
    let run = client
        .sessions
        .run(&client.user, &found.id(), plan, quorun_sessions::deadline())
        .await?;
    let running = Running {
        followed: Followed::new(&runs, client, run, Kind::Code, waits)
            .with_warnings(&found)
            .await,
        unsent: Default::default(),
        due: None,
        sessions: runs.sessions,
    };
    let begun = line(&json!({ "type": "number_of_executions", "execution_count": run.id.number }));
    let lines = stream::unfold(Some(running), |running| async move {
        let mut running = running?;
        let quiet = running
            .due
            .map_or(QUIET, |due| due.saturating_duration_since(Instant::now()));
        Some(match running.followed.next(quiet).await {
            // Clients ask whether the sandbox has ended only if the connection breaks.
            Event::Gone => (Err(io::Error::other(GONE)), None),
            event => {
                let (lines, is_over) = running.render(event).await;
                (Ok(lines), (!is_over).then_some(running))
            }
        })
    });
    let lines = stream::iter([Ok(begun)]).chain(lines);
    let kind = [(header::CONTENT_TYPE, "application/x-ndjson")];
    Ok((kind, Body::from_stream(lines)).into_response())
}

fn line(message: &Value) -> String {
    format!("{message}\n")
}

/// A cell that runs.
struct Running {
    sessions: Sessions,
    followed: Followed,
    /// Beginning of a line or of a character at the end of each stream.
    unsent: [Vec<u8>; 2],
    /// Time at which unfinished lines are sent.
    due: Option<Instant>,
}

impl Running {
    /// Returns the next lines of the answer, and whether they are the last ones.
    async fn render(&mut self, event: Event) -> (String, bool) {
        match event {
            Event::Output(stream, data) => {
                let unsent = &mut self.unsent[stream as usize];
                unsent.extend_from_slice(&data);
                let due = *self
                    .due
                    .get_or_insert_with(|| Instant::now() + LINE_TIMEOUT);
                let waits = !data.ends_with(b"\n") && Instant::now() < due;
                (if waits { String::new() } else { self.flush() }, false)
            }
            Event::Quiet if self.due.is_some() => (self.flush(), false),
            Event::Quiet => (line(&json!({ "type": "keepalive" })), false),
            Event::Ended(details) => {
                let all = |bytes: &mut Vec<u8>| {
                    String::from_utf8_lossy(&std::mem::take(bytes)).into_owned()
                };
                let rest = Std::ALL.map(|stream| self.printed(stream, all)).concat();
                (rest + &results(&self.sessions, &details).await, true)
            }
            Event::Gone => (String::new(), true),
            Event::Lost(why) => (self.flush() + &line(&error("Lost", &why, "")), true),
        }
    }

    fn flush(&mut self) -> String {
        self.due = None;
        Std::ALL
            .map(|stream| self.printed(stream, take_text))
            .concat()
    }

    fn printed(&mut self, stream: Std, take: impl Fn(&mut Vec<u8>) -> String) -> String {
        let text = take(&mut self.unsent[stream as usize]);
        if text.is_empty() {
            return text;
        }
        printed(&self.sessions, stream, &text)
    }
}

fn printed(sessions: &Sessions, stream: Std, text: &str) -> String {
    let name = match stream {
        Std::Stdout => "stdout",
        Std::Stderr => "stderr",
    };
    let now = values::time(sessions.time_ms());
    line(&json!({ "type": name, "text": text, "timestamp": now }))
}

/// Returns a result in the forms that E2B has.
fn result(forms: &BTreeMap<String, String>, is_main: bool) -> Value {
    let mut result = json!({ "type": "result", "is_main_result": is_main });
    for (kind, form) in forms {
        let name = FORMS.iter().find(|(known, _)| known == kind);
        match name.map(|(_, name)| *name) {
            Some("text") => result["text"] = unquoted(form).into(),
            Some(name) => result[name] = form.as_str().into(),
            None => {
                let value = serde_json::from_str(form).unwrap_or_else(|_| json!(form));
                match kind.as_str() {
                    "application/json" => result["json"] = value,
                    _ => result["extra"][kind] = value,
                }
            }
        }
    }
    result
}

/// Removes the quotes around a string, as E2B does.
fn unquoted(text: &str) -> &str {
    let inside = |quote| text.strip_prefix(quote)?.strip_suffix(quote);
    inside('\'').or_else(|| inside('"')).unwrap_or(text)
}

/// Returns what a cell has lost and shown, and how it has failed.
async fn results(sessions: &Sessions, details: &Details) -> String {
    let report = match sessions.report(details).await {
        Ok(report) => report,
        Err(cause) => return line(&error("Lost", &cause.to_string(), "")),
    };
    let notes = losses::of(&report, details).into_iter();
    let notes = notes.map(|text| printed(sessions, Std::Stderr, &note(&text)));
    let results = report.results.iter().enumerate();
    let results = results.map(|(index, forms)| line(&result(forms, report.value == Some(index))));
    let mut lines: String = notes.chain(results).collect();
    if let Some(raised) = report.errors.last() {
        lines += &line(&error(
            &raised.name,
            &raised.value,
            &raised.traceback.concat(),
        ));
    } else if let Some(outcome) = &details.job.outcome
        && outcome.verdict != Verdict::Accepted
    {
        let code = outcome.exit_code.map(|code| format!("exit code {code}"));
        let why = outcome.message.clone().or(code).into_iter();
        let why: Vec<String> = why.chain(report.not_saved).collect();
        lines += &line(&error(outcome.verdict.as_str(), &why.join("; "), ""));
    }
    lines
}

fn error(name: &str, value: &str, traceback: &str) -> Value {
    json!({ "type": "error", "name": name, "value": value, "traceback": traceback })
}

pub async fn contexts(client: SessionClient, headers: HeaderMap) -> Answer {
    let found = inside(&client, &headers).await?;
    let mut contexts = Vec::from(LANGUAGES.map(Context::of_language));
    contexts.extend(found.sandbox.contexts);
    Ok(Json(contexts).into_response())
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct NewContext {
    language: Option<String>,
    cwd: Option<String>,
}

pub async fn create_context(
    State(languages): State<LanguageRegistry>,
    client: SessionClient,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let request: NewContext = client.read(&headers, body).await?;
    let found = inside(&client, &headers).await?;
    let context = Context {
        id: Uuid::now_v7().to_string(),
        language: Context::language(&languages, request.language.as_deref()),
        cwd: request.cwd.unwrap_or_else(|| HOME.to_owned()),
    };
    quorun_sessions::check_language(&context.language).map_err(quorun_sessions::Error::from)?;
    let directory = Disk::new(&client, &found.session, Account(None))
        .describe(&absolute(&context.cwd))
        .await;
    let directory = directory.map_err(|failure| match failure {
        Failure::Other(_, why) => Failure::new(StatusCode::BAD_REQUEST, format!("cwd: {why}")),
        failure @ Failure::Error(_) => failure,
    })?;
    if !entry::is_directory(&directory) {
        return Err(Failure::new(
            StatusCode::BAD_REQUEST,
            format!("cwd: {} is not a directory", quoted(&directory.path)),
        ));
    }
    let add = |settings: &mut SessionSettings| {
        Sandbox::change(settings, |sandbox| {
            sandbox.contexts.retain(|known| *known != context);
            sandbox.contexts.push(context.clone());
        });
    };
    client
        .sessions
        .change(&client.user, &found.id(), &add)
        .await?;
    Ok(Json(context).into_response())
}

/// Removes the variables of a context, and the context unless it is kept.
async fn reset(
    client: &SessionClient,
    headers: &HeaderMap,
    id: &str,
    keep: bool,
) -> Result<Response, Failure> {
    let found = inside(client, headers).await?;
    let context = Context::find(&found.sandbox, id)?;
    if !keep && found.sandbox.contexts.contains(&context) {
        let remove = |settings: &mut SessionSettings| {
            Sandbox::change(settings, |sandbox| {
                sandbox.contexts.retain(|known| *known != context);
            });
        };
        client
            .sessions
            .change(&client.user, &found.id(), &remove)
            .await?;
    }
    client
        .sessions
        .apply(&client.user, &found.id(), context.reset())
        .await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Removes all variables of a session: those of each language, and those of these contexts.
pub async fn forget_variables(
    client: &SessionClient,
    id: &str,
    own: &[Context],
) -> Result<(), Failure> {
    for context in LANGUAGES.map(Context::of_language).iter().chain(own) {
        client
            .sessions
            .apply(&client.user, id, context.reset())
            .await?;
    }
    Ok(())
}

pub async fn remove_context(
    client: SessionClient,
    Path(id): Path<String>,
    headers: HeaderMap,
) -> Answer {
    reset(&client, &headers, &id, false).await
}

pub async fn restart_context(
    client: SessionClient,
    Path(id): Path<String>,
    headers: HeaderMap,
) -> Answer {
    reset(&client, &headers, &id, true).await
}
