//! HTTP client for the object storage, with the TLS library of the other clients.
//!
//! The timeout of `object_store` limits the time without progress, not that of a whole request. So a
//! slow link works however many requests share it.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector as Tcp;
use hyper_util::rt::{TokioExecutor, TokioIo};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpResponseBody, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use quorun_client::tls;
use rustls::ClientConfig;
use socket2::SockRef;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;
use tower::util::MapResponse;

/// Number of times that a request is sent if it times out.
const ATTEMPTS: usize = 2;
/// Size of the pieces of a request's body, in bytes. Each one that is taken counts as progress.
const PIECE: usize = 16 << 10;
/// Maximum number of unsent bytes in the client, and again in the kernel. Their progress is not
/// visible.
const UNSENT: u32 = 128 << 10;

type Socket = TokioIo<TcpStream>;
type Sockets = MapResponse<Tcp, fn(Socket) -> Socket>;

/// Creates the clients for one storage: for its objects, and for its credentials.
#[derive(Clone, Debug)]
pub struct Connector {
    tls: ClientConfig,
}

impl Connector {
    /// Trusts the CAs of the system, or those of browsers if it has none.
    pub fn new() -> anyhow::Result<Self> {
        let tls = tls::trusting(tls::roots(tls::Servers::Own, None)?)?;
        Ok(Self { tls })
    }
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let time = |key: ClientConfigKey| {
            let text = options.get_config_value(&key)?;
            humantime::parse_duration(&text).ok()
        };
        let mut tcp = Tcp::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(time(ClientConfigKey::ConnectTimeout));
        let sockets: Sockets = MapResponse::new(tcp, limit_unsent);
        let https = HttpsConnectorBuilder::new()
            .with_tls_config(self.tls.clone())
            .https_or_http()
            .enable_http1()
            .wrap_connector(sockets);
        Ok(HttpClient::new(Service {
            client: Client::builder(TokioExecutor::new())
                .http1_max_buf_size(UNSENT as usize)
                .build(https),
            timeout: time(ClientConfigKey::Timeout).unwrap_or(Duration::MAX),
        }))
    }
}

fn limit_unsent(socket: Socket) -> Socket {
    // Without the option, only very slow links time out.
    let _ = SockRef::from(socket.inner()).set_tcp_notsent_lowat(UNSENT);
    socket
}

#[derive(Debug, thiserror::Error)]
#[error("no answer within {0:?}")]
struct NoAnswer(Duration);

#[derive(Debug)]
struct Service {
    client: Client<HttpsConnector<Sockets>, WatchedBody>,
    /// Maximum time without progress.
    timeout: Duration,
}

#[async_trait]
impl HttpService for Service {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        // `object_store` would not repeat a removal or a conditional write. Here, both are harmless.
        for _ in 0..ATTEMPTS {
            if let Some(answer) = self.send(request.clone()).await {
                return answer;
            }
        }
        // It does not repeat an error of this kind any further.
        let error = NoAnswer(self.timeout);
        Err(HttpError::new(HttpErrorKind::Unknown, error))
    }
}

impl Service {
    /// Sends a request once. Returns `None` if it times out.
    async fn send(&self, request: HttpRequest) -> Option<Result<HttpResponse, HttpError>> {
        let (progress, mut progressed) = watch::channel(());
        let mut answer = self.client.request(request.map(|body| WatchedBody {
            body,
            rest: Bytes::new(),
            progress,
        }));
        let answer = loop {
            tokio::select! {
                biased;
                answer = &mut answer => break answer,
                Ok(()) = progressed.changed() => {}
                () = tokio::time::sleep(self.timeout) => return None,
            }
        };
        Some(match answer {
            Ok(answer) => Ok(answer.map(|body| with_timeout(body, self.timeout))),
            Err(error) if error.is_connect() => Err(HttpError::new(HttpErrorKind::Connect, error)),
            Err(error) => Err(HttpError::new(HttpErrorKind::Interrupted, error)),
        })
    }
}

