//! HTTP client of the load generator, for all nodes of a cluster.
//!
//! It manages its own [connections](super::connections).

use std::time::Duration;

use anyhow::{Context, bail};
use bytes::Bytes;
use http::uri::{Authority, Scheme};
use http::{HeaderValue, Method, Request, StatusCode, Uri, header};
use http_body_util::{BodyExt, Full};
use quorun_api::problem::Problem;

use super::connections::{Connections, HttpRequest, RequestError};
use quorun_client::Credentials;
use quorun_client::target;

/// Timeout of a request, in addition to the time for which it waits for a job.
pub const SLACK: Duration = Duration::from_secs(15);
/// Longest pause before another node is asked.
pub const LONGEST_PAUSE: Duration = Duration::from_millis(100);

/// Response of a node.
#[derive(Clone, Debug)]
pub struct Answer {
    /// Status code.
    pub status: StatusCode,
    /// Value of `Retry-After`, in seconds.
    pub retry_after: Option<u64>,
    /// Response body.
    pub body: Bytes,
}

impl Answer {
    /// Returns the kind of an error response, made of its status and its type, and its detail.
    pub fn problem(&self) -> (String, String) {
        let problem: Problem = serde_json::from_slice(&self.body).unwrap_or_default();
        let kind = format!("{} {}", self.status.as_u16(), problem.slug());
        (kind.trim_end().to_owned(), problem.detail)
    }
}

/// Node of the cluster.
#[derive(Debug)]
struct Node {
    url: String,
    authority: Authority,
    token: Option<HeaderValue>,
    connections: Connections,
}

/// Client for all nodes of a cluster.
#[derive(Debug)]
pub struct Nodes {
    nodes: Vec<Node>,
}

impl Nodes {
    /// Creates a client with one HTTP/1.1 connection for each concurrent request.
    pub fn new(urls: &[String]) -> anyhow::Result<Self> {
        Self::sharing(urls, None)
    }

    /// Creates a client that shares `shared` HTTP/2 connections to each node, or one like
    /// [`new`](Self::new) if that is `None`.
    pub fn sharing(urls: &[String], shared: Option<usize>) -> anyhow::Result<Self> {
        let credentials = target::environment_credentials(None)?;
        let nodes: anyhow::Result<Vec<Node>> = urls
            .iter()
            .map(|url| Node::new(url, shared, &credentials))
            .collect();
        let nodes = nodes?;
        if nodes.is_empty() {
            bail!("no --url; for example http://127.0.0.1:8080");
        }
        Ok(Self { nodes })
    }

    /// Creates a client for a server that is no node of the cluster, and must not get its token.
    pub fn without_token(url: &str) -> anyhow::Result<Self> {
        let nodes = vec![Node::new(url, None, &Credentials::default())?];
        Ok(Self { nodes })
    }

    /// Number of nodes.
    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    /// URL of a node.
    pub fn url(&self, node: usize) -> &str {
        &self.nodes[node % self.nodes.len()].url
    }

