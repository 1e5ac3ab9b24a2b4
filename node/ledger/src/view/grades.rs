//! Queries on grades.

use super::{View, decode};
use crate::file::FileHash;
use crate::grades::Grades;
use crate::job::Job;
use crate::keys;
use crate::store::{Store, StoreError};

impl<S: Store> View<S> {
    /// Returns up to `limit` records of the problems that an owner shares, by problem and submitter.
    /// They begin behind the record `behind`.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn grades(
        &self,
        sharer: &str,
        behind: Option<&Grades>,
        limit: usize,
    ) -> Result<Vec<Grades>, StoreError> {
        let (from, to) = keys::grades_of(sharer, None);
        let from = behind.map_or(from, |own| {
            [keys::grades(sharer, &own.problem, &own.owner), vec![0]].concat()
        });
        self.pairs((from, to))
            .take(limit)
            .map(|pair| pair.and_then(|(key, value)| decode(&key, &value)))
            .collect()
    }

    /// Returns the manifest by which a job has got the result that counts, unless the job of that
    /// result has expired.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn manifest_that_counts(&self, job: &Job) -> Result<Option<FileHash>, StoreError> {
        let spec = self.spec(job.replaced_by.as_ref().map_or(job.id, |new| new.job))?;
        Ok(spec.and_then(|spec| Some(spec.problem?.manifest.hash)))
    }
}
