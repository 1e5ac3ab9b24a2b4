//! Connections that the programs of a run open to the network.

use std::collections::HashMap;
use std::fmt;
use std::pin::pin;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::{BoxFuture, Either, join, select};
use quorun_warden::protocol::network::{MAX_CONNECTIONS, Message, Traffic, WINDOW};
use quorun_warden::protocol::relay::{Endpoint, GRACE, Pipe};
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::SandboxError;

/// Maximum number of bytes in a message to the warden.
const PART: usize = WINDOW / 4;

/// Number of messages to the warden that wait to be sent.
const WAITING: usize = 16;

type Serve = dyn Fn(Box<dyn Endpoint>) -> BoxFuture<'static, ()> + Send + Sync;

/// Network of a job: a function that serves a connection of its programs. The future that it returns is
/// dropped when the run ends.
#[derive(Clone)]
pub struct Network {
    serve: Arc<Serve>,
    /// Hosts that programs can reach beside those that they have asked for.
    pub implied_hosts: Vec<String>,
}

impl Network {
    /// Creates a network from a function that serves one connection.
    pub fn new(
        serve: impl Fn(Box<dyn Endpoint>) -> BoxFuture<'static, ()> + Send + Sync + 'static,
    ) -> Self {
        Self {
            serve: Arc::new(serve),
            implied_hosts: Vec::new(),
        }
    }

    /// Names the hosts on the node's loopback that a session reaches by a wildcard.
    #[must_use]
    pub fn with_implied_hosts(self, implied_hosts: Vec<String>) -> Self {
        Self {
            implied_hosts,
            ..self
        }
    }

    /// Serves a program's connection to the proxy.
    pub fn serve(&self, connection: Box<dyn Endpoint>) -> BoxFuture<'static, ()> {
        (self.serve)(connection)
    }
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Network").finish_non_exhaustive()
    }
}

/// Connections of a run. They end when this is dropped.
#[derive(Debug)]
pub(super) struct Connections {
    network: Network,
    open: HashMap<u32, Connection>,
    tasks: JoinSet<u32>,
    to_warden: (mpsc::Sender<Traffic>, mpsc::Receiver<Traffic>),
}

/// Returns the next message for the warden, if the programs have a network.
pub(super) async fn next(connections: &mut Option<Connections>) -> Traffic {
    match connections {
        Some(connections) => connections.next().await,
        None => std::future::pending().await,
    }
}

/// The node's side of an open connection.
#[derive(Debug)]
struct Connection {
    /// Bytes for the proxy, and `None` when the program has finished. Dropping it ends the connection.
    data: mpsc::UnboundedSender<Option<Vec<u8>>>,
    /// Number of further bytes that the program may send.
    from_program: Arc<Semaphore>,
    /// Number of further bytes that the warden can take.
    to_program: Arc<Semaphore>,
    task: AbortHandle,
    /// Cancelled when the warden has aborted the connection.
    aborted: CancellationToken,
}

impl Connections {
    pub(super) fn new(network: Network) -> Self {
        Self {
            network,
            open: HashMap::new(),
            tasks: JoinSet::new(),
            to_warden: mpsc::channel(WAITING),
        }
    }

    /// Returns the next message for the warden. This method is cancel safe.
    pub(super) async fn next(&mut self) -> Traffic {
        loop {
            tokio::select! {
                Some(traffic) = self.to_warden.1.recv() => return traffic,
                Some(ended) = self.tasks.join_next() => {
                    if let Ok(number) = ended {
                        self.open.remove(&number);
                    }
                }
                // This object has a sender, so there can always be a further message.
                else => std::future::pending().await,
            }
        }
    }

