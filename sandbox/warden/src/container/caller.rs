//! Tells the warden who calls `sudo`.
//!
//! gVisor answers `SO_PEERCRED` with the credentials of the process that asks, so everybody would be
//! root. There, the caller first sends a byte with its credentials, which the kernel checks.

use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd};
use std::time::Duration;

use rustix::net::sockopt::set_socket_passcred;
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, UCred, sendmsg};
use rustix::{cmsg_space, process};
use tokio::io::Interest;
use tokio::net::UnixStream;

use crate::gvisor;

/// Time in which a caller must send its credentials.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Introduces this process on a new connection to the warden.
pub(super) fn introduce(socket: impl AsFd) -> io::Result<()> {
    if gvisor::is_kernel() {
        let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmCredentials(1))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(SendAncillaryMessage::ScmCredentials(UCred {
            pid: process::getpid(),
            uid: process::geteuid(),
            gid: process::getegid(),
        }));
        sendmsg(
            socket,
            &[IoSlice::new(&[0])],
            &mut control,
            SendFlags::NOSIGNAL,
        )?;
    }
    Ok(())
}

/// Returns whether root has made a new connection.
pub(super) async fn is_root(stream: &UnixStream) -> io::Result<bool> {
    if !gvisor::is_kernel() {
        return Ok(stream.peer_cred()?.uid() == 0);
    }
    set_socket_passcred(stream, true)?;
    let reading = stream.async_io(Interest::READABLE, || read_user(stream));
    let user = tokio::time::timeout(TIMEOUT, reading).await??;
    set_socket_passcred(stream, false)?;
    Ok(user == Some(0))
}

/// Reads a byte, and returns the user who has sent it. rustix cannot hold the process number 0, which
/// gVisor gives for a sender that has ended.
fn read_user(stream: &UnixStream) -> io::Result<Option<libc::uid_t>> {
    #[repr(C)]
    struct Control(libc::cmsghdr, libc::ucred);

    let mut byte = [0];
    let mut buffer = IoSliceMut::new(&mut byte);
    // SAFETY: both consist of numbers and raw pointers.
    let (mut message, mut control): (libc::msghdr, Control) = unsafe { std::mem::zeroed() };
    message.msg_iov = (&raw mut buffer).cast();
    message.msg_iovlen = 1;
    // The credentials come first, and leave no room for descriptors.
    message.msg_control = (&raw mut control).cast();
    message.msg_controllen = size_of::<Control>() as _;
    // SAFETY: both buffers outlive the call, and an `IoSliceMut` has the layout of an `iovec`.
    let length =
        unsafe { libc::recvmsg(stream.as_raw_fd(), &raw mut message, libc::MSG_CMSG_CLOEXEC) };
    if length < 0 {
        return Err(io::Error::last_os_error());
    }
    let Control(header, sender) = control;
    Ok((length == 1 && header.cmsg_type == libc::SCM_CREDENTIALS).then_some(sender.uid))
}
