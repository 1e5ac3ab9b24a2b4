//! The `quorun` program: a node of a cluster, and the command line to talk to one.
//!
//! [`settings`] reads options, environment and file; [`config`] checks them as a whole; [`node`]
//! composes the parts of a node and runs them. On macOS and Windows, the program has no node.

mod command;
#[cfg(target_os = "linux")]
mod config;
#[cfg(target_os = "linux")]
mod cores;
#[cfg(target_os = "linux")]
mod dev;
#[cfg(target_os = "linux")]
mod doctor;
#[cfg(target_os = "linux")]
mod file_store;
#[cfg(target_os = "linux")]
mod identity;
#[cfg(target_os = "linux")]
mod join;
#[cfg(target_os = "linux")]
mod node;
#[cfg(target_os = "linux")]
mod restore;
#[cfg(target_os = "linux")]
mod serve;
#[cfg(target_os = "linux")]
mod settings;
#[cfg(target_os = "linux")]
mod stderr;
#[cfg(target_os = "linux")]
mod telemetry;
#[cfg(target_os = "linux")]
mod token;
#[cfg(unix)]
mod up;
mod usage;

use std::process::ExitCode;

fn main() -> ExitCode {
    if cfg!(windows) {
        // The main thread has 1 MiB of stack there, and the commands expect the 8 MiB of Unix.
        let thread = std::thread::Builder::new().stack_size(8 << 20);
        if let Ok(thread) = thread.spawn(command::main) {
            return thread.join().unwrap_or(ExitCode::FAILURE);
        }
    }
    #[cfg(target_os = "linux")]
    quorun_sandbox::provide_warden(&quorun_embedded::WARDEN);
    let code = command::main();
    #[cfg(target_os = "linux")]
    stderr::end(None);
    code
}
