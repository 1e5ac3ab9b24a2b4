//! The loop that follows all threads of a native sandbox, and answers the warden's requests.

use std::collections::{HashMap, HashSet, VecDeque};
use std::io;
use std::os::fd::RawFd;
use std::path::Path;
use std::process::ExitCode;
use std::rc::Rc;

use libc::c_int;
use rustix::io::{Errno, Result};
use rustix::process::Pid;

use super::calls::{self, Decision};
use super::layout::{BOX, Layout, SHM};
use super::namespaces;
use super::tasks::{self, SharedTasks};
use super::thread::Thread;
use super::tracee::{Tracee, Unfinished, skip_call};
use crate::filter::native::errno_of;
use crate::processes::{Status, cpu_us_of};
use crate::supervision::{self, Count, Size};
use crate::trace::calls::mend;
use crate::trace::{self, AT_CALL, Stop, processor};

const OPTIONS: c_int = libc::PTRACE_O_EXITKILL
    | libc::PTRACE_O_TRACESECCOMP
    | libc::PTRACE_O_TRACESYSGOOD
    | libc::PTRACE_O_TRACEFORK
    | libc::PTRACE_O_TRACEVFORK
    | libc::PTRACE_O_TRACECLONE
    | libc::PTRACE_O_TRACEEXEC;

/// A thread that has stopped, and the status that `wait` has given for it.
type Stopped = (i32, c_int);

pub(super) struct Tracer {
    warden: i32,
    ruleset: RawFd,
    /// Version of Landlock.
    version: i32,
    layout: &'static Layout,
    tasks: &'static SharedTasks,
    tracees: HashMap<i32, Tracee>,
    /// Stops to attend to. `wait` alone would always prefer the same threads.
    queue: VecDeque<Stopped>,
    /// Number of stops of programs since the warden's last request.
    recent_stops: u64,
    /// Threads that must not go on, and their stops.
    held: HashSet<i32>,
    postponed: Vec<Stopped>,
    /// Sizes of `/dev/shm` and of a job's files, in KiB, if these are file systems of their own.
    shared_memory_kb: u64,
    files_kb: u64,
    exit_code: Option<ExitCode>,
}

impl Tracer {
    pub(super) fn attach(
        warden: i32,
        ruleset: RawFd,
        version: i32,
        layout: &'static Layout,
        tasks: &'static SharedTasks,
    ) -> io::Result<Self> {
        if !trace::request(libc::PTRACE_SEIZE, warden, OPTIONS) {
            return Err(io::Error::other(format!(
                "processes cannot be guarded, because a child cannot be traced: {}. Set kernel.yama.ptrace_scope \
                 to 0 or 1, allow ptrace in the seccomp profile, and use no debugger",
                io::Error::last_os_error()
            )));
        }
        Ok(Self {
            warden,
            ruleset,
            version,
            layout,
            tasks,
            tracees: HashMap::new(),
            queue: VecDeque::new(),
            recent_stops: 0,
            held: HashSet::new(),
            postponed: Vec::new(),
            shared_memory_kb: 0,
            files_kb: 0,
            exit_code: None,
        })
    }

    /// Returns the warden's exit code when no process is left.
    pub(super) fn serve(mut self) -> io::Result<ExitCode> {
        loop {
            match self.collect() {
                Ok(()) | Err(Errno::INTR) => {}
                Err(Errno::CHILD) => return Ok(self.exit_code.unwrap_or(ExitCode::FAILURE)),
                Err(error) => return Err(error.into()),
            }
            while let Some((tid, status)) = self.queue.pop_front() {
                if self.held.contains(&tid) {
                    self.postponed.push((tid, status));
                } else {
                    self.attend(tid, status);
                }
            }
        }
    }

