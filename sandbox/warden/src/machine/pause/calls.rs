//! Hides a pause from the system call that it has interrupted, on x86-64.
//!
//! Linux restarts most calls by itself. But some fail with `EINTR` although no handler has run, such
//! as `epoll_wait` and `semop`; these are restarted here. Others return after a part of their bytes;
//! the thread then transfers the rest, and gets the sum as its result.

use std::os::unix::fs::{FileTypeExt, MetadataExt};

use super::trace::{self, Stop};
use crate::gvisor;

/// Results that make the kernel restart a call: always, or unless a handler runs first.
const RESTART: i64 = -513;
const RESTART_UNLESS_HANDLED: i64 = -514;
/// Code segment of programs with 64 bits. Others have other calls.
const CODE_64: u64 = 0x33;
/// Longest timeout that begins anew in gVisor, in milliseconds. Every pause interrupts every thread
/// there, so a longer one might never end.
const GVISOR_TIMEOUT_MS: i32 = 1000;

/// The rest of a `read`, `write` or `send` that a pause has cut short.
#[derive(Debug)]
pub(super) struct Transfer {
    /// Number of bytes before the pause.
    done: u64,
    /// Address to which the call returns.
    after: u64,
    has_begun: bool,
}

/// Prepares a thread that has stopped for going on. If a transfer is returned, the thread runs already.
pub(super) fn mend(tid: i32, stop: Stop) -> Option<Transfer> {
    let mut registers = trace::registers(tid).filter(|registers| registers.cs == CODE_64)?;
    // The number is negative unless the thread is returning from a call.
    let call = registers.orig_rax.cast_signed();
    let result = registers.rax.cast_signed();
    let is_within = |wanted: u64| (1..wanted.cast_signed()).contains(&result);
    let mut transfer = None;
    let code = if result == -i64::from(libc::EINTR) && stop != Stop::Call {
        let restarts = match call {
            libc::SYS_epoll_wait | libc::SYS_epoll_pwait if gvisor::is_kernel() => {
                registers.r10 as i32 <= GVISOR_TIMEOUT_MS
            }
            ..0 | libc::SYS_close => false,
            _ => !gvisor::is_kernel(),
        };
        restarts.then_some(RESTART_UNLESS_HANDLED)?
    } else if stop != Stop::Interrupt || gvisor::is_kernel() {
        return None;
    } else if call == libc::SYS_getrandom && is_within(registers.rsi) {
        RESTART
    } else if is_within(registers.rdx)
        && (matches!(call, libc::SYS_write | libc::SYS_sendto)
            || call == libc::SYS_read && is_endless(tid, registers.rdi as i32))
    {
        registers.rsi = registers.rsi.wrapping_add(registers.rax);
        registers.rdx -= registers.rax;
        transfer = Some(Transfer {
            done: registers.rax,
            after: registers.rip,
            has_begun: false,
        });
        RESTART
    } else {
        return None;
    };
    registers.rax = code.cast_unsigned();
    trace::set_registers(tid, &registers);
    transfer.inspect(|_| trace::run_to_call(tid))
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

impl Transfer {
    /// Handles the next stop of the thread. Either the thread runs on with the transfer, or it stays
    /// stopped as if its call had just returned.
    pub(super) fn follow(self, tid: i32, stop: Stop) -> Option<Self> {
        if stop == Stop::Call && !self.has_begun {
            trace::run_to_call(tid);
            return Some(Self {
                has_begun: true,
                ..self
            });
        }
        let mut registers = trace::registers(tid)?;
        // A signal that comes first would have cut the call short as well.
        let more = match self.has_begun {
            true => u64::try_from(registers.rax.cast_signed()).unwrap_or(0),
            false => 0,
        };
        registers.rax = self.done + more;
        registers.rsi = registers.rsi.wrapping_sub(self.done);
        registers.rdx = registers.rdx.wrapping_add(self.done);
        registers.rip = self.after;
        trace::set_registers(tid, &registers);
        None
    }
}
