//! Check of receiver addresses: deliveries must not go to this host or to networks that are only
//! reachable from here.
//!
//! Anyone who may submit a job can choose the URL of a callback, but the node that sends it may
//! reach hosts that this person cannot. Names are looked up once per attempt (`lookup`), the
//! resulting addresses are checked, and the client connects to one of exactly these. A name that
//! resolves to another address in the next lookup therefore has no effect.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Suffixes of names that do not exist on the public internet. They stand for this host (RFC
/// 6761), for a host on the local network (RFC 6762 with its appendix G, RFC 8375), or for
/// internal names of a cloud or a cluster.
const LOCAL_NAMES: [&str; 11] = [
    "localhost",
    "localdomain",
    "localdomain6",
    "local",
    "internal",
    "home.arpa",
    "home",
    "lan",
    "corp",
    "private",
    "intranet",
];

/// Returns whether a host name can only refer to this host or to a private address. A name
/// without a dot is that of a host on the local network, or of a container next to this one.
#[must_use]
pub fn is_local_name(name: &str) -> bool {
    let name = name.trim_end_matches('.').to_ascii_lowercase();
    match name.rsplit_once('.') {
        None => true,
        Some(_) => LOCAL_NAMES.iter().any(|local| {
            name.strip_suffix(local)
                .is_some_and(|rest| rest.ends_with('.'))
        }),
    }
}

/// Returns whether an address belongs to the public internet, as far as this can be determined.
#[must_use]
pub fn is_public(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => is_public_v4(address),
        IpAddr::V6(address) => is_public_v6(address),
    }
}

fn is_public_v4(address: Ipv4Addr) -> bool {
    let [a, b, c, _] = address.octets();
    let special = address.is_private()
        || address.is_loopback()
        || address.is_link_local()
        || address.is_multicast()
        || a == 0 // this network
        || (a == 100 && (64..128).contains(&b)) // carriers' own
        || (a == 192 && b == 0 && c == 0) // protocols
        || (a == 192 && b == 88 && c == 99) // relays into IPv6
        || (a == 198 && (18..20).contains(&b)) // benchmarks
        || address.is_documentation()
        || a >= 240; // reserved, and broadcast
    !special
}

fn is_public_v6(address: Ipv6Addr) -> bool {
    // An IPv6 address that contains an IPv4 address is judged by the latter.
    if let Some(inner) = inner_v4(address) {
        return is_public_v4(inner);
    }
    let [first, second, ..] = address.segments();
    // The allocated global range is 2000::/3. All other addresses are loopback, link-local, unique
    // local, multicast or unassigned.
    let global = first & 0xe000 == 0x2000;
    let documentation =
        (first == 0x2001 && second == 0xdb8) || (first == 0x3fff && second < 0x1000);
    // 2001::/23 is reserved for protocols such as Teredo.
    let protocols = first == 0x2001 && second < 0x200;
    global && !documentation && !protocols
}

/// Returns the IPv4 address that an IPv6 address contains. It may be mapped, compatible, translated
/// (64:ff9b::/96) or 6to4. Prefixes of local translators are not public.
pub fn inner_v4(address: Ipv6Addr) -> Option<Ipv4Addr> {
    let low = || {
        let [.., a, b, c, d] = address.octets();
        Ipv4Addr::new(a, b, c, d)
    };
    match address.segments() {
        [0, 0, 0, 0, 0, 0xffff | 0, _, _] => Some(low()),
        [0, 0, 0, 0, 0xffff, 0, _, _] => Some(low()),
        [0x64, 0xff9b, 0, 0, 0, 0, _, _] => Some(low()),
        [0x2002, ab, cd, ..] => {
            let [a, b] = ab.to_be_bytes();
            let [c, d] = cd.to_be_bytes();
            Some(Ipv4Addr::new(a, b, c, d))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    #[test]
    fn recognizes_addresses_that_are_not_public() {
        for address in [
            "0.0.0.0",
            "0.1.2.3",
            "10.0.0.1",
            "100.64.0.1",
            "100.127.255.255",
            "127.0.0.1",
            "127.255.0.1",
            "169.254.169.254",
            "172.16.0.1",
            "172.31.255.255",
            "192.0.0.8",
            "192.0.2.1",
            "192.88.99.1",
            "192.168.1.1",
            "198.18.0.1",
            "198.19.255.255",
            "198.51.100.1",
            "203.0.113.1",
            "224.0.0.1",
            "239.255.255.255",
            "240.0.0.1",
            "255.255.255.255",
            "::",
            "::1",
            "::127.0.0.1",
            "::ffff:127.0.0.1",
            "::ffff:10.0.0.1",
            "::ffff:0:10.0.0.1",
            "64:ff9b::10.0.0.1",
            "64:ff9b::7f00:1",
            "64:ff9b:1::10.0.0.1",
            "2002:7f00:1::",
            "2002:a00:1::1",
            "2001::1",
            "2001:db8::1",
            "3fff::1",
            "100::1",
            "fc00::1",
            "fd12:3456::1",
            "fe80::1",
            "fec0::1",
            "ff02::1",
            "5f00::1",
            "4000::1",
        ] {
            assert!(!is_public(ip(address)), "{address}");
        }
        for address in [
            "1.1.1.1",
            "8.8.8.8",
            "100.63.255.255",
            "100.128.0.1",
            "172.15.0.1",
            "172.32.0.1",
            "192.0.1.1",
            "198.17.0.1",
            "198.20.0.1",
            "223.255.255.255",
            "2606:4700:4700::1111",
            "2a00:1450::1",
            "::ffff:8.8.8.8",
            "64:ff9b::8.8.8.8",
            "2002:808:808::1",
        ] {
            assert!(is_public(ip(address)), "{address}");
        }
    }

    #[test]
    fn recognizes_local_names() {
        for name in [
            "localhost",
            "LocalHost",
            "localhost.",
            "a.b.localhost",
            "localhost.localdomain",
            "ip6-localhost",
            "web",
            "printer.local",
            "host.docker.internal",
            "metadata.google.internal.",
            "nas.home.arpa",
        ] {
            assert!(is_local_name(name), "{name}");
        }
        for name in [
            "example.com",
            "notlocalhost.example",
            "localhost.example.com",
            "in-addr.arpa",
            "web.example",
        ] {
            assert!(!is_local_name(name), "{name}");
        }
    }

    proptest! {
        #[test]
        fn embedded_addresses_are_judged_alike(bits: u32) {
            let v4 = Ipv4Addr::from(bits);
            let [a, b, c, d] = v4.octets();
            let (high, low) = (u16::from_be_bytes([a, b]), u16::from_be_bytes([c, d]));
            for v6 in [
                v4.to_ipv6_mapped(),
                v4.to_ipv6_compatible(),
                Ipv6Addr::new(0x64, 0xff9b, 0, 0, 0, 0, high, low),
                Ipv6Addr::new(0x2002, high, low, 0, 0, 0, 0, 1),
            ] {
                prop_assert_eq!(is_public(v6.into()), is_public(v4.into()), "{} {}", v6, v4);
            }
        }
    }
}
