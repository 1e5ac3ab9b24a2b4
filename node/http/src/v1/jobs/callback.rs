//! `POST /v1/jobs/{id}/callback`: repeated delivery of a callback.

use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use http::StatusCode;
use quorun_api::job::Job;
use quorun_engine::jobs::{Details, Error, Jobs};
use quorun_model::JobState;
use quorun_model::callback::MAX_ON_DEMAND;

use crate::error::{ApiError, ErrorType};
use crate::render;
use crate::render::json::Json;
use crate::request::path_parameters::{job_id, path};

/// Send a callback again
#[utoipa::path(
    post, path = "/v1/jobs/{id}/callback", operation_id = "send_callback", tag = "jobs",
    description = "Redelivers the job's webhook immediately, whether it was delivered, has failed or is pending. Automatic retries stop after 8 attempts, and redeliveries after 64.",
    params(("id" = String, Path, format = Uuid, description = "The job")),
    responses((status = 202, description = "The webhook is scheduled for delivery", body = Job, example = json!(render::job::example()))),
    extensions(("x-problems" = json!(["unknown-job", "not-deliverable", "no-quorum", "unconfirmed", "node-failing"]))),
)]
pub async fn send_again(
    State(jobs): State<Jobs>,
    id: Result<Path<String>, PathRejection>,
) -> Result<(StatusCode, Json<Job>), ApiError> {
    let id = job_id(&path(id)?)?;
    match jobs.resend_callback(id).await {
        Ok(details) => Ok((StatusCode::ACCEPTED, Json(render::job::details(&details)))),
        Err(Error::NotDeliverable(_)) => Err(not_deliverable(&jobs.get(id, false).await?)),
        Err(error) => Err(error.into()),
    }
}

/// Returns the error for a job whose callback cannot be sent again.
fn not_deliverable(details: &Details) -> ApiError {
    let id = details.job.id;
    let why = match &details.callback {
        None => "has no callback".to_owned(),
        Some(_) if details.job.state != JobState::Finished => {
            "has not finished; its callback is sent when it has".to_owned()
        }
        Some(delivery) => format!(
            "has a callback that was tried {} times, and may be {MAX_ON_DEMAND} times",
            delivery.attempts.len()
        ),
    };
    ApiError::new(ErrorType::NotDeliverable, format!("job {id} {why}")).with("job", id.to_string())
}
