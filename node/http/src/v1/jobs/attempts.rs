//! `GET /v1/jobs/{id}/attempts`: the attempts at a job, and the nodes that ran them.

use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use quorun_api::job::{Attempt, Attempts};
use quorun_engine::jobs::Jobs;
use quorun_engine::monitoring::history::{History, LostAttempt};
use quorun_model::{Job, JobState};

use crate::error::ApiError;
use crate::render::json::Json;
use crate::render::values::time;
use crate::request::path_parameters::{job_id, path};

/// List the attempts at a job
#[utoipa::path(
    get, path = "/v1/jobs/{id}/attempts", operation_id = "list_attempts", tag = "jobs",
    description = "A job has several attempts if nodes were lost. The last one is always known, and the earlier ones as far as the node that answers has observed them since its start.",
    params(("id" = String, Path, format = Uuid, description = "The job")),
    responses((status = 200, description = "The attempts", body = Attempts, example = json!({ "attempts": [
        { "attempt": 1, "node": 2, "lost": true, "started_at": null, "ended_at": "2026-01-01T00:00:02.400Z" },
        { "attempt": 2, "node": 3, "lost": false, "started_at": "2026-01-01T00:00:02.401Z", "ended_at": "2026-01-01T00:00:03.160Z" },
    ] }))),
    extensions(("x-problems" = json!(["unknown-job", "no-quorum", "node-failing"]))),
)]
pub async fn list(
    State(jobs): State<Jobs>,
    State(history): State<History>,
    id: Result<Path<String>, PathRejection>,
) -> Result<Json<Attempts>, ApiError> {
    let id = job_id(&path(id)?)?;
    let job = jobs.get(id, false).await?.job;
    Ok(Json(Attempts {
        attempts: attempts(&job, &history.lost_attempts(id)),
    }))
}

fn attempts(job: &Job, lost: &[LostAttempt]) -> Vec<Attempt> {
    let all = (1..=job.attempt).map(|attempt| {
        // A queued job has lost its last attempt.
        if attempt == job.attempt && job.state != JobState::Queued {
            return Attempt {
                attempt,
                node: job.node,
                lost: false,
                started_at: job.started_ms.map(time),
                ended_at: job.finished_ms.map(time),
            };
        }
        let known = lost.iter().find(|lost| lost.attempt == attempt);
        Attempt {
            attempt,
            node: known.map(|lost| lost.node),
            lost: true,
            started_at: None,
            ended_at: known.map(|lost| time(lost.ended_ms)),
        }
    });
    all.collect()
}
