//! Free ports for nodes.

use std::io;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use tokio::net::TcpSocket;

/// Start of a range from which the kernel does not assign ports to outgoing connections. A
/// restarted node must find its ports free, so no connection may use them while it is down. `quorun
/// dev` adds 10,000 to get the peer ports, which are also in this range if the HTTP ports are in
/// its lower part.
const FIRST: u16 = 12_000;
const LAST: u16 = 21_999;

static NEXT: AtomicU16 = AtomicU16::new(0);

/// Returns the first of `count` consecutive ports that are free on the loopback interface, as are
/// those `above` them.
///
/// The ports are not reserved. A caller that finds one in use calls this again.
///
/// # Panics
/// Panics if there are no such ports.
#[must_use]
pub fn free(count: u16, above: &[u16]) -> u16 {
    let span = LAST - FIRST;
    // Each process starts at a random port, so that two processes do not try the same ones.
    let _ = NEXT.compare_exchange(0, random(span) + 1, Ordering::Relaxed, Ordering::Relaxed);
    for _ in 0..1000 {
        // All callers must divide by the same number, or their ports overlap after the first round.
        let offset = NEXT.fetch_add(count, Ordering::Relaxed) % span;
        if offset + count > span {
            continue;
        }
        let first = FIRST + offset;
        let mut wanted = (first..first + count)
            .flat_map(|port| std::iter::once(port).chain(above.iter().map(move |up| port + up)));
        if wanted.all(|port| bind(port).is_ok()) {
            return first;
        }
    }
    panic!("no {count} free ports in a row between {FIRST} and {LAST}");
}

/// Binds a port for a moment, but does not listen. A child process that another thread starts
/// meanwhile holds the socket until its `exec`, and a listening one would keep a node off the port.
fn bind(port: u16) -> io::Result<()> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, port).into())
}

fn random(below: u16) -> u16 {
    let nanos = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |now| now.subsec_nanos());
    let mixed = (nanos ^ std::process::id()).wrapping_mul(0x9e37_79b1) >> 8;
    u16::try_from(mixed % u32::from(below)).unwrap_or(0)
}
