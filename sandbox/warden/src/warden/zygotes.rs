//! Interpreters that wait for the next run.

use std::io;

use quorun_warden::protocol::Run;
use rustix::event::{PollFd, PollFlags, Timespec};
use rustix::io::Errno;
use rustix::stdio;

use super::Warden;
use crate::processes;
use crate::stdin_file;
use crate::zygote::WaitingZygote;

/// Number of zygotes in a row that must be late until their language is taken to have no hook. One
/// can be late because the host is busy.
const MOST_LATE: u32 = 3;

impl Warden {
    /// Returns the waiting interpreter if it fits this run. Ends it otherwise.
    pub(super) fn claim(&mut self, run: &Run) -> io::Result<Option<WaitingZygote>> {
        let Some(waiting) = self.zygote.take() else {
            return Ok(None);
        };
        let is_for = |step| waiting.is_for(step);
        if run.compile.is_none()
            && run.zygote.is_some()
            && run.run.as_ref().is_some_and(is_for)
            && stdin_file::is_file(run)
            && stdin_file::can_be_named(run)
        {
            // Check this before the box is filled: an interpreter that does not wait must find
            // nothing there.
            if waiting.is_ready()? {
                self.late_zygotes = 0;
                return Ok(Some(waiting));
            }
            self.late_zygotes += 1;
            if self.late_zygotes == MOST_LATE {
                self.disable_zygotes("does not wait");
            }
        }
        let user = waiting.user();
        waiting.end()?;
        if !self.meters.only_templates_left() {
            self.end_all()?;
        }
        let left = self.clean(user);
        if left.is_empty() {
            Ok(None)
        } else {
            Err(io::Error::other(format!("left by a zygote: {left:?}")))
        }
    }

    /// Starts the interpreter for the next run, if there is nothing else to do.
    pub(super) fn start_zygote(&mut self) -> io::Result<()> {
        // The next run may need a different interpreter.
        if self.next_zygote.is_none() || !self.is_idle()? {
            return Ok(());
        }
        let Some(zygote) = self.next_zygote.take() else {
            return Ok(());
        };
        let user = self.take_user();
        match WaitingZygote::start(&self.spawn_context(user, &[None, None], &[], None), zygote) {
            Ok(waiting) => self.zygote = Some(waiting),
            Err(error) => self.disable_zygotes(&format!("cannot be started: {error:?}")),
        }
        Ok(())
    }

    /// Returns `true` if no job runs and the node has sent nothing more.
    pub(super) fn is_idle(&self) -> io::Result<bool> {
        if self.job.is_some() || !self.out.is_empty() || self.ending {
            return Ok(false);
        }
        let mut next = [PollFd::from_borrowed_fd(stdio::stdin(), PollFlags::IN)];
        match rustix::event::poll(&mut next, Some(&Timespec::default())) {
            Ok(ready) => Ok(ready == 0),
            Err(Errno::INTR) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Kills all other processes, and waits for their end.
    pub(super) fn end_all(&mut self) -> io::Result<()> {
        processes::end_all(self.options.contained)?;
        self.templates.clear();
        self.meters.templates.clear();
        Ok(())
    }

    /// Disables zygotes. Every later run starts its interpreter itself.
    pub(super) fn disable_zygotes(&mut self, reason: &str) {
        eprintln!("quorun-warden: a zygote {reason}; there will be no more here");
        self.no_zygotes = true;
        self.next_zygote = None;
    }
}
