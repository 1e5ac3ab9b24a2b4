//! The launcher: a new process of the warden's program that becomes a process of the session.
//!
//! Its stdin is a socket. There it receives the three streams of the process and its [`Launch`], and
//! answers with a line, which is empty unless the process cannot start.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, Read, Seek, Write};
use std::os::fd::{AsFd, IntoRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt, chown};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::Command;

use quorun_warden::protocol::build::TOOL;
use quorun_warden::protocol::machine::{HOME, KERNEL_MARK, Launch, Program, STATE, USER};
use quorun_warden::protocol::{MAX_FRAME, handover};
use rustix::fs::{Access, Gid, MemfdFlags, Uid};
use rustix::process::{Pid, Resource, Rlimit, Signal, kill_process_group};

use super::accounts::Account;
use super::{build, file_calls, prepare};
use crate::filter::Filter;
use crate::filter::native::Restriction;
use crate::options::DEFAULT_PATH;

/// Size up to which a command is an argument of the shell, in bytes. Linux allows 128 KiB.
const MAX_ARGUMENT: usize = 100 << 10;

/// What a launcher may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    /// It can become any user but root.
    User,
    /// It can become any user.
    Root,
    /// It stays beside the process, and reports its exit code to `sudo`.
    Sudo,
}

impl Mode {
    pub(super) const fn option(self) -> &'static str {
        match self {
            Self::User => "--launch",
            Self::Root => "--launch-root",
            Self::Sudo => "--launch-sudo",
        }
    }

    pub(super) fn of(option: &str) -> Option<Self> {
        [Self::User, Self::Root, Self::Sudo]
            .into_iter()
            .find(|mode| mode.option() == option)
    }
}

pub(super) fn main(mode: Mode, root: &Path) -> io::Result<u8> {
    // It is the first free descriptor, and so the one that the kernel expects.
    let mut socket = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    rustix::stdio::dup2_stdin(handover::receive(&socket)?)?;
    rustix::stdio::dup2_stdout(handover::receive(&socket)?)?;
    rustix::stdio::dup2_stderr(handover::receive(&socket)?)?;
    let mut length = [0; 4];
    socket.read_exact(&mut length)?;
    let mut bytes = vec![0; (u32::from_be_bytes(length) as usize).min(MAX_FRAME)];
    socket.read_exact(&mut bytes)?;
    let launch: Launch = postcard::from_bytes(&bytes).map_err(io::Error::other)?;
    let entered = enter(&launch, mode, root);
    let root = restrict(root)?;
    if let (Program::File(call), Ok(_)) = (&launch.program, &entered) {
        socket.write_all(b"\n")?;
        return Ok(file_calls::main(root, call));
    }
    let mut command = match entered.and_then(|account| command(&launch, &account, root)) {
        Ok(command) => command,
        Err(error) => {
            return writeln!(socket, "{}", error.to_string().replace('\n', " ")).map(|()| 1);
        }
    };
    socket.write_all(b"\n")?;
    if mode == Mode::Sudo {
        return accompany(command, socket);
    }
    if matches!(launch.program, Program::Kernel) {
        rustix::io::fcntl_setfd(&socket, rustix::io::FdFlags::empty())?;
    }
    let error = command.exec();
    eprintln!("{}: {error}", command.get_program().display());
    Ok(126)
}

/// Restricts this process if its sandbox is native. Returns the session's root as it sees it then.
fn restrict(root: &Path) -> io::Result<&Path> {
    let Some(restriction) = Restriction::of_sandbox()? else {
        return Ok(root);
    };
    fs::write("/proc/self/oom_score_adj", "1000")?;
    // The warden's working directory can be its view of the disk.
    std::env::set_current_dir("/")?;
    restriction.enter()?;
    Ok(Path::new("/"))
}

