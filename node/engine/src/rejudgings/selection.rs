//! Selection of the jobs that a rejudging judges next.
//!
//! The ledger enforces the limits of the queue and of each owner. Beyond that, all rejudgings together
//! leave half of the queue, and half of an owner's jobs, to submissions.
//!
//! The selection pauses at a job that has not finished, because the problem's earlier version may
//! still judge it. Its verdict then decides, like any other, whether it is selected. A queued
//! job may fit no node, so the wait for it ends after [`QUEUE_WAIT_MS`].

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use quorun_consensus::Records;
use quorun_ledger::grades::Grade;
use quorun_ledger::rejudging::{Phase, Rejudging};
use quorun_ledger::{JobFilter, Problem, QueueBound, StoreError, View, stored_size};
use quorun_model::{Job, JobId, JobSpec, JobState};

use super::SCANNED;

/// Age of a rejudging up to which it waits for jobs in the queue, in milliseconds.
const QUEUE_WAIT_MS: u64 = 600_000;

/// Maximum number of unfinished new jobs of a rejudging.
const OPEN: u32 = 200;

/// Numbers of unfinished new jobs, by the owner of their rejudging.
#[derive(Clone, Debug, Default)]
pub(super) struct OpenJobs(BTreeMap<Option<String>, u64>);

impl OpenJobs {
    pub(super) fn of<'a>(rejudgings: impl Iterator<Item = &'a Rejudging>) -> Self {
        let mut open = Self::default();
        for record in rejudgings.filter(|record| record.phase != Phase::Removing) {
            open.add(record, u64::from(record.jobs - record.finished));
        }
        open
    }

    fn add(&mut self, record: &Rejudging, jobs: u64) {
        *self.0.entry(record.selection.owner.clone()).or_default() += jobs;
    }

    /// Returns whether a rejudging may get another batch now.
    pub(super) fn has_room(&self, record: &Rejudging, queue: QueueBound) -> bool {
        record.jobs - record.finished <= OPEN / 2 && self.0.values().sum::<u64>() < half(queue.jobs)
    }

    /// Returns how many of the jobs can be those of this owner.
    fn at_most(&self, owner: &str) -> u64 {
        let of = |owner: Option<String>| self.0.get(&owner).copied().unwrap_or(0);
        of(None) + of(Some(owner.to_owned()))
    }
}

fn half(limit: u64) -> u64 {
    (limit / 2).max(1)
}

/// A job or a submission that is judged again.
pub(super) struct Selected {
    pub id: JobId,
    /// The job whose result counts now.
    pub counted: JobId,
    /// The submitted program. If that is gone, the ledger only counts the submission.
    pub spec: Option<JobSpec>,
    /// The current version of its problem.
    pub problem: Option<Problem>,
}

/// An item that the list of a rejudging names, or its filter finds.
enum Candidate {
    Job(Box<Job>),
    Grade(Box<Grade>),
}

/// The jobs that a rejudging judges next.
pub(super) struct Batch {
    pub found: Vec<Selected>,
    /// Position behind them, unless they are the last ones.
    pub next: Option<JobId>,
}

/// Selects the next jobs, and adds them to `open`. Returns `None` if the first has to wait.
pub(super) fn select(
    view: &View<Records>,
    record: &Rejudging,
    queue: QueueBound,
    age_ms: u64,
    open: &mut OpenJobs,
) -> Result<Option<Batch>, StoreError> {
    let (candidates, next) = candidates(view, record)?;
    let counters = view.counters()?;
    let (mut queued, mut bytes) = (counters.queued, counters.queued_bytes);
    let mut loads = BTreeMap::new();
    let (mut found, mut behind) = (Vec::new(), record.behind);
    for (id, candidate) in candidates {
        let unfinished = unfinished_job(view, record, &candidate)?;
        if unfinished.is_some_and(|job| job.state == JobState::Running || age_ms < QUEUE_WAIT_MS) {
            let next = behind;
            return Ok((next != record.behind).then_some(Batch { found, next }));
        }
        let selected = match candidate {
            Candidate::Job(job) => select_job(view, record, &job)?,
            Candidate::Grade(grade) => select_grade(view, record, &grade)?,
        };
        if let Some(Selected {
            spec: Some(spec), ..
        }) = &selected
        {
            let size = stored_size::of_submission(spec, None);
            let mut fits =
                open.has_room(record, queue) && queue.refuses(queued, bytes, size).is_none();
            if let Some(owner) = &spec.owner {
                let load = match loads.entry(owner.name.clone()) {
                    Entry::Occupied(load) => load.into_mut(),
                    Entry::Vacant(load) => load.insert(view.owner_load(&owner.name)?),
                };
                let held = open.at_most(&owner.name).min(load.unfinished);
                fits &= owner.max_jobs.is_none_or(|most| held < half(most))
                    && load.refuses(owner, size, Some(queue)).is_none();
                load.unfinished += 1;
                load.queued += 1;
                load.queued_bytes += size;
            }
            if !fits {
                let next = behind;
                return Ok((next != record.behind).then_some(Batch { found, next }));
            }
            (queued, bytes) = (queued + 1, bytes + size);
            open.add(record, 1);
        }
        found.extend(selected);
        behind = Some(id);
    }
    Ok((next.is_none() || next != record.behind).then_some(Batch { found, next }))
}

