//! Queries on rejudgings.

use quorun_model::job::JobId;

use super::{View, decode, malformed};
use crate::keys;
use crate::rejudging::{RejudgedJob, Rejudging, RejudgingId};
use crate::store::{Store, StoreError};

/// Page of the jobs of a rejudging.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RejudgedPage {
    /// The old jobs with what is known of the new ones, in the order of the IDs.
    pub jobs: Vec<(JobId, RejudgedJob)>,
    /// The old job after which the next page continues. With `None`, no further jobs follow.
    pub next: Option<JobId>,
}

impl<S: Store> View<S> {
    /// Returns a rejudging.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn rejudging(&self, id: RejudgingId) -> Result<Option<Rejudging>, StoreError> {
        self.read(&keys::rejudging(id))
    }

    /// Returns the number of rejudgings.
    pub(crate) fn count_rejudgings(&self) -> Result<usize, StoreError> {
        let mut pairs = self.pairs(keys::rejudgings());
        pairs.try_fold(0, |count, pair| pair.map(|_| count + 1))
    }

    /// Returns whether a job is part of a rejudging.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn is_rejudged(&self, job: JobId) -> Result<bool, StoreError> {
        for pair in self.pairs(keys::rejudgings()) {
            let (key, _) = pair?;
            let id = keys::id_of_rejudging(&key).ok_or_else(|| malformed(&key))?;
            if self
                .read::<RejudgedJob>(&keys::rejudged(id, job))?
                .is_some()
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns all rejudgings, oldest first.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn rejudgings(&self) -> Result<Vec<(RejudgingId, Rejudging)>, StoreError> {
        self.pairs(keys::rejudgings())
            .map(|pair| {
                let (key, value) = pair?;
                let id = keys::id_of_rejudging(&key).ok_or_else(|| malformed(&key))?;
                Ok((id, decode(&key, &value)?))
            })
            .collect()
    }

    /// Returns the jobs of a rejudging, or only those whose result differs, starting after `behind`.
    /// Examines at most `scan` records.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn rejudged_jobs(
        &self,
        id: RejudgingId,
        only_changed: bool,
        behind: Option<JobId>,
        limit: usize,
        scan: usize,
    ) -> Result<RejudgedPage, StoreError> {
        let (mut from, to) = keys::rejudged_by(id);
        if let Some(behind) = behind {
            from = keys::rejudged(id, behind);
            from.push(0);
        }
        let mut page = RejudgedPage::default();
        for pair in self.pairs((from, to)).take(scan) {
            let (key, value) = pair?;
            let old = keys::job_of_rejudged(&key).ok_or_else(|| malformed(&key))?;
            page.next = Some(old);
            let job: RejudgedJob = decode(&key, &value)?;
            if !only_changed || job.is_changed() {
                page.jobs.push((old, job));
                if page.jobs.len() == limit {
                    return Ok(page);
                }
            }
        }
        // With fewer records than it may examine, this was the last page.
        let (_, to) = keys::rejudged_by(id);
        let more = match page.next {
            Some(last) => {
                let mut from = keys::rejudged(id, last);
                from.push(0);
                self.store.first(&from, &to)?.is_some()
            }
            None => false,
        };
        page.next = page.next.filter(|_| more);
        Ok(page)
    }
}
