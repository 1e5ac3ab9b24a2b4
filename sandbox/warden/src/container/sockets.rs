//! What the kernel tells about a container's internet sockets.

use std::fs::File;
use std::io::{self, BufRead, BufReader};

use quorun_warden::protocol::network::{MAX_SOCKETS, SOCKET_KB};

use crate::gvisor;
use crate::processes::{read_kernel_file, setting};

/// Memory that their buffers may take, in KiB. Version 1 of control groups does not count it.
const MAX_KB: u64 = MAX_SOCKETS * SOCKET_KB;
/// Number of sockets that stay below that with Linux's largest default buffers, of 32 and 4 MiB.
const FEW: u64 = 7;

/// Returns whether their buffers take more than [`MAX_KB`]. The kernel does not tell that for a
/// container, so this checks three estimates, the cheapest first.
pub(super) fn take_too_much() -> io::Result<bool> {
    if let Some(count) = gvisor::internet_sockets() {
        return Ok(count > MAX_SOCKETS);
    }
    // A kernel without IPv6 lacks the files that end with 6.
    let text =
        std::fs::read_to_string("/proc/net/sockstat")? + &read_kernel_file("/proc/net/sockstat6");
    let sum = |name: &str| -> u64 {
        let number = |line: &str| {
            line.split_once(name)?
                .1
                .split(' ')
                .next()?
                .parse::<u64>()
                .ok()
        };
        let lines = text.lines().filter(|line| !line.starts_with("RAW"));
        lines.filter_map(number).sum()
    };
    let of_host_kb = sum(" mem ") * (setting(libc::_SC_PAGESIZE) >> 10);
    Ok(sum(" inuse ") > FEW && of_host_kb > MAX_KB && all_held_kb() > MAX_KB)
}

fn all_held_kb() -> u64 {
    let lists = ["tcp", "tcp6", "udp", "udp6"].into_iter();
    let lists = lists.filter_map(|name| File::open(format!("/proc/net/{name}")).ok());
    // Each list has a heading.
    let lines = lists.flat_map(|list| BufReader::new(list).lines().map_while(Result::ok).skip(1));
    lines.filter_map(|line| held_kb(&line)).sum()
}

/// Returns the memory of the unread and unsent bytes of a socket in such a list. It is at least
/// [`SOCKET_KB`] if there are any, because small packets take much more than their bytes.
fn held_kb(line: &str) -> Option<u64> {
    let (unsent, unread) = line.split_ascii_whitespace().nth(4)?.split_once(':')?;
    match u64::from_str_radix(unsent, 16).ok()? + u64::from_str_radix(unread, 16).ok()? {
        0 => None,
        bytes => Some((bytes >> 10).max(SOCKET_KB)),
    }
}

/// Returns the number of packets without a route, and of datagrams for a closed port. Without a name
/// server, each lookup is one of the latter.
pub(super) fn unreached() -> u64 {
    let text = read_kernel_file("/proc/net/snmp");
    // Each protocol has a line of names and one of values.
    let counter = |protocol: &str, name: &str| {
        let mut lines = text.lines().filter(|line| line.starts_with(protocol));
        let column = lines.next()?.split(' ').position(|found| found == name)?;
        lines.next()?.split(' ').nth(column)?.parse::<u64>().ok()
    };
    counter("Ip:", "OutNoRoutes").unwrap_or(0) + counter("Udp:", "NoPorts").unwrap_or(0)
}
