//! HTTP proxy for the connections of programs: `CONNECT` for everything encrypted, and requests with
//! absolute URIs. With the method `RESOLVE`, the warden of a session asks whether a name exists.
//!
//! A session's gateway sends `CONNECT` for all connections. If the host has secrets or packages, the
//! proxy reads the unencrypted requests in such a tunnel, and treats them like those with absolute URIs.

use std::sync::{Mutex, PoisonError};
use std::{io, mem};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt as _, stream};
use http::header::{self, HeaderValue};
use http::{Method, Request, Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Either, Full, StreamBody};
use hyper::body::{Body as _, Frame, Incoming};
use hyper::client::conn::http1 as client;
use hyper::ext::ReasonPhrase;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use quorun_model::job::network::ConnectionOutcome;
use quorun_sandbox::DIRECT_HEADER;
use quorun_sandbox::relay::{Endpoint, Socket, Waiting, relay};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::task::JoinSet;

use super::cache::{CachedFile, Pieces};
use super::cache_control::allows_cache;
use super::packages::{self, Source, Sources};
use super::request::{self, HEAD, remove_hop_by_hop};
use super::tls::{self, Tls};
use super::transfers::Counted;
use super::{JobNetwork, Refusal};

/// Headers with which the answer to a request is not for everybody.
const PERSONAL: [&str; 3] = ["authorization", "cookie", "range"];
/// Number of bytes that are discarded after the last answer. Many programs read a refusal only when
/// they have sent their whole request.
const MAX_DISCARDED: u64 = 64 << 20;
/// Number of bytes after which an incomplete head in a tunnel counts as that of a plain request.
const INSPECTED: usize = 4096;

type AnswerBody = Either<Full<Bytes>, UnsyncBoxBody<Bytes, io::Error>>;
type Answer = Response<AnswerBody>;

/// A connection from a program.
struct Connection {
    network: JobNetwork,
    /// Connections to hosts, which end with this one.
    hosts: Mutex<JoinSet<()>>,
    /// Connection that begins after the answer to `CONNECT`.
    tunnel: Mutex<Option<Tunnel>>,
}

struct Tunnel {
    host: String,
    port: u16,
    /// True if unencrypted requests in it get secrets or cached packages.
    reads_requests: bool,
    /// `None` if the program's first bytes decide whether this port is needed.
    stream: Option<Counted<Socket>>,
}

/// Serves a connection until it has ended.
pub(super) async fn serve(network: JobNetwork, mut program: Box<dyn Endpoint>) {
    let connection = Connection {
        network,
        hosts: Mutex::default(),
        tunnel: Mutex::default(),
    };
    // The program learns of an error by the abort of its connection.
    let _ = connection.serve(&mut *program).await;
}

/// Serves requests until their program is gone. hyper does not notice that while it waits for a host.
async fn unless_gone(
    gone: Waiting,
    served: impl Future<Output = hyper::Result<()>>,
) -> io::Result<()> {
    tokio::select! {
        biased;
        served = served => served.map_err(io::Error::other),
        () = gone => Err(io::ErrorKind::ConnectionReset.into()),
    }
}

