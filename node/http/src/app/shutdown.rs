//! The shutdown of a node, as handlers see it.

use std::time::Duration;

use axum::extract::FromRef;
use tokio_util::sync::CancellationToken;

use super::App;

/// Grace period between the start of a node's shutdown and the response to a client that still
/// waits for the end of its job.
const GRACE: Duration = Duration::from_secs(6);

/// Tells handlers that wait when to refer their clients to another node.
#[derive(Clone)]
pub struct Shutdown(CancellationToken);

impl FromRef<App> for Shutdown {
    fn from_ref(app: &App) -> Self {
        Self(app.closing.clone())
    }
}

impl Shutdown {
    /// Returns when this node has begun to shut down.
    pub async fn begun(&self) {
        self.0.cancelled().await;
    }

    /// Returns when the grace period is over and a client that still waits needs a response.
    pub async fn grace_over(&self) {
        self.begun().await;
        tokio::time::sleep(GRACE).await;
    }
}