    /// Waits for a stop or an end, and takes all others that have come.
    fn collect(&mut self) -> Result<()> {
        let mut flags = libc::WNOWAIT;
        while let Some(event) = wait(None, flags | libc::WEXITED | libc::WSTOPPED)? {
            flags |= libc::WNOHANG;
            let tid = event.tid;
            if event.is_stop {
                // If it was killed meanwhile, the next turn finds that.
                if let Ok(Some(stop)) = wait(Some(tid), libc::WSTOPPED | libc::WNOHANG) {
                    self.forget_stops(tid);
                    self.queue.push_back((tid, stop.status));
                }
                continue;
            }

            // Its CPU time is known only until it is reaped.
            self.forget(tid);
            wait(Some(tid), libc::WEXITED | libc::WNOHANG)?;
            if tid == self.warden && self.exit_code.is_none() {
                self.exit_code = Some(ExitCode::from(event.status as u8));
                self.tasks.lock().kill_all();
            }
        }
        Ok(())
    }

    fn forget(&mut self, tid: i32) {
        self.tasks.lock().remove(tid);
        self.tracees.remove(&tid);
        self.held.remove(&tid);
        self.forget_stops(tid);
    }

    fn forget_stops(&mut self, tid: i32) {
        self.queue.retain(|(stopped, _)| *stopped != tid);
        self.postponed.retain(|(stopped, _)| *stopped != tid);
    }

    /// Returns the state of a thread, and enters a new one. Its first stop and the report of its
    /// parent come in any order. Returns `None` if it has ended before both.
    fn meet(&mut self, tid: i32) -> Option<&mut Tracee> {
        if !self.tracees.contains_key(&tid) {
            wait(Some(tid), libc::WEXITED | libc::WNOHANG | libc::WNOWAIT).ok()?;
            let pid = match Status::of(tid).number("Tgid:") {
                0 => tid,
                pid => pid as i32,
            };
            let is_warden = pid == self.warden;
            if !is_warden {
                self.tasks.lock().add(tid, pid);
            }
            self.tracees.insert(
                tid,
                Tracee {
                    is_warden,
                    ..Tracee::default()
                },
            );
        }
        self.tracees.get_mut(&tid)
    }

    fn attend(&mut self, tid: i32, status: c_int) {
        let Some(&mut Tracee { is_warden, .. }) = self.meet(tid) else {
            return;
        };
        self.recent_stops += u64::from(!is_warden);

        match (status >> 8, status & 0xff) {
            (libc::PTRACE_EVENT_SECCOMP, _) => self.begin_call(tid, is_warden),
            (libc::PTRACE_EVENT_EXEC, _) => self.note_exec(tid),
            (libc::PTRACE_EVENT_STOP, libc::SIGTRAP) => self.go_on(tid, Stop::Interrupt),
            (libc::PTRACE_EVENT_STOP, _) => self.go_on(tid, Stop::Group),
            (0, AT_CALL) => self.go_on(tid, Stop::Call),
            (0, signal) => self.go_on(tid, Stop::Signal(signal)),
            (event, _) => self.note_fork(tid, event),
        };
    }

    // The following functions return `None` if their thread has been killed.

    fn note_fork(&mut self, tid: i32, event: c_int) -> Option<()> {
        let child = trace::thread_of_event(tid)?;
        let (number, [flags, ..]) = processor::entered(&trace::registers(tid)?);
        let shares_memory = match number {
            libc::SYS_clone => flags & libc::CLONE_VM as u64 != 0,
            _ => event == libc::PTRACE_EVENT_VFORK,
        };

        let buffers = Rc::clone(&self.tracees.get(&tid)?.buffers);
        if let Some(tracee) = self.meet(child)
            && !tracee.has_executed
        {
            if shares_memory {
                tracee.buffers = buffers;
            }
            self.tasks
                .lock()
                .set_address_space(child, shares_memory.then_some(tid));
        }
        self.tasks.lock().end_fork(tid);
        trace::resume(tid, Stop::Call);
        Some(())
    }

