//! `sudo` for a machine. No program can gain privileges by itself, so this one asks the warden for a
//! launcher, and hands over its streams and its environment.

use std::ffi::OsString;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixStream};

use quorun_warden::protocol::machine::{Launch, Program};
use quorun_warden::protocol::{encode, handover};
use rustix::fs::Mode;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::signal::unix::{SignalKind, signal};

use super::accounts::Account;
use super::descriptor::Descriptor;

/// Returns the address at which the warden listens if the session may be root.
pub(super) fn address() -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name("quorun-sudo")
}

fn failed(text: &str) -> io::Error {
    io::Error::other(format!("sudo: {text}"))
}

/// Describes the process that the arguments ask for.
fn describe(arguments: impl Iterator<Item = OsString>) -> io::Result<Launch> {
    let words: Result<Vec<_>, _> = arguments.map(OsString::into_string).collect();
    let mut words = words
        .map_err(|_| failed("an argument is not UTF-8"))?
        .into_iter()
        .peekable();
    let (mut user, mut alone, mut is_login) = ("root".to_owned(), None, false);
    while let Some(option) = words.next_if(|word| word.starts_with('-')) {
        let letters = match option.as_str() {
            "--" => break,
            "--user" => "u",
            "--non-interactive" => "n",
            long if long.starts_with("--preserve-env") => "E",
            short => &short[1..],
        };
        for (at, letter) in letters.char_indices() {
            match letter {
                'u' => {
                    let attached =
                        Some(letters[at + 1..].to_owned()).filter(|name| !name.is_empty());
                    user = attached
                        .or_else(|| words.next())
                        .ok_or_else(|| failed("-u needs a user"))?;
                    break;
                }
                'i' | 's' => (alone, is_login) = (Some("/bin/bash"), letter == 'i'),
                'v' | 'k' => alone = Some("true"),
                'E' | 'H' | 'n' | 'S' => {}
                _ => {
                    return Err(failed(&format!(
                        "{option} is not supported in a session; -u, -i, -s, -E, -H and -n are"
                    )));
                }
            }
        }
    }
    let own = std::env::vars_os()
        .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    let mut env: Vec<_> = own
        .filter(|(name, _)| !["HOME", "USER", "LOGNAME"].contains(&name.as_str()))
        .collect();
    let (uid, gid) = (
        rustix::process::getuid().to_string(),
        rustix::process::getgid().to_string(),
    );
    let name = Account::find(&uid).map_or_else(|| uid.clone(), |caller| caller.name);
    env.extend(
        [("SUDO_USER", name), ("SUDO_UID", uid), ("SUDO_GID", gid)]
            .map(|(name, value)| (name.to_owned(), value)),
    );
    while let Some(word) = words.next_if(|word| word.contains('=')) {
        env.extend(
            word.split_once('=')
                .map(|(name, value)| (name.to_owned(), value.to_owned())),
        );
    }
    let mut argv: Vec<String> = words.collect();
    argv.extend(alone.filter(|_| argv.is_empty()).map(str::to_owned));
    let user = user.trim_start_matches('#');
    let cwd = match Account::find(user) {
        Some(account) if is_login && std::path::Path::new(&account.home).is_dir() => account.home,
        _ => std::env::current_dir()?.display().to_string(),
    };
    let usual = Launch::new(Program::Argv(argv), user);
    let umask = usual.umask | rustix::process::umask(Mode::empty()).as_raw_mode();
    Ok(Launch {
        cwd,
        env,
        umask,
        ..usual
    })
}

pub(super) fn main(arguments: impl Iterator<Item = OsString>) -> io::Result<u8> {
    let launch = describe(arguments)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build()?;
    runtime.block_on(run(&launch))
}

/// Has the process started, passes signals on to it, and returns its exit code.
async fn run(launch: &Launch) -> io::Result<u8> {
    let (mut interrupt, mut terminate, mut resize) = (
        signal(SignalKind::interrupt())?,
        signal(SignalKind::terminate())?,
        signal(SignalKind::window_change())?,
    );
    let mut request = Vec::new();
    encode(launch, &mut request).map_err(io::Error::other)?;
    let mut socket = UnixStream::connect_addr(&address()?).map_err(|_| {
        failed("this session may not be root; its token or the operator can permit it")
    })?;
    for stream in [
        io::stdin().as_fd(),
        io::stdout().as_fd(),
        io::stderr().as_fd(),
    ] {
        handover::send(&socket, stream)?;
    }
    socket.write_all(&request)?;
    let (mut socket, mut answer) = (&Descriptor::new(socket)?, Vec::new());
    loop {
        let number = tokio::select! {
            _ = interrupt.recv() => libc::SIGINT,
            _ = terminate.recv() => libc::SIGTERM,
            _ = resize.recv() => libc::SIGWINCH,
            read = socket.read_buf(&mut answer) => match read {
                Ok(1..) => continue,
                _ => break,
            },
        };
        // If the launcher has ended, the next read says so.
        let _ = socket.write_u8(number as u8).await;
    }
    match &answer[..] {
        [b'\n', code] => Ok(*code),
        [] | [b'\n'] => Err(failed("the command has not started, or was killed")),
        refusal => Err(failed(String::from_utf8_lossy(refusal).trim_end())),
    }
}
