//! Construction of a new ledger from the readable records. It has no nodes.

use std::collections::BTreeMap;

use quorun_model::file::{FileHash, StoredFile};
use quorun_model::job::Job;
use quorun_model::language::LanguageEntry;
use quorun_model::time::{HOUR_MS, Stopwatch, Timeline};
use quorun_model::{RULES, RULES_FAIR_QUEUE};

use super::{Losses, Remains, rebuild_grades, rebuild_jobs};
use crate::counters::{AgeIndex, Counters, SizeMethod};
use crate::environment::Environment;
use crate::keys;
use crate::problem::Problem;
use crate::record::Record;
use crate::rejudging::{Phase, RejudgedJob};
use crate::rules::files::{self, file_shares};
use crate::rules::owners::tokens;
use crate::settings::Settings;
use crate::store::{MemoryStore, StoreError};
use crate::token::{StoredToken, TokenKey};
use crate::transaction::Transaction;
use crate::usage::{OwnerUsage, Usage};
use crate::view::{decode, malformed};

/// Stands for a lost count of changes. It is higher than any that a command has expected.
const UNKNOWN_COUNT: u64 = 1 << 32;

/// Transaction on the new ledger.
pub(super) type NewLedger<'a> = Transaction<&'a MemoryStore>;

/// Returns a consistent ledger with all that is complete in the old one.
pub(super) fn rebuild(old: &Remains, losses: &mut Losses) -> Result<MemoryStore, StoreError> {
    let mut records = MemoryStore::default();
    let mut tx = Transaction::begin(&records)?;
    tx.counters = empty_counters(old)?;

    copy_settings(&mut tx, old)?;
    copy_tokens(&mut tx, old)?;
    copy_usage(&mut tx, old)?;
    copy_files(&mut tx, old)?;
    copy_problems(&mut tx, old)?;
    copy_environments(&mut tx, old)?;
    rebuild_jobs::copy_jobs(&mut tx, old, losses)?;
    rebuild_grades::copy_grades(&mut tx, old, losses)?;
    copy_rejudgings(&mut tx, old)?;

    let writes = tx.finish()?;
    records.commit(writes);
    Ok(records)
}

/// Returns counters without jobs that have the time and the rules of the old ledger.
fn empty_counters(old: &Remains) -> Result<Counters, StoreError> {
    let known = if old.may_lack(keys::COUNTERS) {
        estimate_counters(old)?
    } else {
        old.view().counters()?
    };
    let mut counters = Counters {
        time_ms: known.time_ms,
        timeline: known.timeline,
        id_skew_hours: known.id_skew_hours,
        rules: known.rules.max(RULES_FAIR_QUEUE),
        ages: AgeIndex::Kept,
        weights: SizeMethod::Records,
        ..Counters::default()
    };
    counters.start_fair_queueing();
    Ok(counters)
}

/// Returns counters with the newest rules, and the time of the job that has changed last.
fn estimate_counters(old: &Remains) -> Result<Counters, StoreError> {
    let mut counters = Counters {
        rules: RULES,
        ..Counters::default()
    };
    old.each(keys::jobs(), |_, job: Job| {
        let skew_hours = job.id.time_ms().abs_diff(job.submitted_ms) / HOUR_MS;
        counters.id_skew_hours = counters.id_skew_hours.max(skew_hours);
        if job.since_ms() > counters.steady_ms() {
            let date_ms = job.finished_ms.unwrap_or(job.submitted_ms);
            counters.timeline = Some(Timeline {
                measured_ms: job.since_ms(),
                offset_ms: date_ms.wrapping_sub(job.since_ms()).cast_signed(),
                latest_date_ms: counters.latest_date_ms().max(date_ms),
                stopwatch: Stopwatch {
                    term: 0,
                    from_ms: 0,
                    elapsed_ms: 0,
                },
            });
            counters.time_ms = date_ms;
        }
        Ok(())
    })?;
    Ok(counters)
}

/// Copies the records of a range, and returns their number.
fn copy<T: Record>(
    tx: &mut NewLedger<'_>,
    old: &Remains,
    range: keys::Range,
) -> Result<u64, StoreError> {
    let mut count = 0;
    old.each(range, |key, record: T| {
        count += 1;
        tx.put(key.to_vec(), &record)
    })?;
    Ok(count)
}

fn copy_settings(tx: &mut NewLedger<'_>, old: &Remains) -> Result<(), StoreError> {
    if let Some(settings) = old.view().read::<Settings>(keys::SETTINGS)? {
        tx.put(keys::SETTINGS.to_vec(), &settings)?;
    }

    copy::<LanguageEntry>(tx, old, keys::languages())?;
    let mut changes = old.view().language_changes()?;
    if old.may_lack(keys::LANGUAGE_CHANGES) {
        changes = UNKNOWN_COUNT;
    }
    if changes > 0 {
        tx.put(keys::LANGUAGE_CHANGES.to_vec(), &changes)?;
    }
    Ok(())
}

