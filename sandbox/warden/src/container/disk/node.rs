//! The node, as the thread of the disk reaches it. All calls block.

use std::io;

use quorun_warden::protocol::channels::{Connection, Receiver, Sender};
use quorun_warden::protocol::container::Upcall;
use serde::Serialize;
use tokio::runtime::Handle;

#[derive(Clone)]
pub(super) struct Node {
    connection: Connection,
    runtime: Handle,
}

impl Node {
    pub(super) fn new(connection: Connection) -> Self {
        Self {
            connection,
            runtime: Handle::current(),
        }
    }

    pub(super) fn wait<T>(&self, future: impl Future<Output = T>) -> T {
        self.runtime.block_on(future)
    }

    pub(super) fn reply(&self, replies: &Sender, value: &impl Serialize) -> io::Result<()> {
        self.wait(replies.send(&Ok::<_, String>(value)))
    }

    pub(super) fn ask(&self, upcall: &Upcall) -> io::Result<Receiver> {
        Ok(self.wait(self.connection.open(upcall))?.receiver)
    }

    pub(super) fn next(&self, answer: &mut Receiver) -> io::Result<Vec<u8>> {
        self.wait(answer.bytes())
            .ok_or_else(|| io::Error::other("the node has not sent all of a checkpoint"))
    }
}
