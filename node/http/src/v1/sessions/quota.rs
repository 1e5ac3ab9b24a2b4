//! The owner's quota, towards which the last run of each session counts.

use quorun_engine::jobs::Error;
use quorun_engine::ledger;
use quorun_ledger::{JobId, RULES_KEEPING};

use crate::app::App;
use crate::error::{ApiError, ErrorType};

/// Checks that an owner may begin a run, which takes the place of the run `after`. Returns the quota
/// for the ledger, in bytes, unless older nodes would lose it.
pub async fn check(app: &App, owner: &str, after: Option<JobId>) -> Result<Option<u64>, ApiError> {
    let limit = app.files.limits().owner_bytes;
    let read = async || {
        let owner = owner.to_owned();
        let read = ledger::read_few(&app.consensus, move |view| {
            let mut bytes = view.bytes_of(&owner)?;
            if let Some(after) = after.filter(|_| bytes > limit) {
                bytes = bytes.saturating_sub(view.job(after)?.map_or(0, |run| run.quota_bytes()));
            }
            Ok((view.counters()?.rules, bytes))
        });
        read.await.map_err(Error::from)
    };
    let (mut rules, mut bytes) = read().await?;
    if bytes > limit {
        // The client may have just removed something through another node.
        app.jobs.linearize().await?;
        (rules, bytes) = read().await?;
    }
    if bytes > limit {
        let detail = format!(
            "the files and sessions of this owner hold {bytes} bytes, which is more than {limit} (--files-per-owner-mb); remove some of them"
        );
        let problem = ApiError::new(ErrorType::FileQuota, detail);
        return Err(problem.with("value", bytes).with("limit", limit));
    }
    Ok((rules >= RULES_KEEPING).then_some(limit))
}
