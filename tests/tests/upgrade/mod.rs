//! The suite `upgrade`: rolling upgrades from the last release.

mod grades;
mod membership;
mod object_storage;
mod sessions;
