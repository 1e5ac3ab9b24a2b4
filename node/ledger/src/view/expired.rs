//! Query on what has outlived its retention.

use super::{FileUser, Selecting, View, malformed};
use crate::keys;
use crate::store::{Store, StoreError};

/// Numbers of records whose retention is over, and that nothing else keeps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Expired {
    /// Finished jobs, including runs.
    pub jobs: u64,
    /// Sessions.
    pub sessions: u64,
    /// Stored files. A file counts once for each of its owners.
    pub files: u64,
}

impl<S: Store> View<S> {
    /// Counts what a cluster removes if it starts at `date_ms`, in Unix milliseconds. Reads all of it.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn expired(&self, date_ms: u64) -> Result<Expired, StoreError> {
        let counters = self.counters()?;
        let now_ms = match counters.timeline {
            Some(_) => counters.steady_ms(),
            None => date_ms,
        };

        let mut expired = Expired::default();
        for pair in self.pairs(keys::expiries()) {
            let (key, _) = pair?;
            let (expires_ms, id) = keys::time_and_job(&key).ok_or_else(|| malformed(&key))?;
            if expires_ms > now_ms {
                break;
            }
            // The markers of purged jobs have no record.
            if let Some(job) = self.job(id)? {
                expired.jobs += 1;
                expired.sessions += u64::from(job.is_last_run());
            }
        }
        let ends = |user: &FileUser| match user {
            FileUser::Run(run) => run.expires_ms().is_some_and(|at| at <= now_ms),
            _ => false,
        };
        let mut selecting = Selecting::default();
        for pair in self.pairs(keys::file_expiries()) {
            let (key, _) = pair?;
            let (expires_ms, hash, owner) =
                keys::parts_of_file_expiry(&key).ok_or_else(|| malformed(&key))?;
            if expires_ms > now_ms {
                break;
            }
            let users = self.file_users(owner, hash, &mut selecting)?;
            expired.files += u64::from(users.found.iter().all(ends));
        }
        Ok(expired)
    }
}
