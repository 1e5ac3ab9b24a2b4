//! Grades by the rules of version 0.3.0. They begin where a job expires, and end with the problem or
//! the end user.

use quorun_model::RULES_RECORDS;
use quorun_model::job::{Job, Judgement};

use crate::grades::released::{MAX_END_USER_RECORDS, ReleasedGrade, ReleasedGrades};
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;
use crate::{keys, view};

/// Keeps the result of a job that expires, if it is a submission to a shared problem or by an end user.
pub(in crate::rules) fn keep<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
) -> Result<(), StoreError> {
    let is_graded = job.end_user.is_some() || job.sharer().is_some() && job.owner.is_some();
    let Some(name) = job.problem_name().filter(|_| is_graded) else {
        return Ok(());
    };
    let sharer = job.owner_of_tests();
    if tx.counters.rules < RULES_RECORDS
        || job.rejudge.is_some()
        || job.samples_only
        || tx.view().has_grades_under(tx.counters.rules)?
        || tx.view().problem(sharer, name)?.is_none()
    {
        return Ok(());
    }

    let owner = job.owner_name();
    let mut end_user = job.end_user.as_deref();
    if let Some(own) = end_user
        && !add_to_index(tx, owner, own, &keys::grades(sharer, name, owner, end_user))?
    {
        end_user = None;
    }

    let key = keys::grades(sharer, name, owner, end_user);
    let mut grades = tx.view().read(&key)?.unwrap_or_else(|| ReleasedGrades {
        problem: name.to_owned(),
        owner: owner.to_owned(),
        end_user: end_user.map(str::to_owned),
        ..ReleasedGrades::default()
    });
    let mut evicted = Vec::from_iter(grades.grades.iter().map(|grade| grade.job));
    evicted.push(job.id);
    grades.add(ReleasedGrade {
        job: job.id,
        submitted_ms: job.submitted_ms,
        result: Judgement::that_counts(job),
        manifest: tx.view().manifest_that_counts(job)?,
    });
    // The migration must not count a submission both as a grade and as dropped.
    evicted.retain(|id| grades.grades.iter().all(|grade| grade.job != *id));
    if let Some(id) = evicted.pop()
        && tx.view().stored_grade(id)?.is_some()
    {
        grades.dropped -= 1;
    }
    tx.put(key, &grades)
}

/// Adds the key of a record to the index by end user. Returns `false` if the owner has no room for it.
pub(in crate::rules) fn add_to_index<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
    end_user: &str,
    record: &[u8],
) -> Result<bool, StoreError> {
    let key = keys::end_users::grade(owner, end_user, record);
    if tx.view().read::<()>(&key)?.is_some() {
        return Ok(true);
    }
    let count_key = keys::end_users::grade_count(owner);
    let count: u64 = tx.view().read(&count_key)?.unwrap_or_default();
    if count >= MAX_END_USER_RECORDS {
        return Ok(false);
    }
    tx.put(count_key, &(count + 1))?;
    tx.put_new(key, &());
    Ok(true)
}

/// Removes the grades of a problem.
pub(in crate::rules) fn remove<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
    name: &str,
) -> Result<(), StoreError> {
    let (from, to) = keys::grades_of(owner, Some(name));
    while let Some((key, _)) = tx.first(&from, &to)? {
        remove_record(tx, &key)?;
    }
    Ok(())
}

/// Removes the record with this key, and returns the number of its grades.
pub(in crate::rules) fn remove_record<S: Store>(
    tx: &mut Transaction<S>,
    key: &[u8],
) -> Result<u64, StoreError> {
    let record: ReleasedGrades = tx.view().read(key)?.ok_or_else(|| view::malformed(key))?;
    if let Some(name) = &record.end_user {
        tx.remove(keys::end_users::grade(&record.owner, name, key))?;
        let count_key = keys::end_users::grade_count(&record.owner);
        match tx.view().read::<u64>(&count_key)? {
            Some(count) if count > 1 => tx.put(count_key, &(count - 1))?,
            _ => tx.remove(count_key)?,
        }
    }
    tx.remove(key.to_vec())?;
    Ok(record.grades.len() as u64)
}
