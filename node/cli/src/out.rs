//! Writes to the stdout and stderr of this process. All output of the commands goes through this
//! module.
//!
//! Rust's `println!` panics when the reader of stdout is gone (`quorun jobs | head`). All commands
//! use the macros of this module instead.

use std::fmt::Arguments;
use std::io::{self, Write};
use std::panic;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::Context as _;

use crate::system;

/// Exit code if the reader of the output is gone. A shell reports the same code for a program that
/// SIGPIPE ended.
pub const READER_GONE: u8 = 128 + 13;

/// Error of a write whose reader is gone.
#[derive(Debug, thiserror::Error)]
#[error("nobody reads the output any more")]
pub struct ReaderGone;

static WRITTEN: AtomicUsize = AtomicUsize::new(0);

/// Returns the number of bytes that this process has written to stdout.
pub fn written() -> usize {
    WRITTEN.load(Ordering::Relaxed)
}

/// Writes to stdout and flushes it.
///
/// # Errors
/// Returns [`ReaderGone`] if the reader is gone, or another error if the write fails.
pub fn write(bytes: &[u8]) -> anyhow::Result<()> {
    WRITTEN.fetch_add(bytes.len(), Ordering::Relaxed);
    write_all_to(system::stdout(), bytes).context("write to stdout")
}

/// Writes to stderr.
///
/// # Errors
/// Returns [`ReaderGone`] if the reader is gone, or another error if the write fails.
pub fn write_to_stderr(bytes: &[u8]) -> anyhow::Result<()> {
    write_all_to(system::stderr(), bytes).context("write to stderr")
}

fn write_all_to(mut stream: impl Write, bytes: &[u8]) -> anyhow::Result<()> {
    let written = stream.write_all(bytes).and_then(|()| stream.flush());
    written.map_err(|error| match error.kind() {
        io::ErrorKind::BrokenPipe => ReaderGone.into(),
        _ => error.into(),
    })
}

/// Prints to stdout. If that fails, unwinds the command up to [`catch_print_error`], without a
/// panic message.
pub fn print(words: Arguments<'_>) {
    if let Err(error) = write(words.to_string().as_bytes()) {
        panic::resume_unwind(Box::new(error));
    }
}

/// Runs a command and returns its result. If the command could not print, returns the error of the
/// failed write.
///
/// # Errors
/// Returns the error of the command, or that of the failed write.
pub fn catch_print_error<T>(command: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<T> {
    panic::catch_unwind(panic::AssertUnwindSafe(command)).unwrap_or_else(|payload| {
        match payload.downcast() {
            Ok(error) => Err(*error),
            Err(other) => panic::resume_unwind(other),
        }
    })
}

/// Prints to stderr. Errors are ignored, because there is no other place to report them.
pub fn print_to_stderr(words: Arguments<'_>) {
    let _ = system::stderr().write_all(words.to_string().as_bytes());
}

/// Prints to stdout.
#[macro_export]
macro_rules! print {
    ($($words:tt)*) => { $crate::out::print(format_args!($($words)*)) };
}

/// Prints a line to stdout.
#[macro_export]
macro_rules! println {
    () => { $crate::out::print(format_args!("\n")) };
    ($($words:tt)*) => { $crate::out::print(format_args!("{}\n", format_args!($($words)*))) };
}

/// Prints to stderr.
#[macro_export]
macro_rules! eprint {
    ($($words:tt)*) => { $crate::out::print_to_stderr(format_args!($($words)*)) };
}

/// Prints a line to stderr.
#[macro_export]
macro_rules! eprintln {
    ($($words:tt)*) => { $crate::out::print_to_stderr(format_args!("{}\n", format_args!($($words)*))) };
}
