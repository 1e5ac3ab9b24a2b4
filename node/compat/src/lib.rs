//! APIs of other systems: Judge0, Piston, SandboxFusion, Jobe, E2B and the Model Context Protocol.
//!
//! Each has a module that translates its requests into calls of the engine, and the results into its
//! answers. None has rules of its own: the jobs are like those of `/v1`, with the same limits, tokens
//! and retention, and have the name of the API as a label. The modules that they share are:
//!
//! - `languages` has the names of the languages.
//! - `dialects` has the flags of their compilers.
//! - `ended` describes how a program ended.
//! - `base64_text` decodes base64.
//!
//! A middleware takes each API's own token, and gives errors the form that its clients know.

mod base64_text;
mod callback_body;
mod dialects;
mod e2b;
mod ended;
mod home;
mod jobe;
mod judge0;
#[cfg(test)]
mod language_page;
mod languages;
mod losses;
mod mcp;
mod piston;
mod sandboxfusion;

use axum::extract::{MatchedPath, Request};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use axum::routing::{any, post};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri, header};
use serde_json::{Value, json};

use quorun_http::access::tokens::{Role, Scope};
use quorun_http::error::{ApiError, Explanation};
use quorun_http::render::json::Json;
use quorun_http::{NeededRole, NeededScopes, OtherApis, RouteLabel};

pub use callback_body::delivered as callback_body;
pub use e2b::ports::reroute;

/// An API of another system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Api {
    Judge0,
    Piston,
    SandboxFusion,
    Jobe,
    E2b,
}

/// Parts of a request that decide about the form of an error.
#[derive(Clone, Copy, Debug)]
struct Form<'a> {
    path: &'a str,
    accepts_json: bool,
    is_stream: bool,
}

/// Route of the Model Context Protocol, which uses Quorun's tokens and errors.
const MCP: &str = "/mcp";

/// First parts of the paths of Judge0, which are also valid without the prefix `/judge0`.
const JUDGE0: [&str; 13] = [
    "about",
    "authenticate",
    "authorize",
    "config_info",
    "isolate",
    "languages",
    "license",
    "statistics",
    "statuses",
    "submissions",
    "system_info",
    "version",
    "workers",
];

impl Api {
    /// Returns the API that a path or a route belongs to, or `None` if it is Quorun's own.
    pub fn of(path: &str) -> Option<Self> {
        let mut parts = path.split('/').skip(1);
        match parts.next()? {
            "judge0" => Some(Self::Judge0),
            "jobe" => Some(Self::Jobe),
            "e2b" => Some(Self::E2b),
            "files" => (path == "/files").then_some(Self::E2b),
            "run_code" | "run_jupyter" => Some(Self::SandboxFusion),
            "v1" => (path == "/v1/ping").then_some(Self::SandboxFusion),
            "api" => (parts.next() == Some("v2")).then_some(Self::Piston),
            first => JUDGE0.contains(&first).then_some(Self::Judge0),
        }
    }

    /// Returns the name of the API, which is the label of its jobs and their route in the metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Judge0 => "judge0",
            Self::Piston => "piston",
            Self::SandboxFusion => "sandboxfusion",
            Self::Jobe => "jobe",
            Self::E2b => "e2b",
        }
    }

    /// Returns an error in the form of this API.
    fn refuse(self, status: StatusCode, why: &Explanation, form: Form<'_>) -> Response {
        match self {
            Self::Judge0 => judge0::refuse(status, why, form.accepts_json),
            Self::Piston => piston::refuse_request(status, why),
            Self::SandboxFusion => (status, Json(json!({ "detail": why.detail }))).into_response(),
            Self::Jobe => jobe::refuse(status, why, form.path),
            Self::E2b => e2b::refuse(status, why, form),
        }
    }
}

/// Returns all these APIs, for a node to serve them.
#[must_use]
pub fn apis() -> OtherApis {
    let routes = judge0::routes()
        .merge(piston::routes())
        .merge(sandboxfusion::routes())
        .merge(jobe::routes())
        .merge(e2b::routes())
        .route(e2b::ports::ROUTE, any(e2b::ports::serve))
        .route(MCP, post(mcp::serve));
    OtherApis {
        routes,
        adapt: |request, next| Box::pin(adapt(request, next)),
    }
}

/// Returns the minimum role for a call, or `None` if the route is Quorun's own. The handlers show only
/// what the caller may see.
fn role(method: &Method, route: &str) -> Option<Role> {
    Some(match route {
        // The messages of the WebSocket run programs.
        MCP | "/api/v2/connect" | "/api/v2/piston/connect" => Role::Submit,
        // Any request can make a sandbox's server act.
        e2b::ports::ROUTE => Role::Submit,
        "/authenticate" | "/authorize" | "/judge0/authenticate" | "/judge0/authorize" => Role::Read,
        _ if Api::of(route).is_none() => return None,
        _ if matches!(*method, Method::GET | Method::HEAD) => Role::Read,
        _ => Role::Submit,
    })
}

