//! The calls of `ptrace`. Each can fail because its thread was killed meanwhile, and then nothing is
//! left to do.

use libc::{c_int, c_uint};

/// Code of a stop at a system call, with `PTRACE_O_TRACESYSGOOD`.
const AT_CALL: c_int = libc::SIGTRAP | 0x80;

pub(super) type Registers = libc::user_regs_struct;

/// Reason why a traced thread has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stop {
    /// The warden has interrupted it.
    Interrupt,
    /// It is about to get this signal.
    Signal(c_int),
    /// A signal has stopped its process.
    Group,
    /// It enters or leaves a system call.
    Call,
}

impl Stop {
    /// Returns the signal that the thread is about to get, or 0.
    const fn signal(self) -> c_int {
        match self {
            Self::Signal(signal) => signal,
            Self::Interrupt | Self::Group | Self::Call => 0,
        }
    }
}

/// Makes a request whose argument is a number.
fn request(request: c_uint, tid: i32, argument: c_int) -> bool {
    // SAFETY: these requests read and write no memory of this process.
    unsafe { libc::ptrace(request, tid, 0_usize, argument as usize) == 0 }
}

/// Becomes the tracer of a thread, and interrupts it. Returns `false` if that is not allowed.
pub(super) fn seize(tid: i32) -> bool {
    request(libc::PTRACE_SEIZE, tid, libc::PTRACE_O_TRACESYSGOOD) && interrupt(tid)
}

/// Makes a traced thread leave any wait, and stop.
pub(super) fn interrupt(tid: i32) -> bool {
    request(libc::PTRACE_INTERRUPT, tid, 0)
}

/// Returns why a thread has stopped, if it has and the warden is its tracer.
pub(super) fn stop_of(tid: i32) -> Option<Stop> {
    // SAFETY: the structure consists of integers, and is the one that this request fills.
    let info = unsafe {
        let mut info: libc::siginfo_t = std::mem::zeroed();
        let has_stopped = libc::ptrace(libc::PTRACE_GETSIGINFO, tid, 0_usize, &raw mut info) == 0;
        has_stopped.then_some(info)?
    };
    let is_event = info.si_code >> 8 == libc::PTRACE_EVENT_STOP;
    Some(match info.si_signo {
        libc::SIGTRAP if is_event => Stop::Interrupt,
        libc::SIGTRAP if info.si_code == AT_CALL => Stop::Call,
        _ if is_event => Stop::Group,
        signal => Stop::Signal(signal),
    })
}

/// Lets go of a thread that has stopped. It gets the signal that it was about to get.
pub(super) fn detach(tid: i32, stop: Stop) {
    request(libc::PTRACE_DETACH, tid, stop.signal());
}

/// Sends a signal to one thread.
pub(super) fn signal(tid: i32, signal: c_int) {
    // SAFETY: the call takes only numbers.
    unsafe { libc::syscall(libc::SYS_tkill, tid, signal) };
}

/// Lets a thread that has stopped run until it enters or leaves a system call.
pub(super) fn run_to_call(tid: i32, stop: Stop) {
    request(libc::PTRACE_SYSCALL, tid, stop.signal());
}

/// Returns the registers of a thread. A program with 32 bits has fewer, and gives `None`.
pub(super) fn registers(tid: i32) -> Option<Registers> {
    // SAFETY: the structure consists of integers, and the request fills at most its size.
    unsafe {
        let mut registers: Registers = std::mem::zeroed();
        let mut place = libc::iovec {
            iov_base: (&raw mut registers).cast(),
            iov_len: size_of::<Registers>(),
        };
        let set = libc::NT_PRSTATUS as usize;
        let is_read = libc::ptrace(libc::PTRACE_GETREGSET, tid, set, &raw mut place) == 0;
        (is_read && place.iov_len == size_of::<Registers>()).then_some(registers)
    }
}

pub(super) fn set_registers(tid: i32, registers: &Registers) {
    let mut place = libc::iovec {
        iov_base: std::ptr::from_ref(registers).cast_mut().cast(),
        iov_len: size_of::<Registers>(),
    };
    let set = libc::NT_PRSTATUS as usize;
    // SAFETY: the request only reads the structure, and at most its size.
    unsafe { libc::ptrace(libc::PTRACE_SETREGSET, tid, set, &raw mut place) };
}
