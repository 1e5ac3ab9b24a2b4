//! The belongings of an attempt, which all other modules use: its deadline, its CPU time, its stored files,
//! its input and its output.

pub mod cpu_meter;
pub mod deadline;
pub(crate) mod files;
pub(crate) mod input;
pub(crate) mod output_log;
pub(crate) mod text;