/// Returns the scopes that a route of these APIs needs.
fn scopes(route: &str) -> &'static [Scope] {
    match Api::of(route) {
        Some(Api::E2b) if route.contains("/templates") => &[Scope::Environments],
        Some(Api::E2b) if route.ends_with("/snapshots") => &[Scope::Sessions, Scope::Environments],
        Some(Api::E2b) => &[Scope::Sessions],
        Some(Api::Judge0 | Api::Piston | Api::SandboxFusion | Api::Jobe) => &[Scope::Jobs],
        // MCP has tools for both.
        None => &[Scope::Jobs, Scope::Sessions],
    }
}

/// Returns whether a header names a kind of content.
fn names(request: &Request, header: HeaderName, kind: &str) -> bool {
    let value = request.headers().get(header);
    let value = value.and_then(|value| value.to_str().ok());
    value.is_some_and(|value| value.contains(kind))
}

/// Middleware that translates tokens and errors.
async fn adapt(mut request: Request, next: Next) -> Response {
    let route = request.extensions().get::<MatchedPath>();
    let route = route.map_or("", MatchedPath::as_str);
    if let Some(role) = role(request.method(), route) {
        let scopes = NeededScopes::All(scopes(route));
        request.extensions_mut().insert(scopes);
        request.extensions_mut().insert(NeededRole(role));
    }
    let Some(api) = Api::of(request.uri().path()) else {
        return next.run(request).await;
    };
    let uri = request.uri().clone();
    if api == Api::E2b {
        let account = e2b::Account::of(request.headers());
        request.extensions_mut().insert(account);
    }
    take_token(api, &uri, request.headers_mut());
    let form = Form {
        path: uri.path(),
        accepts_json: names(&request, header::ACCEPT, "json"),
        is_stream: names(&request, header::CONTENT_TYPE, "application/connect+"),
    };
    let mut response = translate(api, next.run(request).await, form);
    response.extensions_mut().insert(RouteLabel(api.name()));
    response
}

/// Gives an error of Quorun the form of an API.
fn translate(api: Api, response: Response, form: Form<'_>) -> Response {
    let Some(why) = response.extensions().get::<Explanation>() else {
        return response;
    };
    let mut translated = api.refuse(response.status(), why, form);
    for name in [
        header::WWW_AUTHENTICATE,
        header::RETRY_AFTER,
        header::CONNECTION,
    ] {
        if let Some(value) = response.headers().get(&name) {
            translated.headers_mut().insert(name, value.clone());
        }
    }
    translated
}

/// Moves the token of a request to the `Authorization` header, unless that has one.
fn take_token(api: Api, uri: &Uri, headers: &mut HeaderMap) {
    let names: &[&str] = match api {
        // The second token of Judge0 is the one that may do more.
        Api::Judge0 => &["x-auth-user", "x-auth-token", "x-rapidapi-key"],
        Api::Piston | Api::SandboxFusion => &[],
        Api::Jobe => &["x-api-key"],
        Api::E2b => &["x-api-key", "x-access-token", "e2b-traffic-access-token"],
    };
    let given = headers
        .get(header::AUTHORIZATION)
        .map(HeaderValue::as_bytes);
    // Clients of E2B name a user of the sandbox in this way.
    if api == Api::E2b && given.is_some_and(|given| given.starts_with(b"Basic ")) {
        headers.remove(header::AUTHORIZATION);
    }
    if let Some(given) = headers.get(header::AUTHORIZATION) {
        // Piston's public server took keys without a scheme.
        if !given.as_bytes().contains(&b' ') {
            let given = given.clone();
            set_token(headers, given.as_bytes());
        }
        return;
    }
    if let Some(token) = names.iter().find_map(|name| headers.get(*name).cloned()) {
        return set_token(headers, token.as_bytes());
    }
    if api == Api::Judge0 {
        let pairs = url::form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes());
        let mut pairs = pairs.filter(|(name, _)| {
            let name = name.to_ascii_lowercase();
            names.contains(&name.as_str())
        });
        if let Some((_, token)) = pairs.next() {
            set_token(headers, token.as_bytes());
        }
    }
}

fn set_token(headers: &mut HeaderMap, token: &[u8]) {
    if let Ok(mut bearer) = HeaderValue::from_bytes(&[b"Bearer ", token].concat()) {
        bearer.set_sensitive(true);
        headers.insert(header::AUTHORIZATION, bearer);
    }
}

