//! The supervisor of a native sandbox: a process that gives a warden what a container would, without
//! namespaces, control groups or other users.
//!
//! It starts the warden, and traces it and all its descendants with `ptrace`. Programs have the
//! node's user, but no capabilities.
//!
//! | guard | means |
//! | --- | --- |
//! | content of files | Landlock (`rules`), which also keeps programs out of the memory of others |
//! | modes, owners and times | `metadata` changes them for programs, in their own folders |
//! | network | the [filters](crate::filter::native) allow only local stream sockets |
//! | local sockets, `/proc` | the `broker` opens those of the sandbox for programs |
//! | signals, priorities, forks | `calls` compares them with the table of `tasks` |
//! | memory, disk | the `meter` measures them, and kills |
//! | end | the kernel kills all traced processes when the supervisor ends, however it does |
//!
//! The supervisor has the following invariants:
//!
//! - No guard depends on memory, descriptors or paths that a program can change during its call. A
//!   call is judged by its registers, or carried out here on a copy of its arguments.
//! - The `layout` gives folders the names that they have in a container. That is no guard: Landlock
//!   checks whichever path reaches the kernel.
//! - All guards hold with the first version of Landlock. Later versions repeat some of them.
//!
//! `proof` tries the guards when a node starts.

mod broker;
mod calls;
mod layout;
mod metadata;
mod meter;
mod moves;
mod proof;
mod redirection;
mod rules;
mod start;
mod tasks;
mod thread;
mod tracee;
mod tracer;

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use quorun_warden::protocol::machine::MACHINE_OPTION;
use quorun_warden::protocol::native::{FOR_JOBS, FOR_SESSION, PROVE};

use self::layout::Layout;

/// Takes the role that the command line names, if it is one of a native sandbox.
pub(crate) fn main() -> Option<ExitCode> {
    let arguments = Vec::from_iter(std::env::args_os().skip(1));
    let [role, folder, rest @ ..] = &arguments[..] else {
        return None;
    };
    let folder = Path::new(folder);
    let ended = match role.to_str()? {
        role @ (FOR_JOBS | FOR_SESSION | PROVE) => supervise(role, folder, rest),
        proof::AS_WARDEN => proof::try_all(folder),
        _ => return None,
    };
    Some(ended.unwrap_or_else(|error| {
        eprintln!("{error}");
        ExitCode::FAILURE
    }))
}

fn supervise(role: &str, folder: &Path, arguments: &[OsString]) -> io::Result<ExitCode> {
    let newest = arguments
        .first()
        .and_then(|text| text.to_str()?.parse().ok());
    let newest = newest.ok_or_else(|| io::Error::other("the version of Landlock is missing"))?;
    let version = rules::version(newest)?;
    let readable = arguments[1..].iter().map(PathBuf::from).collect();
    let layout = Layout::create(folder, role == FOR_SESSION, readable)?;

    let work = folder.join("box").into();
    let mut _bait = None;
    let warden: Vec<OsString> = match role {
        FOR_JOBS => vec![
            "--box".into(),
            work,
            "--tmp".into(),
            folder.join("tmp").into(),
        ],
        FOR_SESSION => vec![MACHINE_OPTION.into(), work],
        _ => {
            println!("{version}");
            _bait = Some(proof::lay_bait(folder)?);
            vec![proof::AS_WARDEN.into(), folder.into()]
        }
    };

    let ended = start::supervise(layout, version, &warden);
    // The node may be dead, and could not remove folders that are closed or very deep.
    let wiped = crate::files::wipe(folder);
    ended.and_then(|code| wiped.map(|()| code))
}
