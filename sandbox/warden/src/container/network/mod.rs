//! The ways from a container, which has no network, to the node's proxy.
//!
//! - A program looks a name up (`names`) and connects to the address that it gets. The `gateway` then
//!   asks the proxy on its behalf.
//! - Only a container that can have no gateway gets proxy variables, which name a port of the warden
//!   (`proxy`). That port is open in all containers, because restored files and variables can name it.
//!
//! The node decides about each lookup and each connection, so the same rules hold for both kinds.
//! The gateway also carries the connections to other sessions (`links`).

mod flows;
mod gateway;
mod links;
mod loopback;
mod names;
mod packet;
mod proxy;
mod routes;
mod wire;

use std::cell::{Cell, OnceCell, RefCell};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use quorun_warden::protocol::channels::{ChannelStream, Connection};
use quorun_warden::protocol::container::{Configuration, Upcall};
use quorun_warden::protocol::network::{DIRECT_HEADER, MAX_DIRECT};
use quorun_warden::protocol::relay::{Places, Socket};
use rustix::io::Errno;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpSocket;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use self::gateway::Gateway;
use self::links::Links;
use self::loopback::{NodePorts, node_ports};
use self::names::Names;
pub(super) use self::wire::Wire;

/// Port of the proxy in a container. It is always the same, because programs write it into their settings.
pub(super) const PROXY_PORT: u16 = 49980;
/// Pause before a failed operation on a socket is repeated.
const RETRY_AFTER: Duration = Duration::from_millis(100);
/// Maximum size of the head of a request or an answer, in bytes. It is that of the node's proxy.
const MAX_HEAD: usize = 64 << 10;
const END_OF_HEAD: &[u8] = b"\r\n\r\n";

pub(super) struct Network {
    node: Connection,
    /// Places of the connections through the gateway to the node.
    proxy_permits: Places,
    /// Places of those that the warden passes on to the session's own servers.
    loopback_permits: Places,
    lookups: Semaphore,
    node_ports: RefCell<NodePorts>,
    /// Sockets for the gateway, until the session first has hosts or links, or is entered by one.
    /// `None` if the container can have none.
    wire: Cell<Option<io::Result<Wire>>>,
    /// It stays when the hosts go, so that programs learn of the end of their connections.
    gateway: OnceCell<Rc<Gateway>>,
    names: RefCell<Names>,
    links: RefCell<Links>,
    name_server: RefCell<Option<JoinHandle<()>>>,
}

impl Network {
    pub(super) fn new(node: Connection, wire: Option<io::Result<Wire>>) -> Self {
        Self {
            node,
            proxy_permits: Places::new(MAX_DIRECT),
            loopback_permits: Places::new(MAX_DIRECT),
            lookups: Semaphore::new(MAX_DIRECT),
            node_ports: RefCell::default(),
            wire: Cell::new(wire),
            gateway: OnceCell::new(),
            names: RefCell::default(),
            links: RefCell::default(),
            name_server: RefCell::default(),
        }
    }

    /// Sets the hosts and the links of the session. Without any, the port of the name server is free
    /// for programs.
    pub(super) fn configure(self: &Rc<Self>, new: &Configuration) -> io::Result<()> {
        self.node_ports
            .replace(node_ports(&new.hosts, &new.implied_hosts));
        self.links.replace(Links::of(new));
        if new.has_names() {
            self.start_gateway()?;
        }
        let Some(gateway) = self.gateway.get() else {
            if new.has_links() {
                let text = "links need a container with a network interface, which this host's kernel does not give";
                return Err(io::Error::other(text));
            }
            return Ok(());
        };

        let mut server = self.name_server.borrow_mut();
        if !new.has_names() {
            if let Some(server) = server.take() {
                server.abort();
            }
        } else if server.is_none() {
            // A program that has taken the port answers by itself.
            *server = self.start_name_server().ok();
        }
        gateway.divert(&self.node_ports.borrow())
    }

    /// Gives the container its interface and its gateway, unless that was tried before.
    fn start_gateway(self: &Rc<Self>) -> io::Result<()> {
        let Some(wire) = self.wire.take() else {
            return Ok(());
        };
        match wire.and_then(|wire| Gateway::start(wire, Rc::clone(self))) {
            Ok(gateway) => drop(self.gateway.set(gateway)),
            Err(error) => {
                eprintln!("a session gets no route, and needs the proxy variables: {error}");
                super::capabilities::give_up(rustix::thread::CapabilitySet::NET_ADMIN)?;
            }
        }
        Ok(())
    }

    /// Sends the proxy a request. Returns the connection behind a successful answer.
    async fn ask(&self, method: &str, target: &str) -> Result<ChannelStream, Errno> {
        let asking = async {
            let mut stream = ChannelStream::from(self.node.open(&Upcall::Proxy).await?);
            let request = format!("{method} {target} HTTP/1.1\r\n{DIRECT_HEADER}: 1\r\n\r\n");
            stream.write_all(request.as_bytes()).await?;
            let mut head = Vec::new();
            while !head.ends_with(END_OF_HEAD) && head.len() < MAX_HEAD {
                head.push(stream.read_u8().await?);
            }
            io::Result::Ok((head, stream))
        };
        // The node closes the connection if the session has no network.
        let (head, stream) = asking.await.map_err(|_| Errno::NETUNREACH)?;
        match head.split(|byte| *byte == b' ').nth(1) {
            Some(b"200") => Ok(stream),
            Some(b"502") => Err(Errno::CONNREFUSED),
            _ => Err(Errno::NETUNREACH),
        }
    }
}

/// Connects to a server of the session, at the first of these addresses that has one.
pub(super) async fn connect_within(addresses: &[SocketAddr]) -> Option<Socket> {
    for address in addresses {
        // A connection from loopback stays there, even if its port is diverted to the gateway.
        if let Ok(stream) = connect_from(address.ip(), *address).await {
            return Some(stream);
        }
    }
    None
}

async fn connect_from(source: IpAddr, address: SocketAddr) -> io::Result<Socket> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    socket.bind(SocketAddr::new(source, 0))?;
    Socket::new(socket.connect(address).await?)
}
