//! `/v1/sessions/{id}/processes`: what runs in a session.

use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use http::StatusCode;
use quorun_api::session::{SessionProcess, SessionProcesses};

use super::{Parts, SessionClient, parts};
use crate::error::{ApiError, ErrorType};
use crate::render::json::Json;
use crate::request::path_parameters::path;
use crate::request::query::{Parameters, RawQuery};

/// Names of Linux's signals, from 1 on.
const SIGNALS: [&str; 31] = [
    "HUP", "INT", "QUIT", "ILL", "TRAP", "ABRT", "BUS", "FPE", "KILL", "USR1", "SEGV", "USR2",
    "PIPE", "ALRM", "TERM", "STKFLT", "CHLD", "CONT", "STOP", "TSTP", "TTIN", "TTOU", "URG",
    "XCPU", "XFSZ", "VTALRM", "PROF", "WINCH", "IO", "PWR", "SYS",
];

/// List the processes of a session
#[utoipa::path(
    get, path = "/v1/sessions/{id}/processes", operation_id = "list_session_processes", tag = "sessions",
    description = "A parked session has none. The call does not restore a session.",
    params(
        ("id" = String, Path, format = Uuid, description = "The session"),
        ("wake" = Option<bool>, Query, description = "With `false`, the request neither restores the session nor counts as a use of it"),
    ),
    responses((status = 200, description = "The processes", body = SessionProcesses, example = json!({
        "cpu_ms": 120, "disk_kb": 16, "memory_kb": 14_200, "processes": [
            { "command": "python3 -m http.server", "cpu_ms": 80, "memory_kb": 19_400, "pid": 12, "run": 1, "uid": 1000 }] }))),
    extensions(("x-problems" = json!(["unknown-session", "machine-failed", "older-nodes", "no-quorum", "node-failing"]))),
)]
pub async fn list(
    client: SessionClient,
    id: Result<Path<String>, PathRejection>,
) -> Result<Json<SessionProcesses>, ApiError> {
    let _waits = client.requester.waiting_slot()?;
    let session = client.session(&path(id)?).await?;
    let (status, commands) = tokio::try_join!(
        client.sessions.status(&session),
        client.sessions.commands(&session)
    )?;
    let status = status.unwrap_or_default();
    let processes = status.processes.into_iter().map(|process| SessionProcess {
        run: commands
            .iter()
            .find(|command| command.pid == process.leader)
            .map(|command| command.run.id.number),
        command: process.command,
        cpu_ms: process.cpu_us / 1000,
        memory_kb: process.memory_kb,
        pid: process.pid,
        uid: process.uid,
    });
    Ok(Json(SessionProcesses {
        cpu_ms: status.cpu_us / 1000,
        disk_kb: status.disk_bytes.div_ceil(1024),
        memory_kb: status.memory_bytes.div_ceil(1024),
        processes: processes.collect(),
    }))
}

/// Send a signal to a process
#[utoipa::path(
    delete, path = "/v1/sessions/{id}/processes/{pid}", operation_id = "signal_session_process", tag = "sessions",
    description = "With the `pid` of a run, the processes that its command has started get the signal too.",
    params(
        ("id" = String, Path, format = Uuid, description = "The session"),
        ("pid" = i32, Path, minimum = 1, description = "The process"),
        ("signal" = Option<String>, Query, description = "Name or number, such as `TERM` or `15`; `KILL` by default"),
    ),
    responses((status = 204, description = "Sent")),
    extensions(("x-problems" = json!(["unknown-session", "unknown-process", "machine-failed", "older-nodes", "no-quorum", "node-failing"]))),
)]
pub async fn signal(
    client: SessionClient,
    of: Parts,
    query: RawQuery,
) -> Result<StatusCode, ApiError> {
    let (id, pid) = parts(of)?;
    let number = pid.parse::<i32>().ok().filter(|pid| *pid > 0);
    let pid = number.ok_or_else(|| ApiError::no_such("pid", &pid, "the number of a process"))?;
    let signal = signal_number(Parameters::new(query)?.one("signal")?.unwrap_or("KILL"))?;
    let _waits = client.requester.waiting_slot()?;
    let session = client.session(&id).await?;
    if !client.sessions.signal(&session, pid, signal, true).await? {
        let detail = format!("the session has no process {pid}; it may have ended");
        return Err(ApiError::new(ErrorType::UnknownProcess, detail).with("pid", pid));
    }
    Ok(StatusCode::NO_CONTENT)
}

fn signal_number(text: &str) -> Result<i32, ApiError> {
    let upper = text.to_ascii_uppercase();
    let name = upper.strip_prefix("SIG").unwrap_or(&upper);
    (1..)
        .zip(SIGNALS)
        .find_map(|(number, known)| (known == name || text.parse() == Ok(number)).then_some(number))
        .ok_or_else(|| {
            ApiError::no_such(
                "signal",
                text,
                "a name such as TERM, or a number from 1 to 31",
            )
        })
}
