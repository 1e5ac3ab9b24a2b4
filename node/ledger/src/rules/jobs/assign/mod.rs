//! Assignment of queued jobs to nodes.
//!
//! [`placement`] chooses the job and its node at the end of every batch. [`turns`] orders the end
//! users of an owner for it, and [`requirements`] bounds the part of the queue that it reads.
//!
//! Two commands name the job themselves: [`preempt`] gives it the slot of a running job, and
//! [`direct`] a free one. Runs of sessions take no slot, and follow the container of their
//! [session](crate::rules::sessions).

pub(in crate::rules) mod direct;
pub(in crate::rules) mod placement;
pub(in crate::rules) mod preempt;
pub(in crate::rules) mod requirements;
pub(in crate::rules) mod turns;