/// Takes on the terminal, the limits and the user of the process.
fn enter(launch: &Launch, mode: Mode, root: &Path) -> io::Result<Account> {
    rustix::process::setsid()?;
    reset_internal_signals();
    if launch.terminal.is_some() {
        rustix::process::ioctl_tiocsctty(io::stdin())?;
    }
    if root == Path::new("/") {
        prepare::provide_for(launch).map_err(|error| {
            io::Error::other(format!(
                "the account `{USER}` or its folder cannot be added: {error}"
            ))
        })?;
    }
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(launch.umask));
    let limits = launch.limits;
    for (resource, limit) in [
        (Resource::Nofile, limits.open_files),
        (Resource::Fsize, limits.file_bytes),
        (Resource::Stack, limits.stack_bytes),
    ] {
        let Some(limit) = limit else { continue };
        let most = rustix::process::getrlimit(resource).maximum;
        // The engine's limit is the lower one, and it can have a soft limit of its own.
        if resource == Resource::Nofile && most.is_some_and(|most| most < limit) {
            continue;
        }
        let current = Some(limit.min(most.unwrap_or(u64::MAX)));
        // The memory limit bounds the stack, so a program may raise it.
        let maximum = if resource == Resource::Stack {
            most
        } else {
            current
        };
        rustix::process::setrlimit(resource, Rlimit { current, maximum })?;
    }
    limit_core_files(root)?;
    let name = &launch.user;
    if root != Path::new("/") {
        let (executor, home) = match crate::supervision::is_on() {
            true => ("native", HOME.to_owned()),
            false => (
                "process",
                file_calls::resolve(root, HOME).display().to_string(),
            ),
        };
        if name != USER {
            return Err(io::Error::other(format!(
                "user: the {executor} executor cannot run anything as {name:?}"
            )));
        }
        return Ok(Account {
            name: name.clone(),
            uid: 0,
            gid: 0,
            groups: Vec::new(),
            home,
        });
    }
    if crate::gvisor::is_kernel() {
        Filter::without_tracing()
            .map_err(io::Error::other)?
            .install()?;
    }
    if let Some(owner) = &launch.state_owner {
        reserve_state(owner).map_err(|error| io::Error::other(format!("{STATE}: {error}")))?;
    }
    // When memory runs out, the kernel then prefers any program to the warden. gVisor has no such choice.
    let _ = fs::write("/proc/self/oom_score_adj", "1000");
    let account = Account::find(name)
        .ok_or_else(|| io::Error::other(format!("user: the session has no user {name:?}")))?;
    if account.uid == 0 && mode == Mode::User {
        return Err(io::Error::other(format!(
            "user: {name:?} is root, which this session may not be"
        )));
    }
    let (uid, gid) = (Uid::from_raw(account.uid), Gid::from_raw(account.gid));
    if mode != Mode::Sudo {
        // Otherwise the process could not open `/dev/stdout`.
        for stream in [
            io::stdin().as_fd(),
            io::stdout().as_fd(),
            io::stderr().as_fd(),
        ] {
            let _ = rustix::fs::fchown(stream, Some(uid), None);
        }
    }
    let mut groups = vec![gid];
    // As with Docker, `user:group` has only that group.
    if mode == Mode::Sudo || !name.contains(':') {
        let others = account.groups.iter().filter(|id| **id != account.gid);
        groups.extend(others.map(|id| Gid::from_raw(*id)));
    }
    rustix::thread::set_thread_groups(&groups)?;
    rustix::thread::set_thread_res_gid(gid, gid, gid)?;
    rustix::thread::set_thread_res_uid(uid, uid, uid)?;
    Ok(account)
}

/// Restores the default action of the C library's own two signals, which its `posix_spawn` leaves ignored
/// and its `sigaction` refuses.
fn reset_internal_signals() {
    let default = [0_u64; 4];
    for signal in [32, 33] {
        // SAFETY: the call only reads the action, which has the kernel's size. There is no other thread.
        unsafe {
            libc::syscall(
                libc::SYS_rt_sigaction,
                signal,
                default.as_ptr(),
                0_usize,
                size_of::<u64>(),
            )
        };
    }
}

