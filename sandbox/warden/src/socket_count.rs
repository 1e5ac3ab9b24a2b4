//! Numbers of the sockets in the container's network namespace.

use quorun_warden::protocol::network::SOCKET_KB;
use rustix::net;

use crate::kernel_file::KernelFile;
use crate::processes::read_kernel_file;

/// Path of the kernel's counters.
pub(crate) const STATISTICS: &str = "/proc/net/sockstat";

/// Name of the counter that includes every socket until the kernel has freed it.
const ALL: &str = "sockets: used ";

/// Returns the number of sockets of all families. gVisor does not count them.
pub(crate) fn all(statistics: &KernelFile) -> Option<u64> {
    if crate::gvisor::is_kernel() {
        return None;
    }
    parse(&statistics.read(), ALL)
}

/// Returns the number of Unix sockets.
pub(crate) fn unix() -> u64 {
    // The list begins with a heading.
    read_kernel_file("/proc/net/unix").lines().skip(1).count() as u64
}

/// Returns the number of TCP sockets that have a port. They can outlive their process.
pub(crate) fn tcp() -> u64 {
    counter("TCP: inuse ")
}

/// Returns whether there are more internet sockets than `most`. Those without a port count too: a
/// connection that has ended keeps what it has received.
pub(crate) fn exceeds(most: u64) -> bool {
    if let Some(count) = crate::gvisor::internet_sockets() {
        return count > most;
    }
    let most = match counter("UDP: inuse ") {
        0 => most,
        udp => most.saturating_sub(udp * (udp_buffer_kb().unwrap_or(0) / SOCKET_KB)),
    };
    let all = || counter(ALL);
    let before = all();
    if before <= most {
        return tcp() > most;
    }
    // Unix sockets may come or go in between.
    let unix = unix();
    before.min(all()).saturating_sub(unix) > most
}

/// Returns the size of a UDP socket's buffer, which is a setting of the host. With a large one, each
/// counts as several sockets.
fn udp_buffer_kb() -> Option<u64> {
    let socket = net::socket(net::AddressFamily::INET, net::SocketType::DGRAM, None).ok()?;
    Some(net::sockopt::socket_recv_buffer_size(socket).ok()? as u64 / 1024)
}

fn counter(name: &str) -> u64 {
    parse(&read_kernel_file(STATISTICS), name).unwrap_or(0)
}

fn parse(statistics: &str, name: &str) -> Option<u64> {
    let (_, rest) = statistics.split_once(name)?;
    rest.split_ascii_whitespace().next()?.parse().ok()
}
