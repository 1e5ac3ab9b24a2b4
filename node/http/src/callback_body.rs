//! Body that the receiver of a callback gets.

use quorun_engine::jobs::Details;
use quorun_ledger::{Callback, CallbackFormat};

use super::drop_in::judge0;
use super::json::text;
use super::view;

/// Returns the body of a job's callback.
pub fn delivered(callback: &Callback, details: &Details) -> Vec<u8> {
    match callback.format {
        CallbackFormat::Quorun => text(&view::details(details)).into_bytes(),
        CallbackFormat::Judge0 => judge0::delivered(details),
    }
}
