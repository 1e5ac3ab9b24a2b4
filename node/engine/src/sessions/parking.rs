//! Whether a session is live on a node, or parked.
//!
//! The kernel reports with each run how long its interpreter waits, and the executor ends the
//! interpreter after that time. The report only guides the placement of the next run: if it is wrong,
//! or the interpreter has ended earlier, that run restores the checkpoint.

use quorun_ledger::Job;
use quorun_ledger::session::Interpreter;
use serde::Deserialize;

/// Part of the kernel's report that concerns the interpreter.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
pub(super) struct Waiting {
    /// Time for which it waits for the next run, in seconds.
    pub waits_s: u32,
    /// True if a restore would lose or change something that it has.
    pub unsaved: bool,
}

/// Returns the interpreter that waits after the last run of a session, or `None` if the session is
/// parked at the time `now_ms`.
pub(super) fn interpreter(last: &Job, waiting: Waiting, now_ms: u64) -> Option<Interpreter> {
    let parked_ms = last.finished_ms? + u64::from(waiting.waits_s) * 1000;
    let node = last.node.filter(|_| now_ms < parked_ms)?;
    Some(Interpreter {
        node,
        unsaved: waiting.unsaved,
    })
}
