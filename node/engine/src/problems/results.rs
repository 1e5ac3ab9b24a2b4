//! The best submission of each owner and end user to each problem, from the jobs that are kept and the
//! grades of those that have expired.

use std::collections::{BTreeMap, BTreeSet};

use quorun_ledger::grades::{Grade, Grades};
use quorun_ledger::rejudging::Judgement;
use quorun_ledger::{Job, JobFilter, JobId, Score, Store, StoreError, Verdict, View};

use crate::caller::Principal;
use crate::jobs::{Error, Jobs};
use crate::ledger;

/// Number of records that are read at once, and the maximum number of such reads of jobs.
const PAGE: usize = 1000;
const PAGES: usize = 200;
/// Maximum number of end users' records of grades in one table.
const MAX_RECORDS: usize = PAGE * PAGES;

/// The submissions of an owner to a problem.
#[derive(Clone, Debug)]
pub struct Best {
    /// The last one with the highest score, after all applied rejudgings.
    pub grade: Grade,
    /// True if another version of the problem has judged it.
    pub is_outdated: bool,
    /// Their number.
    pub submissions: u32,
    /// Its job, while that is kept.
    job: Option<Box<Job>>,
}

/// An owner, or one of its end users.
pub type Submitter = (String, Option<String>);

/// Best submissions by submitter and problem.
pub type Table = BTreeMap<Submitter, BTreeMap<String, Best>>;

/// Returns whether a verdict is about the program, and so has a score.
///
/// The ledger holds a number for the other verdicts too, because nodes of all versions must store
/// the same. That number is neither shown nor compared.
#[must_use]
pub const fn has_score(verdict: Verdict) -> bool {
    !matches!(verdict, Verdict::InternalError | Verdict::Cancelled)
}

/// Returns a key by which a better grade is greater. Any score is better than none.
fn rank(grade: &Grade) -> Option<(Option<Score>, bool)> {
    if has_score(grade.result?.verdict) {
        grade.rank()
    } else {
        Some((None, false))
    }
}

/// Counts a submission, and returns its cell.
fn add<'a>(
    table: &'a mut Table,
    submitter: Submitter,
    problem: &str,
    grade: Grade,
    job: Option<&Job>,
) -> &'a mut Best {
    let new = |submissions| Best {
        grade,
        is_outdated: false,
        submissions,
        job: job.cloned().map(Box::new),
    };
    let row = table.entry(submitter).or_default();
    let best = row.entry(problem.to_owned()).or_insert_with(|| new(0));
    best.submissions = best.submissions.saturating_add(1);
    if (rank(&grade), grade.job) > (rank(&best.grade), best.grade.job) {
        *best = new(best.submissions);
    }
    best
}

/// Returns the best submissions to the caller's problems and of the caller itself. Returns nothing
/// if there are too many jobs or grades to read.
///
/// # Errors
/// Returns an error if the cluster cannot be reached.
pub async fn best(
    jobs: &Jobs,
    caller: &Principal,
    mut filter: JobFilter,
) -> Result<Option<Table>, Error> {
    filter.owner = caller.owner().map(|owner| owner.name);
    filter.oldest_first = true;
    let own = format!("{}/", caller.owner_name());
    let mut table = Table::new();
    let mut counted = BTreeSet::new();
    let mut behind = None;
    for _ in 0..PAGES {
        let page = jobs
            .list(filter.clone(), behind, PAGE, behind.is_some())
            .await?;
        for job in page
            .jobs
            .iter()
            .filter(|job| job.rejudge.is_none() && !job.samples_only)
        {
            let Some(problem) = &job.problem else {
                continue;
            };
            let grade = Grade {
                job: job.id,
                submitted_ms: job.submitted_ms,
                result: Judgement::that_counts(job),
                manifest: None,
            };
            add(
                &mut table,
                (job.owner_name().to_owned(), job.end_user.clone()),
                problem.trim_start_matches(&own),
                grade,
                Some(job),
            );
            counted.insert(job.id);
        }
        behind = page.next;
        if behind.is_none() {
            break;
        }
    }
    if behind.is_some() {
        return Ok(None);
    }
    // Grades are read last, so that a job that expires meanwhile is not missed.
    let graded = ledger::read(jobs.consensus(), move |view| {
        with_grades(view, &filter, &counted, table)
    });
    match graded.await? {
        Some(table) => Ok(Some(mark_outdated(jobs, caller, table).await?)),
        None => Ok(None),
    }
}

