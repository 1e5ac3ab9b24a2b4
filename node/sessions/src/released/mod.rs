//! Readers of the forms in which released versions have stored sessions.
//!
//! - `calls`: nodes pass calls for a warden to each other in the form of the last release.
//! - `request`: a run is a job whose files describe it. Data from before the rules 7 has such runs.
//! - `state`: the second release has saved the home directory and the variables in files of a run.
//!
//! Sessions of the second release also have no record. `service::chains` gives them one.

pub(crate) mod calls;
pub(crate) mod request;
pub(crate) mod state;
