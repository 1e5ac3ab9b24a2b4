//! The network between the nodes of a test. Each ordered pair of nodes has its own TCP proxy, whose
//! traffic can be cut, delayed and lost in each direction separately.
//!
//! A node connects to its peers through the proxies (`--dial-override`). On a connection from node
//! A to node B, the data that A sends uses the link from A to B, and the data that B answers uses
//! the link from B to A. Data on a cut link waits until the link is open again, as if TCP had
//! resent it. Nothing is changed, duplicated or reordered.
//!
//! Each node also has a firewall, which can hold the connections to its port but not those from it.

use std::collections::BTreeMap;
use std::io;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::Instant;

/// Read buffer size, in bytes.
const CHUNK: usize = 16 * 1024;
/// Number of chunks in flight on a slow link before the sender has to wait.
const UNDER_WAY: usize = 256;
/// Delay caused by a lost packet: the time until TCP resends it.
const RESEND: Duration = Duration::from_millis(200);

/// Threads of the proxies. Behind thousands of a test's clients, they would wait so long that all links
/// seem cut.
static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Runtime::new().expect("threads for the proxies"));

/// Background faults of a link.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct BackgroundFaults {
    /// Number of faults that have cut the link. Nothing passes while it is not zero.
    pub cuts: u8,
    /// Resets connections that use the link while it is cut, instead of delaying them.
    pub reset: bool,
    /// Additional latency.
    pub delay: Duration,
    /// Lost chunks per thousand. A lost chunk is resent, except that one in ten breaks its
    /// connection.
    pub loss: u16,
    /// Size in bytes above which a chunk is held, with all that follows it on its connection.
    pub largest_chunk: Option<usize>,
}

/// The link from one node to another.
#[derive(Debug, Default)]
struct Link {
    faults: watch::Sender<BackgroundFaults>,
    /// Number of chunks affected by a cut, delay or loss.
    hit: AtomicU64,
}

/// The way of the connections that one node opens to another.
#[derive(Clone, Debug)]
struct Route {
    port: u16,
    there: Arc<Link>,
    back: Arc<Link>,
    firewall: Arc<Link>,
}

/// All links between the nodes of a cluster. Dropping this value closes them.
#[derive(Debug)]
pub struct Network {
    links: BTreeMap<(u64, u64), Arc<Link>>,
    firewalls: BTreeMap<u64, Arc<Link>>,
    ports: BTreeMap<(u64, u64), u16>,
    servers: Vec<JoinHandle<()>>,
}

impl Network {
    /// Starts proxies between the nodes with these peer ports.
    ///
    /// # Panics
    /// Panics if there are no free ports.
    pub async fn between(peers: &BTreeMap<u64, u16>) -> Self {
        let pairs = || {
            let ids = || peers.keys().copied();
            ids().flat_map(move |from| {
                ids()
                    .filter(move |to| *to != from)
                    .map(move |to| (from, to))
            })
        };
        let links: BTreeMap<_, Arc<Link>> = pairs().map(|pair| (pair, Arc::default())).collect();
        let firewalls: BTreeMap<_, Arc<Link>> =
            peers.keys().map(|id| (*id, Arc::default())).collect();
        let mut ports = BTreeMap::new();
        let mut servers = Vec::new();
        for (from, to) in pairs() {
            let listener = RUNTIME
                .spawn(TcpListener::bind((Ipv4Addr::LOCALHOST, 0)))
                .await
                .expect("the proxies' threads")
                .expect("a port for a proxy");
            let port = listener.local_addr().expect("the proxy's address").port();
            ports.insert((from, to), port);
            let route = Route {
                port: peers[&to],
                there: Arc::clone(&links[&(from, to)]),
                back: Arc::clone(&links[&(to, from)]),
                firewall: Arc::clone(&firewalls[&to]),
            };
            servers.push(RUNTIME.spawn(serve(listener, route)));
        }
        Self {
            links,
            firewalls,
            ports,
            servers,
        }
    }

    /// Returns the value of `--dial-override` for a node.
    #[must_use]
    pub fn dial_override(&self, from: u64, peers: &BTreeMap<u64, u16>) -> String {
        let parts: Vec<_> = peers
            .iter()
            .filter_map(|(to, port)| {
                let proxy = self.ports.get(&(from, *to))?;
                Some(format!("127.0.0.1:{port}=127.0.0.1:{proxy}"))
            })
            .collect();
        parts.join(",")
    }

    /// Returns all ordered pairs of nodes.
    #[must_use]
    pub fn pairs(&self) -> Vec<(u64, u64)> {
        self.links.keys().copied().collect()
    }

