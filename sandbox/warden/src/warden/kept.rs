//! Programs that outlive their run, such as the interpreter of a session.
//!
//! Between two runs all processes of the program are stopped. They use no processor time, and cannot
//! see what the warden does as their user.

use std::io;
use std::time::{Duration, Instant};

use quorun_warden::protocol::{End, File};
use rustix::process::Signal;

use super::Warden;
use crate::files::{self, ActingAs, Incomplete, WriteError};
use crate::processes;
use crate::spawn::Started;
use crate::step::KeepRequest;
use crate::user::User;

/// Maximum length of what a program writes to be kept.
const MAX_REQUEST: usize = 32;

/// Interval at which the warden checks that a program has not continued by itself. A program can arrange
/// for that, for example with a timer that sends `SIGCONT`.
const CHECK_EVERY: Duration = Duration::from_secs(5);

/// CPU time that the kernel may count for a program although it is stopped, in microseconds.
const TOLERANCE_US: u64 = 20_000;

/// A program that waits for its next run.
#[derive(Debug)]
pub(super) struct Kept {
    pub(super) user: Option<User>,
    /// `None` if it has ended meanwhile.
    pub(super) program: Option<Started>,
    /// CPU time that its processes had used when they were stopped, in microseconds.
    cpu_us: u64,
    pub(super) next_check: Instant,
}

impl Warden {
    /// Reads the message of a program that has stopped. It may ask to be kept, which ends the run, or
    /// begin or end its upkeep.
    pub(super) fn answer_stop(&mut self) -> io::Result<()> {
        let Some(job) = &mut self.job else {
            return Ok(());
        };
        let name = job.upkeep.as_ref().map(|upkeep| &upkeep.file);
        let (Some(name), Some(active)) = (job.keep.as_ref().or(name), &mut job.active) else {
            return Ok(());
        };
        let acting = ActingAs::new(job.user)?;
        let mut text = [0; MAX_REQUEST];
        let file = files::open(&self.options.work, name).ok();
        let length = file.and_then(|(file, _)| rustix::io::pread(file, &mut text, 0).ok());
        drop(acting);
        match &text[..length.unwrap_or_default()] {
            b"upkeep" => active.switch(true, &self.meters),
            b"program" => active.switch(false, &self.meters),
            text => {
                if let Some(request) = KeepRequest::parse(text).filter(|_| job.keep.is_some()) {
                    processes::signal_all(self.options.contained, Signal::STOP);
                    active.keep(request, &self.meters);
                }
            }
        }
        Ok(())
    }

    /// Keeps the program of a run that has ended.
    pub(super) fn keep(&mut self, user: Option<User>, program: Started) -> io::Result<()> {
        // Its programs would start beside the one that is kept.
        self.end_template()?;
        self.next_zygote = None;
        self.kept = Some(Kept {
            user,
            program: Some(program),
            cpu_us: self.meters.job_cpu_us(),
            next_check: Instant::now() + CHECK_EVERY,
        });
        Ok(())
    }

    /// Ends a program that should be stopped, but runs.
    pub(super) fn check_kept(&mut self) -> io::Result<()> {
        let now = Instant::now();
        let Some(kept) = self.kept.as_mut().filter(|kept| kept.next_check <= now) else {
            return Ok(());
        };
        kept.next_check = now + CHECK_EVERY;
        if self.meters.job_cpu_us() <= kept.cpu_us + TOLERANCE_US {
            return Ok(());
        }
        kept.program = None;
        self.end_all()
    }

    /// Notes that a process has ended while no job runs. It may be the program that is kept.
    pub(super) fn ended_while_kept(&mut self, pid: i32) {
        if let Some(kept) = &mut self.kept {
            let is_it = |program: &mut Started| program.pid.as_raw_nonzero().get() == pid;
            kept.program.take_if(is_it);
        }
    }

    /// Ends the program that is kept, and cleans up after it.
    pub(super) fn end_kept(&mut self) -> io::Result<()> {
        let Some(kept) = self.kept.take() else {
            return Err(io::Error::other("told to end a program, but none is kept"));
        };
        self.end_all()?;
        self.clean_and_report(kept.user)
    }

    /// Writes files into the box of a program that continues.
    pub(super) fn add_files(&self, files: &[File]) -> Result<Vec<Incomplete>, WriteError> {
        for file in files {
            files::remove_file(&self.options.work, &file.name);
        }
        files::write(&self.options.work, files)
    }

    /// Ends a run whose program should have continued, but has ended.
    pub(super) fn finish_without_kept(&mut self) -> io::Result<()> {
        self.end_all()?;
        self.finish(End::Failed {
            message: "the program has ended since its last run".to_owned(),
            submission: false,
        })
    }
}
