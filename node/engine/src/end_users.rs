//! End users of an owner: their usage, and the removal of their data.

use std::collections::BTreeMap;

use quorun_ledger::owner::Removed;
use quorun_ledger::usage::Usage;
use quorun_ledger::view::{UsageFilter, UsageGroup};
use quorun_ledger::{Command, Reply};

use crate::cluster::Error;
use crate::jobs::{self, Jobs};
use crate::ledger;

/// Maximum number of jobs removed by one command, so that no batch takes long to apply.
const REMOVED_AT_ONCE: u32 = 200;

/// Removes the jobs, sessions and grades of an end user. Unfinished jobs are cancelled. Grades for the
/// problems of other owners stay, without the end user.
///
/// # Errors
/// Returns an error if the cluster did not confirm. A part may be removed then.
pub async fn remove(jobs: &Jobs, owner: String, name: String) -> Result<Removed, Error> {
    let command = Command::RemoveEndUser {
        owner,
        name,
        limit: REMOVED_AT_ONCE,
    };
    let mut total = Removed::default();
    loop {
        let removed = match ledger::propose(jobs.consensus(), command.clone()).await {
            Ok(Reply::EndUserRemoved(removed)) => removed,
            Ok(other) => return Err(Error::Unexpected(Box::new(other))),
            Err(error) if total == Removed::default() => return Err(error.into()),
            // The other errors say that nothing was changed.
            Err(_) => return Err(Error::Unconfirmed),
        };
        total.jobs += removed.jobs;
        total.sessions += removed.sessions;
        total.grades += removed.grades;
        if !removed.more {
            return Ok(total);
        }
    }
}

/// Returns the sums of the first `limit` groups that follow `behind`. The read is linearizable.
///
/// # Errors
/// Returns an error if the cluster cannot be reached.
pub async fn usage(
    jobs: &Jobs,
    filter: UsageFilter,
    behind: Option<UsageGroup>,
    limit: usize,
) -> Result<BTreeMap<UsageGroup, Usage>, jobs::Error> {
    jobs.linearize().await?;
    let page = ledger::read(jobs.consensus(), move |view| {
        view.usage(&filter, behind.as_ref(), limit)
    });
    Ok(page.await?)
}
