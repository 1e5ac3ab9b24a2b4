//! The node's end of a session's container, and the time limits of calls to its warden.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use quorun_warden::protocol::channels::{Channel, Connection};
use quorun_warden::protocol::container::ImageDirectory;
use tokio::sync::mpsc;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::layers::Layer;
use crate::attempt::deadline::Step;
use crate::backend::Backend;
use crate::health::Unavailable;
use crate::pool::Pool;
use crate::types::ContainerSize;

/// Maximum time for a checkpoint or a restore.
pub const DISK_TIMEOUT: Duration = Duration::from_mins(15);
/// Time in which the warden must answer other calls.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Directories of an image, by their paths.
pub type Listing = HashMap<Vec<u8>, ImageDirectory>;

/// A container whose warden is ready. Dropping it removes the container.
#[derive(Debug)]
pub struct ContainerHandle {
    /// The back end's ID of the container.
    pub id: String,
    /// The engine's ID of its image.
    pub image: String,
    /// Its current limits.
    pub size: tokio::sync::Mutex<ContainerSize>,
    /// Memory with which it was made, in KiB.
    pub first_memory_kb: u64,
    pub(super) pool: Pool,
    /// Connection to its warden.
    pub connection: Connection,
    /// Requests of its warden, until somebody takes them to answer them.
    pub upcalls: Option<mpsc::UnboundedReceiver<Channel>>,
    /// Directories of its image.
    pub listing: Arc<Listing>,
    /// Cancelled when it has ended. Cancelling it removes the container.
    pub end: CancellationToken,
    /// Cancelled when the node shuts down.
    pub closing: CancellationToken,
    pub(super) _layer: Option<Arc<Layer>>,
    pub(super) _guard: DropGuard,
}

impl ContainerHandle {
    /// Returns the back end that has made it.
    #[must_use]
    pub fn backend(&self) -> &dyn Backend {
        self.pool.backend()
    }
}

/// Gives a call to the warden a time limit.
pub async fn within<T>(
    limit: Duration,
    call: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let _step = Step::begin(limit);
    let late = |_| {
        io::Error::other(format!(
            "the session's container has not answered within {limit:?}"
        ))
    };
    tokio::time::timeout(limit, call).await.map_err(late)?
}

/// Returns the cause of a container's error. A shutdown ends all containers, which their calls notice only
/// as a lost connection.
pub fn cause(error: io::Error, closing: &CancellationToken) -> io::Error {
    match closing.is_cancelled() {
        true => io::Error::other(Unavailable::shutting_down()),
        false => error,
    }
}
