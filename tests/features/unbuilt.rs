//! Cargo accepts no package without a target. See `Cargo.toml`.
