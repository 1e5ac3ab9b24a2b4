//! The tools that language models can call.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use axum::body::Body;
use http::HeaderMap;
use quorun_api::session::{RunRequest, SessionRun};
use quorun_api::submission::LimitsRequest;
use quorun_engine::jobs::Details;
use quorun_ledger::{IdempotencyKey, JobId, Verdict};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::super::admission;
use super::super::app::App;
use super::super::problem::Problem;
use super::super::sessions::{self, run};
use super::super::view;
use crate::guest::{Guest, Program};

/// Maximum size of a file that a tool reads, in bytes.
const MAX_READ: u64 = 8 << 20;
/// Maximum time for a tool.
const PATIENCE: Duration = Duration::from_secs(300);
/// Number of characters that are kept of a long text, at its beginning and at its end each.
const KEPT: usize = 4_000;

/// A tool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tool {
    RunCode,
    CreateSession,
    RunInSession,
    ReadFile,
    WriteFile,
    CloseSession,
    ListLanguages,
}

const TOOLS: [(Tool, &str, &str); 7] = [
    (
        Tool::RunCode,
        "run_code",
        "Run a program in a new sandbox without network, and return its output. Nothing is kept afterwards; use a session for several steps.",
    ),
    (
        Tool::CreateSession,
        "create_session",
        "Create a session: a sandbox that keeps files and variables between runs. It is kept for a day after its last use.",
    ),
    (
        Tool::RunInSession,
        "run_in_session",
        "Run code in a session, with the files and variables of the runs before. The value of the last expression, plots and tables are returned.",
    ),
    (
        Tool::ReadFile,
        "read_file",
        "Read a text file of a session.",
    ),
    (
        Tool::WriteFile,
        "write_file",
        "Write a text file of a session.",
    ),
    (
        Tool::CloseSession,
        "close_session",
        "Remove a session with its files.",
    ),
    (
        Tool::ListLanguages,
        "list_languages",
        "List the languages that programs can be written in, with versions.",
    ),
];

impl Tool {
    /// Returns the tool with this name.
    pub fn named(name: &str) -> Option<Self> {
        let tool = TOOLS.iter().find(|(_, known, _)| *known == name);
        tool.map(|(tool, ..)| *tool)
    }

    /// Returns the schema of the tool's arguments.
    fn schema(self, languages: &[&str]) -> Value {
        let text = |about: &str| json!({ "type": "string", "description": about });
        let session = || text("The id that create_session has returned");
        let timeout = || json!({ "type": "integer", "minimum": 1, "description": "Time limit in milliseconds; 10000 by default" });
        let path = || text("Path of the file, relative to the session's folder");
        let (properties, required): (Value, &[&str]) = match self {
            Self::RunCode => (
                json!({
                    "language": { "type": "string", "enum": languages },
                    "code": text("The whole program"),
                    "stdin": text("Standard input"),
                    "files": { "type": "object", "additionalProperties": { "type": "string" }, "description": "Text files in the program's folder, by name" },
                    "timeout_ms": timeout(),
                }),
                &["language", "code"],
            ),
            Self::CreateSession => (
                json!({ "language": { "type": "string", "enum": run::LANGUAGES, "default": "python" } }),
                &[],
            ),
            Self::RunInSession => (
                json!({ "session_id": session(), "code": text("The code to run"), "timeout_ms": timeout() }),
                &["session_id", "code"],
            ),
            Self::ReadFile => (
                json!({ "session_id": session(), "path": path() }),
                &["session_id", "path"],
            ),
            Self::WriteFile => (
                json!({ "session_id": session(), "path": path(), "content": text("The whole content") }),
                &["session_id", "path", "content"],
            ),
            Self::CloseSession => (json!({ "session_id": session() }), &["session_id"]),
            Self::ListLanguages => (json!({}), &[]),
        };
        json!({ "type": "object", "properties": properties, "required": required, "additionalProperties": false })
    }
}

