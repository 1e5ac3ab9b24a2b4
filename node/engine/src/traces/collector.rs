//! Client of an OpenTelemetry collector: OTLP over HTTP, in JSON.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use http::{HeaderMap, HeaderName, HeaderValue, Method, header};
use http_body_util::{BodyExt as _, Limited};
use quorun_client::{Client, Credentials};
use quorun_text::document::text_of;
use serde_json::Value;

const PATH: &str = "/v1/traces";
/// Time limit for a request and its answer.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of an answer that is read, in bytes.
const MAX_ANSWER: usize = 64 << 10;

/// A collector, and the headers that it wants.
#[derive(Clone, Debug)]
pub struct Collector {
    client: Client,
    headers: HeaderMap,
}

/// Reason why the collector has not taken all spans of a request.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Failure {
    /// The request should be repeated, after at least this pause.
    Unavailable { reason: String, pause: Duration },
    /// The request must not be repeated.
    Rejected(String),
}

impl Collector {
    /// Returns the collector at this URL. The file has a header in each line.
    ///
    /// # Errors
    /// Returns an error if the URL or the file is invalid. It never quotes the file.
    pub fn new(url: &str, headers_file: Option<&Path>) -> anyhow::Result<Self> {
        let base = url.trim_end_matches('/').trim_end_matches(PATH);
        let client = Client::of(&[base.to_owned()], &Credentials::default()).map_err(|error| {
            anyhow!(
                error
                    .to_string()
                    .replace("--url", "--otlp-url")
                    .replace(":8080", ":4318")
            )
        })?;
        let headers = headers_file.map(|file| parse_headers(&text_of(file)?));
        let headers = headers.transpose().context("--otlp-headers-file")?;
        Ok(Self {
            client,
            headers: headers.unwrap_or_default(),
        })
    }

    /// Sends a request once.
    pub(super) async fn send(&self, body: &Value) -> Result<(), Failure> {
        let unavailable = |reason: String| Failure::Unavailable {
            reason,
            pause: Duration::ZERO,
        };
        let headers = self.headers.iter();
        let headers =
            headers.filter_map(|(name, value)| Some((name.clone(), value.to_str().ok()?)));
        let headers: Vec<_> = headers.collect();
        let deadline = tokio::time::Instant::now() + TIMEOUT;
        let sent = self
            .client
            .send_with(Method::POST, PATH, Some(body), &headers);
        let (head, body) = tokio::time::timeout_at(deadline, sent)
            .await
            .map_err(|_| unavailable("no answer in time".to_owned()))?
            .map_err(|error| unavailable(error.root_cause().to_string()))?
            .into_parts();
        let reason = format!("it has answered {}", head.status);
        if matches!(head.status.as_u16(), 429 | 502..=504) {
            let pause = head.headers.get(header::RETRY_AFTER);
            let seconds = pause.and_then(|value| value.to_str().ok()?.parse::<u32>().ok());
            let pause = Duration::from_secs(seconds.unwrap_or(0).into());
            return Err(Failure::Unavailable { reason, pause });
        }
        if !head.status.is_success() {
            return Err(Failure::Rejected(reason));
        }
        // The status stands if the body cannot be read.
        let body =
            tokio::time::timeout_at(deadline, Limited::new(body, MAX_ANSWER).collect()).await;
        let body = body
            .ok()
            .and_then(Result::ok)
            .unwrap_or_default()
            .to_bytes();
        check_partial_success(&serde_json::from_slice(&body).unwrap_or_default())
    }
}

/// Returns an error if a successful answer says that spans were rejected.
fn check_partial_success(answer: &Value) -> Result<(), Failure> {
    let partial = &answer["partialSuccess"];
    // Numbers of 64 bits may be text.
    let rejected = &partial["rejectedSpans"];
    match rejected
        .as_u64()
        .or_else(|| rejected.as_str()?.parse().ok())
    {
        None | Some(0) => Ok(()),
        Some(count) => {
            let message = partial["errorMessage"].as_str().unwrap_or_default();
            Err(Failure::Rejected(format!(
                "it has rejected {count} spans: {message:?}"
            )))
        }
    }
}

fn parse_headers(text: &str) -> anyhow::Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    let lines = text.lines().map(str::trim).zip(1..);
    for (line, number) in lines.filter(|(line, _)| !line.is_empty() && !line.starts_with('#')) {
        let header = line
            .split_once(':')
            .filter(|_| line.is_ascii())
            .and_then(|(name, value)| {
                let name = name.parse::<HeaderName>().ok()?;
                Some((name, value.trim().parse::<HeaderValue>().ok()?))
            });
        let (name, mut value) =
            header.with_context(|| format!("line {number} should be NAME: VALUE, in ASCII"))?;
        value.set_sensitive(true);
        headers.try_append(name, value)?;
    }
    Ok(headers)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn headers_are_read_and_never_shown() {
        let headers =
            parse_headers("# ours\r\nAuthorization: Basic a:hidden \r\n\nX-Tenant:7").unwrap();
        assert_eq!(headers["authorization"], "Basic a:hidden");
        assert_eq!(headers["x-tenant"], "7");
        assert!(!format!("{headers:?}").contains("hidden"));
        for wrong in ["\nhidden", "\nBearer hidden: 1", "\nA: hidden ä"] {
            let error = format!("{:#}", parse_headers(wrong).unwrap_err());
            assert!(
                error.contains("line 2") && !error.contains("hidden"),
                "{error}"
            );
        }
    }

    #[test]
    fn partial_success_is_a_failure() {
        for whole in [
            json!(null),
            json!({ "partialSuccess": { "rejectedSpans": "0" } }),
        ] {
            assert_eq!(check_partial_success(&whole), Ok(()));
        }
        for count in [json!(2), json!("2")] {
            let answer =
                json!({ "partialSuccess": { "rejectedSpans": count, "errorMessage": "old" } });
            let expected = Failure::Rejected("it has rejected 2 spans: \"old\"".to_owned());
            assert_eq!(check_partial_success(&answer), Err(expected));
        }
    }
}
