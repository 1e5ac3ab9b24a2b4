//! Tests of consensus with real storage and connections.

#![allow(clippy::unwrap_used)]

mod cluster;
mod common;
mod crash;
mod golden;
