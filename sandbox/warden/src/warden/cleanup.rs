//! Removal of everything that a job left.

use std::io;

use quorun_warden::protocol::Event;

use super::Warden;
use crate::archive::Archive;
use crate::files::{self, ActingAs};
use crate::memory;
use crate::processes::{self, Reap};
use crate::remains::Own;
use crate::supervision;
use crate::template::Template;
use crate::user::User;

impl Warden {
    /// Empties every directory but the box after a compile step. The archive contains only the box.
    /// Anything that the step left elsewhere would exist for the first run of a program but not for
    /// the others.
    pub(super) fn wipe_other_directories(&self) -> Result<(), String> {
        let user = self.job.as_ref().and_then(|job| job.user);
        let _acting =
            ActingAs::new(user).map_err(|error| format!("becoming the job's user: {error}"))?;
        for directory in &self.directories {
            if *directory != self.options.work {
                files::wipe(directory)
                    .map_err(|error| format!("{}: {error}", directory.display()))?;
            }
        }
        Ok(())
    }

    /// Removes everything that a job left, and tells the node whether the sandbox can be reused.
    pub(super) fn clean_and_report(&mut self, user: Option<User>) -> io::Result<()> {
        memory::release_free_blocks();
        let left = self.clean(user);
        let ok = left.is_empty();
        let worn = ok && self.initial.is_worn(&self.meters.cgroup);
        self.send(&Event::Clean { ok, left, worn })
    }

    /// Removes everything that a job left, and returns descriptions of what could not be removed.
    pub(super) fn clean(&self, user: Option<User>) -> Vec<String> {
        let mut left = self.processes_left();
        left.extend(self.wipe_directories(user));
        left.extend(self.initial.shared_objects());

        // Skip this check if something else is left, because the sandbox is discarded then.
        if (self.options.contained || supervision::has_namespaces()) && left.is_empty() {
            let mut own = Own {
                bytes: self.held.as_ref().map_or(0, Archive::len),
                sockets: 0,
            };
            for template in &self.templates {
                own.bytes += template.memory_bytes();
                own.sockets += Template::SOCKETS;
            }
            left = self.initial.wait_for(&self.meters.cgroup, own);
        }
        left
    }

    pub(super) fn processes_left(&self) -> Vec<String> {
        let mut left = Vec::new();
        if self.meters.only_templates_left() {
            return left;
        }
        match processes::reap() {
            Ok(Reap::Nobody) => {}
            Ok(Reap::Later) if self.meters.only_templates_left() => {}
            Ok(_) => left.push("processes that do not end".to_owned()),
            Err(error) => left.push(format!("processes: {error}")),
        }
        if self.options.contained {
            match processes::others(&self.meters.templates) {
                Ok(pids) if pids.is_empty() => {}
                Ok(pids) => left.push(format!("processes {pids:?}")),
                Err(error) => left.push(format!("/proc: {error}")),
            }
        }
        left
    }

    /// Empties the directories, and returns descriptions of what is left in them.
    fn wipe_directories(&self, user: Option<User>) -> Vec<String> {
        let mut left = Vec::new();
        for directory in &self.directories {
            // Most programs write only into their box.
            if *directory != self.options.work && matches!(files::is_empty(directory), Ok(true)) {
                continue;
            }
            let wiped = ActingAs::new(user).and_then(|_acting| files::wipe(directory));
            match wiped.and_then(|()| files::is_empty(directory)) {
                Ok(true) => {}
                Ok(false) => left.push(format!("{} is not empty", directory.display())),
                Err(error) => left.push(format!("{}: {error}", directory.display())),
            }
        }
        left
    }
}