/// Returns the next candidates, and the position behind them, unless they are the last ones.
/// Submissions to problems are found by their grades, except before the migration.
fn candidates(
    view: &View<Records>,
    record: &Rejudging,
) -> Result<(BTreeMap<JobId, Candidate>, Option<JobId>), StoreError> {
    let selection = &record.selection;
    let limit = OPEN.saturating_sub(record.jobs - record.finished) as usize;
    let has_grades = view.has_grades()?;
    let mut jobs = Vec::new();
    let mut grades = Vec::new();
    // Positions from which on candidates may be missing.
    let mut ends = Vec::new();

    if selection.jobs.is_empty() {
        if !has_grades || selection.problems.is_empty() {
            let filter = JobFilter {
                states: BTreeSet::new(),
                ..selection.filter()
            };
            let page = view.jobs(&filter, record.behind, limit, SCANNED)?;
            jobs = page.jobs;
            ends.extend(page.next);
        }
        if has_grades {
            let filter = JobFilter {
                problems: selection.problems.clone(),
                ..selection.filter()
            };
            let page = view.grades(&filter, record.behind, limit, SCANNED)?;
            grades = page.grades;
            ends.extend(page.next);
        }
    } else {
        let mut left = selection
            .jobs
            .iter()
            .filter(|id| Some(**id) > record.behind);
        let ids: Vec<JobId> = left.by_ref().take(limit).copied().collect();
        ends.extend(left.next().and(ids.last().copied()));
        for id in ids {
            jobs.extend(view.job(id)?);
            grades.extend(view.grade(id)?);
        }
    }

    jobs.retain(|job| !has_grades || job.problem.is_none());
    let jobs = jobs
        .into_iter()
        .map(|job| (job.id, Candidate::Job(Box::new(job))));
    let grades = grades
        .into_iter()
        .map(|grade| (grade.id, Candidate::Grade(Box::new(grade))));
    let mut found = BTreeMap::from_iter(jobs.chain(grades));
    if found.len() > limit {
        ends.extend(found.keys().take(limit).next_back());
    }
    let next = ends.into_iter().min();
    found.retain(|id, _| next.is_none_or(|last| *id <= last));
    Ok((found, next))
}

/// Returns the job of a candidate if it has not finished, and may be selected when it has.
fn unfinished_job(
    view: &View<Records>,
    record: &Rejudging,
    candidate: &Candidate,
) -> Result<Option<Job>, StoreError> {
    let job = match candidate {
        Candidate::Job(job) => Some(Job::clone(job)),
        Candidate::Grade(grade) if grade.result.is_none() => view.job(grade.id)?,
        Candidate::Grade(_) => None,
    };
    match job {
        Some(job) if is_unfinished(view, record, &job)? => Ok(Some(job)),
        _ => Ok(None),
    }
}

fn is_unfinished(view: &View<Records>, record: &Rejudging, job: &Job) -> Result<bool, StoreError> {
    Ok(job.state != JobState::Finished
        && job.submitted_ms <= record.created_ms
        && record.selection.may_have(job)
        && !job.samples_only
        && view.spec(job.id)?.is_some_and(|spec| !spec.interactive))
}

/// Returns the oldest job that a rejudging waits for, or has left out because it has not finished.
pub(super) fn first_unfinished(
    view: &View<Records>,
    record: &Rejudging,
) -> Result<Option<JobId>, StoreError> {
    let selection = &record.selection;
    let filter = JobFilter {
        states: [JobState::Queued, JobState::Running].into(),
        ..selection.filter()
    };
    for job in view.jobs(&filter, None, SCANNED, SCANNED)?.jobs {
        let is_named = selection.jobs.is_empty() || selection.jobs.binary_search(&job.id).is_ok();
        if is_named && is_unfinished(view, record, &job)? {
            return Ok(Some(job.id));
        }
    }
    Ok(None)
}

fn select_grade(
    view: &View<Records>,
    record: &Rejudging,
    grade: &Grade,
) -> Result<Option<Selected>, StoreError> {
    let problem = view.problem(&grade.author, &grade.problem)?;
    let verdicts = &record.selection.verdicts;
    let has_verdict = grade
        .result
        .is_some_and(|result| verdicts.is_empty() || verdicts.contains(&result.verdict));
    if !record.selection.has_grade(grade) || !has_verdict || problem.is_none() {
        return Ok(None);
    }
    Ok(Some(Selected {
        id: grade.id,
        counted: grade.job,
        spec: view.program(grade.id)?,
        problem,
    }))
}

fn select_job(
    view: &View<Records>,
    record: &Rejudging,
    job: &Job,
) -> Result<Option<Selected>, StoreError> {
    if !record.selection.has(job) || job.samples_only {
        return Ok(None);
    }
    // What was said to an interactive program cannot be said again.
    let Some(spec) = view.spec(job.id)?.filter(|spec| !spec.interactive) else {
        return Ok(None);
    };
    let problem = match job.problem_name() {
        // The job's own version of a removed problem would undo all later corrections.
        Some(_) if !view.has_current_problem(job)? => return Ok(None),
        Some(name) => view.problem(job.owner_of_tests(), name)?,
        None => None,
    };
    Ok(Some(Selected {
        id: job.id,
        counted: job.replaced_by.as_ref().map_or(job.id, |new| new.job),
        spec: Some(spec),
        problem,
    }))
}
