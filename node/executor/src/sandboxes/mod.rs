//! The node's supply of sandboxes.
//!
//! The [`pool`] creates them in advance, leases each to one job at a time, and discards those whose
//! state is in doubt. [`health`] and its [`probe`] say whether sandboxes work on this node at all.
//! [`slots`] and the [`run_lock`] govern how many programs run at once.

pub(crate) mod failure;
pub(crate) mod health;
pub(crate) mod pool;
pub(crate) mod probe;
pub(crate) mod run_lock;
pub(crate) mod slots;
