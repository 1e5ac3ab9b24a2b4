//! Containers for sessions, up to the point at which a session takes one over.
//!
//! The [`ContainerSupply`] makes them ahead, of images that it pulls (`image_cache`) and of `layers`
//! that hold a checkpoint. What runs in a container is the matter of the crate `sessions`.

mod handle;
mod image_cache;
mod layers;
mod supply;

pub use self::handle::{CALL_TIMEOUT, ContainerHandle, DISK_TIMEOUT, cause, within};
pub use self::layers::for_jobs::{JobLayer, JobLayerSpec};
pub use self::supply::{CacheSizes, ContainerSpec, ContainerSupply, Provided};
