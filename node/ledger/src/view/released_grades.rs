//! Queries on the grades of version 0.3.0.

use quorun_model::file::FileHash;
use quorun_model::job::Job;

use super::{View, malformed};
use crate::grades::released::ReleasedGrades;
use crate::keys;
use crate::store::{Store, StoreError};

impl<S: Store> View<S> {
    /// Returns the records of an owner's end users, or of one of them. Problems of other owners are
    /// named `OWNER/NAME`.
    pub fn released_grades_of_end_users(
        &self,
        owner: &str,
        name: Option<&str>,
    ) -> impl Iterator<Item = Result<ReleasedGrades, StoreError>> {
        self.pairs(keys::end_users::grades(owner, name))
            .filter_map(|pair| {
                pair.and_then(|(key, _)| self.indexed_grades(&key))
                    .transpose()
            })
    }

    fn indexed_grades(&self, key: &[u8]) -> Result<Option<ReleasedGrades>, StoreError> {
        let (record, sharer) =
            keys::end_users::parts_of_grade(key).ok_or_else(|| malformed(key))?;
        let mut grades: Option<ReleasedGrades> = self.read(record)?;
        if let Some(grades) = &mut grades
            && grades.owner != sharer
        {
            grades.problem = format!("{sharer}/{}", grades.problem);
        }
        Ok(grades)
    }

    /// Returns whether a job's problem exists, and is not another one that has taken its name. Only
    /// the dates tell that of a job without a grade, and they can jump, so an equal manifest counts too.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn has_current_problem(&self, job: &Job) -> Result<bool, StoreError> {
        let name = job.problem_name().unwrap_or_default();
        let Some(problem) = self.problem(job.owner_of_tests(), name)? else {
            return Ok(false);
        };
        Ok(problem.created_ms <= job.submitted_ms
            || self.manifest_that_counts(job)? == Some(problem.content.manifest.hash))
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
