//! Queries on grades.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use bytes::Bytes;
use quorun_model::RULES_ATTEMPTS;
use quorun_model::file::FileHash;
use quorun_model::job::{Job, JobId, JobSpec};
use quorun_model::time::HOUR_MS;

use super::{JobFilter, View, decode, malformed};
use crate::environment::split_tag;
use crate::grades::{Grade, GradeTotals, Migration, Quota, Report, Series, UsedBuild};
use crate::keys::{Range, grades as keys, job_of_owned};
use crate::store::{Pair, Store, StoreError};

/// Page of a list of grades.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GradePage {
    /// The grades, in the order of the filter.
    pub grades: Vec<Grade>,
    /// The submission after which the next page continues. With `None`, no further ones follow.
    pub next: Option<JobId>,
}

/// What one query has read of problems and environments, so that it reads each only once.
#[derive(Debug, Default)]
pub struct CurrentProblems {
    hashes: BTreeMap<Series, Option<FileHash>>,
    rebuilt: BTreeMap<UsedBuild, bool>,
}

impl JobFilter {
    pub(super) fn matches_grade(&self, grade: &Grade) -> bool {
        let has_problem = |reference: &String| match reference.split_once('/') {
            Some((author, name)) => author == grade.author && name == grade.problem,
            None => *reference == grade.problem,
        };
        let language = grade.language.as_ref();
        self.owner
            .as_ref()
            .is_none_or(|viewer| *viewer == grade.owner || *viewer == grade.author)
            && (self.submitters.is_empty() || self.submitters.contains(&grade.owner))
            && self
                .end_user
                .as_ref()
                .is_none_or(|name| *name == grade.end_user)
            && (self.problems.is_empty() || self.problems.iter().any(has_problem))
            && (self.languages.is_empty()
                || language.is_some_and(|own| self.languages.contains(own)))
            && self.labels.iter().all(|label| grade.labels.contains(label))
            && (self.verdicts.is_empty()
                || grade
                    .result
                    .is_some_and(|own| self.verdicts.contains(&own.verdict)))
            && self.from_ms.is_none_or(|from| grade.submitted_ms >= from)
            && self.until_ms.is_none_or(|until| grade.submitted_ms < until)
    }
}

