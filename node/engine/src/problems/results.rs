//! The best submission of each owner to each problem.

use std::collections::BTreeMap;

use quorun_ledger::rejudging::Judgement;
use quorun_ledger::{JobFilter, JobId, Verdict};

use crate::caller::Principal;
use crate::jobs::{Error, Jobs};

/// Number of jobs that are read at once, and the maximum number of such reads.
const PAGE: usize = 1000;
const PAGES: usize = 200;

/// The submissions of an owner to a problem.
#[derive(Clone, Copy, Debug)]
pub struct Best {
    /// The last one with the highest score.
    pub job: JobId,
    /// Its result, after all applied rejudgings.
    pub result: Option<Judgement>,
    /// Their number.
    pub submissions: u32,
}

/// Returns the best submissions, by owner and problem, to the caller's problems and of the caller itself.
/// Returns nothing if there are too many jobs to read.
///
/// # Errors
/// Returns an error if the cluster cannot be reached.
pub async fn best(
    jobs: &Jobs,
    caller: &Principal,
    mut filter: JobFilter,
) -> Result<Option<BTreeMap<String, BTreeMap<String, Best>>>, Error> {
    (filter.owner, filter.oldest_first) = (caller.owner().map(|owner| owner.name), true);
    let rank = |result: Option<Judgement>| {
        result.map(|result| {
            (
                result.judged.map(|judged| judged.score),
                result.verdict == Verdict::Accepted,
            )
        })
    };
    let (mut table, mut behind, own) = (
        BTreeMap::<_, BTreeMap<_, _>>::new(),
        None,
        format!("{}/", caller.owner_name()),
    );
    for _ in 0..PAGES {
        let page = jobs
            .list(filter.clone(), behind, PAGE, behind.is_some())
            .await?;
        for job in page.jobs.into_iter().filter(|job| job.rejudge.is_none()) {
            let result = Judgement::that_counts(&job);
            let Some(problem) = job.problem else { continue };
            let cell = table
                .entry(job.owner.unwrap_or_default())
                .or_default()
                .entry(problem.trim_start_matches(&own).to_owned());
            let best = cell.or_insert(Best {
                job: job.id,
                result,
                submissions: 0,
            });
            best.submissions += 1;
            if rank(result) >= rank(best.result) {
                (best.job, best.result) = (job.id, result);
            }
        }
        behind = page.next;
        if behind.is_none() {
            return Ok(Some(table));
        }
    }
    Ok(None)
}
