//! HTTP client of a cluster. It sends requests to the node that answered last, and tries the others
//! if that one does not answer.

pub mod error;
pub mod target;
pub mod tls;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri, header};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::{Client as Hyper, ResponseFuture};
use hyper_util::rt::TokioExecutor;
use rustls::{ClientConfig, RootCertStore};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use self::error::{ErrorResponse, NoAnswer};
use self::tls::{CaFile, Servers};

/// Header that makes it safe to repeat a request.
pub const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

/// Time after which a node that accepts no connection is passed over.
const CONNECT: Duration = Duration::from_secs(10);

/// Error for a response of another type.
const UNEXPECTED: &str = "unexpected response; check that the node runs the same version of Quorun";

/// Credentials of a client: the token that it sends, and the CA by which it verifies nodes. The
/// token comes from the environment or a file. It never comes from the command line, which all
/// users of a host can read.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    token: Option<HeaderValue>,
    ca: Option<PathBuf>,
}

impl Credentials {
    /// Creates credentials from an optional token and the file of the CA that has signed the nodes'
    /// certificates. Without such a file, the client trusts the system's CAs.
    ///
    /// # Errors
    /// Returns an error if the token has invalid characters.
    pub fn new(token: Option<&str>, ca: Option<PathBuf>) -> anyhow::Result<Self> {
        let token = token
            .map(|token| {
                let mut value = HeaderValue::from_str(&format!("Bearer {token}"))
                    .ok()
                    .filter(|_| token.bytes().all(|byte| byte.is_ascii_graphic()))
                    .context(
                        "the API token contains invalid characters; check that it is a single line",
                    )?;
                value.set_sensitive(true);
                anyhow::Ok(value)
            })
            .transpose()?;
        Ok(Self { token, ca })
    }

    /// Returns the `Authorization` header of the client, if it has a token.
    pub const fn authorization(&self) -> Option<&HeaderValue> {
        self.token.as_ref()
    }

    /// Returns the TLS configuration. It contains CAs only if `secure` is `true`.
    fn tls(&self, secure: bool) -> anyhow::Result<ClientConfig> {
        let option = "--ca-file";
        let roots = match self.ca.as_deref() {
            _ if !secure => RootCertStore::empty(),
            Some(path) => tls::roots(Servers::Own, Some(CaFile { option, path }))?,
            None => tls::roots(Servers::Own, None)
                .map_err(|error| anyhow::anyhow!("{error}; give {option} FILE"))?,
        };
        tls::trusting(roots)
    }
}

/// A client of one or several nodes of a cluster.
#[derive(Clone, Debug)]
pub struct Client {
    bases: Arc<[String]>,
    /// Index of the node that is asked first, to be taken modulo the number of nodes.
    current: Arc<AtomicUsize>,
    token: Option<HeaderValue>,
    hyper: Hyper<HttpsConnector<HttpConnector>, RequestBody>,
    /// TLS configuration for nodes with https.
    tls: Arc<ClientConfig>,
}

/// Body of a request.
pub type RequestBody = UnsyncBoxBody<Bytes, Box<dyn std::error::Error + Send + Sync>>;

/// A response whose body has not been read.
pub type Answer = Response<hyper::body::Incoming>;

impl Client {
    /// Creates a client of the node at `url`, with the credentials that the environment names.
    pub fn new(url: &str) -> anyhow::Result<Self> {
        Self::of(&[url.to_owned()], &target::environment_credentials(None)?)
    }

