//! The port that the proxy variables name. A connection goes to the node's proxy, unless its first
//! request is for a name of the session itself. `no_proxy` cannot list those, because programs add them.

use std::io::{self, Read};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::fs::OpenOptionsExt;
use std::rc::Rc;
use std::sync::Arc;

use quorun_warden::protocol::machine::Upcall;
use quorun_warden::protocol::network::{MAX_CONNECTIONS, PROXY_VARIABLES};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::spawn_local;

use super::{END_OF_HEAD, MAX_HEAD, Network, RETRY_AFTER, connect_within};
use crate::machine::state::Machine;

const OWN_HOSTS: &str = "localhost,127.0.0.1,::1,0.0.0.0,sandbox";
/// Part of `/etc/hosts` that is read, in bytes.
const MAX_HOSTS: u64 = 1 << 20;
/// Maximum number of connections to the session's own servers. Each takes two of the warden's descriptors.
const MAX_OWN: usize = 256;
static OWN_PLACES: Semaphore = Semaphore::const_new(MAX_OWN);
const TOO_MANY: &str = "HTTP/1.1 503 too many connections to the session through its proxy\r\nContent-Length: 0\r\n\r\n";
const NOT_LISTENING: &str =
    "HTTP/1.1 502 nothing listens on this port of the session\r\nContent-Length: 0\r\n\r\n";

/// A request for a server of the session.
struct OwnRequest {
    addresses: Vec<SocketAddr>,
    /// Its head for the server. `CONNECT` has none.
    head: Option<String>,
}

/// Returns the proxy variables of a session with these hosts. One of the process executor always has
/// them, because nothing else keeps its programs from the host's network.
pub(in crate::machine) fn variables(machine: &Machine, hosts: &[String]) -> Vec<(String, String)> {
    if machine.is_contained && hosts.is_empty() || crate::supervision::is_on() {
        return Vec::new();
    }
    let address = format!("http://127.0.0.1:{}", machine.proxy_port);
    let proxy = PROXY_VARIABLES.map(|name| (name.to_owned(), address.clone()));
    let own = ["no_proxy", "NO_PROXY"].map(|name| (name.to_owned(), OWN_HOSTS.to_owned()));
    proxy.into_iter().chain(own).collect()
}

impl Network {
    /// Serves the connections of programs. Only a container has names of its own.
    pub(in crate::machine) async fn serve_proxy(
        self: Rc<Self>,
        listener: TcpListener,
        is_contained: bool,
    ) {
        let places = Arc::new(Semaphore::new(MAX_CONNECTIONS));
        while let Ok(place) = Arc::clone(&places).acquire_owned().await {
            match listener.accept().await {
                Ok((stream, _)) => {
                    spawn_local(Rc::clone(&self).pass_on(stream, place, is_contained));
                }
                Err(_) => tokio::time::sleep(RETRY_AFTER).await,
            }
        }
    }

    async fn pass_on(
        self: Rc<Self>,
        mut program: TcpStream,
        place: OwnedSemaphorePermit,
        is_contained: bool,
    ) -> io::Result<()> {
        program.set_nodelay(true)?;
        let mut first = Vec::with_capacity(4096);
        // The node answers at once to what is no request.
        while end_of_head(&first).is_none()
            && first.first().is_none_or(u8::is_ascii_alphabetic)
            && first.len() < MAX_HEAD
            && program.read_buf(&mut first).await? > 0
        {}
        let (head, rest) = first.split_at(end_of_head(&first).unwrap_or(0));
        let Some(request) = is_contained.then(|| OwnRequest::parse(head)).flatten() else {
            let channel = self.node.open(&Upcall::Proxy).await?;
            channel.sender.send_bytes(first).await?;
            return channel.carry(program).await;
        };
        let Ok(_own) = OWN_PLACES.try_acquire() else {
            return program.write_all(TOO_MANY.as_bytes()).await;
        };
        drop(place);
        let Some(mut server) = connect_within(&request.addresses).await else {
            return program.write_all(NOT_LISTENING.as_bytes()).await;
        };
        match request.head {
            Some(head) => server.write_all(head.as_bytes()).await?,
            None => program.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?,
        }
        server.write_all(rest).await?;
        tokio::io::copy_bidirectional(&mut program, &mut server)
            .await
            .map(drop)
    }
}

fn end_of_head(bytes: &[u8]) -> Option<usize> {
    let mut windows = bytes.windows(END_OF_HEAD.len());
    Some(windows.position(|window| window == END_OF_HEAD)? + END_OF_HEAD.len())
}

impl OwnRequest {
    fn parse(head: &[u8]) -> Option<Self> {
        let (line, headers) = str::from_utf8(head).ok()?.split_once("\r\n")?;
        let (method, rest) = line.split_once(' ')?;
        let (target, version) = rest.split_once(' ')?;
        let is_tunnel = method == "CONNECT";
        let target = target.strip_prefix(if is_tunnel { "" } else { "http://" })?;
        let (authority, path) = target.split_at(target.find(['/', '?']).unwrap_or(target.len()));
        let (host, port) = authority.rsplit_once(':').unwrap_or((authority, "80"));
        let port = port.parse().ok()?;
        let addresses = own_addresses(&host.to_ascii_lowercase()).into_iter();
        let addresses = Vec::from_iter(addresses.map(|ip| SocketAddr::new(ip, port)));
        if addresses.is_empty() {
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
        })
    }
}

/// Returns the addresses on loopback that a host has. `localhost` has none, because it reaches the proxy
/// only if the session has asked for the node's machine.
fn own_addresses(host: &str) -> Vec<IpAddr> {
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
    if read.is_err() || host == "localhost" {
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
