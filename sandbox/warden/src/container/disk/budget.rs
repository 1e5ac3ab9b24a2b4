//! Keeps the lists of paths within the session's memory.
//!
//! When memory runs out, the kernel kills programs first, and then the warden. The node would see only
//! a lost connection, and repeat the run. So the warden gives up shortly before, and names the cause.

use super::limit::Exceeded;
use crate::cgroup::Cgroup;
use crate::processes;

/// Growth after which the memory is measured again, in bytes.
const MEASURE_AFTER: usize = 512 << 10;
/// Memory of an entry besides its path, in bytes.
const ENTRY: usize = 256;
/// Memory of the kernel for a watched directory, in bytes.
const WATCH: u64 = 2 << 10;
/// Memory that stays free for buffers and the kernel, in bytes.
const RESERVE: u64 = 6 << 20;

#[derive(Default)]
pub(super) struct Budget {
    /// Estimated growth since the last measurement, in bytes.
    grown: usize,
}

impl Budget {
    /// Notes a new entry with this many bytes. Returns an error if the memory is nearly used up.
    pub(super) fn spend(&mut self, bytes: usize, watches: usize) -> Result<(), Exceeded> {
        self.grown += bytes + ENTRY;
        if self.grown < MEASURE_AFTER || std::process::id() != 1 {
            return Ok(());
        }
        self.grown = 0;
        let own = processes::memory_bytes(None) + watches as u64 * WATCH;
        // The limit can have changed since the start.
        match Cgroup::open().room_without_programs() {
            Some(room) if own + own / 8 + RESERVE > room => Err(Exceeded::Memory),
            _ => Ok(()),
        }
    }
}
