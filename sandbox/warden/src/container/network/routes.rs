//! The interface and the routes that lead packets for other hosts to the gateway.
//!
//! Both ends of the interface are in the container's own network namespace, so it leads nowhere else.
//! The kernel drops what arrives at the far end, because it has the hardware address of the near one.
//! These are the same settings as commands, for IPv4 and a session with the host `localhost:5432`:
//!
//! ```text
//! ip link add eth0 arp off type veth peer gateway
//! ip address add 198.19.0.1 dev eth0
//! ip route add default dev eth0 src 198.19.0.1 table 100
//! ip rule add priority 1 from 127.0.0.0/8 table local
//! ip rule add priority 2 to 127.0.0.1 ipproto tcp dport 5432 table 100
//! ip rule add priority 3 table local
//! ip rule add priority 4 ipproto tcp table 100
//! ip rule delete priority 0
//! ip route add default via 198.19.0.2 dev eth0 onlink
//! ip route add local 198.19.0.3 dev lo
//! ```

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use rustix::io::{Errno, Result};
use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with};

use super::packet::octets;

/// Addresses of the container. No public host has one of their ranges.
pub(super) const OWN: Ipv4Addr = Ipv4Addr::new(198, 19, 0, 1);
pub(super) const OWN_V4: IpAddr = IpAddr::V4(OWN);
pub(super) const OWN_V6: IpAddr = IpAddr::V6(Ipv6Addr::new(0xfd71, 0x756f, 0x7275, 0, 0, 0, 0, 1));
/// Address of the gateway.
pub(super) const ROUTER: IpAddr = IpAddr::V4(Ipv4Addr::new(198, 19, 0, 2));
/// Address from which the connections of linked sessions come.
pub(super) const LINKED: IpAddr = IpAddr::V4(Ipv4Addr::new(198, 19, 0, 3));

const LOOPBACK_INDEX: u32 = 1;
/// Indexes of the two ends. A new namespace can have a few tunnels besides loopback.
const NEAR_END: u32 = 100;
pub(super) const FAR_END: u32 = 101;
/// Size of a packet, in bytes. The kernel does not always find contiguous memory for larger ones.
const MTU: u32 = 32_000;
const GATEWAY_TABLE: u8 = 100;

/// Numbers of `linux/rtnetlink.h`, `linux/veth.h` and `linux/fib_rules.h`.
const RTNH_F_ONLINK: u32 = 4;
const VETH_INFO_PEER: u16 = 1;
const FRA_DST: u16 = 1;
const FRA_SRC: u16 = 2;
const FRA_PRIORITY: u16 = 6;
const FRA_IP_PROTO: u16 = 22;
const FRA_DPORT_RANGE: u16 = 24;
const FR_ACT_TO_TBL: u8 = 1;

/// A rule of policy routing, in the order of their priorities.
#[derive(Clone, Copy)]
enum Rule {
    /// The kernel's rule for the container's addresses. No other can precede it, so `Own` replaces it.
    First,
    /// Keeps replies to a client whose port happens to be a diverted one.
    FromLoopback,
    Diverted(u16),
    Own,
    OtherHosts,
}

pub(super) fn add_interface() -> Result<()> {
    let end = |index: u32, name: &str| {
        Request::about_link(index, libc::IFF_NOARP)
            .with(libc::IFLA_IFNAME, name.as_bytes())
            .with(libc::IFLA_MTU, &MTU.to_ne_bytes())
            .with(libc::IFLA_GSO_MAX_SEGS, &1_u32.to_ne_bytes())
    };
    let peer = Request::default().with(VETH_INFO_PEER, &end(FAR_END, "gateway").0);
    let kind = Request::default()
        .with(libc::IFLA_INFO_KIND, b"veth")
        .with(libc::IFLA_INFO_DATA, &peer.0);
    end(NEAR_END, "eth0")
        .with(libc::IFLA_LINKINFO, &kind.0)
        .create(libc::RTM_NEWLINK)?;

    // Only the end that comes up last can send at once.
    for index in [FAR_END, NEAR_END] {
        Request::about_link(index, libc::IFF_UP).send(libc::RTM_SETLINK, 0)?;
    }
    Ok(())
}

/// Adds an address of the container, with the route and the rules of its IP version.
pub(super) fn add_address(own: IpAddr) -> Result<()> {
    let address = octets(own);
    let header = [family(own), bits(own), libc::IFA_F_NODAD as u8, 0];
    Request([header, NEAR_END.to_ne_bytes()].concat())
        .with(libc::IFA_LOCAL, &address)
        .create(libc::RTM_NEWADDR)?;

    for rule in [Rule::FromLoopback, Rule::Own, Rule::OtherHosts] {
        rule.request(own).create(libc::RTM_NEWRULE)?;
    }
    Rule::First.request(own).send(libc::RTM_DELRULE, 0)?;

    let kind = [
        GATEWAY_TABLE,
        libc::RTPROT_STATIC,
        libc::RT_SCOPE_LINK,
        libc::RTN_UNICAST,
    ];
    Request([[family(own), 0, 0, 0], kind, [0; 4]].concat())
        .with(libc::RTA_OIF, &NEAR_END.to_ne_bytes())
        .with(libc::RTA_PREFSRC, &address)
        .create(libc::RTM_NEWROUTE)
}

