//! Starts a program.

mod child;
mod streams;

use std::collections::BTreeMap;
use std::ffi::{CString, c_char};
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use quorun_warden::protocol::{StartError, Step, WindowSize};
use rustix::process::Pid;

use crate::confinement::Confinement;
use crate::environment::{USER_NAME, Variable};
use crate::filter::native::Restriction;
use crate::memory::{self, ForkExclusion};
use crate::user::User;

use child::{ChildSetup, FAILURE_LENGTH, IGNORED_SIGNALS, Stage, parse_failure};
pub(crate) use child::{reused_cpu_us, rlimits};
pub(crate) use streams::high;
use streams::{Pipe, StandardStreams, high_pipe};

/// Limit that no program reaches, in microseconds.
pub(crate) const UNLIMITED_CPU_US: u64 = u64::MAX / 4;

/// Environment in which a program runs, in addition to what its step defines.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SpawnContext<'a> {
    /// File that the program reads as stdin. Without one it reads a pipe.
    pub(crate) input: Option<BorrowedFd<'a>>,
    /// Pipe that the program has as stdout, in place of one to the warden.
    pub(crate) output: Option<BorrowedFd<'a>>,
    /// Input buffered for the program, which its process must not inherit.
    pub(crate) buffered_input: &'a [u8],
    /// Size of the terminal that the program has instead of pipes.
    pub(crate) terminal: Option<WindowSize>,
    pub(crate) work: &'a Path,
    pub(crate) tmp: &'a Path,
    pub(crate) path: &'a str,
    /// Variables that the image sets.
    pub(crate) image: &'a [Variable],
    pub(crate) user: Option<User>,
    pub(crate) contained: bool,
    pub(crate) confinement: Option<&'a Confinement>,
    pub(crate) restriction: Option<&'a Restriction>,
}

/// A program that has been started, and the warden's ends of its stdin, stdout and stderr.
#[derive(Debug)]
pub(crate) struct Started {
    pub(crate) pid: Pid,
    /// Memory that the process has inherited and that a fresh one would not have, in KiB.
    pub(crate) inherited_kb: u64,
    /// `None` if the program reads a file.
    pub(crate) stdin: Option<OwnedFd>,
    pub(crate) stdout: OwnedFd,
    pub(crate) stderr: OwnedFd,
    /// Keeps the pipe of stderr open. Its end would wake the warden just before the program's does.
    pub(crate) stderr_writer: Option<OwnedFd>,
    /// The warden's end of the program's terminal, if it has one.
    pub(crate) terminal: Option<OwnedFd>,
}

/// A descriptor that a program gets in addition to stdin, stdout and stderr. Its source comes from
/// [`high_pipe`] or [`high`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct ExtraDescriptor {
    pub(crate) source: RawFd,
    /// Number of the descriptor in the program.
    pub(crate) target: RawFd,
}

/// Reason why a program could not be started.
#[derive(Debug)]
pub(crate) enum SpawnError {
    /// The program is missing or cannot be executed.
    Start(StartError),
    /// The sandbox failed, for example to create a process or a pipe.
    Sandbox(String),
}

/// Starts the program of a step and returns when it has been executed.
pub(crate) fn spawn(
    context: &SpawnContext<'_>,
    step: &Step,
    extra: &[ExtraDescriptor],
) -> Result<Started, SpawnError> {
    let launch = Launch::new(context, step)?;
    let setup = ChildSetup {
        exec: &launch.exec,
        redirect: launch.streams.program.each_ref().map(AsRawFd::as_raw_fd),
        terminal: launch.streams.terminal.is_some(),
        error_pipe: launch.error_pipe.write.as_raw_fd(),
        extra,
        user: context.user,
        contained: context.contained,
        confinement: context.confinement,
        restriction: context.restriction,
        ignored_signals: &IGNORED_SIGNALS,
        parent: rustix::process::getpid(),
        limits: rlimits(&step.limits, context.user.is_some()),
    };
    memory::release_free_blocks();
    let exclusion = ForkExclusion::new(context.buffered_input);
    // SAFETY: this process has one thread, so the child may continue from here. It makes only
    // system calls, does not allocate, and ends in exec or _exit.
    let pid = match unsafe { libc::fork() } {
        -1 => return Err(sandbox("fork")(io::Error::last_os_error())),
        0 => setup.execute(),
        pid => Pid::from_raw(pid)
            .ok_or_else(|| SpawnError::Sandbox("fork: not a process id".to_owned()))?,
    };
    drop(exclusion);
    launch.complete(pid)
}

fn sandbox(what: &str) -> impl Fn(io::Error) -> SpawnError + '_ {
    move |error| SpawnError::Sandbox(format!("{what}: {error}"))
}

/// Everything that a program's process needs, before that process exists.
pub(crate) struct Launch {
    exec: ExecArguments,
    error_pipe: Pipe,
    streams: StandardStreams,
}

impl Launch {
    pub(crate) fn new(context: &SpawnContext<'_>, step: &Step) -> Result<Self, SpawnError> {
        Ok(Self {
            exec: ExecArguments::new(context, step)?,
            error_pipe: high_pipe().map_err(sandbox("pipe"))?,
            streams: StandardStreams::new(context)?,
        })
    }

