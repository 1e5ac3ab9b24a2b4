//! Start of a node on a full disk.

use std::io;
use std::path::Path;
use std::time::Duration;

use quorun_storage::{Need, Room, is_full};
use tokio_util::sync::CancellationToken;

/// Interval at which a step is repeated.
const PAUSE: Duration = Duration::from_millis(250);

/// Repeats a step of the start for as long as it lacks room on the disk of `directory`.
///
/// # Errors
/// Returns any other error of the step, or the lack of room once `stop` is cancelled.
pub async fn with_room<T>(
    directory: &Path,
    stop: &CancellationToken,
    mut step: impl FnMut() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let room = Room::of(directory);
    loop {
        let error = match step() {
            Ok(done) => {
                room.note_success(Need::START);
                return Ok(done);
            }
            Err(error) => error,
        };
        let mut causes = error
            .chain()
            .filter_map(|cause| cause.downcast_ref::<io::Error>());
        if !causes.any(is_full) {
            return Err(error);
        }

        room.note_refusal(Need::START, &format!("{error:#}"));
        if stop
            .run_until_cancelled(tokio::time::sleep(PAUSE))
            .await
            .is_none()
        {
            return Err(error);
        }
    }
}
