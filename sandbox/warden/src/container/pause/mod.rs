//! Makes the threads of a container stand still, and proves that they do.
//!
//! A *survey* looks at every thread in `/proc`. If two surveys find the same threads, none of them
//! running and each with the same number of context switches, then no program has run between them.
//!
//! A *pause* stops the threads that have run since the last survey, with `ptrace`, and surveys again
//! until nothing moves. Parents and shells cannot see such a stop. Threads that sleep or are stopped
//! are not touched, so their calls and timeouts go on. If one of them wakes up during the pause, the
//! next survey shows it. gVisor does not count context switches, so there a pause stops all threads.
//!
//! In a native sandbox, the supervisor is the tracer of all threads, and stops them on request.
//!
//! The warden's first thread does all this, because it never waits for the disk or the node. It ends a
//! pause after [`MAX_PAUSE`], whatever the thread of the disk is doing.

#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, sleep_until};

use super::table;
use crate::gvisor;
use crate::intercepted::Intercepted;
use crate::processes::{Status, read_kernel_file};
use crate::supervision;
use crate::trace::{self, calls, calls::Repetition};

/// Time after which a pause ends by itself.
pub(super) const MAX_PAUSE: Duration = Duration::from_secs(10);
/// Time in which the threads must come to a stand.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);
/// Time after which a thread that has a debugger and blocks `SIGURG` gets `SIGSTOP`. Debuggers show that
/// signal, and most threads block others only for a moment.
const BLOCKING_TIMEOUT: Duration = Duration::from_millis(200);
const SURVEY_EVERY: Duration = Duration::from_millis(1);
/// Calls that can take long, and change nothing that a reader of files can see.
const FLUSHES: [libc::c_long; 6] = [
    libc::SYS_fsync,
    libc::SYS_fdatasync,
    libc::SYS_msync,
    libc::SYS_sync,
    libc::SYS_syncfs,
    libc::SYS_sync_file_range,
];

#[derive(Debug)]
pub(super) enum Request {
    Survey(oneshot::Sender<bool>),
    Stop(oneshot::Sender<bool>),
    Resume,
}

/// Handle with which the thread of the disk asks for surveys and pauses. Its calls block.
pub(super) struct Programs(pub(super) mpsc::UnboundedSender<Request>);

/// A pause. Dropping it lets the threads go on.
pub(super) struct Pause<'a>(&'a Programs);

impl Programs {
    /// Makes a survey. Returns `true` if no program has run since the last one.
    pub(super) fn are_still(&self) -> io::Result<bool> {
        self.ask(Request::Survey)
    }

    pub(super) const fn pause(&self) -> Pause<'_> {
        Pause(self)
    }

    fn ask(&self, request: fn(oneshot::Sender<bool>) -> Request) -> io::Result<bool> {
        let (reply, answer) = oneshot::channel();
        self.0.send(request(reply)).map_err(io::Error::other)?;
        answer.blocking_recv().map_err(io::Error::other)
    }
}

impl Pause<'_> {
    /// Stops the threads that have run since the last survey. Returns whether all stand still then.
    pub(super) fn stop(&self) -> io::Result<bool> {
        self.0.ask(Request::Stop)
    }
}

impl Drop for Pause<'_> {
    fn drop(&mut self) {
        // Without its first thread, the warden has ended with all its programs.
        let _ = self.0.0.send(Request::Resume);
    }
}

/// What a survey has seen of a thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Look {
    /// It cannot run its program: the warden holds it, or it has ended.
    Held,
    /// It sleeps, after this number of context switches.
    Asleep(u64),
    /// A signal or its debugger has stopped it, after this number of context switches.
    Stopped(u64),
    Moving,
}

#[derive(Debug, Default)]
pub(super) struct Threads {
    /// Result of the last survey.
    looks: BTreeMap<i32, Look>,
    /// True if threads can have run that the next survey does not find.
    is_disturbed: bool,
    /// Threads that the warden traces, each with the call that it is finishing.
    seized: HashMap<i32, Option<Repetition>>,
    /// Threads that have got `SIGSTOP` in this pause.
    signalled: BTreeSet<i32>,
    /// Latest end of the pause, if there is one.
    until: Option<Instant>,
}

/// Answers the thread of the disk. Returns when that has ended.
pub(super) async fn serve(
    threads: &RefCell<Threads>,
    mut requests: mpsc::UnboundedReceiver<Request>,
) {
    loop {
        let until = threads.borrow().until;
        let request = tokio::select! {
            request = requests.recv() => request,
            () = sleep_until(until.unwrap_or_else(Instant::now)), if until.is_some() => Some(Request::Resume),
        };
        match request {
            Some(Request::Survey(reply)) => {
                let _ = reply.send(threads.borrow_mut().survey().is_none());
            }
            Some(Request::Stop(reply)) => {
                let _ = reply.send(stop(threads).await);
            }
            Some(Request::Resume) => threads.borrow_mut().resume(),
            None => return,
        }
    }
}

async fn stop(threads: &RefCell<Threads>) -> bool {
    let began = Instant::now();
    threads.borrow_mut().until.get_or_insert(began + MAX_PAUSE);
    while began.elapsed() < STOP_TIMEOUT {
        let Some(moved) = threads.borrow_mut().survey() else {
            return true;
        };
        for tid in &moved {
            threads.borrow_mut().seize(*tid, began.elapsed());
        }
        if moved.is_empty() {
            tokio::task::yield_now().await;
        } else {
            sleep(SURVEY_EVERY).await;
        }
    }
    false
}

impl Threads {
    /// Notes the start of a process, which can be gone again before the next survey.
    pub(super) const fn note_start(&mut self) {
        self.is_disturbed = true;
    }