    /// Returns the arguments of the program and then its environment, as the kernel passes them.
    pub(crate) fn strings(&self) -> [&[CString]; 2] {
        [&self.exec.arguments, &self.exec.environment].map(|strings| strings.strings.as_slice())
    }

    /// Returns the program's stdin, stdout and stderr, and the pipe for the report of a failure.
    pub(crate) fn descriptors(&self) -> [BorrowedFd<'_>; 4] {
        let [stdin, stdout, stderr] = self.streams.program.each_ref().map(AsFd::as_fd);
        [stdin, stdout, stderr, self.error_pipe.write.as_fd()]
    }

    pub(crate) fn has_terminal(&self) -> bool {
        self.streams.terminal.is_some()
    }

    /// Waits until the process has become the program.
    pub(crate) fn complete(self, pid: Pid) -> Result<Started, SpawnError> {
        let Self {
            exec,
            error_pipe,
            streams,
        } = self;
        drop(error_pipe.write);
        let [stdin, stdout, stderr] = streams.program;
        drop([stdin, stdout]);
        let stderr_writer = streams.terminal.is_none().then_some(stderr);

        // A successful start closes the child's end of the pipe. On a failure the child first
        // writes the stage and the errno.
        let mut message = Vec::with_capacity(FAILURE_LENGTH);
        File::from(error_pipe.read)
            .read_to_end(&mut message)
            .map_err(sandbox("pipe"))?;
        if let Some((stage, errno)) = parse_failure(&message) {
            // Reap the child here, because the poll loop does not know it.
            let _ = rustix::process::waitpid(Some(pid), rustix::process::WaitOptions::empty());
            if stage == Stage::Execute {
                return Err(SpawnError::Start(StartError {
                    program: exec.program,
                    stage: "cannot be executed".to_owned(),
                    errno,
                    not_found: exec.searched && errno == libc::ENOENT,
                }));
            }
            let what = format!("starting a program: {stage:?}");
            return Err(sandbox(&what)(io::Error::from_raw_os_error(errno)));
        }
        Ok(Started {
            pid,
            inherited_kb: 0,
            stdin: streams.stdin,
            stdout: streams.stdout,
            stderr: streams.stderr,
            stderr_writer,
            terminal: streams.terminal,
        })
    }
}

/// Arguments of exec in the kernel's format. They are built before the fork, because the child must
/// not allocate.
struct ExecArguments {
    program: String,
    /// `true` if the program is looked up in `PATH`.
    searched: bool,
    candidates: Vec<CString>,
    arguments: Strings,
    environment: Strings,
    work: CString,
}

/// C strings, and the null-terminated array of pointers to them.
struct Strings {
    pointers: Vec<*const c_char>,
    strings: Vec<CString>,
}

impl Strings {
    fn new(strings: Vec<CString>) -> Self {
        let pointers = strings
            .iter()
            .map(|string| string.as_ptr())
            .chain([std::ptr::null()])
            .collect();
        Self { pointers, strings }
    }
}

impl ExecArguments {
    fn new(context: &SpawnContext<'_>, step: &Step) -> Result<Self, SpawnError> {
        let program = step
            .argv
            .first()
            .filter(|program| !program.is_empty())
            .ok_or_else(|| SpawnError::Sandbox("the command is empty".to_owned()))?;
        let text = |bytes: &[u8]| {
            CString::new(bytes).map_err(|_| {
                SpawnError::Start(StartError {
                    program: program.clone(),
                    stage: "an argument or an environment variable has a NUL byte".to_owned(),
                    errno: libc::EINVAL,
                    not_found: false,
                })
            })
        };
        let mut environment = BTreeMap::from([
            ("PATH", context.path.as_bytes()),
            ("HOME", context.work.as_os_str().as_bytes()),
            ("TMPDIR", context.tmp.as_os_str().as_bytes()),
            ("LANG", b"C.UTF-8"),
        ]);
        if context.user.is_some() {
            // The image's user database does not contain this user.
            environment.extend(["USER", "LOGNAME"].map(|name| (name, USER_NAME.as_bytes())));
        }
        for (name, value) in context.image {
            environment.insert(name, value.as_slice());
        }
        for (name, value) in &step.env {
            environment.insert(name, value.as_bytes());
        }
        let path = environment.get("PATH").copied().unwrap_or_default();
        let searched = !program.contains('/');
        let candidates = if searched {
            path.split(|byte| *byte == b':')
                .filter(|directory| !directory.is_empty())
                .map(|directory| text(&[directory, b"/", program.as_bytes()].concat()))
                .collect::<Result<_, _>>()?
        } else {
            vec![text(program.as_bytes())?]
        };
        let arguments = step
            .argv
            .iter()
            .map(|argument| text(argument.as_bytes()))
            .collect::<Result<_, _>>()?;
        let variables = environment
            .iter()
            .map(|(name, value)| text(&[name.as_bytes(), b"=", value].concat()))
            .collect::<Result<_, _>>()?;
        Ok(Self {
            program: program.clone(),
            searched,
            candidates,
            arguments: Strings::new(arguments),
            environment: Strings::new(variables),
            work: text(context.work.as_os_str().as_bytes())?,
        })
    }
}