    fn note_exec(&mut self, tid: i32) -> Option<()> {
        // A thread that calls `exec` takes the ID of its process.
        let former = trace::thread_of_event(tid)?;
        let before = self.tracees.remove(&former).unwrap_or_default();
        if former != tid {
            self.forget(former);
        }
        self.tasks.lock().set_address_space(tid, None);
        if let Some(Unfinished::Redirected(_, buffer)) = before.unfinished {
            before.buffers.borrow_mut().extend(buffer);
        }
        self.tracees.insert(
            tid,
            Tracee {
                is_warden: before.is_warden,
                has_executed: true,
                ..Tracee::default()
            },
        );

        // A process whose program may be executed but not read is closed to the meter.
        if self.tracees.get_mut(&tid)?.memory(tid).is_none() {
            tasks::signal(tid, libc::SIGKILL);
        }
        trace::resume(tid, Stop::Call);
        Some(())
    }

    /// Lets a thread go on as if it had not stopped.
    fn go_on(&mut self, tid: i32, stop: Stop) -> Option<()> {
        self.tasks.lock().end_fork(tid);
        let tracee = self.tracees.get_mut(&tid)?;
        if stop == Stop::Call
            && let Some(unfinished) = tracee.unfinished.take()
        {
            tracee.finish_call(tid, &unfinished)?;
        }

        tracee.repetition = tracee
            .repetition
            .take()
            .and_then(|call| call.follow(tid, stop));
        if tracee.repetition.is_none() && stop != Stop::Group {
            tracee.repetition = mend(tid, stop);
        }
        if tracee.repetition.is_none() {
            trace::resume(tid, stop);
        }
        Some(())
    }

    fn begin_call(&mut self, tid: i32, is_warden: bool) -> Option<()> {
        self.tasks.lock().end_fork(tid);
        let Some(memory) = self.tracees.get_mut(&tid)?.memory(tid) else {
            skip_call(tid, &trace::registers(tid)?, Err(Errno::NOMEM));
            trace::resume(tid, Stop::Call);
            return Some(());
        };
        let thread = Thread {
            tid,
            memory: &memory,
            layout: self.layout,
        };
        let registers = trace::registers(tid)?;
        let decision = match processor::entered(&registers) {
            // The launchers of a session ask too.
            (libc::SYS_prctl, [_, supervision::RULESET, ..]) => {
                Decision::Answer(Ok(self.ruleset as u64))
            }
            (libc::SYS_prctl, [_, supervision::HAS_NAMESPACES, ..]) => {
                Decision::Answer(Ok(self.layout.has_namespaces.into()))
            }
            (libc::SYS_prctl, [_, supervision::LANDLOCK, ..]) => {
                Decision::Answer(Ok(self.version as u64))
            }
            (libc::SYS_prctl, arguments) if is_warden => {
                Decision::Answer(self.answer(thread, arguments))
            }
            // It is about to start a program.
            _ if is_warden => {
                self.tasks.lock().stop_killing();
                Decision::Allow
            }
            (number, arguments) => {
                calls::decide(thread, self.tasks, self.version, number, arguments)
            }
        };

        let tracee = self.tracees.get_mut(&tid)?;
        tracee.repetition = None;
        match decision {
            Decision::Allow => {}
            Decision::Answer(result) => skip_call(tid, &registers, result),
            Decision::Redirect(changes) => tracee.redirect(thread, &registers, &changes),
            Decision::Broker(arguments) => {
                processor::enter(
                    tid,
                    libc::SYS_openat,
                    processor::with_arguments(registers, arguments),
                );
                tracee.unfinished = Some(Unfinished::Redirected(registers, None));
            }
        }
        match tracee.unfinished {
            Some(_) => trace::run_to_call(tid, Stop::Call),
            None => trace::resume(tid, Stop::Call),
        }
        Some(())
    }

