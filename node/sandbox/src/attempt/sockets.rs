//! Records whether a program of an attempt was refused an internet socket, because its sandbox has no loopback.
//!
//! Like the [CPU time](crate::attempt::cpu_meter), this is a task-local value, so that no way of
//! judging can forget a program.

use std::cell::Cell;

/// Hint for a program that has failed after such a refusal.
pub const REFUSED_SOCKET: &str = "the native sandbox has refused the program an internet socket; \
    without namespaces, it has no loopback";

tokio::task_local! {
    static WAS_REFUSED: Cell<bool>;
}

/// Records a refusal in the current attempt.
pub(crate) fn note_refusal() {
    let _ = WAS_REFUSED.try_with(|was_refused| was_refused.set(true));
}

/// Runs an attempt. Also returns whether one of its programs was refused a socket.
pub async fn watch<T>(attempt: impl Future<Output = T>) -> (T, bool) {
    let watched = async { (attempt.await, WAS_REFUSED.with(Cell::get)) };
    WAS_REFUSED.scope(Cell::new(false), watched).await
}
