//! The end of a link: a connection enters the container of its target, on this node or on another.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use quorun_ledger::session::Session;
use quorun_warden::protocol::channels::Channel;
use quorun_warden::protocol::container::Call;
use serde::{Deserialize, Serialize};
use tokio::sync::MutexGuard;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{Instant, sleep, timeout};

use super::Host;
use super::hosted::{Hosted, InUse};
use super::requests::PLACE_TIMEOUT;
use crate::containers::LinkConnection;

/// Time that the `start` commands of a restored session have to open a port.
pub(crate) const LISTEN_WITHIN: Duration = Duration::from_secs(10);
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// A connection that arrives through a link.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub struct Entry {
    /// Port of the session's own address.
    pub port: u16,
    /// True if it has found the session parked. Only then does it wait for `ready`, because the servers
    /// of two sessions can need each other to become ready.
    pub was_parked: bool,
}

impl Host {
    /// Returns the connections that the programs on this node open through links.
    pub(crate) async fn link_connections(
        &self,
    ) -> MutexGuard<'_, UnboundedReceiver<LinkConnection>> {
        self.0.link_connections.1.lock().await
    }

    /// Serves a connection if this node has the session's container. Otherwise returns its channel.
    pub(crate) async fn enter_here(
        &self,
        session: &Session,
        entry: Entry,
        channel: Channel,
    ) -> io::Result<Option<Channel>> {
        match self.find(session.id) {
            Some(hosted) if hosted.epoch == session.epoch => {
                enter(hosted, entry, channel).await.map(|()| None)
            }
            _ => Ok(Some(channel)),
        }
    }
}

/// Replies on `channel` whether a server has accepted the connection, and then carries its bytes.
pub(super) async fn enter(hosted: Arc<Hosted>, entry: Entry, channel: Channel) -> io::Result<()> {
    let container = &hosted.container;
    if hosted.entries.available_permits() == 0 {
        container.note_crowded();
    }
    let _place = timeout(PLACE_TIMEOUT, hosted.entries.acquire()).await?;
    let _in_use = InUse::new(Arc::clone(&hosted));

    if entry.was_parked {
        container.ready_for_connection().await?;
    }
    loop {
        let mut inner = container.call(&Call::Enter(entry.port)).await?;
        let reply: Result<(), String> = inner.receiver.receive().await?;
        let is_starting = Instant::now() < hosted.listens_by;
        if reply.is_ok() || !is_starting {
            channel.sender.send(&reply).await?;
            inner.join(channel).await;
            return Ok(());
        }
        sleep(RETRY_AFTER).await;
    }
}
