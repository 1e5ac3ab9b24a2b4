//! Cross-origin resource sharing: which web pages may read responses.

use axum::extract::Request;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::{HeaderName, Method, header};
use quorun_engine::cluster::Cluster;
use tower::{Layer, ServiceExt};
use tower_http::cors::{AllowHeaders, AllowOrigin, CorsLayer};

use super::authorization::{RATE_LIMIT, RATE_LIMIT_POLICY, is_own_origin};
use super::siblings::{self, FromSibling};
use crate::access::config::Origins;

/// Returns the CORS layer for the web pages that may read responses. Tokens are not cookies: a
/// browser does not add them by itself, so a page can only use a token that it was given.
pub fn listed(origins: &Origins) -> Option<CorsLayer> {
    let allowed = match origins {
        Origins::None => return None,
        Origins::Any => AllowOrigin::any(),
        Origins::Listed(list) => AllowOrigin::list(list.iter().cloned()),
    };
    Some(layer(allowed))
}

/// Returns the CORS layer for pages of these origins.
fn layer(allowed: AllowOrigin) -> CorsLayer {
    let named = HeaderName::from_static;
    CorsLayer::new()
        .allow_origin(allowed)
        .allow_methods([
            Method::GET,
            Method::POST,
            Method::PUT,
            Method::PATCH,
            Method::DELETE,
        ])
        // Clients of other systems have headers of their own.
        .allow_headers(AllowHeaders::mirror_request())
        .expose_headers([
            header::ETAG,
            header::LINK,
            header::LOCATION,
            header::RETRY_AFTER,
            header::WWW_AUTHENTICATE,
            RATE_LIMIT_POLICY,
            RATE_LIMIT,
            named(quorun_api::session::FILE_BYTES),
            named("quorun-job-id"),
            named("quorun-verdict"),
            named("quorun-exit-code"),
            named("quorun-cpu-ms"),
            named("quorun-wall-ms"),
            named("quorun-memory-kb"),
            named("quorun-node"),
            named("quorun-notice"),
            named("x-next-token"),
        ])
        .max_age(std::time::Duration::from_secs(600))
}

/// Serves a request, and lets the console of another node read the response.
pub async fn admit_siblings(cluster: &Cluster, mut request: Request, next: Next) -> Response {
    let origin = request.headers().get(header::ORIGIN);
    let foreign = origin.filter(|origin| !is_own_origin(origin, &request));
    let Some(origin) = foreign.cloned() else {
        return next.run(request).await;
    };
    if !siblings::is_node(cluster, &origin).await {
        return next.run(request).await;
    }
    request.extensions_mut().insert(FromSibling);
    let layer = layer(AllowOrigin::exact(origin));
    let answer = layer.layer(next).oneshot(request).await;
    answer.map_or_else(|never| match never {}, IntoResponse::into_response)
}
