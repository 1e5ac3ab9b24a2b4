//! The processors that programs see.
//!
//! The container's quota limits their time on all processors of the host. Programs count the bits of
//! their affinity to decide how many threads they start, so the warden shows them only as many as the
//! session has. A real affinity would make sessions wait for each other beside idle processors.

use std::hash::{BuildHasher, RandomState};
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::LazyLock;

use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

use crate::intercepted::Intercepted;
use crate::processes::Status;

/// Returns `count` of these processors. Containers choose differently, because a program may bind its
/// threads to those that it sees.
fn chosen(allowed: &[usize], count: usize) -> impl Iterator<Item = usize> {
    static TURN: LazyLock<usize> = LazyLock::new(|| RandomState::new().hash_one(()) as usize);
    let first = *TURN % allowed.len().max(1);
    allowed.iter().copied().cycle().skip(first).take(count)
}

/// Answers `sched_getaffinity`. The kernel does if there is nothing to hide, or the call is wrong.
pub(super) fn show(call: Intercepted, count: usize) -> io::Result<()> {
    let [pid, size, address, ..] = call.arguments();
    let tid = match pid as u32 {
        0 => call.tid(),
        other => other,
    };
    let status = Status::of(tid.cast_signed());
    let text = status.field("Cpus_allowed:");
    let digits = Vec::from_iter(text.chars().rev().filter_map(|digit| digit.to_digit(16)));
    let is_allowed = |cpu: &usize| (digits[cpu / 4] >> (cpu % 4)) & 1 == 1;
    let allowed = Vec::from_iter((0..4 * digits.len()).filter(is_allowed));
    let mut mask = vec![0_u8; allowed.last().map_or(0, |last| last / 64 * 8 + 8)];
    let size = size as u32 as usize;
    if allowed.len() <= count || size < mask.len() || !size.is_multiple_of(8) {
        return Ok(());
    }
    for cpu in chosen(&allowed, count) {
        mask[cpu / 8] |= 1 << (cpu % 8);
    }
    call.memory()?.write_all_at(&mask, address)?;
    call.finish(Ok(mask.len() as i64));
    Ok(())
}

/// Binds this thread and its future processes to `count` processors, where calls cannot be intercepted.
/// gVisor only records that.
pub(super) fn bind(count: usize) -> io::Result<()> {
    let own = sched_getaffinity(None)?;
    let allowed = Vec::from_iter((0..CpuSet::MAX_CPU).filter(|cpu| own.is_set(*cpu)));
    let mut set = CpuSet::new();
    chosen(&allowed, count).for_each(|cpu| set.set(cpu));
    Ok(sched_setaffinity(None, &set)?)
}
