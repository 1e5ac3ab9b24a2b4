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

/// Returns whether the main thread of a process wants a processor, or sleeps while no other waits for
/// a pipe. Only the user of a process can see what it waits for.
pub(crate) fn is_busy(template: Option<Pid>) -> bool {
    let mut waits = String::new();
    for pid in of_step(template) {
        let stat = read_kernel_file(&format!("/proc/{pid}/stat"));
        if stat
            .rsplit_once(") ")
            .is_some_and(|(_, state)| state.starts_with(['R', 'D']))
        {
            return true;
        }
        waits += &read_kernel_file(&format!("/proc/{pid}/wchan"));
    }
    waits.contains("nanosleep") && !waits.contains("pipe_")
}
