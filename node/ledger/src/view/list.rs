//! Lists of jobs.

use std::collections::BTreeSet;

use quorun_model::NodeId;
use quorun_model::job::{Job, JobId, JobState, Verdict};
use quorun_model::priority::Priority;
use quorun_model::time::HOUR_MS;
use serde::{Deserialize, Serialize};

use super::{View, decode, malformed};
use crate::keys;
use crate::rejudging::Selection;
use crate::store::{Store, StoreError};

/// Filter for a list of jobs. Fields without a value match all jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobFilter {
    /// Only jobs of this owner, and submissions to the problems that it shares. An index finds them, so the
    /// cost does not depend on other jobs.
    #[serde(default)]
    pub owner: Option<String>,
    /// Only jobs in one of these states.
    #[serde(default)]
    pub states: BTreeSet<JobState>,
    /// Only jobs of one of these languages.
    #[serde(default)]
    pub languages: BTreeSet<String>,
    /// Only jobs that have all of these labels.
    #[serde(default)]
    pub labels: BTreeSet<String>,
    /// Only jobs with one of these verdicts.
    #[serde(default)]
    pub verdicts: BTreeSet<Verdict>,
    /// Only jobs whose current or last attempt is, or was, on one of these nodes.
    #[serde(default)]
    pub nodes: BTreeSet<NodeId>,
    /// Only jobs in one of these levels.
    #[serde(default)]
    pub priorities: BTreeSet<Priority>,
    /// Only jobs submitted at this time or later, in Unix milliseconds.
    #[serde(default)]
    pub from_ms: Option<u64>,
    /// Only jobs submitted before this time, in Unix milliseconds.
    #[serde(default)]
    pub until_ms: Option<u64>,
    /// Lists the oldest jobs first instead of the newest.
    #[serde(default)]
    pub oldest_first: bool,
    /// Only jobs that one of these owners has submitted.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub submitters: BTreeSet<String>,
    /// Only submissions to one of these problems.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub problems: BTreeSet<String>,
    /// Only jobs of this end user. With `owner` and without `submitters`, it is one of that owner.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end_user: Option<String>,
}

impl JobFilter {
    pub(super) fn matches(&self, job: &Job) -> bool {
        fn one_of<T: Ord>(wanted: &BTreeSet<T>, value: Option<&T>) -> bool {
            wanted.is_empty() || value.is_some_and(|value| wanted.contains(value))
        }
        let verdict = job.outcome.as_ref().map(|outcome| outcome.verdict);
        one_of(&self.states, Some(&job.state))
            && one_of(&self.submitters, job.owner.as_ref())
            && (self.end_user.is_none() || self.end_user == job.end_user)
            && job.is_for(&self.problems)
            && one_of(&self.languages, Some(&job.language))
            && self.labels.iter().all(|label| job.labels.contains(label))
            && one_of(&self.verdicts, verdict.as_ref())
            && one_of(&self.nodes, job.node.as_ref())
            && one_of(&self.priorities, Some(&job.priority))
            && self.from_ms.is_none_or(|from| job.submitted_ms >= from)
            && self.until_ms.is_none_or(|until| job.submitted_ms < until)
    }

    /// Returns the only owner whose end user the filter names, if all of its jobs can match.
    #[must_use]
    pub fn owner_of_end_user(&self) -> Option<&str> {
        self.end_user.as_ref()?;
        let owner = self.owner.as_ref().or(self.submitters.first())?;
        self.submitters
            .iter()
            .all(|other| other == owner)
            .then_some(owner)
    }

    /// Returns the smallest index that has all matching jobs. Each key is its start and a job's ID.
    fn index(&self) -> Option<keys::Range> {
        match (self.owner_of_end_user(), &self.end_user) {
            (Some(owner), Some(name)) => Some(keys::end_users::jobs(owner, name)),
            _ => self.owner.as_deref().map(keys::owned_by),
        }
    }

    /// Returns the part of `all` that can contain matching jobs. Keys have the time in a job's ID, but
    /// the filter compares its date. They differ by less than `margin_ms`.
    pub(super) fn range(&self, all: &keys::Range, margin_ms: u64) -> keys::Range {
        let (mut from, mut to) = all.clone();
        let key_at = |time_ms| [&all.0[..], &keys::time_of_id(time_ms)].concat();
        if let Some(wanted) = self.from_ms {
            from = key_at(wanted.saturating_sub(margin_ms));
        }
        if let Some(wanted) = self.until_ms {
            to = key_at(wanted.saturating_add(margin_ms));
        }
        (from, to)
    }
}

/// Page of a list of jobs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobPage {
    /// The jobs, in the order of the filter.
    pub jobs: Vec<Job>,
    /// The job after which the next page continues. With `None`, no further jobs follow.
    pub next: Option<JobId>,
}

impl<S: Store> View<S> {
    /// Returns the jobs that match a filter, in its order, starting after `behind`. Examines at
    /// most `scan` records, so that a filter with few matches cannot occupy a reader for long. If
    /// the page ends early for this reason, [`JobPage::next`] tells where to continue.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn jobs(
        &self,
        filter: &JobFilter,
        behind: Option<JobId>,
        limit: usize,
        scan: usize,
    ) -> Result<JobPage, StoreError> {
        let index = filter.index();
        let all = index.clone().unwrap_or_else(keys::jobs);
        let margin_ms = (self.counters()?.id_skew_hours + 1).saturating_mul(HOUR_MS);
        let (mut from, mut to) = filter.range(&all, margin_ms);
        if let Some(behind) = behind {
            let mut key = [&all.0[..], behind.as_bytes()].concat();
            if filter.oldest_first {
                key.push(0);
                from = from.max(key);
            } else {
                to = to.min(key);
            }
        }
        let mut page = JobPage {
            jobs: Vec::new(),
            next: None,
        };
        for _ in 0..scan {
            let next = if filter.oldest_first {
                self.store.first(&from, &to)?
            } else {
                self.store.last(&from, &to)?
            };
            let Some((key, value)) = next else {
                page.next = None;
                return Ok(page);
            };
            let (id, job): (JobId, Option<Job>) = match index {
                None => {
                    let job: Job = decode(&key, &value)?;
                    (job.id, Some(job))
                }
                // The job may have been removed since its index entry was read.
                Some(_) => {
                    let id = keys::job_of_owned(&key).ok_or_else(|| malformed(&key))?;
                    (id, self.job(id)?)
                }
            };
            page.next = Some(id);
            if let Some(job) = job.filter(|job| filter.matches(job)) {
                page.jobs.push(job);
                if page.jobs.len() == limit {
                    break;
                }
            }
            if filter.oldest_first {
                from = key.to_vec();
                from.push(0);
            } else {
                to = key.to_vec();
            }
        }
        Ok(page)
    }
}

impl Selection {
    /// Returns a filter for a list that contains all selected jobs, oldest first.
    #[must_use]
    pub fn filter(&self) -> JobFilter {
        JobFilter {
            owner: self.owner.clone(),
            states: [JobState::Finished].into(),
            languages: self.languages.clone(),
            labels: self.labels.clone(),
            from_ms: self.from_ms,
            until_ms: self.until_ms,
            oldest_first: true,
            ..JobFilter::default()
        }
    }
}
