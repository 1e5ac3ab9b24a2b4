//! Both ends of a link between sessions. The node carries the bytes between their wardens.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;

use quorun_warden::protocol::channels::ChannelStream;
use quorun_warden::protocol::container::{Configuration, Upcall};
use quorun_warden::protocol::relay::Socket;

use super::{Network, connect_from, routes};

/// Names of a session's links.
#[derive(Default)]
pub(super) struct Links {
    pub(super) to_others: BTreeSet<String>,
    pub(super) to_itself: BTreeSet<String>,
}

impl Links {
    pub(super) fn of(settings: &Configuration) -> Self {
        Self {
            to_others: settings.links.clone(),
            to_itself: settings.own_names.clone(),
        }
    }
}

impl Network {
    /// Connects to a port of the session to which a name leads.
    pub(super) async fn follow_link(&self, name: String, port: u16) -> io::Result<ChannelStream> {
        let mut channel = self.node.open(&Upcall::Link(name, port)).await?;
        channel.receiver.reply::<()>().await?;
        Ok(channel.into())
    }

    /// Connects to a port for another session. Neither address is on loopback, so a server that listens
    /// only there stays private, and no server takes the client for a local one.
    pub(in crate::container) async fn enter(self: &Rc<Self>, port: u16) -> Option<Socket> {
        self.start_gateway().ok()?;
        self.gateway.get()?;
        let own = SocketAddr::new(routes::OWN_V4, port);
        connect_from(routes::LINKED, own).await.ok()
    }
}
