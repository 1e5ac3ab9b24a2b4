//! Exact memory limit of a step's processes.
//!
//! The container has more memory than its job, for the warden, templates and the input. The kernel
//! records the peak of a process exactly, but with the pages of the image's files, which do not
//! count. So the warden samples how many of those there are, more often near the limit.
//!
//! All processes and files together are sampled too. The kernel would let them take the memory of
//! the templates that the container does not have.
//!
//! In [gVisor](crate::gvisor), the limit applies to the growth of the whole sandbox instead.

use std::time::Duration;

use rustix::process::Pid;

use crate::cgroup::Cgroup;
use crate::{gvisor, processes};

/// Speed at which a process is assumed to fill memory, in KiB per microsecond.
const GROWTH: u64 = 4;

/// Minimum interval between two samples.
const SOONEST: Duration = Duration::from_millis(2);

/// Memory in KiB below which a process may still be loading its runtime.
const STARTED_KB: u64 = 32 << 10;

/// Memory of the largest process of a step.
#[derive(Debug)]
pub(crate) struct LargestProcess {
    limit_kb: u64,
    /// Its own memory at the last sample, in KiB.
    own_kb: u64,
    /// Most memory in files that it had while it used more than half of the limit, in KiB.
    files_kb: Option<u64>,
    /// Memory that all processes and files could still take at the last sample, in KiB.
    room_kb: u64,
    /// Memory of a gVisor sandbox before the step, in KiB.
    before_kb: Option<u64>,
    /// Smallest excess of gVisor's heap in the samples, in KiB.
    least_heap_kb: u64,
}

impl LargestProcess {
    pub(crate) fn new(limit_kb: u64, before_kb: Option<u64>) -> Self {
        Self {
            limit_kb,
            own_kb: 0,
            files_kb: None,
            room_kb: u64::MAX,
            before_kb,
            least_heap_kb: u64::MAX,
        }
    }

    /// Measures all processes of the container but the templates. Returns whether one is beyond the
    /// limit, or all together take the memory of templates.
    pub(crate) fn sample(&mut self, cgroup: &Cgroup, templates: &[Pid]) -> bool {
        if let Some((before_kb, now_kb)) = self.before_kb.zip(gvisor::memory_kb()) {
            // The compile step may have left garbage there.
            let heap_kb = gvisor::excess_heap_kb();
            self.least_heap_kb = self.least_heap_kb.min(heap_kb);
            self.own_kb = now_kb.saturating_sub(before_kb) + heap_kb - self.least_heap_kb;
            return self.own_kb > self.limit_kb;
        }
        let pids = processes::others(templates).unwrap_or_default().into_iter();
        let sizes = pids
            .filter_map(Pid::from_raw)
            .map(|pid| processes::resident_bytes(Some(pid)));
        let (own, files) = sizes.max().unwrap_or_default();
        self.own_kb = own / 1024;
        if self.own_kb > (self.limit_kb / 2).max(STARTED_KB) {
            self.files_kb = self.files_kb.max(Some(files / 1024));
        }
        self.own_kb > self.limit_kb || self.takes_reserve(cgroup, templates)
    }

    fn takes_reserve(&mut self, cgroup: &Cgroup, templates: &[Pid]) -> bool {
        let Some(room_kb) = cgroup.room_beside_reserve_kb() else {
            return false;
        };
        self.room_kb = room_kb.try_into().unwrap_or(0);
        let own_kb = |pid: &Pid| processes::resident_bytes(Some(*pid)).0 >> 10;
        room_kb < 0 && room_kb.unsigned_abs() > templates.iter().map(own_kb).sum()
    }

    /// Returns the time until the next sample.
    pub(crate) fn pause(&self) -> Duration {
        // A sample stops all of gVisor for a moment.
        let soonest = self.before_kb.map_or(SOONEST, |_| 10 * SOONEST);
        let room_kb = self.limit_kb.saturating_sub(self.own_kb).min(self.room_kb);
        Duration::from_micros(room_kb / GROWTH).max(soonest)
    }

    /// Returns whether the kernel's record of the peak shows that the limit was exceeded.
    pub(crate) fn was_exceeded(&self, peak_kb: u64) -> bool {
        self.files_kb
            .is_some_and(|files_kb| peak_kb > self.limit_kb + files_kb)
    }
}
