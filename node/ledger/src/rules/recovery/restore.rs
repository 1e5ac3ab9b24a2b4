//! Preparation of a restored ledger for use in a new cluster.

use std::cmp::Reverse;

use quorun_model::job::{Job, JobState};

use crate::rules::files;
use crate::rules::jobs::{attempts, transitions};
use crate::rules::owners::usage;
use crate::rules::retention::{expire, purge};
use crate::rules::sessions::{checkpoints, containers};
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;
use crate::{keys, view};

impl<S: Store> Transaction<S> {
    /// Removes all nodes, including the markers of removed ones, and returns the jobs that they
    /// were running to the front of their levels, oldest first. The interrupted attempts do not
    /// count, because the jobs did not cause the interruption and nobody can report a result. A run
    /// of a session ends instead if it would after the loss of its node.
    ///
    /// This is not a command: the nodes of the new cluster have their own history, in which these
    /// IDs are free.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn restore(&mut self) -> Result<(), StoreError> {
        let nodes: Vec<_> = self.nodes.keys().copied().collect();
        let mut attempts = Vec::new();
        for node in &nodes {
            let held = self.view().attempts(*node)?.into_iter();
            attempts.extend(held.map(|(job, attempt)| (job, attempt, *node)));
        }
        attempts.sort_by_key(|(job, ..)| Reverse(*job));
        for (id, attempt, node) in attempts {
            transitions::free_slot(self, node, id)?;
            let Some(job) = self.view().job(id)? else {
                continue; // cancelled and expired since
            };
            if job.state == JobState::Running && job.node == Some(node) && job.attempt == attempt {
                self.take_back(job)?;
            }
        }
        for node in nodes {
            usage::stop_meters(self, node)?;
            self.forget_node(node)?;
        }
        containers::park_all(self)?;
        for (node, _) in self.view().admissions()? {
            self.remove(keys::admission(node))?;
        }
        for node in self.view().removed()? {
            self.remove(keys::removed(node))?;
        }
        // The new cluster draws its own, so that two restores of one backup differ.
        self.remove(keys::IDENTITY.to_vec())?;
        self.events.clear();
        Ok(())
    }

    /// Takes a running job from a node of the old cluster.
    pub(in crate::rules) fn take_back(&mut self, mut job: Job) -> Result<(), StoreError> {
        let why = "its cluster was restored";
        if checkpoints::would_act_twice(self, &job)? {
            return transitions::interrupt(self, job, transitions::PARTLY_SAVED, why);
        }
        if job.in_container().is_none() {
            job.attempt = job.attempt.saturating_sub(1);
        } else if job.max_attempts > 1 {
            // The number of the next attempt tells its node that there was one before.
            job.deferrals += 1;
        }
        let is_only_once = job.in_container().is_some() && job.max_attempts == 1;
        attempts::requeue_or_give_up(self, job, is_only_once, why)
    }

    /// Extends the retention of finished jobs and of files that would expire before `until_ms` to
    /// that time. Examines at most `limit` of each, and returns whether there may be more.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn keep_until(&mut self, until_ms: u64, limit: usize) -> Result<bool, StoreError> {
        let more_jobs = self.keep_jobs_until(until_ms, limit)?;
        Ok(files::keep_until(self, until_ms, limit)? || more_jobs)
    }

    fn keep_jobs_until(&mut self, until_ms: u64, limit: usize) -> Result<bool, StoreError> {
        let (from, to) = keys::expiries();
        for _ in 0..limit {
            let Some((key, _)) = self.first(&from, &to)? else {
                return Ok(false);
            };
            let (expires, id) = keys::time_and_job(&key).ok_or_else(|| view::malformed(&key))?;
            if expires >= until_ms {
                return Ok(false);
            }
            let Some(job) = self.view().job(id)? else {
                purge::forget(self, id, expires)?;
                continue;
            };
            expire::postpone(self, job, expires, until_ms)?;
        }
        Ok(true)
    }
}
