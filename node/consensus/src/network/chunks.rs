//! Snapshots as streams of chunks.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::Path;

use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use quorun_proto::v1;
use quorun_storage::{SnapshotReader, blocking};
use tonic::Status;

/// Returns the chunks of a snapshot. The first one has the header.
pub(crate) fn read(
    header: v1::SnapshotHeader,
    contents: SnapshotReader,
) -> impl Stream<Item = io::Result<v1::SnapshotChunk>> {
    let first = v1::SnapshotChunk {
        header: Some(header),
        ..v1::SnapshotChunk::default()
    };
    let rest = stream::try_unfold(contents, SnapshotReader::next_chunk);
    let rest = rest.map_ok(|data| v1::SnapshotChunk {
        header: None,
        crc32: crc32fast::hash(&data),
        data: data.into(),
    });
    stream::iter([Ok(first)]).chain(rest)
}

/// Writes the chunks of a snapshot to a file. Returns once the file is synced.
pub(crate) async fn receive(
    path: &Path,
    mut chunks: impl Stream<Item = Result<v1::SnapshotChunk, Status>> + Unpin,
    bytes: u64,
) -> Result<(), Status> {
    let failed = |error: io::Error| Status::internal(format!("keep the snapshot: {error}"));
    let path = path.to_owned();
    let created = blocking(move || File::create(path)).await;
    let mut file = created.and_then(|file| file).map_err(failed)?;
    let mut received = 0;
    while let Some(chunk) = chunks.try_next().await? {
        if crc32fast::hash(&chunk.data) != chunk.crc32 {
            return Err(Status::data_loss("a chunk whose checksum is wrong"));
        }
        received += chunk.data.len() as u64;
        if received > bytes {
            return Err(Status::invalid_argument("more chunks than were announced"));
        }
        let written = blocking(move || {
            file.write_all(&chunk.data)?;
            io::Result::Ok(file)
        });
        file = written.await.and_then(|file| file).map_err(failed)?;
    }
    if received < bytes {
        return Err(Status::data_loss("fewer chunks than were announced"));
    }
    let synced = blocking(move || file.sync_all()).await;
    synced.and_then(|synced| synced).map_err(failed)
}
