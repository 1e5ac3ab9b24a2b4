//! Removal of finished jobs.
//!
//! They [`expire`] by age, or when the cluster keeps too many. [`holdings`] then says whose jobs go
//! first. A client can [`purge`] one earlier.

pub(super) mod expire;
pub(super) mod holdings;
pub(super) mod purge;
