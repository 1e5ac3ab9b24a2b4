//! The sockets with which the gateway receives and sends packets.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsRawFd, OwnedFd};

use rustix::net::{AddressFamily, SendFlags, SocketFlags, SocketType, ipproto, sockopt};

use super::packet::Outgoing;
use crate::container::descriptor::Descriptor;
use crate::container::intercept::linux_version;

/// Size of the packets that can wait for the gateway, in bytes. TCP repeats those beyond it.
const QUEUE: usize = 4 << 20;

pub(in crate::container) struct Wire {
    incoming: OwnedFd,
    outgoing_v4: OwnedFd,
    /// `None` in a kernel without IPv6.
    outgoing_v6: Option<OwnedFd>,
}

impl Wire {
    /// Opens the sockets, which receive nothing yet. The filter of system calls forbids that later.
    pub(in crate::container) fn open() -> io::Result<Self> {
        // An older one would apply the rule for one port to all.
        if linux_version() < Some((4, 17)) {
            return Err(io::Error::other("the kernel is older than Linux 4.17"));
        }
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let open = |family, kind, protocol| rustix::net::socket_with(family, kind, flags, protocol);
        Ok(Self {
            incoming: open(AddressFamily::PACKET, SocketType::DGRAM, None)?,
            outgoing_v4: open(AddressFamily::INET, SocketType::RAW, Some(ipproto::RAW))?,
            outgoing_v6: open(AddressFamily::INET6, SocketType::RAW, Some(ipproto::RAW)).ok(),
        })
    }

    /// Returns a descriptor from which each read takes one packet that has arrived at an interface.
    pub(super) fn tap(&self, interface: u32) -> io::Result<Descriptor> {
        let socket = self.incoming.try_clone()?;
        // With a rootless engine, the host's maximum applies.
        sockopt::set_socket_recv_buffer_size_force(&socket, QUEUE)
            .or_else(|_| sockopt::set_socket_recv_buffer_size(&socket, QUEUE))?;
        // SAFETY: the address consists of integers, and outlives the call, which gets its size.
        let result = unsafe {
            let address = libc::sockaddr_ll {
                sll_family: libc::AF_PACKET as u16,
                sll_protocol: (libc::ETH_P_ALL as u16).to_be(),
                sll_ifindex: interface.cast_signed(),
                ..std::mem::zeroed()
            };
            let size = size_of_val(&address) as libc::socklen_t;
            libc::bind(socket.as_raw_fd(), (&raw const address).cast(), size)
        };
        if result != 0 {
            return Err(io::Error::last_os_error());
        }
        Descriptor::new(socket)
    }

    /// Sends a packet to an address of the container. If that fails, it is lost as on any network.
    pub(super) fn send(&self, packet: &Outgoing) {
        let socket = match packet.to {
            IpAddr::V4(_) => Some(&self.outgoing_v4),
            IpAddr::V6(_) => self.outgoing_v6.as_ref(),
        };
        if let Some(socket) = socket {
            let to = SocketAddr::new(packet.to, 0);
            let _ = rustix::net::sendto(socket, &packet.bytes, SendFlags::empty(), &to);
        }
    }
}
