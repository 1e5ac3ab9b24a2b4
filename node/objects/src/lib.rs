//! Contents of stored files in an object storage: S3, Google Cloud Storage, Azure Blob Storage, or a
//! directory that all nodes share.
//!
//! This is the only crate that knows `object_store`. Which files belong into the storage is decided
//! by the engine, from the records of the ledger.
//!
//! - `storage` is the handle: it stores, reads, lists and removes contents.
//! - `place` finds the storage that a URL names.
//! - `connector` is the HTTP client.
//! - `error` puts the cause of a failure into a few words.

mod connector;
mod error;
mod place;
mod storage;

pub use error::Error;
pub use storage::{Claim, ObjectStorage, RemoteReader};
