//! WebSocket connections to a node.

use std::sync::Arc;
use std::time::Duration;

use http::header;
use quorun_client::error::ErrorResponse;
use quorun_client::{Client, is_secure};
use serde_json::Value;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::{self, client::IntoClientRequest};
use tokio_util::either::Either;

/// Time in which a node must accept a connection. It may have to restore a session first.
const TIMEOUT: Duration = Duration::from_secs(90);

/// An open connection.
pub type Socket = WebSocketStream<Either<TcpStream, TlsStream<TcpStream>>>;

/// Reason why a connection attempt failed. Only `Retry` is worth a retry.
pub enum ConnectError {
    Final(anyhow::Error),
    Retry(String),
}

/// Connects to a path of the client's current node.
pub async fn connect(
    client: &Client,
    path: &str,
    protocol: Option<&'static str>,
) -> Result<Socket, ConnectError> {
    let silent = format!("no response from {} within {TIMEOUT:?}", client.base());
    let opened = tokio::time::timeout(TIMEOUT, Box::pin(open(client, path, protocol)));
    opened.await.unwrap_or(Err(ConnectError::Retry(silent)))
}

async fn open(
    client: &Client,
    path: &str,
    protocol: Option<&'static str>,
) -> Result<Socket, ConnectError> {
    let again = |error: &dyn std::fmt::Display| ConnectError::Retry(error.to_string());
    let base = client.base();
    let secure = is_secure(base);
    let (scheme, usual_port) = if secure { ("wss", 443) } else { ("ws", 80) };
    let host = base.split_once("://").map_or(base, |(_, host)| host);
    let url = format!("{scheme}://{host}{path}");
    let mut request = url
        .into_client_request()
        .map_err(|error| ConnectError::Final(error.into()))?;
    let headers = request.headers_mut();
    if let Some(protocol) = protocol {
        headers.insert(
            header::SEC_WEBSOCKET_PROTOCOL,
            header::HeaderValue::from_static(protocol),
        );
    }
    if let Some(token) = client.authorization() {
        headers.insert(header::AUTHORIZATION, token.clone());
    }
    let authority = request.uri().authority().cloned();
    let (name, port) = match &authority {
        Some(authority) => (
            authority.host().trim_matches(['[', ']']).to_owned(),
            authority.port_u16().unwrap_or(usual_port),
        ),
        None => return Err(again(&"the URL has no host")),
    };
    let stream = TcpStream::connect((name.as_str(), port))
        .await
        .map_err(|error| again(&error))?;
    let _ = stream.set_nodelay(true);
    let stream = if secure {
        let name = ServerName::try_from(name).map_err(|error| ConnectError::Final(error.into()))?;
        let connector = TlsConnector::from(Arc::clone(client.tls()));
        let stream = connector.connect(name, stream).await;
        Either::Right(stream.map_err(|error| again(&error))?)
    } else {
        Either::Left(stream)
    };
    match tokio_tungstenite::client_async(request, stream).await {
        Ok((socket, _)) => Ok(socket),
        Err(tungstenite::Error::Http(answer)) => {
            let status = answer.status();
            let body = answer.body().as_deref().unwrap_or_default();
            let body: Value = serde_json::from_slice(body).unwrap_or_default();
            let refused = ErrorResponse::new(status, body);
            if status.is_server_error() && !refused.is("port-closed") || status.as_u16() == 429 {
                Err(ConnectError::Retry(refused.to_string()))
            } else {
                Err(ConnectError::Final(refused.into()))
            }
        }
        Err(error) => Err(again(&error)),
    }
}
