//! Registers of a system call on x86-64.

use super::calls::Call;
use super::trace::Registers;

/// The kernel looks at the result of a call after a stop, so the warden can still ask for a restart.
pub(super) const RESTARTS_AFTER_STOP: bool = true;
/// Result that makes the kernel restart a call.
const RESTART: i64 = -513;
/// Code segment of programs with 64 bits. Others have other calls.
const CODE_64: u64 = 0x33;

/// Returns the call from which a thread is returning.
pub(super) fn call(_tid: i32, registers: &Registers) -> Option<Call> {
    let number = registers.orig_rax.cast_signed();
    if registers.cs != CODE_64 || number < 0 {
        return None;
    }
    Some(Call {
        number,
        arguments: [registers.rdi, registers.rsi, registers.rdx, registers.r10],
        result: result(registers),
    })
}

pub(super) const fn result(registers: &Registers) -> i64 {
    registers.rax.cast_signed()
}

pub(super) const fn with_result(mut registers: Registers, result: i64) -> Registers {
    registers.rax = result.cast_unsigned();
    registers
}

/// Returns registers with which the thread makes its call again.
pub(super) const fn repeating(mut registers: Registers, arguments: [u64; 4]) -> Registers {
    [registers.rdi, registers.rsi, registers.rdx, registers.r10] = arguments;
    with_result(registers, RESTART)
}