    /// Sends a request to one node and reads its response.
    pub async fn send(
        &self,
        node: usize,
        method: Method,
        path: &str,
        key: Option<&str>,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Answer, RequestError> {
        let node = &self.nodes[node % self.nodes.len()];
        let request = node
            .request(method, path, key, body)
            .map_err(|error| RequestError::NotSent(error.to_string()))?;
        tokio::time::timeout(timeout, node.send(request))
            .await
            .unwrap_or_else(|_| {
                Err(RequestError::Late(format!(
                    "{}: {timeout:?} are over",
                    node.url
                )))
            })
    }

    /// Sends a GET request, and tries other nodes until one succeeds.
    pub async fn get<T: serde::de::DeserializeOwned>(&self, path: &str) -> anyhow::Result<T> {
        self.ask(Method::GET, path, Bytes::new()).await
    }

    /// Sends a request that may be repeated, until a node answers it. Returns an error for any
    /// status other than success and 503.
    pub async fn ask<T: serde::de::DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> anyhow::Result<T> {
        let mut last = String::new();
        for turn in 0..3 * self.len() {
            let sent = self.send(turn, method.clone(), path, None, body.clone(), SLACK);
            match sent.await {
                Ok(answer) if answer.status.is_success() => {
                    return serde_json::from_slice(&answer.body).with_context(|| {
                        format!("{path} at {}: not what was expected", self.url(turn))
                    });
                }
                Ok(answer) if answer.status != StatusCode::SERVICE_UNAVAILABLE => {
                    let (kind, detail) = answer.problem();
                    bail!("{method} {path} at {}: {kind}: {detail}", self.url(turn));
                }
                Ok(answer) => last = answer.problem().1,
                Err(lost) => lost.text().clone_into(&mut last),
            }
            tokio::time::sleep(LONGEST_PAUSE).await;
        }
        bail!("{method} {path}: no node answered; the last one: {last}")
    }
}

impl Node {
    fn new(url: &str, shared: Option<usize>, credentials: &Credentials) -> anyhow::Result<Self> {
        let example = "for example http://127.0.0.1:8080";
        let uri: Uri = url
            .parse()
            .with_context(|| format!("--url \"{url}\" is not a URL; {example}"))?;
        let authority = uri
            .authority()
            .filter(|_| uri.scheme_str() == Some("http"))
            .with_context(|| {
                format!("--url \"{url}\" should begin with http:// and a host, {example}")
            })?;
        let port = authority.port_u16().unwrap_or(80);
        Ok(Self {
            url: url.trim_end_matches('/').to_owned(),
            connections: Connections::new(format!("{}:{port}", authority.host()), shared),
            authority: authority.clone(),
            token: credentials.authorization().cloned(),
        })
    }

    fn request(
        &self,
        method: Method,
        path: &str,
        key: Option<&str>,
        body: Bytes,
    ) -> Result<HttpRequest, http::Error> {
        let mut request = Request::builder().method(method);
        request = if self.connections.absolute() {
            let uri = Uri::builder()
                .scheme(Scheme::HTTP)
                .authority(self.authority.clone())
                .path_and_query(path);
            request.uri(uri.build()?)
        } else {
            request
                .uri(path)
                .header(header::HOST, self.authority.as_str())
        };
        if let Some(token) = &self.token {
            request = request.header(header::AUTHORIZATION, token);
        }
        if !body.is_empty() {
            request = request.header(header::CONTENT_TYPE, "application/json");
        }
        if let Some(key) = key {
            request = request.header("idempotency-key", key);
        }
        request.body(Full::new(body))
    }

    async fn send(&self, request: HttpRequest) -> Result<Answer, RequestError> {
        let (response, connection) = self.connections.send(request).await?;
        let (parts, body) = response.into_parts();
        let body = body.collect().await;
        let body = body.map_err(|error| self.connections.broken(&error))?;
        self.connections.keep(connection);
        let retry_after = parts.headers.get(header::RETRY_AFTER);
        Ok(Answer {
            status: parts.status,
            retry_after: retry_after.and_then(|v| v.to_str().ok()?.parse().ok()),
            body: body.to_bytes(),
        })
    }
}

#[cfg(test)]
pub mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use axum::routing::get;
    use hyper_util::rt::{TokioExecutor, TokioIo};

    use super::*;

    /// Starts a node that serves `app`. Returns its URL and the counter of its connections.
    pub async fn node(app: axum::Router) -> (String, Arc<AtomicUsize>) {
        let made = Arc::new(AtomicUsize::new(0));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let counted = Arc::clone(&made);
        let listener = axum::serve::ListenerExt::tap_io(listener, move |_| {
            counted.fetch_add(1, Ordering::Relaxed);
        });
        tokio::spawn(async move { axum::serve(listener, app).await });
        (url, made)
    }

