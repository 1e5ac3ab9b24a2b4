//! The back ends, which create and remove sandboxes.
//!
//! A sandbox is a container ([`docker`]) or a child process ([`process`]) in which the [`warden`]
//! waits for programs. Every [`Backend`] returns it as a link to that warden ([`warden_client`]), so
//! other modules treat all sandboxes alike. Back ends know no jobs.

mod backend;
pub(crate) mod docker;
#[cfg(test)]
pub(crate) mod fake;
pub(crate) mod folders;
pub mod kernel;
pub mod native;
pub(crate) mod noop;
pub mod own_images;
pub(crate) mod process;
#[cfg(feature = "simulation")]
pub mod simulation;
pub(crate) mod toolchains;
mod trees;
pub(crate) mod types;
pub(crate) mod warden;
pub(crate) mod warden_client;

pub(crate) use self::backend::Backend;
