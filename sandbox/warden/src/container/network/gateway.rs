//! TCP connections of programs that know of no proxy.
//!
//! The kernel [routes](super::routes) their packets to the warden, which acts as a router with address
//! translation. It holds the first packet of a connection while the node's proxy connects to the host:
//!
//! - If that succeeds, it passes this packet and all further ones to a listener of its own, and carries
//!   the bytes between that and the node.
//! - Otherwise it replies as a closed port or a router would.
//!
//! So both ends are the kernel's TCP, and `connect` has its usual results, also under signals and
//! without blocking. The session's servers keep all their ports.
//!
//! No datagram leaves the container. The gateway answers those for any name server, and refuses the others.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use quorun_warden::protocol::network::MAX_DIRECT;
use quorun_warden::protocol::relay::{Endpoint, Place, Socket, relay};
use rustix::io::Errno;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::oneshot;
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

use super::flows::{Ends, Flow, Flows};
use super::loopback::NodePorts;
use super::names::{self, Query};
use super::packet::{Datagram, Packet};
use super::wire::Wire;
use super::{Network, PROXY_PORT, RETRY_AFTER, connect_within, routes};
use crate::container::descriptor::Descriptor;

const LISTENER: SocketAddr = SocketAddr::new(routes::OWN_V4, PROXY_PORT);
/// Address from which the listener sees all connections come.
const ALIAS: IpAddr = routes::ROUTER;
/// Size of each buffer of the warden's ends, in bytes. It bounds the packets in transit.
const BUFFER: u32 = 128 << 10;
/// Time in which a program's socket must complete the handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Gateway {
    wire: Wire,
    has_ipv6: bool,
    flows: RefCell<Flows>,
    /// Ports of loopback that stand for the node's host.
    diverted: RefCell<BTreeSet<SocketAddr>>,
}

impl Gateway {
    pub(super) fn start(wire: Wire, network: Rc<Network>) -> io::Result<Rc<Self>> {
        routes::add_interface()?;
        let tap = wire.tap(routes::FAR_END)?;
        routes::add_address(routes::OWN_V4)?;
        routes::add_default()?;
        routes::add_linked()?;
        let socket = TcpSocket::new_v4()?;
        socket.set_recv_buffer_size(BUFFER)?;
        socket.set_send_buffer_size(BUFFER)?;
        socket.bind(LISTENER)?;
        let listener = socket.listen(MAX_DIRECT as u32)?;

        let gateway = Rc::new(Self {
            wire,
            has_ipv6: routes::add_address(routes::OWN_V6).is_ok(),
            flows: RefCell::default(),
            diverted: RefCell::default(),
        });
        spawn_local(Rc::clone(&gateway).accept(listener));
        spawn_local(Rc::clone(&gateway).route(tap, network));
        Ok(gateway)
    }

    /// Diverts these ports of loopback, and no others.
    pub(super) fn divert(&self, ports: &NodePorts) -> io::Result<()> {
        let mut new: BTreeSet<_> = ports.keys().copied().collect();
        // No rule can have the highest port.
        new.retain(|address| (address.is_ipv4() || self.has_ipv6) && address.port() < u16::MAX);
        let old = self.diverted.replace(new.clone());
        for address in old.difference(&new) {
            routes::restore(*address)?;
        }
        for address in new.difference(&old) {
            routes::divert(*address)?;
        }
        Ok(())
    }

    async fn accept(self: Rc<Self>, listener: TcpListener) {
        loop {
            let Ok((stream, from)) = listener.accept().await else {
                sleep(RETRY_AFTER).await;
                continue;
            };
            if from.ip() == ALIAS
                && let Some(flow) = self.flows.borrow_mut().get(from.port())
                && let Some(accepted) = flow.accepted.take()
            {
                let _ = accepted.send(stream);
            }
        }
    }

    async fn route(self: Rc<Self>, tap: Descriptor, network: Rc<Network>) {
        let mut buffer = vec![0; 1 << 16];
        loop {
            tokio::task::consume_budget().await;
            let Ok(length) = (&tap).read(&mut buffer).await else {
                sleep(RETRY_AFTER).await;
                continue;
            };
            match Packet::parse(&buffer[..length]) {
                Some(packet) if packet.from == LISTENER => self.pass_to_program(&packet),
                Some(packet) => self.pass_to_listener(&packet, &network),
                None => self.answer_datagram(&buffer[..length], &network),
            }
        }
    }

    fn answer_datagram(self: &Rc<Self>, bytes: &[u8], network: &Rc<Network>) {
        let Some(datagram) = Datagram::parse(bytes) else {
            return;
        };
        let Datagram { from, to, .. } = datagram;
        if to.port() == names::PORT
            && let Some(query) = Query::parse(datagram.payload)
        {
            let gateway = Rc::clone(self);
            let network = Rc::clone(network);
            spawn_local(async move {
                let answer = network.resolve(query).await;
                gateway.wire.send(&Datagram::between(to, from, &answer));
            });
        } else {
            self.wire.send(&datagram.prohibited());
        }
    }