    /// Changes the faults of a link.
    pub fn set(&self, from: u64, to: u64, change: impl FnOnce(&mut BackgroundFaults)) {
        if let Some(link) = self.links.get(&(from, to)) {
            link.faults.send_modify(change);
        }
    }

    /// Cuts links or reopens them. A link that was cut several times must be reopened as often.
    pub fn cut(&self, links: &[(u64, u64)], cut: bool) {
        for (from, to) in links {
            self.set(*from, *to, |faults| {
                faults.cuts = if cut {
                    faults.cuts.saturating_add(1)
                } else {
                    faults.cuts.saturating_sub(1)
                };
            });
        }
    }

    /// Blocks the port of a node, or opens it.
    pub fn block(&self, node: u64, is_blocked: bool) {
        let faults = &self.firewalls[&node].faults;
        faults.send_modify(|faults| faults.cuts = is_blocked.into());
    }

    /// Returns the number of chunks and connections that the firewall of a node has held.
    #[must_use]
    pub fn blocked(&self, node: u64) -> u64 {
        self.firewalls[&node].hit.load(Ordering::Relaxed)
    }

    /// Removes all faults from all links.
    pub fn heal(&self) {
        for link in self.links.values().chain(self.firewalls.values()) {
            link.faults.send_replace(BackgroundFaults::default());
        }
    }

    /// Returns the number of chunks that faults have affected on a link.
    #[must_use]
    pub fn hit(&self, from: u64, to: u64) -> u64 {
        self.links
            .get(&(from, to))
            .map_or(0, |link| link.hit.load(Ordering::Relaxed))
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        for server in &self.servers {
            server.abort();
        }
    }
}

/// Accepts connections for one ordered pair. The connections close when this task ends.
async fn serve(listener: TcpListener, route: Route) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                let Ok((stream, _)) = accepted else { continue };
                connections.spawn(connection(stream, route.clone()));
            }
            Some(_) = connections.join_next() => {}
        }
    }
}

async fn connection(near: TcpStream, route: Route) {
    let _ = near.set_nodelay(true);
    // Establishing a connection takes a packet in each direction.
    for link in [&route.there, &route.firewall, &route.back] {
        if open(link).await.is_err() {
            return;
        }
    }
    let Ok(far) = TcpStream::connect((Ipv4Addr::LOCALHOST, route.port)).await else {
        return;
    };
    let _ = far.set_nodelay(true);
    let (near_read, near_write) = near.into_split();
    let (far_read, far_write) = far.into_split();
    // The connection ends when either direction has ended.
    tokio::select! {
        _ = carry(near_read, far_write, &route.there, &route.firewall) => {}
        _ = carry(far_read, near_write, &route.back, &route.firewall) => {}
    }
}

/// Waits until the link is open.
///
/// # Errors
/// Returns an error if the link resets connections.
async fn open(link: &Link) -> io::Result<()> {
    let mut faults = link.faults.subscribe();
    let now = *faults.borrow_and_update();
    if now.cuts == 0 {
        return Ok(());
    }
    link.hit.fetch_add(1, Ordering::Relaxed);
    if now.reset {
        return Err(io::ErrorKind::ConnectionReset.into());
    }
    let open = faults.wait_for(|faults| faults.cuts == 0).await;
    open.map(drop).map_err(io::Error::other)
}

