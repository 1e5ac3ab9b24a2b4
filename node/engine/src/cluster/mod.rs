//! The cluster as a whole: its nodes, its leader and its settings.
//!
//! - [`Cluster`] answers operators: it shows the state (`overview`), and changes `members` and
//!   `settings` through the ledger.
//! - On every node, `membership` announces the node and reports its `health`, and `agreement` notices
//!   if its ledger differs from the others. `liveness` keeps what the nodes have reported.
//! - On the leader, `scheduler` decides which nodes may be given work, and `reconciler` which of
//!   them belong to the Raft group and vote.

pub mod agreement;
mod error;
mod expiry;
mod flapping;
mod grades;
pub mod health;
pub mod liveness;
mod members;
pub mod membership;
mod overview;
pub mod reconciler;
pub mod scheduler;
pub mod settings;

use futures::future::BoxFuture;
use quorun_consensus::{ClusterId, Handle};
use quorun_ledger::{Command, Reply};
use quorun_opaque::OpaqueArc;

use crate::cluster::liveness::Liveness;
use crate::cluster::membership::Membership;
use crate::cluster::settings::{ClusterSettings, NewSettings};
use crate::ledger::{catch_up, propose};

pub use error::Error;
pub use members::{Candidate, Removal};
pub use overview::{Overview, Purpose, Readiness};

/// Service through which operators inspect and change the cluster. Cheap to clone.
#[derive(Clone)]
pub struct Cluster {
    inner: OpaqueArc<Inner>,
}

struct Inner {
    id: ClusterId,
    consensus: Handle,
    membership: Membership,
    liveness: Liveness,
    settings: ClusterSettings,
}

impl Cluster {
    /// Creates the service of the cluster `id`.
    #[must_use]
    pub fn new(
        id: ClusterId,
        consensus: Handle,
        membership: Membership,
        liveness: Liveness,
        settings: ClusterSettings,
    ) -> Self {
        Self {
            inner: OpaqueArc::new(Inner {
                id,
                consensus,
                membership,
                liveness,
                settings,
            }),
        }
    }

    /// Returns the id of the cluster.
    #[must_use]
    pub fn id(&self) -> ClusterId {
        self.inner.id
    }

    /// Returns the settings as this node's ledger has them.
    #[must_use]
    pub fn settings(&self) -> &ClusterSettings {
        &self.inner.settings
    }

    /// Replaces the settings in the ledger, and returns once this node uses them.
    ///
    /// # Errors
    /// Returns an error if a value is out of range, or the cluster does not confirm the change.
    pub fn configure(&self, settings: NewSettings) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let (consensus, settings) = (&self.inner.consensus, settings.check()?);
            match propose(consensus, Command::Configure { settings }).await? {
                Reply::Configured => {
                    catch_up(consensus).await?;
                    Ok(self.inner.settings.changed(consensus).await?)
                }
                other => Err(Error::unexpected(other)),
            }
        })
    }
}
