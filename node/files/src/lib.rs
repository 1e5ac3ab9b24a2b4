//! Files of clients on the disk of a node, by the SHA-256 of their content.
//!
//! This crate knows one directory. Which files belong into it is decided by the engine, from the
//! records of the ledger.
//!
//! - `store` is the handle: it knows which files are there, opens and removes them.
//! - `upload` writes a new file, and verifies its hash on the way. `batch` writes many small ones.
//! - `reader` reads any part of a file, and verifies it. `memory` keeps files that are read often.
//! - `health` says whether the disk takes files, and `rescue` keeps those in memory that it did not.
//! - `format` defines the layout of a file: the content, followed by the checksums of its blocks.
//!
//! Apart from that, no function keeps more than two pieces of a file in memory. All work on the disk
//! runs on threads that may block.

mod batch;
mod blocking;
mod format;
mod health;
mod memory;
mod reader;
mod rescue;
mod store;
mod upload;

pub use batch::Batch;
pub use memory::LARGEST_IN_MEMORY;
pub use reader::Reader;
pub use store::{FileStore, Kept, link_files};
pub use upload::{Upload, UploadError};
