//! The finished jobs that each owner and each end user holds, so that the largest holder loses its
//! jobs first when the cluster keeps too many.
//!
//! Owners are ranked by their bytes, and so are the end users of each owner. Jobs without an end user
//! count as those of one more. Finding the next job to remove therefore reads three keys, however many
//! holders there are.
//!
//! Jobs from before the rules [`RULES_ATTEMPTS`](quorun_model::RULES_ATTEMPTS) are counted in steps, newest
//! first. Until then, all sums of shares leave them out.

use quorun_model::job::{Job, JobId, JobState};

use super::expire;
use crate::keys::shares::Rivals;
use crate::rules::files::file_shares;
use crate::rules::owners::end_users;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;
use crate::{keys, view};

/// Number of older jobs that one command counts. It is part of the rules, as is the next limit.
const COUNTED_JOBS: u32 = 500;
/// Stored size of older jobs after which a command counts no more, in bytes.
const COUNTED_BYTES: u64 = 16 << 20;

/// An end user, as the holder of its jobs with a pending callback or of its other finished jobs.
pub(crate) struct Holder {
    undelivered: bool,
    owner: String,
    end_user: String,
}

impl Holder {
    fn of(job: &Job, undelivered: bool) -> Self {
        Self {
            undelivered,
            owner: job.owner_name().to_owned(),
            end_user: job.end_user.clone().unwrap_or_default(),
        }
    }

    /// Returns the largest end user of the largest owner.
    pub(crate) fn largest<S: Store>(
        tx: &Transaction<S>,
        undelivered: bool,
    ) -> Result<Option<Self>, StoreError> {
        let first = |owner: Option<&str>| {
            let (from, to) = Rivals { undelivered, owner }.ranking();
            let entry = tx.first(&from, &to)?;
            entry
                .map(|(key, name)| view::decode::<String>(&key, &name))
                .transpose()
        };
        let Some(owner) = first(None)? else {
            return Ok(None);
        };
        Ok(first(Some(&owner))?.map(|end_user| Self {
            undelivered,
            owner,
            end_user,
        }))
    }

    fn rivals(&self) -> Rivals<'_> {
        Rivals {
            undelivered: self.undelivered,
            owner: Some(&self.owner),
        }
    }

    fn key_of(&self, job: &Job) -> Vec<u8> {
        self.rivals().job(&self.end_user, job.since_ms(), job.id)
    }

    /// Returns the job that has finished first.
    pub(crate) fn oldest_job<S: Store>(
        &self,
        tx: &Transaction<S>,
    ) -> Result<Option<Job>, StoreError> {
        let (from, to) = self.rivals().jobs(&self.end_user);
        let Some((key, _)) = tx.first(&from, &to)? else {
            return Ok(None);
        };
        let id = keys::job_of_owned(&key).ok_or_else(|| view::malformed(&key))?;
        tx.view()
            .job(id)?
            .ok_or_else(|| expire::missing(id))
            .map(Some)
    }

    /// Takes the holder's bytes out of all sums, and returns them. The same command must
    /// [put them back](Self::put_back).
    pub(crate) fn set_aside<S: Store>(&self, tx: &mut Transaction<S>) -> Result<u64, StoreError> {
        let key = self.rivals().bytes(&self.end_user);
        let bytes: u64 = tx.view().read(&key)?.unwrap_or_default();
        tx.counters.finished_bytes -= bytes;
        if self.undelivered {
            tx.counters.undelivered_bytes -= bytes;
        }
        self.change(tx, |held| held - bytes)?;
        Ok(bytes)
    }

    /// Reverts [`set_aside`](Self::set_aside).
    pub(crate) fn put_back<S: Store>(
        &self,
        tx: &mut Transaction<S>,
        bytes: u64,
    ) -> Result<(), StoreError> {
        tx.counters.finished_bytes += bytes;
        if self.undelivered {
            tx.counters.undelivered_bytes += bytes;
        }
        self.change(tx, |held| held + bytes)
    }

    /// Changes the bytes and the ranks of the end user and of its owner.
    fn change<S: Store>(
        &self,
        tx: &mut Transaction<S>,
        how: impl Fn(u64) -> u64,
    ) -> Result<(), StoreError> {
        let owners = Rivals {
            owner: None,
            ..self.rivals()
        };
        for (rivals, name) in [(owners, &self.owner), (self.rivals(), &self.end_user)] {
            let key = rivals.bytes(name);
            let old = tx.view().read(&key)?.unwrap_or_default();
            let new = how(old);
            if new == 0 {
                tx.remove(key)?;
            } else {
                tx.put(key, &new)?;
            }

            let old_rank = rivals.rank(name, old);
            let new_rank = rivals.rank(name, new);
            if old_rank == new_rank {
                continue;
            }
            if let Some(key) = old_rank {
                tx.remove(key)?;
            }
            if let Some(key) = new_rank {
                tx.put_new(key, name);
            }
        }
        Ok(())
    }
}

/// Adds a finished job to those of its holder.
pub(crate) fn add<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
    undelivered: bool,
) -> Result<(), StoreError> {
    if !tx.counters.is_in_shares(job.id) {
        return Ok(());
    }
    let holder = Holder::of(job, undelivered);
    tx.put_new(holder.key_of(job), &());
    holder.change(tx, |held| held + job.weight)
}

/// Reverts [`add`].
pub(crate) fn remove<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
    undelivered: bool,
) -> Result<(), StoreError> {
    let holder = Holder::of(job, undelivered);
    if tx.take(holder.key_of(job))? {
        holder.change(tx, |held| held - job.weight)?;
    }
    Ok(())
}

/// Begins to count the jobs that exist.
pub(crate) fn begin<S: Store>(tx: &mut Transaction<S>) -> Result<(), StoreError> {
    tx.counters.uncounted_below = Some(JobId::new(uuid::Uuid::max()));
    count_older_jobs(tx).map(drop)
}

/// Adds the next of the uncounted jobs to the sums of their holders, and returns their number.
pub(crate) fn count_older_jobs<S: Store>(tx: &mut Transaction<S>) -> Result<u32, StoreError> {
    let (from, _) = keys::jobs();
    let mut jobs = 0;
    let mut bytes = 0;
    while jobs < COUNTED_JOBS
        && bytes < COUNTED_BYTES
        && let Some(below) = tx.counters.uncounted_below
    {
        let Some((key, value)) = tx.last(&from, &keys::job(below))? else {
            tx.counters.uncounted_below = None;
            break;
        };
        let job: Job = view::decode(&key, &value)?;
        tx.counters.uncounted_below = Some(job.id);
        jobs += 1;
        bytes += job.weight;

        if job.state != JobState::Finished {
            end_users::change(tx, &job, |load| load.bytes += job.weight)?;
            continue;
        }
        file_shares::charge_older_outputs(tx, &job)?;
        if !job.is_last_run() {
            let pending = tx
                .view()
                .read::<()>(&keys::undelivered(job.since_ms(), job.id))?;
            add(tx, &job, pending.is_some())?;
        }
    }
    Ok(jobs)
}
