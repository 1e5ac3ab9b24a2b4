//! Machines of sessions: containers with a writable root, each of which serves one session.
//!
//! `supply` makes them ahead, also of `layers`. A [`Machine`] begins with a checkpoint and makes further ones (`machine`).
//! Once its servers are `ready`, it carries out any number of runs at once (`run`), whose processes it
//! holds to their limits (`process`). It repeats the `entrypoint` only if that has left more than files.
//!
//! Code runs in the kernel, a process that stays (`cells`). Each run has a `report`, which can
//! include the `notice` of the restore. The caller decides which session has a machine, when it has to
//! `stop`, and commits the checkpoints.

mod cells;
mod entrypoint;
mod image_cache;
mod layers;
mod machine;
mod notice;
mod printed;
mod process;
mod ready;
mod report;
mod run;
mod stop;
mod supply;

pub use quorun_warden::checkpoint;
pub use quorun_warden::protocol::machine as protocol;
pub use quorun_warden::protocol::{Decoder, build, channels};

pub use self::layers::for_jobs::{JobLayer, JobLayerSpec};
pub use self::machine::Machine;
pub use self::printed::{MAX_KEPT, WHOLE_OUTPUT};
pub use self::report::{CodeError, Completeness, Restored, RunReport};
pub use self::run::{RunOutcome, Work};
pub use self::supply::{CacheSizes, MachineSpec, MachineSupply};
