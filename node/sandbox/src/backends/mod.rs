//! The back ends, which create and remove sandboxes.
//!
//! A sandbox is a container ([`docker`]) or a child process ([`process`]) in which the [`warden`]
//! waits for programs. Every [`Backend`] returns it as a link to that warden ([`warden_client`]), so
//! other modules treat all sandboxes alike. Back ends know no jobs.

pub mod docker;
#[cfg(test)]
pub(crate) mod fake;
pub mod native;
pub mod noop;
pub mod process;
#[cfg(feature = "simulation")]
pub mod simulation;
mod trees;