/// Adds the grades of the jobs that are not `counted`. Returns nothing if there are too many.
fn with_grades<S: Store>(
    view: &View<S>,
    filter: &JobFilter,
    counted: &BTreeSet<JobId>,
    mut table: Table,
) -> Result<Option<Table>, StoreError> {
    let owner = filter.owner.as_deref().unwrap_or_default();
    let own = format!("{owner}/");
    let period = filter.from_ms.unwrap_or(0)..filter.until_ms.unwrap_or(u64::MAX);

    let mut records: Box<dyn Iterator<Item = _>> =
        Box::new(view.grades_of_end_users(owner, filter.end_user.as_deref()));
    if filter.end_user.is_none() || filter.submitters.iter().any(|other| other != owner) {
        let is_read = |record: &Grades| record.owner == owner && record.end_user.is_some();
        let others = view
            .grades(owner)
            .filter(move |record| !record.as_ref().is_ok_and(is_read));
        records = Box::new(records.chain(others));
    }

    let mut of_end_users = 0;
    for record in records {
        let record = record?;
        let grades = record
            .grades
            .iter()
            .filter(|grade| period.contains(&grade.submitted_ms) && !counted.contains(&grade.job));
        let mut grades = grades.peekable();
        if grades.peek().is_none() || !is_wanted(filter, &own, &record) {
            continue;
        }
        of_end_users += usize::from(record.end_user.is_some());
        if of_end_users > MAX_RECORDS {
            return Ok(None);
        }

        let mut dropped = record.dropped;
        for grade in grades {
            let submitter = (record.owner.clone(), record.end_user.clone());
            let best = add(&mut table, submitter, &record.problem, *grade, None);
            best.submissions = best
                .submissions
                .saturating_add(std::mem::take(&mut dropped));
        }
    }
    Ok(Some(table))
}

/// Returns whether a filter asks for this submitter and problem. `own` is what the problem's full name begins with.
fn is_wanted(filter: &JobFilter, own: &str, record: &Grades) -> bool {
    let names = match record.problem.split_once('/') {
        Some((_, name)) => [name.to_owned(), record.problem.clone()],
        None => [record.problem.clone(), format!("{own}{}", record.problem)],
    };
    (filter.submitters.is_empty() || filter.submitters.contains(&record.owner))
        && (filter.end_user.is_none() || filter.end_user == record.end_user)
        && (filter.problems.is_empty() || names.iter().any(|name| filter.problems.contains(name)))
}

async fn mark_outdated(jobs: &Jobs, caller: &Principal, mut table: Table) -> Result<Table, Error> {
    let caller = caller.owner_name().to_owned();
    let marked = ledger::read(jobs.consensus(), move |view| {
        let mut current = BTreeMap::new();
        for (problem, best) in table.values_mut().flatten() {
            if !current.contains_key(problem) {
                let (owner, name) = problem.split_once('/').unwrap_or((&caller, problem));
                let hash = view
                    .problem(owner, name)?
                    .map(|own| own.content.manifest.hash);
                current.insert(problem.clone(), hash);
            }
            if let Some(job) = best.job.take() {
                best.grade.manifest = view.manifest_that_counts(&job)?;
            }
            let versions = best.grade.manifest.zip(current[problem]);
            best.is_outdated = versions.is_some_and(|(own, current)| own != current);
        }
        Ok(table)
    });
    Ok(marked.await?)
}
