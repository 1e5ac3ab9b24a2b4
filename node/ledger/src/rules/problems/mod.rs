//! Records of problems, and of their use of stored files.
//!
//! [`grades`] records the results of their submissions, and [`rejudge`] judges these again.

pub(super) mod grades;
pub(super) mod rejudge;

use std::collections::BTreeSet;

use quorun_model::file::FileHash;

use crate::command::{Rejection, Reply};
use crate::keys;
use crate::problem::{Problem, ProblemContent};
use crate::rules::files;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;

/// Maximum number of problems of an owner. It is part of the rules, so it must be the same on all
/// nodes.
pub const MAX_PROBLEMS: u32 = 10_000;

/// Adds a problem, or replaces the owner's problem with this name.
pub(crate) fn store<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
    name: &str,
    content: ProblemContent,
) -> Result<Reply, StoreError> {
    let old = tx.view().problem(owner, name)?;
    if let Some(old) = old.as_ref().filter(|old| old.content == content) {
        let (version, created) = (old.version, false);
        return Ok(Reply::ProblemStored { version, created });
    }
    let new: BTreeSet<FileHash> = content.all_files().collect();
    for hash in &new {
        if tx.view().file(owner, *hash)?.is_none() {
            return Ok(Reply::Rejected(Rejection::UnknownFile));
        }
    }
    let created = old.is_none();
    if created {
        let count = tx.view().problems_of(owner)?;
        if count >= MAX_PROBLEMS {
            let limit = MAX_PROBLEMS.into();
            return Ok(Reply::Rejected(Rejection::TooManyProblems { limit }));
        }
        tx.put(keys::problem_count(owner), &(count + 1))?;
    }
    for hash in &new {
        tx.put(keys::file_of_problem(*hash, owner, name), &())?;
    }
    if let Some(old) = &old {
        files::release_for_problem(tx, owner, name, &old.content, &new)?;
        grades::version_replaced(tx, owner, name, &old.content)?;
        unshare(tx, owner, name, &old.content)?;
    }
    for other in &content.shared_with {
        tx.put(keys::shared_problem(other, owner, name), &())?;
    }
    let now = tx.counters.time_ms;
    let version = old.as_ref().map_or(0, |old| old.version) + 1;
    let problem = Problem {
        version,
        created_ms: old.map_or(now, |old| old.created_ms),
        changed_ms: now,
        content,
    };
    tx.put(keys::problem(owner, name), &problem)?;
    Ok(Reply::ProblemStored { version, created })
}

/// Stores or removes a problem if its stamp is `base`.
pub(crate) fn change<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
    name: &str,
    base: Option<u64>,
    content: Option<Box<ProblemContent>>,
) -> Result<Reply, StoreError> {
    let old = tx.view().problem(owner, name)?;
    // A command that was proposed twice finds its own content.
    let is_done = old.as_ref().map(|old| &old.content) == content.as_deref();
    if !is_done && old.as_ref().map(Problem::stamp) != base {
        let version = old.map_or(0, |old| old.version);
        return Ok(Reply::Rejected(Rejection::ProblemChanged { version }));
    }
    match content {
        Some(content) => store(tx, owner, name, *content),
        None => remove(tx, owner, name),
    }
}

/// Removes a problem with its grades. Jobs that were accepted before are still judged by it.
pub(crate) fn remove<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
    name: &str,
) -> Result<Reply, StoreError> {
    let reply = remove_content(tx, owner, name)?;
    if reply == Reply::ProblemRemoved {
        grades::end_series(tx, owner, name)?;
    }
    Ok(reply)
}

/// Removes a problem, but not its grades.
pub(crate) fn remove_content<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
    name: &str,
) -> Result<Reply, StoreError> {
    let Some(old) = tx.view().problem(owner, name)? else {
        return Ok(Reply::Rejected(Rejection::UnknownProblem));
    };
    files::release_for_problem(tx, owner, name, &old.content, &BTreeSet::new())?;
    unshare(tx, owner, name, &old.content)?;
    tx.remove(keys::problem(owner, name))?;
    match tx.view().problems_of(owner)? {
        0 | 1 => tx.remove(keys::problem_count(owner))?,
        count => tx.put(keys::problem_count(owner), &(count - 1))?,
    }
    Ok(Reply::ProblemRemoved)
}

fn unshare<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
    name: &str,
    old: &ProblemContent,
) -> Result<(), StoreError> {
    old.shared_with
        .iter()
        .try_for_each(|other| tx.remove(keys::shared_problem(other, owner, name)))
}