    /// Handles a message from the warden. Messages about connections that have ended are ignored.
    pub(super) fn receive(&mut self, traffic: Traffic) -> Result<(), SandboxError> {
        let Traffic {
            connection: number,
            message,
        } = traffic;
        if message == Message::Open {
            let connection = self.serve(number);
            self.open.insert(number, connection);
            return Ok(());
        }
        let Some(connection) = self.open.get_mut(&number) else {
            return Ok(());
        };
        match message {
            Message::Data { data } => {
                let size = u32::try_from(data.len()).unwrap_or(u32::MAX);
                let Ok(room) = connection.from_program.try_acquire_many(size) else {
                    let error = "more of a connection than was agreed".to_owned();
                    return Err(SandboxError::Unexpected(error));
                };
                room.forget();
                // If the proxy has left, the warden is about to learn of it.
                let _ = connection.data.send(Some(data));
            }
            Message::Taken { bytes } => connection.to_program.add_permits(bytes as usize),
            Message::End => drop(connection.data.send(None)),
            Message::Open | Message::Reset => {
                connection.aborted.cancel();
                // Its last bytes go on without a place in the warden, so they need a bound of their own.
                if self.tasks.len() > 2 * MAX_CONNECTIONS {
                    connection.task.abort();
                }
                self.open.remove(&number);
            }
        }
        Ok(())
    }

    /// Lets the network serve a new connection.
    fn serve(&mut self, number: u32) -> Connection {
        let (node, proxy) = Pipe::pair(WINDOW);
        let (sender, data) = mpsc::unbounded_channel();
        let [from_program, to_program] = [(); 2].map(|()| Arc::new(Semaphore::new(WINDOW)));
        let outgoing = Direction {
            connection: number,
            to_warden: self.to_warden.0.clone(),
            room: Arc::clone(&from_program),
        };
        let incoming = Direction {
            room: Arc::clone(&to_program),
            ..outgoing.clone()
        };
        let served = self.network.serve(Box::new(proxy));
        let aborted = CancellationToken::new();
        let is_aborted = aborted.clone();
        let task = self.tasks.spawn(async move {
            let carrying = async {
                let (reader, writer) = tokio::io::split(node);
                let sending = outgoing.send(data, writer);
                let receiving = is_aborted.run_until_cancelled(incoming.receive(reader));
                let is_finished =
                    both_directions(sending, receiving.map(|end| end.unwrap_or(true))).await;
                if !is_finished {
                    // The warden discards what the program has not taken.
                    let taken = timeout(GRACE, incoming.room.acquire_many(WINDOW as u32));
                    is_aborted.run_until_cancelled(taken).await;
                    incoming.tell(Message::Reset).await;
                }
            };
            tokio::select! {
                ((), ()) = join(served, carrying) => {}
                () = is_aborted.cancelled().then(|()| sleep(GRACE)) => {}
            }
            number
        });
        Connection {
            data: sender,
            aborted,
            from_program,
            to_program,
            task,
        }
    }
}

/// Waits for the directions to and from the proxy, each of which returns `false` if the proxy has cut it.
/// Returns whether it has cut neither.
async fn both_directions(
    sending: impl Future<Output = bool>,
    receiving: impl Future<Output = bool>,
) -> bool {
    match select(pin!(sending), pin!(receiving)).await {
        Either::Left((true, receiving)) => receiving.await,
        Either::Left((false, receiving)) => {
            // The host may have answered first.
            let _ = timeout(GRACE, receiving).await;
            false
        }
        Either::Right((is_finished, sending)) => is_finished && sending.await,
    }
}

/// One direction of a connection.
#[derive(Clone, Debug)]
struct Direction {
    connection: u32,
    to_warden: mpsc::Sender<Traffic>,
    room: Arc<Semaphore>,
}

impl Direction {
    async fn tell(&self, message: Message) {
        let connection = self.connection;
        // The run has ended if nobody receives it.
        let _ = self
            .to_warden
            .send(Traffic {
                connection,
                message,
            })
            .await;
    }

    /// Passes the program's bytes and their end on to the proxy. Returns `false` if that has left.
    async fn send(
        &self,
        mut data: mpsc::UnboundedReceiver<Option<Vec<u8>>>,
        mut writer: WriteHalf<Pipe>,
    ) -> bool {
        while let Some(data) = data.recv().await {
            let Some(data) = data else {
                return writer.shutdown().await.is_ok();
            };
            if writer.write_all(&data).await.is_err() {
                return false;
            }
            self.room.add_permits(data.len());
            let bytes = u32::try_from(data.len()).unwrap_or(u32::MAX);
            self.tell(Message::Taken { bytes }).await;
        }
        true
    }

