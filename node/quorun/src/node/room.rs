//! Start of a node on a full disk.

use std::io;
use std::path::Path;
use std::time::Duration;

use quorun_sandbox::backend::FullTemporary;
use quorun_storage::{Need, Room, is_full};
use tokio_util::sync::CancellationToken;

/// Interval at which a step is repeated.
const PAUSE: Duration = Duration::from_millis(250);

/// Repeats a step of the start for as long as it lacks room on the disk of `directory`, or in `TMPDIR`.
///
/// # Errors
/// Returns any other error of the step, or the lack of room once `stop` is cancelled.
pub async fn with_room<T>(
    directory: &Path,
    stop: &CancellationToken,
    mut step: impl FnMut() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let room = Room::of(directory);
    let mut has_named_temporary = false;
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
        let Some(full) = causes.find(|cause| is_full(cause)) else {
            return Err(error);
        };

        if !full.get_ref().is_some_and(|it| it.is::<FullTemporary>()) {
            room.note_refusal(Need::START, &format!("{error:#}"));
        } else if !std::mem::replace(&mut has_named_temporary, true) {
            tracing::warn!("the start waits until its disk has room: {full}");
        }
        if stop
            .run_until_cancelled(tokio::time::sleep(PAUSE))
            .await
            .is_none()
        {
            return Err(error);
        }
    }
}
