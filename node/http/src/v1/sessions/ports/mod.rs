//! Servers in a session, through any node.
//!
//! `proxy` passes on one HTTP request or WebSocket, and `tunnel` the bytes of one TCP connection.
//! Each has a `connection` of its own to the port. The server is a stranger's program, so `headers`
//! keeps the client's credentials from it, and the node's origin from its pages.

mod connection;
mod headers;
mod proxy;
pub(crate) mod tunnel;

use std::num::NonZeroU16;

use axum::Router;
use axum::extract::{Request, State};
use axum::response::Response;
use axum::routing::any;
use http::HeaderMap;

use super::SessionClient;
use crate::app::{App, Shutdown};
use crate::error::ApiError;

pub use headers::{Destination, PageOrigin};
pub use proxy::forward;

/// Returns the routes of the proxy. OpenAPI cannot describe them, because the session's server
/// decides on methods, parameters and answers.
pub(crate) fn routes() -> Router<App> {
    Router::new()
        .route("/v1/sessions/{id}/ports/{port}", any(by_path))
        .route("/v1/sessions/{id}/ports/{port}/", any(by_path))
        .route("/v1/sessions/{id}/ports/{port}/{*path}", any(by_path))
}

/// Parses the number of a port.
pub fn port(text: &str) -> Result<u16, ApiError> {
    let port = text.parse().map(NonZeroU16::get);
    port.map_err(|_| ApiError::no_such("port", text, "a number from 1 to 65535"))
}

async fn by_path(
    client: SessionClient,
    State(shutdown): State<Shutdown>,
    request: Request,
) -> Result<Response, ApiError> {
    // An extractor would decode the path, which the server must get as the client has sent it.
    let uri = request.uri().clone();
    let parts: Vec<&str> = uri.path().splitn(7, '/').collect();
    let [_, _, _, id, _, number, ref rest @ ..] = parts[..] else {
        return Err(ApiError::unknown_path(&uri));
    };
    let destination = Destination {
        port: port(number)?,
        path: format!("/{}", rest.concat()),
        origin: PageOrigin::OfNode {
            prefix: format!("/v1/sessions/{id}/ports/{number}"),
        },
        headers: HeaderMap::new(),
    };
    let session = client.session(id).await?;
    forward(&client, shutdown, &session, destination, request).await
}
