//! Free ports for nodes.
//!
//! A node that is down must find its ports free when it restarts, although other test processes
//! look for ports meanwhile. So each process hands out ports only from blocks that it has claimed.
//! The claim is a UDP socket on the block's first port, which the kernel releases however the
//! process ends.

use std::io;
use std::net::{Ipv4Addr, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use tokio::net::TcpSocket;

/// Start of a range from which the kernel does not assign ports to outgoing connections. `quorun
/// dev` adds 10,000 to get the peer ports, and those are below the kernel's range as well.
const FIRST: u16 = 12_000;
const BLOCKS: u16 = 100;
const BLOCK_SIZE: u16 = 100;

static CLAIMS: Mutex<Claims> = Mutex::new(Claims::NONE);

/// The blocks of one process.
#[derive(Debug)]
struct Claims {
    /// First port of each block with its socket, the least recently used first.
    blocks: Vec<(u16, UdpSocket)>,
    /// Ports of the last block that have not been handed out.
    unused: Range<u16>,
}

impl Claims {
    const NONE: Self = Self {
        blocks: Vec::new(),
        unused: 0..0,
    };

    /// Returns the first of `count` consecutive ports.
    fn take(&mut self, count: u16) -> u16 {
        assert!(count <= BLOCK_SIZE, "{count} ports do not fit into a block");
        if self.unused.len() < count.into() {
            let first = self.next_block();
            self.unused = first..first + BLOCK_SIZE;
        }
        self.unused.start += count;
        self.unused.start - count
    }

    /// Claims another block. A process that has half of all blocks reuses its oldest one instead.
    fn next_block(&mut self) -> u16 {
        let block = if self.blocks.len() < usize::from(BLOCKS / 2) {
            claim()
        } else {
            self.blocks.remove(0)
        };
        let first = block.0;
        self.blocks.push(block);
        first
    }
}

fn claim() -> (u16, UdpSocket) {
    // A random start keeps a test away from the ports of one that has just ended.
    let start = fastrand::u16(..BLOCKS);
    (0..BLOCKS)
        .map(|step| FIRST + (start + step) % BLOCKS * BLOCK_SIZE)
        .find_map(|first| Some((first, UdpSocket::bind((Ipv4Addr::LOCALHOST, first)).ok()?)))
        .expect("a block of ports that no other test process has")
}

/// Returns the first of `count` consecutive ports that are free on the loopback interface, as are
/// those `above` them.
///
/// No other test gets them, but another program may. A caller that finds one in use calls this
/// again.
///
/// # Panics
/// Panics if there are no such ports.
#[must_use]
pub fn free(count: u16, above: &[u16]) -> u16 {
    let mut claims = CLAIMS.lock().unwrap_or_else(PoisonError::into_inner);
    for _ in 0..1000 {
        let first = claims.take(count);
        let mut wanted = (first..first + count)
            .flat_map(|port| std::iter::once(port).chain(above.iter().map(move |up| port + up)));
        if wanted.all(|port| bind(port).is_ok()) {
            return first;
        }
    }
    panic!("no {count} free ports in a row from {FIRST} on");
}

/// Binds a port for a moment, but does not listen. A child process that another thread starts
/// meanwhile holds the socket until its `exec`, and a listening one would keep a node off the port.
fn bind(port: u16) -> io::Result<()> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, port).into())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn processes_get_different_ports() {
        let mut processes = [Claims::NONE; 10];
        let mut taken = BTreeSet::new();
        for _ in 0..50 {
            for claims in &mut processes {
                let first = claims.take(6);
                assert!((first..first + 6).all(|port| taken.insert(port)), "{first}");
            }
        }
    }
}