/// Closes the folder of the saved variables to other users. They could read them, or plant some for the
/// commands and the code of its owner.
fn reserve_state(owner: &str) -> io::Result<()> {
    let uid = Account::find(owner).map_or(0, |account| account.uid);
    // Only root can have removed it.
    let Ok(found) = fs::metadata(STATE) else {
        return Ok(());
    };
    if found.uid() != uid || found.mode() & 0o777 != 0o700 {
        chown(STATE, Some(uid), None)?;
        fs::set_permissions(STATE, fs::Permissions::from_mode(0o700))?;
    }
    Ok(())
}

/// Turns core files off. In a container a program can turn them on, unless the host would get them.
fn limit_core_files(root: &Path) -> io::Result<()> {
    let most = rustix::process::getrlimit(Resource::Core).maximum;
    let pattern = crate::processes::read_kernel_file("/proc/sys/kernel/core_pattern");
    let is_for_host = root != Path::new("/") || pattern.starts_with(['|', '@']);
    // Only a limit of 1 keeps a dump from a program of the host.
    let none = Some(most.unwrap_or(1).min(1));
    let limit = Rlimit {
        current: if is_for_host { none } else { Some(0) },
        maximum: if is_for_host { none } else { most },
    };
    Ok(rustix::process::setrlimit(Resource::Core, limit)?)
}

/// Returns the variables of the image and of the user.
fn initial_variables(
    launch: &Launch,
    account: &Account,
    root: &Path,
) -> BTreeMap<OsString, OsString> {
    let mut env: BTreeMap<_, _> = std::env::vars_os().collect();
    if launch.adds_variables {
        env.entry("LANG".into()).or_insert_with(|| "C.UTF-8".into());
        env.entry("TMPDIR".into())
            .or_insert_with(|| file_calls::resolve(root, "/tmp").into());
    }

    if launch.adds_variables || account.name == USER {
        let path = std::env::var("PATH").unwrap_or_else(|_| DEFAULT_PATH.to_owned());
        let path = format!("{path}:{}/.local/bin", account.home);
        let own = [
            ("PATH", &path),
            ("HOME", &account.home),
            ("USER", &account.name),
            ("LOGNAME", &account.name),
        ];
        env.extend(own.map(|(name, value)| (name.into(), value.into())));
    } else {
        // Unless the image sets it, the engine has given the warden the home folder of root, or `/`.
        let of_root = Account::find("0").map(|root| root.home);
        let is_of_image =
            std::env::var("HOME").is_ok_and(|home| home != "/" && Some(home) != of_root);
        if !is_of_image {
            env.insert("HOME".into(), (&account.home).into());
        }
    }
    env
}

fn environment(launch: &Launch, account: &Account, root: &Path) -> BTreeMap<OsString, OsString> {
    let mut env = initial_variables(launch, account, root);
    let pair = |(name, value): &(String, String)| (OsString::from(name), OsString::from(value));
    env.extend(
        launch
            .terminal
            .map(|_| ("TERM".into(), "xterm-256color".into())),
    );
    env.extend(launch.env.iter().map(pair));
    if launch.follows_cells
        && let Ok(changes) = fs::read(file_calls::resolve(root, STATE).join("environ"))
    {
        for change in changes.split(|byte| *byte == 0) {
            let mut parts = change
                .splitn(2, |byte| *byte == b'=')
                .map(|part| OsStr::from_bytes(part).to_owned());
            match (parts.next().unwrap_or_default(), parts.next()) {
                (name, Some(value)) => env.insert(name, value),
                (name, None) => env.remove(&name),
            };
        }
    }
    env.extend(launch.own_env.iter().map(pair));
    if launch.adds_variables
        && let Some(path) = env.get(OsStr::new("PATH"))
    {
        env.insert("QUORUN_PATH".into(), path.clone());
    }
    env
}

