//! A connection to a port of a session, with its share of the node's resources and its deadline.

use std::time::Duration;

use quorun_engine::admission::{Permit, Resource};
use quorun_engine::jobs::session_use::OpenUse;
use quorun_ledger::session::Session;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tokio_util::io::{InspectReader, InspectWriter};

use crate::app::Shutdown;
use crate::error::ApiError;
use crate::request::Requester;
use crate::v1::sessions::client::{STREAM_MEMORY, SessionClient};

/// Time without a byte in either direction after which an HTTP request ends.
pub(super) const REQUEST_IDLE: Duration = Duration::from_secs(300);
/// The same time for a WebSocket or a tunnel.
pub(super) const SOCKET_IDLE: Duration = Duration::from_secs(3600);

/// Resources of a connection. Whoever moves its bytes holds this, and stops when it has expired.
pub(super) struct Lease {
    activity: Activity,
    shutdown: Shutdown,
    requester: Requester,
    _permits: [Permit; 2],
    _session_use: OpenUse,
}

impl Lease {
    /// Waits until the connection must end, and returns the reason.
    pub(super) async fn expired(&self, idle: Duration) -> String {
        tokio::select! {
            () = self.activity.idle_for(idle) => format!("nothing was sent or received for {} s", idle.as_secs()),
            denial = self.requester.token_ended() => denial.to_string(),
            () = self.shutdown.grace_over() => "this node is shutting down; connect through another one".to_owned(),
        }
    }
}

/// Admits a connection and opens it.
pub(super) async fn open(
    client: &SessionClient,
    shutdown: Shutdown,
    session: &Session,
    port: u16,
) -> Result<(impl AsyncRead + AsyncWrite + Unpin + use<>, Lease), ApiError> {
    let permits = [
        client.requester.waiting_slot()?,
        client
            .requester
            .acquire(Resource::BodyBytes, STREAM_MEMORY)?,
    ];
    let (stream, activity) =
        Activity::of(client.sessions.connect(&client.user, session, port).await?);
    Ok((
        stream,
        Lease {
            activity,
            shutdown,
            requester: client.requester.clone(),
            _permits: permits,
            _session_use: client.sessions.keep_in_use(session),
        },
    ))
}

/// Time at which a stream has last moved bytes.
struct Activity(watch::Receiver<Instant>);

impl Activity {
    fn of(
        stream: impl AsyncRead + AsyncWrite + Unpin,
    ) -> (impl AsyncRead + AsyncWrite + Unpin, Self) {
        let (sender, last) = watch::channel(Instant::now());
        let moved = move |_: &[u8]| sender.send_modify(|last| *last = Instant::now());
        (
            InspectReader::new(InspectWriter::new(stream, moved.clone()), moved),
            Self(last),
        )
    }

    async fn idle_for(&self, time: Duration) {
        let due = || *self.0.borrow() + time;
        while Instant::now() < due() {
            sleep_until(due()).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn bytes_in_either_direction_extend_the_deadline() {
        let (own, mut server) = tokio::io::duplex(8);
        let (mut stream, activity) = Activity::of(own);
        let (began, pause) = (Instant::now(), REQUEST_IDLE * 2 / 3);
        tokio::spawn(async move {
            sleep(pause).await;
            stream.write_u8(1).await.unwrap();
            sleep(pause).await;
            server.write_u8(2).await.unwrap();
            stream.read_u8().await.unwrap();
        });
        activity.idle_for(REQUEST_IDLE).await;
        assert_eq!(began.elapsed(), 2 * pause + REQUEST_IDLE);
    }
}
