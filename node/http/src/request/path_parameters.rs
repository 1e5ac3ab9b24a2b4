//! Parameters in the path of a request.

use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use quorun_model::JobId;

use crate::error::{ApiError, ErrorType, quoted};

/// Extracts the parameter of a path.
pub fn path(parsed: Result<Path<String>, PathRejection>) -> Result<String, ApiError> {
    parsed.map(|Path(part)| part).map_err(|error| {
        ApiError::new(
            ErrorType::MalformedPath,
            format!("a part of the path cannot be read: {}", error.body_text()),
        )
        .with("field", "path")
    })
}

/// Parses the job id of a path.
pub fn job_id(text: &str) -> Result<JobId, ApiError> {
    text.parse().map_err(|_| {
        ApiError::new(
            ErrorType::UnknownJob,
            format!(
                "{} is not a job id; ids look like 01900000-0000-7000-8000-000000000000",
                quoted(text)
            ),
        )
        .with("job", text)
    })
}
