//! `/v1/sessions/{id}/runs/{run}/stdout` and `stderr`: all bytes that are kept of a run's output.

use std::time::Duration;

use axum::extract::State;
use axum::response::Response;
use bytes::Bytes;
use futures::{TryStreamExt as _, stream};
use quorun_engine::admission::{Permit, Resource};
use quorun_engine::jobs::Jobs;
use quorun_engine::jobs::follow::{FollowUntil, JobEvent};
use quorun_engine::streams::cursor::StreamCursor;
use quorun_sandbox::Stream;
use quorun_sessions::{Run, WHOLE_OUTPUT};

use super::runs::named_run;
use super::{Parts, SessionClient, content};
use crate::error::ApiError;

/// Time in which the output must have reached this node.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Size of the pieces of an answer, in bytes.
const PIECE: usize = 64 << 10;

/// Get the stdout of a run
#[utoipa::path(
    get, path = "/v1/sessions/{id}/runs/{run}/stdout", operation_id = "get_session_stdout", tag = "sessions",
    description = "All bytes that are kept so far: up to `output_kb`, or the first 32 MiB and the end of a command in the background. It does not wait for the end of the run.",
    params(
        ("id" = String, Path, format = Uuid, description = "The session"),
        ("run" = u32, Path, description = "Number of the run"),
        ("wake" = Option<bool>, Query, description = "With `false`, the request neither restores the session nor counts as a use of it"),
    ),
    responses((status = 200, description = "The output", body = String, content_type = "application/octet-stream")),
    extensions(("x-problems" = json!(["invalid-request", "unknown-session", "machine-failed", "file-unavailable", "no-quorum", "node-failing"]))),
)]
pub async fn stdout(
    client: SessionClient,
    State(jobs): State<Jobs>,
    of: Parts,
) -> Result<Response, ApiError> {
    send(&client, &jobs, of, Stream::Stdout).await
}

/// Get the stderr of a run
#[utoipa::path(
    get, path = "/v1/sessions/{id}/runs/{run}/stderr", operation_id = "get_session_stderr", tag = "sessions",
    description = "Returns the run's stderr so far, with the same limits as its stdout.",
    params(
        ("id" = String, Path, format = Uuid, description = "The session"),
        ("run" = u32, Path, description = "Number of the run"),
        ("wake" = Option<bool>, Query, description = "With `false`, the request neither restores the session nor counts as a use of it"),
    ),
    responses((status = 200, description = "The output", body = String, content_type = "application/octet-stream")),
    extensions(("x-problems" = json!(["invalid-request", "unknown-session", "machine-failed", "file-unavailable", "no-quorum", "node-failing"]))),
)]
pub async fn stderr(
    client: SessionClient,
    State(jobs): State<Jobs>,
    of: Parts,
) -> Result<Response, ApiError> {
    send(&client, &jobs, of, Stream::Stderr).await
}

async fn send(
    client: &SessionClient,
    jobs: &Jobs,
    of: Parts,
    wanted: Stream,
) -> Result<Response, ApiError> {
    let _waits = client.requester.waiting_slot()?;
    let run = named_run(client, of).await?;
    let read = tokio::time::timeout(TIMEOUT, read(client, jobs, run, wanted)).await;
    let (bytes, memory) = read.map_err(|_| {
        quorun_sessions::Error::Container("the output has not arrived in time".to_owned())
    })??;
    let size = bytes.len();
    let pieces = (0..size)
        .step_by(PIECE)
        .map(move |at| Ok::<_, !>(bytes.slice(at..size.min(at + PIECE))));
    Ok(content::response(
        Some(size as u64),
        stream::iter(pieces),
        memory,
    ))
}

/// Returns the output of a run's present attempt, with the permits for its memory.
async fn read(
    client: &SessionClient,
    jobs: &Jobs,
    run: Run,
    wanted: Stream,
) -> Result<(Bytes, Vec<Permit>), ApiError> {
    let reserve = |size: u64| client.requester.acquire(Resource::BodyBytes, size);
    let mut events = Box::pin(jobs.follow(run.job, StreamCursor::from_id(None), FollowUntil::Now));
    let (mut bytes, mut memory) = (Vec::new(), Vec::new());
    while let Some((event, _)) = events.try_next().await? {
        match event {
            JobEvent::Output { stream, data, .. } if stream == wanted => {
                memory.push(reserve(data.len() as u64)?);
                bytes.extend_from_slice(&data);
            }
            JobEvent::Replaced(_) => bytes.clear(),
            JobEvent::Finished(details) => {
                let whole = details
                    .output
                    .files
                    .iter()
                    .find(|file| file.name == WHOLE_OUTPUT[wanted.index()]);
                memory.push(reserve(whole.map_or(0, |file| file.size))?);
                return Ok((client.sessions.output(&details, wanted).await?, memory));
            }
            _ => {}
        }
    }
    Ok((bytes.into(), memory))
}
