//! Limits on the memory and the processes of a container in [gVisor](crate::gvisor), or under a
//! supervisor.

use std::io;
use std::time::Duration;

use rustix::process::Signal;
use tokio::time::{sleep, timeout};

use super::state::Container;
use super::table;
use crate::gvisor;
use crate::supervision::{self, Size};

/// Shortest and longest interval between two measurements, in microseconds.
const MEASURE_EVERY: [u64; 2] = [20_000, 1_000_000];
/// Time that a killed process gets to free its memory before another one is killed.
const KILL_GRACE: Duration = Duration::from_millis(250);

pub(super) fn set(container: &Container, memory_kb: u64, tasks: u32) -> io::Result<()> {
    if supervision::is_on() {
        // The thread of the disk measures the files.
        supervision::limit(Some(Size {
            memory_kb,
            tasks: tasks.into(),
            disk_kb: None,
        }));
        return Ok(());
    }

    container.memory_limit_kb.set(Some(memory_kb));
    container.resized.notify_one();
    std::fs::write("/sys/fs/cgroup/pids/pids.max", tasks.to_string())
}

/// Kills the largest process whenever the container has too much memory, as Linux would. Never returns.
pub(super) async fn enforce(container: &Container) -> io::Result<()> {
    while let Some(used_kb) = gvisor::memory_kb() {
        let limit_kb = container.memory_limit_kb.get().unwrap_or(u64::MAX);
        if let Some(room_kb) = limit_kb.checked_sub(used_kb) {
            // A program fills about 1 KiB in a microsecond.
            let pause = Duration::from_micros(room_kb.clamp(MEASURE_EVERY[0], MEASURE_EVERY[1]));
            let _ = timeout(pause, container.resized.notified()).await;
            continue;
        }
        if let Some((largest, _)) = table::all()
            .iter()
            .max_by_key(|(process, _)| process.memory_kb)
        {
            container.memory_kills.update(|kills| kills + 1);
            table::signal(largest.pid, Signal::KILL, false);
        }
        sleep(KILL_GRACE).await;
    }
    std::future::pending().await
}