    /// Creates a client of the nodes at these URLs, with the same credentials for all of them.
    pub fn of(urls: &[String], credentials: &Credentials) -> anyhow::Result<Self> {
        ensure!(
            !urls.is_empty(),
            "no node URL was given; pass --url or set QUORUN_URL"
        );
        let bases: Vec<String> = urls.iter().map(|url| base(url)).collect::<Result<_, _>>()?;
        let secure = bases.iter().any(|base| is_secure(base));
        let tls = credentials.tls(secure)?;
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT));
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(tls.clone())
            .https_or_http()
            .enable_http1()
            .wrap_connector(tcp);
        Ok(Self {
            bases: bases.into(),
            current: Arc::default(),
            token: credentials.token.clone(),
            hyper: Hyper::builder(TokioExecutor::new()).build(connector),
            tls: Arc::new(tls),
        })
    }

    /// Returns the URL of the node that is asked first.
    pub fn base(&self) -> &str {
        &self.bases[self.current.load(Ordering::Relaxed) % self.bases.len()]
    }

    /// Returns whether it has more than one node to ask.
    pub fn has_several_urls(&self) -> bool {
        self.bases.len() > 1
    }

    /// Selects the next node as the one that is asked first, if there are several.
    pub fn next_node(&self) {
        self.current.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the `Authorization` header of the client, if it has a token.
    pub fn authorization(&self) -> Option<&HeaderValue> {
        self.token.as_ref()
    }

    /// Returns the TLS configuration for nodes with https.
    pub const fn tls(&self) -> &Arc<ClientConfig> {
        &self.tls
    }

    /// Sends a request and returns the response without reading its body.
    pub async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> anyhow::Result<Answer> {
        self.send_with(method, path, body, &[]).await
    }

    /// Like [`send`](Self::send), with additional headers.
    ///
    /// If a node cannot be reached, the next one is asked. GET and DELETE requests, and those with
    /// an idempotency key, also go to the next node after any other failure and after a 503. Other
    /// requests are not repeated once a node may have received them.
    pub fn send_with<'a>(
        &'a self,
        method: Method,
        path: &'a str,
        body: Option<&'a Value>,
        headers: &'a [(HeaderName, &'a str)],
    ) -> BoxFuture<'a, anyhow::Result<Answer>> {
        Box::pin(async move {
            let repeatable = matches!(method, Method::GET | Method::HEAD)
                || method == Method::DELETE
                || headers.iter().any(|(name, _)| *name == IDEMPOTENCY_KEY);
            let body: Bytes = body.map_or_else(Bytes::new, |body| body.to_string().into());
            let mut headers = headers.to_vec();
            if !body.is_empty() {
                headers.push((header::CONTENT_TYPE, "application/json"));
            }
            let whole = || whole_body(body.clone());
            self.try_nodes(&method, path, &headers, repeatable, &whole)
                .await
        })
    }

    /// Sends a request as it is, to the URL that it has.
    pub fn pass_on(&self, request: Request<Bytes>) -> ResponseFuture {
        self.hyper.request(request.map(whole_body))
    }

    /// Stores content of any size, which `open` returns for each node that is tried.
    pub fn upload<'a>(
        &'a self,
        path: &'a str,
        length: u64,
        open: &'a (dyn Fn() -> RequestBody + Send + Sync),
    ) -> BoxFuture<'a, anyhow::Result<Answer>> {
        Box::pin(async move {
            let length = length.to_string();
            let headers = [
                (header::CONTENT_TYPE, "application/octet-stream"),
                (header::CONTENT_LENGTH, length.as_str()),
            ];
            self.try_nodes(&Method::PUT, path, &headers, true, open)
                .await
        })
    }

    /// Sends a POST request that is safe to repeat.
    pub fn post_repeatable<'a>(
        &'a self,
        path: &'a str,
        content_type: &'a str,
        body: Bytes,
    ) -> BoxFuture<'a, anyhow::Result<Answer>> {
        Box::pin(async move {
            let headers = [(header::CONTENT_TYPE, content_type)];
            let open = || whole_body(body.clone());
            self.try_nodes(&Method::POST, path, &headers, true, &open)
                .await
        })
    }

    /// Stores content that can be read only once, and whose length is not known.
    pub fn add_file<'a>(
        &'a self,
        open: &'a (dyn Fn() -> RequestBody + Send + Sync),
    ) -> BoxFuture<'a, anyhow::Result<Answer>> {
        Box::pin(async move {
            let headers = [(header::CONTENT_TYPE, "application/octet-stream")];
            self.try_nodes(&Method::POST, "/v1/files", &headers, false, open)
                .await
        })
    }

    /// Sends a request to one node after the other until one answers.
    fn try_nodes<'a>(
        &'a self,
        method: &'a Method,
        path: &'a str,
        headers: &'a [(HeaderName, &'a str)],
        repeatable: bool,
        body: &'a (dyn Fn() -> RequestBody + Send + Sync),
    ) -> BoxFuture<'a, anyhow::Result<Answer>> {
        Box::pin(async move {
            let mut last = None;
            for _ in 0..self.bases.len() {
                let base = self.base().to_owned();
                let request = self.request(method, &format!("{base}{path}"), headers, body())?;
                match self.hyper.request(request).await {
                    Ok(answer)
                        if answer.status() == StatusCode::SERVICE_UNAVAILABLE && repeatable =>
                    {
                        last = Some(Ok(answer));
                    }
                    Ok(answer) => return Ok(answer),
                    Err(error) => {
                        let may_have_arrived = !error.is_connect();
                        let words = format!(
                            "no response from {base}; check --url (or QUORUN_URL), or start a local cluster with `quorun up`"
                        );
                        let error = anyhow::Error::new(error).context(NoAnswer(words));
                        if may_have_arrived && !repeatable {
                            return Err(error);
                        }
                        // An answer of one node is more useful than the silence of another.
                        last = last.or(Some(Err(error)));
                    }
                }
                self.next_node();
            }
            last.unwrap_or_else(|| bail!("no node was asked"))
        })
    }

    fn request(
        &self,
        method: &Method,
        url: &str,
        headers: &[(HeaderName, &str)],
        body: RequestBody,
    ) -> anyhow::Result<Request<RequestBody>> {
        let mut request = Request::builder().method(method).uri(url);
        if let Some(token) = &self.token {
            request = request.header(header::AUTHORIZATION, token);
        }
        for (name, value) in headers {
            request = request.header(name, *value);
        }
        request.body(body).context("make the request")
    }

    /// Sends a request and reads the response as JSON, whatever its status.
    pub async fn json(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> anyhow::Result<(StatusCode, Value)> {
        read(self.send(method, path, body).await?).await
    }

    /// Sends a request and reads the response. An error status becomes an error.
    pub async fn ask<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> anyhow::Result<T> {
        success_body(self.send(method, path, body).await?).await
    }
}

