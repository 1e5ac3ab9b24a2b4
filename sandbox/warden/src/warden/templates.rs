//! Template interpreters, from which programs are forked.
//!
//! A sandbox keeps as many as fit into [`protocol::TEMPLATE_MEMORY_KB`], so that jobs in several
//! languages can take turns. The one of the current job stays, whatever its size.

use std::io;
use std::thread;
use std::time::{Duration, Instant};

use quorun_warden::protocol::{self, Run, Step};
use rustix::event::{PollFd, PollFlags, Timespec};
use rustix::io::Errno;
use rustix::stdio;

use super::{Job, Warden};
use crate::files::{self, ActingAs};
use crate::processes;
use crate::spawn::Started;
use crate::step::Meters;
use crate::supervision;
use crate::template::Template;
use crate::user::User;

/// Time that the threads of a template may take to end after an import.
const THREAD_PATIENCE: Duration = Duration::from_secs(2);

/// Maximum number of templates in a sandbox. Each adds to the work of measuring a run.
const MOST_TEMPLATES: usize = 6;

/// Number of programs that start plainly after their template has made room. Together they take
/// about as long as its start, so templates that displace each other cost at most twice that.
const PLAIN_STARTS_AFTER_EVICTION: u32 = 8;

/// Maximum number of [`Absent`] templates. The oldest one is forgotten.
const MOST_ABSENT: usize = 32;

/// A template that is not started for now.
#[derive(Debug)]
pub(super) struct Absent {
    description: protocol::Template,
    /// Number of its programs that are still to start plainly.
    plain_starts: u32,
}

impl Warden {
    /// Prepares the template of a run before the run's files are written. Returns `true` if its
    /// program can be forked.
    pub(super) fn prepare_template(&mut self, run: &Run) -> io::Result<bool> {
        // It imports nothing beside a job.
        self.finish_import()?;
        let is_forked = self.provide_template(run)?;
        if !is_forked || run.compile.is_some() {
            self.templates.iter_mut().for_each(Template::stand_by);
        }
        Ok(is_forked)
    }

    fn provide_template(&mut self, run: &Run) -> io::Result<bool> {
        let (Some(description), Some(step)) = (&run.template, &run.run) else {
            return Ok(false);
        };
        let cgroup = &self.meters.cgroup;
        if self.no_templates
            || self.options.uids.is_none() && self.restriction.is_none()
            || cgroup.cpu_us().is_none()
            || cgroup.oom_kills().is_none()
            || step.limits.memory_kb < protocol::TEMPLATE_LEAST_KB
            || !Template::fits(step)
        {
            return Ok(false);
        }
        let is_absent = |absent: &&mut Absent| absent.description.is_same(description);
        if let Some(absent) = self.absent_templates.iter_mut().find(is_absent) {
            absent.plain_starts -= 1;
            self.absent_templates
                .retain(|absent| absent.plain_starts > 0);
            return Ok(false);
        }

        let serves = |template: &Template| template.serves(description);
        if !self.templates.last().is_some_and(serves) {
            self.templates.iter_mut().for_each(Template::stand_by);
            match self.templates.iter().position(serves) {
                Some(index) => self.templates[index..].rotate_left(1),
                None => self.start_template(description.clone(), step.limits.memory_kb)?,
            }
        }
        for module in &description.needed {
            let template = self.templates.last_mut();
            if template.is_some_and(|template| !template.import_needed(module)) {
                self.disable_templates("has ended")?;
            }
            self.finish_import()?;
        }
        Ok(!self.templates.is_empty())
    }

    fn start_template(&mut self, description: protocol::Template, limit_kb: u64) -> io::Result<()> {
        if let Some(index) = self.templates.iter().position(Template::is_used_up) {
            self.end_template(index)?;
        }
        let context = self.spawn_context(self.template_user(), &[None, None], &[], None);
        match Template::start(&context, description.clone(), limit_kb) {
            Ok(template) => {
                supervision::protect(template.pid());
                self.meters.templates.push(template.pid());
                self.templates.push(template);
                self.check_template()
            }
            Err(error) => {
                // The interpreters of other languages can still work.
                let command = &description.command;
                eprintln!("quorun-warden: the template {command:?} cannot be started: {error:?}");
                self.note_absent(description, u32::MAX);
                self.end_templates()?;
                self.end_all()
            }
        }
    }

    fn note_absent(&mut self, description: protocol::Template, plain_starts: u32) {
        if self.absent_templates.len() == MOST_ABSENT {
            self.absent_templates.remove(0);
        }
        self.absent_templates.push(Absent {
            description,
            plain_starts,
        });
    }

    /// Forks a program from the template. Returns `None` if that fails.
    pub(super) fn fork(&mut self, step: &Step) -> io::Result<Option<Started>> {
        let Some(mut template) = self.templates.pop() else {
            return Ok(None);
        };
        let job = self.job.as_ref();
        let streams = job.map(Job::streams).transpose()?.unwrap_or_default();
        let (user, terminal) = job.map_or((None, None), |job| (job.user, job.terminal));
        let context = self.spawn_context(user, &streams, &[], terminal);
        let started = template.fork(&context, step);
        self.templates.push(template);
        Ok(started)
    }