/// Forwards data over a link until the connection ends.
async fn carry(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    link: &Link,
    firewall: &Link,
) -> io::Result<()> {
    let (send, mut under_way) = mpsc::channel::<(Instant, Vec<u8>)>(UNDER_WAY);
    let read = async move {
        let mut buffer = vec![0; CHUNK];
        loop {
            let count = from.read(&mut buffer).await?;
            if count == 0 {
                return Ok(());
            }
            let now = *link.faults.borrow();
            if now.delay > Duration::ZERO {
                link.hit.fetch_add(1, Ordering::Relaxed);
            }
            let chunk = (Instant::now() + now.delay, buffer[..count].to_vec());
            if send.send(chunk).await.is_err() {
                return Ok(());
            }
        }
    };
    let write = async {
        while let Some((at, chunk)) = under_way.recv().await {
            tokio::time::sleep_until(at).await;
            let loss = link.faults.borrow().loss;
            if loss > 0 && fastrand::u16(..1000) < loss {
                link.hit.fetch_add(1, Ordering::Relaxed);
                if fastrand::u8(..10) == 0 {
                    return Err(io::ErrorKind::ConnectionReset.into());
                }
                tokio::time::sleep(RESEND).await;
            }
            let fits =
                |now: &BackgroundFaults| now.largest_chunk.is_none_or(|most| chunk.len() <= most);
            link.faults
                .subscribe()
                .wait_for(fits)
                .await
                .map_err(io::Error::other)?;
            open(link).await?;
            open(firewall).await?;
            to.write_all(&chunk).await?;
        }
        Ok(())
    };
    // Data read before the end is still written.
    tokio::try_join!(read, write).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Starts a network of two nodes, where node 2 echoes, and connects node 1 to it.
    async fn echo() -> (Network, TcpStream) {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                tokio::spawn(async move {
                    let (mut read, mut write) = stream.split();
                    let _ = tokio::io::copy(&mut read, &mut write).await;
                });
            }
        });
        let network = Network::between(&BTreeMap::from([(1, 1), (2, port)])).await;
        let near = TcpStream::connect((Ipv4Addr::LOCALHOST, network.ports[&(1, 2)]));
        let near = near.await.unwrap();
        (network, near)
    }

    async fn says(stream: &mut TcpStream, word: &[u8; 4]) {
        stream.write_all(word).await.unwrap();
        let mut heard = [0; 4];
        stream.read_exact(&mut heard).await.unwrap();
        assert_eq!(&heard, word);
    }

    #[tokio::test]
    async fn cut_link_delivers_in_order_later() {
        for (from, to) in [(1, 2), (2, 1)] {
            let (network, mut near) = echo().await;
            says(&mut near, b"open").await;
            network.set(from, to, |faults| faults.cuts = 1);
            near.write_all(b"one two ").await.unwrap();
            while network.hit(from, to) == 0 {
                tokio::task::yield_now().await;
            }
            let mut buffer = [0; 8];
            assert!(near.try_read(&mut buffer).is_err(), "nothing comes through");
            network.heal();
            near.read_exact(&mut buffer).await.unwrap();
            assert_eq!(&buffer, b"one two ");
            assert_eq!(network.hit(to, from), 0, "the other way was open");
        }
    }

    #[tokio::test]
    async fn blocked_port_holds_only_incoming_connections() {
        let (network, mut near) = echo().await;
        network.block(1, true);
        says(&mut near, b"open").await;

        network.block(2, true);
        near.write_all(b"held").await.unwrap();
        while network.blocked(2) == 0 {
            tokio::task::yield_now().await;
        }
        let mut buffer = [0; 4];
        assert!(near.try_read(&mut buffer).is_err(), "nothing comes through");
        network.block(2, false);
        near.read_exact(&mut buffer).await.unwrap();
    }

    #[tokio::test]
    async fn busy_test_holds_no_link_up() {
        use std::io::{Read, Write};

        let server = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = server.local_addr().unwrap().port();
        std::thread::spawn(move || server.accept()?.0.write_all(b"open"));
        let network = Network::between(&BTreeMap::from([(1, 1), (2, port)])).await;

        // These calls block the test's only thread.
        let proxy = (Ipv4Addr::LOCALHOST, network.ports[&(1, 2)]);
        let mut near = std::net::TcpStream::connect(proxy).unwrap();
        near.set_read_timeout(Some(Duration::from_secs(60)))
            .unwrap();
        let mut heard = [0; 4];
        near.read_exact(&mut heard).unwrap();
        assert_eq!(&heard, b"open");
    }

    #[tokio::test]
    async fn a_reset_ends_what_uses_the_way() {
        let (network, mut near) = echo().await;
        says(&mut near, b"open").await;
        network.set(1, 2, |faults| (faults.cuts, faults.reset) = (1, true));
        near.write_all(b"lost").await.unwrap();
        let mut buffer = [0; 4];
        assert!(matches!(near.read(&mut buffer).await, Ok(0) | Err(_)));
    }

    #[tokio::test]
    async fn delayed_link_loses_nothing() {
        let (network, mut near) = echo().await;
        network.set(1, 2, |faults| faults.delay = Duration::from_millis(30));
        network.set(2, 1, |faults| faults.loss = 500);
        let began = Instant::now();
        for _ in 0..3 {
            if near.write_all(b"word").await.is_err() {
                break;
            }
            let mut heard = [0; 4];
            if near.read_exact(&mut heard).await.is_err() {
                // A lost packet may end the connection.
                break;
            }
            assert_eq!(&heard, b"word");
        }
        assert!(began.elapsed() >= Duration::from_millis(30));
        assert!(network.hit(1, 2) > 0);
    }
}
