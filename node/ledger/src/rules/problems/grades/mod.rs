//! Rules of [grades](crate::grades), and the work on them that is done in batches.

mod anonymous;
pub(in crate::rules) mod migration;
mod quota;
pub(in crate::rules) mod records;
pub(in crate::rules) mod released;
mod submissions;

use quorun_model::RULES_ATTEMPTS;

pub(in crate::rules) use self::anonymous::{Anonymous, is_protected};
pub(in crate::rules) use self::submissions::{
    accepted, adopt, assess, discard_report, finished, job_removed, remove, replace,
    version_replaced,
};
use crate::command::Reply;
use crate::grades::Quota;
use crate::keys::{grades as keys, job_of_owned};
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;
use crate::view::{decode, malformed};

/// Ends the series of a problem that is removed.
pub(in crate::rules) fn end_series<S: Store>(
    tx: &mut Transaction<S>,
    author: &str,
    problem: &str,
) -> Result<(), StoreError> {
    if !tx.view().has_grades_under(tx.counters.rules)? {
        released::remove(tx, author, problem)?;
    }
    if tx.counters.rules >= RULES_ATTEMPTS {
        tx.remove(keys::earlier_versions(author, problem))?;
    }
    let key = keys::series(author, problem);
    if let Some(series) = tx.view().read(&key)? {
        tx.put(
            keys::entry(&keys::ended_series(), series),
            &author.to_owned(),
        )?;
    }
    tx.remove(key)
}

/// Continues the migration, removes the grades of removed problems, and then enforces an owner's
/// quota. Stops at a cost of `limit`, where a small grade costs 1.
pub(in crate::rules) fn tidy<S: Store>(
    tx: &mut Transaction<S>,
    limit: u32,
    owner: &str,
    quota: Quota,
) -> Result<Reply, StoreError> {
    let ended = keys::ended_series();
    let mut cost = 0;
    let mut steps = 0;
    while cost < u64::from(limit) {
        let totals = tx.view().grade_totals(owner)?;
        cost += if let Some(migration) = tx.view().read(keys::MIGRATION)? {
            migration::step(tx, migration)?
        } else if let Some((key, value)) = tx.first(&ended.0, &ended.1)? {
            shorten_series(tx, &key, &decode::<String>(&key, &value)?)?
        } else if totals.grades > quota.grades
            && let Some(spent) = quota::drop_grade(tx, owner)?
        {
            spent
        } else if totals.bytes > quota.bytes {
            quota::drop_program(tx, owner)?
        } else {
            break;
        };
        steps += 1;
    }
    Ok(Reply::Expired { jobs: steps })
}

/// Removes a grade of the ended series with this key, or else the series. Returns the cost of that.
fn shorten_series<S: Store>(
    tx: &mut Transaction<S>,
    key: &[u8],
    author: &str,
) -> Result<u64, StoreError> {
    let series = job_of_owned(key).ok_or_else(|| malformed(key))?;
    let Some(grade) = tx.view().first_grade(&keys::by_series(author, series))? else {
        tx.remove(key.to_vec())?;
        return Ok(1);
    };
    records::remove(tx, &grade)?;
    Ok(migration::cost_of(grade.bytes))
}
