//! Sessions in the forms of released versions. They are converted here, and the other modules know only
//! today's.
//!
//! - `request`: a run is a job whose files describe it. Data from before the rules 7 has such runs.
//! - `chains`: a session has no record. Only data of the second release has such sessions.
//! - `state`: such a session has saved its home folder and its variables in files of its last run.

mod chains;
pub(crate) mod request;
pub(super) mod state;
