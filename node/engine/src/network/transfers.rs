//! Connections of a job, as its result shows them, and the bytes that they transfer.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};

use quorun_model::job::network::{ConnectionOutcome, Connections, MAX_CONNECTIONS, OTHER_HOSTS};
use quorun_sandbox::relay::{Endpoint, Socket, Waiting};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use super::refused::{RefusedHosts, Refuser};

/// Connections of a job. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Transfers {
    inner: Arc<Mutex<Inner>>,
    max_bytes: u64,
    refused: RefusedHosts,
}

#[derive(Debug)]
struct Inner {
    /// Number of bytes that the job can still transfer.
    left: u64,
    connections: Vec<Connections>,
}

impl Transfers {
    /// Creates an empty list for a job that can transfer so many bytes. The host at which it reaches
    /// that limit is added to `refused`.
    pub fn new(max_bytes: u64, refused: RefusedHosts) -> Self {
        let inner = Inner {
            left: max_bytes,
            connections: Vec::new(),
        };
        Self {
            inner: Arc::new(Mutex::new(inner)),
            max_bytes,
            refused,
        }
    }

    /// Says that the job has reached its limit.
    pub fn limit_message(&self) -> String {
        let mebibytes = self.max_bytes >> 20;
        format!("the job has transferred {mebibytes} MiB, the most that --max-network-mb allows")
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether the job can transfer more.
    pub fn has_room(&self) -> bool {
        self.inner().left > 0
    }

    /// Returns the connections so far.
    pub fn connections(&self) -> Vec<Connections> {
        self.inner().connections.clone()
    }

    /// Records a connection. Returns the index of its entry.
    pub fn record(&self, host: &str, port: u16, outcome: ConnectionOutcome) -> usize {
        self.inner().record(host, port, outcome)
    }

    /// Counts the bytes of a stream in the entry of its connection.
    pub fn counted<S>(&self, stream: S, entry: usize) -> Counted<S> {
        Counted {
            stream,
            transfers: self.clone(),
            entry,
        }
    }

    /// Counts transferred bytes. Returns an error if the job has reached its limit.
    pub fn count(&self, entry: usize, sent: usize, received: usize) -> io::Result<()> {
        let mut inner = self.inner();
        let Some(connections) = inner.connections.get_mut(entry) else {
            return Ok(());
        };
        connections.sent += sent as u64;
        connections.received += received as u64;
        let had_room = inner.left > 0;
        inner.left = inner.left.saturating_sub((sent + received) as u64);
        if inner.left > 0 {
            return Ok(());
        }
        if had_room {
            let Connections { host, port, .. } = inner.connections[entry].clone();
            inner.record(&host, port, ConnectionOutcome::OverLimit);
            self.refused.add(&host, Refuser::Node(self.limit_message()));
        }
        Err(io::Error::other("the job has reached its limit"))
    }
}

impl Inner {
    fn record(&mut self, host: &str, port: u16, outcome: ConnectionOutcome) -> usize {
        let (mut host, mut port) = (host, port);
        let mut found = self.position(host, port, outcome);
        // One entry of each outcome is for all other hosts.
        if found.is_none() && self.connections.len() >= MAX_CONNECTIONS - OUTCOMES {
            (host, port) = (OTHER_HOSTS, 0);
            found = self.position(host, port, outcome);
        }
        let index = found.unwrap_or_else(|| {
            self.connections.push(Connections {
                host: host.to_owned(),
                port,
                outcome,
                count: 0,
                sent: 0,
                received: 0,
            });
            self.connections.len() - 1
        });
        self.connections[index].count += 1;
        index
    }

    fn position(&self, host: &str, port: u16, outcome: ConnectionOutcome) -> Option<usize> {
        let is = |entry: &Connections| {
            entry.outcome == outcome && entry.port == port && entry.host == host
        };
        self.connections.iter().position(is)
    }
}

/// Number of different outcomes.
const OUTCOMES: usize = 4;

/// A stream to a host whose bytes are counted.
#[derive(Debug)]
pub struct Counted<S> {
    stream: S,
    transfers: Transfers,
    entry: usize,
}

impl Counted<TcpStream> {
    /// Returns the stream as the last leg of a tunnel.
    pub fn into_endpoint(self) -> io::Result<Counted<Socket>> {
        Ok(self
            .transfers
            .counted(Socket::new(self.stream)?, self.entry))
    }
}

impl Endpoint for Counted<Socket> {
    fn peer_gone(&self) -> Waiting {
        self.stream.peer_gone()
    }

    fn delivered(&self) -> Waiting {
        self.stream.delivered()
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Counted<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        let length = buffer.filled().len() - before;
        Poll::Ready(self.transfers.count(self.entry, 0, length))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Counted<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &[u8],
    ) -> Poll<io::Result<usize>> {
        let length = ready!(Pin::new(&mut self.stream).poll_write(context, buffer))?;
        self.transfers.count(self.entry, length, 0)?;
        Poll::Ready(Ok(length))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[test]
    fn entries_are_bounded() {
        let transfers = Transfers::new(1, RefusedHosts::default());
        for number in 0..1000 {
            transfers.record(&format!("h{number}"), 80, ConnectionOutcome::Refused);
            transfers.record("same", 80, ConnectionOutcome::Connected);
        }
        for outcome in [ConnectionOutcome::Failed, ConnectionOutcome::OverLimit] {
            transfers.record("late", 80, outcome);
        }
        let all = transfers.connections();
        assert!(all.len() <= MAX_CONNECTIONS, "{}", all.len());
        assert_eq!(all.iter().map(|entry| entry.count).sum::<u64>(), 2002);
        let others = |entry: &&Connections| entry.host == OTHER_HOSTS;
        assert_eq!(all.iter().filter(others).count(), 3);
        assert_eq!(all[1].count, 1000);
    }

    #[tokio::test]
    async fn bytes_are_counted_up_to_limit() {
        let refused = RefusedHosts::default();
        let transfers = Transfers::new(10, refused.clone());
        let entry = transfers.record("a", 1, ConnectionOutcome::Connected);
        let (near, mut far) = tokio::io::duplex(100);
        let mut stream = transfers.counted(near, entry);
        stream.write_all(b"1234").await.unwrap();
        far.write_all(b"123").await.unwrap();
        stream.read_exact(&mut [0; 3]).await.unwrap();
        assert!(transfers.has_room());
        stream.write_all(b"567").await.unwrap_err();
        stream.write_all(b"8").await.unwrap_err();
        assert!(!transfers.has_room());
        let all = transfers.connections();
        assert_eq!((all[0].sent, all[0].received), (8, 3));
        assert_eq!(
            (all[1].outcome, all[1].count),
            (ConnectionOutcome::OverLimit, 1)
        );
        assert_eq!(all.len(), 2);
        assert!(matches!(refused.list(false)["a"], Refuser::Node(_)));
    }
}
