//! Enforcement of an owner's quota, at the cost of the end user who holds the most. Submissions
//! without an end user count as those of one more.

use bytes::Bytes;
use quorun_model::RULES_SAFE_DEFAULTS;

use super::anonymous::{Anonymous, is_protected};
use super::migration::cost_of;
use super::records;
use crate::grades::{Grade, Keeping, rank};
use crate::keys::grades::{self as keys, Measure};
use crate::rules::retention::purge;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;
use crate::view::decode;

fn largest_holder<S: Store>(
    tx: &Transaction<S>,
    owner: &str,
    measure: Measure,
) -> Result<String, StoreError> {
    let (from, to) = keys::holders(owner, measure);
    let (key, value) = tx.first(&from, &to)?.ok_or_else(|| miscounted(owner))?;
    decode(&key, &value)
}

fn miscounted(owner: &str) -> StoreError {
    StoreError::Inconsistent(format!(
        "the totals of {owner:?} count grades that are not there"
    ))
}

/// Removes the oldest program that has failed, or else the oldest one. Returns the cost of that.
pub(super) fn drop_program<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
) -> Result<u64, StoreError> {
    let end_user = largest_holder(tx, owner, Measure::Bytes)?;
    let first = tx
        .view()
        .first_grade(&keys::with_program(owner, &end_user))?;
    let mut grade = first.ok_or_else(|| miscounted(owner))?;
    records::remove_parts(tx, grade.id)?;
    grade.program = Keeping::OverQuota;
    let bytes = std::mem::take(&mut grade.bytes);
    records::write(tx, &grade)?;
    Ok(cost_of(bytes))
}

/// Returns whether the later of two grades is the one to keep. Of equal results, the earlier one meets
/// more deadlines, but is worth less if other tests have judged it or it cannot be rejudged.
fn supersedes(later: &Grade, earlier: &Grade) -> bool {
    if rank(later.result) != rank(earlier.result) {
        return rank(later.result) > rank(earlier.result);
    }
    later.assessment.hash != earlier.assessment.hash
        || later.assessment.environment != earlier.assessment.environment
        || later.program == Keeping::Kept && earlier.program != Keeping::Kept
}

/// Removes the worse of two grades for the same problem, so that the best score stays. If no end user
/// has such a pair, removes the oldest finished grade. Returns the cost, or `None` if there is none.
///
/// A protected grade only loses its end user then. It so joins the owner's own, where it can form a pair.
pub(super) fn drop_grade<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
) -> Result<Option<u64>, StoreError> {
    let end_user = largest_holder(tx, owner, Measure::Grades)?;
    let mut kept = None;
    let dropped = if let Some((earlier, later)) = find_pair(tx, owner, &end_user)? {
        let (worse, mut better) = if supersedes(&later, &earlier) {
            (earlier, later)
        } else {
            (later, earlier)
        };
        better.dropped = better
            .dropped
            .saturating_add(worse.dropped)
            .saturating_add(1);
        records::write(tx, &better)?;
        worse
    } else if let Some(oldest) = next_to_lose(tx, owner, &end_user)? {
        records::count_lost(tx, &keys::owner_totals(owner), 1)?;
        kept = Anonymous::of(tx, &oldest)?;
        oldest
    } else {
        return Ok(None);
    };
    // Without the grade, an erasure of the end user would not find the copies of the program.
    let copies = purge::remove_submission(tx, dropped.id)?;
    if let Some(kept) = kept {
        kept.write(tx)?;
    }
    Ok(Some(cost_of(dropped.bytes) + copies))
}

/// Returns two finished grades of one cell of the owner, if possible of this end user.
fn find_pair<S: Store>(
    tx: &Transaction<S>,
    owner: &str,
    end_user: &str,
) -> Result<Option<(Grade, Grade)>, StoreError> {
    for (from, to) in [keys::repeated(&[owner, end_user]), keys::repeated(&[owner])] {
        if let Some((key, value)) = tx.first(&from, &to)? {
            let start: Bytes = decode(&key, &value)?;
            return records::first_pair(tx, &keys::starting_with(start.to_vec()));
        }
    }
    Ok(None)
}

/// Returns the grade whose score is lost. The protected grades of the owner itself cannot give way. If
/// it holds the most with those alone, the end user who holds the most after it loses one.
fn next_to_lose<S: Store>(
    tx: &Transaction<S>,
    owner: &str,
    end_user: &str,
) -> Result<Option<Grade>, StoreError> {
    let oldest = oldest_finished(tx, owner, end_user)?;
    if oldest.is_some() || !end_user.is_empty() || tx.counters.rules < RULES_SAFE_DEFAULTS {
        return Ok(oldest);
    }
    let Some(second) = tx
        .view()
        .pairs(keys::holders(owner, Measure::Grades))
        .nth(1)
    else {
        return Ok(None);
    };
    let (key, value) = second?;
    oldest_finished(tx, owner, &decode::<String>(&key, &value)?)
}

fn oldest_finished<S: Store>(
    tx: &Transaction<S>,
    owner: &str,
    end_user: &str,
) -> Result<Option<Grade>, StoreError> {
    let all = keys::by_submitter(owner, end_user);
    let mut rest = all.clone();
    while let Some(grade) = tx.view().first_grade(&rest)? {
        if grade.result.is_some() && !(end_user.is_empty() && is_protected(tx, &grade)) {
            return Ok(Some(grade));
        }
        rest.0 = keys::entry(&all, grade.id);
        rest.0.push(0);
    }
    Ok(None)
}