/// Returns whether the other systems would report an error as an invalid request. Too many values are
/// no fault of any field.
fn is_validation(status: StatusCode, why: &Explanation) -> bool {
    let is_about_values = why.field.as_deref() == Some(quorun_http::request::values::FIELD);
    status == StatusCode::UNPROCESSABLE_ENTITY
        || (status == StatusCode::PAYLOAD_TOO_LARGE && !is_about_values)
}

/// Reason why a request gets no result: an error of Quorun, or an answer that only this API has.
#[derive(Debug)]
enum Refusal {
    /// [`adapt`] translates it.
    Error(Box<ApiError>),
    Own(StatusCode, Value),
}

impl Refusal {
    fn own(status: StatusCode, body: Value) -> Self {
        Self::Own(status, body)
    }
}

impl From<ApiError> for Refusal {
    fn from(problem: ApiError) -> Self {
        Self::Error(Box::new(problem))
    }
}

impl From<quorun_engine::jobs::Error> for Refusal {
    fn from(error: quorun_engine::jobs::Error) -> Self {
        ApiError::from(error).into()
    }
}

impl From<quorun_engine::submission::Error> for Refusal {
    fn from(error: quorun_engine::submission::Error) -> Self {
        ApiError::from(error).into()
    }
}

impl From<quorun_engine::files::Error> for Refusal {
    fn from(error: quorun_engine::files::Error) -> Self {
        ApiError::from(error).into()
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        match self {
            Self::Error(problem) => problem.into_response(),
            Self::Own(status, body) => (status, Json(body)).into_response(),
        }
    }
}

/// Result of a handler.
type Answer = Result<Response, Refusal>;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_belong_to_one_api() {
        for (path, api) in [
            ("/judge0/submissions", Some(Api::Judge0)),
            ("/submissions/batch", Some(Api::Judge0)),
            ("/languages", Some(Api::Judge0)),
            ("/api/v2/execute", Some(Api::Piston)),
            ("/api/v1/execute", None),
            ("/run_code", Some(Api::SandboxFusion)),
            ("/v1/ping", Some(Api::SandboxFusion)),
            ("/v1/languages", None),
            ("/jobe/index.php/restapi/runs", Some(Api::Jobe)),
            ("/e2b/v2/sandboxes", Some(Api::E2b)),
            ("/lang/python", None),
            ("/", None),
            ("", None),
        ] {
            assert_eq!(Api::of(path), api, "{path}");
        }
    }

    #[test]
    fn calls_that_run_programs_need_the_role_submit() {
        for (method, route, expected) in [
            (Method::POST, "/submissions", Some(Role::Submit)),
            (Method::GET, "/submissions/{token}", Some(Role::Read)),
            (Method::POST, "/authenticate", Some(Role::Read)),
            (Method::GET, "/api/v2/connect", Some(Role::Submit)),
            (Method::GET, "/api/v2/piston/connect", Some(Role::Submit)),
            (Method::GET, "/api/v2/runtimes", Some(Role::Read)),
            (Method::POST, "/api/v2/execute", Some(Role::Submit)),
            (Method::POST, "/mcp", Some(Role::Submit)),
            (Method::GET, "/v1/cluster/backup", None),
        ] {
            assert_eq!(role(&method, route), expected, "{method} {route}");
        }
    }

    #[test]
    fn each_api_has_its_own_token() {
        let token = |api, uri: &str, name: &'static str, value: &str| {
            let mut headers = HeaderMap::new();
            if !name.is_empty() {
                headers.insert(name, value.parse().unwrap());
            }
            take_token(api, &uri.parse().unwrap(), &mut headers);
            let given = headers.get(header::AUTHORIZATION);
            given.map(|given| given.to_str().unwrap().to_owned())
        };
        let some = |text: &str| Some(text.to_owned());
        assert_eq!(
            token(Api::Judge0, "/", "x-auth-token", "t"),
            some("Bearer t")
        );
        assert_eq!(
            token(Api::Judge0, "/?X-Auth-Token=t", "", ""),
            some("Bearer t")
        );
        assert_eq!(token(Api::Jobe, "/", "x-api-key", "t"), some("Bearer t"));
        assert_eq!(token(Api::Jobe, "/?x-api-key=t", "", ""), None);
        assert_eq!(
            token(Api::Piston, "/", "authorization", "t"),
            some("Bearer t")
        );
        assert_eq!(
            token(Api::Piston, "/", "authorization", "Bearer t"),
            some("Bearer t")
        );
        assert_eq!(token(Api::SandboxFusion, "/", "x-api-key", "t"), None);
        assert_eq!(
            token(Api::E2b, "/", "x-access-token", "t"),
            some("Bearer t")
        );
        assert_eq!(
            token(Api::E2b, "/", "authorization", "Basic dXNlcjo="),
            None
        );
    }
}
