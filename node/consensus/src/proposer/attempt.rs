//! One attempt to get a batch into the log.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::errors::ClientWriteError;
use openraft::impls::ProgressResponder;
use quorun_ledger::{Record as _, Reply};
use quorun_model::NodeId;
use quorun_proto::v1;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout_at};

use super::forwarder::Forwarder;
use super::{Dependencies, Proposal, Refusal};
use crate::network::NoReply;
use crate::state_machine::Raft;
use crate::status::Status;
use crate::types::{EncodedBatch, Replies, TypeConfig};

/// Result of an attempt.
pub(super) enum AttemptResult {
    /// All proposals have been answered.
    Done,
    /// These proposals must be retried.
    Retry {
        proposals: Vec<Proposal>,
        /// Node that received them in this attempt.
        recipient: NodeId,
    },
    /// Raft has ended.
    RaftStopped,
}

/// Sends each proposal the replies to its commands.
fn send_replies(proposals: Vec<Proposal>, replies: Vec<Reply>) {
    let mut replies = replies.into_iter();
    for proposal in proposals {
        let proposal_replies: Vec<_> = replies.by_ref().take(proposal.commands.len()).collect();
        let is_complete = proposal_replies.len() == proposal.commands.len();
        let result = if is_complete {
            Ok(proposal_replies)
        } else {
            Err(Refusal::Unknown)
        };
        // The receiver may be gone.
        let _ = proposal.reply.send(result);
    }
}

/// Returns all commands in order. Their bytes are shared, not copied.
fn collect_commands(proposals: &[Proposal]) -> Vec<Bytes> {
    let commands = proposals.iter().flat_map(|proposal| &proposal.commands);
    commands.cloned().collect()
}

/// Ends an attempt whose commands may still be applied.
fn retry_as_uncertain(mut proposals: Vec<Proposal>, recipient: NodeId) -> AttemptResult {
    for proposal in &mut proposals {
        proposal.has_uncertain_attempt = true;
    }
    AttemptResult::Retry {
        proposals,
        recipient,
    }
}

/// Returns the latest deadline, after which no proposal waits for a reply.
fn last_deadline(proposals: &[Proposal], time_limit: Duration) -> Instant {
    let last = proposals.iter().map(|proposal| proposal.deadline).max();
    last.unwrap_or_else(|| Instant::now() + time_limit)
}

/// Writes a batch to this node's log, on the condition that this node still leads in `term`.
pub(super) async fn write_batch(
    dependencies: Arc<Dependencies>,
    raft: Raft,
    term: u64,
    proposals: Vec<Proposal>,
    slot: OwnedSemaphorePermit,
) -> AttemptResult {
    let recipient = dependencies.id;
    let deadline = last_deadline(&proposals, dependencies.time_limit);

    // The batch carries all that the ledger needs from outside, so every node applies it alike.
    let eligible = dependencies.eligible.borrow().clone();
    let commands = collect_commands(&proposals);
    let metrics = &dependencies.metrics;
    let time_ms = metrics.clocks.stamp(&dependencies.status.borrow().voters);
    let stopwatch = metrics.clocks.stopwatch(term);
    let encoded = EncodedBatch::of(time_ms, stopwatch, eligible, dependencies.queue, &commands);
    metrics.batch_commands.add(commands.len() as u64);
    metrics.batch_bytes.add(encoded.0.len() as u64);
    drop(commands);
    #[cfg(feature = "simulation")]
    crate::simulation::stamped(term, &encoded.0).await;
    #[cfg(feature = "bugs")]
    crate::bugs::stamped(term, &encoded.0).await;

    let (responder, committed, written) = ProgressResponder::<TypeConfig, _>::new();
    let started = Instant::now();
    let handed_over = raft.write(encoded);
    #[cfg(feature = "bugs")]
    let fenced = !quorun_model::bugs::Bug::AssignWithoutFence.is_on();
    #[cfg(not(feature = "bugs"))]
    let fenced = true;
    let handed_over = if fenced {
        handed_over.with_leader(term)
    } else {
        handed_over
    };
    let handed_over = handed_over.responder(responder).await;
    if handed_over.is_err() {
        return AttemptResult::RaftStopped;
    }

    let written = async {
        let committed = committed.await.is_ok().then(Instant::now);
        let written = written.await;
        if let Some(at) = committed {
            metrics.commit.took(at - started);
            metrics.reply.took(at.elapsed());
        }
        written
    };
    let written = timeout_at(deadline, hold_slot(written, slot, dependencies.time_limit)).await;

    // Without a result the batch may be in the log, and another leader may commit it.
    let Ok(Ok(result)) = written else {
        return retry_as_uncertain(proposals, recipient);
    };
    match result {
        Ok(response) => {
            let Replies(replies) = response.data;
            send_replies(proposals, replies);
            AttemptResult::Done
        }
        // The batch was not appended.
        Err(ClientWriteError::ForwardToLeader(_)) => AttemptResult::Retry {
            proposals,
            recipient,
        },
        Err(_) => retry_as_uncertain(proposals, recipient),
    }
}

