//! Handover of descriptors from a node to a warden: their connection, and the pipes of a dialogue.
//!
//! A program can list all sockets that were created in its network namespace, with their paths. The
//! warden therefore keeps no socket of its own. It receives one end of a connection whose ends were
//! both created by the node.

use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::cmsg_space;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};

/// Sends a connection through a socket.
///
/// # Errors
/// Returns an error if the other side of the socket is closed.
pub fn send(socket: impl AsFd, connection: impl AsFd) -> io::Result<()> {
    write(socket, &[0], &[connection.as_fd()])
}

/// Waits for a connection that is sent through a socket.
///
/// # Errors
/// Returns an error if the socket is closed before.
pub fn receive(socket: impl AsFd) -> io::Result<OwnedFd> {
    let mut received = Vec::new();
    read(socket, &mut [0], &mut received)?;
    received
        .pop()
        .ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
}

/// Sends a short message with up to two descriptors. The message must not be empty.
///
/// # Errors
/// Returns an error if the other side of the socket is closed, or does not take the message.
pub fn write(socket: impl AsFd, message: &[u8], descriptors: &[BorrowedFd<'_>]) -> io::Result<()> {
    let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(2))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(descriptors));
    let sent = sendmsg(
        socket,
        &[IoSlice::new(message)],
        &mut control,
        SendFlags::NOSIGNAL,
    )?;
    match sent == message.len() {
        true => Ok(()),
        false => Err(io::ErrorKind::WriteZero.into()),
    }
}

/// Reads from a socket or a pipe, and adds the descriptors that come with the bytes.
///
/// # Errors
/// Returns the error of the read.
pub fn read(
    source: impl AsFd,
    buffer: &mut [u8],
    descriptors: &mut Vec<OwnedFd>,
) -> rustix::io::Result<usize> {
    let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(2))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let received = match recvmsg(
        &source,
        &mut [IoSliceMut::new(buffer)],
        &mut control,
        RecvFlags::CMSG_CLOEXEC,
    ) {
        Err(rustix::io::Errno::NOTSOCK) => return rustix::io::read(source, buffer),
        received => received?,
    };
    for message in control.drain() {
        if let RecvAncillaryMessage::ScmRights(sent) = message {
            descriptors.extend(sent);
        }
    }
    Ok(received.bytes)
}