    pub(super) fn note_end(&mut self, tid: i32) {
        self.seized.remove(&tid);
    }

    /// Returns `None` if no program has run since the last survey, and otherwise the threads that have
    /// run and can go on.
    fn survey(&mut self) -> Option<Vec<i32>> {
        let looks: BTreeMap<i32, Look> = table::threads()
            .into_iter()
            .map(|tid| (tid, self.look(tid)))
            .collect();
        let moved: Vec<i32> = looks
            .iter()
            .filter(|(tid, look)| match look {
                Look::Held | Look::Stopped(_) => false,
                Look::Asleep(_) => self.looks.get(tid) != Some(look),
                Look::Moving => true,
            })
            .map(|(tid, _)| *tid)
            .collect();
        let is_still = !self.is_disturbed && moved.is_empty() && looks == self.looks;
        // A thread that calls `exec` takes the ID of its process.
        self.seized
            .retain(|tid, _| looks.contains_key(tid) || Status::of(*tid).exists());
        self.looks = looks;
        self.is_disturbed = false;
        (!is_still).then_some(moved)
    }

    fn look(&self, tid: i32) -> Look {
        let seized = self.seized.get(&tid);
        if seized.is_some_and(|repetition| repetition.is_some() || trace::stop_of(tid).is_some()) {
            return Look::Held;
        }
        let status = Status::of(tid);
        let switches = status.number("voluntary_ctxt_switches:")
            + status.number("nonvoluntary_ctxt_switches:");
        match status.field("State:").chars().next() {
            Some('Z' | 'X') => Look::Held,
            // Unless it is told to hold the thread, the supervisor lets it go on soon.
            Some('t') if supervision::is_on() => Look::Asleep(switches),
            Some('T' | 't') => Look::Stopped(switches),
            Some('S' | 'D' | 'I') if !gvisor::is_kernel() => {
                // A thread has these states also on its way to a sleep that it then finds unnecessary.
                let call = read_kernel_file(&format!("/proc/{tid}/task/{tid}/syscall"));
                match call.split_ascii_whitespace().next() {
                    Some("running") => Look::Moving,
                    // It stops as soon as the call returns.
                    Some(call)
                        if is_traced_by_warden(&status)
                            && call.parse().is_ok_and(|call| FLUSHES.contains(&call)) =>
                    {
                        Look::Held
                    }
                    _ => Look::Asleep(switches),
                }
            }
            // In gVisor too, it stops when its call returns. A `vfork` does not while its child is held.
            Some('D') if is_traced_by_warden(&status) => Look::Asleep(0),
            _ => Look::Moving,
        }
    }

    /// Makes a thread stop soon, for which the pause has `waited` already.
    fn seize(&mut self, tid: i32, waited: Duration) {
        if supervision::is_on() {
            return supervision::hold(tid);
        }
        if trace::seize(tid) {
            self.seized.insert(tid, None);
            return;
        }
        // A thread has only one tracer. If that stands still, the thread stops at its next signal.
        let status = Status::of(tid);
        let debugger = status.number("TracerPid:") as i32;
        let blocked = u64::from_str_radix(status.field("SigBlk:"), 16).unwrap_or(0);
        let is_deaf = blocked & (1 << (libc::SIGURG - 1)) != 0 && waited >= BLOCKING_TIMEOUT;
        match self.looks.get(&debugger) {
            Some(Look::Held | Look::Stopped(_)) if is_deaf => {
                self.signalled.insert(tid);
                trace::signal(tid, libc::SIGSTOP);
            }
            // Programs ignore it unless they ask for it, and debuggers pass it on in silence.
            Some(Look::Held | Look::Stopped(_)) => trace::signal(tid, libc::SIGURG),
            Some(Look::Asleep(_) | Look::Moving) if trace::seize(debugger) => {
                self.seized.insert(debugger, None);
            }
            _ => {}
        }
    }

    fn resume(&mut self) {
        self.until = None;
        self.is_disturbed = true;
        supervision::release();
        // After this, `SIGSTOP` has no effect even if the debugger passes it on.
        for tid in std::mem::take(&mut self.signalled) {
            trace::signal(tid, libc::SIGCONT);
        }
        for tid in Vec::from_iter(self.seized.keys().copied()) {
            self.attend(tid);
        }
    }

    /// Lets a thread that has stopped for the warden go on, unless there is a pause.
    pub(super) fn attend(&mut self, tid: i32) {
        let Some(stop) = trace::stop_of(tid) else {
            return;
        };
        let repetition = self.seized.remove(&tid).flatten();
        let mut repetition = repetition.and_then(|repetition| repetition.follow(tid, stop));
        if repetition.is_none() && self.until.is_none() {
            self.is_disturbed = true;
            repetition = calls::mend(tid, stop);
            if repetition.is_none() {
                return trace::detach(tid, stop);
            }
        }
        self.seized.insert(tid, repetition);
    }
}

/// Answers `PTRACE_TRACEME` of a child of the warden without carrying it out, because a pause cannot
/// interrupt a thread that is traced in this way. Programs make that call to detect a debugger.
pub(super) fn answer_traceme(call: Intercepted) {
    let status = Status::of(call.tid().cast_signed());
    let has_debugger = status.number("TracerPid:") != 0 && !is_traced_by_warden(&status);
    if status.number("PPid:") == u64::from(std::process::id()) && !has_debugger {
        call.finish(Ok(0));
    }
}

fn is_traced_by_warden(status: &Status) -> bool {
    status.number("TracerPid:") == u64::from(std::process::id())
}