/// Waits for the result. Releases the slot after `time_limit`, even if the result is still pending.
async fn hold_slot<F: Future>(
    result: F,
    slot: OwnedSemaphorePermit,
    time_limit: Duration,
) -> F::Output {
    tokio::pin!(result);
    tokio::select! {
        result = &mut result => return result,
        () = tokio::time::sleep(time_limit) => drop(slot),
    }
    result.await
}

/// Forwards a batch of commands to the leader.
pub(super) async fn forward_batch(
    dependencies: Arc<Dependencies>,
    forwarder: Arc<Forwarder>,
    leader: NodeId,
    mut proposals: Vec<Proposal>,
    slot: OwnedSemaphorePermit,
) -> AttemptResult {
    use v1::propose_reply::Result as Reply;
    let recipient = leader;
    let address = dependencies
        .status
        .borrow()
        .members
        .get(&leader)
        .map(|member| member.peer.clone());
    let client = address.and_then(|address| dependencies.peers.consensus(leader, &address).ok());
    let Some(mut client) = client else {
        return AttemptResult::Retry {
            proposals,
            recipient,
        };
    };

    let deadline = last_deadline(&proposals, dependencies.time_limit);
    let started = Instant::now();

    let mut status = dependencies.status.clone();
    let deposed = async {
        let has_new_leader = |status: &Status| status.leader.is_some_and(|now| now != leader);
        if status.wait_for(has_new_leader).await.is_err() {
            std::future::pending::<()>().await;
        }
    };

    let mut is_sent = false;
    let call = async {
        // A proposal whose deadline passes before the leader is reached has certainly no effect.
        let stream = forwarder.connect(leader, &mut client).await?;
        proposals.retain(Proposal::begin_sending);
        if proposals.is_empty() {
            return Err(NoReply::NotSent);
        }
        is_sent = true;

        let time_left = deadline.saturating_duration_since(Instant::now());
        let request = v1::ProposeRequest {
            commands: collect_commands(&proposals),
            deadline_ms: u64::try_from(time_left.as_millis()).unwrap_or(u64::MAX),
        };
        forwarder.propose(stream, client, request).await
    };
    let called = tokio::select! {
        called = hold_slot(timeout_at(deadline, call), slot, dependencies.time_limit) => called.ok(),
        // The old leader may be unresponsive, and there is a new one to ask.
        () = deposed => None,
    };

    match called {
        Some(Ok(reply)) => match reply.result {
            Some(Reply::Replies(replies)) => {
                dependencies.metrics.forward.took(started.elapsed());
                let decoded: Result<Vec<_>, _> = replies
                    .replies
                    .iter()
                    .map(|bytes| quorun_ledger::Reply::from_record(bytes))
                    .collect();
                match decoded {
                    Ok(replies) => {
                        send_replies(proposals, replies);
                        AttemptResult::Done
                    }
                    Err(error) => {
                        tracing::error!(%error, target_node = leader, "a malformed reply");
                        retry_as_uncertain(proposals, recipient)
                    }
                }
            }
            Some(Reply::NotLeader(_)) => AttemptResult::Retry {
                proposals,
                recipient,
            },
            Some(Reply::Unknown(_)) | None => retry_as_uncertain(proposals, recipient),
        },
        Some(Err(NoReply::NotSent)) => AttemptResult::Retry {
            proposals,
            recipient,
        },
        Some(Err(NoReply::Broken(status))) => {
            tracing::debug!(%status, target_node = leader, "a proposal was not answered");
            retry_as_uncertain(proposals, recipient)
        }
        None if is_sent => retry_as_uncertain(proposals, recipient),
        None => AttemptResult::Retry {
            proposals,
            recipient,
        },
    }
}
