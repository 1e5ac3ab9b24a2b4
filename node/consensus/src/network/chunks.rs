//! Snapshots as streams of chunks.

use std::io::{self, Write as _};
use std::path::PathBuf;

use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use quorun_proto::v1;
use quorun_storage::{Need, Received, Room, SnapshotReader, blocking, is_full};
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

/// Returns the need of a snapshot of this size, in bytes.
const fn need(bytes: u64) -> Need {
    Need {
        part: "a snapshot",
        bytes,
    }
}

/// Returns an error unless the disk has room for a snapshot of this size, in bytes.
pub(crate) async fn check_room(room: &Room, bytes: u64) -> Result<(), Status> {
    let room = room.clone();
    let checked = blocking(move || room.check(need(bytes))).await;
    checked
        .and_then(|checked| checked)
        .map_err(|error| Status::resource_exhausted(error.to_string()))
}

/// Writes the chunks of a snapshot to files whose paths begin with `stem`. Returns once they are
/// synced.
pub(crate) async fn receive(
    stem: PathBuf,
    room: &Room,
    mut chunks: impl Stream<Item = Result<v1::SnapshotChunk, Status>> + Unpin,
    bytes: u64,
) -> Result<Received, Status> {
    let failed = |error: io::Error| Status::internal(format!("keep the snapshot: {error}"));
    let mut files = Received::at(stem);
    let mut received = 0;
    while let Some(chunk) = chunks.try_next().await? {
        if crc32fast::hash(&chunk.data) != chunk.crc32 {
            return Err(Status::data_loss("a chunk whose checksum is wrong"));
        }
        received += chunk.data.len() as u64;
        if received > bytes {
            return Err(Status::invalid_argument("more chunks than were announced"));
        }
        let room = room.clone();
        let written = blocking(move || match files.write_all(&chunk.data) {
            Ok(()) => Ok(files),
            Err(error) => {
                if is_full(&error) {
                    room.note_refusal(need(bytes), &error);
                }
                Err(error)
            }
        });
        files = written.await.and_then(|files| files).map_err(failed)?;
    }
    if received < bytes {
        return Err(Status::data_loss("fewer chunks than were announced"));
    }
    room.note_success(need(bytes));
    Ok(files)
}
