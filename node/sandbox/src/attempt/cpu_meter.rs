//! CPU time of all programs that an attempt runs: compilers, test cases, checkers and their helpers.
//!
//! A result has only the time of its slowest test case. The sum is a task-local value, like the
//! [deadline](crate::attempt::deadline), so that no way of judging can forget a program.

use std::cell::Cell;

tokio::task_local! {
    static TOTAL_US: Cell<Option<u64>>;
}

/// Adds the time of a program to the current attempt, in microseconds.
pub fn add(cpu_us: u64) {
    let _ =
        TOTAL_US.try_with(|total| total.set(Some(total.get().unwrap_or(0).saturating_add(cpu_us))));
}

/// Runs an attempt. Also returns its CPU time in microseconds, if it has run a program in a sandbox.
pub async fn measure<T>(attempt: impl Future<Output = T>) -> (T, Option<u64>) {
    let measured = async { (attempt.await, TOTAL_US.with(Cell::get)) };
    TOTAL_US.scope(Cell::new(None), measured).await
}
