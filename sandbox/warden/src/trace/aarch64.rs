//! Registers of a system call on arm64.
//!
//! Before a thread stops, the kernel forgets that it was in a call, and the result has replaced the first
//! argument. So a call is recognized by the instruction before the thread's next one. The kernel still
//! has the argument, and [`first_argument`] asks for it.
//!
//! A thread that has just returned from a signal handler looks the same, but the argument is lost. It
//! is left alone, because the signal has interrupted its call, not the pause.

use std::fs::File;
use std::os::unix::fs::FileExt;

use super::Registers;
use super::calls::Call;

/// The kernel has decided about a restart before the stop, so no result causes one.
pub(crate) const RESTARTS_AFTER_STOP: bool = false;
/// The instruction `svc #0`.
const SVC: [u8; 4] = 0xd400_0001_u32.to_le_bytes();
/// Sizes that the frame of a signal stays within, with and without large vector registers, in bytes.
const FRAME_SIZES: [usize; 3] = [16 << 10, 8 << 10, 4688];

/// Returns the call from which a thread is returning, if it is one that a pause can disturb.
pub(crate) fn call(tid: i32, registers: &Registers) -> Option<Call> {
    let number = registers.regs[8].cast_signed();
    let kinds = descriptor_kinds(number)?;
    let memory = File::open(format!("/proc/{tid}/mem")).ok()?;
    let mut instruction = [0; SVC.len()];
    let address = registers.pc.checked_sub(SVC.len() as u64)?;
    memory.read_exact_at(&mut instruction, address).ok()?;
    if instruction != SVC || has_left_handler(&memory, registers) {
        return None;
    }

    // A kernel that reported the register instead would make the result pass for a descriptor.
    let first = first_argument(tid).filter(|first| *first != registers.regs[0])?;
    // A handler with a stack of its own leaves no frame to find, so the argument must also make sense.
    if !kinds.is_empty() {
        let target = std::fs::read_link(format!("/proc/{tid}/fd/{first}")).ok()?;
        let target = target.to_string_lossy();
        kinds.iter().find(|kind| target.starts_with(**kind))?;
    }
    let [_, second, third, fourth, ..] = registers.regs;
    Some(Call {
        number,
        arguments: [first, second, third, fourth],
        result: result(registers),
    })
}

/// Returns how `/proc` can begin to name the descriptor of a call that a stop disturbs, according to
/// signal(7). The list is empty if the call has no descriptor.
const fn descriptor_kinds(number: libc::c_long) -> Option<&'static [&'static str]> {
    Some(match number {
        libc::SYS_epoll_pwait | libc::SYS_epoll_pwait2 => &["anon_inode:[eventpoll]"],
        libc::SYS_read | libc::SYS_write => &["socket:", "pipe:", "/"],
        libc::SYS_accept
        | libc::SYS_accept4
        | libc::SYS_connect
        | libc::SYS_readv
        | libc::SYS_recvfrom
        | libc::SYS_recvmsg
        | libc::SYS_recvmmsg
        | libc::SYS_sendto
        | libc::SYS_sendmsg
        | libc::SYS_sendmmsg
        | libc::SYS_writev => &["socket:"],
        libc::SYS_getrandom
        | libc::SYS_io_getevents
        | libc::SYS_rt_sigtimedwait
        | libc::SYS_semop
        | libc::SYS_semtimedop => &[],
        _ => return None,
    })
}

/// Returns the first argument of a thread's last call. This needs Linux 5.3.
///
/// The kernel reports arguments only for some kinds of stop, so the stop is labelled as one of a seccomp
/// filter meanwhile. Setting the call's number for `/proc` would make newer kernels discard the argument.
fn first_argument(tid: i32) -> Option<u64> {
    // SAFETY: the structures consist of integers, and are those that these requests read and fill.
    unsafe {
        let mut stop: libc::siginfo_t = std::mem::zeroed();
        if libc::ptrace(libc::PTRACE_GETSIGINFO, tid, 0_usize, &raw mut stop) != 0 {
            return None;
        }
        let mut label: libc::siginfo_t = std::mem::zeroed();
        label.si_signo = libc::SIGTRAP;
        label.si_code = libc::SIGTRAP | (libc::PTRACE_EVENT_SECCOMP << 8);

        let mut call: libc::ptrace_syscall_info = std::mem::zeroed();
        libc::ptrace(libc::PTRACE_SETSIGINFO, tid, 0_usize, &raw const label);
        libc::ptrace(
            libc::PTRACE_GET_SYSCALL_INFO,
            tid,
            size_of_val(&call),
            &raw mut call,
        );
        libc::ptrace(libc::PTRACE_SETSIGINFO, tid, 0_usize, &raw const stop);
        (call.op == libc::PTRACE_SYSCALL_INFO_SECCOMP).then_some(call.u.seccomp.args[0])
    }
}

/// Returns whether the frame of a signal with these registers lies below the stack pointer.
fn has_left_handler(memory: &File, registers: &Registers) -> bool {
    let saved = registers
        .regs
        .into_iter()
        .chain([registers.sp, registers.pc]);
    let saved = Vec::from_iter(saved.flat_map(u64::to_ne_bytes));
    // The stack can end within the larger sizes.
    let stack = FRAME_SIZES.into_iter().find_map(|size| {
        let mut bytes = vec![0; size];
        memory
            .read_exact_at(&mut bytes, registers.sp.checked_sub(size as u64)?)
            .ok()?;
        Some(bytes)
    });
    stack.is_some_and(|stack| {
        stack
            .windows(saved.len())
            .step_by(8)
            .any(|found| found == saved)
    })
}

pub(crate) const fn result(registers: &Registers) -> i64 {
    registers.regs[0].cast_signed()
}

pub(crate) const fn with_result(mut registers: Registers, result: i64) -> Registers {
    registers.regs[0] = result.cast_unsigned();
    registers
}

/// Returns registers with which the thread makes its call again.
pub(crate) fn repeating(mut registers: Registers, arguments: [u64; 4]) -> Registers {
    registers.regs[..arguments.len()].copy_from_slice(&arguments);
    registers.pc -= SVC.len() as u64;
    registers
}

/// Returns the number and the arguments of the call that a thread is entering.
pub(crate) fn entered(registers: &Registers) -> (libc::c_long, [u64; 6]) {
    // The kernel ignores the upper half of the number.
    let number = registers.regs[8] as i32;
    (
        number.into(),
        std::array::from_fn(|index| registers.regs[index]),
    )
}

pub(crate) fn with_arguments(mut registers: Registers, arguments: [u64; 6]) -> Registers {
    registers.regs[..arguments.len()].copy_from_slice(&arguments);
    registers
}

/// Makes a thread enter another call with these registers, or with the number -1 none.
pub(crate) fn enter(tid: i32, number: libc::c_long, registers: Registers) {
    const NT_ARM_SYSTEM_CALL: usize = 0x404;
    let mut number = number as libc::c_int;
    let mut place = libc::iovec {
        iov_base: (&raw mut number).cast(),
        iov_len: size_of_val(&number),
    };
    super::set_registers(tid, &registers);
    // SAFETY: the request only reads the number.
    unsafe {
        libc::ptrace(
            libc::PTRACE_SETREGSET,
            tid,
            NT_ARM_SYSTEM_CALL,
            &raw mut place,
        )
    };
}

/// Returns the registers that a thread had just before it entered its call.
pub(crate) const fn before_call(mut registers: Registers) -> Registers {
    registers.pc -= SVC.len() as u64;
    registers
}
