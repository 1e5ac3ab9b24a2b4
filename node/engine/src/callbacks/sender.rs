//! Sending of a single delivery. The client only connects to addresses that were checked, does not
//! follow redirects, and reads little of the response.

use std::error::Error as _;
use std::future::{Ready, ready};
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Method, Request, Uri, header};
use http_body_util::{BodyExt, Full};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::dns::Name;
use hyper_util::rt::TokioExecutor;
use quorun_model::{Callback, CallbackFormat, JobId};
use rustls::{ClientConfig, RootCertStore};
use tower_service::Service;
use url::{Host, Url};

use super::lookup::{Lookups, NotFound};
use super::queue::Owner;
use super::sign;
use crate::clock::now_ms;
use crate::metrics::CallbackMetrics;

/// Time limit for connecting to one address.
const CONNECT: Duration = Duration::from_secs(3);
/// Time limit of a whole attempt, without the name lookup.
const WHOLE: Duration = Duration::from_secs(10);
/// Limits for reading the body of a response, in bytes and in time. Its content is ignored.
const ANSWER: usize = 4096;
const ANSWER_TIME: Duration = Duration::from_secs(1);

/// Reasons why a delivery received no response.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The URL contains an address that is not allowed.
    #[error(
        "the receiver's address is not on the public internet; --callback-allow-private allows others"
    )]
    Refused,
    /// The URL or a header is invalid.
    #[error("the request cannot be made")]
    Malformed,
    /// The name lookup found no allowed address. This error is temporary, because a name server may
    /// return a wrong answer for a moment, including an address that is not allowed.
    #[error("could not connect: {0}")]
    NotFound(#[from] NotFound),
    /// The attempt has timed out.
    #[error("no answer within {WHOLE:?}")]
    Slow,
    /// The connection has failed.
    #[error("{0}")]
    Failed(String),
}

impl Error {
    /// Returns whether every further attempt would fail in the same way.
    pub const fn is_final(&self) -> bool {
        matches!(self, Self::Refused | Self::Malformed)
    }
}

/// Receiver of a delivery: its URL and the addresses that were checked.
#[derive(Debug)]
pub struct Receiver {
    pub(super) url: Url,
    addresses: Vec<SocketAddr>,
}

/// Sender of deliveries. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Sender {
    tls: Arc<ClientConfig>,
    lookups: Lookups,
}

impl Sender {
    /// Creates a sender that connects to public addresses, and to private ones if `allow_private`
    /// is set.
    ///
    /// # Errors
    /// Returns an error if TLS cannot be set up.
    pub fn new(
        allow_private: bool,
        roots: Arc<RootCertStore>,
        metrics: CallbackMetrics,
    ) -> anyhow::Result<Self> {
        Self::with(Lookups::new(allow_private, metrics), roots)
    }

    /// Creates a sender that uses the given name lookups.
    pub(super) fn with(lookups: Lookups, roots: Arc<RootCertStore>) -> anyhow::Result<Self> {
        let tls = quorun_client::tls::trusting(roots)?;
        Ok(Self {
            tls: Arc::new(tls),
            lookups,
        })
    }

    /// Determines the receiver of a delivery. This may take a while, so the caller should not keep
    /// the job in memory yet.
    ///
    /// # Errors
    /// Returns an error if the URL has no address, or none that is allowed.
    pub async fn find(&self, url: &str, owner: &Owner) -> Result<Receiver, Error> {
        let url = Url::parse(url).map_err(|_| Error::Malformed)?;
        let addresses = self.addresses(&url, owner).await?;
        Ok(Receiver { url, addresses })
    }

    /// Returns the addresses of a URL: those of its host name, or the literal address that it
    /// contains. The HTTP client connects to a literal address without asking the resolver.
    async fn addresses(&self, url: &Url, owner: &Owner) -> Result<Vec<SocketAddr>, Error> {
        let literal = match url.host() {
            Some(Host::Ipv4(address)) => address.into(),
            Some(Host::Ipv6(address)) => address.into(),
            Some(Host::Domain(name)) => return Ok(self.lookups.find(owner, name).await?),
            None => return Err(Error::Malformed),
        };
        if !self.lookups.may_be(literal) {
            return Err(Error::Refused);
        }
        Ok(vec![SocketAddr::new(literal, 0)])
    }

