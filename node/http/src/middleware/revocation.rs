//! End of a request whose token is revoked or expires meanwhile: of its handler, and of the streams
//! in both directions.
//!
//! A WebSocket outlives its request, so its handler awaits
//! [`Requester::token_ended`](crate::request::Requester::token_ended). A terminal outlives its WebSocket too, see
//! [`Requester::end_terminal_with_token`](crate::request::Requester::end_terminal_with_token).

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::Body;
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{BoxFuture, Fuse};
use http_body::{Body as _, Frame, SizeHint};

use crate::access::authenticator::{Authenticator, Denial};
use crate::access::tokens::Token;

/// Size up to which a body of known length is not watched, in bytes.
const SMALL: u64 = 64 << 10;

/// Serves a request for as long as its token is valid.
pub(super) async fn run_while_valid(
    authenticator: &Arc<Authenticator>,
    token: &Arc<Token>,
    request: Request,
    next: Next,
) -> Result<Response, Denial> {
    // A token that rotates itself must still get its successor.
    let path = request.uri().path();
    let is_own_rotation = path
        .strip_prefix("/v1/tokens/")
        .is_some_and(|rest| rest.starts_with(&token.id()));

    let watch = |body: Body| {
        if body.size_hint().exact().is_some_and(|size| size <= SMALL) {
            return body;
        }
        let authenticator = Arc::clone(authenticator);
        let token = Arc::clone(token);
        let ended = async move { authenticator.ended(&token).await };
        Body::new(WatchedBody {
            body,
            ended: ended.boxed().fuse(),
        })
    };
    tokio::select! {
        biased;
        denial = authenticator.ended(token), if !is_own_rotation => Err(denial),
        response = next.run(request.map(watch)) => Ok(response.map(watch)),
    }
}

/// Body that fails when its token ends, so that nobody takes it for complete.
struct WatchedBody {
    body: Body,
    ended: Fuse<BoxFuture<'static, Denial>>,
}

impl http_body::Body for WatchedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if let Poll::Ready(denial) = self.ended.poll_unpin(cx) {
            self.body = Body::empty();
            return Poll::Ready(Some(Err(axum::Error::new(denial.to_string()))));
        }
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
