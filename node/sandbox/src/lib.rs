//! Sandboxes: their back ends, the pool, and the node's end of the warden's protocol.

pub mod abilities;
pub mod attempt;
pub mod backend;
pub mod backends;
pub mod containers;
pub mod directories;
pub mod failure;
pub mod health;
pub mod kernel;
pub mod options;
pub mod own_images;
pub mod pool;
pub mod probe;
pub mod types;
mod warden;
pub mod warden_client;

pub use abilities::Ability;
pub use attempt::deadline::PULL_TIMEOUT;
pub use attempt::files::{JobFiles, NewFile, OutputStore, StoredFile, StoredFiles};
pub use attempt::input::Interaction;
pub use attempt::output_log::{CaseEnded, Chunk, LogChunk, OutputLog, OutputReader, Stream};
pub use attempt::{cpu_meter, deadline};
pub use backends::docker::{ContainerEngine, StoreFolder};
pub use backends::native;
#[cfg(feature = "simulation")]
pub use backends::simulation;
pub use directories::largest_file_kb;
pub use health::{Health, Unavailable};
pub use options::{Kind, Labels, Options};
pub use quorun_warden::protocol::network::DIRECT_HEADER;
pub use quorun_warden::protocol::relay;
pub use types::{Absence, Image, Location, Presence};
pub use warden::provide_warden;
pub use warden_client::Network;
