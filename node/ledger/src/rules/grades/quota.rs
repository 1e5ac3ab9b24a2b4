//! Enforcement of an owner's quota, at the cost of the end user who holds the most. Submissions
//! without an end user count as those of one more.

use super::migration::cost_of;
use super::records;
use crate::grades::{Grade, Keeping, rank};
use crate::keys::grades::{self as keys, Measure};
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;
use crate::view::decode;

/// Number of an end user's grades among which two for the same problem are looked for.
const SEARCHED: usize = 1000;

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

/// Removes the worse of two grades for the same problem, so that the best score stays. Without such
/// a pair, removes the oldest grade. Returns the cost of that.
pub(super) fn drop_grade<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
) -> Result<u64, StoreError> {
    let end_user = largest_holder(tx, owner, Measure::Grades)?;
    let mut read = 0;
    let mut previous: Option<Grade> = None;
    let mut pair = None;
    for record in tx
        .view()
        .pairs(keys::of_submitter(owner, &end_user))
        .take(SEARCHED)
    {
        let (key, value) = record?;
        read += value.len() as u64;
        let later: Grade = decode(&key, &value)?;
        if later.result.is_none() {
            continue;
        }
        match previous.take() {
            Some(earlier) if earlier.series == later.series => {
                pair = Some(if supersedes(&later, &earlier) {
                    (earlier, later)
                } else {
                    (later, earlier)
                });
                break;
            }
            _ => previous = Some(later),
        }
    }

    let dropped = if let Some((worse, mut better)) = pair {
        better.dropped = better
            .dropped
            .saturating_add(worse.dropped)
            .saturating_add(1);
        records::write(tx, &better)?;
        worse
    } else {
        let oldest = tx
            .view()
            .first_grade(&keys::by_submitter(owner, &end_user))?;
        oldest.ok_or_else(|| miscounted(owner))?
    };
    records::remove(tx, &dropped)?;
    Ok(cost_of(read + dropped.bytes))
}
