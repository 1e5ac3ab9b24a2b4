//! Body that the receiver of a callback gets.

use quorun_engine::jobs::Details;
use quorun_http::render;
use quorun_http::render::json::text;
use quorun_model::{Callback, CallbackFormat};

use crate::judge0;

/// Returns the body of a job's callback.
pub fn delivered(callback: &Callback, details: &Details) -> Vec<u8> {
    match callback.format {
        CallbackFormat::Quorun => text(&render::job::details(details)).into_bytes(),
        CallbackFormat::Judge0 => judge0::delivered(details),
    }
}
