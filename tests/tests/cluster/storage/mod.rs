//! Crash safety of the data that one node stores on disk.
//!
//! The stores run in their own process, which is this program started again ([`store`]). It can be
//! killed at any call, lose unsynced data, and get a disk that is full or fails. Everything that it
//! has acknowledged must exist afterwards.
//!
//! `QUORUN_STORAGE_TRIALS` sets the number of trials for each kind of fault: by default 16, and 40 in
//! the long run.

#![allow(clippy::unwrap_used, missing_docs)]

mod accidents;
mod damage;
mod errors;
mod install;
mod repair;
pub mod store;

/// Returns the number of trials for each kind of fault.
fn trials() -> u64 {
    std::env::var("QUORUN_STORAGE_TRIALS").map_or(quorun_harness::by_profile(16, 40), |text| {
        text.parse().unwrap()
    })
}
