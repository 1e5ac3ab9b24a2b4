//! Sandboxes, and the containers of sessions. No other crate talks to a container engine, and this one
//! knows neither the cluster nor what a program's output means.
//!
//! [`open`] returns the [back end](backend) that `--executor` names, and [`Sandboxes`] keeps its
//! sandboxes ready. Whatever the back end, a sandbox is a link to a warden ([`warden_client`]).
//!
//! # Layers
//!
//! A module imports only from the rows below its own (`tests/scripts/import_cycles.py` checks it).
//!
//! | module | job |
//! | --- | --- |
//! | `sandboxes` | the handle of all this, and its upkeep |
//! | [`containers`], `probe` | containers for sessions, with their layers; the proof that sandboxes work |
//! | [`pool`], [`failure`] | warm sandboxes for jobs; whose fault a broken one is |
//! | `backends` | Docker, native and the stand-ins, each private |
//! | [`backend`] | the trait that they implement, and what they declare |
//! | [`image_store`] | the trait of those that have images |
//! | [`types`] | keys and handles of sandboxes |
//! | [`warden_client`], `warden` | the node's end of the warden's protocol; the warden's program |
//! | [`attempt`], [`health`], [`kernel`], [`own_images`], [`directories`], `options` | the belongings of an attempt; constants and settings |

pub mod attempt;
pub mod backend;
mod backends;
pub mod containers;
pub mod directories;
pub mod failure;
pub mod health;
pub mod image_store;
pub mod kernel;
mod options;
pub mod own_images;
pub mod pool;
mod probe;
mod sandboxes;
pub mod types;
mod warden;
pub mod warden_client;

pub use attempt::deadline::PULL_TIMEOUT;
pub use attempt::files::{JobFiles, NewFile, OutputStore, StoredFile, StoredFiles};
pub use attempt::input::Interaction;
pub use attempt::output_log::{CaseEnded, Chunk, LogChunk, OutputLog, OutputReader, Stream};
pub use attempt::{cpu_meter, deadline};
#[cfg(feature = "simulation")]
pub use backends::simulation;
pub use backends::{ContainerEngine, StoreDirectory, driver, open, settings_with, variants};
pub use directories::largest_file_kb;
pub use health::{Health, Unavailable};
pub use options::{Labels, Options};
pub use quorun_warden::protocol::native::Isolation;
pub use quorun_warden::protocol::network::DIRECT_HEADER;
pub use quorun_warden::protocol::relay;
pub use sandboxes::Sandboxes;
pub use types::{Absence, Image, Location, Presence};
pub use warden::provide_warden;
pub use warden_client::Network;
