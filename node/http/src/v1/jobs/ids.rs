//! Lists of job ids in requests.

use std::collections::HashSet;

use quorun_model::JobId;

use crate::error::ApiError;

/// Maximum number of jobs in one request.
pub const MAX_IDS: usize = 1000;
/// Maximum size of a request body, in bytes. It has room for `MAX_IDS` ids.
pub const MAX_BODY: usize = 64 * 1024;

/// Parses a list of job ids and removes duplicates.
pub fn parse(texts: &[String]) -> Result<Vec<JobId>, ApiError> {
    if texts.is_empty() {
        let problem = ApiError::invalid("ids", "ids is empty; name at least one job");
        return Err(problem.with("value", 0).with("limit", 1));
    }
    let mut seen = HashSet::with_capacity(texts.len());
    let mut ids = Vec::with_capacity(texts.len());
    for (n, text) in texts.iter().enumerate() {
        let id: JobId = text.parse().map_err(|_| {
            let field = format!("ids[{n}]");
            let detail = format!(
                "{field} is not a job id; ids look like 01900000-0000-7000-8000-000000000000"
            );
            ApiError::invalid(&field, detail).with("value", text.as_str())
        })?;
        if seen.insert(id) {
            ids.push(id);
        }
    }
    Ok(ids)
}
