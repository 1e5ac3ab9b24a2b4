//! A class: shared problems, unit tests, and the files that teachers have.

mod collection;
mod encodings;
mod evidence;
mod exports;
mod folders;
mod frameworks;
mod handins;
mod intruders;
mod language_cluster;
mod limits;
mod litter;
mod modes;
pub(crate) mod oracle;
mod records;
mod secrecy;
mod shadows;
mod sharing;
mod trial;
mod unit_tests;
mod yardstick;