/// Makes the body of a response fail if nothing arrives for the time `limit`.
fn with_timeout(body: Incoming, limit: Duration) -> HttpResponseBody {
    let frames = futures::stream::try_unfold(body, move |mut body| async move {
        match timeout(limit, body.frame()).await {
            Ok(Some(Ok(frame))) => Ok(Some((frame, body))),
            Ok(None) => Ok(None),
            Ok(Some(Err(error))) => Err(HttpError::new(HttpErrorKind::Interrupted, error)),
            Err(_) => Err(HttpError::new(HttpErrorKind::Timeout, NoAnswer(limit))),
        }
    });
    HttpResponseBody::new(StreamBody::new(frames))
}

/// Body of a request that reports each piece that the connection takes.
#[derive(Debug)]
struct WatchedBody {
    body: HttpRequestBody,
    /// Rest of the last frame of `body`.
    rest: Bytes,
    progress: watch::Sender<()>,
}

impl Body for WatchedBody {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        while self.rest.is_empty() {
            match ready!(Pin::new(&mut self.body).poll_frame(context)) {
                Some(Ok(frame)) => self.rest = frame.into_data().unwrap_or_default(),
                end => return Poll::Ready(end),
            }
        }
        self.progress.send_replace(());
        let length = self.rest.len().min(PIECE);
        Poll::Ready(Some(Ok(Frame::data(self.rest.split_to(length)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let left = self.body.size_hint().lower();
        SizeHint::with_exact(left + self.rest.len() as u64)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(2);
    const OK: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";

    /// Returns a server whose kernel takes little more than is read.
    fn server() -> TcpListener {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(64 << 10).unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        socket.listen(8).unwrap()
    }

    /// Accepts a request, and reads up to its body.
    async fn accept(server: &TcpListener) -> BufReader<TcpStream> {
        let mut connection = BufReader::new(server.accept().await.unwrap().0);
        while connection.read_line(&mut String::new()).await.unwrap() > 2 {}
        connection
    }

    /// Sends a request while `answer` plays the server, and returns the body of the response.
    async fn ask<T>(
        server: &TcpListener,
        body: Vec<u8>,
        answer: impl Future<Output = T>,
    ) -> Result<Bytes, HttpError> {
        let options = ClientOptions::new().with_timeout(TIMEOUT);
        let client = Connector::new().unwrap().connect(&options).unwrap();
        let url = format!("http://{}/", server.local_addr().unwrap());
        let request = http::Request::put(url).body(body.into()).unwrap();
        let serve = async {
            let _connections = answer.await;
            tokio::time::sleep(TIMEOUT * 20).await;
        };
        tokio::select! {
            body = async { client.execute(request).await?.into_body().bytes().await } => body,
            () = serve => panic!("the client still waits"),
        }
    }

    #[tokio::test]
    async fn slow_upload_outlasts_the_timeout() {
        const PIECES: u32 = 200;
        let server = server();
        let answer = ask(&server, vec![0; PIECES as usize * PIECE], async {
            let mut connection = accept(&server).await;
            let mut piece = vec![0; PIECE];
            for _ in 0..PIECES {
                connection.read_exact(&mut piece).await.unwrap();
                tokio::time::sleep(TIMEOUT * 3 / 2 / PIECES).await;
            }
            connection.write_all(OK).await.unwrap();
            connection
        });
        assert_eq!(answer.await.unwrap(), "ok");
    }

    #[tokio::test]
    async fn unanswered_request_is_repeated() {
        let server = server();
        let answer = ask(&server, Vec::new(), async {
            let (first, mut second) = (accept(&server).await, accept(&server).await);
            second.write_all(OK).await.unwrap();
            (first, second)
        });
        assert_eq!(answer.await.unwrap(), "ok");
    }

    #[tokio::test]
    async fn stalled_response_times_out() {
        let server = server();
        let answer = ask(&server, Vec::new(), async {
            let mut connection = accept(&server).await;
            connection.write_all(&OK[..OK.len() - 1]).await.unwrap();
            connection
        });
        assert_eq!(answer.await.unwrap_err().kind(), HttpErrorKind::Timeout);
    }
}
