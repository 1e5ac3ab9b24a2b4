//! IP packets with a TCP segment or a UDP datagram, as far as the gateway reads and writes them.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

const ICMP: u8 = 1;
const TCP: u8 = 6;
const UDP: u8 = 17;
const ICMP_V6: u8 = 58;
const HOPS: u8 = 64;
/// Size of a TCP header without options, in bytes.
const TCP_HEADER: usize = 20;
const UDP_HEADER: usize = 8;
/// Part of a packet that an ICMP error quotes, in bytes. It covers the largest headers.
const QUOTED: usize = 120;

/// Flags of a segment.
const SYN: u8 = 0x02;
const RST: u8 = 0x04;
const ACK: u8 = 0x10;

/// A packet whose segment has at least [`TCP_HEADER`] bytes.
pub(super) struct Packet<'a> {
    pub(super) from: SocketAddr,
    pub(super) to: SocketAddr,
    pub(super) bytes: &'a [u8],
    segment: &'a [u8],
}

/// A packet that is ready to be sent.
pub(super) struct Outgoing {
    pub(super) to: IpAddr,
    pub(super) bytes: Vec<u8>,
}

fn field<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}

impl<'a> Packet<'a> {
    /// Returns `None` for other protocols, and for fragments.
    pub(super) fn parse(bytes: &'a [u8]) -> Option<Self> {
        let (from, to, header): (IpAddr, IpAddr, u8) = match *bytes {
            [first @ 0x45..=0x4f, _, _, _, _, _, 0 | 0x40, 0, _, TCP, ..] => (
                field::<4>(bytes, 12)?.into(),
                field::<4>(bytes, 16)?.into(),
                4 * (first & 0xf),
            ),
            [0x60..=0x6f, _, _, _, _, _, TCP, ..] => (
                field::<16>(bytes, 8)?.into(),
                field::<16>(bytes, 24)?.into(),
                40,
            ),
            _ => return None,
        };
        let segment = bytes.get(usize::from(header)..)?;
        let header = segment.get(..TCP_HEADER)?;
        Some(Self {
            from: SocketAddr::new(from, u16::from_be_bytes(field(header, 0)?)),
            to: SocketAddr::new(to, u16::from_be_bytes(field(header, 2)?)),
            bytes,
            segment,
        })
    }

    pub(super) fn sequence(&self) -> u32 {
        field(self.segment, 4).map_or(0, u32::from_be_bytes)
    }

    /// Returns whether it is the first packet of a connection.
    pub(super) const fn is_opening(&self) -> bool {
        self.segment[13] & (SYN | RST | ACK) == SYN
    }

    pub(super) const fn is_reset(&self) -> bool {
        self.segment[13] & RST != 0
    }

    /// Returns the same segment between other addresses, which may be of the other version.
    pub(super) fn readdressed(&self, from: SocketAddr, to: SocketAddr) -> Outgoing {
        with_ports(from, to, self.segment)
    }

    /// Returns the reply of a host on whose port nothing listens.
    pub(super) fn reset(&self) -> Outgoing {
        let mut segment = [0; TCP_HEADER];
        segment[4..8].copy_from_slice(&self.segment[8..12]);
        segment[8..12].copy_from_slice(&self.sequence().wrapping_add(1).to_be_bytes());
        segment[12] = (TCP_HEADER as u8 / 4) << 4;
        segment[13] = RST | ACK;
        with_ports(self.to, self.from, &segment)
    }

    /// Returns the reply of a router that has no route to the host.
    pub(super) fn unreachable(&self) -> Outgoing {
        let (protocol, kind) = if self.to.is_ipv4() {
            (ICMP, 3)
        } else {
            (ICMP_V6, 1)
        };
        let header = [kind, 0, 0, 0, 0, 0, 0, 0];
        let quoted = &self.bytes[..self.bytes.len().min(QUOTED)];
        assemble(self.to.ip(), self.from.ip(), protocol, &[&header, quoted])
    }
}

/// A packet of IP version 4 with a datagram for one host.
pub(super) struct Datagram<'a> {
    pub(super) from: SocketAddr,
    pub(super) to: SocketAddr,
    pub(super) payload: &'a [u8],
    bytes: &'a [u8],
}

impl<'a> Datagram<'a> {
    /// Returns `None` for other packets, and for fragments.
    pub(super) fn parse(bytes: &'a [u8]) -> Option<Self> {
        let [first @ 0x45..=0x4f, _, _, _, _, _, 0 | 0x40, 0, _, UDP, ..] = *bytes else {
            return None;
        };
        let to = Ipv4Addr::from(field::<4>(bytes, 16)?);
        if to.is_multicast() || to.is_broadcast() {
            return None;
        }
        let datagram = bytes.get(usize::from(4 * (first & 0xf))..)?;
        Some(Self {
            from: (
                field::<4>(bytes, 12)?,
                u16::from_be_bytes(field(datagram, 0)?),
            )
                .into(),
            to: (to, u16::from_be_bytes(field(datagram, 2)?)).into(),
            payload: datagram.get(UDP_HEADER..)?,
            bytes,
        })
    }

