//! Texts for clients about images that are on their way or replace others, and about runs without room.
//!
//! The ledger has no fields for this. It is stored in a job's reason for waiting and in the message
//! of its outcome, and recognized there by its beginning.

use quorun_executor::own_images;
use quorun_ledger::{Job, NodeId, Outcome, Verdict};

const AWAITED: &str = "the image ";
const ROOM: &str = "room for its session ";
const REPLACED: &str = "ran in the image ";

/// Describes an image for which a job waits.
pub(crate) fn on_its_way(image: &str) -> String {
    let image = own_images::current(image);
    format!("{AWAITED}{image}, which is on its way")
}

/// Describes the memory for which a run waits.
pub fn room(node: NodeId) -> String {
    format!("{ROOM}on node {node}, whose memory for sessions is used up (--session-memory-mb)")
}

/// Returns the description of the image, or of the room, for which a job waits on its node.
pub(crate) fn awaited_by(job: &Job) -> Option<&str> {
    let reason = job.storage_wait.as_deref();
    reason.filter(|reason| reason.starts_with(AWAITED) || reason.starts_with(ROOM))
}

/// Adds to the message of an outcome that the image `used` has replaced the image `wanted`.
pub(crate) fn add_notice(outcome: &mut Outcome, wanted: &str, used: &str) {
    add_message(
        outcome,
        &format!("{REPLACED}{used}, because the node lacks {wanted}"),
    );
}

/// Appends a text to the message of an outcome.
pub(crate) fn add_message(outcome: &mut Outcome, text: &str) {
    if outcome.verdict == Verdict::Cancelled {
        return;
    }
    // Clients show the exit code of a failure only if it has no message.
    let code = outcome.exit_code.filter(|code| *code != 0);
    let code = code.map(|code| format!("exit code {code}"));
    let before = outcome.message.take().or(code);
    let before = before.map(|text| text + "; ").unwrap_or_default();
    outcome.message = Some(format!("{before}{text}"));
}

/// Returns the part of an outcome's message that names the image which has replaced another one.
#[must_use]
pub fn notice(outcome: &Outcome) -> Option<&str> {
    let message = outcome.message.as_deref()?;
    Some(&message[message.rfind(REPLACED)?..])
}
