//! Cases that reuse their runtime (`reuse_runtime`).
//!
//! They are a [series](quorun_warden::protocol::series), in which the warden keeps their limits,
//! output, files and processes apart. A harness that finds the pipes of a series gives each case a
//! fresh copy of the program:
//!
//! | languages | a case has its own |
//! | --- | --- |
//! | Python, Ruby, PHP | fork of a process that has run nothing of the program |
//! | Java, Kotlin | class loader |
//! | JavaScript, TypeScript | context, with its own built-in objects |
//!
//! Any other harness exits after its case, and so does one that cannot undo what a case has done. The
//! warden then starts it again.
//!
//! A context differs from a process for a program that makes a promise, or gets objects from Node.
//! The harness stops when that happens. The case then runs again, and the job has no further series.
//!
//! A hostile program can carry data from one case of a series to the next. So a visible case does
//! not follow a hidden one, and the sandbox has no later case. A hidden case that is revealed for its
//! failure can show only cases that the program has passed, and could have revealed by failing them.

use quorun_model::job::{JobResult, TestCase};

use super::starts_alike;
use crate::running::task::Task;

/// Description of the first run of a case that may have lacked the memory of earlier ones.
pub(crate) const LACKED_MEMORY: &str = "ran out of memory in a reused runtime";

/// Description of the first run of a case for which a fresh copy of the program is not enough.
pub(crate) const NEEDED_PROCESS: &str = "needed a process of its own";

/// Maximum size of the arguments of a case in a series, in bytes. They take room in the box.
const MAX_ARGUMENTS: u64 = 1 << 20;

/// Minimum limit of processes and threads that has room for a waiting interpreter.
const MIN_PROCESSES: u32 = 16;

/// Returns whether a case runs in a series.
pub(super) fn suits(task: &Task, case: &TestCase) -> bool {
    let calls = task.spec.checker.calls();
    calls.is_some_and(|calls| calls.reuse_runtime)
        && case.stdin.size() <= MAX_ARGUMENTS
        && task.spec.limits.processes >= MIN_PROCESSES
        // Connections last as long as a run.
        && task.network.is_none()
}

/// Returns whether the harness of a series has given up its case.
pub(crate) fn needs_process(run: &JobResult) -> bool {
    let records = run.output.files.last();
    records.is_some_and(|file| file.content == b"~\n"[..])
}

/// Returns whether a case can continue the series of the previous one.
pub(crate) fn can_follow(task: &Task, previous: &TestCase, case: &TestCase) -> bool {
    suits(task, case) && starts_alike(previous, case) && (case.hidden || !previous.hidden)
}
