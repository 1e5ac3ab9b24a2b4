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

/// Returns whether the leader's log fits that of this node, as far as the request shows. openraft
/// assumes that it does, and therefore accepts every request whose previous entry is not after the
/// last committed one.
fn fits_own_log(guard: &HistoryGuard, request: &AppendEntriesRequest<TypeConfig>) -> bool {
    if !guard.admits_leader(&request.vote) {
        return false;
    }
    let entries = &request.entries;
    let previous = request.prev_log_id;
    let first = previous.or_else(|| Some(entries.first()?.log_id));
    if first.is_none_or(|first| first.index >= guard.compared()) {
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
        let request = request.filter(|request| fits_own_log(&guard, request));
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

#[cfg(test)]
mod tests {
    use openraft::storage::{RaftLogStorage as _, RaftLogStorageExt as _};
    use quorun_storage::{ClusterId, LedgerStore, Location, LogStore};
    use tokio::sync::watch;

    use super::*;
    use crate::log_storage::LogStorage;

    /// Returns the request with which a leader sends the first two entries of its term.
    fn request(term: u64, node: u64, batch: &'static str) -> AppendEntriesRequest<TypeConfig> {
        let payloads = [
            v1::entry::Payload::Blank(v1::Blank {}),
            v1::entry::Payload::Batch(batch.into()),
        ];
        let entries = (0..).zip(payloads).map(|(index, payload)| v1::Entry {
            log_id: Some(v1::LogId { term, index }),
            payload: Some(payload),
        });
        let request = v1::AppendRequest {
            vote: Some(v1::Vote {
                term,
                node,
                committed: true,
            }),
            entries: entries.collect(),
            ..v1::AppendRequest::default()
        };
        conversions::append_request_from_proto(request).unwrap()
    }

    /// Returns why a node stops at a request, if it has uncommitted entries from node 1 in term 2.
    async fn refusal(next: &AppendEntriesRequest<TypeConfig>) -> Option<String> {
        let dir = tempfile::tempdir().unwrap();
        let location = Location {
            data_dir: dir.path().to_owned(),
            cluster: ClusterId([1; 16]),
            node: 3,
        };
        let mut storage = LogStorage {
            log: LogStore::open(&location).unwrap(),
            elections: Arc::default(),
        };
        let first = request(2, 1, "first");
        storage.save_vote(&first.vote).await.unwrap();
        storage.blocking_append(first.entries).await.unwrap();

        let guard = HistoryGuard {
            log: storage.log,
            ledger: LedgerStore::open(dir.path(), None).unwrap(),
            data_dir: location.data_dir,
            fatal: watch::Sender::default(),
        };
        let fits = fits_own_log(&guard, next);
        let reason = guard.fatal.borrow().clone();
        assert_eq!(fits, reason.is_none());
        reason
    }

    #[tokio::test]
    async fn repeated_earlier_and_later_requests_are_left_to_raft() {
        for (term, node, batch) in [(2, 1, "first"), (1, 2, "other"), (3, 2, "other")] {
            assert_eq!(refusal(&request(term, node, batch)).await, None);
        }
    }

    #[tokio::test]
    async fn term_that_occurs_twice_stops_the_node() {
        let why = refusal(&request(2, 1, "other")).await.unwrap();
        assert!(why.contains("entry 1 of term 2 is another one"), "{why}");
        let why = refusal(&request(2, 2, "first")).await.unwrap();
        assert!(why.contains("node 1 has led term 2 here"), "{why}");
    }
}
