//! Sessions with containers. The invariants are checked after every batch.

mod checkpoints;
mod fixture;
mod history;
mod invariants;
mod once;
mod placement;
mod random;
mod runs;
mod sickness;
mod usage;