/// Returns the descriptions of all tools.
pub fn list(app: &App) -> Vec<Value> {
    let current = app.languages.current();
    let languages: Vec<&str> = current
        .all()
        .filter(|known| !known.disabled)
        .map(|known| known.language.name.as_str())
        .collect();
    let tools = TOOLS.iter().map(|(tool, name, about)| {
        let reads = matches!(tool, Tool::ReadFile | Tool::ListLanguages);
        json!({
            "name": name,
            "description": about,
            "inputSchema": tool.schema(&languages),
            "annotations": { "readOnlyHint": reads, "openWorldHint": false },
        })
    });
    tools.collect()
}

/// Arguments of all tools.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct RunCode {
    language: String,
    code: String,
    stdin: String,
    files: BTreeMap<String, String>,
    timeout_ms: Option<u64>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct InSession {
    session_id: String,
    language: Option<String>,
    code: String,
    path: String,
    content: String,
    timeout_ms: Option<u64>,
}

/// Result of a call, or the job that goes on as a task.
pub enum Answer {
    Result(Value),
    Task(Box<Details>),
}

/// A call of a tool.
pub struct Call {
    pub guest: Guest,
    /// Key by which the client repeats the call.
    pub key: Option<IdempotencyKey>,
    /// Job of the call, once it has one.
    pub started: Arc<Mutex<Option<JobId>>>,
    /// Time at which the call becomes a task.
    pub until: Option<Instant>,
}

impl Call {
    /// Runs a tool. An error means that the arguments have the wrong form. Whatever else is wrong is a
    /// result, so that the model can mend it.
    pub async fn run(&self, tool: Tool, arguments: Value) -> Result<Answer, String> {
        let schema = tool.schema(&[]);
        for name in schema["required"].as_array().into_iter().flatten() {
            let name = name.as_str().unwrap_or_default();
            if arguments.get(name).is_none() {
                return Err(format!("{name} is missing"));
            }
        }
        let answer = if tool == Tool::RunCode {
            self.run_code(read(arguments)?).await
        } else {
            self.in_session(tool, read(arguments)?)
                .await
                .map(Answer::Result)
        };
        Ok(answer.unwrap_or_else(|problem| Answer::Result(text(problem.detail(), true))))
    }

    fn limits(&self, timeout_ms: Option<u64>) -> LimitsRequest {
        let most = &self.guest.app.options.ceilings.limits;
        let wall_ms = timeout_ms.unwrap_or(10_000).clamp(1, most.wall_ms);
        LimitsRequest {
            cpu_ms: Some(wall_ms.min(most.cpu_ms)),
            wall_ms: Some(wall_ms),
            ..LimitsRequest::default()
        }
    }

    async fn run_code(&self, arguments: RunCode) -> Result<Answer, Problem> {
        let guest = &self.guest;
        let rules = self.guest.app.rules();
        let source = rules.language(&arguments.language)?.source.clone();
        let mut files = vec![(source, arguments.code.into_bytes())];
        files.extend(
            arguments
                .files
                .into_iter()
                .map(|(name, text)| (name, text.into_bytes())),
        );
        let program = Program {
            language: arguments.language,
            files,
            stdin: arguments.stdin.into_bytes(),
            limits: self.limits(arguments.timeout_ms),
            labels: vec!["mcp".to_owned()],
            ..Program::default()
        };
        let headers = HeaderMap::new();
        let client = (guest.client, &guest.caller);
        let admitted =
            admission::admit(&self.guest.app, client, &headers, Body::empty(), 0, false).await?;
        let accepted = guest
            .submit(admitted.0.place, program, self.key.clone())
            .await?;
        self.start(accepted.job);
        let deadline = Instant::now() + PATIENCE;
        let deadline = self.until.unwrap_or(deadline);
        match self.guest.app.jobs.wait(accepted.job, deadline).await? {
            Some(details) => Ok(Answer::Result(of_job(&details))),
            None => Ok(Answer::Task(Box::new(
                self.guest.app.jobs.get(accepted.job, true).await?,
            ))),
        }
    }

