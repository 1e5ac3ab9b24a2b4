//! Authentication and authorization. Both need only the head of a request, before its handler runs.
//!
//! [`requirement`] is the table of the roles. A call that it does not list needs an admin, so a new
//! call is closed until it is opened on purpose. The job that a path names is checked here as well,
//! so no handler can forget it. A job of another owner gives the same error, after the same read of
//! the ledger, as a job that does not exist.
//!
//! `scopes` has the tables for scopes and temporary tokens.
//!
//! Without tokens, every client may do everything, but a web page in a user's browser must not act
//! for that user. Browsers send the page's `Origin`, and a request from another origin is rejected
//! unless the origin is listed.

use std::sync::{Arc, OnceLock};
use std::time::Instant;

use axum::RequestExt as _;
use axum::extract::{ConnectInfo, Extension, MatchedPath, Query, RawPathParams, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::uri::Authority;
use http::{HeaderMap, HeaderName, HeaderValue, Method, header};
use quorun_client::IDEMPOTENCY_KEY;
use quorun_engine::admission::Client;
use quorun_engine::jobs::{self, Jobs};
use quorun_engine::problems::grades;
use quorun_model::Job;

use super::scopes::{NeededScopes, admits_temporary};
use super::siblings::FromSibling;
use super::{opening, revocation, token_protocol};
use crate::access::Caller;
use crate::access::authenticator::{Authenticator, Denial};
use crate::access::config::Origins;
use crate::access::hosts::HostNames;
use crate::access::rate::{Exceeded, Rate, Standing};
use crate::access::tokens::{Role, Scope, Token};
use crate::app::App;
use crate::error::{ApiError, ErrorType};
use crate::request::body;
use crate::request::path_parameters::job_id;
use crate::request::query::{Parameters, allows_stale};

/// Header by which a proxy names itself, and says that it has checked the host's name, as TLS does.
/// Browsers let no page set a header that begins with `Sec-`.
const FROM_PROXY: &str = "sec-quorun-proxy";
/// Name of the rate limit in `RateLimit-Policy` and `RateLimit`.
const POLICY: &str = "requests";
pub const RATE_LIMIT_POLICY: HeaderName = HeaderName::from_static("ratelimit-policy");
pub const RATE_LIMIT: HeaderName = HeaderName::from_static("ratelimit");

/// Authorization that a call needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Requirement {
    /// None: every client gets a response.
    Nothing,
    /// A token with this role or a higher one.
    Role(Role),
}

/// Minimum role for a call of [another API](crate::OtherApis), which is not in the table.
#[derive(Clone, Copy, Debug)]
pub struct NeededRole(pub Role);

/// Extension by which an outer layer learns who has sent a request, even if that is rejected.
#[derive(Clone, Default)]
pub(super) struct Identified(pub Arc<OnceLock<Caller>>);

impl Identified {
    fn report(request: &Request, caller: &Caller) {
        if let Some(Self(place)) = request.extensions().get() {
            place.get_or_init(|| caller.clone());
        }
    }
}