/// Enters the working folder, and finds the program.
fn command(launch: &Launch, account: &Account, root: &Path) -> io::Result<Command> {
    let cwd = &launch.cwd;
    // A session that has removed its home folder must still be able to make it again.
    let other = if cwd.is_empty() { root } else { Path::new(cwd) };
    let entered = std::env::set_current_dir(file_calls::resolve(root, cwd));
    let entered = entered.or_else(|error| {
        if other.is_absolute() {
            std::env::set_current_dir(other)
        } else {
            Err(error)
        }
    });
    entered.map_err(|error| io::Error::other(format!("cwd: {cwd:?}: {error}")))?;
    let env = environment(launch, account, root);
    let find = |name: &str| {
        let own = env
            .get(OsStr::new("PATH"))
            .into_iter()
            .flat_map(std::env::split_paths);
        let mut paths = own
            .chain(std::env::split_paths(DEFAULT_PATH))
            .map(|folder| {
                if name.contains('/') {
                    PathBuf::from(name)
                } else {
                    folder.join(name)
                }
            });
        paths
            .find(|path| path.is_file() && rustix::fs::access(path, Access::EXEC_OK).is_ok())
            .map(|path| {
                let mut command = Command::new(path);
                command.arg0(name).env_clear().envs(&env);
                command
            })
    };
    let shell = || {
        find("bash").or_else(|| find("sh")).ok_or_else(|| {
            io::Error::other("the session's image has no shell: neither bash nor sh")
        })
    };
    let (mut command, arguments): (_, Vec<OsString>) = match &launch.program {
        Program::Shell(text) => (shell()?, vec!["-c".into(), as_argument(text)?]),
        Program::Argv(argv) if argv == &[TOOL] => {
            let mut tool = Command::new(std::env::current_exe()?);
            tool.env_clear().envs(&env);
            (tool, vec![build::OPTION.into(), root.into()])
        }
        Program::Argv(argv) => {
            let (name, rest) = argv
                .split_first()
                .ok_or_else(|| io::Error::other("no program is named"))?;
            let mut arguments: Vec<OsString> = rest.iter().map(OsString::from).collect();
            // Clients of other systems take Bash for granted.
            if name == "/bin/bash" {
                if let ([.., option, text], Some(last)) = (rest, arguments.last_mut())
                    && option == "-c"
                {
                    *last = as_argument(text)?;
                }
                (find(name).map_or_else(shell, Ok)?, arguments)
            } else {
                (
                    find(name)
                        .ok_or_else(|| io::Error::other(format!("{name}: command not found")))?,
                    arguments,
                )
            }
        }
        Program::Kernel | Program::File(_) => {
            let python = find("python3").ok_or_else(|| io::Error::other("code needs Python 3.9 or newer, and the session has no python3; send a command instead"))?;
            let kernel = std::env::current_exe()?
                .with_file_name(KERNEL_MARK)
                .join("kernel.py");
            (
                python,
                vec![
                    "-Bu".into(),
                    kernel.into(),
                    file_calls::resolve(root, STATE).into(),
                ],
            )
        }
    };
    command.args(arguments);
    // Programs such as ripgrep take even an empty pipe for their input. If root has broken the device,
    // it needs a command to mend it.
    if !launch.has_input
        && let Ok(null) = File::options().read(true).write(true).open("/dev/null")
        && null.metadata()?.file_type().is_char_device()
    {
        command.stdin(null);
    }
    Ok(command)
}

/// Returns a command as the argument of a shell's `-c`. The shell reads a long one from descriptor 9.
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

/// Runs a command for `sudo`, which sends a byte for each signal that it gets. The command ends with `sudo`.
fn accompany(mut command: Command, mut socket: File) -> io::Result<u8> {
    let (mut child, mut watched) = (command.process_group(0).spawn()?, socket.try_clone()?);
    let group = Pid::from_child(&child);
    let has_ended = std::sync::Arc::new(std::sync::OnceLock::new());
    let is_over = std::sync::Arc::clone(&has_ended);
    std::thread::Builder::new().spawn(move || {
        let mut number = [0];
        while watched.read_exact(&mut number).is_ok()
            && let Some(signal) = Signal::from_named_raw(number[0].into())
        {
            let _ = kill_process_group(group, signal);
        }
        is_over
            .get()
            .is_none()
            .then(|| kill_process_group(group, Signal::KILL))
    })?;
    let status = child.wait()?;
    let _ = has_ended.set(());
    let code = status
        .code()
        .or(status.signal().map(|signal| 128 + signal))
        .unwrap_or(1);
    socket.write_all(&[code as u8]).map(|()| 0)
}
