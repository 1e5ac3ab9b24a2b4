//! `sudo` for a machine. No program can gain privileges by itself, so this one asks the warden for a
//! launcher, and hands over its streams and its environment.

use std::ffi::OsString;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::fd::AsFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixStream};

use quorun_warden::protocol::machine::{Launch, Program};
use quorun_warden::protocol::{encode, handover};

/// Returns the address at which the warden listens if the session may be root.
pub(super) fn address() -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name("quorun-sudo")
}

pub(super) fn main(arguments: impl Iterator<Item = OsString>) -> io::Result<u8> {
    let failed = |text: &str| io::Error::other(format!("sudo: {text}"));
    let words: Result<Vec<_>, _> = arguments.map(OsString::into_string).collect();
    let mut words = words
        .map_err(|_| failed("an argument is not UTF-8"))?
        .into_iter()
        .peekable();
    let (mut user, mut alone) = ("root".to_owned(), None);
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
                'i' | 's' => alone = Some("/bin/bash"),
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
    while let Some(word) = words.next_if(|word| word.contains('=')) {
        env.extend(
            word.split_once('=')
                .map(|(name, value)| (name.to_owned(), value.to_owned())),
        );
    }
    let mut argv: Vec<String> = words.collect();
    argv.extend(alone.filter(|_| argv.is_empty()).map(str::to_owned));
    let cwd = std::env::current_dir()?.display().to_string();
    let mut request = Vec::new();
    encode(
        &Launch {
            cwd,
            env,
            ..Launch::new(Program::Argv(argv), user.trim_start_matches('#'))
        },
        &mut request,
    )
    .map_err(io::Error::other)?;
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
    let (mut socket, mut refusal, mut code) = (BufReader::new(socket), String::new(), [0]);
    socket.read_line(&mut refusal)?;
    if refusal.len() > 1 {
        return Err(failed(refusal.trim_end()));
    }
    socket
        .read_exact(&mut code)
        .map_err(|_| failed("the command has not started, or was killed"))?;
    Ok(code[0])
}
