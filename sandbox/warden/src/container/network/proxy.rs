//! The port that the proxy variables name. A connection goes to the node's proxy, unless its first
//! request is for a name of the session itself. `no_proxy` cannot list those, because programs add them.

use std::io::{self, Read};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::fs::OpenOptionsExt;
use std::rc::Rc;

use quorun_warden::protocol::channels::ChannelStream;
use quorun_warden::protocol::container::{Configuration, Upcall};
use quorun_warden::protocol::network::{MAX_CONNECTIONS, PROXY_VARIABLES};
use quorun_warden::protocol::relay::{Place, Places, Socket, relay};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::spawn_local;

use super::loopback::{self, NodePorts};
use super::{END_OF_HEAD, MAX_HEAD, Network, RETRY_AFTER, connect_within};
use crate::container::state::Container;

const OWN_HOSTS: [&str; 5] = ["localhost", "127.0.0.1", "::1", "0.0.0.0", "sandbox"];
/// Part of `/etc/hosts` that is read, in bytes.
const MAX_HOSTS: u64 = 1 << 20;
const TOO_MANY: &str = "HTTP/1.1 503 too many connections to the session through its proxy\r\nContent-Length: 0\r\n\r\n";
const NOT_LISTENING: &str =
    "HTTP/1.1 502 nothing listens on this port of the session\r\nContent-Length: 0\r\n\r\n";

/// A request for a server of the session.
struct OwnRequest {
    addresses: Vec<SocketAddr>,
    /// Its head for the server. `CONNECT` has none.
    head: Option<String>,
    /// Whether the node's host gets the request if the session has no such server.
    is_implied: bool,
}

impl Network {
    /// Returns the proxy variables of a session. One of the process executor always has them, because
    /// nothing else keeps its programs from the host's network.
    pub(in crate::container) fn proxy_variables(
        &self,
        container: &Container,
        settings: &Configuration,
    ) -> Vec<(String, String)> {
        let is_closed = container.is_contained && settings.hosts.is_empty();
        if is_closed || self.gateway.get().is_some() || crate::supervision::is_on() {
            return Vec::new();
        }

        let mut own_hosts = Vec::from(OWN_HOSTS);
        for host in settings.hosts.iter().chain(&settings.implied_hosts) {
            let (name, _) = loopback::name_and_ports(host);
            own_hosts.retain(|own| *own != name.trim_matches(['[', ']']));
        }
        let address = format!("http://127.0.0.1:{}", container.proxy_port);
        let proxy = PROXY_VARIABLES.map(|name| (name.to_owned(), address.clone()));
        let own = ["no_proxy", "NO_PROXY"].map(|name| (name.to_owned(), own_hosts.join(",")));
        proxy.into_iter().chain(own).collect()
    }

    /// Serves the connections of programs. Only a container has names of its own.
    pub(in crate::container) async fn serve_proxy(
        self: Rc<Self>,
        listener: TcpListener,
        is_contained: bool,
    ) {
        let places = Places::new(MAX_CONNECTIONS);
        loop {
            match listener.accept().await {
                Ok((stream, _)) => {
                    let place = places.take().await;
                    spawn_local(Rc::clone(&self).pass_on(stream, place, is_contained));
                }
                Err(_) => tokio::time::sleep(RETRY_AFTER).await,
            }
        }
    }

    async fn pass_on(
        self: Rc<Self>,
        program: TcpStream,
        place: Place,
        is_contained: bool,
    ) -> io::Result<()> {
        let mut program = Socket::new(program)?;
        let mut first = Vec::with_capacity(4096);
        // The node answers at once to what is no request.
        while end_of_head(&first).is_none()
            && first.first().is_none_or(u8::is_ascii_alphabetic)
            && first.len() < MAX_HEAD
            && program.read_buf(&mut first).await? > 0
        {}
        let (head, rest) = first.split_at(end_of_head(&first).unwrap_or(0));
        let request = is_contained.then(|| OwnRequest::parse(head, &self.node_ports.borrow()));
        let Some(request) = request.flatten() else {
            return self.pass_to_node(program, &first, &place).await;
        };

        let Some(own_place) = self.loopback_permits.try_take().await else {
            return refuse(program, TOO_MANY).await;
        };
        let place = request.is_implied.then_some(place);
        let Some(mut server) = connect_within(&request.addresses).await else {
            drop(own_place);
            return match place {
                Some(place) => self.pass_to_node(program, &first, &place).await,
                None => refuse(program, NOT_LISTENING).await,
            };
        };
        drop(place);
        match request.head {
            Some(head) => server.write_all(head.as_bytes()).await?,
            None => program.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?,
        }
        server.write_all(rest).await?;
        relay(&mut program, &mut server, Some(&own_place)).await;
        Ok(())
    }

