//! Passing of an HTTP request or a WebSocket to a session's server. Bodies stream both ways.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use futures::future::BoxFuture;
use http::{HeaderMap, Method, StatusCode, header};
use http_body_util::{BodyStream, StreamBody};
use hyper::client::conn::http1;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use quorun_ledger::session::Session;

use super::connection::{self, Lease, REQUEST_IDLE, SOCKET_IDLE};
use super::headers::{Destination, set};
use crate::app::Shutdown;
use crate::error::{ApiError, ErrorType};
use crate::v1::sessions::SessionClient;

/// Maximum size of an answer's head, and of the buffers for bodies, in bytes.
const BUFFER: usize = 64 << 10;

/// Passes a request to a server in a session, and returns the answer as it arrives.
pub fn forward<'a>(
    client: &'a SessionClient,
    shutdown: Shutdown,
    session: &'a Session,
    destination: Destination,
    request: Request,
) -> BoxFuture<'a, Result<Response, ApiError>> {
    Box::pin(async move {
        let port = destination.port;
        let failed = |reason: &dyn std::fmt::Display| {
            ApiError::new(
                ErrorType::PortFailed,
                format!("the server on port {port} sent no HTTP response: {reason}"),
            )
        };
        let (request, upgrade) = for_server(&destination, request)?;
        let (stream, lease) = connection::open(client, shutdown, session, port).await?;
        let handshake = http1::Builder::new()
            .max_buf_size(BUFFER)
            .title_case_headers(true)
            .handshake(TokioIo::new(stream));
        let (mut sender, moving) = handshake.await.map_err(|error| failed(&error))?;
        // The request is queued first, so that an early answer finds it.
        let (answer, lease) = (sender.send_request(request), Arc::new(lease));
        let held = Arc::clone(&lease);
        let expiry = tokio::spawn(async move {
            tokio::select! {
                // The answer or its body has the error.
                _ = moving.with_upgrades() => None,
                reason = held.expired(REQUEST_IDLE) => Some(reason),
            }
        });
        let answer = answer.await;
        drop(sender);
        let mut answer = match answer {
            Ok(answer) => answer,
            Err(error) => {
                return Err(failed(
                    &expiry
                        .await
                        .ok()
                        .flatten()
                        .unwrap_or_else(|| error.to_string()),
                ));
            }
        };
        destination.adapt_answer(answer.headers_mut());
        if answer.status() == StatusCode::SWITCHING_PROTOCOLS {
            let upgrade = upgrade.ok_or_else(|| failed(&"it has switched protocols unasked"))?;
            tokio::spawn(join(upgrade, hyper::upgrade::on(&mut answer), lease));
            announce_websocket(answer.headers_mut());
        }
        let (head, body) = answer.into_parts();
        // A body that knows its size would be collected in memory; see `response_memory`.
        let mut response = Response::new(Body::new(StreamBody::new(BodyStream::new(body))));
        *response.status_mut() = head.status;
        *response.headers_mut() = head.headers;
        Ok(response)
    })
}

/// Returns the request that the server gets, and the client's side if it opens a WebSocket.
fn for_server(
    destination: &Destination,
    request: Request,
) -> Result<(Request, Option<OnUpgrade>), ApiError> {
    let (mut head, body) = request.into_parts();
    if head.method == Method::CONNECT {
        return Err(ApiError::invalid(
            "method",
            "CONNECT is not passed on; use /v1/sessions/{id}/tunnel/{port}",
        ));
    }
    // After an upgrade to HTTP/2, the server would get the next requests with their tokens.
    let is_websocket = head
        .headers
        .get(header::UPGRADE)
        .is_some_and(|name| name.as_bytes().eq_ignore_ascii_case(b"websocket"));
    let upgrade = head
        .extensions
        .remove::<OnUpgrade>()
        .filter(|_| is_websocket);
    let mut headers = destination.request_headers(&head);
    match upgrade {
        Some(_) => announce_websocket(&mut headers),
        None => set(&mut headers, "connection", "close"),
    }
    let query = head
        .uri
        .query()
        .map(|query| format!("?{query}"))
        .unwrap_or_default();
    let request = Request::builder()
        .method(head.method)
        .uri(format!("{}{query}", destination.path))
        .body(body);
    let mut request =
        request.map_err(|error| ApiError::invalid("path", format!("path: {error}")))?;
    *request.headers_mut() = headers;
    Ok((request, upgrade))
}

fn announce_websocket(headers: &mut HeaderMap) {
    set(headers, "connection", "Upgrade");
    set(headers, "upgrade", "websocket");
}

/// Moves the bytes of a WebSocket. Each side notices a failure by an end without a close frame.
async fn join(client: OnUpgrade, server: OnUpgrade, lease: Arc<Lease>) {
    let moving = async {
        let (client, server) = tokio::try_join!(client, server).ok()?;
        tokio::io::copy_bidirectional(&mut TokioIo::new(client), &mut TokioIo::new(server))
            .await
            .ok()
    };
    tokio::select! {
        _ = moving => {}
        _ = lease.expired(SOCKET_IDLE) => {}
    }
}