/// Ends a connection after its last answer.
async fn finish(program: &mut dyn Endpoint) -> io::Result<()> {
    program.shutdown().await?;
    tokio::io::copy(&mut program.take(MAX_DISCARDED), &mut tokio::io::sink()).await?;
    Ok(())
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Connection {
    async fn serve(&self, program: &mut dyn Endpoint) -> io::Result<()> {
        let service = service_fn(|request: Request<Incoming>| async move {
            let answered = if request.method() == Method::CONNECT {
                self.open_tunnel(request).await
            } else {
                self.forward(request).await
            };
            Ok::<_, !>(answered.unwrap_or_else(Answer::from))
        });
        let gone = program.peer_gone();
        let mut served = request::server().serve_connection(TokioIo::new(&mut *program), service);
        unless_gone(gone, &mut served).await?;
        let first = served.into_parts().read_buf;

        let tunnel = lock(&self.tunnel).take();
        match tunnel {
            Some(tunnel) => self.serve_tunnel(program, tunnel, first.into()).await,
            None => finish(program).await,
        }
    }

    async fn open_tunnel(&self, request: Request<Incoming>) -> Result<Answer, Refusal> {
        let Some((host, port)) = request::tunnel(request.uri()) else {
            return Ok(malformed());
        };
        let reads_requests = request.headers().contains_key(DIRECT_HEADER)
            && self.network.reads_requests(&host, port);
        let stream = if reads_requests && port != tls::PORT {
            None
        } else {
            Some(self.connect(&host, port).await?)
        };
        *lock(&self.tunnel) = Some(Tunnel {
            host,
            port,
            reads_requests,
            stream,
        });
        Ok(Response::new(Either::Left(Full::default())))
    }

    async fn connect(&self, host: &str, port: u16) -> Result<Counted<Socket>, Refusal> {
        let stream = self.network.connect(host, port).await?;
        stream.into_endpoint().map_err(|error| failed(host, &error))
    }

    /// Serves a tunnel, of which the `first` bytes are already read.
    async fn serve_tunnel(
        &self,
        program: &mut dyn Endpoint,
        tunnel: Tunnel,
        mut first: Vec<u8>,
    ) -> io::Result<()> {
        let Tunnel {
            host,
            port,
            reads_requests,
            stream,
        } = tunnel;
        if reads_requests {
            first.reserve(INSPECTED);
            while request::is_plain(&first).is_none()
                && first.len() < INSPECTED
                && program.read_buf(&mut first).await? > 0
            {}
            if request::is_plain(&first).unwrap_or(first.len() >= INSPECTED) {
                drop(stream);
                return self.serve_requests(program, &host, port, first).await;
            }
        }

        let mut stream = match stream {
            Some(stream) => stream,
            None => self.connect(&host, port).await.map_err(aborting)?,
        };
        stream.write_all(&first).await?;
        relay(program, &mut stream, None).await;
        Ok(())
    }

    /// Answers the requests in a tunnel to a host.
    async fn serve_requests(
        &self,
        program: &mut dyn Endpoint,
        host: &str,
        port: u16,
        first: Vec<u8>,
    ) -> io::Result<()> {
        let service = service_fn(|mut request: Request<Incoming>| async move {
            match request::address_to(&mut request, host, port) {
                // The program would take an answer of the proxy for one of the host.
                Some(()) => self.forward(request).await.map_err(aborting),
                None => Ok(malformed()),
            }
        });
        let gone = program.peer_gone();
        let (reader, writer) = tokio::io::split(&mut *program);
        let stream = TokioIo::new(tokio::io::join(
            io::Cursor::new(first).chain(reader),
            writer,
        ));
        let served = request::server()
            .half_close(true)
            .serve_connection(stream, service);
        unless_gone(gone, served).await?;
        finish(program).await
    }

    async fn forward(&self, mut request: Request<Incoming>) -> Result<Answer, Refusal> {
        let Some((host, port)) = request::prepare(&mut request) else {
            return Ok(malformed());
        };
        if request.method().as_str() == "RESOLVE" {
            self.network.resolve(&host).await?;
            return Ok(Response::new(Either::Left(Full::default())));
        }
        if let Some(source) = self.network.proxy.rules.packages.of(&host, port) {
            return self.ask_source(source, request).await;
        }
        Ok(self
            .ask(&host, port, None, request)
            .await?
            .map(|body| Either::Right(body.map_err(io::Error::other).boxed_unsync())))
    }

    /// Sends a request to a host, with its secrets if it has any.
    async fn ask(
        &self,
        host: &str,
        port: u16,
        tls: Option<&Tls>,
        mut request: Request<Incoming>,
    ) -> Result<Response<Incoming>, Refusal> {
        let secrets = self.network.proxy.rules.secrets.of(host, port);
        for (name, value) in secrets.iter().flat_map(|secrets| &secrets.headers) {
            request.headers_mut().insert(name, value.clone());
        }
        let Some(tls) = secrets.map(|secrets| &secrets.tls).or(tls) else {
            let stream = self.network.connect(host, port).await?;
            return self.send(host, stream, request).await;
        };
        let port = tls::port_for(port);
        let stream = self.network.connect(host, port).await?;
        let stream = tls.encrypt(host, stream).await;
        let stream = stream.map_err(|error| failed(host, &error))?;
        self.send(host, stream, request).await
    }

    /// Answers a request for a source of packages: files come from the cache, or enter it.
    async fn ask_source(
        &self,
        source: &Source,
        mut request: Request<Incoming>,
    ) -> Result<Answer, Refusal> {
        let (network, Source { host, port, .. }) = (&self.network, source);
        let is_file = packages::is_file(request.uri().path());
        // It has the link to the files of a registry of cargo, and may come as any media type.
        let is_config = request.uri().path().ends_with("/config.json");
        let is_shared = is_file
            && request.method() == Method::GET
            && request.uri().query().is_none()
            && request.body().is_end_stream()
            && !PERSONAL
                .iter()
                .any(|name| request.headers().contains_key(*name))
            && allows_cache(request.headers())
            && network.permit(host, *port).is_ok();
        let files = network.proxy.files.clone().filter(|_| is_shared);
        let cached =
            files.map(|files| CachedFile::new(files, &format!("{host}:{port}{}", request.uri())));
        if let Some(cached) = &cached {
            if let Some((size, pieces)) = cached.read().await {
                let transfers = network.transfers.clone();
                let entry = transfers.record(host, *port, ConnectionOutcome::Connected);
                let pieces = pieces.map(move |piece| {
                    piece.and_then(|piece| transfers.count(entry, 0, piece.len()).map(|()| piece))
                });
                let mut answer = Response::new(streamed(pieces.boxed()));
                answer
                    .headers_mut()
                    .insert(header::CONTENT_LENGTH, size.into());
                return Ok(answer);
            }
            // All owners get this answer, so the program has no say in it but the path.
            let headers = request.headers_mut();
            headers.clear();
            headers.extend(
                source
                    .authority
                    .parse()
                    .ok()
                    .map(|name| (header::HOST, name)),
            );
            headers.insert(header::USER_AGENT, HeaderValue::from_static("quorun"));
        }
        request.headers_mut().insert(
            header::ACCEPT_ENCODING,
            HeaderValue::from_static("identity"),
        );
        let (mut head, body) = self
            .ask(host, *port, source.tls.as_ref(), request)
            .await?
            .into_parts();
        let size = body.size_hint().exact();
        let mut pieces = body.into_data_stream().map_err(io::Error::other).boxed();
        let sources = network.proxy.rules.packages.clone();
        if let Some(location) = head.headers.get_mut(header::LOCATION) {
            let mut rest = location.as_bytes().to_vec();
            let link = [sources.rewrite(&mut rest), rest].concat();
            *location = HeaderValue::try_from(link).map_err(|error| failed(host, &error))?;
        }
        let kind = head
            .headers
            .get(header::CONTENT_TYPE)
            .and_then(|kind| kind.to_str().ok());
        let is_index =
            !is_file && kind.is_some_and(|kind| kind.contains("html") || kind.contains("json"));
        if head.status == StatusCode::OK && !head.headers.contains_key(header::CONTENT_ENCODING) {
            // Without a size or TLS, an answer that was cut off may look complete.
            let is_whole = size.is_some() || source.tls.is_some();
            if let Some(cached) = cached.filter(|_| is_whole && allows_cache(&head.headers)) {
                pieces = cached.fill(pieces, size).await;
            } else if is_index || is_config {
                head.headers.remove(header::CONTENT_LENGTH);
                pieces = rewritten(sources, pieces);
            }
        }
        Ok(Response::from_parts(head, streamed(pieces)))
    }

    /// Sends a request to a host over a connection of its own.
    async fn send(
        &self,
        host: &str,
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        request: Request<Incoming>,
    ) -> Result<Response<Incoming>, Refusal> {
        let failed = |error: hyper::Error| failed(host, &error);
        let opened = client::Builder::new()
            .max_buf_size(HEAD)
            .handshake(TokioIo::new(stream))
            .await;
        let (mut sender, connection) = opened.map_err(failed)?;
        {
            let mut hosts = lock(&self.hosts);
            while hosts.try_join_next().is_some() {}
            hosts.spawn(async move {
                // The answer or its body has the error, too.
                let _ = connection.await;
            });
        }
        let mut answer = sender.send_request(request).await.map_err(failed)?;
        remove_hop_by_hop(answer.headers_mut());
        Ok(answer)
    }
}

impl From<Refusal> for Answer {
    fn from(refusal: Refusal) -> Self {
        let status = match refusal.outcome {
            ConnectionOutcome::Refused | ConnectionOutcome::OverLimit => StatusCode::FORBIDDEN,
            ConnectionOutcome::Connected | ConnectionOutcome::Failed => StatusCode::BAD_GATEWAY,
        };
        explained(status, &refusal.message)
    }
}

/// Returns the error that aborts a tunnel, which has no way to tell its program the reason.
fn aborting(refusal: Refusal) -> io::Error {
    tracing::debug!(reason = %refusal.message, "a connection of a session is reset");
    io::Error::other(refusal.message)
}

fn streamed(pieces: Pieces) -> AnswerBody {
    Either::Right(StreamBody::new(pieces.map_ok(Frame::data)).boxed_unsync())
}

/// Returns a page of an index whose links lead through the cache.
fn rewritten(sources: Sources, page: Pieces) -> Pieces {
    let mut pending = Vec::new();
    let with_end = page.map_ok(Some).chain(stream::iter([Ok(None)]));
    let pieces = with_end.map_ok(move |piece| match piece {
        Some(piece) => {
            pending.extend_from_slice(&piece);
            sources.rewrite(&mut pending).into()
        }
        None => mem::take(&mut pending).into(),
    });
    pieces.boxed()
}

fn failed(host: &str, error: &dyn std::error::Error) -> Refusal {
    Refusal {
        outcome: ConnectionOutcome::Failed,
        message: format!("{host} has not answered: {error}"),
    }
}

fn malformed() -> Answer {
    explained(
        StatusCode::BAD_REQUEST,
        "this is a proxy: send CONNECT host:port, or a request for http://host/path",
    )
}

/// Returns an answer of the proxy itself. Many programs show only the reason of a failed `CONNECT`, so
/// it has the whole message.
fn explained(status: StatusCode, message: &str) -> Answer {
    let body = Full::from(format!("{message}\n"));
    let mut answer = Response::new(Either::Left(body));
    *answer.status_mut() = status;
    let plain = HeaderValue::from_static("text/plain; charset=utf-8");
    answer.headers_mut().insert(header::CONTENT_TYPE, plain);
    if let Ok(reason) = ReasonPhrase::try_from(message.as_bytes().to_vec()) {
        answer.extensions_mut().insert(reason);
    }
    answer
}
