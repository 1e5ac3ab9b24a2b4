//! Several clusters behind one address. They share no state: a node passes a request on to the cluster
//! that has its job or session, or that is the home of its idempotency key.

mod many;

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{FromRef as _, FromRequestParts as _, MatchedPath, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use http::request::Parts;
use http::{HeaderMap, Method, StatusCode, header};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use quorun_client::IDEMPOTENCY_KEY;
use quorun_engine::admission::Resource;
use quorun_model::JobId;
use uuid::Uuid;

use crate::access::secret::Source;
pub use crate::app::clusters::Federation;
use crate::app::clusters::{Cluster, PASSED_TO};
use crate::app::{App, Shutdown};
use crate::error::{ApiError, ErrorType};
use crate::request::{Requester, body};

/// Middleware that lets the responsible cluster answer.
pub(crate) async fn route(
    State((app, federation)): State<(App, Arc<Federation>)>,
    request: Request,
    next: Next,
) -> Response {
    let (mut head, body) = request.into_parts();
    let routed = async {
        if let Some(name) = head.headers.get(PASSED_TO) {
            if *name != federation.own.name {
                let own = federation.own.name.as_str();
                let text = format!(
                    "a request for another cluster has reached {own}; --federation has a wrong URL"
                );
                return Err(ApiError::new(ErrorType::ClusterUnreachable, text)
                    .with("cluster", String::from_utf8_lossy(name.as_bytes()))
                    .retry_after(1));
            }
            return Ok(next.run(Request::from_parts(head, body)).await);
        }
        let requester = Requester::from_request_parts(&mut head, &app).await?;
        // No other cluster knows a token of this one's ledger.
        if requester
            .caller
            .token()
            .is_some_and(|token| token.source == Source::Cluster)
        {
            return Ok(next.run(Request::from_parts(head, body)).await);
        }
        let route = head
            .extensions
            .get::<MatchedPath>()
            .map_or("", MatchedPath::as_str);
        let other = match (&head.method, route) {
            (
                &Method::POST,
                "/v1/jobs"
                | "/v1/jobs/batch"
                | "/v1/sessions"
                | "/lang/{language}"
                | "/submissions"
                | "/judge0/submissions"
                | "/submissions/batch"
                | "/judge0/submissions/batch",
            ) => head
                .headers
                .get(IDEMPOTENCY_KEY)
                .and_then(|key| federation.home(key.as_bytes())),
            (&Method::POST, "/v1/jobs/wait" | "/v1/jobs/cancel") => {
                return many::ask_all(&requester, &federation, &head, body).await;
            }
            _ => locate(&app, &requester, &federation, &head).await?,
        };
        match other {
            Some(cluster) => pass_on(&app, &requester, cluster, head, body).await,
            None => Ok(next.run(Request::from_parts(head, body)).await),
        }
    };
    Box::pin(routed).await.into_response()
}

/// Returns the other cluster that has the job or session in the path, if there is one.
async fn locate<'a>(
    app: &App,
    requester: &Requester,
    federation: &'a Federation,
    head: &Parts,
) -> Result<Option<&'a Cluster>, ApiError> {
    let parts: Vec<&str> = head.uri.path().split('/').skip(1).take(3).collect();
    let mut query = url::form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
    let (_, tokens) = query.find(|(name, _)| name == "tokens").unwrap_or_default();
    let (kind, id) = match parts[..] {
        // The jobs of a batch are in one cluster.
        [.., "submissions", "batch"] => ("jobs", tokens.split(',').next().unwrap_or_default()),
        ["v1", kind @ ("jobs" | "sessions"), id] => (kind, id),
        ["submissions", id] | ["judge0", "submissions", id] => ("jobs", id),
        _ => return Ok(None),
    };
    let Ok(id) = id.parse::<Uuid>() else {
        return Ok(None);
    };
    let is_here = async || -> Result<bool, ApiError> {
        if kind == "sessions" {
            return Ok(app
                .sessions
                .local(&requester.principal(), id)
                .await?
                .is_some());
        }
        let job = app.jobs.local(JobId::new(id)).await?;
        Ok(job.is_some_and(|details| requester.principal().sees(&details.job)))
    };
    // The handler decides whether the request uses its session.
    if quorun_engine::jobs::session_use::observe(true, is_here()).await? {
        return Ok(None);
    }
    let _waits = requester.waiting_slot()?;
    let (path, headers) = (&format!("/v1/{kind}/{id}"), &credentials(head));
    let mut asked = FuturesUnordered::new();
    for cluster in &federation.others {
        asked.push(async move {
            (
                cluster,
                cluster
                    .send(&Method::HEAD, path, headers, Bytes::new())
                    .await,
            )
        });
    }
    let mut silent = None;
    while let Some((cluster, answer)) = asked.next().await {
        match answer.map(|answer| answer.status()) {
            Ok(StatusCode::OK) => return Ok(Some(cluster)),
            // A cluster that does not know the token has nothing for it.
            Ok(StatusCode::NOT_FOUND | StatusCode::UNAUTHORIZED) => {}
            _ => silent = Some(cluster),
        }
    }
    if let Some(cluster) = silent {
        app.jobs.linearize().await?;
        if !is_here().await? {
            return Err(cluster.unreachable());
        }
    }
    Ok(None)
}

