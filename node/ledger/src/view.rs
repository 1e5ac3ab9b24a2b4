//! Queries on the ledger.

mod chains;
mod end_users;
mod environments;
mod expired;
mod file_users;
mod files;
mod grades;
mod identity;
mod list;
mod preemption;
mod problems;
mod queue;
mod rejudgings;
mod released_grades;
mod results;
mod sessions;
mod tokens;
mod usage;

use quorun_model::NodeId;
use quorun_model::callback::Delivery;
use quorun_model::codec::DecodeError;
use quorun_model::job::{Job, JobId, JobSpec, Output};
use quorun_model::language::LanguageEntry;
use serde::{Deserialize, Serialize};

pub use self::expired::Expired;
pub use self::file_users::{FileUser, FileUsers, MAX_FILE_USERS, Selecting};
pub use self::files::{FileFilter, FilePage, ListedFile};
pub use self::grades::{CurrentProblems, GradePage};
pub use self::list::{JobFilter, JobPage};
pub use self::problems::{ListedProblem, ProblemPage};
pub use self::queue::QueuePosition;
pub use self::rejudgings::RejudgedPage;
pub use self::results::{Best, ResultPage, Submitter};
pub use self::usage::{UsageFilter, UsageGroup};
use crate::counters::Counters;
use crate::keys;
use crate::node::{Admission, Node};
use crate::owner::OwnerLoad;
use crate::record::Record;
use crate::settings::Settings;
use crate::store::{Store, StoreError};

/// The job that an idempotency key belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRecord {
    /// The job.
    pub job: JobId,
    /// Digest of the request that created the job.
    pub fingerprint: [u8; 16],
}

/// A pending callback.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Due {
    /// Time at which it is to be sent, in [steady time](quorun_model::time).
    pub at_ms: u64,
    /// The job that the callback reports.
    pub job: JobId,
    /// Host of the receiver.
    pub host: String,
}

/// Read access to the ledger.
#[derive(Clone, Copy, Debug)]
pub struct View<S> {
    store: S,
}

impl<S: Store> View<S> {
    /// Creates a view of the ledger in `store`.
    pub const fn new(store: S) -> Self {
        Self { store }
    }

    pub(crate) fn read<T: Record>(&self, key: &[u8]) -> Result<Option<T>, StoreError> {
        self.store
            .get(key)?
            .map(|bytes| decode(key, &bytes))
            .transpose()
    }

