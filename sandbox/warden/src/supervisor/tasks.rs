//! The processes and threads of a native sandbox, and their counters.
//!
//! The table has the following invariants:
//!
//! - A thread is entered before it runs its first instruction.
//! - It is removed before the kernel can give its ID to another. So an ID from the table can be
//!   signalled while the lock is held.
//! - The warden's own threads are not in it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use rustix::process::Pid;

use crate::processes::cpu_us_of;
use crate::signals::{self, Target};
use crate::supervision::Size;

#[derive(Debug, Default)]
pub(super) struct SharedTasks {
    tasks: Mutex<Tasks>,
    limited: Condvar,
}

impl SharedTasks {
    pub(super) fn lock(&self) -> MutexGuard<'_, Tasks> {
        self.tasks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn limit(&self, size: Option<Size>) {
        let mut tasks = self.lock();
        tasks.size = size;
        tasks.generation += 1;
        tasks.held = HeldMemory::default();
        tasks.disk_kills = 0;
        tasks.refused_sockets = 0;
        self.limited.notify_all();
    }

    pub(super) fn wait_for_limits(&self) {
        drop(
            self.limited
                .wait_while(self.lock(), |tasks| tasks.size.is_none()),
        );
    }
}

/// Memory that programs hold by descriptors and in `/dev/shm`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct HeldMemory {
    pub(super) files_kb: u64,
    /// Capacity of the sockets and pipes.
    pub(super) buffers_kb: u64,
}

/// Time after which a process has its own memory, if its parent has not reported the fork.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
enum AddressSpace {
    UnknownSince(Instant),
    /// After `vfork`, two processes have the same number.
    Number(u64),
}

#[derive(Debug, Default)]
pub(super) struct Tasks {
    /// The process of each thread.
    threads: BTreeMap<i32, i32>,
    /// The address space of each process, and the last number for one.
    spaces: BTreeMap<i32, AddressSpace>,
    last_space: u64,
    templates: BTreeSet<i32>,
    /// Processes that have ended, and that their parents may not have reaped.
    zombies: Vec<Pid>,
    /// Threads whose fork was allowed, and has not been seen to end.
    forking: BTreeSet<i32>,
    /// True if such a thread has died. Its child need not have shown up yet.
    may_have_orphan: bool,
    /// True if new threads are killed, until the warden starts the next program.
    is_killing: bool,
    ended_cpu_us: u64,
    pub(super) size: Option<Size>,
    /// Number of changes of the limits. A measurement from before one can be that of another job.
    pub(super) generation: u64,
    pub(super) held: HeldMemory,
    pub(super) memory_kb: u64,
    pub(super) memory_kills: u64,
    pub(super) disk_kills: u64,
    pub(super) refused_sockets: u64,
}

impl Tasks {
    pub(super) fn add(&mut self, tid: i32, pid: i32) {
        self.threads.insert(tid, pid);
        if tid == pid {
            self.spaces
                .insert(pid, AddressSpace::UnknownSince(Instant::now()));
        }
        if self.is_killing {
            signal(pid, libc::SIGKILL);
        }
    }

    /// Removes a thread that has ended. The first one of a process ends last.
    pub(super) fn remove(&mut self, tid: i32) {
        self.may_have_orphan |= self.forking.remove(&tid) && !self.is_killing;
        self.templates.remove(&tid);
        self.spaces.remove(&tid);
        if self.threads.remove(&tid) == Some(tid)
            && let Some(pid) = Pid::from_raw(tid)
        {
            self.ended_cpu_us += cpu_us_of(pid);
            self.forget_reaped();
            self.zombies.push(pid);
        }
    }

    /// Notes that a process has the address space of a thread, or else a new one.
    pub(super) fn set_address_space(&mut self, pid: i32, lender: Option<i32>) {
        self.last_space += 1;
        let lent = lender
            .and_then(|tid| self.spaces.get(self.threads.get(&tid)?))
            .copied();
        if let Some(space) = self.spaces.get_mut(&pid) {
            *space = lent.unwrap_or(AddressSpace::Number(self.last_space));
        }
    }

    /// Returns the processes that can have the same address space as one that is not returned.
    pub(super) fn borrowers(&self) -> BTreeSet<i32> {
        let mut seen = BTreeSet::new();
        let borrowers = self.spaces.iter().filter(|(_, space)| match space {
            AddressSpace::UnknownSince(time) => time.elapsed() < REPORT_TIMEOUT,
            AddressSpace::Number(number) => !seen.insert(*number),
        });
        borrowers.map(|(pid, _)| *pid).collect()
    }

    fn forget_reaped(&mut self) {
        self.zombies
            .retain(|pid| rustix::process::test_kill_process(*pid).is_ok());
    }

    pub(super) fn protect(&mut self, template: i32) {
        if self.threads.contains_key(&template) {
            self.templates.insert(template);
        }
    }

    pub(super) fn process_of(&self, tid: i32) -> Option<i32> {
        self.threads.get(&tid).copied()
    }

    pub(super) fn is_zombie(&mut self, pid: i32) -> bool {
        self.forget_reaped();
        self.zombies.iter().any(|zombie| zombie.as_raw_pid() == pid)
    }

    /// Returns whether a thread may signal, change or read another.
    pub(super) fn may_reach(&self, caller: i32, target: i32) -> bool {
        self.process_of(target).is_some_and(|pid| {
            !self.templates.contains(&pid) || self.process_of(caller) == Some(pid)
        })
    }

    /// Returns all processes, with the templates.
    pub(super) fn processes(&self) -> impl Iterator<Item = i32> {
        self.spaces.keys().copied()
    }

    /// Returns the processes of programs, each with its threads.
    pub(super) fn programs(&self) -> BTreeMap<i32, Vec<i32>> {
        let mut programs = BTreeMap::<_, Vec<_>>::new();
        for (tid, pid) in &self.threads {
            if !self.templates.contains(pid) {
                programs.entry(*pid).or_default().push(*tid);
            }
        }
        programs
    }

    /// Returns the number of threads that can exist.
    pub(super) fn count(&mut self) -> u64 {
        self.forget_reaped();
        (self.threads.len() + self.zombies.len()) as u64 + u64::from(self.may_have_orphan)
    }

    pub(super) fn cpu_us(&self) -> u64 {
        self.ended_cpu_us
            + self
                .processes()
                .filter_map(Pid::from_raw)
                .map(cpu_us_of)
                .sum::<u64>()
    }

    /// Reserves room for another thread or process. Returns `false` if there is none.
    pub(super) fn begin_fork(&mut self, tid: i32) -> bool {
        self.forget_reaped();
        let taken =
            self.threads.len() + self.zombies.len() + self.forking.len() - self.templates.len();
        let has_room = self.size.is_none_or(|size| (taken as u64) < size.tasks);
        if has_room {
            self.forking.insert(tid);
        }
        has_room
    }

    pub(super) fn end_fork(&mut self, tid: i32) {
        self.forking.remove(&tid);
    }

    pub(super) fn kill_all(&mut self) {
        self.is_killing = true;
        self.may_have_orphan = false;
        self.processes().for_each(|pid| signal(pid, libc::SIGKILL));
    }

    pub(super) const fn stop_killing(&mut self) {
        self.is_killing = false;
    }
}

/// Sends a signal to a process of the table.
pub(super) fn signal(pid: i32, signal: libc::c_int) {
    if let Some(pid) = Pid::from_raw(pid) {
        signals::send(Target::Process(pid), signal);
    }
}