    /// Answers a request of the warden.
    fn answer(
        &mut self,
        warden: Thread<'_>,
        [_, request, first, second, third, _]: [u64; 6],
    ) -> Result<u64> {
        let recent_stops = std::mem::take(&mut self.recent_stops);
        match request {
            supervision::COUNT => {
                let mut tasks = self.tasks.lock();
                return Ok(match Count::ALL.get(first as usize).ok_or(Errno::INVAL)? {
                    Count::CpuUs => {
                        tasks.cpu_us()
                            + Pid::from_raw(self.warden).map_or(0, cpu_us_of)
                            + own_cpu_us()
                    }
                    Count::Tasks => 1 + tasks.count(),
                    Count::MemoryBytes => tasks.memory_kb << 10,
                    Count::MemoryKills => tasks.memory_kills,
                    Count::DiskKills => tasks.disk_kills,
                    Count::RefusedSockets => tasks.refused_sockets,
                    Count::Waiting => recent_stops + self.queue.len() as u64,
                });
            }
            supervision::PROCESSES => {
                let pids = Vec::from_iter(self.tasks.lock().processes().map(i32::to_ne_bytes));
                warden.write(
                    first,
                    pids[..pids.len().min(second as usize)].as_flattened(),
                )?;
                return Ok(pids.len() as u64);
            }
            supervision::LIMIT => self.limit(Size::of_request([first, second, third])),
            supervision::KILL_ALL => self.tasks.lock().kill_all(),
            supervision::PROTECT => self.tasks.lock().protect(first as i32),
            supervision::HOLD => {
                if trace::interrupt(first as i32) {
                    self.held.insert(first as i32);
                }
            }
            supervision::RELEASE => {
                self.held.clear();
                self.queue.extend(self.postponed.drain(..));
            }
            _ => return Err(Errno::INVAL),
        }
        Ok(0)
    }

    /// Sets or lifts the limits. A sandbox that cannot have them ends.
    fn limit(&mut self, size: Option<Size>) {
        self.tasks.limit(size);
        let Some(size) = size.filter(|_| self.layout.has_namespaces) else {
            return;
        };

        // The meter counts this directory too, so it does no harm if a session's programs prevent this.
        if self.shared_memory_kb != size.memory_kb {
            let resized = namespaces::resize(Path::new(SHM), size.memory_kb);
            self.shared_memory_kb = resized.unwrap_or_default();
        }
        if let Some(size_kb) = size.disk_kb.map(files_in_memory_kb)
            && self.files_kb != size_kb
        {
            self.files_kb = namespaces::resize(Path::new(BOX), size_kb).unwrap_or_else(|error| {
                eprintln!("{error}");
                std::process::exit(1)
            });
        }
    }
}

/// Returns the room for the files of a job with this much memory, in KiB. They count as memory, and must
/// not use it up alone. A container's two directories have as much together.
const fn files_in_memory_kb(memory_kb: u64) -> u64 {
    memory_kb / 4 * 3
}

/// Returns the CPU time of this thread, in microseconds. It counts like that of the kernel, or a program
/// could have unlimited work done here.
fn own_cpu_us() -> u64 {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    (time.tv_sec * 1_000_000 + time.tv_nsec / 1000).cast_unsigned()
}

/// A stop or the end of a thread.
struct Event {
    tid: i32,
    is_stop: bool,
    status: c_int,
}

fn wait(tid: Option<i32>, flags: c_int) -> Result<Option<Event>> {
    let (kind, id) = tid.map_or((libc::P_ALL, 0), |tid| (libc::P_PID, tid.cast_unsigned()));
    // SAFETY: the structure consists of integers, and the call fills the fields of a child.
    unsafe {
        let mut info: libc::siginfo_t = std::mem::zeroed();
        if libc::waitid(kind, id, &raw mut info, flags | libc::__WALL) != 0 {
            return Err(errno_of(&io::Error::last_os_error()));
        }
        Ok((info.si_pid() != 0).then(|| Event {
            tid: info.si_pid(),
            is_stop: matches!(info.si_code, libc::CLD_TRAPPED | libc::CLD_STOPPED),
            status: info.si_status(),
        }))
    }
}
