//! The command of a process: its working directory, its program and its arguments.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, Seek, Write};
use std::os::fd::{IntoRawFd, OwnedFd};
use std::os::unix::fs::FileTypeExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorun_warden::protocol::build::TOOL;
use quorun_warden::protocol::container::{KERNEL_MARK, Launch, Program, STATE};
use rustix::fs::{Access, MemfdFlags};

use super::variables::{Variables, collect_variables};
use crate::container::accounts::Account;
use crate::container::{build, file_calls};
use crate::options::DEFAULT_PATH;

/// Size up to which a command is an argument of the shell, in bytes. Linux allows 128 KiB.
const MAX_ARGUMENT: usize = 100 << 10;

/// Enters the working directory, and finds the program.
pub(super) fn prepare_command(
    launch: &Launch,
    account: &Account,
    root: &Path,
) -> io::Result<Command> {
    let cwd = &launch.cwd;
    enter_directory(cwd, root)
        .map_err(|error| io::Error::other(format!("cwd: {cwd:?}: {error}")))?;

    let env = collect_variables(launch, account, root);
    let mut command = match &launch.program {
        Program::Shell(text) => shell_command(text, &env)?,
        Program::Argv(argv) if argv == &[TOOL] => build_tool_command(root, &env)?,
        Program::Argv(argv) => argv_command(argv, &env)?,
        Program::Kernel | Program::File(_) => kernel_command(root, &env)?,
    };

    // Programs such as ripgrep take even an empty pipe for their input. If root has broken the
    // device, it needs a command to mend it.
    if !launch.has_input
        && let Ok(null) = File::options().read(true).write(true).open("/dev/null")
        && null.metadata()?.file_type().is_char_device()
    {
        command.stdin(null);
    }
    Ok(command)
}

fn enter_directory(cwd: &str, root: &Path) -> io::Result<()> {
    // A session that has removed its home directory must still be able to make it again.
    let fallback = if cwd.is_empty() { root } else { Path::new(cwd) };
    match std::env::set_current_dir(file_calls::resolve(root, cwd)) {
        Err(_) if fallback.is_absolute() => std::env::set_current_dir(fallback),
        entered => entered,
    }
}

fn shell_command(text: &str, env: &Variables) -> io::Result<Command> {
    let mut shell = find_shell(env)?;
    shell.arg("-c").arg(as_argument(text)?);
    Ok(shell)
}

/// Returns the command of the tool for builds, which is the warden's own program.
fn build_tool_command(root: &Path, env: &Variables) -> io::Result<Command> {
    let mut tool = Command::new(std::env::current_exe()?);
    tool.env_clear().envs(env).arg(build::OPTION).arg(root);
    Ok(tool)
}

fn argv_command(argv: &[String], env: &Variables) -> io::Result<Command> {
    let (name, rest) = argv
        .split_first()
        .ok_or_else(|| io::Error::other("no program is named"))?;

    let is_bash = name == "/bin/bash";
    let mut arguments: Vec<OsString> = rest.iter().map(OsString::from).collect();
    if is_bash
        && let [.., option, text] = rest
        && option == "-c"
        && let Some(last) = arguments.last_mut()
    {
        *last = as_argument(text)?;
    }

    let mut command = match find_program(name, env) {
        Some(command) => command,
        // Clients of other systems take Bash for granted.
        None if is_bash => find_shell(env)?,
        None => return Err(io::Error::other(format!("{name}: command not found"))),
    };
    command.args(arguments);
    Ok(command)
}

fn kernel_command(root: &Path, env: &Variables) -> io::Result<Command> {
    let Some(mut python) = find_program("python3", env) else {
        return Err(io::Error::other(
            "code needs Python 3.9 or newer, and the session has no python3; send a command instead",
        ));
    };

    let kernel = std::env::current_exe()?
        .with_file_name(KERNEL_MARK)
        .join("kernel.py");
    let state = file_calls::resolve(root, STATE);
    python.arg("-Bu").arg(kernel).arg(state);
    Ok(python)
}

fn find_shell(env: &Variables) -> io::Result<Command> {
    find_program("bash", env)
        .or_else(|| find_program("sh", env))
        .ok_or_else(|| io::Error::other("the session's image has no shell: neither bash nor sh"))
}

/// Looks for a program in the `PATH` of `env`, and then in the default one. Returns its command
/// with these variables.
fn find_program(name: &str, env: &Variables) -> Option<Command> {
    let directories = env
        .get(OsStr::new("PATH"))
        .into_iter()
        .flat_map(std::env::split_paths)
        .chain(std::env::split_paths(DEFAULT_PATH));

    for directory in directories {
        let path = if name.contains('/') {
            PathBuf::from(name)
        } else {
            directory.join(name)
        };
        if path.is_file() && rustix::fs::access(&path, Access::EXEC_OK).is_ok() {
            let mut command = Command::new(path);
            command.arg0(name).env_clear().envs(env);
            return Some(command);
        }
    }
    None
}

/// Returns a command as the argument of a shell's `-c`. The shell reads a long one from
/// descriptor 9.
fn as_argument(text: &str) -> io::Result<OsString> {
    if text.len() <= MAX_ARGUMENT {
        return Ok(text.into());
    }

    let mut file = File::from(rustix::fs::memfd_create("command", MemfdFlags::CLOEXEC)?);
    file.write_all(text.as_bytes())?;
    file.rewind()?;

    let inherited: OwnedFd = rustix::io::fcntl_dupfd_cloexec(&file, 9)?;
    rustix::io::fcntl_setfd(&inherited, rustix::io::FdFlags::empty())?;
    Ok(format!("eval \"$(cat <&{})\"", inherited.into_raw_fd()).into())
}
