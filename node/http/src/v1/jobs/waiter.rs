//! Waiting for jobs on behalf of a client, until they end or this node does.

use std::time::Instant;

use axum::extract::FromRef;
use quorun_engine::jobs::{Accepted, Details, Error, Jobs};
use quorun_model::JobId;

use crate::app::{App, Shutdown};
use crate::error::{ApiError, ErrorType};

/// State of the handlers that wait for jobs.
#[derive(Clone)]
pub struct Waiter {
    /// The cluster's jobs.
    pub jobs: Jobs,
    /// Shutdown of this node.
    pub shutdown: Shutdown,
}

impl FromRef<App> for Waiter {
    fn from_ref(app: &App) -> Self {
        Self {
            jobs: Jobs::from_ref(app),
            shutdown: Shutdown::from_ref(app),
        }
    }
}

impl Waiter {
    /// Returns the finished job, or `None` if the wait has timed out or this node is shutting down.
    /// The client can then continue to wait at another node.
    pub(super) async fn unless_closing(
        &self,
        finished: impl Future<Output = Result<Option<Details>, Error>>,
    ) -> Result<Option<Details>, Error> {
        tokio::select! {
            details = finished => details,
            () = self.shutdown.begun() => Ok(None),
        }
    }

    /// Returns the error for a job that [`finish_here`](Self::finish_here) has not seen end.
    pub async fn unfinished(&self, job: JobId) -> ApiError {
        match self.jobs.awaited(job).await {
            Some(resource) => ApiError::new(
                ErrorType::NotFinished,
                format!("job {job} waits for {resource}"),
            ),
            None => ApiError::new(
                ErrorType::NodeEnding,
                format!("job {job} goes on at another node"),
            )
            .retry(),
        }
    }

    /// Waits for the end of a job whose client cannot continue to wait at another node. Returns
    /// `None` at the deadline, or when the grace period of this node's shutdown is over.
    pub async fn finish_here(
        &self,
        accepted: &mut Accepted,
        deadline: Instant,
    ) -> Result<Option<Details>, Error> {
        tokio::select! {
            details = self.jobs.finish(accepted, deadline) => details,
            () = self.shutdown.grace_over() => Ok(None),
        }
    }
}
