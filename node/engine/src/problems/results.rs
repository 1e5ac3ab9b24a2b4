//! The best submission of each owner and end user to each problem.

use quorun_ledger::JobFilter;
pub use quorun_ledger::grades::has_score;
use quorun_ledger::view::{ResultPage, Submitter};

use super::grades::{self, Error};
use crate::jobs::Jobs;
use crate::ledger;

/// Number of records after which a page begins no further row.
const SCANNED: usize = 20_000;

/// Returns up to `limit` rows of the results of the filter's owner, starting after `behind`. The read
/// is linearizable.
///
/// # Errors
/// Returns an error if the cluster cannot be reached, or its upgrade has not ended.
pub async fn page(
    jobs: &Jobs,
    filter: JobFilter,
    behind: Option<Submitter>,
    limit: usize,
) -> Result<ResultPage, Error> {
    grades::catch_up(jobs).await?;
    let page = ledger::read(jobs.consensus(), move |view| {
        view.results(&filter, behind.as_ref(), limit, SCANNED)
    });
    Ok(page.await?)
}