    fn pass_to_program(&self, packet: &Packet<'_>) {
        match self.flows.borrow_mut().get(packet.to.port()) {
            Some(Flow { ends, .. }) => self.wire.send(&packet.readdressed(ends.host, ends.program)),
            None => self.reset(packet),
        }
    }

    fn pass_to_listener(self: &Rc<Self>, packet: &Packet<'_>, network: &Rc<Network>) {
        let ends = Ends {
            program: packet.from,
            host: packet.to,
        };
        let mut flows = self.flows.borrow_mut();
        match flows.find(ends) {
            Some((alias, flow)) if !packet.is_opening() || packet.sequence() == flow.sequence => {
                // The program has given up before the host answered.
                if packet.is_reset() && packet.sequence() == flow.sequence.wrapping_add(1) {
                    flow.accepted = None;
                }
                if flow.is_admitted {
                    self.wire
                        .send(&packet.readdressed((ALIAS, alias).into(), LISTENER));
                }
            }
            _ if packet.is_opening() => {
                let flow = Flow {
                    ends,
                    sequence: packet.sequence(),
                    is_admitted: false,
                    accepted: None,
                };
                if let Some(alias) = flows.add(flow) {
                    let first = packet.bytes.to_vec();
                    spawn_local(Rc::clone(self).connect(Rc::clone(network), alias, first));
                }
            }
            _ => self.reset(packet),
        }
    }

    fn reset(&self, packet: &Packet<'_>) {
        if !packet.is_reset() {
            self.wire.send(&packet.reset());
        }
    }

    /// Serves a new flow until its end.
    async fn connect(self: Rc<Self>, network: Rc<Network>, alias: u16, first: Vec<u8>) {
        let Some(first) = Packet::parse(&first) else {
            return;
        };
        match reach(&network, first.to).await {
            Ok((mut host, place)) => {
                if let Some(mut program) = self.admit(alias, &first).await {
                    relay(&mut program, &mut *host, Some(&place)).await;
                }
                self.flows.borrow_mut().close(alias);
            }
            Err(errno) => {
                self.flows.borrow_mut().remove(alias);
                self.refuse(&first, errno).await;
            }
        }
    }

    /// Lets the handshake happen. Returns the warden's end of the connection.
    async fn admit(&self, alias: u16, first: &Packet<'_>) -> Option<Socket> {
        let (accepted, stream) = oneshot::channel();
        {
            let mut flows = self.flows.borrow_mut();
            let flow = flows.get(alias)?;
            flow.is_admitted = true;
            flow.accepted = Some(accepted);
        }
        self.wire
            .send(&first.readdressed((ALIAS, alias).into(), LISTENER));
        Socket::new(timeout(HANDSHAKE_TIMEOUT, stream).await.ok()?.ok()?).ok()
    }

    async fn refuse(&self, first: &Packet<'_>, errno: Errno) {
        match errno {
            // The kernel repeats the packet, as for a server whose backlog is full.
            Errno::NOBUFS => {}
            Errno::CONNREFUSED => self.reset(first),
            _ => {
                self.wire.send(&first.unreachable());
                // The kernel ignores this reply while the program's thread has its socket locked.
                sleep(RETRY_AFTER).await;
                self.wire.send(&first.unreachable());
            }
        }
    }
}

/// Connects to the host or the session for which an address stands.
async fn reach(
    network: &Network,
    address: SocketAddr,
) -> Result<(Box<dyn Endpoint>, Place), Errno> {
    let port = address.port();
    let node_port = network.node_ports.borrow().get(&address).cloned();
    if node_port.as_ref().is_some_and(|found| found.is_implied) {
        let place = network
            .loopback_permits
            .try_take()
            .await
            .ok_or(Errno::NOBUFS)?;
        // Clients try `::1` first for `localhost`, and many servers lack that address.
        if let Some(server) = connect_within(&[address, (Ipv4Addr::LOCALHOST, port).into()]).await {
            return Ok((Box::new(server), place));
        }
    }

    let place = network
        .proxy_permits
        .try_take()
        .await
        .ok_or(Errno::NOBUFS)?;
    let looked_up = network.names.borrow().of(address.ip()).map(str::to_owned);
    if let Some(name) = &looked_up
        && network.links.borrow().to_others.contains(name)
    {
        let linked = network.follow_link(name.clone(), port).await;
        return Ok((Box::new(linked.map_err(|_| Errno::CONNREFUSED)?), place));
    }

    let target = match node_port.map(|found| found.name).or(looked_up) {
        Some(name) => format!("{name}:{port}"),
        None => address.to_string(),
    };
    Ok((Box::new(network.ask("CONNECT", &target).await?), place))
}