    /// Passes the proxy's bytes and their end on to the program. Returns `false` if the proxy aborts.
    async fn receive(&self, mut reader: ReadHalf<Pipe>) -> bool {
        let mut buffer = vec![0; PART];
        while let Ok(mut room) = self.room.acquire_many(PART as u32).await {
            let length = match reader.read(&mut buffer).await {
                Ok(0) => break,
                Ok(length) => length,
                Err(_) => return false,
            };
            if let Some(used) = room.split(length) {
                used.forget();
            }
            drop(room);
            let data = buffer[..length].to_vec();
            self.tell(Message::Data { data }).await;
        }
        self.tell(Message::End).await;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn traffic(connection: u32, message: Message) -> Traffic {
        Traffic {
            connection,
            message,
        }
    }

    fn data(connection: u32, data: &[u8]) -> Traffic {
        let data = data.to_vec();
        traffic(connection, Message::Data { data })
    }

    /// Returns connections whose proxy sends everything back.
    fn echo() -> Connections {
        Connections::new(Network::new(|stream| {
            Box::pin(async move {
                let (mut reader, mut writer) = tokio::io::split(stream);
                let _ = tokio::io::copy(&mut reader, &mut writer).await;
                let _ = writer.shutdown().await;
            })
        }))
    }

    #[tokio::test]
    async fn bytes_go_both_ways() {
        let mut connections = echo();
        connections.receive(traffic(7, Message::Open)).unwrap();
        connections.receive(data(7, b"hello")).unwrap();
        connections.receive(traffic(7, Message::End)).unwrap();
        let mut sent = Vec::new();
        while sent.len() < 3 {
            sent.push(connections.next().await);
        }
        assert!(sent.contains(&traffic(7, Message::Taken { bytes: 5 })));
        sent.retain(|one| !matches!(one.message, Message::Taken { .. }));
        assert_eq!(sent, [data(7, b"hello"), traffic(7, Message::End)]);
    }

    #[tokio::test]
    async fn unread_bytes_are_bounded() {
        let mut connections = echo();
        connections.receive(traffic(1, Message::Open)).unwrap();
        // The warden never says that the program has taken anything.
        let (mut taken, mut received) = (0, 0);
        for _ in 0..2 * WINDOW / PART {
            connections.receive(data(1, &[0; PART])).unwrap();
            let all = taken + PART;
            while taken < all {
                match connections.next().await.message {
                    Message::Data { data } => received += data.len(),
                    Message::Taken { bytes } => taken += bytes as usize,
                    other => panic!("{other:?}"),
                }
            }
        }
        while received < WINDOW {
            let Message::Data { data } = connections.next().await.message else {
                panic!("everything is taken");
            };
            received += data.len();
        }
        for _ in 0..100 {
            assert!(connections.next().now_or_never().is_none());
            tokio::task::yield_now().await;
        }
        // More than the window at once is against the protocol.
        connections.receive(traffic(2, Message::Open)).unwrap();
        let error = connections.receive(data(2, &vec![0; WINDOW + 1]));
        assert!(matches!(error, Err(SandboxError::Unexpected(_))));
    }

    #[tokio::test]
    async fn dropped_connections_end_their_proxy() {
        let (started, mut running) = mpsc::unbounded_channel::<()>();
        let mut connections = Connections::new(Network::new(move |stream| {
            let started = started.clone();
            Box::pin(async move {
                let _held = (stream, started);
                std::future::pending::<()>().await;
            })
        }));
        for number in 0..3 {
            connections.receive(traffic(number, Message::Open)).unwrap();
        }
        connections.receive(traffic(0, Message::Reset)).unwrap();
        drop(connections);
        // All senders are gone with the futures.
        assert_eq!(running.recv().await, None);
    }
}