/// Returns the authorization that a call needs, by its method and its matched route.
fn requirement(method: &Method, route: Option<&str>, open_metrics: bool) -> Requirement {
    let reads = matches!(*method, Method::GET | Method::HEAD);
    let role = match route {
        // The pages on which users enter their token.
        Some("/docs/{file}" | "/console/{file}") if reads => return Requirement::Nothing,
        // Errors link to these pages, so a client without a valid token must be able to read them.
        Some("/errors" | "/errors/{type}") if reads => return Requirement::Nothing,
        Some("/" | "/healthz" | "/readyz" | "/openapi.json" | "/docs") => {
            return Requirement::Nothing;
        }
        Some("/metrics") if open_metrics => return Requirement::Nothing,
        Some("/metrics" | "/v1/languages" | "/v1/cluster" | "/v1/queue") if reads => Role::Read,
        Some("/v1/cluster/history" | "/v1/token") if reads => Role::Read,
        // A temporary token has no more rights than the token that asks for it.
        Some("/v1/tokens/temporary") => Role::Read,
        Some("/lang/{language}") => Role::Submit,
        Some("/v1/jobs") if reads => Role::Read,
        Some("/v1/jobs") => Role::Submit,
        // The handlers check each job that these requests name.
        Some("/v1/jobs/wait") => Role::Read,
        // The handlers look only for files of the caller's owner.
        Some("/v1/files" | "/v1/files/{sha256}") if reads => Role::Read,
        Some("/v1/files/missing") => Role::Read,
        Some("/v1/files" | "/v1/files/{sha256}" | "/v1/files/batch") => Role::Submit,
        // The handlers look only for environments that the caller reaches.
        Some(route) if route.starts_with("/v1/environments") && reads => Role::Read,
        Some("/v1/environments/{name}") => Role::Submit,
        // The handlers look only for problems that the caller reaches.
        Some("/v1/problems" | "/v1/problems/{name}" | "/v1/results") if reads => Role::Read,
        Some("/v1/problems/{name}") => Role::Submit,
        // The handlers look only for submissions that the caller sees.
        Some("/v1/submissions" | "/v1/submissions/{id}") if reads => Role::Read,
        Some("/v1/submissions/{id}") => Role::Submit,
        // The handlers look only at owners that the caller reaches.
        Some("/v1/usage") if reads => Role::Read,
        Some("/v1/end-users/{name}") => Role::Submit,
        // It stores and runs nothing.
        Some("/v1/starters") => Role::Read,
        // The handlers look only for rejudgings and jobs of the caller's owner.
        Some("/v1/rejudgings" | "/v1/rejudgings/{id}" | "/v1/rejudgings/{id}/jobs") if reads => {
            Role::Read
        }
        Some("/v1/rejudgings" | "/v1/rejudgings/{id}" | "/v1/rejudgings/{id}/apply") => {
            Role::Submit
        }
        Some("/v1/jobs/batch" | "/v1/jobs/cancel" | "/v1/scores") => Role::Submit,
        Some("/v1/languages/{name}") if reads => Role::Read,
        // Attaching can send input to the program.
        Some("/v1/jobs/{id}/attach") => Role::Submit,
        // Any request can make a session's server act.
        Some("/v1/sessions/{id}/tunnel/{port}") => Role::Submit,
        Some(route) if route.starts_with("/v1/sessions/{id}/ports/") => Role::Submit,
        // The handlers look only for sessions that the caller reaches.
        Some(route) if route.starts_with("/v1/sessions") && reads => Role::Read,
        Some(route) if route.starts_with("/v1/sessions") => Role::Submit,
        // `only_own_jobs` checks the job that these paths name.
        Some(route) if is_job_route(route) && reads => Role::Read,
        Some(route) if is_job_route(route) => Role::Submit,
        // Every token may learn that a path does not exist.
        None => Role::Read,
        Some(_) => Role::Admin,
    };
    Requirement::Role(role)
}

/// Returns the minimum role for a call on a cluster with tokens, or `None` if it needs no token.
pub fn role(method: &Method, route: &str) -> Option<Role> {
    match requirement(method, Some(route), false) {
        Requirement::Nothing => None,
        Requirement::Role(role) => Some(role),
    }
}

