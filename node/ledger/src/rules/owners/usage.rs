//! Counting of [usage](crate::usage), and its expiry.
//!
//! A session has a meter while it has a container. The meters of a lost node stand still.

use quorun_model::job::Job;
use quorun_model::{NodeId, RULES_HEALTH};
use uuid::Uuid;

use crate::command::Reply;
use crate::keys;
use crate::session::Session;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;
use crate::usage::{DAY_MS, Day, KEPT_DAYS, MAX_END_USERS, Meter, OwnerUsage, Usage};

/// Most time that one reading of a meter adds, in milliseconds. After a longer interval the cluster
/// was down, and nobody could use the session.
const MAX_READING_MS: u64 = 60_000;

/// Counts a job that ends.
pub(crate) fn count_job<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
    cpu_us: u64,
) -> Result<(), StoreError> {
    let used = Usage {
        jobs: 1,
        cpu_us,
        session_ms: 0,
    };
    add(
        tx,
        today(tx),
        job.owner_name(),
        job.end_user.as_deref(),
        used,
    )
}

/// Counts CPU time of a job that was counted before.
pub(crate) fn count_cpu<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
    cpu_us: u64,
) -> Result<(), StoreError> {
    let used = Usage {
        cpu_us,
        ..Usage::default()
    };
    add(
        tx,
        today(tx),
        job.owner_name(),
        job.end_user.as_deref(),
        used,
    )
}

const fn today<S>(tx: &Transaction<S>) -> Day {
    tx.counters.time_ms / DAY_MS
}

fn add<S: Store>(
    tx: &mut Transaction<S>,
    day: Day,
    owner: &str,
    end_user: Option<&str>,
    used: Usage,
) -> Result<(), StoreError> {
    if tx.counters.rules < RULES_HEALTH || used == Usage::default() {
        return Ok(());
    }
    let key = keys::usage::of_owner(day, owner);
    let mut of_owner = tx.view().read(&key)?.unwrap_or_else(|| OwnerUsage {
        expires_ms: tx
            .counters
            .steady_ms()
            .saturating_add((KEPT_DAYS + 1) * DAY_MS),
        ..OwnerUsage::default()
    });

    let mut sum = &mut of_owner.rest;
    if let Some(name) = end_user {
        let key = keys::usage::of_end_user(day, owner, name);
        if let Some(mut own) = tx.view().read::<Usage>(&key)? {
            own += used;
            tx.put(key, &own)?;
            sum = &mut of_owner.named;
        } else if of_owner.end_users < MAX_END_USERS {
            of_owner.end_users += 1;
            tx.put_new(key, &used);
            sum = &mut of_owner.named;
        }
    }
    *sum += used;
    tx.put(key, &of_owner)
}

/// Starts the meter of a session that is live on a node, unless it runs already.
pub(crate) fn start_meter<S: Store>(
    tx: &mut Transaction<S>,
    node: NodeId,
    session: &Session,
) -> Result<(), StoreError> {
    let key = keys::usage::meter(node, session.id);
    if tx.counters.rules >= RULES_HEALTH && tx.view().read::<Meter>(&key)?.is_none() {
        let meter = Meter {
            owner: session.owner.clone().unwrap_or_default(),
            end_user: session.settings.end_user.clone(),
            counted_ms: tx.counters.steady_ms(),
        };
        tx.put_new(key, &meter);
    }
    Ok(())
}

/// Reads and removes the meter of a session.
pub(crate) fn stop_meter<S: Store>(
    tx: &mut Transaction<S>,
    node: NodeId,
    session: Uuid,
) -> Result<(), StoreError> {
    let key = keys::usage::meter(node, session);
    if let Some(mut meter) = tx.view().read(&key)? {
        read_meter(tx, node, &mut meter)?;
    }
    tx.remove(key)
}

/// Reads and removes all meters of a node.
pub(crate) fn stop_meters<S: Store>(
    tx: &mut Transaction<S>,
    node: NodeId,
) -> Result<(), StoreError> {
    for (session, _) in tx.view().meters(node)? {
        stop_meter(tx, node, session)?;
    }
    Ok(())
}

/// Reads all meters of a node.
pub(crate) fn read_meters<S: Store>(
    tx: &mut Transaction<S>,
    node: NodeId,
) -> Result<(), StoreError> {
    for (session, mut meter) in tx.view().meters(node)? {
        read_meter(tx, node, &mut meter)?;
        tx.put(keys::usage::meter(node, session), &meter)?;
    }
    Ok(())
}

/// Counts the time since the last reading. The caller must write or remove the meter.
fn read_meter<S: Store>(
    tx: &mut Transaction<S>,
    node: NodeId,
    meter: &mut Meter,
) -> Result<(), StoreError> {
    if tx.nodes.get(&node).is_none_or(|node| node.lost) {
        return Ok(());
    }
    let now_ms = tx.counters.steady_ms();
    let passed_ms = now_ms.saturating_sub(meter.counted_ms).min(MAX_READING_MS);
    meter.counted_ms = now_ms;

    let day = today(tx);
    let today_ms = passed_ms.min(tx.counters.time_ms % DAY_MS);
    for (day, session_ms) in [
        (day.saturating_sub(1), passed_ms - today_ms),
        (day, today_ms),
    ] {
        let used = Usage {
            session_ms,
            ..Usage::default()
        };
        add(tx, day, &meter.owner, meter.end_user.as_deref(), used)?;
    }
    Ok(())
}

/// Reads all meters, and removes up to `limit` records whose retention has ended.
pub(crate) fn settle<S: Store>(tx: &mut Transaction<S>, limit: u32) -> Result<Reply, StoreError> {
    for node in Vec::from_iter(tx.nodes.keys().copied()) {
        read_meters(tx, node)?;
    }

    let mut removed = 0;
    while removed < limit
        && let Some(key) = tx.view().expired_usage(tx.counters.steady_ms())?
    {
        tx.remove(key)?;
        removed += 1;
    }
    Ok(Reply::Expired { jobs: removed })
}
