//! Checks of the invariants, during the run and at its end.
//!
//! | | invariant | checked by |
//! | --- | --- | --- |
//! | I1 | an acknowledged job has exactly one result in the end | [`check_final_state`] |
//! | I2 | the same key is the same job | every acknowledgement; [`check_final_state`] |
//! | I3 | a result never changes and is the same on all nodes | every read; [`check_final_state`] |
//! | I4 | attempts only grow; every execution belongs to one | every read; [`check_executions`] |
//! | I5 | two attempts do not overlap for long | [`check_executions`] |
//! | I6 | every read sees acknowledged jobs, and none goes back | every read |
//! | I7, I9 | the same index is the same state, on all nodes and permanently | [`monitor`] |
//! | I8 | a node that is cut off acknowledges nothing | the network faults |
//! | I10 | the cluster converges; the logs have no unexpected errors | [`check_final_state`], [`check_logs`] |
//! | I11 | memory and disk usage are bounded | [`monitor`] |
//! | I12 | a node whose disk has lost data does not take part | the file faults |
//! | I13 | each run of a session counts once and continues the one before | the clients of sessions |
//! | I14 | every job ends by itself, and all slots are free afterwards | the clients of the mix; [`watch_aborts`], [`check_slots`] |
//! | I15 | misbehaving programs and judges get the right verdicts | the clients of the mix |
//! | I16 | a restored disk is one instant | the writers of [`disks`](super::disks) |
//! | I17 | a command acts once | the numbers of [`disks`](super::disks) |
//! | I18 | nothing ordinary destroys work; `not_saved` is true | the same; the faults that stop or drain a host |
//! | I19 | work finishes while a node is sick | [`Work`](super::sick::Work) |
//! | I20 | there is no false alarm | [`Alarms`](super::sick::Alarms), in a run without faults |
//! | I21 | no job is given up while a healthy node could run it | [`check_given_up`] |

mod executions;
mod final_state;
mod given_up;
mod liveness;
mod logs;
mod monitor;

pub use executions::{Execution, ExecutionStats, check_executions, read_executions};
pub use final_state::{FinalState, check_final_state};
pub use given_up::check_given_up;
pub use liveness::{check_slots, watch_aborts};
pub use logs::check_logs;
pub use monitor::{PeakUsage, monitor};
