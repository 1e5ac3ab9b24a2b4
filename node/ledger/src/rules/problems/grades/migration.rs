//! Steps of the [`Migration`]. Each returns its cost, in the unit of [`super::tidy`].

use bytes::Bytes;
use quorun_model::job::Job;

use super::{records, released, submissions};
use crate::grades::released::ReleasedGrades;
use crate::grades::{Assessment, Grade, Keeping, Migration};
use crate::keys::grades::MIGRATION;
use crate::keys::{self};
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;
use crate::view::{decode, malformed};

/// Returns the cost of a step that reads or writes this many bytes.
pub(super) const fn cost_of(bytes: u64) -> u64 {
    1 + (bytes >> 15)
}

/// Begins the migration, unless there can be no submissions.
pub(in crate::rules) fn begin<S: Store>(tx: &mut Transaction<S>) -> Result<(), StoreError> {
    for (from, to) in [keys::problems(None), keys::table(b'N')] {
        if tx.first(&from, &to)?.is_some() {
            return tx.put(MIGRATION.to_vec(), &Migration::Jobs(keys::jobs().0.into()));
        }
    }
    Ok(())
}

/// Keeps the result of a job that expires before the migration has ended.
pub(in crate::rules) fn job_expires<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
) -> Result<(), StoreError> {
    if job.problem.is_some() && matches!(tx.view().read(MIGRATION)?, Some(Migration::Jobs(_))) {
        submissions::adopt(tx, job)?;
    }
    released::keep(tx, job)
}

pub(super) fn step<S: Store>(
    tx: &mut Transaction<S>,
    migration: Migration,
) -> Result<u64, StoreError> {
    let successor = |key: &[u8]| Bytes::from([key, &[0]].concat());
    let (first, end) = keys::table(b'N');
    let mut cost = 1;
    let next = match migration {
        Migration::Jobs(from) => match tx.first(&from, &keys::jobs().1)? {
            Some((key, value)) => {
                let job: Job = decode(&key, &value)?;
                submissions::adopt(tx, &job)?;
                cost = cost_of(job.weight);
                Migration::Jobs(successor(&key))
            }
            None => Migration::Grades(first.into()),
        },
        Migration::Grades(from) => match tx.first(&from, &end)? {
            Some((key, value)) => {
                let record: ReleasedGrades = decode(&key, &value)?;
                // The key begins like that of a problem.
                let (author, _) = keys::parts_of_problem(&key).ok_or_else(|| malformed(&key))?;
                copy(tx, author, &record)?;
                cost += record.grades.len() as u64;
                Migration::Grades(successor(&key))
            }
            None => Migration::Removing,
        },
        Migration::Removing => {
            match tx.first(&first, &end)? {
                Some((key, _)) => released::remove_record(tx, &key).map(drop)?,
                None => tx.remove(MIGRATION.to_vec())?,
            }
            return Ok(cost);
        }
    };
    tx.put(MIGRATION.to_vec(), &next)?;
    Ok(cost)
}

fn copy<S: Store>(
    tx: &mut Transaction<S>,
    author: &str,
    record: &ReleasedGrades,
) -> Result<(), StoreError> {
    let mut dropped = record.dropped;
    let problem = tx.view().problem(author, &record.problem)?;
    for old in &record.grades {
        // The released rules give a problem the expiring jobs of a removed one with its name.
        let is_inherited = problem.as_ref().is_some_and(|problem| {
            old.submitted_ms < problem.created_ms
                && old.manifest != Some(problem.content.manifest.hash)
        });
        if is_inherited || tx.view().stored_grade(old.job)?.is_some() {
            continue;
        }
        let grade = Grade {
            id: old.job,
            owner: record.owner.clone(),
            end_user: record.end_user.clone().unwrap_or_default(),
            author: author.to_owned(),
            problem: record.problem.clone(),
            series: records::series(tx, author, &record.problem, old.job)?,
            submitted_ms: old.submitted_ms,
            language: None,
            labels: Vec::new(),
            job: old.job,
            result: old.result,
            assessment: Assessment {
                hash: old.manifest,
                ..Assessment::default()
            },
            program: Keeping::NotKept,
            bytes: 0,
            dropped: std::mem::take(&mut dropped),
        };
        records::write(tx, &grade)?;
    }
    Ok(())
}
