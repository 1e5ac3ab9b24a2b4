//! HTTP client of one node.

use std::time::Duration;

use reqwest::header::HeaderMap;
use reqwest::{Method, RequestBuilder, StatusCode};
use serde_json::Value;

use crate::{Figures, LONG};

/// Content type of every error.
const PROBLEM: &str = "application/problem+json";

/// An answer of a node.
#[derive(Clone, Debug)]
pub struct Answer {
    /// The status.
    pub status: StatusCode,
    /// The headers.
    pub headers: HeaderMap,
    /// The body.
    pub body: Vec<u8>,
}

impl Answer {
    /// Returns the body as text.
    #[must_use]
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// Returns the body as JSON.
    ///
    /// # Panics
    /// Panics if the body is not JSON.
    #[must_use]
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body)
            .unwrap_or_else(|error| panic!("not JSON ({error}): {self:?}, {}", self.text()))
    }

    /// Returns the value of a header, or an empty string if it is missing.
    #[must_use]
    pub fn header(&self, name: &str) -> &str {
        self.headers
            .get(name)
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default()
    }

    /// Returns the JSON body of an answer with the expected status.
    ///
    /// # Panics
    /// Panics if the status differs.
    pub fn expect(&self, status: u16) -> Value {
        assert_eq!(self.status.as_u16(), status, "{}", self.text());
        self.json()
    }

    /// Returns the members of an error as defined by RFC 9457. `kind` is the last part of its type.
    ///
    /// # Panics
    /// Panics if the answer is anything else.
    pub fn problem(&self, status: u16, kind: &str) -> Value {
        assert_eq!(self.status.as_u16(), status, "{}", self.text());
        assert_eq!(self.header("content-type"), PROBLEM, "{}", self.text());
        let body = self.json();
        assert_eq!(body["type"], format!("urn:quorun:error:{kind}"), "{body}");
        assert_eq!(body["status"], status, "{body}");
        for member in ["title", "detail"] {
            let text = body[member].as_str().unwrap_or_default();
            assert!(!text.is_empty(), "{member} is empty: {body}");
        }
        let help = format!("</errors/{kind}>; rel=\"help\"");
        assert_eq!(self.header("link"), help, "{body}");
        is_documented(kind, &body);
        body
    }
}

/// Asserts that an error matches the documentation of its type.
fn is_documented(kind: &str, body: &Value) {
    let page = include_str!("../../docs/reference/errors.md");
    let (status, title) = (&body["status"], body["title"].as_str().unwrap_or_default());
    let (_, section) = page
        .split_once(&format!("\n## {kind}\n\n{status}: **{title}**"))
        .unwrap_or_else(|| {
            panic!("docs/reference/errors.md has no {kind} with {status} and {title}")
        });
    let section = section.split("\n## ").next().unwrap_or_default();
    let (_, members) = section.split_once("\nMembers: ").unwrap_or_default();
    for member in body.as_object().into_iter().flat_map(|body| body.keys()) {
        let usual = ["type", "title", "status", "detail"].contains(&member.as_str());
        let documented = members.contains(&format!("`{member}`"));
        assert!(
            usual || documented,
            "{member} is not in docs/reference/errors.md#{kind}: {body}"
        );
    }
}

/// HTTP client of one node.
#[derive(Clone, Debug)]
pub struct Client {
    url: String,
    http: reqwest::Client,
    patience: Duration,
    token: Option<String>,
}

impl Client {
    /// Creates a client of the node at `url`.
    ///
    /// # Panics
    /// Panics if the client cannot be created.
    #[must_use]
    pub fn new(url: &str) -> Self {
        let http = reqwest::Client::builder()
            .no_proxy()
            // A node closes idle connections after 60 s, even if a request is on its way.
            .pool_idle_timeout(Duration::from_secs(30))
            .build()
            .expect("an HTTP client");
        Self {
            url: url.trim_end_matches('/').to_owned(),
            http,
            patience: LONG,
            token: None,
        }
    }

    /// Returns a copy of the client with this request timeout.
    #[must_use]
    pub fn patience(&self, patience: Duration) -> Self {
        Self {
            patience,
            ..self.clone()
        }
    }

    /// Returns a copy of the client that authenticates with this token.
    #[must_use]
    pub fn bearing(&self, token: &str) -> Self {
        Self {
            token: Some(token.to_owned()),
            ..self.clone()
        }
    }

