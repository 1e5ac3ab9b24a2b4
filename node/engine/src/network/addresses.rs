//! Addresses to which the proxy connects.
//!
//! A job may name any allowed host, but the host's owner decides where its name leads. The proxy
//! therefore judges the addresses that a lookup returns, and connects to one of exactly these.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use crate::callbacks::{inner_v4, is_public};

/// A range of addresses: `10.0.0.0/8`, or a single one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AddressRange {
    /// First address, as one of version 6.
    first: u128,
    /// Number of bits that do not matter.
    free: u32,
}

/// Error for a text that is no range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("should be an address such as 10.1.2.3, or a range such as 10.0.0.0/8")]
pub struct NotARange;

fn bits(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => address.to_ipv6_mapped().to_bits(),
        IpAddr::V6(address) => address.to_bits(),
    }
}

impl FromStr for AddressRange {
    type Err = NotARange;

    fn from_str(text: &str) -> Result<Self, NotARange> {
        let (address, length) = match text.split_once('/') {
            Some((address, length)) => (address, Some(length)),
            None => (text, None),
        };
        let address: IpAddr = address
            .trim_matches(['[', ']'])
            .parse()
            .map_err(|_| NotARange)?;
        let most: u32 = if address.is_ipv4() { 32 } else { 128 };
        let length = length.map_or(Ok(most), str::parse).map_err(|_| NotARange)?;
        let free = most.checked_sub(length).ok_or(NotARange)?;
        let first = bits(address);
        let is_first = first.trailing_zeros() >= free;
        is_first.then_some(Self { first, free }).ok_or(NotARange)
    }
}

impl AddressRange {
    fn contains(self, address: IpAddr) -> bool {
        // A shift by all bits would overflow.
        let differs = self.first ^ bits(address);
        differs.checked_shr(self.free).unwrap_or(0) == 0
    }
}

/// Returns whether the proxy may connect to an address: one on the public internet, or in one of the
/// ranges that the operator allows. Metadata services are never allowed.
#[must_use]
pub fn is_allowed(address: IpAddr, private: &[AddressRange]) -> bool {
    let in_range = |range: &AddressRange| range.contains(address);
    !is_metadata(address) && (is_public(address) || private.iter().any(in_range))
}

/// Returns whether an address is that of a cloud's metadata service, which gives every program on the
/// host the host's credentials.
fn is_metadata(address: IpAddr) -> bool {
    let inner = match address {
        IpAddr::V4(address) => Some(address),
        IpAddr::V6(address) => inner_v4(address),
    };
    if let Some(address) = inner {
        return is_metadata_v4(address);
    }
    let IpAddr::V6(address) = address else {
        return false;
    };
    const GOOGLE: Ipv6Addr = Ipv6Addr::new(0xfd20, 0xce, 0, 0, 0, 0, 0, 0x254);
    const SCALEWAY: Ipv6Addr = Ipv6Addr::new(0xfd00, 0x42, 0, 0, 0, 0, 0, 0x42);
    let is_amazon = matches!(address.segments(), [0xfd00, 0xec2, ..]);
    is_amazon || address == GOOGLE || address == SCALEWAY
}

fn is_metadata_v4(address: Ipv4Addr) -> bool {
    matches!(
        address.octets(),
        // Amazon, Azure, Google, Oracle and most others; containers of Amazon
        [169, 254, 169 | 170, _]
            | [169, 254, 0, 23] // Tencent
            | [169, 254, 42, 42] // Scaleway
            | [100, 100, 100, 200] // Alibaba
            | [168, 63, 129, 16] // Azure's host
            | [192, 0, 0, 192] // Oracle
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allowed(address: &str, ranges: &[&str]) -> bool {
        let ranges: Vec<_> = ranges.iter().map(|range| range.parse().unwrap()).collect();
        is_allowed(address.parse().unwrap(), &ranges)
    }

    #[test]
    fn private_addresses_need_a_range() {
        for address in [
            "127.0.0.1",
            "10.1.2.3",
            "169.254.1.1",
            "::1",
            "fd00::1",
            "fe80::1",
        ] {
            assert!(!allowed(address, &[]), "{address}");
            assert!(allowed(address, &["0.0.0.0/0", "::/0"]), "{address}");
            assert!(allowed(address, &[address]), "{address}");
        }
        assert!(allowed("8.8.8.8", &[]) && allowed("2606:4700::1", &[]));
        assert!(allowed("10.1.2.3", &["10.0.0.0/8"]));
        assert!(allowed("::ffff:10.1.2.3", &["10.0.0.0/8"]));
        assert!(!allowed("10.1.2.3", &["10.2.0.0/16"]));
        assert!(!allowed("127.0.0.2", &["127.0.0.1"]));
        assert!(!allowed("fd01::1", &["fd00::/16"]));
    }

    #[test]
    fn metadata_services_are_never_allowed() {
        for address in [
            "169.254.169.254",
            "169.254.170.2",
            "100.100.100.200",
            "168.63.129.16",
            "192.0.0.192",
            "fd00:ec2::254",
            "fd20:ce::254",
            "::ffff:169.254.169.254",
            "64:ff9b::169.254.169.254",
            "2002:a9fe:a9fe::1",
        ] {
            assert!(
                !allowed(address, &["0.0.0.0/0", "::/0", address]),
                "{address}"
            );
        }
    }

    #[test]
    fn ranges_begin_at_their_first_address() {
        for text in [
            "10.0.0.1/8",
            "10.0.0.0/33",
            "10.0.0.0/x",
            "10",
            "",
            "a",
            "::1/129",
            "::1/64",
        ] {
            assert_eq!(text.parse::<AddressRange>(), Err(NotARange), "{text}");
        }
    }
}
