//! The links of a container: which name leads to which session, and for how long.

use std::collections::BTreeMap;

use quorun_warden::protocol::channels::Channel;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

/// A program's connection to a port of another session.
pub struct LinkConnection {
    /// That session.
    pub target: Uuid,
    /// The port.
    pub port: u16,
    /// Channel of the program's warden, which waits for a reply. Dropping it refuses the connection.
    pub channel: Channel,
    /// Cancelled when the link is removed or leads elsewhere.
    pub cut: CancellationToken,
    /// Its place among the connections of its container.
    pub place: OwnedSemaphorePermit,
}

/// Identity of a container's session, and the way to the others.
#[derive(Clone)]
pub struct Peers {
    /// ID of its own session.
    pub own_id: Uuid,
    /// Takes the connections of its programs.
    pub connections: mpsc::UnboundedSender<LinkConnection>,
}

/// The present links of a container.
#[derive(Default)]
pub(super) struct Links(BTreeMap<String, (Uuid, CancellationToken)>);

impl Links {
    /// Replaces the links, and cuts the connections of those that change.
    pub(super) fn set(&mut self, new: &BTreeMap<String, Uuid>) {
        self.0.retain(|name, (target, cut)| {
            if new.get(name) != Some(target) {
                cut.cancel();
            }
            !cut.is_cancelled()
        });
        for (name, target) in new {
            if !self.0.contains_key(name) {
                self.0
                    .insert(name.clone(), (*target, CancellationToken::new()));
            }
        }
    }

    pub(super) fn get(&self, name: &str) -> Option<(Uuid, CancellationToken)> {
        self.0.get(name).cloned()
    }
}
