//! The belongings of an attempt, which all other modules use: its deadline, its CPU time, its stored files,
//! its input and its output.

pub mod cpu_meter;
pub mod deadline;
pub mod files;
pub mod input;
pub mod output_log;
pub mod sockets;
pub mod text;
