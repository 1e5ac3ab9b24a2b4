//! `sudo` for a container. It is no set-ID program: it asks the warden for a launcher, and hands over
//! its streams and its environment.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixStream};
use std::path::Path;

use quorun_warden::protocol::container::{Launch, Program};
use quorun_warden::protocol::{encode, handover};
use rustix::fs::Mode;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::signal::unix::{SignalKind, signal};

use super::accounts::{Account, Accounts};
use super::descriptor::Descriptor;

/// The launcher takes `sh` if the image lacks it.
const BASH: &str = "/bin/bash";

/// Returns the address at which the warden listens if the session may be root.
pub(super) fn address() -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name("quorun-sudo")
}

fn failed(text: &str) -> io::Error {
    io::Error::other(format!("sudo: {text}"))
}

/// Options by their long names and their letters, and whether each takes a value.
const OPTIONS: [(&str, char, bool); 19] = [
    ("askpass", 'A', false),
    ("background", 'b', false),
    ("bell", 'B', false),
    ("chdir", 'D', true),
    ("group", 'g', true),
    ("help", 'h', false),
    ("list", 'l', false),
    ("login", 'i', false),
    ("no-update", 'N', false),
    ("non-interactive", 'n', false),
    ("preserve-env", 'E', false),
    ("prompt", 'p', true),
    ("remove-timestamp", 'K', false),
    ("reset-timestamp", 'k', false),
    ("set-home", 'H', false),
    ("shell", 's', false),
    ("stdin", 'S', false),
    ("user", 'u', true),
    ("validate", 'v', false),
];
const USAGE: &str = "usage: sudo [-AbBEHkKlnNSv] [-i | -s] [-D directory] [-g group] [-p prompt] [-u user] [NAME=value]... [command]";

/// The command line. Options about passwords and variables have no effect: it asks for none, and keeps all.
#[derive(Default)]
struct Arguments {
    /// Values by the letters of their options. That of a switch is empty.
    options: BTreeMap<char, String>,
    variables: Vec<(String, String)>,
    command: Vec<String>,
}

impl Arguments {
    fn parse(arguments: impl Iterator<Item = OsString>) -> io::Result<Self> {
        let words: Result<Vec<_>, _> = arguments.map(OsString::into_string).collect();
        let words = words.map_err(|_| failed("an argument is not UTF-8"))?;
        let mut words = words.into_iter().peekable();
        let mut parsed = Self::default();
        while let Some(word) = words.next_if(|word| word.starts_with('-') || is_variable(word)) {
            match word.split_once('=') {
                _ if word == "--" => break,
                _ if word.starts_with('-') => parsed.add_option(&word, &mut words)?,
                pair => parsed.variables.extend(pair.map(owned)),
            }
        }
        while let Some(word) = words.next_if(|word| is_variable(word)) {
            parsed.variables.extend(word.split_once('=').map(owned));
        }
        parsed.command = words.collect();
        Ok(parsed)
    }

    /// Adds `--name`, `--name=value` or `-letters`. A value can also be the next of the `words`.
    fn add_option(
        &mut self,
        word: &str,
        words: &mut impl Iterator<Item = String>,
    ) -> io::Result<()> {
        let unknown = || failed(&format!("{word} is not supported in a session\n{USAGE}"));
        let mut value = |attached: &str| match attached {
            "" => words
                .next()
                .ok_or_else(|| failed(&format!("{word} needs a value"))),
            attached => Ok(attached.to_owned()),
        };
        if ["-V", "--version"].contains(&word) {
            self.options.insert('V', String::new());
        } else if let Some(long) = word.strip_prefix("--") {
            let (name, attached) = long.split_once('=').unwrap_or((long, ""));
            let known = OPTIONS.iter().find(|option| option.0 == name);
            let (_, letter, has_value) = *known.ok_or_else(unknown)?;
            let value = has_value.then(|| value(attached)).transpose()?;
            self.options.insert(letter, value.unwrap_or_default());
        } else {
            for (at, letter) in word.char_indices().skip(1) {
                let known = OPTIONS.iter().find(|option| option.1 == letter);
                if known.ok_or_else(unknown)?.2 {
                    self.options.insert(letter, value(&word[at + 1..])?);
                    break;
                }
                self.options.insert(letter, String::new());
            }
        }
        Ok(())
    }

    fn has(&self, letter: char) -> bool {
        self.options.contains_key(&letter)
    }

    /// Returns the name or the number that an option has.
    fn id(&self, letter: char) -> Option<&str> {
        Some(self.options.get(&letter)?.trim_start_matches('#'))
    }

