//! Receiving side of append streams.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::{Stream, StreamExt as _};
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use quorun_proto::{QUIET_KEY, v1};
use quorun_storage::of_part;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status, Streaming};

use super::stopped;
use crate::conversions::{self, entry_to_stored, log_id_to_proto};
use crate::history_guard::HistoryGuard;
use crate::metrics::Metrics;
use crate::state_machine::Raft;
use crate::types::{TypeConfig, next_index};

/// Replies of a node to an append stream.
pub(super) type AppendReplies = Pin<Box<dyn Stream<Item = Result<v1::AppendReply, Status>> + Send>>;

/// Returns whether the leader's log contains everything that is committed on this node, as far as
/// the request shows. openraft assumes that it does, and therefore accepts every request whose
/// previous entry is not after the last committed one.
fn has_committed_entries(guard: &HistoryGuard, request: &AppendEntriesRequest<TypeConfig>) -> bool {
    let entries = &request.entries;
    let previous = request.prev_log_id;
    let first = previous.or_else(|| Some(entries.first()?.log_id));
    if first.is_none_or(|first| first.index >= guard.settled()) {
        return true;
    }
    let last = entries.last().map(|entry| entry.log_id).or(previous);
    let entries: Vec<_> = entries.iter().cloned().map(entry_to_stored).collect();
    let part = of_part(previous.map(log_id_to_proto), &entries);
    guard.admits(&request.vote, &part, next_index(last.as_ref()))
}

/// Handles an append stream on the follower.
pub(super) fn answer(
    raft: &Raft,
    metrics: &Arc<Metrics>,
    guard: &HistoryGuard,
    request: Request<Streaming<v1::AppendRequest>>,
) -> Response<AppendReplies> {
    // For each request that openraft has not answered yet, whether it is quiet.
    let unanswered = Arc::new(Mutex::new(VecDeque::new()));
    let asked = unanswered.clone();
    let guard = guard.clone();
    let clocks = Arc::clone(&metrics.clocks);
    let metrics = Arc::clone(metrics);
    // A message that cannot be decoded ends the stream. Its sender then opens a new one.
    let requests = request.into_inner().scan((), move |(), message| {
        let message = message
            .map_err(|status| tracing::debug!(%status, "a stream of appends has broken"))
            .ok();
        let quiet = message.as_ref().is_some_and(|message| message.quiet);
        let request = message.and_then(|message| {
            conversions::append_request_from_proto(message)
                .map_err(|error| tracing::warn!(%error, "a malformed append"))
                .ok()
        });
        let request = request.filter(|request| has_committed_entries(&guard, request));
        if request.is_some() {
            metrics.appends_received.fetch_add(1, Ordering::Relaxed);
            asked.lock().push_back(quiet);
        }
        std::future::ready(request)
    });
    let replies = raft.stream_append(requests).filter_map(move |result| {
        let quiet = unanswered.lock().pop_front().unwrap_or(false);
        let reply = match result {
            Ok(Ok(_)) if quiet => None,
            Ok(result) => Some(Ok(conversions::append_reply_to_proto(
                &result,
                clocks.own_ms(),
            ))),
            Err(fatal) => Some(Err(stopped(&fatal))),
        };
        std::future::ready(reply)
    });
    let replies: AppendReplies = Box::pin(replies);
    let mut response = Response::new(replies);
    let known = MetadataValue::from_static("1");
    response.metadata_mut().insert(QUIET_KEY, known);
    response
}
