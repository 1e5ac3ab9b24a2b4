//! PID 1 of a sandbox: starts a job, limits it, measures it and cleans up after it.
//!
//! The warden is one process with one thread and one poll loop. In a container it is PID 1: it
//! gives every job a user of its own, and kills all remaining processes of a job with one system
//! call. As a plain child process (the `process` executor) it does the same as far as an ordinary
//! process can: the job runs as the same user, and its processes are found by descent.
//! [`quorun_warden::protocol`] describes its requests and events.
//!
//! The same program is the warden of a session, which works differently: see `container`. It is
//! also the `supervisor`, which stands in for the container of either (the `native` executor).

mod archive;
mod cgroup;
mod confinement;
mod container;
mod environment;
mod files;
mod filter;
mod gvisor;
mod intercepted;
mod kernel_file;
mod largest_process;
mod memory;
mod options;
mod output_pace;
mod output_reader;
mod pattern;
mod processes;
mod remains;
mod scheduling;
mod series;
mod signals;
mod socket;
mod socket_count;
mod spawn;
mod stdin_buffer;
mod stdin_file;
mod step;
mod supervision;
mod supervisor;
mod template;
mod terminal;
mod trace;
mod user;
mod warden;

use std::process::ExitCode;

fn main() -> ExitCode {
    if let Some(code) = supervisor::main().or_else(container::main) {
        return code;
    }
    memory::bound_free_blocks();
    let options = match options::Options::from_command_line(std::env::args_os().skip(1)) {
        Ok(options) => options,
        Err(message) => {
            eprintln!("quorun-warden: {message}");
            return ExitCode::from(2);
        }
    };
    // The node reads this failure from the engine's streams, before it expects the socket.
    if let Some(uids) = &options.uids
        && let Err(error) = signals::prove(uids.start)
    {
        eprintln!("{error}");
        return ExitCode::FAILURE;
    }
    if let Err(error) = socket::replace_stdio() {
        eprintln!("quorun-warden: connecting through the engine: {error}");
    }
    let result = warden::Warden::new(options).and_then(|mut warden| {
        let result = warden.serve();
        // No process of a job may outlive the warden, whatever ended the loop.
        warden.end();
        result
    });
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("quorun-warden: {error}");
            ExitCode::FAILURE
        }
    }
}
