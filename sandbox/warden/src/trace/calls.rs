//! Hides a stop for the tracer from the system call that it has interrupted.
//!
//! Linux restarts most calls by itself. But some fail with `EINTR` although no handler has run, such
//! as `epoll_wait` and `semop`; these are restarted here. Others return after a part of their bytes;
//! the thread then transfers the rest, and gets the sum as its result.

use std::os::unix::fs::{FileTypeExt, MetadataExt};

use crate::gvisor;
use crate::processes::Status;
use crate::trace::{self, Registers, Stop, processor};

/// Result that makes the kernel restart a call, unless a handler runs first.
const RESTART_UNLESS_HANDLED: i64 = -514;
/// Longest timeout that begins anew in gVisor, in milliseconds. Every pause interrupts every thread
/// there, so a longer one might never end.
const GVISOR_TIMEOUT_MS: i32 = 1000;

/// A call from which a thread is returning.
pub(crate) struct Call {
    pub(crate) number: libc::c_long,
    pub(crate) arguments: [u64; 4],
    pub(crate) result: i64,
}

/// A call that a thread makes again while the warden traces it.
#[derive(Debug)]
pub(crate) struct Repetition {
    /// Registers with which the first call would have returned.
    interrupted: Registers,
    stage: Stage,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    /// The thread is about to wait again. The warden interrupts that at once, to get a stop at which the
    /// kernel still restarts calls.
    BeforeWait,
    InWait,
    /// It is about to transfer the rest of a `read`, `write`, `send` or `getrandom`.
    BeforeTransfer,
    InTransfer,
}

/// Prepares a thread that has stopped for going on. If a repetition is returned, the thread runs already.
pub(crate) fn mend(tid: i32, stop: Stop) -> Option<Repetition> {
    if stop == Stop::Call {
        return None;
    }
    let interrupted = trace::registers(tid)?;
    let call = processor::call(tid, &interrupted)?;
    if is_interrupted_wait(&call) && processor::RESTARTS_AFTER_STOP {
        trace::set_registers(
            tid,
            &processor::with_result(interrupted, RESTART_UNLESS_HANDLED),
        );
        return None;
    }

    // A thread that is traced also stops for the signals that it ignores.
    let is_unnoticed = match stop {
        Stop::Signal(signal) => !is_handled(tid, signal),
        stop => stop == Stop::Interrupt,
    };
    if !is_unnoticed || gvisor::is_kernel() {
        return None;
    }

    let [first, second, third, fourth] = call.arguments;
    let done = call.result.cast_unsigned();
    let is_within = |wanted: u64| (1..wanted.cast_signed()).contains(&call.result);
    let (arguments, stage) = if is_interrupted_wait(&call) {
        (call.arguments, Stage::BeforeWait)
    } else if call.number == libc::SYS_getrandom && is_within(second) {
        (
            [first.wrapping_add(done), second - done, third, fourth],
            Stage::BeforeTransfer,
        )
    } else if is_within(third)
        && (matches!(call.number, libc::SYS_write | libc::SYS_sendto)
            || call.number == libc::SYS_read && is_endless(tid, first as i32))
    {
        (
            [first, second.wrapping_add(done), third - done, fourth],
            Stage::BeforeTransfer,
        )
    } else {
        return None;
    };
    trace::set_registers(tid, &processor::repeating(interrupted, arguments));
    trace::run_to_call(tid, stop);
    Some(Repetition { interrupted, stage })
}

/// Returns whether a thread's process has a handler for a signal.
fn is_handled(tid: i32, signal: libc::c_int) -> bool {
    let handled = u64::from_str_radix(Status::of(tid).field("SigCgt:"), 16).unwrap_or(0);
    handled & (1 << (signal - 1)) != 0
}

/// Returns whether a call has failed with `EINTR`, and can begin anew.
fn is_interrupted_wait(call: &Call) -> bool {
    const POLLS: &[libc::c_long] = &[
        libc::SYS_epoll_pwait,
        #[cfg(target_arch = "x86_64")]
        libc::SYS_epoll_wait,
    ];
    // gVisor lets these fail even if their socket has no timeout.
    const SOCKET_WAITS: &[libc::c_long] = &[
        libc::SYS_accept,
        libc::SYS_accept4,
        libc::SYS_recvfrom,
        libc::SYS_recvmsg,
        libc::SYS_recvmmsg,
    ];
    if call.result != -i64::from(libc::EINTR) {
        false
    } else if gvisor::is_kernel() {
        SOCKET_WAITS.contains(&call.number)
            || POLLS.contains(&call.number) && call.arguments[3] as i32 <= GVISOR_TIMEOUT_MS
    } else {
        call.number != libc::SYS_close
    }
}

/// Returns whether a descriptor is `/dev/zero`, `/dev/full`, `/dev/random` or `/dev/urandom`.
fn is_endless(tid: i32, descriptor: i32) -> bool {
    std::fs::metadata(format!("/proc/{tid}/fd/{descriptor}")).is_ok_and(|file| {
        file.file_type().is_char_device()
            && [5, 7, 8, 9]
                .map(|minor| libc::makedev(1, minor))
                .contains(&file.rdev())
    })
}

impl Repetition {
    /// Handles the next stop of the thread. Either the thread runs on with its call, or it stays stopped
    /// and needs the warden no longer.
    pub(crate) fn follow(self, tid: i32, stop: Stop) -> Option<Self> {
        match (self.stage, stop) {
            (Stage::BeforeWait, Stop::Call) => {
                trace::interrupt(tid);
                trace::run_to_call(tid, stop);
                return Some(Self {
                    stage: Stage::InWait,
                    ..self
                });
            }
            (Stage::BeforeTransfer, Stop::Call) => {
                trace::run_to_call(tid, stop);
                return Some(Self {
                    stage: Stage::InTransfer,
                    ..self
                });
            }
            // A signal has come first, and would have interrupted the call as well.
            (Stage::BeforeWait | Stage::BeforeTransfer, _) => {
                trace::set_registers(tid, &self.interrupted);
            }
            (Stage::InWait, _) => {
                let registers = trace::registers(tid)?;
                if processor::result(&registers) == -i64::from(libc::EINTR) {
                    trace::set_registers(
                        tid,
                        &processor::with_result(registers, RESTART_UNLESS_HANDLED),
                    );
                }
            }
            (Stage::InTransfer, _) => {
                let more = processor::result(&trace::registers(tid)?).max(0);
                let all = processor::result(&self.interrupted) + more;
                trace::set_registers(tid, &processor::with_result(self.interrupted, all));
            }
        }
        None
    }
}