    /// Returns the `Authorization` header of the client's requests, if it has a token.
    #[must_use]
    pub fn authorization(&self) -> Option<String> {
        let token = self.token.as_ref()?;
        Some(format!("Bearer {token}"))
    }

    /// Returns the URL of the node.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Returns the `host:port` of the node.
    #[must_use]
    pub fn address(&self) -> &str {
        self.url.trim_start_matches("http://")
    }

    /// Returns a request for the caller to complete.
    pub fn request(&self, method: Method, path: &str) -> RequestBuilder {
        let request = self
            .http
            .request(method, format!("{}{path}", self.url))
            .timeout(self.patience);
        match &self.token {
            Some(token) => request.bearer_auth(token),
            None => request,
        }
    }

    /// Sends a request and reads the answer.
    ///
    /// # Errors
    /// Returns an error if the node does not answer.
    pub async fn try_send(request: RequestBuilder) -> Result<Answer, reqwest::Error> {
        let response = request.send().await?;
        Ok(Answer {
            status: response.status(),
            headers: response.headers().clone(),
            body: response.bytes().await?.to_vec(),
        })
    }

    /// Sends a request to a node that must answer.
    ///
    /// # Panics
    /// Panics if it does not.
    pub async fn send(&self, request: RequestBuilder) -> Answer {
        Self::try_send(request)
            .await
            .unwrap_or_else(|error| panic!("{} did not answer: {error:?}", self.url))
    }

    /// Sends a GET request.
    pub async fn get(&self, path: &str) -> Answer {
        self.send(self.request(Method::GET, path)).await
    }

    /// Sends a DELETE request.
    pub async fn delete(&self, path: &str) -> Answer {
        self.send(self.request(Method::DELETE, path)).await
    }

    /// Sends a POST request with any body.
    pub async fn post(&self, path: &str, body: impl Into<reqwest::Body>) -> Answer {
        self.send(self.request(Method::POST, path).body(body)).await
    }

    /// Sends a POST request with a JSON body.
    pub async fn post_json(&self, path: &str, body: &Value) -> Answer {
        self.send(self.request(Method::POST, path).json(body)).await
    }

    /// Submits a program to `/lang/{language}`.
    pub async fn lang(&self, language: &str, program: &str) -> Answer {
        let path = format!("/lang/{language}");
        self.post(&path, program.to_owned()).await
    }

    /// Submits a job and returns its id without waiting for the result.
    ///
    /// # Panics
    /// Panics if the job is not accepted.
    pub async fn submit(&self, job: &Value) -> String {
        let body = self.post_json("/v1/jobs", job).await.expect(202);
        body["id"].as_str().expect("a job's id").to_owned()
    }

    /// Submits a job and waits until it has finished.
    ///
    /// # Panics
    /// Panics if the job is not accepted or does not finish.
    pub async fn run(&self, job: &Value) -> Value {
        let id = self.submit(job).await;
        self.finished(&id).await
    }

    /// Returns a job as this node reports it.
    ///
    /// # Panics
    /// Panics if the node does not know the job.
    pub async fn job(&self, id: &str) -> Value {
        self.get(&format!("/v1/jobs/{id}")).await.expect(200)
    }

    /// Waits until a job has finished, and returns it.
    ///
    /// # Panics
    /// Panics if the job does not finish.
    pub async fn finished(&self, id: &str) -> Value {
        let path = format!("/v1/jobs/{id}?wait={}", LONG.as_secs() / 2);
        for _ in 0..2 {
            let job = self.get(&path).await.expect(200);
            if job["state"] == "finished" {
                return job;
            }
        }
        panic!("job {id} does not finish: {}", self.job(id).await);
    }

    /// Returns the metrics of this node.
    ///
    /// # Panics
    /// Panics if `/metrics` is unavailable or not in Prometheus' text format.
    pub async fn figures(&self) -> Figures {
        let answer = self.get("/metrics").await;
        assert_eq!(answer.status, StatusCode::OK, "{}", answer.text());
        let kind = answer.header("content-type");
        assert!(kind.starts_with("text/plain; version=0.0.4"), "{kind}");
        Figures::parse(&answer.text()).unwrap_or_else(|error| panic!("{error}"))
    }

    /// Returns the cluster status as this node reports it.
    ///
    /// # Panics
    /// Panics if the request fails.
    pub async fn cluster(&self) -> Value {
        self.get("/v1/cluster").await.expect(200)
    }
}
