//! The tools that language models can call.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use axum::extract::FromRef;
use quorun_api::bounded::BoundedVec;
use quorun_engine::jobs::{Details, Jobs};
use quorun_engine::languages::Catalogue;
use quorun_engine::languages::registry::LanguageRegistry;
use quorun_engine::submission::{Data, Draft, DraftFile, Submissions};
use quorun_http::app::{App, Shutdown};
use quorun_http::error::ApiError;
use quorun_http::v1::sessions::SessionClient;
use quorun_ledger::session::{Session, SessionSettings};
use quorun_model::action::{Action, Code, Command, Context, Mode, RunSpec};
use quorun_model::{Capability, IdempotencyKey, JobId, Limits};
use quorun_sessions::{LANGUAGES, RunPlan, Sessions};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use super::processes::Processes;
use super::results::{of_job, of_run, shortened, text};
use super::states::States;
use super::{files, timeouts};
use crate::home;

/// Maximum time for a tool.
const TIMEOUT: Duration = Duration::from_secs(300);

/// Services that the tools use.
#[derive(Clone)]
pub struct Services {
    pub catalogue: Catalogue,
    pub jobs: Jobs,
    pub languages: LanguageRegistry,
    pub submissions: Submissions,
    pub sessions: Sessions,
    pub shutdown: Shutdown,
}

impl Services {
    /// Returns the highest limits of a job.
    pub fn maxima(&self) -> &Limits {
        &self.submissions.ceilings().limits
    }
}

impl FromRef<App> for Services {
    fn from_ref(app: &App) -> Self {
        Self {
            catalogue: app.catalogue.clone(),
            jobs: app.jobs.clone(),
            languages: app.languages.clone(),
            submissions: app.submissions.clone(),
            sessions: app.sessions.clone(),
            shutdown: Shutdown::from_ref(app),
        }
    }
}

/// A tool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tool {
    RunCode,
    CreateSession,
    RunInSession,
    RunCommand,
    StartProcess,
    ProcessOutput,
    ListProcesses,
    StopProcess,
    SetStartCommands,
    ReadFile,
    WriteFile,
    EditFile,
    ListRuns,
    ForkSession,
    RewindSession,
    CloseSession,
    ListLanguages,
}

