//! Protocol between the nodes of a cluster: `quorun.proto`, its generated code, and the names of
//! its metadata keys.
//!
//! The proto file documents the protocol.

/// Metadata key for the cluster id of the caller, in hexadecimal.
pub const CLUSTER_KEY: &str = "quorun-cluster";
/// Metadata key for the node id of the caller.
pub const FROM_KEY: &str = "quorun-from";
/// Metadata key for the node id of the receiver, as the caller knows it.
pub const TARGET_KEY: &str = "quorun-target";

/// Metadata key for the proof that the caller has the cluster's secret, in hexadecimal. Absent in a
/// cluster without a secret.
pub const PROOF_KEY: &str = "quorun-proof";
/// Metadata key of a response. Its presence means that the node supports quiet requests
/// (`AppendRequest`).
pub const QUIET_KEY: &str = "quorun-quiet";

/// Code generated from `package quorun.v1`. It is committed, so that a build needs no generator.
#[allow(missing_docs, clippy::all, clippy::pedantic)]
pub mod v1 {
    include!("quorun.v1.rs");
}
