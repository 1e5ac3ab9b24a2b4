//! A class: shared problems, unit tests, and the files that teachers have.

mod collection;
mod costs;
mod directories;
mod encodings;
mod evidence;
mod exports;
mod frameworks;
mod handins;
mod intruders;
mod language_cluster;
mod limits;
mod litter;
mod modes;
pub(crate) mod oracle;
pub(crate) mod records;
mod same_tests;
mod secrecy;
mod shadows;
mod sharing;
mod unit_tests;
mod validation;
