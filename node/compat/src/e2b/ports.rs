//! Servers in a sandbox, as E2B's clients address them: by the host name `{port}-{id}.{domain}`, or by
//! the headers `E2b-Sandbox-Id` and `E2b-Sandbox-Port`.
//!
//! Such a request can have any path, so [`reroute`] gives it that of [`serve`] before the router sees
//! it. It then passes the same checks as any other call, including that of its host name.

use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use http::uri::Authority;
use http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use quorun_http::access::Caller;
use quorun_http::app::Shutdown;
use quorun_http::error::ApiError;
use quorun_http::v1::sessions::SessionClient;
use quorun_http::v1::sessions::ports::{self, Destination, PageOrigin};
use uuid::Uuid;

use super::state::Ingress;
use super::{Answer, Failure, inside};

/// Route of all requests for servers.
pub const ROUTE: &str = "/e2b/port";
const PREFIX: &str = "/e2b";
/// Ports of E2B's own services in a sandbox, whose calls the node answers.
const SERVICES: [&str; 2] = ["49983", "49999"];
const ID: &str = "e2b-sandbox-id";
const PORT: &str = "e2b-sandbox-port";
const TRAFFIC_TOKEN: &str = "e2b-traffic-access-token";
/// Headers with the cluster's token, or with the server's own credentials if there is a traffic token.
const CREDENTIALS: [&str; 3] = ["authorization", "x-api-key", "x-access-token"];

impl Ingress {
    /// Returns whether requests need a traffic token even in a cluster without tokens.
    pub fn is_private(&self) -> bool {
        self.allow_public_traffic == Some(false)
    }

    /// Returns the host that the server on a port sees, if the sandbox has chosen one.
    pub fn host(&self, port: u16) -> Result<Option<HeaderValue>, ApiError> {
        let Some(mask) = &self.mask_request_host else {
            return Ok(None);
        };
        let host = Authority::try_from(mask.replace("${PORT}", &port.to_string())).ok();
        let host = host.and_then(|host| host.as_str().parse().ok());
        host.map(Some).ok_or_else(|| {
            ApiError::no_such("maskRequestHost", mask, "a host such as localhost:${PORT}")
        })
    }
}

/// Parts of a request as the client has sent them.
#[derive(Clone)]
struct Original {
    port: String,
    path: String,
    origin: PageOrigin,
    credentials: HeaderMap,
}

/// Gives a request for a port of a sandbox the path of its handler.
pub fn reroute(request: &mut Request) {
    let uri = request.uri();
    // The name comes first, so that no header lets a server's page call the API as its own origin.
    let (port, path, origin) = if let Some((port, id)) = named_by_host(request) {
        let path = uri.path().to_owned();
        request.headers_mut().insert(ID, id);
        if SERVICES.contains(&port.as_str()) {
            return set_path(request, &format!("{PREFIX}{path}"));
        }
        (port, path, PageOrigin::Own)
    } else if let Some(port) = request.headers().get(PORT)
        && !SERVICES.iter().any(|service| port == service)
    {
        let (prefix, path) = match uri.path().strip_prefix(PREFIX) {
            Some("") => (PREFIX, "/"),
            Some(path) if path.starts_with('/') => (PREFIX, path),
            _ => ("", uri.path()),
        };
        let port = String::from_utf8_lossy(port.as_bytes()).into_owned();
        (
            port,
            path.to_owned(),
            PageOrigin::OfNode {
                prefix: prefix.to_owned(),
            },
        )
    } else {
        return;
    };
    let (headers, mut credentials) = (request.headers_mut(), HeaderMap::new());
    for name in CREDENTIALS {
        if let Some(value) = headers.get(name) {
            credentials.insert(name, value.clone());
        }
        if headers.contains_key(TRAFFIC_TOKEN) {
            headers.remove(name);
        }
    }
    request.extensions_mut().insert(Original {
        port,
        path,
        origin,
        credentials,
    });
    set_path(request, ROUTE);
}

/// Returns the port and the sandbox in the host name of a request.
fn named_by_host(request: &Request) -> Option<(String, HeaderValue)> {
    let host = request.uri().authority().map(Authority::as_str);
    let host = host.or_else(|| request.headers().get(header::HOST)?.to_str().ok())?;
    let (port, id) = host.split_once('.')?.0.split_once('-')?;
    if port.parse::<u32>().is_err() || Uuid::try_parse(id).is_err() {
        return None;
    }
    Some((port.to_owned(), id.parse().ok()?))
}

fn set_path(request: &mut Request, path: &str) {
    let query = request
        .uri()
        .query()
        .map(|query| format!("?{query}"))
        .unwrap_or_default();
    let mut parts = request.uri().clone().into_parts();
    parts.path_and_query = format!("{path}{query}").parse().ok();
    let uri = Uri::from_parts(parts).ok().filter(|uri| uri.path() == path);
    // A target that is too long now must not reach the handler of its old path.
    *request.uri_mut() = uri.unwrap_or_else(|| Uri::from_static(PREFIX));
}

/// Passes a request on to its server.
pub(crate) async fn serve(
    client: SessionClient,
    State(shutdown): State<Shutdown>,
    request: Request,
) -> Response {
    forward(&client, shutdown, request).await.into_response()
}

async fn forward(client: &SessionClient, shutdown: Shutdown, mut request: Request) -> Answer {
    let original = request.extensions_mut().remove::<Original>();
    let Original {
        port,
        path,
        origin,
        credentials,
    } = original.ok_or_else(|| ApiError::unknown_path(request.uri()))?;
    let (port, sent) = (ports::port(&port)?, request.headers_mut());
    let found = inside(client, sent).await?;
    let ingress = &found.sandbox.ingress;
    let mut headers = match (&client.requester.caller, sent.get(TRAFFIC_TOKEN)) {
        (Caller::Anybody, token)
            if ingress.is_private() && token.is_none_or(|token| *token != found.id()) =>
        {
            let text = "the sandbox is not public; send its trafficAccessToken as E2b-Traffic-Access-Token";
            return Err(Failure::new(StatusCode::FORBIDDEN, text));
        }
        (Caller::Anybody, _) => credentials,
        (Caller::Bearer(_), None) => HeaderMap::new(),
        (Caller::Bearer(_), Some(token)) => {
            let own = credentials
                .iter()
                .filter(|(_, value)| !value.as_bytes().ends_with(token.as_bytes()));
            own.map(|(name, value)| (name.clone(), value.clone()))
                .collect()
        }
    };
    headers.extend(ingress.host(port)?.map(|host| (header::HOST, host)));
    for name in CREDENTIALS.into_iter().chain([ID, PORT, TRAFFIC_TOKEN]) {
        sent.remove(name);
    }
    let destination = Destination {
        port,
        path,
        origin,
        headers,
    };
    Ok(ports::forward(client, shutdown, &found.session, destination, request).await?)
}