    fn start(&self, job: JobId) {
        *self.started.lock().unwrap_or_else(PoisonError::into_inner) = Some(job);
    }

    async fn in_session(&self, tool: Tool, arguments: InSession) -> Result<Value, Problem> {
        let guest = &self.guest;
        let id = arguments.session_id.as_str();
        match tool {
            Tool::CreateSession => {
                let settings = run::Settings {
                    language: arguments.language.unwrap_or_else(|| "python".to_owned()),
                    idle_s: sessions::IDLE_S,
                    labels: vec!["mcp".to_owned()],
                    ..run::Settings::default()
                };
                let head = run::create(guest, settings, run::Step::default()).await?;
                run::finished(guest, head.job, Instant::now() + PATIENCE).await?;
                let id = head.session.to_string();
                let mut result = text(&format!("session_id: {id}"), false);
                result["structuredContent"] = json!({ "session_id": id });
                Ok(result)
            }
            Tool::RunInSession => {
                let request = RunRequest {
                    code: Some(arguments.code),
                    limits: self.limits(arguments.timeout_ms),
                    ..RunRequest::default()
                };
                let deadline = Instant::now() + PATIENCE;
                let key = self.key.clone();
                let head = sessions::begin(guest, id, request, key, deadline).await?;
                self.start(head.job);
                let details = sessions::run_at(guest, head, deadline).await?;
                Ok(of_run(&run::shown(guest, head, &details).await?, &details))
            }
            Tool::ReadFile => {
                let (archive, file) = sessions::files::find(guest, id, &arguments.path).await?;
                if file.size > MAX_READ {
                    let said = format!(
                        "the file has {} bytes; run code that reads a part of it",
                        file.size
                    );
                    return Ok(text(&said, true));
                }
                let content = archive.content(&file, 0, file.size).await?;
                Ok(match std::str::from_utf8(&content) {
                    Ok(content) => text(&shortened(content), false),
                    Err(_) => text("the file is not text", true),
                })
            }
            Tool::WriteFile => {
                let content = arguments.content.into_bytes();
                let size = content.len();
                sessions::files::write_file(guest, id, &arguments.path, content.into()).await?;
                Ok(text(
                    &format!("{size} bytes written to {}", arguments.path),
                    false,
                ))
            }
            Tool::CloseSession => {
                sessions::close(guest, id).await?;
                Ok(text("the session is closed", false))
            }
            Tool::ListLanguages | Tool::RunCode => {
                let current = self.guest.app.languages.current();
                let known = current.all().filter(|known| !known.disabled);
                let lines =
                    known.map(|known| format!("{}: {}", known.language.name, known.language.title));
                Ok(text(&lines.collect::<Vec<_>>().join("\n"), false))
            }
        }
    }
}

fn read<T: DeserializeOwned>(arguments: Value) -> Result<T, String> {
    serde_json::from_value(arguments).map_err(|error| error.to_string())
}

/// Returns a result that consists of a text.
fn text(text: &str, is_error: bool) -> Value {
    json!({ "content": [{ "type": "text", "text": text }], "isError": is_error })
}

/// Removes the middle of a long text, because models pay for it.
fn shortened(text: &str) -> String {
    let count = text.chars().count();
    if count <= 2 * KEPT {
        return text.to_owned();
    }
    let end = text
        .char_indices()
        .nth(count - KEPT)
        .map_or(text.len(), |(at, _)| at);
    let beginning: String = text.chars().take(KEPT).collect();
    let left_out = count - 2 * KEPT;
    format!(
        "{beginning}\n[{left_out} characters left out]\n{}",
        &text[end..]
    )
}

