//! Passing on a TCP connection, with the way in which it ends.
//!
//! A connection between a program and a host has several legs: sockets, channels and pipes. The ends
//! of all legs are [`Endpoint`]s, which have the following invariants:
//!
//! - Only `shutdown` *finishes* a direction. Its reader then gets the end of the stream.
//! - Dropping an endpoint before that *aborts* the connection. The reader gets the bytes that have
//!   arrived, and then an error.
//!
//! So whatever cuts one leg, be it an error, a cancelled task or a killed process, resets the others.

mod pipe;
mod places;
mod socket;

use std::future::{pending, ready};
use std::io::{self, ErrorKind};
use std::pin::{Pin, pin};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

pub use self::pipe::Pipe;
pub use self::places::{IDLE, Place, Places};
pub use self::socket::{Socket, finish_socket, prepare_socket};

/// Time for which the last bytes of a peer that is gone wait for a reader that takes none.
pub const GRACE: Duration = Duration::from_secs(30);
/// Size of the buffer of each direction, in bytes.
const BUFFER: usize = super::channels::PIECE;

/// A future that does not borrow its endpoint.
pub type Waiting = Pin<Box<dyn Future<Output = ()> + Send>>;

/// One end of a leg of a connection.
pub trait Endpoint: AsyncRead + AsyncWrite + Send + Unpin {
    /// Waits until the peer has left before both directions were finished. Its last bytes may be unread.
    fn peer_gone(&self) -> Waiting;

    /// Waits until an abort would discard none of the written bytes.
    fn delivered(&self) -> Waiting {
        Box::pin(ready(()))
    }
}

/// State of one direction.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Open,
    Finished,
    /// Its reader has left.
    Refused,
}

pub(super) fn aborted() -> io::Error {
    io::Error::new(ErrorKind::ConnectionReset, "the connection was aborted")
}

/// Passes on the bytes of two endpoints to each other, until the connection has ended. The caller
/// then drops both, which tells the peers of an abort.
///
/// `inner` leads to the program in the sandbox. Its unread bytes wait for as long as it keeps its socket,
/// unless it writes to a peer that is gone.
pub async fn relay(inner: &mut dyn Endpoint, outer: &mut dyn Endpoint, place: Option<&Place>) {
    let mut inner_gone = inner.peer_gone();
    let mut outer_gone = outer.peer_gone();
    let delivered = [inner.delivered(), outer.delivered()];

    let progress = Notify::new();
    let (from_inner, to_inner) = tokio::io::split(inner);
    let (from_outer, to_outer) = tokio::io::split(outer);
    let mut forth = pin!(pass(from_inner, to_outer, &progress));
    let mut back = pin!(pass(from_outer, to_inner, &progress));

    // Both have the index of the peer that sends.
    let mut directions = [Direction::Open; 2];
    let mut is_gone = [false; 2];
    // A peer that is gone may have answered first, so its direction goes on to its end.
    while (0..2).all(|peer| !is_gone[peer] || directions[peer] == Direction::Open) {
        let is_ending = is_gone.contains(&true) || directions.contains(&Direction::Finished);
        let displaced = async {
            match place {
                Some(place) => place.displaced().await,
                None => pending().await,
            }
        };
        let (peer, passed) = tokio::select! {
            passed = &mut forth, if directions[0] == Direction::Open => (0, passed),
            passed = &mut back, if directions[1] == Direction::Open => (1, passed),
            () = &mut inner_gone, if !is_gone[0] => {
                is_gone[0] = true;
                continue;
            }
            () = &mut outer_gone, if !is_gone[1] => {
                is_gone[1] = true;
                continue;
            }
            () = progress.notified(), if is_ending => continue,
            () = displaced, if is_ending => return,
            () = sleep(GRACE), if is_gone[0] || directions[0] == Direction::Refused => return,
        };
        let Ok(direction) = passed else { break };
        directions[peer] = direction;
        is_gone[1 - peer] |= direction == Direction::Refused;
        if directions == [Direction::Finished; 2] {
            return;
        }
    }

    let [to_inner, to_outer] = delivered;
    let _ = timeout(GRACE, async { tokio::join!(to_inner, to_outer) }).await;
}

/// Passes on one direction with its end.
async fn pass(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    progress: &Notify,
) -> io::Result<Direction> {
    let mut piece = Vec::with_capacity(BUFFER);
    loop {
        piece.clear();
        let written = match from.read_buf(&mut piece).await? {
            0 => to.shutdown().await,
            _ => to.write_all(&piece).await,
        };
        match written.map_err(|error| error.kind()) {
            Ok(()) if piece.is_empty() => return Ok(Direction::Finished),
            Ok(()) => progress.notify_one(),
            Err(ErrorKind::BrokenPipe | ErrorKind::ConnectionReset | ErrorKind::NotConnected) => {
                return Ok(Direction::Refused);
            }
            Err(kind) => return Err(kind.into()),
        }
    }
}

#[cfg(test)]
mod tests;
