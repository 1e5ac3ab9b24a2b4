//! Serving of connections: HTTP/1.1 and HTTP/2, with or without TLS, within deadlines.
//!
//! A client can hold up a connection for a limited time:
//!
//! - TLS handshake: [`HANDSHAKE`]
//! - no request in progress, whether the client is silent or sends a head byte by byte:
//!   [`Server::idle`] plus a short grace period
//! - body of a request: see `body`
//! - unread response: see `listener`
//!
//! A connection that exceeds a deadline is closed in the way that its protocol provides, and
//! dropped soon after.
//!
//! With HTTP/2, a client can start much work with few bytes. This module therefore limits the
//! number of concurrent requests, the size of a head, and the number of streams that are reset
//! before they were answered. A client that exceeds these limits loses its connection.
//!
//! # Shutdown
//!
//! A client whose connection is closed under its request cannot know whether the request was
//! carried out. So a node that shuts down lets its clients know first:
//!
//! - It serves the connections that the kernel has already established, and refuses new ones.
//! - HTTP/2 connections get a `GOAWAY`, which names the last request that is served.
//! - HTTP/1.1 can announce the end only in a response, with `Connection: close`. A connection
//!   therefore waits for one more request, until it has been idle for [`LAST_REQUEST`].

pub(crate) mod listener;
pub(crate) mod malformed;

use std::borrow::Cow;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use axum::Router;
use axum::body::Body;
use axum::extract::ConnectInfo;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::header::{CONNECTION, HeaderValue};
use http::{Request, StatusCode, Uri, Version};
use http_body::{Frame, SizeHint};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use quorun_engine::admission::Client;
use tokio::sync::Notify;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_util::either::Either;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tower_service::Service as _;
use tracing::{debug, trace};

use crate::access::tls::Certificate;
use listener::{Clients, Connection};
use malformed::WithErrorBody;

/// Maximum duration of a TLS handshake.
const HANDSHAKE: Duration = Duration::from_secs(10);
/// Maximum time for a connection to end after it was told to.
const GRACE: Duration = Duration::from_secs(3);
/// Time for which a node that shuts down keeps an idle HTTP/1.1 connection open.
const LAST_REQUEST: Duration = Duration::from_secs(2);
/// Approximate maximum size of a request's head (request line and headers), in bytes.
const HEAD_BYTES: usize = 64 << 10;
/// Maximum number of headers in an HTTP/1.1 request.
const HEADERS: usize = 100;
/// Maximum number of concurrent requests on an HTTP/2 connection.
const STREAMS: u32 = 256;
/// Maximum number of HTTP/2 streams that a client has reset before the server accepted them.
const RESET_STREAMS: usize = 64;
/// Maximum number of HTTP/2 streams that were reset because of a client's errors.
const FAULTY_STREAMS: usize = 256;
/// Interval of HTTP/2 pings, and maximum time for the client to respond to one.
const PING_EVERY: Duration = Duration::from_secs(20);
const PING_TIMEOUT: Duration = Duration::from_secs(20);

/// HTTP server for clients.
pub struct Server {
    /// Source of the connections.
    pub clients: Clients,
    /// Handler of the requests.
    pub router: Router,
    /// Gives a request another path if its host name or its headers decide on its handler.
    pub reroute: fn(&mut Request<Body>),
    /// Certificate, if clients use TLS.
    pub certificate: Option<Certificate>,
    /// Time after which a connection without a request in progress is closed.
    pub idle: Duration,
}

impl Server {
    /// Serves connections until `closing` is cancelled, then waits for the requests in progress.
    pub fn run(mut self, closing: CancellationToken) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let builder = builder(self.idle);
            let connections = TaskTracker::new();
            let serve = |(connection, client)| {
                let serving = Serving {
                    client,
                    builder: builder.clone(),
                    router: self.router.clone(),
                    reroute: self.reroute,
                    idle: self.idle,
                    closing: closing.clone(),
                };
                let tls = self.certificate.as_ref().map(Certificate::now);
                connections.spawn(async move {
                    match tls {
                        None => serving.run(Either::Left(connection)).await,
                        Some(tls) => {
                            let shaken = TlsAcceptor::from(tls).accept(connection);
                            match timeout(HANDSHAKE, shaken).await {
                                Ok(Ok(stream)) => serving.run(Either::Right(stream)).await,
                                Ok(Err(error)) => debug!(%error, "no TLS with a client"),
                                Err(_) => debug!("a client took too long for TLS"),
                            }
                        }
                    }
                });
            };
            loop {
                tokio::select! {
                    accepted = self.clients.accept() => serve(accepted),
                    () = closing.cancelled() => break,
                }
            }
            self.clients.close().into_iter().for_each(serve);
            connections.close();
            connections.wait().await;
        })
    }
}