impl<S: Store> View<S> {
    /// Returns whether all submissions have their grades, that is, whether the migration is done.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn has_grades(&self) -> Result<bool, StoreError> {
        self.has_grades_under(self.counters()?.rules)
    }

    /// Like [`has_grades`](Self::has_grades), for a transaction, which has its own counters.
    pub(crate) fn has_grades_under(&self, rules: u32) -> Result<bool, StoreError> {
        Ok(rules >= RULES_ATTEMPTS
            && matches!(
                self.read(keys::MIGRATION)?,
                None | Some(Migration::Removing)
            ))
    }

    /// Returns the grade of a submission.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn grade(&self, id: JobId) -> Result<Option<Grade>, StoreError> {
        match self.stored_grade(id)? {
            Some(grade) if self.is_current(&grade)? => Ok(Some(grade)),
            _ => Ok(None),
        }
    }

    /// Returns the grade of a submission, even if its problem is removed.
    pub(crate) fn stored_grade(&self, id: JobId) -> Result<Option<Grade>, StoreError> {
        match self.read::<Bytes>(&keys::entry(&keys::by_id(), id))? {
            Some(key) => self.read(&key),
            None => Ok(None),
        }
    }

    /// Returns the first grade of an index, even if its problem is removed.
    pub(crate) fn first_grade(&self, (from, to): &Range) -> Result<Option<Grade>, StoreError> {
        match self.store.first(from, to)? {
            Some(pair) => self.grade_at(&pair),
            None => Ok(None),
        }
    }

    fn grade_at(&self, (key, value): &Pair) -> Result<Option<Grade>, StoreError> {
        if keys::is_grade(key) {
            return decode(key, value).map(Some);
        }
        self.read(&decode::<Bytes>(key, value)?)
    }

    /// Returns false if the problem of a grade was removed.
    pub(super) fn is_current(&self, grade: &Grade) -> Result<bool, StoreError> {
        Ok(self.read(&keys::series(&grade.author, &grade.problem))? == Some(grade.series))
    }

    /// Returns what was submitted, from the job or else from its grade.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn program(&self, id: JobId) -> Result<Option<JobSpec>, StoreError> {
        match self.spec(id)? {
            None => self.read(&keys::program(id)),
            spec => Ok(spec),
        }
    }

    /// Returns the report of the result that counts, from the grade or else from the job.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn report(&self, grade: &Grade) -> Result<Option<Report>, StoreError> {
        if let Some(report) = self.read(&keys::report(grade.id, grade.job))? {
            return Ok(Some(report));
        }
        let outcome = grade
            .result
            .and(self.job(grade.job)?)
            .and_then(|job| job.outcome);
        let result = outcome.zip(self.output(grade.job)?);
        Ok(result.and_then(|(outcome, output)| Report::of(&outcome, &output)))
    }

    /// Returns a job of a rejudging with the owner and the end user of the original, if its result
    /// counts for that.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn as_submitted(&self, job: &Job) -> Result<Option<Job>, StoreError> {
        let Some(rejudge) = job.rejudge else {
            return Ok(None);
        };
        let named = |name: String| Some(name).filter(|name| !name.is_empty());
        let (counts, owner, end_user) = match (self.grade(rejudge.job)?, self.job(rejudge.job)?) {
            (Some(grade), _) => (Some(grade.job), named(grade.owner), named(grade.end_user)),
            (None, Some(old)) => (old.replaced_by.map(|new| new.job), old.owner, old.end_user),
            (None, None) => return Ok(None),
        };
        if counts != Some(job.id) {
            return Ok(None);
        }
        Ok(Some(Job {
            owner,
            end_user,
            ..job.clone()
        }))
    }

    /// Returns whether what judges a problem has changed since it gave a grade its result.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn is_outdated(
        &self,
        grade: &Grade,
        current: &mut CurrentProblems,
    ) -> Result<bool, StoreError> {
        let hash = match current.hashes.entry(grade.series) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(unknown) => {
                let problem = self.problem(&grade.author, &grade.problem)?;
                *unknown.insert(problem.map(|problem| problem.content.judging_hash()))
            }
        };
        if hash
            .zip(grade.assessment.hash)
            .is_some_and(|(now, then)| now != then)
        {
            return Ok(true);
        }

        let Some(used) = &grade.assessment.environment else {
            return Ok(false);
        };
        if let Some(is_rebuilt) = current.rebuilt.get(used) {
            return Ok(*is_rebuilt);
        }
        let is_rebuilt = self.is_rebuilt(used)?;
        current.rebuilt.insert(used.clone(), is_rebuilt);
        Ok(is_rebuilt)
    }

    /// Returns whether the name of an environment now stands for another build.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn is_rebuilt(&self, used: &UsedBuild) -> Result<bool, StoreError> {
        let (name, tag) = split_tag(&used.name);
        let environment = self.environment(&used.owner, without_owner(name))?;
        let build = environment.and_then(|environment| environment.ready_build(tag).ok());
        Ok(build.is_some_and(|(id, _)| id != used.build))
    }

    /// Returns the sums over the grades that an owner has submitted.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn grade_totals(&self, owner: &str) -> Result<GradeTotals, StoreError> {
        Ok(self.read(&keys::owner_totals(owner))?.unwrap_or_default())
    }

    /// Returns the owners whose grades exceed a quota.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn over_grade_quota(&self, quota: Quota) -> Result<Vec<(String, GradeTotals)>, StoreError> {
        let prefix = keys::owners().0.len();
        let mut owners = Vec::new();
        for pair in self.pairs(keys::owners()) {
            let (key, value) = pair?;
            let totals: GradeTotals = decode(&key, &value)?;
            if totals.grades > quota.grades || totals.bytes > quota.bytes {
                owners.push((String::from_utf8_lossy(&key[prefix..]).into_owned(), totals));
            }
        }
        Ok(owners)
    }

    /// Returns whether grades have yet to be migrated, or to follow their removed problem.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn has_untidy_grades(&self) -> Result<bool, StoreError> {
        let (from, to) = keys::ended_series();
        Ok(self.store.get(keys::MIGRATION)?.is_some() || self.store.first(&from, &to)?.is_some())
    }

    /// Returns the grades that match a filter, as [`jobs`](Self::jobs) returns jobs. A grade has no
    /// state, node or priority.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn grades(
        &self,
        filter: &JobFilter,
        behind: Option<JobId>,
        limit: usize,
        scan: usize,
    ) -> Result<GradePage, StoreError> {
        let indexes = self.grade_indexes(filter)?;
        let margin_ms = (self.counters()?.id_skew_hours + 1).saturating_mul(HOUR_MS);
        let successor = |index: &Range, behind: Option<JobId>| {
            let (mut from, mut to) = filter.range(index, margin_ms);
            match behind.map(|id| keys::entry(index, id)) {
                Some(key) if filter.oldest_first => from = from.max([&key[..], &[0]].concat()),
                Some(key) => to = to.min(key),
                None => {}
            }
            let pair = match filter.oldest_first {
                true => self.store.first(&from, &to)?,
                false => self.store.last(&from, &to)?,
            };
            let Some(pair) = pair else { return Ok(None) };
            let id = job_of_owned(&pair.0).ok_or_else(|| malformed(&pair.0))?;
            Ok::<_, StoreError>(Some((id, (pair, index.clone()))))
        };

        // The next entry of each index, by ID.
        let mut heads = BTreeMap::new();
        for index in &indexes {
            heads.extend(successor(index, behind)?);
        }
        let mut page = GradePage::default();
        for _ in 0..scan {
            let head = match filter.oldest_first {
                true => heads.pop_first(),
                false => heads.pop_last(),
            };
            let Some((id, (pair, index))) = head else {
                break;
            };
            heads.extend(successor(&index, Some(id))?);
            page.next = if heads.is_empty() { None } else { Some(id) };

            // The grade may have been removed since its index entry was read.
            if let Some(grade) = self.grade_at(&pair)?
                && filter.matches_grade(&grade)
                && self.is_current(&grade)?
            {
                page.grades.push(grade);
                if page.grades.len() == limit {
                    break;
                }
            }
        }
        Ok(page)
    }

    /// Returns the smallest ranges that have all matching grades. Each key is a start and an ID.
    fn grade_indexes(&self, filter: &JobFilter) -> Result<Vec<Range>, StoreError> {
        let viewer = filter.owner.as_deref();
        let submitter = filter.owner_of_end_user().zip(filter.end_user.as_deref());
        if filter.problems.is_empty() {
            return Ok(vec![match (submitter, viewer) {
                (Some((owner, end_user)), _) => keys::by_submitter(owner, end_user),
                (None, Some(viewer)) => keys::by_viewer(viewer),
                (None, None) => keys::by_id(),
            }]);
        }

        let mut indexes = Vec::new();
        for name in filter
            .problems
            .iter()
            .map(|reference| without_owner(reference))
        {
            let named = keys::series_named(name);
            let prefix = named.0.len();
            for pair in self.pairs(named) {
                let (key, value) = pair?;
                let series = decode(&key, &value)?;
                let author = String::from_utf8_lossy(&key[prefix..]);
                indexes.push(match submitter {
                    Some((owner, end_user)) => keys::cell(owner, end_user, name, series),
                    None => keys::by_series(viewer.unwrap_or(&author), series),
                });
            }
        }
        Ok(indexes)
    }
}

/// Returns the name in `NAME` or `OWNER/NAME`.
pub(super) fn without_owner(reference: &str) -> &str {
    reference
        .rsplit_once('/')
        .map_or(reference, |(_, name)| name)
}
