//! State that the tasks of a container's warden share.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use quorun_warden::protocol::container::{ContainerLimit, Exit, LimitCounts, Usage};
use tokio::sync::{Notify, oneshot};

use super::launch::Mode;
use super::pause::Threads;
use crate::cgroup::Cgroup;
use crate::processes::{self, Reap};
use crate::supervision;

#[derive(Debug, Default)]
pub(super) struct Container {
    pub(super) root: PathBuf,
    /// Path of the warden's program.
    pub(super) program: PathBuf,
    pub(super) is_contained: bool,
    /// Paths of the image that were changed for the account `user`.
    pub(super) added: Vec<&'static str>,
    pub(super) cgroup: Cgroup,
    pub(super) proxy_port: u16,
    pub(super) may_be_root: Cell<bool>,
    /// True if users other than root may call `sudo`.
    pub(super) has_sudo: Cell<bool>,
    /// True if it [intercepts](super::intercept) calls.
    pub(super) intercepts: bool,
    /// Number of processors that programs see, once the container has a session.
    pub(super) processors: Cell<Option<usize>>,
    pub(super) disk_bytes: Cell<u64>,
    pub(super) max_disk_bytes: Cell<u64>,
    /// Limit that the warden enforces itself, and the number of processes that it has killed for it.
    pub(super) memory_limit_kb: Cell<Option<u64>>,
    pub(super) memory_kills: Cell<u64>,
    /// Notified when that limit changes.
    pub(super) resized: Notify,
    /// Notified when a process starts or gets work.
    pub(super) activity: Notify,
    /// Limit for which all processes were killed, until a client has learned of it.
    pub(super) unreported: Cell<Option<ContainerLimit>>,
    /// See [`LimitCounts::stops`].
    pub(super) stops: Cell<Option<(u64, ContainerLimit)>>,
    pub(super) children: RefCell<HashMap<i32, Child>>,
    pub(super) threads: RefCell<Threads>,
}

/// A process whose end a task waits for.
#[derive(Debug)]
pub(super) struct Child {
    ended: oneshot::Sender<(Exit, Usage)>,
    limit: Option<ContainerLimit>,
}

impl Container {
    /// Starts a launcher on a socket. Returns its ID and its future end.
    pub(super) fn spawn(
        &self,
        mode: Mode,
        socket: OwnedFd,
    ) -> io::Result<(i32, oneshot::Receiver<(Exit, Usage)>)> {
        let mut command = Command::new(&self.program);
        command
            .arg(mode.option())
            .arg(&self.root)
            .stdout(Stdio::from(socket.try_clone()?))
            .stderr(Stdio::from(socket.try_clone()?))
            .stdin(socket);
        let pid = command.spawn()?.id().cast_signed();
        let (ended, end) = oneshot::channel();
        self.children
            .borrow_mut()
            .insert(pid, Child { ended, limit: None });
        self.threads.borrow_mut().note_start();
        self.activity.notify_one();
        Ok((pid, end))
    }

    /// Collects the processes that have ended, orphans included, and attends to threads that have stopped.
    pub(super) fn reap(&self) -> io::Result<()> {
        loop {
            let reaped = match processes::reap()? {
                Reap::One(reaped) => reaped,
                Reap::Later | Reap::Nobody => return Ok(()),
            };
            if reaped.exit_code.is_none() && reaped.signal.is_none() {
                self.threads.borrow_mut().attend(reaped.pid);
                continue;
            }
            self.threads.borrow_mut().note_end(reaped.pid);
            if let Some(Child { ended, limit }) = self.children.borrow_mut().remove(&reaped.pid) {
                let exit = Exit {
                    code: reaped.exit_code,
                    signal: reaped.signal,
                    limit,
                };
                let _ = ended.send((
                    exit,
                    Usage {
                        cpu_us: reaped.cpu_us,
                        memory_kb: reaped.memory_kb,
                        ..Usage::default()
                    },
                ));
            }
        }
    }

    /// Returns the number of processes that were killed for lack of memory.
    pub(super) fn oom_kills(&self) -> u64 {
        self.cgroup.oom_kills().unwrap_or(0) + self.memory_kills.get()
    }

    /// Returns the number of lookups and connections that have found no way out of the sandbox.
    pub(super) fn unreached(&self) -> u64 {
        if self.is_contained || supervision::has_namespaces() {
            super::sockets::unreached()
        } else {
            0
        }
    }

    pub(super) fn count_limits(&self) -> LimitCounts {
        LimitCounts {
            oom_kills: self.oom_kills(),
            refused_tasks: self.cgroup.refused_tasks().unwrap_or(0),
            throttled_us: self.cgroup.throttled_us().unwrap_or(0),
            unreached: self.unreached(),
            stops: self.stops.get(),
        }
    }

    /// Kills all processes.
    pub(super) fn stop(&self, limit: ContainerLimit) {
        self.children
            .borrow_mut()
            .values_mut()
            .for_each(|child| child.limit = Some(limit));
        self.unreported.set(Some(limit));
        let earlier = self.stops.get().map_or(0, |(count, _)| count);
        self.stops.set(Some((earlier + 1, limit)));
        processes::kill_all(self.is_contained);
    }
}