fn builder(idle: Duration) -> Builder<TokioExecutor> {
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(idle)
        .max_buf_size(HEAD_BYTES)
        .max_headers(HEADERS);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(STREAMS)
        .max_header_list_size(HEAD_BYTES as u32)
        .max_pending_accept_reset_streams(RESET_STREAMS)
        .max_local_error_reset_streams(FAULTY_STREAMS)
        .keep_alive_interval(PING_EVERY)
        .keep_alive_timeout(PING_TIMEOUT);
    builder
}

/// Everything needed to serve one connection.
struct Serving {
    client: Client,
    builder: Builder<TokioExecutor>,
    router: Router,
    reroute: fn(&mut Request<Body>),
    idle: Duration,
    closing: CancellationToken,
}

/// Removes slashes at the end of a path, because no two paths of the API differ only in them. Slashes
/// in the path of a session's file are encoded, so that it is one part of the whole path. A path for a
/// session's server stays as it is.
fn normalize(uri: &mut Uri) {
    let path = uri.path();
    let trimmed = path.trim_end_matches('/');
    let mut short = Cow::Borrowed(trimmed);
    if let Some(rest) = trimmed.strip_prefix("/v1/sessions/") {
        match Vec::from_iter(rest.splitn(3, '/'))[..] {
            [_, "ports", _] => return,
            [id, base @ ("files" | "root"), file] => {
                short = format!("/v1/sessions/{id}/{base}/{}", file.replace('/', "%2F")).into();
            }
            _ => {}
        }
    }
    if short.is_empty() || short == path {
        return;
    }
    let query = uri
        .query()
        .map_or_else(String::new, |query| format!("?{query}"));
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = format!("{short}{query}").parse().ok();
    if let Ok(shortened) = Uri::from_parts(parts) {
        *uri = shortened;
    }
}

type Stream = Either<Connection, tokio_rustls::server::TlsStream<Connection>>;

impl Serving {
    async fn run(self, stream: Stream) {
        let activity = Activity::default();
        let is_http2 = Notify::new();
        let service = service_fn(|request: Request<Incoming>| {
            let under_way = activity.begins();
            let mut request = request.map(Body::new);
            request.extensions_mut().insert(ConnectInfo(self.client));
            (self.reroute)(&mut request);
            normalize(request.uri_mut());
            let mut router = self.router.clone();
            let may_be_last = request.version() < Version::HTTP_2;
            if !may_be_last {
                is_http2.notify_one();
            }
            let closing = self.closing.clone();
            async move {
                let mut response = router.call(request).await?;
                if may_be_last
                    && closing.is_cancelled()
                    && response.status() != StatusCode::SWITCHING_PROTOCOLS
                {
                    response
                        .headers_mut()
                        .insert(CONNECTION, HeaderValue::from_static("close"));
                }
                Ok::<_, !>(response.map(|body| TrackedBody {
                    body,
                    _under_way: under_way,
                }))
            }
        });
        let now = activity.clone();
        let stream = WithErrorBody::new(stream, move || now.now().0 == 0);
        let connection = self
            .builder
            .serve_connection_with_upgrades(TokioIo::new(stream), service);
        tokio::pin!(connection);
        let shuts_down = async {
            self.closing.cancelled().await;
            tokio::select! {
                () = is_http2.notified() => {}
                () = activity.idle_for(LAST_REQUEST) => {}
            }
        };
        let ended = tokio::select! {
            ended = connection.as_mut() => Some(ended),
            () = shuts_down => None,
            () = activity.idle_for(self.idle) => None,
        };
        let ended = match ended {
            Some(ended) => ended,
            None => {
                connection.as_mut().graceful_shutdown();
                // Requests in progress may finish, however long they take. After that, the client
                // has `GRACE` to close the connection.
                tokio::select! {
                    ended = connection => ended,
                    () = activity.idle_for(GRACE) => return,
                }
            }
        };
        if let Err(error) = ended {
            trace!(%error, "a connection ended");
        }
    }
}

/// Tracks whether requests are in progress on a connection, and since when none are.
#[derive(Clone)]
struct Activity(Arc<ActivityInner>);

struct ActivityInner {
    /// Number of requests in progress, and time of its last change.
    requests: Mutex<(usize, Instant)>,
    ended: Notify,
}

impl Default for Activity {
    fn default() -> Self {
        Self(Arc::new(ActivityInner {
            requests: Mutex::new((0, Instant::now())),
            ended: Notify::new(),
        }))
    }
}

impl Activity {
    fn change(&self, how: impl FnOnce(usize) -> usize) {
        let mut requests = self
            .0
            .requests
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        *requests = (how(requests.0), Instant::now());
    }