/// Returns the headers with which this node asks on behalf of a client.
fn credentials(head: &Parts) -> HeaderMap {
    let token = head.headers.get(header::AUTHORIZATION).cloned();
    token
        .map(|token| (header::AUTHORIZATION, token))
        .into_iter()
        .collect()
}

/// Passes a request on, and returns the answer as it arrives. Connects the two sides of a WebSocket.
async fn pass_on(
    app: &App,
    requester: &Requester,
    cluster: &Cluster,
    mut head: Parts,
    body: Body,
) -> Result<Response, ApiError> {
    let waits = requester.waiting_slot()?;
    let limit = requester.largest_body();
    let size = http_body::Body::size_hint(&body)
        .upper()
        .unwrap_or(u64::MAX)
        .min(limit as u64);
    let mut memory = requester.acquire(Resource::BodyBytes, size)?;
    let body = body::whole(&head.headers, body, limit).await?;
    memory.shrink(body.len() as u64);
    let upgrade = head.extensions.remove::<OnUpgrade>();
    // This node has checked where the request comes from.
    for name in [
        header::EXPECT,
        header::HOST,
        header::ORIGIN,
        header::TRANSFER_ENCODING,
    ] {
        head.headers.remove(name);
    }
    if upgrade.is_none() {
        head.headers.remove(header::CONNECTION);
    }
    let path = head.uri.path_and_query().map_or("/", |path| path.as_str());
    let shutdown = Shutdown::from_ref(app);
    let mut answer = tokio::select! {
        answer = cluster.send(&head.method, path, &head.headers, body) => answer?,
        () = shutdown.grace_over() => return Err(quorun_engine::jobs::Error::Stopped.into()),
    };
    if let Some(near) = upgrade.filter(|_| answer.status() == StatusCode::SWITCHING_PROTOCOLS) {
        let far = hyper::upgrade::on(&mut answer);
        let requester = requester.clone();
        tokio::spawn(async move {
            if let Ok((near, far)) = tokio::try_join!(near, far) {
                // Each side notices an error by the end of its connection.
                let mut near = TokioIo::new(near);
                let mut far = TokioIo::new(far);
                tokio::select! {
                    _ = tokio::io::copy_bidirectional(&mut near, &mut far) => {}
                    _ = requester.token_ended() => {}
                }
            }
            drop(waits);
        });
    } else {
        answer.headers_mut().remove(header::CONNECTION);
        answer.headers_mut().remove(header::TRANSFER_ENCODING);
    }
    Ok(answer.map(Body::new))
}
