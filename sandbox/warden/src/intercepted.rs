//! System calls that a filter has passed to its listener (`SECCOMP_RET_USER_NOTIF`).

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::Arc;

use rustix::fs::OFlags;
use rustix::io::Errno;

/// A call whose thread waits. Dropping it lets the kernel carry it out, unless it has got a result.
pub(crate) struct Intercepted {
    listener: Arc<OwnedFd>,
    call: libc::seccomp_notif,
    result: Option<Result<i64, Errno>>,
}

impl Intercepted {
    /// Waits for the next call. Returns `None` if the listener has failed.
    pub(crate) fn receive(listener: &Arc<OwnedFd>) -> Option<Self> {
        let request = libc::SECCOMP_IOCTL_NOTIF_RECV;
        loop {
            // SAFETY: the structure consists of integers, and is the one that this request fills.
            unsafe {
                let mut call: libc::seccomp_notif = std::mem::zeroed();
                if libc::ioctl(listener.as_raw_fd(), request, &raw mut call) == 0 {
                    return Some(Self {
                        listener: Arc::clone(listener),
                        call,
                        result: None,
                    });
                }
            }
            match Errno::from_io_error(&io::Error::last_os_error()) {
                // A signal has withdrawn the call, or was for the receiver.
                Some(Errno::NOENT | Errno::INTR) => {}
                _ => return None,
            }
        }
    }

    pub(crate) fn number(&self) -> libc::c_long {
        self.call.data.nr.into()
    }

    pub(crate) const fn arguments(&self) -> [u64; 6] {
        self.call.data.args
    }

    pub(crate) const fn tid(&self) -> u32 {
        self.call.pid
    }

    /// Opens the memory of its process.
    pub(crate) fn memory(&self) -> io::Result<File> {
        let path = format!("/proc/{}/mem", self.tid());
        let memory = File::options().read(true).write(true).open(path)?;
        self.check_waiting().map(|()| memory)
    }

    /// Returns an error if the thread no longer waits. Its ID may be that of another one then.
    pub(crate) fn check_waiting(&self) -> io::Result<()> {
        let listener = self.listener.as_raw_fd();
        let request = libc::SECCOMP_IOCTL_NOTIF_ID_VALID;
        // SAFETY: the pointer is to a live value of the type that this request reads.
        match unsafe { libc::ioctl(listener, request, &raw const self.call.id) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    }

    /// Gives its process a descriptor, in place of `target` or with a free number. Returns the number.
    pub(crate) fn add_descriptor(
        &self,
        source: &OwnedFd,
        target: Option<u32>,
        flags: OFlags,
    ) -> Result<i64, Errno> {
        let addition = libc::seccomp_notif_addfd {
            id: self.call.id,
            flags: target.map_or(0, |_| libc::SECCOMP_ADDFD_FLAG_SETFD as u32),
            srcfd: source.as_raw_fd().cast_unsigned(),
            newfd: target.unwrap_or(0),
            newfd_flags: (flags & OFlags::CLOEXEC).bits(),
        };
        let request = libc::SECCOMP_IOCTL_NOTIF_ADDFD;
        // SAFETY: the pointer is to a live value of the type that this request reads.
        match unsafe { libc::ioctl(self.listener.as_raw_fd(), request, &raw const addition) } {
            ..0 => Err(Errno::from_io_error(&io::Error::last_os_error()).unwrap_or(Errno::IO)),
            number => Ok(number.into()),
        }
    }

    /// Keeps the call from the kernel, even if it is dropped.
    pub(crate) const fn refuse_unless_finished(&mut self, errno: Errno) {
        self.result = Some(Err(errno));
    }

    /// Ends the call with a result, without the kernel.
    pub(crate) fn finish(mut self, result: Result<i64, Errno>) {
        self.result = Some(result);
    }
}

impl Drop for Intercepted {
    fn drop(&mut self) {
        let mut answer = libc::seccomp_notif_resp {
            id: self.call.id,
            val: 0,
            error: 0,
            flags: 0,
        };
        match self.result {
            None => answer.flags = libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32,
            Some(Ok(value)) => answer.val = value,
            Some(Err(errno)) => answer.error = -errno.raw_os_error(),
        }
        let listener = self.listener.as_raw_fd();
        // SAFETY: the pointer is to a live value of the type that this request reads.
        unsafe { libc::ioctl(listener, libc::SECCOMP_IOCTL_NOTIF_SEND, &raw mut answer) };
    }
}
