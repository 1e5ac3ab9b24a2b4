//! The warden of a session's container.
//!
//! Unlike a job's sandbox, a container has a writable root, runs many programs at once, and can let them
//! be root. It serves one session and is never cleaned. The warden therefore protects only itself:
//!
//! - As PID 1 it gets no signal from within that it does not handle, and its program is on a read-only
//!   volume.
//! - It is not dumpable and has `capabilities` that no program gets, so root can neither trace it nor
//!   open its memory or its descriptors. These are the only way to the node.
//! - It opens no path for a client. `launch`, `file_calls` and `build` run in processes of their own.
//! - Programs gain no rights by `exec`, or as set-ID programs at most those of the session's root.
//! - It starts its threads at once, so it still works when programs have used up the processes.
//!
//! One thread serves the [calls](quorun_warden::protocol::container). A second has the `disk`, and
//! asks the first for a `pause` of the programs. The first also answers the system calls that it has to
//! `intercept`, and so must make none of them itself. A third receives them, and notes `links`.

mod accounts;
mod attributes;
mod build;
mod caller;
mod capabilities;
mod descriptor;
mod disk;
mod file_calls;
mod intercept;
mod launch;
mod links;
mod network;
mod pause;
mod prepare;
mod process;
mod processors;
mod reserve;
mod server;
mod size;
mod sockets;
mod state;
mod sudo;
mod table;
mod trees;

use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use quorun_warden::protocol::container::CONTAINER_OPTION;

/// Runs the part of a container that the command line names, if it names one.
pub(crate) fn main() -> Option<ExitCode> {
    let mut arguments = std::env::args_os();
    let ended: io::Result<u8> = if Path::new(&arguments.next()?).ends_with("sudo") {
        sudo::main(arguments)
    } else {
        let (option, root) = (arguments.next()?, PathBuf::from(arguments.next()?));
        match option.to_str()? {
            CONTAINER_OPTION => server::main(root).map(|()| 0),
            prepare::SUDO_OPTION => Err(Command::new(prepare::SUDO_PROGRAM)
                .arg0("sudo")
                .args(arguments)
                .exec()),
            build::OPTION => build::main(&root),
            option => launch::main(launch::Mode::of(option)?, &root),
        }
    };
    Some(ended.map_or_else(
        |error| {
            eprintln!("{error}");
            ExitCode::FAILURE
        },
        ExitCode::from,
    ))
}
