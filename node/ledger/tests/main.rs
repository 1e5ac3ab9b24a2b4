//! Tests of the ledger through its public interface.

#![allow(clippy::unwrap_used)] // a test that cannot go on has failed

mod common;
mod encodings;
mod model;
mod properties;
mod rules;
mod scripts;
