//! Reasons for which the time of a step passes, according to the kernel's scheduler.

use rustix::process::Pid;

use crate::processes::{descendants, read_kernel_file};

fn of_step(template: Option<Pid>) -> impl Iterator<Item = i32> {
    descendants()
        .into_iter()
        .filter(move |pid| Pid::from_raw(*pid) != template)
}

/// Returns the longest time that a living thread has waited for a processor, in microseconds.
pub(crate) fn delayed_us(template: Option<Pid>) -> u64 {
    let threads =
        of_step(template).filter_map(|pid| std::fs::read_dir(format!("/proc/{pid}/task")).ok());
    let delays = threads.flatten().filter_map(|thread| {
        let text = std::fs::read_to_string(thread.ok()?.path().join("schedstat")).ok()?;
        text.split(' ').nth(1)?.parse::<u64>().ok()
    });
    delays.max().unwrap_or(0) / 1000
}

/// Returns whether the main thread of a process wants a processor, or sleeps for a time that it has
/// chosen. Only the user of a process can see the latter.
pub(crate) fn is_busy(template: Option<Pid>) -> bool {
    of_step(template).any(|pid| {
        let stat = read_kernel_file(&format!("/proc/{pid}/stat"));
        let runs = stat
            .rsplit_once(") ")
            .is_some_and(|(_, state)| state.starts_with(['R', 'D']));
        runs || read_kernel_file(&format!("/proc/{pid}/wchan")).contains("nanosleep")
    })
}