    #[tokio::test]
    async fn connection_is_reused() {
        let app = axum::Router::new().route("/", get(|| async { "1" })).route(
            "/last",
            get(|| async { ([(header::CONNECTION, "close")], "1") }),
        );
        let (url, made) = node(app).await;
        let nodes = Nodes::new(&[url]).unwrap();
        for _ in 0..100 {
            let _: u64 = nodes.get("/").await.unwrap();
        }
        assert_eq!(made.load(Ordering::Relaxed), 1);
        let _: u64 = nodes.get("/last").await.unwrap();
        let _: u64 = nodes.get("/").await.unwrap();
        assert_eq!(made.load(Ordering::Relaxed), 2);
    }

    /// All requests run concurrently on the shared connections. After the node has closed these,
    /// the client opens new ones.
    #[tokio::test]
    async fn shared_connections_are_reopened() {
        const AT_ONCE: usize = 20;
        let together = Arc::new(tokio::sync::Barrier::new(AT_ONCE));
        let meet = move |headers: http::HeaderMap, uri: Uri| async move {
            together.wait().await;
            assert!(!headers.contains_key(header::HOST), "{headers:?}");
            uri.authority().map(ToString::to_string).unwrap_or_default()
        };
        let app = axum::Router::new()
            .route("/", get(meet))
            .route("/one", get(|| async { "1" }));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let made = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&made);
        let (end, ended) = tokio::sync::watch::channel(());
        tokio::spawn(async move {
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                counted.fetch_add(1, Ordering::Relaxed);
                let service = hyper_util::service::TowerToHyperService::new(app.clone());
                let mut ended = ended.clone();
                ended.mark_unchanged();
                tokio::spawn(async move {
                    let builder = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
                    let serving = builder.serve_connection(TokioIo::new(stream), service);
                    tokio::select! {
                        served = serving => served.unwrap(),
                        _ = ended.changed() => {}
                    }
                });
            }
        });
        let nodes = Nodes::sharing(&[format!("http://{address}/")], Some(2)).unwrap();
        let sent = (0..AT_ONCE).map(|_| {
            let timeout = Duration::from_secs(60);
            nodes.send(0, Method::GET, "/", None, Bytes::new(), timeout)
        });
        for answer in futures::future::join_all(sent).await {
            assert_eq!(answer.unwrap().body, address);
        }
        assert_eq!(made.load(Ordering::Relaxed), 2);
        end.send(()).unwrap();
        // Each old connection may fail once, if it is used before this side notices that it was
        // closed.
        let _: u64 = nodes.get("/one").await.unwrap();
        assert_eq!(made.load(Ordering::Relaxed), 3);
    }

    #[test]
    fn invalid_urls_are_rejected() {
        for wrong in [
            "127.0.0.1:8080",
            "https://host",
            "http:///",
            "",
            "http://[::1",
        ] {
            assert!(Nodes::new(&[wrong.to_owned()]).is_err(), "{wrong}");
        }
        let nodes = Nodes::new(&["http://[::1]:8080/".to_owned(), "http://host".to_owned()]);
        let nodes = nodes.unwrap();
        assert_eq!(nodes.nodes[0].connections.address(), "[::1]:8080");
        assert_eq!(nodes.nodes[1].connections.address(), "host:80");
        assert_eq!(nodes.url(2), "http://[::1]:8080");
    }

    #[test]
    fn problems_are_counted_by_status_and_kind() {
        let answer = |status, body: &'static str| Answer {
            status,
            retry_after: None,
            body: Bytes::from_static(body.as_bytes()),
        };
        let full = r#"{"type":"urn:quorun:error:queue-full","detail":"100000 wait"}"#;
        let (kind, detail) = answer(StatusCode::TOO_MANY_REQUESTS, full).problem();
        assert_eq!(
            (kind.as_str(), detail.as_str()),
            ("429 queue-full", "100000 wait")
        );
        let (kind, _) = answer(StatusCode::BAD_GATEWAY, "<html>").problem();
        assert_eq!(kind, "502");
    }
}
