//! Reports by workers about the end of an attempt.

use quorun_model::NodeId;
use quorun_model::job::{Job, JobId, JobResult, JobState, Outcome};

use super::attempts::{self, Ending};
use super::transitions;
use crate::command::{Completion, Reply};
use crate::rules::files::{self, identity};
use crate::rules::owners::usage;
use crate::rules::sessions::runs;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;

/// Accepts a result if it comes from the current attempt. A worker may report the same result again
/// if it does not know that the first report was committed. It then gets the same reply.
///
/// `max_bytes` is the maximum total size of the owner's files, if the result has any.
pub(crate) fn complete<S: Store>(
    tx: &mut Transaction<S>,
    id: JobId,
    attempt: u32,
    node: NodeId,
    mut result: JobResult,
    max_bytes: Option<u64>,
) -> Result<Reply, StoreError> {
    let job = tx.view().job(id)?;
    let had_slot = release_slot(tx, id, attempt, node)?;

    // The job was cancelled while it ran. Only the first report finds the slot.
    if had_slot
        && let Some(job) = &job
        && job.state == JobState::Finished
    {
        usage::count_cpu(tx, job, result.used_cpu_us())?;
    }

    // The worker has uploaded these before its report. Those that get no record, as those of a
    // stale attempt, are discarded below.
    let files = result.output.files.iter();
    let uploaded: Vec<_> = files.filter_map(|file| file.stored).collect();

    let completion = match job {
        Some(job) if is_current(&job, attempt, node) => {
            runs::limit_output(tx, &job, &mut result.output)?;
            if let Some(max_bytes) = max_bytes {
                files::store_outputs(tx, &job, &mut result.output, max_bytes)?;
            }
            transitions::finish(tx, job, result)?;
            Completion::Committed
        }
        Some(job) if is_duplicate_report(&job, attempt, node, &result) => Completion::Committed,
        _ => fence_report(tx),
    };

    identity::discard_unrecorded(tx, &uploaded)?;
    Ok(Reply::Completed(completion))
}

/// Counts a report that is ignored because its attempt is no longer the job's current one.
fn fence_report<S>(tx: &mut Transaction<S>) -> Completion {
    tx.counters.fenced += 1;
    Completion::Fenced
}

/// Takes back an attempt that its node cannot run.
pub(crate) fn give_back<S: Store>(
    tx: &mut Transaction<S>,
    id: JobId,
    attempt: u32,
    node: NodeId,
    ending: Ending,
    reason: &str,
) -> Result<Reply, StoreError> {
    let why = format!("node {node} gave it back: {reason}");
    take_back(tx, id, attempt, node, |tx, job| {
        attempts::end(tx, job, node, ending, &why)
    })
}

/// Ends an attempt without a result. `on_current` gets the job if the attempt was its current one.
pub(crate) fn take_back<S: Store>(
    tx: &mut Transaction<S>,
    id: JobId,
    attempt: u32,
    node: NodeId,
    on_current: impl FnOnce(&mut Transaction<S>, Job) -> Result<(), StoreError>,
) -> Result<Reply, StoreError> {
    let job = tx.view().job(id)?;
    release_slot(tx, id, attempt, node)?;
    let completion = match job {
        Some(job) if is_current(&job, attempt, node) => {
            on_current(tx, job)?;
            Completion::Committed
        }
        _ => fence_report(tx),
    };
    Ok(Reply::Completed(completion))
}

/// Returns whether the job still waits for this attempt. A node that was declared lost may go on
/// running an older one, whose result must not count.
fn is_current(job: &Job, attempt: u32, node: NodeId) -> bool {
    #[cfg(feature = "bugs")]
    if quorun_model::bugs::Bug::StaleAttempt.is_on() {
        return job.state == JobState::Running;
    }
    job.state == JobState::Running && job.attempt == attempt && job.node == Some(node)
}

/// Returns whether the job has this result already. Causes are not compared, because the first report
/// may have lost its cause to older rules.
fn is_duplicate_report(job: &Job, attempt: u32, node: NodeId, result: &JobResult) -> bool {
    let without_cause = |outcome: &Outcome| Outcome {
        recorded_cause: None,
        ..outcome.clone()
    };
    job.state == JobState::Finished
        && job.attempt == attempt
        && job.node == Some(node)
        && job.outcome.as_ref().map(without_cause) == Some(without_cause(&result.outcome))
}

/// Frees the slot of an attempt that its worker has reported, even if the job was cancelled
/// meanwhile. Returns whether the attempt had one.
fn release_slot<S: Store>(
    tx: &mut Transaction<S>,
    id: JobId,
    attempt: u32,
    node: NodeId,
) -> Result<bool, StoreError> {
    let has_slot = tx.view().attempt(node, id)? == Some(attempt);
    if has_slot {
        transitions::free_slot(tx, node, id)?;
    }
    Ok(has_slot)
}