fn is_job_route(route: &str) -> bool {
    route
        .strip_prefix("/v1/jobs/{id}")
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Rejects an unauthorized request. Serves any other, with a [`Caller`] in its extensions.
pub async fn authorize(app: &App, mut request: Request, next: Next) -> Response {
    let route = request.extensions().get::<MatchedPath>().cloned();
    let route = route.as_ref().map(MatchedPath::as_str);
    token_protocol::take(request.headers_mut());
    if route == Some("/v1/jobs/{id}/events") {
        token_protocol::take_from_query(&mut request);
    }
    let access = &app.options.access;
    let requirement = match request.extensions().get() {
        Some(NeededRole(role)) => Requirement::Role(*role),
        None => requirement(request.method(), route, access.open_metrics),
    };

    if let Requirement::Role(least) = requirement {
        if access.tokens.is_some() {
            return serve_bearer(&app.authenticator, least, request, next).await;
        }
        Identified::report(&request, &Caller::Anybody);
        let checked = if !request.headers().contains_key(FROM_PROXY) {
            check_host(access.hosts, &access.origins, &request)
        } else if app.opening_guard.is_some() {
            Err(Refusal::new(ApiError::new(ErrorType::ForeignOrigin,
                "a proxy lets other hosts use this node, and authentication is disabled; start the nodes with --tokens FILE, or with --open to give everybody full access",
            ).with("field", FROM_PROXY)))
        } else {
            Ok(())
        };
        let checked = checked.and_then(|()| check_origin(&access.origins, &request));
        if let Err(refusal) = checked {
            return refusal.answer(request).await;
        }
        if let Some(guard) = &app.opening_guard {
            request.extensions_mut().insert(Caller::Anybody);
            return opening::serve(guard, request, next).await;
        }
    }
    request.extensions_mut().insert(Caller::Anybody);
    next.run(request).await
}

/// Serves a request that needs a token with at least this role.
async fn serve_bearer(
    authenticator: &Arc<Authenticator>,
    least: Role,
    mut request: Request,
    next: Next,
) -> Response {
    let token = match presented(request.headers()) {
        Ok(secret) => authenticate(
            authenticator,
            secret,
            request.uri().path(),
            request.headers(),
        )
        .await
        .map_err(|denial| Refusal::denied(denial, "")),
        Err(problem) => Err(Refusal::new(problem).challenge("Bearer")),
    };
    let token = match token {
        Ok(token) => token,
        Err(refusal) => return refusal.answer(request).await,
    };
    let caller = Caller::Bearer(Arc::clone(&token));
    Identified::report(&request, &caller);

    let rate = match authenticator.rates.count(&token, Instant::now()) {
        Ok(rate) => rate,
        Err(exceeded) => return Refusal::rate_limited(exceeded).answer(request).await,
    };
    if let Err(problem) = check_rights(&token, least, &request) {
        let refusal = Refusal::new(problem).challenge("Bearer error=\"insufficient_scope\"");
        return refusal.rate(rate).answer(request).await;
    }

    if let Some(claims) = &token.temporary
        && let Some(ConnectInfo(client)) = request.extensions_mut().get_mut::<ConnectInfo<Client>>()
    {
        *client = client.with_end_user(&token.grant.name, &claims.end_user);
    }
    request.extensions_mut().insert(caller);
    match revocation::run_while_valid(authenticator, &token, request, next).await {
        Ok(response) => with_rate_limit(response, rate),
        Err(denial) => {
            Refusal::denied(denial, "; the request had begun, and may have taken effect")
                .into_response()
        }
    }
}

/// Returns the token of a request. A token that has ended by rotating itself can repeat that request,
/// which then counts as one of its successor.
async fn authenticate(
    authenticator: &Authenticator,
    secret: &[u8],
    path: &str,
    headers: &HeaderMap,
) -> Result<Arc<Token>, Denial> {
    let found = authenticator.authenticate(secret).await;
    if let Err(denial @ (Denial::Unknown | Denial::Expired)) = found
        && let Some(key) = headers.get(IDEMPOTENCY_KEY)
    {
        let successor = Box::pin(authenticator.successor(secret, path, key.as_bytes()));
        return successor.await.ok_or(denial);
    }
    found
}

/// Middleware that rejects requests for the jobs of other owners.
pub async fn only_own_jobs(
    State(jobs): State<Jobs>,
    Extension(caller): Extension<Caller>,
    mut request: Request,
    next: Next,
) -> Response {
    let route = request.extensions().get::<MatchedPath>();
    let sees_all = caller.only().is_none()
        && caller.has_scope(Scope::Jobs)
        && caller.has_scope(Scope::Sessions);
    if route.is_some_and(|route| is_job_route(route.as_str()))
        && !sees_all
        && let Err(problem) = check_owner(&jobs, &caller, &mut request).await
    {
        return Refusal::new(problem).answer(request).await;
    }
    next.run(request).await
}

/// Returns an error if the job in the path does not exist or the caller may not see it. The read is
/// linearizable unless the query asks for `consistency=stale`. An id that cannot be parsed is an
/// error.
async fn check_owner(jobs: &Jobs, caller: &Caller, request: &mut Request) -> Result<(), ApiError> {
    let params = request.extract_parts::<RawPathParams>().await;
    let params = params.map_err(|error| {
        ApiError::new(
            ErrorType::MalformedPath,
            format!("a part of the path cannot be read: {}", error.body_text()),
        )
        .with("field", "path")
    })?;
    let named = params.iter().find(|(name, _)| *name == "id");
    let id = job_id(named.map_or("", |(_, text)| text))?;
    let parameters = Parameters::new(Query::try_from_uri(request.uri()));
    // The handler reports a query that is malformed.
    let stale = parameters.and_then(|parameters| allows_stale(&parameters));
    let stale = stale.unwrap_or(false);
    let may_purge = request.method() == Method::DELETE
        && caller.has_scope(Scope::Jobs)
        && Parameters::new(Query::try_from_uri(request.uri()))
            .is_ok_and(|query| matches!(query.one("purge"), Ok(Some("true"))));
    let is_attach = request.uri().path().ends_with("/attach");
    let has_scope = |job: &Job| match job.run {
        // Input to a run is a command in its session.
        Some(_) => caller.has_scope(Scope::Sessions) || !is_attach,
        None => caller.has_scope(Scope::Jobs),
    };
    let seen = jobs.check_visible(id, stale, |job| caller.sees(job) && has_scope(job));
    let seen = seen.await;
    // The record of a submission outlives its job, and a purge must still reach it.
    if matches!(seen, Err(jobs::Error::NotFound(_)))
        && may_purge
        && grades::author(jobs, &caller.principal(), id)
            .await?
            .is_some()
    {
        return Ok(());
    }
    Ok(seen?)
}

/// Returns an error unless the kind, the role and the scopes of a token allow a call.
fn check_rights(token: &Token, least: Role, request: &Request) -> Result<(), ApiError> {
    // Every token may learn that a path does not exist.
    let Some(route) = request.extensions().get::<MatchedPath>() else {
        return Ok(());
    };
    if token.temporary.is_some() && !admits_temporary(request.method(), route.as_str()) {
        let detail = "a temporary token cannot use this endpoint";
        return Err(ApiError::new(ErrorType::NotAllowed, detail));
    }

    let role = token.grant.role;
    if role < least {
        let detail = format!(
            "this request needs a token with the role {}; this one has {}",
            least.name(),
            role.name()
        );
        return Err(ApiError::new(ErrorType::NotAllowed, detail)
            .with("role", role.name())
            .with("needed", least.name()));
    }

    let scopes = match request.extensions().get::<NeededScopes>() {
        Some(of_other_api) => *of_other_api,
        None if least == Role::Admin => NeededScopes::EVERY,
        None => NeededScopes::of(request.method(), route.as_str()),
    };
    scopes.check(&token.grant)
}

/// Returns the token that a request carries.
pub fn presented(headers: &HeaderMap) -> Result<&[u8], ApiError> {
    let missing = |detail: &str| ApiError::new(ErrorType::NoToken, detail);
    let mut given = headers.get_all(header::AUTHORIZATION).iter();
    let (Some(value), None) = (given.next(), given.next()) else {
        return Err(missing(
            "missing API token: send one header Authorization: Bearer TOKEN (curl -H 'Authorization: Bearer TOKEN', quorun --token-file FILE); an admin creates tokens with quorun token create",
        ));
    };
    let (scheme, token) = value.as_bytes().split_at(value.len().min(7));
    if !scheme.eq_ignore_ascii_case(b"Bearer ") {
        return Err(missing(
            "the Authorization header should be Bearer TOKEN; other schemes are not supported",
        ));
    }
    Ok(token.trim_ascii())
}

/// Returns the host and the port that the client has requested.
fn requested_host(request: &Request) -> Option<&[u8]> {
    let authority = request.uri().authority().map(|a| a.as_str().as_bytes());
    let host = request.headers().get(header::HOST);
    authority.or(host.map(HeaderValue::as_bytes))
}

/// Returns an error if a request names a host that is neither among `hosts` nor that of a listed
/// origin.
fn check_host(hosts: HostNames, origins: &Origins, request: &Request) -> Result<(), Refusal> {
    let Some(asked) = requested_host(request) else {
        return Ok(());
    };
    let authority = Authority::try_from(asked).ok();
    let host = authority.as_ref().map_or("", Authority::host);
    if hosts.admits(host) || origins.name(host) {
        return Ok(());
    }
    Err(Refusal::new(ApiError::new(ErrorType::ForeignOrigin,
        "this host name is not allowed while authentication is disabled; use localhost or an IP address, or allow the name with --cors-origin",
    )
    .with("field", header::HOST.as_str())
    .with("value", String::from_utf8_lossy(asked))))
}

/// Returns whether an origin is this node, under the name by which the client has asked for it.
pub fn is_own_origin(origin: &HeaderValue, request: &Request) -> bool {
    let mut parts = origin.as_bytes().split(|byte| *byte == b'/');
    let host = parts.nth(2).zip(requested_host(request));
    host.is_some_and(|(theirs, ours)| theirs.eq_ignore_ascii_case(ours))
}

/// Returns an error if the request comes from a web page of another origin that is neither listed
/// nor a node of the cluster.
fn check_origin(origins: &Origins, request: &Request) -> Result<(), Refusal> {
    let Some(origin) = request.headers().get(header::ORIGIN) else {
        return Ok(());
    };
    let is_sibling = request.extensions().get::<FromSibling>().is_some();
    if is_sibling || is_own_origin(origin, request) || origins.admits(origin) {
        return Ok(());
    }
    Err(Refusal::new(ApiError::new(ErrorType::ForeignOrigin,
        "cross-origin requests are not allowed while authentication is disabled; allow the origin with --cors-origin",
    )
    .with("field", header::ORIGIN.as_str())
    .with("value", String::from_utf8_lossy(origin.as_bytes()))))
}

/// Error response to an unauthorized request.
struct Refusal {
    /// Boxed, because it is far larger than the `Ok` value of the functions that return it.
    problem: Box<ApiError>,
    challenge: Option<&'static str>,
    rate: Rate,
}

impl Refusal {
    fn new(problem: ApiError) -> Self {
        Self {
            problem: Box::new(problem),
            challenge: None,
            rate: None,
        }
    }

    fn rate_limited(exceeded: Exceeded) -> Self {
        let standing = Standing {
            left: 0,
            more_in_s: exceeded.wait_s,
        };
        Self::new(exceeded.into()).rate(Some((exceeded.policy, standing)))
    }

    fn denied(denial: Denial, note: &str) -> Self {
        let detail = format!("{denial}{note}");
        if denial == Denial::Unconfirmed {
            return Self::new(ApiError::new(ErrorType::NoQuorum, detail).retry());
        }
        Self::new(ApiError::new(ErrorType::UnknownToken, detail))
            .challenge("Bearer error=\"invalid_token\"")
    }

    /// Sets `WWW-Authenticate`, which tells the client how to authenticate.
    const fn challenge(mut self, challenge: &'static str) -> Self {
        self.challenge = Some(challenge);
        self
    }

    const fn rate(mut self, rate: Rate) -> Self {
        self.rate = rate;
        self
    }

    async fn answer(mut self, request: Request) -> Response {
        let (parts, body) = request.into_parts();
        *self.problem = body::reject(*self.problem, &parts.headers, body).await;
        self.into_response()
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let mut response = (*self.problem).into_response();
        if let Some(challenge) = self.challenge {
            let challenge = HeaderValue::from_static(challenge);
            response
                .headers_mut()
                .insert(header::WWW_AUTHENTICATE, challenge);
        }
        with_rate_limit(response, self.rate)
    }
}

/// Adds the headers with the state of the token's rate limit.
fn with_rate_limit(mut response: Response, rate: Rate) -> Response {
    let Some((policy, standing)) = rate else {
        return response;
    };
    let fields = [
        (
            RATE_LIMIT_POLICY,
            format!("\"{POLICY}\";q={};w={}", policy.burst, policy.window_s()),
        ),
        (
            RATE_LIMIT,
            format!("\"{POLICY}\";r={};t={}", standing.left, standing.more_in_s),
        ),
    ];
    for (name, text) in fields {
        if let Ok(value) = HeaderValue::from_str(&text) {
            response.headers_mut().insert(name, value);
        }
    }
    response
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn unlisted_calls_need_admin() {
        let of = |method: Method, route| requirement(&method, Some(route), false);
        let (read, submit, admin) = (
            Requirement::Role(Role::Read),
            Requirement::Role(Role::Submit),
            Requirement::Role(Role::Admin),
        );
        for (method, route, expected) in [
            (Method::GET, "/healthz", Requirement::Nothing),
            (Method::GET, "/errors", Requirement::Nothing),
            (Method::GET, "/errors/{type}", Requirement::Nothing),
            (Method::POST, "/errors", admin),
            (Method::GET, "/metrics", read),
            (Method::GET, "/v1/cluster", read),
            (Method::GET, "/v1/cluster/history", read),
            (Method::GET, "/v1/token", read),
            (Method::GET, "/v1/languages", read),
            (Method::GET, "/v1/languages/{name}", read),
            (Method::PUT, "/v1/languages/{name}", admin),
            (Method::PATCH, "/v1/languages/{name}", admin),
            (Method::DELETE, "/v1/languages/{name}", admin),
            (Method::POST, "/v1/cluster", admin),
            (Method::POST, "/v1/cluster/nodes", admin),
            (Method::GET, "/v1/cluster/settings", admin),
            (Method::GET, "/v1/cluster/backup", admin),
            (Method::POST, "/lang/{language}", submit),
            (Method::GET, "/v1/jobs", read),
            (Method::POST, "/v1/jobs", submit),
            (Method::DELETE, "/v1/jobs", submit),
            (Method::POST, "/v1/jobs/batch", submit),
            (Method::POST, "/v1/scores", submit),
            (Method::POST, "/v1/jobs/cancel", submit),
            (Method::POST, "/v1/jobs/wait", read),
            (Method::GET, "/v1/queue", read),
            (Method::POST, "/v1/queue", admin),
            (Method::GET, "/v1/jobs/{id}", read),
            (Method::DELETE, "/v1/jobs/{id}", submit),
            (Method::GET, "/v1/jobs/{id}/events", read),
            (Method::GET, "/v1/jobs/{id}/attach", submit),
            (Method::GET, "/v1/jobsomething", admin),
            (Method::GET, "/v1/jobs/{id}more", admin),
            (Method::GET, "/v1/secrets", admin),
        ] {
            assert_eq!(of(method.clone(), route), expected, "{method} {route}");
        }
        assert_eq!(
            requirement(&Method::GET, Some("/metrics"), true),
            Requirement::Nothing
        );
        assert_eq!(requirement(&Method::GET, None, false), read);
    }

    #[test]
    fn token_needs_one_bearer_header() {
        for (values, expected) in [
            (&["Bearer abc"][..], Some("abc")),
            (&["bearer abc"], Some("abc")),
            (&["Bearer   abc"], Some("abc")),
            (&["Bearer "], Some("")),
            (&["Bearer abc abc"], Some("abc abc")),
            (&[], None),
            (&["abc"], None),
            (&[""], None),
            (&["Basic abc"], None),
            (&["Bearerabc"], None),
            (&["Bearer abc"; 2], None),
        ] {
            let mut headers = HeaderMap::new();
            for value in values {
                headers.append(header::AUTHORIZATION, value.parse().unwrap());
            }
            assert_eq!(
                presented(&headers).ok(),
                expected.map(str::as_bytes),
                "{values:?}"
            );
        }
    }

    #[test]
    fn node_without_tokens_rejects_foreign_pages() {
        let from = |origin: &str, host: &str, listed: Origins| {
            let request = Request::builder()
                .header(header::HOST, host)
                .header(header::ORIGIN, origin)
                .body(axum::body::Body::empty())
                .unwrap();
            check_origin(&listed, &request).is_ok()
        };
        assert!(from(
            "http://localhost:8080",
            "localhost:8080",
            Origins::None
        ));
        assert!(from(
            "http://LOCALHOST:8080",
            "localhost:8080",
            Origins::None
        ));
        for origin in [
            "http://evil.example",
            "http://localhost:8081",
            "http://localhost",
            "null",
            "",
            "//localhost:8080",
        ] {
            let passes = from(origin, "localhost:8080", Origins::None);
            assert_eq!(passes, origin == "//localhost:8080", "{origin}");
        }
        let listed = Origins::Listed(vec![HeaderValue::from_static("http://judge.example")]);
        assert!(from("http://judge.example", "localhost:8080", listed));
    }

    #[test]
    fn loopback_node_rejects_foreign_hosts() {
        let by = |host: &str, listed: &Origins| {
            let request = Request::builder()
                .header(header::HOST, host)
                .body(axum::body::Body::empty())
                .unwrap();
            check_host(HostNames::Loopback, listed, &request).is_ok()
        };
        for host in [
            "localhost",
            "LocalHost:8080",
            "a.localhost:1",
            "127.0.0.1:8080",
            "[::1]:8080",
            "[::1]",
        ] {
            assert!(by(host, &Origins::None), "{host}");
        }
        for host in [
            "evil.example",
            "evil.example:8080",
            "localhost.evil.example",
            "127.0.0.1.evil.example",
            "",
            "a b",
        ] {
            assert!(!by(host, &Origins::None), "{host}");
        }
        let listed = Origins::Listed(vec![HeaderValue::from_static("http://judge.example:81")]);
        assert!(by("judge.example:8080", &listed) && !by("other.example", &listed));
        let nobody = Request::builder().body(axum::body::Body::empty()).unwrap();
        assert!(check_host(HostNames::Loopback, &Origins::None, &nobody).is_ok());
    }

    proptest! {
        #[test]
        fn no_header_panics(value in prop::collection::vec(32..=255_u8, 0..300)) {
            let mut headers = HeaderMap::new();
            if let Ok(value) = HeaderValue::from_bytes(&value) {
                headers.insert(header::AUTHORIZATION, value);
            }
            let _ = presented(&headers);
        }

        #[test]
        fn no_path_panics(path in ".*") {
            let _ = is_job_route(&path);
        }
    }
}