const TOOLS: [(Tool, &str, &str); 17] = [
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
        Tool::RunCommand,
        "run_command",
        "Run a command in Bash, in the directory of a session, and wait for its end. Files are kept. Use start_process for a server or for long work.",
    ),
    (
        Tool::StartProcess,
        "start_process",
        "Start a command of Bash in the background of a session, without a time limit. Returns its run for process_output, and its pid for stop_process.",
    ),
    (
        Tool::ProcessOutput,
        "process_output",
        "Return what a command in the background has printed so far, and whether it has ended.",
    ),
    (
        Tool::ListProcesses,
        "list_processes",
        "List the processes that run in a session.",
    ),
    (
        Tool::StopProcess,
        "stop_process",
        "End a process of a session, with those that it has started.",
    ),
    (
        Tool::SetStartCommands,
        "set_start_commands",
        "Register the servers of a session, so that they start again whenever it is restored or copied. This replaces the earlier list, and starts nothing now; use start_process for that.",
    ),
    (
        Tool::ReadFile,
        "read_file",
        "Read a text file of a session. Of a long one, choose the lines with offset and limit.",
    ),
    (
        Tool::WriteFile,
        "write_file",
        "Write a text file of a session.",
    ),
    (
        Tool::EditFile,
        "edit_file",
        "Replace a text in a file of a session. It must occur exactly once, unless replace_all is true.",
    ),
    (
        Tool::ListRuns,
        "list_runs",
        "List the last runs of a session with their numbers. Each command, piece of code and change of a file is a run, after which the session is saved.",
    ),
    (
        Tool::ForkSession,
        "fork_session",
        "Create a copy of a session with its files and variables, but without its processes. Use it to try something and keep the original.",
    ),
    (
        Tool::RewindSession,
        "rewind_session",
        "Take the files and variables of a session back to their state after an earlier run. Its processes end. This is a run too, so it can be undone.",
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

/// Addition to the descriptions that speak of servers, where sandboxes have no loopback.
const WITHOUT_PORTS: &str = "Here a program cannot open a TCP or UDP port, not even on localhost; a server can only listen on a Unix socket.";

impl Tool {
    /// Returns the tool with this name.
    pub fn named(name: &str) -> Option<Self> {
        let tool = TOOLS.iter().find(|(_, known, _)| *known == name);
        tool.map(|(tool, ..)| *tool)
    }

    /// Returns the schema of the tool's arguments.
    fn schema(self, languages: &[&str], maxima: &Limits) -> Value {
        let text = |about: &str| json!({ "type": "string", "description": about });
        let session = || text("The id that create_session has returned");
        let path = || text("Path of the file: absolute, or relative to the session's directory");
        let run = |about: &str| json!({ "type": "integer", "minimum": 0, "description": about });
        let (properties, required): (Value, &[&str]) = match self {
            Self::RunCode => (
                json!({
                    "language": { "type": "string", "enum": languages },
                    "code": text("The whole program"),
                    "stdin": text("Standard input"),
                    "files": { "type": "object", "additionalProperties": { "type": "string" }, "description": "Text files in the program's directory, by name" },
                    "timeout_ms": timeouts::schema_for_job(maxima),
                }),
                &["language", "code"],
            ),
            Self::CreateSession => (
                json!({
                    "language": { "type": "string", "enum": LANGUAGES, "default": "python" },
                    "environment": text("Name of a prepared environment, whose packages, files and servers the session begins with"),
                }),
                &[],
            ),
            Self::ListRuns => (
                json!({ "session_id": session(), "run": run("The last run to list; by default the newest") }),
                &["session_id"],
            ),
            Self::ForkSession => (
                json!({ "session_id": session(), "run": run("A run from list_runs, whose state the copy gets; by default the present state") }),
                &["session_id"],
            ),
            Self::RewindSession => (
                json!({ "session_id": session(), "run": run("A run from list_runs; 0 is the start of the session") }),
                &["session_id", "run"],
            ),
            Self::RunInSession => (
                json!({
                    "session_id": session(),
                    "code": text("The code to run"),
                    "language": { "type": "string", "enum": LANGUAGES, "description": "That of the session by default" },
                    "timeout_ms": timeouts::schema_for_run(),
                }),
                &["session_id", "code"],
            ),
            Self::RunCommand => (
                json!({ "session_id": session(), "command": text("The command line"), "timeout_ms": timeouts::schema_for_run() }),
                &["session_id", "command"],
            ),
            Self::StartProcess => (
                json!({ "session_id": session(), "command": text("The command line") }),
                &["session_id", "command"],
            ),
            Self::ProcessOutput => (
                json!({
                    "session_id": session(),
                    "run": { "type": "integer", "minimum": 1, "description": "The run that start_process has returned" },
                    "wait_ms": { "type": "integer", "minimum": 0, "maximum": TIMEOUT.as_secs() * 1000, "description": "Time to wait for its end, in milliseconds; 0 by default" },
                }),
                &["session_id", "run"],
            ),
            Self::StopProcess => (
                json!({ "session_id": session(), "pid": { "type": "integer", "minimum": 1, "description": "A pid from start_process or list_processes" } }),
                &["session_id", "pid"],
            ),
            Self::SetStartCommands => (
                json!({
                    "session_id": session(),
                    "start": { "type": "array", "items": { "type": "string" }, "maxItems": 16, "description": "Command lines that start the servers; an empty list for none" },
                    "ready": text("A command line that succeeds once the servers answer. After a restore, commands and code wait for it"),
                }),
                &["session_id", "start"],
            ),
            Self::EditFile => (
                json!({
                    "session_id": session(),
                    "path": path(),
                    "old_text": text("The exact text to replace, with its indentation"),
                    "new_text": text("The text to put in its place"),
                    "replace_all": { "type": "boolean", "default": false },
                }),
                &["session_id", "path", "old_text", "new_text"],
            ),
            Self::ReadFile => (
                json!({
                    "session_id": session(),
                    "path": path(),
                    "offset": { "type": "integer", "minimum": 1, "description": "Number of the first line, from 1" },
                    "limit": { "type": "integer", "minimum": 1, "description": "Maximum number of lines" },
                }),
                &["session_id", "path"],
            ),
            Self::WriteFile => (
                json!({ "session_id": session(), "path": path(), "content": text("The whole content") }),
                &["session_id", "path", "content"],
            ),
            Self::CloseSession | Self::ListProcesses => {
                (json!({ "session_id": session() }), &["session_id"])
            }
            Self::ListLanguages => (json!({}), &[]),
        };
        json!({ "type": "object", "properties": properties, "required": required, "additionalProperties": false })
    }
}

/// Returns the descriptions of all tools.
pub fn list(services: &Services) -> Vec<Value> {
    let current = services.languages.current();
    let languages: Vec<&str> = current
        .advertised()
        .map(|known| known.language.name.as_str())
        .collect();
    let has_ports = current.has(Capability::Loopback);
    let tools = TOOLS.iter().map(|(tool, name, about)| {
        let reads = matches!(
            tool,
            Tool::ReadFile
                | Tool::ListLanguages
                | Tool::ProcessOutput
                | Tool::ListProcesses
                | Tool::ListRuns
        );
        let hosts = &services.sessions.policy().network;
        let is_open = !hosts.is_empty()
            && matches!(
                tool,
                Tool::RunInSession | Tool::RunCommand | Tool::StartProcess
            );
        let about = match tool {
            Tool::CreateSession if hosts.is_empty() => format!("{about} It has no network."),
            Tool::CreateSession => {
                format!("{about} It reaches only these hosts: {}.", hosts.join(", "))
            }
            Tool::RunCommand | Tool::StartProcess | Tool::SetStartCommands if !has_ports => {
                format!("{about} {WITHOUT_PORTS}")
            }
            _ => (*about).to_owned(),
        };
        json!({
            "name": name,
            "description": about,
            "inputSchema": tool.schema(&languages, services.maxima()),
            "annotations": { "readOnlyHint": reads, "openWorldHint": is_open },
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
    environment: Option<String>,
    code: String,
    path: String,
    content: String,
    command: String,
    start: BoundedVec<String, 16>,
    ready: Option<String>,
    offset: usize,
    limit: Option<NonZeroUsize>,
    old_text: String,
    new_text: String,
    replace_all: bool,
    run: Option<u32>,
    pid: i32,
    wait_ms: u64,
    timeout_ms: Option<u64>,
}

impl InSession {
    fn required_run(&self) -> Result<u32, ApiError> {
        let missing = || ApiError::invalid("run", "run is missing");
        self.run.ok_or_else(missing)
    }
}

/// Result of a call, or the job that goes on as a task.
pub enum Answer {
    Result(Value),
    Task(Box<Details>),
}

/// A call of a tool.
pub struct Call {
    pub services: Services,
    pub client: SessionClient,
    /// Key by which the client repeats the call.
    pub key: Option<IdempotencyKey>,
    /// Job of the call, once it has one.
    pub started: Arc<Mutex<Option<JobId>>>,
    /// Time at which the call becomes a task.
    pub until: Option<Instant>,
}

impl Call {
    /// Runs a tool. Whatever is wrong is a result, because clients need not show errors of the
    /// protocol to the model, which could mend them.
    pub async fn run(&self, tool: Tool, arguments: Map<String, Value>) -> Answer {
        let answer = async {
            if tool == Tool::RunCode {
                self.run_code(read(tool, arguments)?).await
            } else {
                self.in_session(tool, read(tool, arguments)?)
                    .await
                    .map(Answer::Result)
            }
        };
        answer
            .await
            .unwrap_or_else(|problem| Answer::Result(text(problem.detail(), true)))
    }

    async fn run_code(&self, arguments: RunCode) -> Result<Answer, ApiError> {
        let requester = &self.client.requester;
        let maxima = self.services.maxima();
        let source = self
            .services
            .submissions
            .rules()
            .language(&arguments.language)?
            .source
            .clone();
        let files = std::iter::once((source, arguments.code)).chain(arguments.files);
        let draft = Draft {
            language: arguments.language,
            files: files
                .map(|(name, text)| DraftFile::spill(name, text))
                .collect(),
            stdin: Some(Data::spill(arguments.stdin)),
            limits: timeouts::limits_of_job(arguments.timeout_ms, maxima),
            labels: vec!["mcp".to_owned()],
            ..Draft::default()
        };
        let permit = requester.admit_without_body(false).await?.place;
        let (submissions, caller) = (&self.services.submissions, requester.principal());
        let accepted = submissions
            .submit(&caller, permit, draft, self.key.clone())
            .await?;
        self.start(accepted.job);
        let deadline = Instant::now() + TIMEOUT;
        let deadline = self.until.unwrap_or(deadline);
        match self.services.jobs.wait(accepted.job, deadline).await? {
            Some(details) => {
                let note = timeouts::note_of_job(&details, arguments.timeout_ms, maxima);
                Ok(Answer::Result(of_job(&details, note)))
            }
            None if self.until.is_none() => {
                let job = accepted.job;
                let resource = self.services.jobs.awaited(job).await;
                let why = resource
                    .map(|resource| format!("; it waits for {resource}"))
                    .unwrap_or_default();
                let late = format!(
                    "the program has not ended within {TIMEOUT:?}, and goes on as job {job}{why}"
                );
                Ok(Answer::Result(text(&late, true)))
            }
            None => Ok(Answer::Task(Box::new(
                self.services.jobs.get(accepted.job, true).await?,
            ))),
        }
    }

    fn start(&self, job: JobId) {
        *self.started.lock().unwrap_or_else(PoisonError::into_inner) = Some(job);
    }

    async fn in_background(&self, tool: Tool, arguments: InSession) -> Result<Value, ApiError> {
        let (SessionClient { sessions, user, .. }, id) = (&self.client, &arguments.session_id);
        let session = sessions.get(&user.principal, id).await?;
        let processes = Processes {
            requester: &self.client.requester,
            jobs: &self.services.jobs,
            sessions,
            session,
        };
        match tool {
            Tool::StartProcess => {
                let command = Command {
                    mode: Mode::Background,
                    ..Command::shell(arguments.command)
                };
                let plan = RunPlan {
                    key: self.key.clone(),
                    ..Action::Command(command).into()
                };
                let run = sessions
                    .run(user, id, plan, Instant::now() + TIMEOUT)
                    .await?;
                self.start(run.job);
                processes.started(run).await
            }
            Tool::ProcessOutput => {
                let run = sessions
                    .run_of(&processes.session, "run", arguments.required_run()?)
                    .await?;
                processes
                    .output(run, Duration::from_millis(arguments.wait_ms).min(TIMEOUT))
                    .await
            }
            Tool::StopProcess => processes.stop(arguments.pid).await,
            _ => processes.list().await,
        }
    }

    async fn set_start_commands(&self, arguments: &InSession) -> Result<Value, ApiError> {
        let SessionClient { sessions, user, .. } = &self.client;
        let edit = |settings: &mut SessionSettings| {
            settings.start.clone_from(&arguments.start.0);
            settings.ready.clone_from(&arguments.ready);
        };
        sessions.change(user, &arguments.session_id, &edit).await?;
        let count = arguments.start.0.len();
        Ok(text(
            &format!("commands that start after each restore: {count}"),
            false,
        ))
    }

    /// Returns the session of a call about a file, and that file's path from the root.
    async fn locate(&self, arguments: &InSession) -> Result<(Session, String), ApiError> {
        let SessionClient { sessions, user, .. } = &self.client;
        let session = sessions.get(&user.principal, &arguments.session_id).await?;
        let directory = home::absolute(session.settings.cwd.as_deref().unwrap_or_default());
        let path = home::within(&directory, &arguments.path);
        Ok((session, path))
    }

    async fn in_session(&self, tool: Tool, arguments: InSession) -> Result<Value, ApiError> {
        let SessionClient { sessions, user, .. } = &self.client;
        let id = arguments.session_id.as_str();
        let states = States {
            client: &self.client,
            key: self.key.clone(),
        };
        match tool {
            Tool::StartProcess | Tool::ProcessOutput | Tool::ListProcesses | Tool::StopProcess => {
                Box::pin(self.in_background(tool, arguments)).await
            }
            Tool::SetStartCommands => self.set_start_commands(&arguments).await,
            Tool::CreateSession => {
                let environment = arguments.environment.as_deref();
                states.create(arguments.language, environment).await
            }
            Tool::ForkSession => states.fork(id, arguments.run).await,
            Tool::RewindSession => states.rewind(id, arguments.required_run()?).await,
            Tool::ListRuns => states.list_runs(id, arguments.run).await,
            Tool::RunInSession | Tool::RunCommand => {
                let action = match tool {
                    Tool::RunCommand => Action::Command(Command::shell(arguments.command)),
                    _ => Action::Code(Code {
                        context: Context {
                            language: arguments.language,
                            name: String::new(),
                        },
                        source: arguments.code.into(),
                        ..Code::default()
                    }),
                };
                let run = RunSpec {
                    truncates_output: true,
                    ..action.into()
                };
                let session = sessions.get(&user.principal, id).await?;
                let plan = RunPlan {
                    limits: timeouts::limits_of_run(arguments.timeout_ms, &session.settings.limits),
                    key: self.key.clone(),
                    ..run.into()
                };
                let deadline = Instant::now() + TIMEOUT;
                let run = sessions.run(user, id, plan, deadline).await?;
                self.start(run.job);
                let details = sessions.wait(run, deadline).await?;
                Ok(of_run(&sessions.report(&details).await?, &details))
            }
            Tool::ReadFile => {
                let (session, path) = self.locate(&arguments).await?;
                let content = files::read(&self.client, &session, &path).await?;
                let part = files::lines(
                    &content,
                    NonZeroUsize::new(arguments.offset),
                    arguments.limit,
                )?;
                Ok(text(&part, false))
            }
            Tool::EditFile => {
                let edit = files::Edit {
                    old: &arguments.old_text,
                    new: &arguments.new_text,
                    all: arguments.replace_all,
                };
                let (_, path) = self.locate(&arguments).await?;
                let count = files::edit(&self.client, id, &path, &edit).await?;
                Ok(text(
                    &format!("replacements in {}: {count}", arguments.path),
                    false,
                ))
            }
            Tool::WriteFile => {
                let (_, path) = self.locate(&arguments).await?;
                let content = arguments.content.into_bytes();
                let size = content.len();
                sessions.write_file(user, id, &path, content.into()).await?;
                Ok(text(
                    &format!("{size} bytes written to {}", arguments.path),
                    false,
                ))
            }
            Tool::CloseSession => {
                sessions.remove(&user.principal, id).await?;
                Ok(text("the session is closed", false))
            }
            Tool::ListLanguages | Tool::RunCode => {
                let listing = self.services.catalogue.list().await;
                let has_images = listing.languages.has(Capability::Images);
                let lines = listing.languages.advertised().map(|known| {
                    let line = format!("{}: {}", known.language.name, known.language.title);
                    // Only the titles of an image's languages have versions.
                    let mut reports = listing.status(known).nodes.into_values().flatten();
                    match reports.find(|report| !has_images && !report.version.is_empty()) {
                        Some(report) => format!("{line}, {}", report.version),
                        None => line,
                    }
                });
                Ok(text(&lines.collect::<Vec<_>>().join("\n"), false))
            }
        }
    }
}

/// Reads the arguments of a tool. The error names the one that is wrong.
fn read<T: DeserializeOwned>(tool: Tool, arguments: Map<String, Value>) -> Result<T, ApiError> {
    let schema = tool.schema(&[], &Limits::default());
    let mut required = schema["required"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str);
    if let Some(name) = required.find(|name| !arguments.contains_key(*name)) {
        return Err(ApiError::invalid(name, format!("{name} is missing")));
    }
    serde_path_to_error::deserialize(Value::Object(arguments))
        .map_err(|error| ApiError::invalid("arguments", shortened(&error.to_string())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn required_arguments_are_properties() {
        for (tool, name, _) in TOOLS {
            let schema = tool.schema(&["python"], &Limits::default());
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
