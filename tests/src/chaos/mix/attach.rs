//! Clients that attach to interactive jobs.

use futures::{SinkExt, StreamExt};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::{Error, Message};

use crate::chaos::caller::Caller;
use crate::chaos::workload::PAUSE;

/// Types of messages.
const STDIN: u8 = 0;
const END_OF_STDIN: u8 = 255;

/// Behaviour of a client. Each begins by sending the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Attacher {
    /// Ends stdin, and reads the output.
    Talks,
    /// Sends a megabyte that the program does not read.
    Floods,
    /// Closes the connection, and stays away.
    Leaves,
    /// Keeps the connection open, and never reads.
    Sleeps,
}

impl Attacher {
    pub(super) const ALL: [Self; 4] = [Self::Talks, Self::Floods, Self::Leaves, Self::Sleeps];

    /// Attaches to a job, and again through a random node whenever the connection has ended. Runs
    /// until it is dropped.
    pub(super) async fn run(self, caller: Caller<'_>, id: &str, input: u64) -> ! {
        loop {
            let (_, client) = caller.any_node();
            // Faults break connections, and the job's result is checked in any case.
            let _ = Box::pin(self.attach(client.address(), id, input)).await;
            tokio::time::sleep(5 * PAUSE).await;
        }
    }

    async fn attach(self, address: &str, id: &str, input: u64) -> Result<(), Error> {
        let mut request = format!("ws://{address}/v1/jobs/{id}/attach").into_client_request()?;
        let protocol = "quorun.attach.v1".parse()?;
        let headers = request.headers_mut();
        headers.insert("Sec-WebSocket-Protocol", protocol);
        let stream = TcpStream::connect(address).await?;
        let (mut socket, _) = tokio_tungstenite::client_async(request, stream).await?;
        let message = |kind: u8, data: &[u8]| Message::Binary([&[kind], data].concat().into());
        if self == Self::Leaves {
            // Nothing keeps the input of a client that leaves while the job is queued.
            let is_queued = |state: &Message| state.to_text().is_ok_and(|s| s.contains("queued"));
            while socket
                .next()
                .await
                .transpose()?
                .is_some_and(|m| m.is_ping() || is_queued(&m))
            {}
        }
        let line = format!("{input}\n");
        socket.send(message(STDIN, line.as_bytes())).await?;
        match self {
            Self::Talks => socket.send(message(END_OF_STDIN, &[0])).await?,
            Self::Floods => {
                for _ in 0..64 {
                    socket
                        .send(message(
                            STDIN,
                            &line.repeat(16_384 / line.len()).into_bytes(),
                        ))
                        .await?;
                }
            }
            Self::Leaves => {
                socket.close(None).await?;
                while let Some(Ok(_)) = socket.next().await {}
                std::future::pending::<()>().await;
            }
            Self::Sleeps => std::future::pending().await,
        }
        while socket.next().await.transpose()?.is_some() {}
        Ok(())
    }
}
