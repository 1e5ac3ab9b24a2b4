//! The supervisor of a native sandbox: a process that gives a warden what a container would, without
//! control groups or a user for each job.
//!
//! It starts the warden, and traces it and all its descendants with `ptrace`. Programs have its user,
//! but no capabilities. Where the kernel allows it, the supervisor is the first process of
//! `namespaces`. These guards are the same with and without them:
//!
//! | guard | means |
//! | --- | --- |
//! | content of files | Landlock (`rules`), which also closes the warden's memory to programs |
//! | modes, owners and times | `metadata` changes them for programs, in their own directories |
//! | local sockets | the `broker` connects programs, to those of the sandbox only |
//! | signals, priorities, forks | `calls` compares them with the table of `tasks` |
//! | memory | the `meter` measures it, and kills |
//! | end | the kernel kills all traced processes when the supervisor ends, however it does |
//!
//! These differ:
//!
//! | guard | with namespaces | without |
//! | --- | --- | --- |
//! | paths | only what is `readable` is mounted | `calls` translates and hides them |
//! | network | it has only a loopback | the [filters](crate::filter::native) refuse its sockets |
//! | `/proc` | it is the sandbox's own | the `broker` opens the programs' part |
//! | a job's files | their file system has a size | the `meter` measures them, and kills |
//!
//! The supervisor has the following invariants:
//!
//! - No guard depends on memory, descriptors or paths that a program can change during its call. A
//!   call is judged by its registers, or carried out here on a copy of its arguments.
//! - The `layout` gives directories the names that they have in a container. That is no guard: Landlock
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
mod namespaces;
mod proof;
mod readable;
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

use quorun_warden::protocol::container::CONTAINER_OPTION;
use quorun_warden::protocol::native::{FOR_JOBS, FOR_SESSION, Isolation, PROVE, WARDEN_DIRECTORY};

use self::layout::Layout;
pub(crate) use self::layout::relative_target;

/// Takes the role that the command line names, if it is one of a native sandbox.
pub(crate) fn main() -> Option<ExitCode> {
    let arguments = Vec::from_iter(std::env::args_os().skip(1));
    let [role, directory, rest @ ..] = &arguments[..] else {
        return None;
    };
    let directory = Path::new(directory);
    let ended = match role.to_str()? {
        role @ (FOR_JOBS | FOR_SESSION | PROVE) => supervise(role, directory, rest),
        proof::AS_WARDEN => proof::try_all(directory),
        _ => return None,
    };
    Some(ended.unwrap_or_else(|error| {
        eprintln!("{error}");
        ExitCode::FAILURE
    }))
}

fn supervise(role: &str, directory: &Path, arguments: &[OsString]) -> io::Result<ExitCode> {
    let missing = |what| io::Error::other(format!("{what} is missing"));
    let [isolation, newest, granted @ ..] = arguments else {
        return Err(missing("an argument"));
    };
    let isolation = Isolation::ALL
        .into_iter()
        .find(|known| isolation == known.name());
    let isolation = isolation.ok_or_else(|| missing("the isolation"))?;
    let newest = newest.to_str().and_then(|text| text.parse().ok());
    let version = rules::version(newest.ok_or_else(|| missing("the version of Landlock"))?)?;

    let mut granted = Vec::from_iter(granted.iter().map(PathBuf::from));
    let mut _bait = None;
    if role == PROVE {
        println!("{version}");
        _bait = Some(proof::lay_bait(directory, &mut granted)?);
    }
    let program = std::env::current_exe()?;
    let (Some(own_directory), Some(name)) = (program.parent(), program.file_name()) else {
        return Err(missing("the warden's directory"));
    };
    let layout = Layout::create(
        directory,
        own_directory,
        role == FOR_SESSION,
        isolation,
        &granted,
    )?;
    if role == PROVE
        && layout.has_namespaces
        && let Some(pipe) = layout.find_exposed_pipe()
    {
        return Err(io::Error::other(format!(
            "programs could write to the named pipe {}; remove it",
            pipe.display()
        )));
    }
    // The supervisor's threads use it until the process ends.
    let layout: &Layout = Box::leak(Box::new(layout));

    let warden = warden_arguments(role, layout);
    let ended = match isolation {
        Isolation::Landlock => start::supervise(layout, version, &program, &warden),
        Isolation::Namespaces => namespaces::run(layout, || {
            let program = Path::new(WARDEN_DIRECTORY).join(name);
            start::supervise(layout, version, &program, &warden)
        }),
    };
    // The node may be dead, and could not remove directories that are closed or very deep.
    let wiped = crate::files::wipe(directory);
    ended.and_then(|code| wiped.map(|()| code))
}

fn warden_arguments(role: &str, layout: &Layout) -> Vec<OsString> {
    let directory = &layout.directory;
    let root = if layout.has_namespaces {
        Path::new("/")
    } else {
        directory
    };
    match role {
        FOR_JOBS => vec![
            "--box".into(),
            root.join("box").into(),
            "--tmp".into(),
            root.join("tmp").into(),
        ],
        // The warden inherits the view of the disk that has no mounts.
        FOR_SESSION if layout.has_namespaces => {
            vec![CONTAINER_OPTION.into(), "/proc/self/cwd".into()]
        }
        FOR_SESSION => vec![CONTAINER_OPTION.into(), directory.join("box").into()],
        _ => vec![proof::AS_WARDEN.into(), directory.into()],
    }
}
