//! Metrics of the requests, by method and route.
//!
//! Clients cannot invent label values: a route is a pattern of the router or the name of an API, and
//! all requests that no handler takes count as the route `other`, with an empty method. Counting
//! allocates only for the first request of a series.

use std::fmt::{self, Write as _};
use std::hash::{Hash, Hasher};
use std::time::Instant;

use axum::extract::{MatchedPath, Request};
use axum::response::Response;
use http::{Method, StatusCode};
use prometheus_client::encoding::{EncodeLabelValue, LabelValueEncoder, prometheus_text};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use quorun_metrics::Histogram;
use quorun_opaque::OpaqueArc;

/// Methods that the routes have.
const METHODS: [&str; 5] = ["GET", "POST", "PUT", "PATCH", "DELETE"];

/// Name under which the metrics count a response, in place of its route.
#[derive(Clone, Copy, Debug)]
pub struct RouteLabel(pub &'static str);

/// Value of a label that is cloned without an allocation.
#[derive(Clone, Debug)]
enum Text {
    Fixed(&'static str),
    Route(MatchedPath),
}

impl Text {
    fn as_str(&self) -> &str {
        match self {
            Self::Fixed(text) => text,
            Self::Route(route) => route.as_str(),
        }
    }
}

impl PartialEq for Text {
    fn eq(&self, other: &Self) -> bool {
        self.as_str() == other.as_str()
    }
}

impl Eq for Text {}

impl Hash for Text {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_str().hash(state);
    }
}

impl EncodeLabelValue for Text {
    fn encode(&self, encoder: &mut LabelValueEncoder<'_>) -> fmt::Result {
        encoder.write_str(self.as_str())
    }
}

/// The labels `method` and `route`.
type Call = [(&'static str, Text); 2];
/// The label `status`.
type Status = [(&'static str, u16); 1];

/// Numbers and durations of the requests that a node has answered. Cheap to clone.
#[derive(Clone, Debug)]
pub struct RequestMetrics(OpaqueArc<Inner>);

#[derive(Debug)]
struct Inner {
    counts: Family<(Call, Status), Counter>,
    times: Family<Call, Histogram>,
    registry: Registry,
}

impl Default for RequestMetrics {
    fn default() -> Self {
        let counts: Family<(Call, Status), Counter> = Family::default();
        let times: Family<Call, Histogram> = Family::new_with_constructor(Histogram::of_times);
        let mut registry = Registry::default();
        registry.register("quorun_http_requests", "Answered requests", counts.clone());
        registry.register(
            "quorun_http_request_seconds",
            "From the head of a request to the head of its answer; routes that were asked for",
            times.clone(),
        );
        Self(OpaqueArc::new(Inner {
            counts,
            times,
            registry,
        }))
    }
}

impl RequestMetrics {
    /// Appends the metrics in the Prometheus text format.
    pub(crate) fn append_to(&self, text: &mut String) {
        // Writing to a string does not fail.
        let _ = prometheus_text::encode(text, &self.0.registry);
    }

    /// Counts a request, with the time until its response has begun.
    pub(crate) fn count(&self, begun: Begun, response: &Response) {
        let status = response.status();
        let matched = begun
            .matched
            .filter(|_| status != StatusCode::METHOD_NOT_ALLOWED);
        let route = matched.map(|matched| match response.extensions().get() {
            Some(&RouteLabel(api)) => Text::Fixed(api),
            None => Text::Route(matched),
        });
        let (method, route) = begun
            .method
            .zip(route)
            .unwrap_or(("", Text::Fixed("other")));
        let call = [("method", Text::Fixed(method)), ("route", route)];
        self.0.times.get_or_create(&call).took(begun.at.elapsed());
        let labels = (call, [("status", status.as_u16())]);
        self.0.counts.get_or_create(&labels).inc();
    }
}

fn method_label(method: &Method) -> Option<&'static str> {
    METHODS.into_iter().find(|known| *known == method.as_str())
}

/// A request whose response has not begun yet.
pub(crate) struct Begun {
    at: Instant,
    method: Option<&'static str>,
    matched: Option<MatchedPath>,
}

impl Begun {
    pub(crate) fn of(request: &Request) -> Self {
        Self {
            at: Instant::now(),
            method: method_label(request.method()),
            matched: request.extensions().get().cloned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use axum::extract::State;
    use axum::middleware::{Next, from_fn_with_state};
    use axum::routing::get;
    use axum::{Extension, Router};
    use tower::ServiceExt;

    use super::*;

    async fn count(
        State(metrics): State<RequestMetrics>,
        request: Request,
        next: Next,
    ) -> Response {
        let begun = Begun::of(&request);
        let response = next.run(request).await;
        metrics.count(begun, &response);
        response
    }

    #[tokio::test]
    async fn clients_cannot_invent_labels() {
        let metrics = RequestMetrics::default();
        let router: Router = Router::new()
            .route("/jobs/{id}", get(async || ()))
            .route(
                "/about",
                get(async || (Extension(RouteLabel("judge0")), ())),
            )
            .layer(from_fn_with_state(metrics.clone(), count));
        for (method, path) in [
            ("GET", "/jobs/1"),
            ("GET", "/jobs/2"),
            ("GET", "/about"),
            ("GET", "/invented"),
            ("PUT", "/jobs/1"),
            ("INVENTED", "/jobs/1"),
            ("INVENTED", "/about"),
        ] {
            let request = http::Request::builder().method(method).uri(path);
            let request = request.body(Body::empty()).unwrap();
            router.clone().oneshot(request).await.unwrap();
        }
        let mut text = String::new();
        metrics.append_to(&mut text);
        let series = |name: &str| {
            let lines = text.lines().filter_map(|line| line.strip_prefix(name));
            let mut lines: Vec<_> = lines.collect();
            lines.sort_unstable();
            lines
        };
        assert_eq!(
            series("quorun_http_requests_total"),
            [
                r#"{method="",route="other",status="404"} 1"#,
                r#"{method="",route="other",status="405"} 3"#,
                r#"{method="GET",route="/jobs/{id}",status="200"} 2"#,
                r#"{method="GET",route="judge0",status="200"} 1"#,
            ]
        );
        assert_eq!(
            series("quorun_http_request_seconds_count"),
            [
                r#"{method="",route="other"} 4"#,
                r#"{method="GET",route="/jobs/{id}"} 2"#,
                r#"{method="GET",route="judge0"} 1"#,
            ]
        );
    }
}