fn whole_body(bytes: Bytes) -> RequestBody {
    let whole = Full::new(bytes);
    whole.map_err(|never| match never {}).boxed_unsync()
}

/// Reads a response. An error status becomes an error.
pub async fn success_body<T: DeserializeOwned>(answer: Answer) -> anyhow::Result<T> {
    let (status, body) = read(answer).await?;
    if !status.is_success() {
        return Err(ErrorResponse::new(status, body).into());
    }
    serde_json::from_value(body).context(UNEXPECTED)
}

/// Reads a part of a response that is printed or passed on as it is.
pub fn parse<'de, T: Deserialize<'de>>(body: &'de Value) -> anyhow::Result<T> {
    T::deserialize(body).context(UNEXPECTED)
}

/// Reads a response as JSON, whatever its status.
pub async fn read(answer: Answer) -> anyhow::Result<(StatusCode, Value)> {
    let status = answer.status();
    let bytes = answer
        .into_body()
        .collect()
        .await
        .context("read the response")?
        .to_bytes();
    let value: Value = serde_json::from_slice(&bytes).with_context(|| {
        format!("the response ({status}) is not JSON; check that the URL points to a Quorun node")
    })?;
    Ok((status, value))
}

fn base(url: &str) -> anyhow::Result<String> {
    let uri: Uri = url.parse().with_context(|| {
        format!("--url \"{url}\" is not a URL; for example http://127.0.0.1:8080")
    })?;
    if !matches!(uri.scheme_str(), Some("http" | "https")) || uri.authority().is_none() {
        bail!(
            "--url \"{url}\" should begin with http:// or https:// and a host, for example http://127.0.0.1:8080"
        );
    }
    Ok(url.trim_end_matches('/').to_owned())
}

/// Returns `true` if the URL uses https.
pub fn is_secure(base: &str) -> bool {
    base.parse::<Uri>()
        .is_ok_and(|uri| uri.scheme_str() == Some("https"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_urls_and_tokens_are_rejected() {
        for bad in ["", "127.0.0.1:80", "http://", "ftp://x", "http://a b"] {
            assert!(Client::new(bad).is_err(), "{bad}");
        }
        let urls = ["http://a/".to_owned(), "http://b".to_owned()];
        assert!(Credentials::new(Some("a\nb"), None).is_err());
        assert!(Credentials::new(Some("a b"), None).is_err());
        assert!(Client::of(&[], &Credentials::default()).is_err());
        let missing = Credentials::new(None, Some("/is/not/there".into())).unwrap();
        assert!(Client::of(&["https://x".to_owned()], &missing).is_err());
        Client::of(&urls, &missing).unwrap();
        let credentials = Credentials::new(Some("hush-hush"), None).unwrap();
        let client = Client::of(&urls, &credentials).unwrap();
        assert_eq!(client.base(), "http://a");
        client.next_node();
        assert_eq!(client.base(), "http://b");
        assert!(!format!("{client:?}").contains("hush-hush"));
    }
}
