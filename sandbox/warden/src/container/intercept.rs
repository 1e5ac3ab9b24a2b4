//! System calls that wait for the warden. This needs Linux 5.6, and a container.
//!
//! | call | purpose |
//! | --- | --- |
//! | `link` | [`links`](super::links) notes its source |
//! | `sched_getaffinity` | [`processors`](super::processors) shows as many as the session has |
//! | `fallocate` | [`reserve`](super::reserve) holds it to the disk's limit |
//! | `PTRACE_TRACEME` | [`pause`](super::pause) keeps the warden from becoming a program's debugger |
//!
//! Until the warden has received a call, a signal can make it fail with `EINTR`. Linux offers nothing
//! against that, so a thread of its own receives them, and the time is a few microseconds.
//!
//! A program can change its memory and its descriptors while a call waits. So no limit depends on these,
//! and the warden does nothing for a program that the program could not do.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::Arc;

use tokio::sync::{mpsc, oneshot};

use super::capabilities;
use crate::filter::{self, Filter};
use crate::gvisor;
use crate::intercepted::Intercepted;
use crate::processes::read_kernel_file;

/// Number of received calls from which further ones stay with the kernel.
const MAX_RECEIVED: usize = 1024;
/// `SECCOMP_USER_NOTIF_FD_SYNC_WAKE_UP`: a calling thread hands its processor to the receiving one.
const SYNC_WAKE_UP: libc::c_ulong = 1;

/// Source of the calls.
pub(super) struct Listener(mpsc::Receiver<Intercepted>);

impl Listener {
    /// Installs the filter for this thread and the processes that it starts. Returns `None` if the kernel
    /// cannot do that. The receiving thread itself passes calls of `link` to `note_link`, because programs
    /// make thousands in a row.
    pub(super) fn install(
        note_link: impl Fn(&Intercepted) + Send + 'static,
    ) -> io::Result<Option<Self>> {
        let is_possible = !gvisor::is_kernel() && linux_version() >= Some((5, 6));
        if is_possible {
            let (installed, descriptor) = oneshot::channel();
            let (received, calls) = mpsc::channel(MAX_RECEIVED);
            // It begins before the filter, because it could not answer its own calls.
            capabilities::spawn_thread(capabilities::OF_RECEIVER, move || {
                if let Ok(listener) = descriptor.blocking_recv() {
                    receive(&Arc::new(listener), &received, note_link);
                }
            })?;
            if capabilities::installing(filter::intercept)
                .is_ok_and(|listener| installed.send(listener).is_ok())
            {
                return Ok(Some(Self(calls)));
            }
        }
        let filter = Filter::without_reserving().map_err(io::Error::other)?;
        capabilities::installing(|| filter.load())?;
        Ok(None)
    }

    /// Waits for the next call.
    pub(super) async fn next(&mut self) -> io::Result<Intercepted> {
        let call = self.0.recv().await;
        call.ok_or_else(|| io::Error::other("intercepted calls cannot be received"))
    }
}

/// Passes the calls on, until that fails.
fn receive(
    listener: &Arc<OwnedFd>,
    received: &mpsc::Sender<Intercepted>,
    note_link: impl Fn(&Intercepted),
) {
    let descriptor = listener.as_raw_fd();
    // SAFETY: the request takes only a number. It fails before Linux 6.6, which does no harm.
    unsafe {
        libc::ioctl(
            descriptor,
            libc::SECCOMP_IOCTL_NOTIF_SET_FLAGS,
            SYNC_WAKE_UP,
        )
    };
    while let Some(call) = Intercepted::receive(listener) {
        if filter::LINKS.contains(&call.number()) {
            note_link(&call);
        } else if received.blocking_send(call).is_err() {
            return;
        }
    }
}

pub(super) fn linux_version() -> Option<(u32, u32)> {
    let release = read_kernel_file("/proc/sys/kernel/osrelease");
    let mut numbers = release.split(|sign: char| !sign.is_ascii_digit());
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}