    /// Returns the last template if the warden has no other work, and no other process: the
    /// template's checks count them.
    fn template_to_maintain(&self) -> Option<&Template> {
        let is_alone = self.job.is_none() && self.out.is_empty();
        self.templates.last().filter(|_| is_alone)
    }

    /// Returns the time at which a worn template is to be replaced if no run arrives before.
    pub(super) fn renewal_time(&self) -> Option<Instant> {
        let idle_from = self.template_to_maintain()?.idle_from()?;
        let is_any_worn = self.templates.iter().any(Template::is_worn);
        is_any_worn.then_some(idle_from)
    }

    /// Uses a moment in which there is nothing else to do: replaces a template, lets the last one
    /// import a module, or has it fork the process of the next program.
    pub(super) fn maintain_template(&mut self) -> io::Result<()> {
        let Some(template) = self.template_to_maintain() else {
            return Ok(());
        };
        let is_due = self.renewal_time().is_some_and(|at| at <= Instant::now());
        if !(is_due || template.can_import() || template.wants_spare()) || !self.is_idle()? {
            return Ok(());
        }
        if is_due && let Some(index) = self.templates.iter().position(Template::is_worn) {
            self.templates.iter_mut().for_each(Template::stand_by);
            let (description, limit_kb) = self.end_template(index)?.into_successor();
            return self.start_template(description, limit_kb);
        }
        let waits = self.templates.last_mut().is_none_or(|template| {
            if template.can_import() {
                template.import_next()
            } else {
                template.fork_spare()
            }
        });
        if waits {
            Ok(())
        } else {
            self.disable_templates("has ended")
        }
    }

    /// Returns `true` if the node has sent nothing more, and the warden is not about to end.
    fn is_idle(&self) -> io::Result<bool> {
        let mut next = [PollFd::from_borrowed_fd(stdio::stdin(), PollFlags::IN)];
        match rustix::event::poll(&mut next, Some(&Timespec::default())) {
            Ok(ready) => Ok(ready == 0 && !self.ending),
            Err(Errno::INTR) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Waits until the template has imported its module, if it is importing one.
    pub(super) fn finish_import(&mut self) -> io::Result<()> {
        match self.templates.last_mut() {
            Some(template) if template.importing().is_some() => {
                if template.wait() {
                    self.check_template()
                } else {
                    self.disable_templates("does not answer")
                }
            }
            _ => Ok(()),
        }
    }

    /// Checks that the last template is one process with one thread, and has left no files. Ends
    /// those for which there is no longer room.
    fn check_template(&mut self) -> io::Result<()> {
        while self.templates.len() > 1 && self.templates_take_too_much() {
            let (description, _) = self.end_template(0)?.into_successor();
            self.note_absent(description, PLAIN_STARTS_AFTER_EVICTION);
        }
        // An import may have used threads, and the kernel counts each of them until it is gone.
        let deadline = Instant::now() + THREAD_PATIENCE;
        while !self.meters.only_templates_left() {
            if Instant::now() > deadline {
                self.disable_templates("has threads or processes")?;
                return self.end_all();
            }
            thread::sleep(Duration::from_millis(1));
        }
        for directory in &self.directories {
            if !files::is_empty(directory)? {
                let _acting = ActingAs::new(self.template_user())?;
                files::wipe(directory)?;
            }
        }
        Ok(())
    }

    fn template_user(&self) -> Option<User> {
        self.options.uids.as_ref()?;
        let confinement = self.confinement.as_ref();
        Some(confinement.map_or(User::TEMPLATE, |own| own.template_user))
    }

    fn templates_take_too_much(&self) -> bool {
        let bytes: u64 = self.templates.iter().map(Template::memory_bytes).sum();
        bytes > protocol::TEMPLATE_MEMORY_KB << 10 || self.templates.len() > MOST_TEMPLATES
    }

    fn end_template(&mut self, index: usize) -> io::Result<Template> {
        let mut template = self.templates.remove(index);
        self.meters.templates.retain(|pid| *pid != template.pid());
        template.end_spare();
        processes::end(template.pid())?;
        Ok(template)
    }

    /// Disables templates. Every later run starts its interpreter itself.
    pub(super) fn disable_templates(&mut self, reason: &str) -> io::Result<()> {
        eprintln!("quorun-warden: a template {reason}; there will be no more here");
        self.no_templates = true;
        self.end_templates()
    }

    fn end_templates(&mut self) -> io::Result<()> {
        while !self.templates.is_empty() {
            self.end_template(0)?;
        }
        Ok(())
    }
}

/// Forgets a template that has been reaped, and ends its spare.
pub(super) fn forget(templates: &mut Vec<Template>, meters: &mut Meters, pid: i32) {
    let is_reaped = |own| processes::is_among(pid, &[own]);
    meters.templates.retain(|own| !is_reaped(*own));
    for mut template in templates.extract_if(.., |template| is_reaped(template.pid())) {
        template.end_spare();
    }
}
