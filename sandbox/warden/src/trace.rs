//! The calls of `ptrace`. Each can fail because its thread was killed meanwhile, and then nothing is
//! left to do.

pub(crate) mod calls;
#[cfg_attr(target_arch = "aarch64", path = "trace/aarch64.rs")]
#[cfg_attr(target_arch = "x86_64", path = "trace/x86_64.rs")]
pub(crate) mod processor;

use libc::{c_int, c_uint};

/// Code of a stop at a system call, with `PTRACE_O_TRACESYSGOOD`.
pub(crate) const AT_CALL: c_int = libc::SIGTRAP | 0x80;

pub(crate) type Registers = libc::user_regs_struct;

/// Reason why a traced thread has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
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
pub(crate) fn request(request: c_uint, tid: i32, argument: c_int) -> bool {
    // SAFETY: these requests read and write no memory of this process.
    unsafe { libc::ptrace(request, tid, 0_usize, argument as usize) == 0 }
}

/// Becomes the tracer of a thread, and interrupts it. Returns `false` if that is not allowed.
pub(crate) fn seize(tid: i32) -> bool {
    request(libc::PTRACE_SEIZE, tid, libc::PTRACE_O_TRACESYSGOOD) && interrupt(tid)
}

/// Makes a traced thread leave any wait, and stop.
pub(crate) fn interrupt(tid: i32) -> bool {
    request(libc::PTRACE_INTERRUPT, tid, 0)
}

/// Returns why a thread has stopped, if it has and the warden is its tracer.
pub(crate) fn stop_of(tid: i32) -> Option<Stop> {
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
pub(crate) fn detach(tid: i32, stop: Stop) {
    request(libc::PTRACE_DETACH, tid, stop.signal());
}

/// Sends a signal to one thread.
pub(crate) fn signal(tid: i32, signal: c_int) {
    // SAFETY: the call takes only numbers.
    unsafe { libc::syscall(libc::SYS_tkill, tid, signal) };
}

/// Lets a thread that has stopped go on, and stays its tracer.
pub(crate) fn resume(tid: i32, stop: Stop) {
    match stop {
        // It goes on only after `SIGCONT`.
        Stop::Group => request(libc::PTRACE_LISTEN, tid, 0),
        _ => request(libc::PTRACE_CONT, tid, stop.signal()),
    };
}

/// Returns the thread that an event is about: the new one, or after `exec` the former ID.
pub(crate) fn thread_of_event(tid: i32) -> Option<i32> {
    let mut message: libc::c_ulong = 0;
    // SAFETY: the pointer is to a live value of the type that this request fills.
    let result = unsafe { libc::ptrace(libc::PTRACE_GETEVENTMSG, tid, 0_usize, &raw mut message) };
    (result == 0).then_some(message as i32)
}

/// Lets a thread that has stopped run until it enters or leaves a system call.
pub(crate) fn run_to_call(tid: i32, stop: Stop) {
    request(libc::PTRACE_SYSCALL, tid, stop.signal());
}

/// Returns the registers of a thread. A program with 32 bits has fewer, and gives `None`.
pub(crate) fn registers(tid: i32) -> Option<Registers> {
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

pub(crate) fn set_registers(tid: i32, registers: &Registers) {
    let mut place = libc::iovec {
        iov_base: std::ptr::from_ref(registers).cast_mut().cast(),
        iov_len: size_of::<Registers>(),
    };
    let set = libc::NT_PRSTATUS as usize;
    // SAFETY: the request only reads the structure, and at most its size.
    unsafe { libc::ptrace(libc::PTRACE_SETREGSET, tid, set, &raw mut place) };
}
