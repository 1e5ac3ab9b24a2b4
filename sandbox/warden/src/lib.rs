//! Protocol between a node and the warden, the program that is PID 1 in a sandbox.
//!
//! The library contains what a node links: the [`protocol`], the format of a [`checkpoint`] and
//! the settings of the [`allocator`]. The program itself (`src/main.rs`) starts a job, limits it,
//! measures it and cleans up after it.

pub mod allocator;
pub mod checkpoint;
pub mod protocol;
