//! Usage by owner, end user and day.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Usage of one group. A field that is not in `group_by` is null.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize, ToSchema)]
pub struct Usage {
    /// CPU time of the jobs, including compilation and all test cases, in milliseconds.
    pub cpu_ms: u64,
    /// Day in UTC.
    #[schema(required = true, format = Date)]
    pub day: Option<String>,
    /// End user; null for work without one.
    #[schema(required = true)]
    pub end_user: Option<String>,
    /// Number of finished jobs, including the runs of sessions.
    pub jobs: u64,
    /// Owner; null for work that was submitted without a token.
    #[schema(required = true)]
    pub owner: Option<String>,
    /// Time for which sessions were live, in seconds.
    pub session_s: u64,
}

/// A page of usage, sorted by owner, end user and day.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct UsageList {
    /// Cursor of the next page; null on the last one.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
    pub usage: Vec<Usage>,
}

impl Usage {
    /// Names of the columns of a table.
    pub const HEAD: [&str; 6] = ["owner", "end_user", "day", "jobs", "cpu_ms", "session_s"];

    /// Returns its row in that table.
    #[must_use]
    pub fn cells(&self) -> Vec<String> {
        vec![
            self.owner.clone().unwrap_or_default(),
            self.end_user.clone().unwrap_or_default(),
            self.day.clone().unwrap_or_default(),
            self.jobs.to_string(),
            self.cpu_ms.to_string(),
            self.session_s.to_string(),
        ]
    }
}
