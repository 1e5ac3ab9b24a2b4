//! An interpreter that is started before its run arrives and waits just before it opens the
//! program.
//!
//! It is started like any program, by [`spawn`](crate::spawn), after the previous job has been
//! cleaned up: in an empty box, as a user of its own, with the limits, environment and arguments of
//! its step. A hook, named by the environment, waits at the end of the interpreter's own start. The
//! interpreter therefore needs no later setup, and has not seen anything of any job.
//!
//! No program of a job ever runs beside a waiting interpreter. The warden ends the interpreter
//! before it starts anything else.

use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::time::{Duration, Instant};

use quorun_warden::protocol::{Step, ZYGOTE_GO, ZYGOTE_READY, ZYGOTE_VARIABLE, Zygote};
use rustix::event::{PollFd, PollFlags, Timespec};
use rustix::io::Errno;

use crate::processes;
use crate::spawn::{self, ExtraDescriptor, SpawnContext, SpawnError, Started};
use crate::stdin_file::StdinFile;
use crate::user::User;

/// Time that a newly started interpreter may take until it waits. Interpreters need less than a
/// tenth of it.
const PATIENCE: Duration = Duration::from_secs(2);

/// An interpreter that waits, or will soon.
#[derive(Debug)]
pub(crate) struct WaitingZygote {
    step: Step,
    user: Option<User>,
    program: Started,
    /// Stdin that the program reads once it continues.
    input: Option<StdinFile>,
    go: OwnedFd,
    ready: OwnedFd,
}

impl WaitingZygote {
    /// Starts an interpreter and returns when it has been executed.
    pub(crate) fn start(context: &SpawnContext<'_>, zygote: Zygote) -> Result<Self, SpawnError> {
        let Zygote { step, env } = zygote;
        let pipe = || {
            spawn::high_pipe()
                .map_err(|error| SpawnError::Sandbox(format!("the pipe of a zygote: {error}")))
        };
        let (go, ready) = (pipe()?, pipe()?);
        let mut prepared = step.clone();
        prepared.env.extend(env);
        prepared.env.push((ZYGOTE_VARIABLE.into(), "1".into()));
        let extra = [
            ExtraDescriptor {
                source: go.read.as_raw_fd(),
                target: ZYGOTE_GO,
            },
            ExtraDescriptor {
                source: ready.write.as_raw_fd(),
                target: ZYGOTE_READY,
            },
        ];
        let file = |error| SpawnError::Sandbox(format!("the stdin of a zygote: {error}"));
        let input = StdinFile::new(context.user.is_some()).map_err(file)?;
        let reader = input.reader().map_err(file)?;
        let context = SpawnContext {
            input: Some(reader.as_fd()),
            ..*context
        };
        let program = spawn::spawn(&context, &prepared, &extra)?;
        Ok(Self {
            step,
            user: context.user,
            program,
            input: Some(input),
            go: go.write,
            ready: ready.read,
        })
    }

    /// Returns the user that the interpreter and its job run as.
    pub(crate) fn user(&self) -> Option<User> {
        self.user
    }

    pub(crate) fn pid(&self) -> i32 {
        self.program.pid.as_raw_nonzero().get()
    }

    /// Returns `true` if the interpreter was started for exactly this step.
    pub(crate) fn is_for(&self, step: &Step) -> bool {
        self.step == *step
    }

    /// Takes the stdin file, which belongs to the run from then on.
    pub(crate) fn take_input(&mut self) -> Option<StdinFile> {
        self.input.take()
    }

    /// Blocks until the interpreter waits. Returns `false` if it has ended or does not wait in
    /// time. Its state is unknown then.
    pub(crate) fn is_ready(&self) -> io::Result<bool> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let rest = deadline.saturating_duration_since(Instant::now());
            let rest = Timespec::try_from(rest).map_err(io::Error::other)?;
            let mut fds = [PollFd::from_borrowed_fd(self.ready.as_fd(), PollFlags::IN)];
            match rustix::event::poll(&mut fds, Some(&rest)) {
                Ok(0) => return Ok(false),
                Ok(_) => break,
                Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        let mut byte = [0];
        Ok(rustix::io::read(&self.ready, &mut byte)? == 1)
    }

    /// Kills the interpreter, and waits for its end.
    pub(crate) fn end(self) -> io::Result<()> {
        processes::end(self.program.pid)
    }

    /// Lets the interpreter continue. Returns `None` if it has ended.
    pub(crate) fn release(self) -> Option<Started> {
        let cpu_us = processes::cpu_us_of(self.program.pid);
        match rustix::io::write(&self.go, b"!") {
            Ok(1) => Some(Started {
                cpu_us,
                ..self.program
            }),
            _ => None,
        }
    }
}
