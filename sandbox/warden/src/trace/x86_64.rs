//! Registers of a system call on x86-64.

use super::Registers;
use super::calls::Call;

/// The kernel looks at the result of a call after a stop, so the warden can still ask for a restart.
pub(crate) const RESTARTS_AFTER_STOP: bool = true;
/// Result that makes the kernel restart a call.
const RESTART: i64 = -513;
/// Code segment of programs with 64 bits. Others have other calls.
const CODE_64: u64 = 0x33;

/// Returns the call from which a thread is returning.
pub(crate) fn call(_tid: i32, registers: &Registers) -> Option<Call> {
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

pub(crate) const fn result(registers: &Registers) -> i64 {
    registers.rax.cast_signed()
}

pub(crate) const fn with_result(mut registers: Registers, result: i64) -> Registers {
    registers.rax = result.cast_unsigned();
    registers
}

/// Returns registers with which the thread makes its call again.
pub(crate) const fn repeating(mut registers: Registers, arguments: [u64; 4]) -> Registers {
    [registers.rdi, registers.rsi, registers.rdx, registers.r10] = arguments;
    with_result(registers, RESTART)
}

/// Returns the number and the arguments of the call that a thread is entering.
pub(crate) const fn entered(registers: &Registers) -> (libc::c_long, [u64; 6]) {
    let Registers {
        rdi,
        rsi,
        rdx,
        r10,
        r8,
        r9,
        ..
    } = *registers;
    // The kernel ignores the upper half of the number.
    (
        registers.orig_rax as i32 as libc::c_long,
        [rdi, rsi, rdx, r10, r8, r9],
    )
}

pub(crate) const fn with_arguments(registers: Registers, arguments: [u64; 6]) -> Registers {
    let [rdi, rsi, rdx, r10, r8, r9] = arguments;
    Registers {
        rdi,
        rsi,
        rdx,
        r10,
        r8,
        r9,
        ..registers
    }
}

/// Makes a thread enter another call with these registers, or with the number -1 none.
pub(crate) fn enter(tid: i32, number: libc::c_long, mut registers: Registers) {
    registers.orig_rax = number.cast_unsigned();
    super::set_registers(tid, &registers);
}

/// Returns the registers that a thread had just before it entered its call.
pub(crate) const fn before_call(mut registers: Registers) -> Registers {
    registers.rax = registers.orig_rax;
    registers.orig_rax = u64::MAX;
    registers.rip -= 2;
    registers
}