/// Adds the route by which programs find their own address and their router. As in Docker, IPv6 has none.
pub(super) fn add_default() -> Result<()> {
    let kind = [
        libc::RT_TABLE_MAIN,
        libc::RTPROT_BOOT,
        libc::RT_SCOPE_UNIVERSE,
        libc::RTN_UNICAST,
    ];
    Request([[family(ROUTER), 0, 0, 0], kind, RTNH_F_ONLINK.to_ne_bytes()].concat())
        .with(libc::RTA_OIF, &NEAR_END.to_ne_bytes())
        .with(libc::RTA_GATEWAY, &octets(ROUTER))
        .create(libc::RTM_NEWROUTE)
}

/// Lets the warden connect from [`LINKED`]. No interface has that address, so programs do not take it
/// for their own.
pub(super) fn add_linked() -> Result<()> {
    let kind = [
        libc::RT_TABLE_LOCAL,
        libc::RTPROT_STATIC,
        libc::RT_SCOPE_HOST,
        libc::RTN_LOCAL,
    ];
    Request([[family(LINKED), bits(LINKED), 0, 0], kind, [0; 4]].concat())
        .with(libc::RTA_DST, &octets(LINKED))
        .with(libc::RTA_OIF, &LOOPBACK_INDEX.to_ne_bytes())
        .create(libc::RTM_NEWROUTE)
}

/// Leads a port of loopback to the gateway.
pub(super) fn divert(address: SocketAddr) -> Result<()> {
    Rule::Diverted(address.port())
        .request(address.ip())
        .create(libc::RTM_NEWRULE)
}

/// Undoes [`divert`].
pub(super) fn restore(address: SocketAddr) -> Result<()> {
    Rule::Diverted(address.port())
        .request(address.ip())
        .send(libc::RTM_DELRULE, 0)
}

const fn family(address: IpAddr) -> u8 {
    match address {
        IpAddr::V4(_) => libc::AF_INET as u8,
        IpAddr::V6(_) => libc::AF_INET6 as u8,
    }
}

const fn bits(address: IpAddr) -> u8 {
    if address.is_ipv4() { 32 } else { 128 }
}

impl Rule {
    /// Describes the rule for the IP version of an address. `Diverted` applies to that address alone.
    fn request(self, address: IpAddr) -> Request {
        let rule = |priority: u32, table: u8, from_bits: u8, to_bits: u8| {
            let selection = [family(address), to_bits, from_bits, 0];
            Request([selection, [table, 0, 0, FR_ACT_TO_TBL], [0; 4]].concat())
                .with(FRA_PRIORITY, &priority.to_ne_bytes())
        };
        let local = libc::RT_TABLE_LOCAL;
        let tcp = [libc::IPPROTO_TCP as u8];
        match self {
            Self::First => rule(0, local, 0, 0),
            Self::FromLoopback if address.is_ipv4() => {
                rule(1, local, 8, 0).with(FRA_SRC, &[127, 0, 0, 0])
            }
            Self::FromLoopback => {
                rule(1, local, 128, 0).with(FRA_SRC, &Ipv6Addr::LOCALHOST.octets())
            }
            Self::Diverted(port) => rule(2, GATEWAY_TABLE, 0, bits(address))
                .with(FRA_DST, &octets(address))
                .with(FRA_IP_PROTO, &tcp)
                .with(FRA_DPORT_RANGE, [port.to_ne_bytes(); 2].as_flattened()),
            Self::Own => rule(3, local, 0, 0),
            Self::OtherHosts => rule(4, GATEWAY_TABLE, 0, 0).with(FRA_IP_PROTO, &tcp),
        }
    }
}

/// Body of a request of rtnetlink(7): a structure, followed by attributes.
#[derive(Default)]
struct Request(Vec<u8>);

impl Request {
    /// Size of the header before a body, in bytes.
    const HEADER: usize = 16;

    /// Begins a request that sets a flag of an interface.
    fn about_link(index: u32, flag: libc::c_int) -> Self {
        let flag = flag.cast_unsigned();
        Self([0, index, flag, flag].map(u32::to_ne_bytes).concat())
    }

    fn with(mut self, attribute: u16, value: &[u8]) -> Self {
        self.0.extend((4 + value.len() as u16).to_ne_bytes());
        self.0.extend(attribute.to_ne_bytes());
        self.0.extend(value);
        self.0.resize(self.0.len().next_multiple_of(4), 0);
        self
    }

    fn create(self, kind: u16) -> Result<()> {
        self.send(kind, libc::NLM_F_CREATE)
    }

    fn send(self, kind: u16, flags: libc::c_int) -> Result<()> {
        let flags = (flags | libc::NLM_F_REQUEST | libc::NLM_F_ACK) as u16;
        let mut message = Vec::from(((Self::HEADER + self.0.len()) as u32).to_ne_bytes());
        message.extend([kind, flags].map(u16::to_ne_bytes).as_flattened());
        message.resize(Self::HEADER, 0);
        message.extend(self.0);

        // The kernel replies before the write returns.
        let options = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let socket = socket_with(AddressFamily::NETLINK, SocketType::RAW, options, None)?;
        rustix::io::write(&socket, &message)?;
        let mut reply = [[0; 4]; Self::HEADER / 4 + 1];
        rustix::io::read(&socket, reply.as_flattened_mut())?;
        match i32::from_ne_bytes(reply[Self::HEADER / 4]) {
            0 => Ok(()),
            error => Err(Errno::from_raw_os_error(-error)),
        }
    }
}
