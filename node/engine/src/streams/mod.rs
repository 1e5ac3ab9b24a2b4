//! Output and input of the programs that are running. Neither enters the ledger.
//!
//! The executing node keeps an `output_log` and an `input_channel` for each attempt. A client at any
//! node reads the former with a `cursor`, and writes to the latter through an `input_connection`.

pub mod cursor;
pub mod input_channel;
pub mod input_connection;
pub mod output_log;