    /// Returns the counters.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn counters(&self) -> Result<Counters, StoreError> {
        let key = keys::COUNTERS;
        match self.store.get(key)? {
            Some(bytes) => Counters::decode(&bytes).map_err(|source| of_record(key, source)),
            None => Ok(Counters::default()),
        }
    }

    /// Returns a job's record.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn job(&self, id: JobId) -> Result<Option<Job>, StoreError> {
        self.read(&keys::job(id))
    }

    /// Returns whether a job was purged recently.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn was_purged(&self, id: JobId) -> Result<bool, StoreError> {
        Ok(self.store.get(&keys::purged(id))?.is_some())
    }

    /// Returns a job's submission.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn spec(&self, id: JobId) -> Result<Option<JobSpec>, StoreError> {
        self.read(&keys::spec(id))
    }

    /// Returns the output of a finished job, or `None` if the job has not finished. The output is
    /// empty if the job never ran.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn output(&self, id: JobId) -> Result<Option<Output>, StoreError> {
        self.read(&keys::output(id))
    }

    /// Returns the delivery of a job's callback. `None` if the job has no callback.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn delivery(&self, id: JobId) -> Result<Option<Delivery>, StoreError> {
        self.read(&keys::delivery(id))
    }

    /// Like [`delivery`](Self::delivery), but for clients: its `due_ms` is a date.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn dated_delivery(&self, job: JobId) -> Result<Option<Delivery>, StoreError> {
        let mut delivery = self.delivery(job)?;
        if let Some(Delivery {
            due_ms: Some(due_ms),
            ..
        }) = &mut delivery
        {
            *due_ms = due_ms.saturating_add_signed(self.counters()?.date_offset_ms());
        }
        Ok(delivery)
    }

    /// Returns up to `limit` callbacks that are to be sent by `until_ms`, sorted by that time. If
    /// `behind` is given, starts after that callback.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn due(
        &self,
        behind: Option<&Due>,
        until_ms: u64,
        limit: usize,
    ) -> Result<Vec<Due>, StoreError> {
        let (mut from, to) = keys::dues();
        if let Some(behind) = behind {
            from = keys::due(behind.at_ms, behind.job);
            from.push(0);
        }
        self.pairs((from, to))
            .map(|pair| {
                let (key, value) = pair?;
                let (at_ms, job) = keys::time_and_job(&key).ok_or_else(|| malformed(&key))?;
                let host = decode(&key, &value)?;
                Ok(Due { at_ms, job, host })
            })
            .take_while(|due: &Result<Due, _>| {
                due.as_ref().map_or(true, |due| due.at_ms <= until_ms)
            })
            .take(limit)
            .collect()
    }

    /// Returns when the next callback is to be sent, in Unix milliseconds.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn next_due(&self) -> Result<Option<u64>, StoreError> {
        let (from, to) = keys::dues();
        self.store
            .first(&from, &to)?
            .map(|(key, _)| keys::time_and_job(&key).ok_or_else(|| malformed(&key)))
            .transpose()
            .map(|parts| parts.map(|(time, _)| time))
    }

    /// Returns the job that an idempotency key belongs to. `owner` is `None` for jobs without an
    /// owner.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn key(&self, owner: Option<&str>, key: &str) -> Result<Option<KeyRecord>, StoreError> {
        self.read(&keys::idempotency(owner, key))
    }

    /// Returns the unfinished jobs of an owner.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn owner_load(&self, owner: &str) -> Result<OwnerLoad, StoreError> {
        Ok(self.read(&keys::owner_load(owner))?.unwrap_or_default())
    }

    /// Returns a node's record.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn node(&self, id: NodeId) -> Result<Option<Node>, StoreError> {
        self.read(&keys::node(id))
    }

    /// Returns all nodes that have announced themselves and were not removed, sorted by ID.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn nodes(&self) -> Result<Vec<Node>, StoreError> {
        self.pairs(keys::nodes())
            .map(|pair| pair.and_then(|(key, value)| decode(&key, &value)))
            .collect()
    }

    /// Returns all nodes that were admitted and not removed, sorted by ID.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn admissions(&self) -> Result<Vec<(NodeId, Admission)>, StoreError> {
        self.pairs(keys::admissions())
            .map(|pair| {
                let (key, value) = pair?;
                let node = keys::node_of(&key).ok_or_else(|| malformed(&key))?;
                Ok((node, decode(&key, &value)?))
            })
            .collect()
    }

    /// Returns the IDs of all removed nodes, in ascending order.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn removed(&self) -> Result<Vec<NodeId>, StoreError> {
        self.pairs(keys::removals())
            .map(|pair| {
                let (key, _) = pair?;
                keys::node_of(&key).ok_or_else(|| malformed(&key))
            })
            .collect()
    }

    /// Returns whether a node was removed.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn is_removed(&self, node: NodeId) -> Result<bool, StoreError> {
        Ok(self.store.get(&keys::removed(node))?.is_some())
    }

    /// Returns the settings of the cluster.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn settings(&self) -> Result<Settings, StoreError> {
        Ok(self.read(keys::SETTINGS)?.unwrap_or_default())
    }

    /// Returns all language entries, sorted by name.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn languages(&self) -> Result<Vec<(String, LanguageEntry)>, StoreError> {
        self.pairs(keys::languages())
            .map(|pair| {
                let (key, value) = pair?;
                let name = keys::name_of_language(&key).ok_or_else(|| malformed(&key))?;
                Ok((name.to_owned(), decode(&key, &value)?))
            })
            .collect()
    }

    /// Returns the entry of a language.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn language(&self, name: &str) -> Result<Option<LanguageEntry>, StoreError> {
        self.read(&keys::language(name))
    }

    /// Returns the number of changes to language entries. Each change uses the new number as the
    /// version of the entry.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn language_changes(&self) -> Result<u64, StoreError> {
        Ok(self.read(keys::LANGUAGE_CHANGES)?.unwrap_or(0))
    }

    /// Returns the distinct needs of the queued jobs, each with the first job that has them. See
    /// [`Job::needs`].
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn needed(&self) -> Result<Vec<(String, JobId)>, StoreError> {
        let mut needed = Vec::new();
        let (mut from, to) = keys::queue();
        while let Some((key, value)) = self.store.first(&from, &to)? {
            let (name, _) = keys::parts_of_queued(&key).ok_or_else(|| malformed(&key))?;
            from = keys::after_language(name);
            needed.push((name.to_owned(), decode(&key, &value)?));
        }
        Ok(needed)
    }

    /// Returns the number of a job's attempt that holds a slot of a node.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn attempt(&self, node: NodeId, job: JobId) -> Result<Option<u32>, StoreError> {
        self.read(&keys::attempt(node, job))
    }

    /// Returns the attempts that hold a slot of a node, oldest job first.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn attempts(&self, node: NodeId) -> Result<Vec<(JobId, u32)>, StoreError> {
        self.pairs(keys::attempts(node))
            .map(|pair| {
                let (key, value) = pair?;
                let job = keys::job_of_attempt(&key).ok_or_else(|| malformed(&key))?;
                Ok((job, decode(&key, &value)?))
            })
            .collect()
    }

    /// Returns when the jobs that expire by `until_ms` finished, in steady time. Returns at
    /// most `limit` values, sorted by expiry time. The marker of a purged job is included as 0.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn next_expiries(&self, until_ms: u64, limit: usize) -> Result<Vec<u64>, StoreError> {
        let mut finished = Vec::new();
        for pair in self.pairs(keys::expiries()).take(limit) {
            let (key, _) = pair?;
            let (expires, id) = keys::time_and_job(&key).ok_or_else(|| malformed(&key))?;
            if expires > until_ms {
                break;
            }
            let job = self.job(id)?;
            if job.is_none() && !self.was_purged(id)? {
                return Err(StoreError::Inconsistent(format!(
                    "job {id} is to expire but is not there"
                )));
            }
            finished.push(job.and_then(|job| job.steady_finished_ms()).unwrap_or(0));
        }
        Ok(finished)
    }

    /// Returns when the oldest finished jobs finished, in steady time. Returns at most
    /// `limit` values. Includes only jobs in the age index (see [`AgeIndex`](crate::AgeIndex)),
    /// without those of [`oldest_undelivered`](Self::oldest_undelivered).
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn oldest(&self, limit: usize) -> Result<Vec<u64>, StoreError> {
        self.times(keys::ages(), limit)
    }

    /// Like [`oldest`](Self::oldest), for finished jobs with a pending callback.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn oldest_undelivered(&self, limit: usize) -> Result<Vec<u64>, StoreError> {
        self.times(keys::all_undelivered(), limit)
    }

    fn times(&self, range: keys::Range, limit: usize) -> Result<Vec<u64>, StoreError> {
        self.pairs(range)
            .take(limit)
            .map(|pair| {
                let (key, _) = pair?;
                let (finished, _) = keys::time_and_job(&key).ok_or_else(|| malformed(&key))?;
                Ok(finished)
            })
            .collect()
    }

    pub(crate) fn pairs(
        &self,
        (mut from, to): keys::Range,
    ) -> impl Iterator<Item = Result<crate::store::Pair, StoreError>> + '_ {
        std::iter::from_fn(move || match self.store.first(&from, &to) {
            Ok(Some((key, value))) => {
                from = key.to_vec();
                from.push(0);
                Some(Ok((key, value)))
            }
            Ok(None) => None,
            Err(error) => {
                from.clone_from(&to); // an iterator that failed once has ended
                Some(Err(error))
            }
        })
    }
}

pub(crate) fn decode<T: Record>(key: &[u8], bytes: &[u8]) -> Result<T, StoreError> {
    T::from_record(bytes).map_err(|source| of_record(key, source))
}

fn of_record(key: &[u8], source: DecodeError) -> StoreError {
    StoreError::Decode {
        key: key.escape_ascii().to_string(),
        source,
    }
}

pub(crate) fn malformed(key: &[u8]) -> StoreError {
    StoreError::Inconsistent(format!("malformed key {}", key.escape_ascii()))
}
