//! Queries on the loads and the turns of end users.

use quorun_model::job::{Job, JobId};

use super::{View, decode, malformed};
use crate::fair_queue::FairQueue;
use crate::keys;
use crate::owner::EndUserLoad;
use crate::store::{Store, StoreError};

/// The turn of a job. Turns sort in the order in which they are served.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Turn {
    pub(crate) key: u64,
    pub(crate) job: JobId,
    pub(crate) needs: String,
}

impl<S: Store> View<S> {
    /// Returns the unfinished jobs of an end user.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn end_user_load(&self, owner: &str, name: &str) -> Result<EndUserLoad, StoreError> {
        Ok(self
            .read(&keys::end_users::load(owner, name))?
            .unwrap_or_default())
    }

    /// Returns the rounds between the end users of a job's owner in its level, unless they are empty.
    pub(crate) fn end_user_rounds(&self, job: &Job) -> Result<Option<FairQueue>, StoreError> {
        self.read(&keys::end_users::rounds(job.owner_name(), job.priority))
    }

    /// Returns the first turn of each requirement in these rounds, sorted.
    pub(crate) fn first_turns(&self, job: &Job) -> Result<Vec<Turn>, StoreError> {
        let owner = job.owner_name();
        let (start, end) = keys::end_users::turns(owner, job.priority);
        let mut turns = Vec::new();
        let mut from = start.clone();
        while let Some((entry, id)) = self.store.first(&from, &end)? {
            let (needs, key) =
                keys::end_users::parts_of_turn(owner, &entry).ok_or_else(|| malformed(&entry))?;
            from = [&start, needs.as_bytes(), &[1]].concat();
            turns.push(Turn {
                key,
                job: decode(&entry, &id)?,
                needs: needs.to_owned(),
            });
        }
        turns.sort();
        Ok(turns)
    }

    /// Returns the maximum number of its owner's jobs that are served before a job with this turn.
    /// `all` is the number of the owner's jobs in the level.
    pub(super) fn ahead_of_turn(
        &self,
        job: &Job,
        turn: u64,
        rounds: &FairQueue,
        all: u64,
    ) -> Result<u64, StoreError> {
        let member = match &job.end_user {
            Some(name) => self.end_user_load(job.owner_name(), name)?.turns[job.priority as usize],
            None => rounds.nobody,
        };
        let first = self
            .first_turns(job)?
            .first()
            .map_or(turn, |first| first.key);
        // Jobs without an end user enter one round each.
        let entering = all
            .saturating_sub(rounds.jobs())
            .min(rounds.rounds_until(turn));
        Ok(rounds.ahead(turn, first, member, member.jobs.saturating_sub(1)) + entering)
    }
}
