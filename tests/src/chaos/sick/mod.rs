//! Faults that last, and the proof that the cluster works meanwhile (I19, I20).
//!
//! - `fault` makes one node sick, until the test cures it.
//! - `work` puts a job and a session on that node beforehand, and demands that they and new ones
//!   finish through the other nodes.
//! - `recovery` has the measured times, and goes through all faults for their table.
//! - `alarms` checks the opposite: that a cluster without a sick node gives up nothing.

mod alarms;
mod fault;
mod recovery;
mod work;

pub use alarms::{Alarms, Sentinel};
pub use fault::SickNode;
pub use recovery::{Recovery, Role, measure, table, trial};
pub use work::{Session, Work};
