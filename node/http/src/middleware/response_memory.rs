//! Memory limit for large responses.
//!
//! A response takes memory until the client has read it. Large responses therefore count towards
//! the limits for bodies, are sent in pieces, and are dropped if the client reads nothing for too
//! long.

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use bytes::{Buf as _, Bytes};
use http_body::{Body as _, Frame, SizeHint};
use http_body_util::BodyExt as _;
use quorun_engine::admission::{AdmissionControl, Client, Permit};
use quorun_engine::metrics::Metrics;
use tokio::time::{Instant, sleep_until};

use crate::error::ApiError;
use crate::server::listener::UNREAD;

/// Minimum size of a large response, in bytes.
const LARGE: u64 = 256 << 10;
/// Size of the pieces, in bytes. Each piece is copied, so that the rest can be dropped.
const PIECE: usize = 64 << 10;

/// Counts a large response.
///
/// If there is no memory left, the response to a GET request is replaced by an error. Any other
/// response is sent all the same, because an error would suggest that nothing was done.
pub async fn limit(
    admission: &AdmissionControl,
    metrics: &Metrics,
    client: Client,
    is_get: bool,
    response: Response,
) -> Response {
    let (parts, body) = response.into_parts();
    let size = body.size_hint().exact().unwrap_or(0);
    if size < LARGE {
        return Response::from_parts(parts, body);
    }
    let held = match admission.acquire_response(client, size) {
        Ok(held) => Some(held),
        Err(full) if is_get => {
            metrics.refused(&full);
            return ApiError::from(full).into_response();
        }
        Err(_) => None,
    };
    // The body is already complete, so this does not wait.
    match body.collect().await {
        Ok(whole) => {
            let answer = LimitedBody::new(whole.to_bytes(), held, UNREAD);
            Response::from_parts(parts, Body::new(answer))
        }
        Err(error) => {
            let broken = futures::stream::once(async { Err::<Bytes, _>(error) });
            Response::from_parts(parts, Body::from_stream(broken))
        }
    }
}

/// Unsent part of a response.
struct Unsent {
    bytes: Bytes,
    /// Time at which the last piece was taken.
    moved: Instant,
    given_up: bool,
    held: Option<Permit>,
}

/// Body of a large response.
struct LimitedBody(Arc<Mutex<Unsent>>);

fn lock(rest: &Mutex<Unsent>) -> MutexGuard<'_, Unsent> {
    rest.lock().unwrap_or_else(PoisonError::into_inner)
}

impl LimitedBody {
    fn new(bytes: Bytes, held: Option<Permit>, unread: Duration) -> Self {
        let rest = Arc::new(Mutex::new(Unsent {
            bytes,
            moved: Instant::now(),
            given_up: false,
            held,
        }));
        tokio::spawn(watch(Arc::downgrade(&rest), unread));
        Self(rest)
    }
}

/// Drops a response if nothing of it was taken for the time `unread`.
///
/// A connection that the client does not read times out by itself. An HTTP/2 connection may still
/// be read while the flow-control window of one stream stays closed. The body of that stream is not
/// polled meanwhile, so it cannot notice the timeout itself.
async fn watch(rest: Weak<Mutex<Unsent>>, unread: Duration) {
    loop {
        let due = {
            let Some(rest) = rest.upgrade() else { return };
            let mut rest = lock(&rest);
            let due = rest.moved + unread;
            if due <= Instant::now() {
                rest.bytes = Bytes::new();
                rest.held = None;
                rest.given_up = true;
                return;
            }
            due
        };
        sleep_until(due).await;
    }
}

impl http_body::Body for LimitedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let mut rest = lock(&self.0);
        if rest.given_up {
            let why = "the client has taken nothing of its answer for too long";
            return Poll::Ready(Some(Err(axum::Error::new(why))));
        }
        if rest.bytes.is_empty() {
            return Poll::Ready(None);
        }
        let length = rest.bytes.len().min(PIECE);
        let piece = Bytes::copy_from_slice(&rest.bytes[..length]);
        rest.bytes.advance(length);
        rest.moved = Instant::now();
        Poll::Ready(Some(Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        let rest = lock(&self.0);
        rest.bytes.is_empty() && !rest.given_up
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(lock(&self.0).bytes.len() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn body_is_sent_in_chunks() {
        let whole: Bytes = (0..200_001)
            .map(|n| u8::try_from(n % 251).unwrap())
            .collect();
        let mut answer = LimitedBody::new(whole.clone(), None, UNREAD);
        assert_eq!(answer.size_hint().exact(), Some(200_001));
        let mut there = Vec::new();
        while let Some(frame) = answer.frame().await {
            let piece = frame.unwrap().into_data().unwrap();
            assert!(piece.len() <= PIECE);
            there.extend_from_slice(&piece);
        }
        assert!(there == whole);
        assert!(answer.is_end_stream());
    }

    #[tokio::test(start_paused = true)]
    async fn drops_unread_body() {
        let mut answer = LimitedBody::new(vec![0; 3 * PIECE].into(), None, UNREAD);
        tokio::time::sleep(UNREAD / 2).await;
        assert!(answer.frame().await.unwrap().is_ok());
        // The time counts from the last piece.
        tokio::time::sleep(UNREAD * 3 / 4).await;
        assert!(answer.frame().await.unwrap().is_ok());
        tokio::time::sleep(UNREAD * 2).await;
        assert!(lock(&answer.0).bytes.is_empty());
        assert!(!answer.is_end_stream());
        assert!(answer.frame().await.unwrap().is_err());
    }
}