    /// Creates a client that connects to one of these addresses, whatever the host name is. It does
    /// not keep connections, because a later request would then use an address that was checked
    /// long ago.
    fn client(
        &self,
        addresses: Vec<SocketAddr>,
    ) -> Client<HttpsConnector<HttpConnector<Found>>, Full<Bytes>> {
        let mut http = HttpConnector::new_with_resolver(Found(addresses));
        http.enforce_http(false);
        http.set_connect_timeout(Some(CONNECT));
        let https = HttpsConnector::from((http, Arc::clone(&self.tls)));
        Client::builder(TokioExecutor::new())
            .pool_max_idle_per_host(0)
            .build(https)
    }

    /// Sends a body to a receiver and returns the status code of the response.
    pub async fn send(
        &self,
        Receiver { url, addresses }: Receiver,
        callback: &Callback,
        job: JobId,
        attempt: u32,
        body: Vec<u8>,
    ) -> Result<u16, Error> {
        let request = request(&url, callback, job, attempt, body).ok_or(Error::Malformed)?;
        let answer = tokio::time::timeout(WHOLE, self.client(addresses).request(request))
            .await
            .map_err(|_| Error::Slow)?
            .map_err(|error| failed(&error))?;
        let status = answer.status().as_u16();
        let mut body = answer.into_body();
        // Read the beginning of the body, so that the receiver is not interrupted while it writes.
        // Errors are ignored, because the status is already known.
        let few_words = async {
            let mut read = 0;
            while read < ANSWER
                && let Some(Ok(frame)) = body.frame().await
            {
                read += frame.data_ref().map_or(0, Bytes::len);
            }
        };
        let _ = tokio::time::timeout(ANSWER_TIME, few_words).await;
        Ok(status)
    }
}

fn request(
    url: &Url,
    callback: &Callback,
    job: JobId,
    attempt: u32,
    body: Vec<u8>,
) -> Option<Request<Full<Bytes>>> {
    let uri: Uri = url.as_str().parse().ok()?;
    let method = match callback.format {
        CallbackFormat::Quorun => Method::POST,
        CallbackFormat::Judge0 => Method::PUT,
    };
    let mut request = Request::builder().method(method).uri(uri).header(
        header::USER_AGENT,
        concat!("quorun/", env!("CARGO_PKG_VERSION")),
    );
    if let Some(secret) = &callback.secret {
        let signature = sign::signature(secret.reveal(), now_ms() / 1000, &body);
        request = request.header("quorun-signature", signature);
    }
    let mut request = request
        .header("quorun-delivery", job.to_string())
        .header("quorun-attempt", attempt)
        .header(header::CONTENT_TYPE, "application/json")
        .body(Full::new(Bytes::from(body)))
        .ok()?;
    for (name, value) in &callback.headers {
        let name: http::HeaderName = name.parse().ok()?;
        let mut value = HeaderValue::from_str(value.reveal()).ok()?;
        value.set_sensitive(true);
        request.headers_mut().insert(name, value);
    }
    Some(request)
}

/// Resolver that returns the addresses that were checked.
#[derive(Clone, Debug)]
struct Found(Vec<SocketAddr>);

impl Service<Name> for Found {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = !;
    type Future = Ready<Result<Self::Response, !>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), !>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Name) -> Self::Future {
        ready(Ok(self.0.clone().into_iter()))
    }
}

/// Describes an error without any part of the request.
fn failed(error: &hyper_util::client::legacy::Error) -> Error {
    let mut cause = error.source();
    let mut words = error.to_string();
    while let Some(inner) = cause {
        words = inner.to_string();
        cause = inner.source();
    }
    if error.is_connect() {
        words = format!("could not connect: {words}");
    }
    Error::Failed(words)
}
