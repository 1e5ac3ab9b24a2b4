//! Queries on what needs a stored file. Such a file does not expire, and cannot be removed.

use quorun_model::file::FileHash;
use quorun_model::job::{Job, JobId};

use super::{View, malformed};
use crate::keys;
use crate::rejudging::{Phase, Rejudging, RejudgingId};
use crate::store::{Store, StoreError};

/// Maximum number of users that are found for a file.
pub const MAX_FILE_USERS: usize = 10;
/// Maximum number of finished jobs that are compared with a rejudging. If more of them refer to a
/// file, the rejudging counts as its user. It is part of the rules.
const MAX_COMPARED: usize = 1_000;

/// Something that needs a stored file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FileUser {
    /// The environment with this name.
    Environment(String),
    /// The problem with this name.
    Problem(String),
    /// A job that has not finished. It refers to the file, or is judged by an earlier version of a
    /// problem that does.
    Job(JobId),
    /// A run, from which its session can continue.
    Run(Box<Job>),
    /// A rejudging that has yet to repeat a job that refers to the file.
    Rejudging(RejudgingId),
}

/// Users of a file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileUsers {
    /// At most [`MAX_FILE_USERS`]: environments and problems first, then the newest jobs and runs.
    pub found: Vec<FileUser>,
    /// True if there are more.
    pub more: bool,
}

impl FileUsers {
    fn add(&mut self, user: FileUser) {
        if self.found.contains(&user) {
            return;
        }
        if self.found.len() == MAX_FILE_USERS {
            self.more = true;
        } else {
            self.found.push(user);
        }
    }
}

/// Rejudgings that still create jobs. They are read once, when the first file needs them.
#[derive(Debug, Default)]
pub struct Selecting(Option<Vec<(RejudgingId, Rejudging)>>);

impl<S: Store> View<S> {
    /// Returns what needs an owner's file. Calls on the same state can share `selecting`.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn file_users(
        &self,
        owner: &str,
        hash: FileHash,
        selecting: &mut Selecting,
    ) -> Result<FileUsers, StoreError> {
        let mut users = FileUsers::default();
        let (from, mut to) = keys::file_users(hash, owner);
        while !users.more
            && let Some((key, _)) = self.store.last(&from, &to)?
        {
            let user = user_of(&key[from.len()..]);
            let run = match user {
                FileUser::Job(id) => {
                    // A session holds its checkpoint for as long as it has its last run.
                    let session = self.session(uuid::Uuid::from_bytes(*id.as_bytes()))?;
                    self.job(session.map_or(id, |session| session.last_job))?
                        .filter(|job| job.run.is_some())
                }
                _ => None,
            };
            users.add(run.map_or(user, |run| FileUser::Run(Box::new(run))));
            to = key.to_vec();
        }
        for manifest in self.versions_with_file(owner, hash)? {
            if let Some(job) = self.judged_by(owner, manifest)? {
                users.add(FileUser::Job(job));
            }
        }
        let (from, to) = keys::finished_with_file(hash, owner);
        if users.more || self.store.first(&from, &to)?.is_none() {
            return Ok(users);
        }
        if selecting.0.is_none() {
            let mut all = self.rejudgings()?;
            all.retain(|(_, rejudging)| rejudging.phase == Phase::Selecting);
            selecting.0 = Some(all);
        }
        for (id, rejudging) in selecting.0.iter().flatten() {
            if self.will_use(rejudging, owner, hash)? {
                users.add(FileUser::Rejudging(*id));
            }
        }
        Ok(users)
    }

    /// Returns whether a job, a session, a problem or an environment refers to an owner's file.
    pub(crate) fn is_held(&self, owner: &str, hash: FileHash) -> Result<bool, StoreError> {
        let (from, to) = keys::file_users(hash, owner);
        Ok(self.store.last(&from, &to)?.is_some())
    }

    /// Returns the first owner whose file is needed, with its users. `only` restricts the search to
    /// one owner.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn needed_file(
        &self,
        only: Option<&str>,
        hash: FileHash,
    ) -> Result<Option<(String, FileUsers)>, StoreError> {
        let mut selecting = Selecting::default();
        for pair in self.pairs(keys::files_with(hash)) {
            let (key, _) = pair?;
            let (_, owner) = keys::parts_of_file(&key).ok_or_else(|| malformed(&key))?;
            if only.is_some_and(|only| only != owner) {
                continue;
            }
            let users = self.file_users(owner, hash, &mut selecting)?;
            if !users.found.is_empty() {
                return Ok(Some((owner.to_owned(), users)));
            }
        }
        Ok(None)
    }

    /// Returns the manifests of the earlier versions of problems that refer to a file.
    pub(crate) fn versions_with_file(
        &self,
        owner: &str,
        hash: FileHash,
    ) -> Result<Vec<FileHash>, StoreError> {
        let range = keys::versions_with_file(hash, owner);
        let prefix = range.0.len();
        let manifests = self.pairs(range).map(|pair| {
            let (key, _) = pair?;
            FileHash::from_slice(&key[prefix..]).ok_or_else(|| malformed(&key))
        });
        manifests.collect()
    }

    /// Returns the oldest unfinished job that is judged by a manifest.
    pub(crate) fn judged_by(
        &self,
        owner: &str,
        manifest: FileHash,
    ) -> Result<Option<JobId>, StoreError> {
        let (from, to) = keys::file_users(manifest, owner);
        // Jobs sort before problems.
        let first = self.store.first(&from, &to)?;
        match first.map(|(key, _)| user_of(&key[from.len()..])) {
            Some(FileUser::Job(job)) => Ok(Some(job)),
            _ => Ok(None),
        }
    }

    /// Returns whether a rejudging has yet to repeat a job that refers to a file.
    fn will_use(
        &self,
        rejudging: &Rejudging,
        owner: &str,
        hash: FileHash,
    ) -> Result<bool, StoreError> {
        let selection = &rejudging.selection;
        if selection.owner.as_ref().is_some_and(|only| only != owner) {
            return Ok(false);
        }
        let (mut from, to) = keys::finished_with_file(hash, owner);
        let prefix = from.len();
        if let Some(behind) = rejudging.behind {
            from = keys::file_of_finished(hash, owner, behind);
            from.push(0);
        }
        let filter = selection.filter();
        for (compared, pair) in self.pairs((from, to)).enumerate() {
            let (key, _) = pair?;
            let id = JobId::from_slice(&key[prefix..]).ok_or_else(|| malformed(&key))?;
            let is_selected = |job: Job| {
                let is_found = match selection.jobs.is_empty() {
                    true => filter.matches(&job),
                    false => selection.jobs.binary_search(&id).is_ok(),
                };
                is_found && selection.has(&job)
            };
            if compared == MAX_COMPARED || self.job(id)?.is_some_and(is_selected) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Parses the end of a key in [`keys::file_users`].
fn user_of(name: &[u8]) -> FileUser {
    if let [b'~', name @ ..] = name {
        return FileUser::Environment(String::from_utf8_lossy(name).into_owned());
    }
    match JobId::from_slice(name) {
        Some(id) if !name[0].is_ascii_alphanumeric() => FileUser::Job(id),
        _ => FileUser::Problem(String::from_utf8_lossy(name).into_owned()),
    }
}
