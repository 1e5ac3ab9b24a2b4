//! Numbers of the sockets in the container's network namespace.

use crate::processes::read_kernel_file;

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
    let all = || counter("sockets: used ");
    let before = all();
    if before <= most {
        return tcp() > most;
    }
    // Unix sockets may come or go in between.
    let unix = unix();
    before.min(all()).saturating_sub(unix) > most
}

fn counter(name: &str) -> u64 {
    let text = read_kernel_file("/proc/net/sockstat");
    let number = text
        .split_once(name)
        .and_then(|(_, rest)| rest.split_ascii_whitespace().next());
    number.and_then(|number| number.parse().ok()).unwrap_or(0)
}
