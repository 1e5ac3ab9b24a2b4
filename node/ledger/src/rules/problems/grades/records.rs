//! Writes of grades and their parts, which keep the indexes and the totals consistent.

use bytes::Bytes;
use quorun_model::job::{JobId, JobSpec};

use crate::grades::{Grade, GradeTotals, Keeping, Report, Series};
use crate::keys::Range;
use crate::keys::grades::{self as keys, Measure};
use crate::store::{Store, StoreError};
use crate::stored_size;
use crate::transaction::Transaction;
use crate::view::decode;

/// Returns the series of a problem. If it has none, the submission `first` begins it.
pub(super) fn series<S: Store>(
    tx: &mut Transaction<S>,
    author: &str,
    problem: &str,
    first: JobId,
) -> Result<Series, StoreError> {
    let key = keys::series(author, problem);
    if let Some(series) = tx.view().read(&key)? {
        return Ok(series);
    }
    tx.put_new(key, &first);
    Ok(first)
}

/// Writes a new or changed grade.
pub(in crate::rules) fn write<S: Store>(
    tx: &mut Transaction<S>,
    grade: &Grade,
) -> Result<(), StoreError> {
    let cell = keys::cell_of(grade);
    let key = keys::entry(&cell, grade.id);
    let old: Option<Grade> = tx.view().read(&key)?;
    if old.is_none() {
        let start = Bytes::from(cell.0);
        for entry in keys::result_entries(grade) {
            tx.put(entry, &start)?;
        }
    }

    let before = old.as_ref().map(keys::index_entries).unwrap_or_default();
    let after = keys::index_entries(grade);
    for entry in before.iter().filter(|entry| !after.contains(entry)) {
        tx.remove(entry.clone())?;
    }
    let pointer = Bytes::from(key.clone());
    for entry in after.into_iter().filter(|entry| !before.contains(entry)) {
        tx.put(entry, &pointer)?;
    }

    let counted = old.as_ref().map(GradeTotals::of).unwrap_or_default();
    count(tx, grade, counted, GradeTotals::of(grade))?;
    tx.put(key, grade)?;
    if old.is_some_and(|old| old.result.is_some()) != grade.result.is_some() {
        index_repetition(tx, grade)?;
    }
    Ok(())
}

/// Returns the two oldest finished grades of a cell.
pub(super) fn first_pair<S: Store>(
    tx: &Transaction<S>,
    cell: &Range,
) -> Result<Option<(Grade, Grade)>, StoreError> {
    let mut from = cell.0.clone();
    let mut previous = None;
    while let Some((key, value)) = tx.first(&from, &cell.1)? {
        let grade: Grade = decode(&key, &value)?;
        if grade.result.is_some() {
            if let Some(earlier) = previous {
                return Ok(Some((earlier, grade)));
            }
            previous = Some(grade);
        }
        from = [&key[..], &[0]].concat();
    }
    Ok(None)
}

/// Records whether the cell of a grade has several finished ones.
fn index_repetition<S: Store>(tx: &mut Transaction<S>, grade: &Grade) -> Result<(), StoreError> {
    let cell = keys::cell_of(grade);
    let entry = keys::repeated_entry(grade);
    if first_pair(tx, &cell)?.is_some() {
        tx.put(entry, &Bytes::from(cell.0))
    } else {
        tx.remove(entry)
    }
}

/// Adds to the lost scores in an owner's totals, which have this key and end with its last grade.
pub(in crate::rules) fn count_lost<S: Store>(
    tx: &mut Transaction<S>,
    key: &[u8],
    lost: u64,
) -> Result<(), StoreError> {
    let Some(mut totals) = tx.view().read::<GradeTotals>(key)? else {
        return Ok(());
    };
    totals.lost += lost;
    tx.put(key.to_vec(), &totals)
}

/// Removes a grade, which must be as it is stored, with its parts.
pub(super) fn remove<S: Store>(tx: &mut Transaction<S>, grade: &Grade) -> Result<(), StoreError> {
    remove_parts(tx, grade.id)?;
    for entry in keys::index_entries(grade) {
        tx.remove(entry)?;
    }
    let cell = keys::cell_of(grade);
    tx.remove(keys::entry(&cell, grade.id))?;
    if tx.first(&cell.0, &cell.1)?.is_none() {
        for entry in keys::result_entries(grade) {
            tx.remove(entry)?;
        }
    }
    if grade.result.is_some() {
        index_repetition(tx, grade)?;
    }
    count(tx, grade, GradeTotals::of(grade), GradeTotals::default())
}

/// Removes the program and the reports of a grade.
pub(super) fn remove_parts<S: Store>(tx: &mut Transaction<S>, id: JobId) -> Result<(), StoreError> {
    let reports = Vec::from_iter(tx.view().pairs(keys::reports(id)));
    for pair in reports {
        tx.remove(pair?.0.to_vec())?;
    }
    tx.remove(keys::program(id))
}

/// Gives a grade its program. The caller must write the grade, here and in the next two functions.
pub(in crate::rules) fn add_program<S: Store>(
    tx: &mut Transaction<S>,
    grade: &mut Grade,
    program: &JobSpec,
) -> Result<(), StoreError> {
    grade.program = Keeping::Kept;
    grade.bytes += stored_size::of_grade_part(program);
    tx.put(keys::program(grade.id), program)
}

/// Adds the report of a job if the grade has its program, which a report can quote.
pub(in crate::rules) fn add_report<S: Store>(
    tx: &mut Transaction<S>,
    grade: &mut Grade,
    job: JobId,
    report: &Report,
) -> Result<(), StoreError> {
    if grade.program != Keeping::Kept {
        return Ok(());
    }
    remove_report(tx, grade, job)?;
    grade.bytes += stored_size::of_grade_part(report);
    tx.put(keys::report(grade.id, job), report)
}

pub(super) fn remove_report<S: Store>(
    tx: &mut Transaction<S>,
    grade: &mut Grade,
    job: JobId,
) -> Result<(), StoreError> {
    let key = keys::report(grade.id, job);
    let Some(report) = tx.view().read::<Report>(&key)? else {
        return Ok(());
    };
    grade.bytes = grade
        .bytes
        .saturating_sub(stored_size::of_grade_part(&report));
    tx.remove(key)
}

/// Changes the share of a grade in the totals of its owner and its end user.
fn count<S: Store>(
    tx: &mut Transaction<S>,
    grade: &Grade,
    old: GradeTotals,
    new: GradeTotals,
) -> Result<(), StoreError> {
    if old == new {
        return Ok(());
    }
    let Grade {
        owner, end_user, ..
    } = grade;
    let mut change = |key: Vec<u8>| {
        let before: GradeTotals = tx.view().read(&key)?.unwrap_or_default();
        let after = before.replace(old, new);
        match after.grades {
            0 => tx.remove(key)?,
            _ => tx.put(key, &after)?,
        }
        Ok::<_, StoreError>((before, after))
    };
    change(keys::owner_totals(owner))?;
    let (before, after) = change(keys::end_user_totals(owner, end_user))?;

    for (measure, before, after) in [
        (Measure::Grades, before.grades, after.grades),
        (Measure::Bytes, before.bytes, after.bytes),
    ] {
        if before == after {
            continue;
        }
        tx.remove(keys::holder(owner, measure, before, end_user))?;
        if after > 0 {
            tx.put(keys::holder(owner, measure, after, end_user), end_user)?;
        }
    }
    Ok(())
}
