//! One attempt to get a batch into the log.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::errors::ClientWriteError;
use openraft::impls::ProgressResponder;
use quorun_ledger::codec::Record as _;
use quorun_ledger::{NodeId, Reply};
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
    Again {
        proposals: Vec<Proposal>,
        /// Node that received them in this attempt.
        asked: NodeId,
    },
    /// Raft has ended.
    Ended,
}

/// Sends each proposal the replies to its commands.
fn answer(proposals: Vec<Proposal>, replies: Vec<Reply>) {
    let mut replies = replies.into_iter();
    for proposal in proposals {
        let own: Vec<_> = replies.by_ref().take(proposal.commands.len()).collect();
        let complete = own.len() == proposal.commands.len();
        let result = if complete {
            Ok(own)
        } else {
            Err(Refusal::Unknown)
        };
        // The receiver may be gone.
        let _ = proposal.reply.send(result);
    }
}

/// Returns all commands in order. Their bytes are shared, not copied.
fn commands(proposals: &[Proposal]) -> Vec<Bytes> {
    let commands = proposals.iter().flat_map(|proposal| &proposal.commands);
    commands.cloned().collect()
}

fn uncertain(mut proposals: Vec<Proposal>, asked: NodeId) -> AttemptResult {
    for proposal in &mut proposals {
        proposal.uncertain = true;
    }
    AttemptResult::Again { proposals, asked }
}

/// Returns the latest deadline, after which no proposal waits for a reply.
fn last_deadline(proposals: &[Proposal], time_limit: Duration) -> Instant {
    let last = proposals.iter().map(|proposal| proposal.deadline).max();
    last.unwrap_or_else(|| Instant::now() + time_limit)
}

/// Writes a batch to this node's log, on the condition that this node still leads in `term`.
pub(super) async fn write(
    parts: Arc<Dependencies>,
    raft: Raft,
    term: u64,
    proposals: Vec<Proposal>,
    slot: OwnedSemaphorePermit,
) -> AttemptResult {
    let asked = parts.id;
    let deadline = last_deadline(&proposals, parts.time_limit);
    let eligible = parts.eligible.borrow().clone();
    let commands = commands(&proposals);
    let metrics = &parts.metrics;
    let time_ms = metrics.clocks.stamp(&parts.status.borrow().voters);
    let stopwatch = metrics.clocks.stopwatch(term);
    let encoded = EncodedBatch::of(time_ms, stopwatch, eligible, parts.queue, &commands);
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
    let fenced = !quorun_ledger::bugs::Bug::AssignWithoutFence.is_on();
    #[cfg(not(feature = "bugs"))]
    let fenced = true;
    let handed_over = if fenced {
        handed_over.with_leader(term)
    } else {
        handed_over
    };
    let handed_over = handed_over.responder(responder).await;
    if handed_over.is_err() {
        return AttemptResult::Ended;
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
    let written = timeout_at(deadline, hold(written, slot, parts.time_limit)).await;
    match written {
        Ok(Ok(Ok(response))) => {
            let Replies(replies) = response.data;
            answer(proposals, replies);
            AttemptResult::Done
        }
        // The batch was not appended.
        Ok(Ok(Err(ClientWriteError::ForwardToLeader(_)))) => {
            AttemptResult::Again { proposals, asked }
        }
        // The batch was appended. Another leader may have committed it.
        Ok(_) | Err(_) => uncertain(proposals, asked),
    }
}

/// Waits for the result. Releases the slot after `time_limit`, even if the result is still pending.
async fn hold<F: Future>(result: F, slot: OwnedSemaphorePermit, time_limit: Duration) -> F::Output {
    tokio::pin!(result);
    tokio::select! {
        result = &mut result => return result,
        () = tokio::time::sleep(time_limit) => drop(slot),
    }
    result.await
}

/// Forwards a batch of commands to the leader.
pub(super) async fn forward(
    parts: Arc<Dependencies>,
    forwarder: Arc<Forwarder>,
    leader: NodeId,
    mut proposals: Vec<Proposal>,
    slot: OwnedSemaphorePermit,
) -> AttemptResult {
    use v1::propose_reply::Result as Reply;
    let asked = leader;
    let address = parts
        .status
        .borrow()
        .members
        .get(&leader)
        .map(|member| member.peer.clone());
    let client = address.and_then(|address| parts.peers.consensus(leader, &address).ok());
    let Some(mut client) = client else {
        return AttemptResult::Again { proposals, asked };
    };
    let deadline = last_deadline(&proposals, parts.time_limit);
    let started = Instant::now();
    let mut status = parts.status.clone();
    let deposed = async {
        let other = |status: &Status| status.leader.is_some_and(|now| now != leader);
        if status.wait_for(other).await.is_err() {
            std::future::pending::<()>().await;
        }
    };

    let mut is_sent = false;
    let call = async {
        // A proposal whose deadline passes before the leader is reached has certainly no effect.
        let stream = forwarder.connect(leader, &mut client).await?;
        proposals.retain(Proposal::expose);
        if proposals.is_empty() {
            return Err(NoReply::NotSent);
        }
        is_sent = true;

        let left = deadline.saturating_duration_since(Instant::now());
        let request = v1::ProposeRequest {
            commands: commands(&proposals),
            deadline_ms: u64::try_from(left.as_millis()).unwrap_or(u64::MAX),
        };
        forwarder.propose(stream, client, request).await
    };
    let called = tokio::select! {
        called = hold(timeout_at(deadline, call), slot, parts.time_limit) => called.ok(),
        // The old leader may be unresponsive, and there is a new one to ask.
        () = deposed => None,
    };

    match called {
        Some(Ok(reply)) => match reply.result {
            Some(Reply::Replies(replies)) => {
                parts.metrics.forward.took(started.elapsed());
                let decoded: Result<Vec<_>, _> = replies
                    .replies
                    .iter()
                    .map(|bytes| quorun_ledger::Reply::from_record(bytes))
                    .collect();
                match decoded {
                    Ok(replies) => {
                        answer(proposals, replies);
                        AttemptResult::Done
                    }
                    Err(error) => {
                        tracing::error!(%error, target_node = leader, "a malformed reply");
                        uncertain(proposals, asked)
                    }
                }
            }
            Some(Reply::NotLeader(_)) => AttemptResult::Again { proposals, asked },
            Some(Reply::Unknown(_)) | None => uncertain(proposals, asked),
        },
        Some(Err(NoReply::NotSent)) => AttemptResult::Again { proposals, asked },
        Some(Err(NoReply::Broken(status))) => {
            tracing::debug!(%status, target_node = leader, "a proposal was not answered");
            uncertain(proposals, asked)
        }
        None if is_sent => uncertain(proposals, asked),
        None => AttemptResult::Again { proposals, asked },
    }
}
