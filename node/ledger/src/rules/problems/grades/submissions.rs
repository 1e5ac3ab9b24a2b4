//! The grade of a submission through the lives of its jobs.

use quorun_model::RULES_ATTEMPTS;
use quorun_model::file::FileHash;
use quorun_model::job::{Job, JobId, JobSpec, Judgement};

use super::records;
use crate::grades::{Assessment, Grade, Keeping, Report};
use crate::keys::grades as keys;
use crate::problem::ProblemContent;
use crate::rejudging::RejudgedJob;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;

/// Number of replaced versions of a problem that are remembered.
const EARLIER_VERSIONS: usize = 16;

/// Hashes of manifests and of what judges in them, newest first.
type Versions = Vec<(FileHash, FileHash)>;

/// Remembers what judges in a replaced version of a problem, for jobs that were prepared with it and
/// are not yet accepted.
pub(in crate::rules) fn version_replaced<S: Store>(
    tx: &mut Transaction<S>,
    author: &str,
    problem: &str,
    old: &ProblemContent,
) -> Result<(), StoreError> {
    let Some(judging) = old.judging else {
        return Ok(());
    };
    let key = keys::earlier_versions(author, problem);
    let mut versions: Versions = tx.view().read(&key)?.unwrap_or_default();
    versions.insert(0, (old.manifest.hash, judging));
    versions.truncate(EARLIER_VERSIONS);
    tx.put(key, &versions)
}

/// Returns what judges a job, even if its problem has just been replaced.
fn assessment_of<S: Store>(
    tx: &Transaction<S>,
    author: &str,
    problem: &str,
    spec: &JobSpec,
    current: &ProblemContent,
) -> Result<Assessment, StoreError> {
    let mut assessment = Assessment::of(spec, current);
    if assessment.hash != Some(current.judging_hash()) {
        let key = keys::earlier_versions(author, problem);
        let versions: Versions = tx.view().read(&key)?.unwrap_or_default();
        if let Some((_, judging)) = versions
            .into_iter()
            .find(|(manifest, _)| assessment.hash == Some(*manifest))
        {
            assessment.hash = Some(judging);
        }
    }
    Ok(assessment)
}

/// Returns whether a job is a submission to a problem or judges one again, under rules with grades.
const fn is_graded<S>(tx: &Transaction<S>, job: &Job) -> bool {
    tx.counters.rules >= RULES_ATTEMPTS && job.problem.is_some() && !job.samples_only
}

/// Gives a new job its grade, or records that it has a copy of a submission's program.
pub(in crate::rules) fn accepted<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
    spec: &JobSpec,
) -> Result<(), StoreError> {
    if !is_graded(tx, job) {
        return Ok(());
    }
    if let Some(rejudge) = job.rejudge {
        return tx.put(keys::entry(&keys::copies(rejudge.job), job.id), &job.id);
    }
    let author = job.owner_of_tests();
    let name = job.problem_name().unwrap_or_default();
    let Some(problem) = tx.view().problem(author, name)? else {
        return Ok(());
    };
    if tx.view().stored_grade(job.id)?.is_some() {
        return Ok(());
    }

    let mut grade = Grade {
        id: job.id,
        owner: job.owner_name().to_owned(),
        end_user: job.end_user.clone().unwrap_or_default(),
        author: author.to_owned(),
        problem: name.to_owned(),
        series: records::series(tx, author, name, job.id)?,
        submitted_ms: job.submitted_ms,
        language: Some(job.language.clone()),
        labels: job.labels.clone(),
        job: job.id,
        result: None,
        assessment: assessment_of(tx, author, name, spec, &problem.content)?,
        program: Keeping::NotKept,
        bytes: 0,
        dropped: 0,
    };
    // Stored files expire, and their owner can remove them.
    let is_inline = spec
        .files
        .iter()
        .all(|file| file.content.stored().is_none());
    if is_inline && !problem.content.discards_programs {
        records::add_program(tx, &mut grade, &program_of(spec))?;
    }
    records::write(tx, &grade)
}

/// Returns a submission without the parts that a rejudging replaces.
fn program_of(spec: &JobSpec) -> JobSpec {
    let mut program = JobSpec {
        callback: None,
        labels: Vec::new(),
        trace: None,
        ..spec.clone()
    };
    if let Some(environment) = &mut program.environment {
        environment.build = None;
    }
    program
}

