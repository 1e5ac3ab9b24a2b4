//! Copies of the ledger, for a member that [repairs](crate::repair) its own.

use std::io;

use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use quorun_proto::v1;
use quorun_storage::{blocking, next_index};
use tonic::Status;

use crate::history_guard::HistoryGuard;
use crate::network::chunks;

pub(super) type Chunks = BoxStream<'static, Result<v1::SnapshotChunk, Status>>;

/// Returns a snapshot that covers the entries before `next`, which the ledger must have applied.
pub(super) async fn answer(guard: &HistoryGuard, next: u64) -> Result<Chunks, Status> {
    let failed = |error: io::Error| Status::unavailable(error.to_string());
    let ledger = guard.ledger.clone();
    let snapshot = blocking(move || match ledger.current_snapshot()? {
        Some(snapshot) if next_index(snapshot.meta().applied.as_ref()) >= next => Ok(snapshot),
        _ => ledger.copy().map(|(snapshot, _)| snapshot),
    });
    let snapshot = snapshot.await.flatten().map_err(failed)?;

    let meta = snapshot.meta().clone();
    let contents = snapshot.reader().map_err(failed)?;
    let header = v1::SnapshotHeader {
        vote: None,
        last_log_id: meta.applied,
        last_membership_log_id: meta.membership_id,
        last_membership: Some(meta.membership),
        bytes: contents.length(),
        history: guard.log.history().terms(),
    };
    Ok(chunks::read(header, contents).map_err(failed).boxed())
}