    async fn pass_to_node(
        &self,
        mut program: Socket,
        first: &[u8],
        place: &Place,
    ) -> io::Result<()> {
        let mut node = ChannelStream::from(self.node.open(&Upcall::Proxy).await?);
        node.write_all(first).await?;
        relay(&mut program, &mut node, Some(place)).await;
        Ok(())
    }
}

async fn refuse(mut program: Socket, answer: &str) -> io::Result<()> {
    program.write_all(answer.as_bytes()).await?;
    program.shutdown().await
}

fn end_of_head(bytes: &[u8]) -> Option<usize> {
    let mut windows = bytes.windows(END_OF_HEAD.len());
    Some(windows.position(|window| window == END_OF_HEAD)? + END_OF_HEAD.len())
}

impl OwnRequest {
    fn parse(head: &[u8], node_ports: &NodePorts) -> Option<Self> {
        let (line, headers) = str::from_utf8(head).ok()?.split_once("\r\n")?;
        let (method, rest) = line.split_once(' ')?;
        let (target, version) = rest.split_once(' ')?;
        let is_tunnel = method == "CONNECT";
        let target = target.strip_prefix(if is_tunnel { "" } else { "http://" })?;
        let (authority, path) = target.split_at(target.find(['/', '?']).unwrap_or(target.len()));
        let (host, port) = authority.rsplit_once(':').unwrap_or((authority, "80"));
        let port = port.parse().ok()?;
        let host = host.to_ascii_lowercase();
        let fixed = loopback::addresses(&host).into_iter();
        let of_node = Vec::from_iter(fixed.filter_map(|ip| node_ports.get(&(ip, port).into())));
        let addresses = own_addresses(&host).into_iter();
        let addresses = Vec::from_iter(addresses.map(|ip| SocketAddr::new(ip, port)));
        if addresses.is_empty() || of_node.iter().any(|found| !found.is_implied) {
            return None;
        }
        let has = |header: &str, prefix: &str| header.to_ascii_lowercase().starts_with(prefix);
        let upgrades = headers.lines().any(|header| has(header, "upgrade:"));
        let path = path.strip_prefix('/').unwrap_or(path);
        let mut head = format!("{method} /{path} {version}\r\n");
        // The client would send requests for other hosts over the same connection.
        if !upgrades {
            head.push_str("Connection: close\r\n");
        }
        let is_kept =
            |header: &&str| !has(header, "proxy-") && (upgrades || !has(header, "connection:"));
        head.extend(headers.split_inclusive('\n').filter(is_kept));
        Some(Self {
            addresses,
            head: (!is_tunnel).then_some(head),
            is_implied: !of_node.is_empty(),
        })
    }
}

/// Returns the addresses on loopback that a host has.
fn own_addresses(host: &str) -> Vec<IpAddr> {
    let fixed = loopback::addresses(host);
    if !fixed.is_empty() {
        return fixed;
    }
    if host == "0.0.0.0" || host.ends_with(".localhost") {
        return vec![Ipv4Addr::LOCALHOST.into()];
    }
    let mut text = String::new();
    // Root can put anything there.
    let opened = std::fs::File::options()
        .read(true)
        .custom_flags(libc::O_NONBLOCK | libc::O_NOCTTY | libc::O_NOFOLLOW)
        .open("/etc/hosts");
    let read = opened.and_then(|file| file.take(MAX_HOSTS).read_to_string(&mut text));
    if read.is_err() {
        return Vec::new();
    }
    let addresses = text.lines().filter_map(|line| {
        let mut words = line.split('#').next()?.split_ascii_whitespace();
        let address: IpAddr = words.next()?.parse().ok()?;
        let is_own = address.is_loopback() || address.is_unspecified();
        (is_own && words.any(|name| name.eq_ignore_ascii_case(host))).then_some(address)
    });
    addresses.collect()
}
