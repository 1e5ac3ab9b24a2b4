//! The [tool](quorun_warden::protocol::build) of a Dockerfile's build. It is an ordinary process of the session.
//!
//! Files travel as `entries`, from a directory or a tar archive. `select` finds those of a copy, `place`
//! writes them with the `mode` that was asked for, and `copy` joins these. `mounts` swaps directories.

mod copy;
mod entries;
mod mode;
mod mounts;
mod place;
mod select;

use std::fs::{self, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::Command;

use quorun_warden::protocol::build::{Destination, Operation, STAGED};
use quorun_warden::protocol::container::STATE;

use self::place::Placer;
use super::{file_calls, prepare};

/// Option with which the warden's program is that tool. The root directory follows it.
pub(super) const OPTION: &str = "--build";

pub(super) fn main(root: &Path) -> io::Result<u8> {
    let mut input = Vec::new();
    io::stdin().read_to_end(&mut input)?;
    let make_directory =
        |path: &str| Placer::new(root, &Destination::default())?.make_directories(Path::new(path));
    let finish = |directories: &[String]| {
        file_calls::remove(&within(root, STAGED))?;
        directories
            .iter()
            .try_for_each(|directory| make_directory(directory).map(drop))
    };
    match postcard::from_bytes(&input).map_err(io::Error::other)? {
        Operation::Begin(directory) => {
            prepare::remove_user(prepare::read_added()?.lines())?;
            make_directory(&directory)?;
        }
        Operation::Finish(directories) => {
            finish(&directories)?;
            if root == Path::new("/") {
                prepare::add_user()?;
            }
        }
        Operation::FinishPlain(directories) => finish(&directories)?,
        Operation::Run {
            argv,
            directory,
            script,
            unset,
        } => {
            let directory = make_directory(&directory)?;
            std::env::set_current_dir(&directory).map_err(|error| named(&directory, &error))?;
            return run(root, &argv, script, &unset);
        }
        Operation::Directory(to) => {
            drop(Placer::new(root, &to)?.make_directories(Path::new(&to.path))?);
        }
        Operation::Copy(origin, to) => copy::copy(root, origin, &to)?,
        Operation::Export(selection) => copy::export(root, &selection)?,
        Operation::Mount(mount) => mounts::mount(root, &mount)?,
        Operation::Unmount(mount) => mounts::unmount(root, &mount)?,
    }
    Ok(0)
}

/// Returns the place of one of the tool's own paths.
fn within(root: &Path, path: &str) -> PathBuf {
    root.join(path.trim_start_matches('/'))
}

/// Adds its path to an error.
fn named(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

fn run(root: &Path, argv: &[String], script: Option<String>, unset: &[String]) -> io::Result<u8> {
    let (program, arguments) = argv
        .split_first()
        .ok_or_else(|| io::Error::other("no program is named"))?;
    let mut command = Command::new(program);
    command.args(arguments);
    for name in unset {
        command.env_remove(name);
    }
    let Some(script) = script else {
        eprintln!("{program}: {}", command.exec());
        return Ok(127);
    };
    let file = within(root, STATE).join("here-document");
    fs::write(&file, script)?;
    fs::set_permissions(&file, Permissions::from_mode(0o755))?;
    let status = command.arg(&file).status();
    file_calls::remove(&file)?;
    let status = status.map_err(|error| named(Path::new(program), &error))?;
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    Ok(code.unwrap_or(1) as u8)
}
