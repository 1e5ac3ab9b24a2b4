//! State of one traced thread, and the changes that the tracer makes to its calls.

use std::cell::RefCell;
use std::fs::File;
use std::rc::Rc;

use rustix::io::{Errno, Result};

use super::redirection::{self, Argument, BUFFER};
use super::thread::Thread;
use crate::trace::calls::Repetition;
use crate::trace::{self, Registers, processor};

/// `ERESTARTSYS`: the result that a tracer sees if a signal has interrupted a call.
const INTERRUPTED: i64 = -512;

/// Addresses of the unused buffers in one address space. The stack is no place for paths, because
/// that of a goroutine has no room.
type Buffers = Rc<RefCell<Vec<u64>>>;

/// State of a traced thread.
#[derive(Default)]
pub(super) struct Tracee {
    pub(super) is_warden: bool,
    pub(super) has_executed: bool,
    pub(super) memory: Option<Rc<File>>,
    pub(super) buffers: Buffers,
    pub(super) unfinished: Option<Unfinished>,
    pub(super) repetition: Option<Repetition>,
}

/// A call that the tracer has changed, with the registers that the program had given it.
pub(super) enum Unfinished {
    /// It maps a buffer. The program's call follows.
    Mapping(Registers),
    /// It has other arguments, which can point into a buffer.
    Redirected(Registers, Option<u64>),
}

impl Tracee {
    pub(super) fn memory(&mut self, tid: i32) -> Option<Rc<File>> {
        if self.memory.is_none() {
            let opened = File::options()
                .read(true)
                .write(true)
                .open(format!("/proc/{tid}/mem"));
            self.memory = opened.ok().map(Rc::new);
        }
        self.memory.clone()
    }

    /// Gives a call other arguments. If the process has no free buffer, the thread maps one first.
    pub(super) fn redirect(
        &mut self,
        thread: Thread<'_>,
        registers: &Registers,
        changes: &[(usize, Argument)],
    ) {
        let Some(buffer) = self.buffers.borrow_mut().pop() else {
            let access = (libc::PROT_READ | libc::PROT_WRITE) as u64;
            let kind = (libc::MAP_PRIVATE | libc::MAP_ANONYMOUS) as u64;
            let arguments = [0, BUFFER as u64, access, kind, u64::MAX, 0];
            processor::enter(
                thread.tid,
                libc::SYS_mmap,
                processor::with_arguments(*registers, arguments),
            );
            self.unfinished = Some(Unfinished::Mapping(*registers));
            return;
        };

        let (_, mut arguments) = processor::entered(registers);
        let content = redirection::lay_out(changes, buffer, &mut arguments);
        if content.len() > BUFFER {
            self.buffers.borrow_mut().push(buffer);
            return skip_call(thread.tid, registers, Err(Errno::NAMETOOLONG));
        }
        if let Err(errno) = thread.write(buffer, &content) {
            return skip_call(thread.tid, registers, Err(errno));
        }
        trace::set_registers(
            thread.tid,
            &processor::with_arguments(*registers, arguments),
        );
        self.unfinished = Some(Unfinished::Redirected(*registers, Some(buffer)));
    }

    /// Gives the program its registers back, on which it relies after a call.
    pub(super) fn finish_call(&self, tid: i32, unfinished: &Unfinished) -> Option<()> {
        let result = processor::result(&trace::registers(tid)?);
        let (registers, buffer) = match *unfinished {
            Unfinished::Mapping(registers) if result > 0 => {
                (processor::before_call(registers), Some(result as u64))
            }
            Unfinished::Mapping(registers) => (processor::with_result(registers, result), None),
            // A signal has come before the broker. Programs expect no `EINTR` from a file.
            Unfinished::Redirected(registers, None) if result == INTERRUPTED => {
                (processor::before_call(registers), None)
            }
            Unfinished::Redirected(registers, buffer) => {
                (processor::with_result(registers, result), buffer)
            }
        };
        self.buffers.borrow_mut().extend(buffer);
        trace::set_registers(tid, &registers);
        Some(())
    }
}

/// Ends a call with a result, without the kernel.
pub(super) fn skip_call(tid: i32, registers: &Registers, result: Result<u64>) {
    let result = result.map_or_else(|errno| -i64::from(errno.raw_os_error()), u64::cast_signed);
    processor::enter(tid, -1, processor::with_result(*registers, result));
}
