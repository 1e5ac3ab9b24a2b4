//! Records of environments, and the files that they hold.

use quorun_model::RULES_HEALTH;
use uuid::Uuid;

use crate::command::{Rejection, Reply};
use crate::environment::Environment;
use crate::keys;
use crate::rules::files;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;

/// Least time for which a released file stays, in milliseconds. A job that needs it may be on its way
/// to the log.
const GRACE_MS: u64 = 60_000;

/// Replaces the record that has the `expected` revision. One without builds is removed.
pub(crate) fn set<S: Store>(
    tx: &mut Transaction<S>,
    new: &Environment,
    expected: Uuid,
    limit: u64,
) -> Result<Reply, StoreError> {
    let Environment { owner, name, .. } = new;
    let old = tx.view().environment(owner, name)?.unwrap_or_default();
    let (existed, exists) = (!old.builds.is_empty(), !new.builds.is_empty());
    if old.revision == new.revision || !(existed || exists) {
        return Ok(Reply::EnvironmentSet);
    }
    if old.revision != expected {
        return Ok(Reply::Rejected(Rejection::EnvironmentChanged));
    }
    let count: u64 = tx
        .view()
        .read(&keys::environment_count(owner))?
        .unwrap_or_default();
    if !existed && count >= limit {
        return Ok(Reply::Rejected(Rejection::TooManyEnvironments { limit }));
    }
    let (before, after) = (old.files(), new.files());
    for hash in after.difference(&before) {
        if tx.view().file(owner, *hash)?.is_none() {
            return Ok(Reply::Rejected(Rejection::UnknownFile));
        }
    }
    for hash in after.difference(&before) {
        tx.put(keys::file_of_environment(*hash, owner, name), &())?;
    }
    for hash in before.difference(&after) {
        tx.remove(keys::file_of_environment(*hash, owner, name))?;
        if tx.counters.rules >= RULES_HEALTH {
            files::keep(tx, owner, *hash, GRACE_MS)?;
        }
    }
    match (count + u64::from(exists)).saturating_sub(existed.into()) {
        0 => tx.remove(keys::environment_count(owner))?,
        count => tx.put(keys::environment_count(owner), &count)?,
    }
    match exists {
        true => tx.put(keys::environment(owner, name), new)?,
        false => tx.remove(keys::environment(owner, name))?,
    }
    Ok(Reply::EnvironmentSet)
}
