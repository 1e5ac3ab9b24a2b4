//! A class: shared problems, unit tests, and the files that teachers have.

mod collection;
mod costs;
mod directories;
mod encodings;
mod evidence;
mod exports;
mod frameworks;
mod gradebooks;
mod handins;
mod intruders;
mod language_cluster;
mod limits;
mod litter;
mod modes;
mod named_files;
pub(crate) mod oracle;
pub(crate) mod records;
mod same_tests;
mod secrecy;
mod shadows;
mod sharing;
mod sizes;
mod unit_tests;
mod validation;
mod versions;