/// Returns what a program has printed and how it has ended, as text.
fn printed(details: &Details) -> String {
    let job = view::details(details);
    let mut parts = Vec::new();
    let compile = job
        .compile
        .flatten()
        .map(|compile| compile.stderr.unwrap_or_default());
    for (title, text) in [
        ("", job.stdout.unwrap_or_default()),
        ("[stderr]\n", job.stderr.unwrap_or_default()),
        ("[compiler]\n", compile.unwrap_or_default()),
    ] {
        if !text.trim().is_empty() {
            parts.push(format!("{title}{}", shortened(text.trim_end())));
        }
    }
    let outcome = details.job.outcome.as_ref();
    if let Some(outcome) = outcome.filter(|outcome| outcome.verdict != Verdict::Accepted) {
        let verdict = outcome.verdict.as_str().replace('_', " ");
        let code = outcome.exit_code.map(|code| format!("exit code {code}"));
        let why = outcome.message.clone().or(code).unwrap_or_default();
        parts.push(format!("[{verdict}: {why}]"));
    }
    if parts.is_empty() {
        parts.push("[no output]".to_owned());
    }
    parts.join("\n")
}

fn structured(details: &Details) -> Value {
    let outcome = details.job.outcome.as_ref();
    let output = &details.output;
    json!({
        "verdict": outcome.map(|outcome| outcome.verdict.as_str()),
        "exit_code": outcome.and_then(|outcome| outcome.exit_code),
        "stdout": shortened(&String::from_utf8_lossy(&output.stdout)),
        "stderr": shortened(&String::from_utf8_lossy(&output.stderr)),
        "truncated": output.stdout_truncated || output.stderr_truncated,
        "job_id": details.job.id.to_string(),
    })
}

fn failed(details: &Details) -> bool {
    let verdict = details.job.outcome.as_ref().map(|outcome| outcome.verdict);
    verdict != Some(Verdict::Accepted)
}

/// Returns the result of a program that has run.
pub fn of_job(details: &Details) -> Value {
    let mut result = text(&printed(details), failed(details));
    result["structuredContent"] = structured(details);
    result
}

/// Returns the result of a run in a session.
fn of_run(run: &SessionRun, details: &Details) -> Value {
    let mut parts = vec![printed(details)];
    let mut images = Vec::new();
    for shown in &run.results {
        match shown.get("image/png") {
            Some(image) => {
                images.push(json!({ "type": "image", "data": image, "mimeType": "image/png" }));
            }
            None => parts.extend(shown.get("text/plain").map(|text| shortened(text))),
        }
    }
    parts.extend(run.error.as_ref().map(|error| shortened(&error.traceback)));
    if let Some(restored) = &run.restored
        && !restored.lost.is_empty()
    {
        let lost = restored.lost.join(", ");
        parts.push(format!(
            "[these variables of the run before could not be kept: {lost}]"
        ));
    }
    parts.extend(
        run.not_saved
            .as_ref()
            .map(|why| format!("[files and variables are as before: {why}]")),
    );
    let shown = parts
        .iter()
        .filter(|part| parts.len() == 1 || *part != "[no output]");
    let mut result = text(
        &shown.cloned().collect::<Vec<_>>().join("\n"),
        failed(details),
    );
    if let Some(content) = result["content"].as_array_mut() {
        content.extend(images);
    }
    result["structuredContent"] = structured(details);
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_texts_lose_their_middle() {
        assert_eq!(shortened("short"), "short");
        let long = "ä".repeat(KEPT) + "middle" + &"ö".repeat(KEPT);
        let short = shortened(&long);
        assert!(short.contains("\n[6 characters left out]\n"), "{short}");
        assert!(short.starts_with('ä') && short.ends_with('ö') && !short.contains("middle"));
    }

    #[test]
    fn required_arguments_are_properties() {
        for (tool, name, _) in TOOLS {
            let schema = tool.schema(&["python"]);
            for required in schema["required"].as_array().unwrap() {
                assert!(
                    schema["properties"]
                        .get(required.as_str().unwrap())
                        .is_some(),
                    "{name}"
                );
            }
            assert_eq!(Tool::named(name), Some(tool));
        }
    }
}
