//! The grades of a rebuilt ledger.

use quorun_model::RULES_ATTEMPTS;
use quorun_model::job::{Job, JobId};

use super::rebuild::NewLedger;
use super::{Losses, Remains};
use crate::grades::released::ReleasedGrades;
use crate::grades::{Grade, GradeTotals, Keeping, Migration};
use crate::keys::grades::MIGRATION;
use crate::keys::{self};
use crate::rules::problems::grades::{self, migration, records, released};
use crate::store::{Store as _, StoreError};
use crate::view::malformed;

/// Copies the grades, after the problems and the jobs. Those of a lost problem stay, and belong to it
/// when it is stored again.
pub(super) fn copy_grades(
    tx: &mut NewLedger<'_>,
    old: &Remains,
    losses: &mut Losses,
) -> Result<(), StoreError> {
    let mut has_released = false;
    old.each(keys::table(b'N'), |key, record: ReleasedGrades| {
        has_released = true;
        if let Some(end_user) = &record.end_user {
            released::add_to_index(tx, &record.owner, end_user, key)?;
        }
        tx.put(key.to_vec(), &record)
    })?;
    if let Some(migration) = old.view().read::<Migration>(MIGRATION)? {
        tx.put(MIGRATION.to_vec(), &migration)?;
    } else if has_released && tx.counters.rules >= RULES_ATTEMPTS {
        migration::begin(tx)?;
    }

    old.each(keys::grades::all(), |_, grade| {
        copy_grade(tx, old, grade, losses)
    })?;

    old.each(keys::grades::owners(), |key, totals: GradeTotals| {
        records::count_lost(tx, key, totals.lost)
    })?;

    // A job that still exists has all that its lost grade had. One that has given way to the quota
    // must not return. Without the counters, the ledger may have had older rules.
    old.each(keys::jobs(), |_, job: Job| {
        let indexed = old.get(&keys::grades::entry(&keys::grades::by_id(), job.id));
        let needs_grade = !matches!(indexed, Ok(None)) || old.may_lack(keys::COUNTERS);
        match tx.view().job(job.id)? {
            Some(job) if needs_grade || job.rejudge.is_some() => grades::adopt(tx, &job),
            _ => Ok(()),
        }
    })?;

    for pair in old.view().pairs(keys::grades::by_id()) {
        let (key, _) = pair?;
        let id = id_in(&key)?;
        if old.view().stored_grade(id)?.is_none() && tx.view().stored_grade(id)?.is_none() {
            losses.add(format!("submission {id}"));
        }
    }
    Ok(())
}

fn id_in(key: &[u8]) -> Result<JobId, StoreError> {
    keys::job_of_owned(key).ok_or_else(|| malformed(key))
}

fn copy_grade(
    tx: &mut NewLedger<'_>,
    old: &Remains,
    mut grade: Grade,
    losses: &mut Losses,
) -> Result<(), StoreError> {
    let id = grade.id;
    let series = keys::grades::series(&grade.author, &grade.problem);
    let ended = keys::grades::entry(&keys::grades::ended_series(), grade.series);
    let is_current = if old.may_lack(&series) {
        old.view().read::<String>(&ended)?.is_none()
    } else {
        old.view().read(&series)? == Some(grade.series)
    };
    if !is_current {
        return Ok(());
    }
    let may_be_removed = old.may_lack(&series) && old.may_lack(&ended);
    if may_be_removed || grade.result.is_none() && tx.view().job(id)?.is_none() {
        losses.add(format!("submission {id}"));
        return Ok(());
    }

    tx.put(series, &grade.series)?;
    grade.bytes = 0;
    if let Some(program) = old.view().read(&keys::grades::program(id))? {
        records::add_program(tx, &mut grade, &program)?;
    } else if grade.program == Keeping::Kept {
        losses.add(format!("program of submission {id}"));
        grade.program = Keeping::NotKept;
    }
    old.each(keys::grades::reports(id), |key, report| {
        records::add_report(tx, &mut grade, id_in(key)?, &report)
    })?;
    records::write(tx, &grade)
}
