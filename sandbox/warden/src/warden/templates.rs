//! Template interpreters, from which programs are forked.

use std::io;
use std::thread;
use std::time::{Duration, Instant};

use quorun_warden::protocol::{self, Run, Step};

use super::{Job, Warden};
use crate::files::{self, ActingAs};
use crate::processes;
use crate::spawn::Started;
use crate::template::Template;
use crate::user::User;

/// Time that the threads of a template may take to end after an import.
const THREAD_PATIENCE: Duration = Duration::from_secs(2);

impl Warden {
    /// Prepares the template of a run before the run's files are written. Returns `true` if its
    /// program can be forked.
    pub(super) fn prepare_template(&mut self, run: &Run) -> io::Result<bool> {
        // It imports nothing beside a job.
        self.finish_import()?;
        let is_forked = self.provide_template(run)?;
        if !is_forked || run.compile.is_some() {
            self.template.iter_mut().for_each(Template::stand_by);
        }
        Ok(is_forked)
    }

    fn provide_template(&mut self, run: &Run) -> io::Result<bool> {
        let (Some(description), Some(step)) = (&run.template, &run.run) else {
            return Ok(false);
        };
        let cgroup = &self.meters.cgroup;
        if self.no_templates
            || self.options.uids.is_none()
            || cgroup.cpu_us().is_none()
            || cgroup.oom_kills().is_none()
            || step.limits.memory_kb < protocol::TEMPLATE_LEAST_KB
            || !Template::fits(step)
        {
            return Ok(false);
        }
        let current = self.template.as_ref();
        if !current.is_some_and(|template| template.serves(description)) {
            self.end_template()?;
            self.start_template(description.clone(), step.limits.memory_kb)?;
        }
        for module in &description.needed {
            let template = self.template.as_mut();
            if template.is_some_and(|template| !template.import_needed(module)) {
                self.disable_templates("has ended")?;
            }
            self.finish_import()?;
        }
        Ok(self.template.is_some())
    }

    fn start_template(&mut self, description: protocol::Template, limit_kb: u64) -> io::Result<()> {
        let context = self.spawn_context(Some(User::TEMPLATE), &[None, None], &[], None);
        match Template::start(&context, description, limit_kb) {
            Ok(template) => {
                self.meters.template = Some(template.pid());
                self.template = Some(template);
                self.check_template()
            }
            Err(error) => {
                self.disable_templates(&format!("cannot be started: {error:?}"))?;
                self.end_all()
            }
        }
    }

    /// Forks a program from the template. Returns `None` if that fails.
    pub(super) fn fork(&mut self, step: &Step) -> io::Result<Option<Started>> {
        let Some(mut template) = self.template.take() else {
            return Ok(None);
        };
        let job = self.job.as_ref();
        let streams = job.map(Job::streams).transpose()?.unwrap_or_default();
        let (user, terminal) = job.map_or((None, None), |job| (job.user, job.terminal));
        let context = self.spawn_context(user, &streams, &[], terminal);
        let started = template.fork(&context, step);
        self.template = Some(template);
        Ok(started)
    }

    /// Returns the template if the warden has no other work, and no other process: the template's
    /// checks count them.
    pub(super) fn template_to_maintain(&self) -> Option<&Template> {
        let is_alone = self.job.is_none() && self.zygote.is_none() && self.out.is_empty();
        self.template.as_ref().filter(|_| is_alone)
    }

    /// Uses a moment in which there is nothing else to do: replaces the template, lets it import a
    /// module, or has it fork the process of the next program.
    pub(super) fn maintain_template(&mut self) -> io::Result<()> {
        let now = Instant::now();
        let Some(template) = self.template_to_maintain() else {
            return Ok(());
        };
        let is_worn = template.expires().is_some_and(|expires| expires <= now);
        if !(is_worn || template.can_import() || template.wants_spare()) || !self.is_idle()? {
            return Ok(());
        }
        if is_worn && let Some((description, limit_kb)) = self.end_template()? {
            return self.start_template(description, limit_kb);
        }
        let waits = self.template.as_mut().is_none_or(|template| {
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

    /// Waits until the template has imported its module, if it is importing one.
    pub(super) fn finish_import(&mut self) -> io::Result<()> {
        match &mut self.template {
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

    /// Checks that the template is one process with one thread, and has left no files.
    fn check_template(&mut self) -> io::Result<()> {
        // An import may have used threads, and the kernel counts each of them until it is gone.
        let deadline = Instant::now() + THREAD_PATIENCE;
        while !self.meters.only_template_left() {
            if Instant::now() > deadline {
                self.disable_templates("has threads or processes")?;
                return self.end_all();
            }
            thread::sleep(Duration::from_millis(1));
        }
        for folder in &self.folders {
            if !files::is_empty(folder)? {
                let _acting = ActingAs::new(Some(User::TEMPLATE))?;
                files::wipe(folder)?;
            }
        }
        Ok(())
    }

    /// Ends the template, and returns what an equal one needs.
    fn end_template(&mut self) -> io::Result<Option<(protocol::Template, u64)>> {
        self.meters.template = None;
        let Some(mut template) = self.template.take() else {
            return Ok(None);
        };
        template.end_spare();
        processes::end(template.pid())?;
        Ok(Some(template.into_successor()))
    }

    /// Forgets a template that has ended.
    pub(super) fn forget_template(&mut self) {
        self.meters.template = None;
        self.template = None;
    }

    /// Disables templates. Every later run starts its interpreter itself.
    pub(super) fn disable_templates(&mut self, reason: &str) -> io::Result<()> {
        eprintln!("quorun-warden: a template {reason}; there will be no more here");
        self.no_templates = true;
        self.end_template().map(drop)
    }
}
