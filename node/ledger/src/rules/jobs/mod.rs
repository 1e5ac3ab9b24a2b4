//! The life of a job.
//!
//! 1. [`accept`] checks the idempotency key and the room in the queue, and queues the job.
//! 2. [`assign`] gives it to a node as its next attempt.
//! 3. [`complete`] ends it with the result of the current attempt, and fences any other result.
//! 4. [`callback`] records the delivery of its webhook.
//!
//! A job can leave this way. [`attempts`] decides whether an attempt that ends without a result is
//! repeated, [`storage_wait`] holds a job while the file storage fails, and [`cancel`] ends it early.
//!
//! All of them change a job's state through [`transitions`]. Its [`finish`](transitions::finish) is
//! the one place where a job ends.

pub(super) mod accept;
pub(super) mod assign;
pub(super) mod attempts;
pub(super) mod callback;
pub(super) mod cancel;
pub(super) mod complete;
pub(super) mod storage_wait;
pub(super) mod transitions;
