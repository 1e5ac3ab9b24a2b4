//! Parts of requests that several calls read: path, query, headers and body.

pub mod admission;
pub mod body;
pub(crate) mod cursor;
pub mod draft;
pub mod idempotency;
pub(crate) mod path_parameters;
pub(crate) mod precondition;
pub(crate) mod query;
pub(crate) mod schemas;
pub(crate) mod suggestions;
mod terminals;
pub mod values;

pub use admission::Requester;
