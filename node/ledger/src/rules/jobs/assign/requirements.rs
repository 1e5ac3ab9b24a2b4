//! Bound on the variety of requirements.
//!
//! Placement reads the first job of each distinct [`Job::needs`](quorun_model::Job::needs) in the queue.
//! Clients choose the requirements of their jobs, so the number of distinct ones must be limited.

use std::collections::BTreeSet;

use quorun_model::job::JobSpec;
use quorun_model::requirement::parts_of_needs;

use crate::command::Rejection;
use crate::keys;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;

/// Maximum number of distinct needs with requirements among the queued jobs. Jobs that return to
/// the queue can exceed it. It is part of the rules, so it must be the same on all nodes.
pub const MAX_DIFFERENT_NEEDS: usize = 100;

/// Returns why these new jobs cannot be queued together, or `None` if they can.
pub(crate) fn refuses<'a, S: Store>(
    tx: &Transaction<S>,
    specs: impl IntoIterator<Item = &'a JobSpec>,
) -> Result<Option<Rejection>, StoreError> {
    let mut new = BTreeSet::new();
    for spec in specs.into_iter().filter(|spec| !spec.requires.is_empty()) {
        let needs = spec.needs();
        let (from, to) = (keys::queued(&needs, 0), keys::after_language(&needs));
        if !new.contains(&needs) && tx.first(&from, &to)?.is_none() {
            new.insert(needs);
        }
    }
    if new.is_empty() {
        return Ok(None);
    }
    let queued = tx.view().needed()?;
    let has_requirements = |needs: &str| parts_of_needs(needs).1.next().is_some();
    let queued = queued.iter().filter(|(needs, _)| has_requirements(needs));
    let limit = MAX_DIFFERENT_NEEDS;
    Ok(
        (queued.count() + new.len() > limit).then_some(Rejection::TooManyRequirements {
            limit: limit as u64,
        }),
    )
}
