//! End users of an owner.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Numbers of items that were deleted with an end user.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct RemovedEndUser {
    /// Number of grades of jobs that had expired.
    pub grades: u64,
    /// Number of jobs, including the runs of sessions.
    pub jobs: u64,
    /// Number of sessions.
    pub sessions: u64,
}