fn copy_tokens(tx: &mut NewLedger<'_>, old: &Remains) -> Result<(), StoreError> {
    old.each(keys::tokens(), |_, token: StoredToken| {
        tokens::index_origin(tx, &token)
    })?;
    let mut totals = old.view().token_totals()?;
    if old.may_lack(keys::TOKEN_TOTALS) {
        // So the log creates no token: it may repeat the creation of one that was revoked since.
        totals.revoked = UNKNOWN_COUNT;
        totals.changes = UNKNOWN_COUNT;
    }
    totals.tokens = copy::<StoredToken>(tx, old, keys::tokens())?;
    totals.file_keys = copy::<TokenKey>(tx, old, keys::file_token_keys())?;
    if totals.changes > 0 {
        tx.put(keys::TOKEN_TOTALS.to_vec(), &totals)?;
    }
    Ok(())
}

/// Copies the usage. That of an end user expires with the record of its owner, and so needs it.
fn copy_usage(tx: &mut NewLedger<'_>, old: &Remains) -> Result<(), StoreError> {
    for pair in old.view().pairs(keys::usage::all()) {
        let (key, value) = pair?;
        if let Some((day, owner, "")) = keys::usage::parts(&key) {
            tx.put(key.to_vec(), &decode::<OwnerUsage>(&key, &value)?)?;
            copy::<Usage>(tx, old, keys::usage::of_end_users(day, owner))?;
        }
    }
    Ok(())
}

fn copy_files(tx: &mut NewLedger<'_>, old: &Remains) -> Result<(), StoreError> {
    copy::<u64>(tx, old, keys::gone_files())?;
    old.each(keys::files(), |key, file: StoredFile| {
        let (hash, owner) = keys::parts_of_file(key).ok_or_else(|| malformed(key))?;
        files::insert(tx, owner, hash, file)?;
        copy::<()>(tx, old, keys::versions_with_file(hash, owner))?;
        if let Some(record) = old.view().read(&keys::shares::file_charge(hash, owner))? {
            file_shares::charge(tx, owner, hash, &record)?;
        }

        if let Some(since_ms) = old.view().read(&keys::history_since(hash, owner))? {
            tx.put(keys::history(owner, since_ms, hash), &hash)?;
            tx.put(keys::history_since(hash, owner), &since_ms)?;
            files::count(tx, keys::history_totals(owner), |all| {
                files::add(all, file.size);
            })?;
        }
        Ok(())
    })?;

    old.each(keys::table(b'A'), |key, hash: FileHash| {
        // The key has the same form as that of a problem.
        let (owner, name) = keys::parts_of_problem(key).ok_or_else(|| malformed(key))?;
        if tx.view().file(owner, hash)?.is_some() {
            files::set_name(tx, owner, hash, Some(name))?;
        }
        Ok(())
    })
}

fn copy_problems(tx: &mut NewLedger<'_>, old: &Remains) -> Result<(), StoreError> {
    for pair in old.view().pairs(keys::problems(None)) {
        let (key, value) = pair?;
        let (owner, name) = keys::parts_of_problem(&key).ok_or_else(|| malformed(&key))?;
        if key == keys::problem_count(owner) {
            continue;
        }

        let problem: Problem = decode(&key, &value)?;
        for hash in problem.content.all_files() {
            tx.put(keys::file_of_problem(hash, owner, name), &())?;
        }
        for other in &problem.content.shared_with {
            tx.put(keys::shared_problem(other, owner, name), &())?;
        }
        let count = tx.view().problems_of(owner)?;
        tx.put(keys::problem_count(owner), &(count + 1))?;
        tx.put(key.to_vec(), &problem)?;
    }
    Ok(())
}

fn copy_environments(tx: &mut NewLedger<'_>, old: &Remains) -> Result<(), StoreError> {
    old.each(keys::environments(None), |key, environment: Environment| {
        let Environment { owner, name, .. } = &environment;
        for hash in environment.files() {
            tx.put(keys::file_of_environment(hash, owner, name), &())?;
        }
        let count_key = keys::environment_count(owner);
        let count: u64 = tx.view().read(&count_key)?.unwrap_or_default();
        tx.put(count_key, &(count + 1))?;
        tx.put(key.to_vec(), &environment)
    })
}

/// Copies the rejudgings that have all their results, or the jobs that will give them.
fn copy_rejudgings(tx: &mut NewLedger<'_>, old: &Remains) -> Result<(), StoreError> {
    for (id, rejudging) in old.view().rejudgings()? {
        let mut usable = BTreeMap::new();
        old.each(keys::rejudged_by(id), |key, rejudged: RejudgedJob| {
            if rejudged.after.is_some() || tx.view().job(rejudged.job)?.is_some() {
                usable.insert(key.to_vec(), rejudged);
            }
            Ok(())
        })?;

        if usable.len() >= rejudging.jobs as usize || rejudging.phase == Phase::Removing {
            tx.put(keys::rejudging(id), &rejudging)?;
            for (key, rejudged) in usable {
                tx.put(key, &rejudged)?;
            }
        }
    }
    Ok(())
}