    /// Returns the words of the process. `login_shell` is that of its user.
    fn argv(&self, caller: &str, login_shell: Option<String>) -> io::Result<Vec<String>> {
        let script = |text: &str, word: &str| [BASH, "-c", text, word].map(str::to_owned).into();
        if self.has('l') {
            let rights = format!(
                "User {caller} may run the following commands:\n    (ALL : ALL) NOPASSWD: ALL"
            );
            return Ok(match self.command.first() {
                Some(name) => script(r#"command -v "$0""#, name),
                None => script(r#"echo "$0""#, &rights),
            });
        }
        let mut argv = if self.has('i') {
            vec![
                login_shell.unwrap_or_else(|| BASH.to_owned()),
                "-l".to_owned(),
            ]
        } else if self.has('s') {
            vec![std::env::var("SHELL").unwrap_or_else(|_| BASH.to_owned())]
        } else if !self.command.is_empty() {
            return Ok(self.command.clone());
        } else if ['v', 'k', 'K'].into_iter().any(|letter| self.has(letter)) {
            return Ok(script(":", ""));
        } else {
            return Err(io::Error::other(USAGE));
        };
        if !self.command.is_empty() {
            let words = Vec::from_iter(self.command.iter().map(|word| escaped(word)));
            argv.extend(["-c".to_owned(), words.join(" ")]);
        }
        Ok(argv)
    }

    /// Describes the process that it asks for.
    fn describe(&self) -> io::Result<Launch> {
        let uid = rustix::process::getuid().to_string();
        let gid = rustix::process::getgid().to_string();
        let caller = Account::find(&uid).map_or_else(|| uid.clone(), |caller| caller.name);
        // With only a group, the caller stays who it is.
        let usual = if self.has('g') { uid.as_str() } else { "root" };
        let name = self.id('u').unwrap_or(usual);
        let user = format!("{name}:{}", self.id('g').unwrap_or_default());
        let users = Accounts::users();
        let entry = users.find(name).unwrap_or_default();
        let field = |n: usize| {
            entry
                .get(n)
                .filter(|text| !text.is_empty())
                .map(|text| (*text).to_owned())
        };
        let home = field(5).filter(|home| self.has('i') && Path::new(home).is_dir());
        let cwd = match (self.options.get(&'D'), home) {
            (Some(directory), _) => std::path::absolute(directory)?.display().to_string(),
            (None, Some(home)) => home,
            (None, None) => std::env::current_dir()?.display().to_string(),
        };
        let argv = self.argv(&caller, field(6))?;
        let own = std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        let mut env: Vec<_> = own
            .filter(|(name, _)| !["HOME", "USER", "LOGNAME"].contains(&name.as_str()))
            .collect();
        let about = [
            ("SUDO_USER", &caller),
            ("SUDO_UID", &uid),
            ("SUDO_GID", &gid),
        ];
        env.extend(about.map(|(name, value)| owned((name, value))));
        env.extend(self.variables.clone());
        let usual = Launch::new(Program::Argv(argv), user.trim_end_matches(':'));
        let umask = usual.umask | rustix::process::umask(Mode::empty()).as_raw_mode();
        Ok(Launch {
            cwd,
            env,
            umask,
            ..usual
        })
    }
}

fn is_variable(word: &str) -> bool {
    word.split_once('=')
        .is_some_and(|(name, _)| !name.is_empty() && !name.contains('/'))
}

fn owned((name, value): (&str, &str)) -> (String, String) {
    (name.to_owned(), value.to_owned())
}

/// Returns a word for a shell. As with the usual `sudo`, the shell still replaces variables in it.
fn escaped(word: &str) -> String {
    let mut text = String::new();
    for sign in word.chars() {
        match sign {
            '\n' => text.push_str("'\n'"),
            _ if sign.is_alphanumeric() || "_-$".contains(sign) => text.push(sign),
            _ => text.extend(['\\', sign]),
        }
    }
    if word.is_empty() {
        "''".to_owned()
    } else {
        text
    }
}

pub(super) fn main(arguments: impl Iterator<Item = OsString>) -> io::Result<u8> {
    let arguments = Arguments::parse(arguments)?;
    if arguments.has('h') || arguments.has('V') {
        return writeln!(io::stdout(), "sudo of Quorun\n{USAGE}").map(|()| 0);
    }
    let launch = arguments.describe()?;
    if arguments.has('b') {
        // SAFETY: this process has only one thread.
        match unsafe { libc::fork() } {
            0 => {}
            ..0 => return Err(io::Error::last_os_error()),
            _ => return Ok(0),
        }
    }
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
        failed("this session may not be root; its token or the operator can permit it, except with `permissions: \"image\"`")
    })?;
    super::caller::introduce(&socket)?;
    let sent = [
        io::stdin().as_fd(),
        io::stdout().as_fd(),
        io::stderr().as_fd(),
    ]
    .into_iter()
    .try_for_each(|stream| handover::send(&socket, stream));
    match sent.and_then(|()| socket.write_all(&request)) {
        // The warden has refused it, and its reason can be read.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {}
        Err(error) if error.kind() == io::ErrorKind::ConnectionReset => {}
        sent => sent?,
    }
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
