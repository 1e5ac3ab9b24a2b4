//! The ways from a machine, which has only loopback, to the node's proxy.
//!
//! - A program that obeys the proxy variables connects to a port of the warden (`proxy`).
//! - Any other program looks a name up (`names`) and connects to the address that it gets (`direct`). The
//!   warden then asks the proxy on its behalf.
//!
//! The node decides about each lookup and each connection, so the same rules hold for both kinds.

mod direct;
mod names;
mod proxy;

use std::cell::RefCell;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::rc::Rc;
use std::sync::Arc;

use quorun_warden::protocol::channels::{Connection, PIECE};
use quorun_warden::protocol::machine::Upcall;
use rustix::io::Errno;
use rustix::net::{SocketAddrAny, SocketFlags, SocketType};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::task::{JoinHandle, spawn_local};

use self::names::Names;
pub(super) use self::proxy::variables as proxy_variables;
use crate::filter::UNINTERCEPTED;

/// Maximum number of lookups and connections that the warden makes for programs at one time.
const MAX_DIRECT: usize = 256;
/// Maximum size of the head of a request or an answer, in bytes. It is that of the node's proxy.
const MAX_HEAD: usize = 64 << 10;
const END_OF_HEAD: &[u8] = b"\r\n\r\n";

pub(super) struct Network {
    node: Connection,
    places: Arc<Semaphore>,
    /// Hosts of the session, as patterns in their canonical form.
    hosts: RefCell<Vec<String>>,
    names: RefCell<Names>,
    name_server: RefCell<Option<JoinHandle<()>>>,
}

impl Network {
    pub(super) fn new(node: Connection) -> Self {
        Self {
            node,
            places: Arc::new(Semaphore::new(MAX_DIRECT)),
            hosts: RefCell::default(),
            names: RefCell::default(),
            name_server: RefCell::default(),
        }
    }

    /// Sets the hosts of the session. Without any, the port of the name server is free for programs.
    pub(super) fn set_hosts(self: &Rc<Self>, hosts: Vec<String>) {
        let mut server = self.name_server.borrow_mut();
        if hosts.is_empty() {
            if let Some(server) = server.take() {
                server.abort();
            }
        } else if server.is_none() {
            // A program that has taken the port answers by itself.
            *server = self.start_name_server().ok();
        }
        self.hosts.replace(hosts);
    }

    /// Sends the proxy a request without headers. Returns the connection behind a successful answer.
    async fn ask(&self, method: &str, target: &str) -> Result<DuplexStream, Errno> {
        let place = Arc::clone(&self.places).try_acquire_owned();
        let place = place.map_err(|_| Errno::NOBUFS)?;
        let asking = async {
            let channel = self.node.open(&Upcall::Proxy).await?;
            let (mut stream, carried) = tokio::io::duplex(PIECE / 4);
            spawn_local(async move {
                let _place = place;
                channel.carry(carried).await
            });
            let request = format!("{method} {target} HTTP/1.1\r\n\r\n");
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

/// Begins to connect a socket that does not block. The warden would wait for itself in a plain `connect`.
fn begin_connecting(socket: BorrowedFd<'_>, address: SocketAddr) -> io::Result<()> {
    let address = SocketAddrAny::from(address);
    // SAFETY: the pointer and the length are those of an address that outlives the call.
    let result = unsafe {
        libc::syscall(
            libc::SYS_connect,
            socket.as_raw_fd(),
            address.as_ptr(),
            address.addr_len(),
            UNINTERCEPTED,
        )
    };
    match io::Error::last_os_error() {
        error if result < 0 && error.raw_os_error() != Some(libc::EINPROGRESS) => Err(error),
        _ => Ok(()),
    }
}

/// Connects to a server of the session, at the first of these addresses that has one.
pub(super) async fn connect_within(addresses: &[SocketAddr]) -> Option<TcpStream> {
    let connect = async |address: SocketAddr| {
        let family = SocketAddrAny::from(address).address_family();
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let socket = rustix::net::socket_with(family, SocketType::STREAM, flags, None)?;
        begin_connecting(socket.as_fd(), address)?;
        let stream = TcpStream::from_std(socket.into())?;
        stream.writable().await?;
        stream.set_nodelay(true)?;
        stream.take_error()?.map_or(Ok(stream), Err)
    };
    for address in addresses {
        if let io::Result::Ok(stream) = connect(*address).await {
            return Some(stream);
        }
    }
    None
}
