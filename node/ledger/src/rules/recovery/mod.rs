//! Ledgers for a new cluster: [`restore`] prepares that of a backup, and [`salvage`] rebuilds a
//! damaged one.

mod restore;
pub mod salvage;
