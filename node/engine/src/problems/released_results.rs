//! Results before the [migration](quorun_ledger::grades::Migration), that is, while the cluster has
//! nodes of version 0.3.0. They are joined from the jobs and the grades of those that have expired.

use std::collections::BTreeSet;

use quorun_ledger::grades::rank;
use quorun_ledger::grades::released::{ReleasedGrade, ReleasedGrades};
use quorun_ledger::rejudging::Judgement;
use quorun_ledger::view::{Best, ResultPage, Submitter};
use quorun_ledger::{JobFilter, Store, StoreError, View};

/// Number of jobs that are read at once.
const JOBS_AT_ONCE: usize = 1000;
/// Number of cells above which a page drops its last rows.
const MAX_CELLS: usize = 50_000;

/// A page that is filled in any order. It keeps only the first rows.
struct Table<'a, S> {
    view: &'a View<S>,
    viewer: &'a str,
    behind: Option<&'a Submitter>,
    limit: usize,
    cells: usize,
    page: ResultPage,
}

/// Returns up to `limit` rows, starting after `behind`. Each page reads all submissions.
pub(super) fn page<S: Store>(
    view: &View<S>,
    filter: &JobFilter,
    behind: Option<&Submitter>,
    limit: usize,
) -> Result<ResultPage, StoreError> {
    let viewer = filter.owner.as_deref().unwrap_or_default();
    let own = format!("{viewer}/");
    let mut table = Table {
        view,
        viewer,
        behind,
        limit,
        cells: 0,
        page: ResultPage::default(),
    };

    let mut counted = BTreeSet::new();
    let mut last = None;
    loop {
        let listed = view.jobs(filter, last, JOBS_AT_ONCE, JOBS_AT_ONCE)?;
        for job in &listed.jobs {
            let Some(problem) = &job.problem else {
                continue;
            };
            if job.rejudge.is_some() || job.samples_only || !view.has_current_problem(job)? {
                continue;
            }
            let grade = ReleasedGrade {
                job: job.id,
                submitted_ms: job.submitted_ms,
                result: Judgement::that_counts(job),
                manifest: view.manifest_that_counts(job)?,
            };
            let submitter = (
                job.owner_name().to_owned(),
                job.end_user.clone().unwrap_or_default(),
            );
            table.add(submitter, problem.trim_start_matches(&own), &grade, 0)?;
            counted.insert(job.id);
        }
        last = listed.next;
        if last.is_none() {
            break;
        }
    }

    // Grades are read last, so that a job that expires meanwhile is not missed.
    let mut records: Box<dyn Iterator<Item = _>> =
        Box::new(view.released_grades_of_end_users(viewer, filter.end_user.as_deref()));
    if filter.end_user.is_none() {
        let is_read = |record: &ReleasedGrades| record.owner == viewer && record.end_user.is_some();
        let others = view
            .released_grades(viewer)
            .filter(move |record| !record.as_ref().is_ok_and(is_read));
        records = Box::new(records.chain(others));
    }
    let period = filter.from_ms.unwrap_or(0)..filter.until_ms.unwrap_or(u64::MAX);
    for record in records {
        let record = record?;
        if !is_wanted(filter, &own, &record.problem) {
            continue;
        }
        let submitter = (record.owner, record.end_user.unwrap_or_default());
        let mut dropped = record.dropped;
        for grade in &record.grades {
            if period.contains(&grade.submitted_ms) && !counted.contains(&grade.job) {
                table.add(
                    submitter.clone(),
                    &record.problem,
                    grade,
                    std::mem::take(&mut dropped),
                )?;
            }
        }
    }
    Ok(table.page)
}

/// Returns whether a filter asks for a problem. `own` is what the caller's full names begin with.
fn is_wanted(filter: &JobFilter, own: &str, problem: &str) -> bool {
    let other_name = match problem.split_once('/') {
        Some((_, name)) => name.to_owned(),
        None => format!("{own}{problem}"),
    };
    filter.problems.is_empty()
        || filter.problems.contains(problem)
        || filter.problems.contains(&other_name)
}

impl<S: Store> Table<'_, S> {
    /// Counts a submission, and `dropped` further ones.
    fn add(
        &mut self,
        submitter: Submitter,
        problem: &str,
        grade: &ReleasedGrade,
        dropped: u32,
    ) -> Result<(), StoreError> {
        let ResultPage { rows, next } = &mut self.page;
        if Some(&submitter) <= self.behind || next.as_ref().is_some_and(|last| submitter > *last) {
            return Ok(());
        }

        let (owner, name) = problem.split_once('/').unwrap_or((self.viewer, problem));
        let versions = grade.manifest.zip(self.view.problem(owner, name)?);
        let new = Best {
            id: grade.job,
            submitted_ms: grade.submitted_ms,
            result: grade.result,
            is_outdated: versions
                .is_some_and(|(own, current)| own != current.content.manifest.hash),
            submissions: 0,
        };
        let best = rows
            .entry(submitter)
            .or_default()
            .entry(problem.to_owned())
            .or_insert(new);
        self.cells += usize::from(best.submissions == 0);
        let submissions = best.submissions.saturating_add(dropped).saturating_add(1);
        if (rank(new.result), new.id) > (rank(best.result), best.id) {
            *best = new;
        }
        best.submissions = submissions;

        if rows.len() > self.limit || self.cells > MAX_CELLS && rows.len() > 1 {
            self.cells -= rows.pop_last().map_or(0, |(_, row)| row.len());
            *next = rows.keys().next_back().cloned();
        }
        Ok(())
    }
}