    fn now(&self) -> (usize, Instant) {
        *self
            .0
            .requests
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn begins(&self) -> UnderWay {
        self.change(|count| count + 1);
        UnderWay(self.clone())
    }

    /// Returns when no request has been in progress for `time`. The time counts from this call or
    /// from the end of the last request, whichever is later.
    async fn idle_for(&self, time: Duration) {
        let began = Instant::now();
        loop {
            let (count, since) = self.now();
            if count > 0 {
                self.0.ended.notified().await;
                continue;
            }
            let until = since.max(began) + time;
            if Instant::now() >= until {
                return;
            }
            tokio::time::sleep_until(until.into()).await;
        }
    }
}

/// Guard of a request in progress. It is dropped when the response was sent or abandoned.
struct UnderWay(Activity);

impl Drop for UnderWay {
    fn drop(&mut self) {
        self.0.change(|count| count.saturating_sub(1));
        self.0.0.ended.notify_one();
    }
}

/// Body of a response. Its request is in progress until the body is dropped.
struct TrackedBody {
    body: Body,
    _under_way: UnderWay,
}

impl http_body::Body for TrackedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use quorun_engine::admission::{AdmissionControl, Bounds};
    use quorun_engine::metrics::Metrics;

    #[test]
    fn paths_are_normalized() {
        for (asked, found) in [
            ("/v1/jobs/?limit=1&label=a/", "/v1/jobs?limit=1&label=a/"),
            ("/v1/jobs//", "/v1/jobs"),
            ("/v1/jobs", "/v1/jobs"),
            (
                "/v1/sessions/1/files/a/b%20c/",
                "/v1/sessions/1/files/a%2Fb%20c",
            ),
            ("/v1/sessions/1/files/", "/v1/sessions/1/files"),
            ("/", "/"),
            ("//", "//"),
            ("http://host:1/docs/", "http://host:1/docs"),
            ("*", "*"),
        ] {
            let mut uri: Uri = asked.parse().unwrap();
            normalize(&mut uri);
            assert_eq!(uri.to_string(), found);
        }
    }

    const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nhost: a\r\n\r\n";

    /// Returns a server that answers "here", and its address.
    async fn server() -> (Server, SocketAddr) {
        const BOUNDS: Bounds = Bounds {
            connections: 100,
            client_connections: 100,
            waiting: 1,
            client_waiting: 1,
            body_bytes: 1,
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let admission = AdmissionControl::new(BOUNDS);
        let server = Server {
            clients: Clients::new(listener, admission, Metrics::default(), false),
            reroute: |_| {},
            router: Router::new().route("/", axum::routing::get(|| async { "here" })),
            certificate: None,
            idle: Duration::from_secs(600),
        };
        (server, address)
    }

    /// Returns a connection on which one request was answered.
    async fn used_connection(address: SocketAddr) -> TcpStream {
        let mut client = TcpStream::connect(address).await.unwrap();
        client.write_all(REQUEST).await.unwrap();
        let mut response = Vec::new();
        while !response.ends_with(b"here") {
            response.push(client.read_u8().await.unwrap());
        }
        client
    }

    async fn assert_last_response(mut client: TcpStream) {
        let mut last = String::new();
        client.read_to_string(&mut last).await.unwrap();
        assert!(last.contains("connection: close\r\n"), "{last}");
        assert!(last.ends_with("here"), "{last}");
    }

    #[tokio::test]
    async fn shutdown_answers_late_request_and_closes_idle_connection() {
        let (server, address) = server().await;
        let closing = CancellationToken::new();
        let serving = tokio::spawn(server.run(closing.clone()));
        let mut late = used_connection(address).await;
        let mut idle = used_connection(address).await;
        closing.cancel();
        // The client is held up.
        tokio::time::sleep(Duration::from_millis(300)).await;
        late.write_all(REQUEST).await.unwrap();
        assert_last_response(late).await;
        assert_eq!(idle.read(&mut [0]).await.unwrap(), 0);
        drop(idle);
        serving.await.unwrap();
    }

    #[tokio::test]
    async fn shutdown_serves_connections_that_wait_to_be_accepted() {
        let (server, address) = server().await;
        let mut clients = Vec::new();
        for _ in 0..40 {
            let mut client = TcpStream::connect(address).await.unwrap();
            client.write_all(REQUEST).await.unwrap();
            clients.push(client);
        }
        let closing = CancellationToken::new();
        closing.cancel();
        let serving = tokio::spawn(server.run(closing));
        for client in clients {
            assert_last_response(client).await;
        }
        serving.await.unwrap();
    }

    #[tokio::test]
    async fn idle_time_starts_after_last_request() {
        const TIME: Duration = Duration::from_millis(30);
        let activity = Activity::default();
        let one = activity.begins();
        let two = activity.begins();
        let waiting = tokio::spawn({
            let activity = activity.clone();
            async move {
                activity.idle_for(TIME).await;
                Instant::now()
            }
        });
        drop(one);
        assert_eq!(activity.now().0, 1);
        drop(two);
        let ended = activity.now().1;
        assert!(waiting.await.unwrap() >= ended + TIME);
        assert!(
            timeout(Duration::ZERO, activity.idle_for(TIME))
                .await
                .is_err()
        );
    }
}