/// Records the result of a submission's first job, or the report of one that judges it again. The
/// job and its output must be written.
pub(in crate::rules) fn finished<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
) -> Result<(), StoreError> {
    if !is_graded(tx, job) {
        return Ok(());
    }
    let id = job.rejudge.map_or(job.id, |rejudge| rejudge.job);
    let (Some(mut grade), Some(outcome)) = (tx.view().stored_grade(id)?, &job.outcome) else {
        return Ok(());
    };
    let output = tx.view().output(job.id)?.unwrap_or_default();
    if grade.job == job.id {
        grade.result = Judgement::of(job);
        grade.assessment.add_measurements(outcome, &output);
    }
    if let Some(report) = Report::of(outcome, &output) {
        records::add_report(tx, &mut grade, job.id, &report)?;
    }
    records::write(tx, &grade)
}

/// Forgets a job that has judged a submission again.
pub(in crate::rules) fn job_removed<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
) -> Result<(), StoreError> {
    match job.rejudge {
        Some(rejudge) => tx.remove(keys::entry(&keys::copies(rejudge.job), job.id)),
        None => Ok(()),
    }
}

/// Returns what judges a job for the submission `id`, if that has a grade.
pub(in crate::rules) fn assess<S: Store>(
    tx: &Transaction<S>,
    id: JobId,
    spec: &JobSpec,
) -> Result<Option<Assessment>, StoreError> {
    let Some(grade) = tx.view().grade(id)? else {
        return Ok(None);
    };
    let problem = tx.view().problem(&grade.author, &grade.problem)?;
    problem
        .map(|problem| assessment_of(tx, &grade.author, &grade.problem, spec, &problem.content))
        .transpose()
}

/// Makes the result of a later job count for a submission.
pub(in crate::rules) fn replace<S: Store>(
    tx: &mut Transaction<S>,
    id: JobId,
    new: &RejudgedJob,
) -> Result<(), StoreError> {
    let Some(mut grade) = tx.view().stored_grade(id)? else {
        return Ok(());
    };
    let old = std::mem::replace(&mut grade.job, new.job);
    records::remove_report(tx, &mut grade, old)?;
    grade.result = new.after;
    if let Some(assessment) = &new.assessment {
        grade.assessment = assessment.clone();
        return records::write(tx, &grade);
    }

    // The job is older than the grade, so only its own records know more.
    grade.assessment = match tx.view().spec(new.job)? {
        Some(spec) => assess(tx, id, &spec)?.unwrap_or_default(),
        None => Assessment::default(),
    };
    records::write(tx, &grade)?;
    match tx.view().job(new.job)? {
        Some(job) => finished(tx, &job),
        None => Ok(()),
    }
}

/// Removes the report of a job whose rejudging is removed, unless its result counts.
pub(in crate::rules) fn discard_report<S: Store>(
    tx: &mut Transaction<S>,
    id: JobId,
    job: JobId,
) -> Result<(), StoreError> {
    match tx.view().stored_grade(id)? {
        Some(mut grade) if grade.job != job => {
            records::remove_report(tx, &mut grade, job)?;
            records::write(tx, &grade)
        }
        _ => Ok(()),
    }
}

/// Gives a job in any state the grade that it lacks.
pub(in crate::rules) fn adopt<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
) -> Result<(), StoreError> {
    if !is_graded(tx, job)
        || tx.view().stored_grade(job.id)?.is_some()
        || job.rejudge.is_none() && !tx.view().has_current_problem(job)?
    {
        return Ok(());
    }
    let Some(spec) = tx.view().spec(job.id)? else {
        return Ok(());
    };
    accepted(tx, job, &spec)?;
    if job.rejudge.is_some() {
        return Ok(());
    }

    finished(tx, job)?;
    let (Some(new), Some(before)) = (&job.replaced_by, Judgement::of(job)) else {
        return Ok(());
    };
    let new = RejudgedJob {
        job: new.job,
        before,
        after: Some(new.result),
        assessment: None,
    };
    replace(tx, job.id, &new)
}

/// Removes the grade of a submission, if it has one.
pub(in crate::rules) fn remove<S: Store>(
    tx: &mut Transaction<S>,
    id: JobId,
) -> Result<(), StoreError> {
    match tx.view().stored_grade(id)? {
        Some(grade) => records::remove(tx, &grade),
        None => Ok(()),
    }
}