    pub(super) fn between(from: SocketAddr, to: SocketAddr, payload: &[u8]) -> Outgoing {
        let length = (UDP_HEADER + payload.len()) as u16;
        let header = [from.port(), to.port(), length, 0].map(u16::to_be_bytes);
        assemble(from.ip(), to.ip(), UDP, &[header.as_flattened(), payload])
    }

    /// Returns the reply of a router that forbids the network. A socket would ignore a missing route.
    pub(super) fn prohibited(&self) -> Outgoing {
        let header = [3, 9, 0, 0, 0, 0, 0, 0];
        let quoted = &self.bytes[..self.bytes.len().min(QUOTED)];
        assemble(self.to.ip(), self.from.ip(), ICMP, &[&header, quoted])
    }
}

fn with_ports(from: SocketAddr, to: SocketAddr, segment: &[u8]) -> Outgoing {
    let ports = [from.port(), to.port()].map(u16::to_be_bytes);
    assemble(
        from.ip(),
        to.ip(),
        TCP,
        &[ports.as_flattened(), &segment[4..]],
    )
}

pub(super) fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => address.octets().into(),
        IpAddr::V6(address) => address.octets().into(),
    }
}

/// Puts an IP header before the parts of a payload, and sets the payload's checksum.
fn assemble(from: IpAddr, to: IpAddr, protocol: u8, parts: &[&[u8]]) -> Outgoing {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    let [high, low] = (length as u16).to_be_bytes();
    let header: &[u8] = match to {
        // The kernel fills in the length and the checksum of this header.
        IpAddr::V4(_) => &[0x45, 0, 0, 0, 0, 0, 0x40, 0, HOPS, protocol, 0, 0],
        IpAddr::V6(_) => &[0x60, 0, 0, 0, high, low, protocol, HOPS],
    };
    let addresses = [octets(from), octets(to)].concat();
    let mut bytes = [&[header, &addresses], parts].concat().concat();

    let payload = &mut bytes[header.len() + addresses.len()..];
    let checksum = match protocol {
        TCP => 16..18,
        UDP => 6..8,
        _ => 2..4,
    };
    payload[checksum.clone()].fill(0);
    let mut total = sum(payload);
    if protocol != ICMP {
        total += sum(&addresses) + sum(&[0, protocol, high, low]);
    }
    while total > 0xffff {
        total = (total & 0xffff) + (total >> 16);
    }
    payload[checksum].copy_from_slice(&(!total as u16).to_ne_bytes());
    Outgoing { to, bytes }
}

/// Adds words for the internet checksum, which comes out the same for any width and byte order.
fn sum(bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks();
    let mut last = [0; 4];
    last[..rest.len()].copy_from_slice(rest);
    let value = |word: &[u8; 4]| u64::from(u32::from_ne_bytes(*word));
    words.iter().map(value).sum::<u64>() + value(&last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn datagram_survives_any_input() {
        let end = "198.19.0.1:53".parse().unwrap();
        let inputs = quorun_fuzz::Inputs {
            examples: vec![Datagram::between(end, end, b"query").bytes],
            words: &["O", "\0"],
            cases: 5000,
        };
        inputs.check(|input| {
            let Some(datagram) = Datagram::parse(input) else {
                return false;
            };
            let copy = Datagram::between(datagram.from, datagram.to, datagram.payload);
            let copy = Datagram::parse(&copy.bytes).unwrap();
            assert_eq!((copy.to, copy.payload), (datagram.to, datagram.payload));
            assert_eq!(datagram.prohibited().to, datagram.from.ip());
            true
        });
    }

    #[test]
    fn packet_survives_any_input() {
        let ends = ["198.19.0.1:4000", "[fd00::1]:443"].map(|end| end.parse().unwrap());
        let inputs = quorun_fuzz::Inputs {
            examples: ends
                .map(|end| with_ports(end, end, &[SYN; 25]).bytes)
                .into(),
            words: &["O", "`", "\0"],
            cases: 5000,
        };
        inputs.check(|input| {
            let Some(packet) = Packet::parse(input) else {
                return false;
            };
            for end in ends {
                let moved = packet.readdressed(end, end);
                let moved = Packet::parse(&moved.bytes).unwrap();
                assert_eq!((moved.to, moved.sequence()), (end, packet.sequence()));
                assert_eq!(moved.segment[18..], packet.segment[18..]);
            }
            assert!(Packet::parse(&packet.reset().bytes).unwrap().is_reset());
            assert_eq!(packet.unreachable().to, packet.from.ip());
            true
        });
    }
}
