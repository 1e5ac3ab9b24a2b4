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

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use rustix::io::Errno;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::oneshot;
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

use super::flows::{Ends, Flow, Flows};
use super::packet::Packet;
use super::wire::Wire;
use super::{MAX_DIRECT, Network, PROXY_PORT, RETRY_AFTER, routes};
use crate::machine::descriptor::Descriptor;

const LISTENER: SocketAddr = SocketAddr::new(routes::OWN_V4, PROXY_PORT);
/// Address from which the listener sees all connections come.
const ALIAS: IpAddr = IpAddr::V4(Ipv4Addr::new(198, 19, 0, 2));
/// Size of each buffer of the warden's ends, in bytes. It bounds the packets in transit.
const BUFFER: u32 = 128 << 10;
/// Time in which a program's socket must complete the handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Ports of a host that is named without one.
const WEB_PORTS: [u16; 2] = [80, 443];

pub(super) struct Gateway {
    wire: Wire,
    has_ipv6: bool,
    flows: RefCell<Flows>,
    /// Ports of loopback that stand for the node's machine, each with its name in the session's hosts.
    diverted: RefCell<BTreeMap<SocketAddr, String>>,
}

impl Gateway {
    pub(super) fn start(wire: Wire, network: Rc<Network>) -> io::Result<Rc<Self>> {
        routes::add_interface()?;
        let tap = wire.tap(routes::FAR_END)?;
        routes::add_address(routes::OWN_V4)?;
        let socket = TcpSocket::new_v4()?;
        socket.set_recv_buffer_size(BUFFER)?;
        socket.set_send_buffer_size(BUFFER)?;
        socket.set_nodelay(true)?;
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

    /// Diverts the ports of loopback that these hosts name, and no others.
    pub(super) fn set_hosts(&self, hosts: &[String]) -> io::Result<()> {
        let mut new = on_loopback(hosts);
        // No rule can have the highest port.
        new.retain(|address, _| (address.is_ipv4() || self.has_ipv6) && address.port() < u16::MAX);
        let old = self.diverted.replace(new.clone());
        for address in old.keys().filter(|address| !new.contains_key(address)) {
            routes::restore(*address)?;
        }
        for address in new.keys().filter(|address| !old.contains_key(address)) {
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
                None => {}
            }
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
        match network
            .ask("CONNECT", &self.target(&network, first.to))
            .await
        {
            Ok(mut host) => {
                if let Some(mut program) = self.admit(alias, &first).await {
                    // An error has ended the connection on one side, and dropping ends it on the other.
                    let _ = tokio::io::copy_bidirectional(&mut program, &mut host).await;
                }
                self.flows.borrow_mut().close(alias);
            }
            Err(errno) => {
                self.flows.borrow_mut().remove(alias);
                self.refuse(&first, errno).await;
            }
        }
    }

    /// Returns the `host:port` for which an address stands.
    fn target(&self, network: &Network, address: SocketAddr) -> String {
        let names = network.names.borrow();
        let diverted = self.diverted.borrow();
        let diverted = diverted.get(&address).map(String::as_str);
        match diverted.or_else(|| names.of(address.ip())) {
            Some(name) => format!("{name}:{}", address.port()),
            None => address.to_string(),
        }
    }

    /// Lets the handshake happen. Returns the warden's end of the connection.
    async fn admit(&self, alias: u16, first: &Packet<'_>) -> Option<TcpStream> {
        let (accepted, stream) = oneshot::channel();
        {
            let mut flows = self.flows.borrow_mut();
            let flow = flows.get(alias)?;
            flow.is_admitted = true;
            flow.accepted = Some(accepted);
        }
        self.wire
            .send(&first.readdressed((ALIAS, alias).into(), LISTENER));
        timeout(HANDSHAKE_TIMEOUT, stream).await.ok()?.ok()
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

/// Returns the addresses on loopback that some hosts name, each with that name.
fn on_loopback(hosts: &[String]) -> BTreeMap<SocketAddr, String> {
    let mut found = BTreeMap::new();
    for host in hosts {
        let with_port = host.rsplit_once(':');
        let with_port = with_port.and_then(|(name, port)| Some((name, vec![port.parse().ok()?])));
        let (name, ports) = with_port.unwrap_or_else(|| (host, WEB_PORTS.into()));
        let addresses = match name.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(address) if address.is_loopback() => vec![address],
            _ if name == "localhost" => {
                vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()]
            }
            _ => continue,
        };
        for address in addresses {
            for port in &ports {
                found.insert(SocketAddr::new(address, *port), name.to_owned());
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_named_ports_of_loopback_are_diverted() {
        let hosts = [
            "*",
            "*:5",
            "db.example:6",
            "192.0.2.1:7",
            "localhost:8",
            "127.0.0.2:9",
            "[::1]",
        ];
        let found = on_loopback(&hosts.map(str::to_owned));
        assert_eq!(
            Vec::from_iter(found.keys().map(SocketAddr::to_string)),
            [
                "127.0.0.1:8",
                "127.0.0.2:9",
                "[::1]:8",
                "[::1]:80",
                "[::1]:443"
            ]
        );
    }
}
