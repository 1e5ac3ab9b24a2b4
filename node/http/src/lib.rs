//! HTTP transport of a node. It parses requests, calls the engine and renders the results. The
//! product's rules are in the engine.
//!
//! A request passes these modules in order:
//!
//! - `server` accepts connections and enforces their deadlines.
//! - `middleware` identifies the caller by the rules of `access`, and bounds what it may use.
//! - `federation` passes a request on if it concerns another cluster.
//! - `v1` has the handlers of the API. `pages`, `openapi` and `probes` have the others.
//!
//! Handlers read with `request`, answer with `render` or `error`, and take the engine's services
//! from `app`. The crate `quorun-compat` uses the same parts for the APIs of other systems, which a
//! node adds as [`OtherApis`].

pub mod access;
pub mod app;
pub mod error;
pub mod federation;
#[cfg(test)]
mod fuzz;
pub mod middleware;
mod openapi;
mod pages;
mod probes;
pub mod render;
pub mod request;
mod server;
pub mod v1;

use std::sync::Arc;

use axum::Router;
use axum::extract::{ConnectInfo, DefaultBodyLimit, Request, State};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use futures::future::BoxFuture;
use http::{HeaderValue, Method, StatusCode, Uri, header};
use quorun_engine::admission::Client;
use quorun_engine::jobs::session_use;
use tower::ServiceBuilder;
use tower::util::option_layer;
use tower_http::catch_panic::CatchPanicLayer;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use app::request_metrics;
use error::{ApiError, ErrorType};
use middleware::{audit, authorization, cors, response_memory, traces};
use pages::{console, index};
use probes::{health, metrics};
use request::query;
use v1::cluster::{self, backup, history, members};
use v1::jobs::{self, attach, attempts, batch, callback, cancel, events, list, plain, queue, wait};
use v1::{environments, files, languages, problems, rejudgings, sessions, tokens};

pub use app::request_metrics::{RequestMetrics, RouteLabel};
pub use app::{App, AppState, Options};
pub use middleware::authorization::NeededRole;
pub use middleware::scopes::NeededScopes;
pub use openapi::printed as openapi_json;
pub use server::Server;
pub use server::listener::Clients;

/// All routes, each made from the OpenAPI description of its call.
fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new()
        .routes(routes!(plain::run))
        .routes(routes!(jobs::submit, list::list, cancel::by_filter))
        .routes(routes!(jobs::get, cancel::one))
        .routes(routes!(queue::show))
        .routes(routes!(batch::submit))
        .routes(routes!(v1::scores::score))
        .routes(routes!(wait::wait))
        .routes(routes!(cancel::by_ids))
        .routes(routes!(callback::send_again))
        .routes(routes!(events::events))
        .routes(routes!(attach::attach))
        .routes(routes!(attempts::list))
        .routes(routes!(languages::list))
        .routes(routes!(
            languages::get,
            languages::change::put,
            languages::change::patch,
            languages::change::remove
        ))
        .routes(routes!(files::add, files::list))
        .routes(routes!(files::batch::add_batch))
        .routes(routes!(files::batch::missing))
        .routes(routes!(files::put, files::get, files::remove))
        .routes(routes!(environments::list))
        .routes(routes!(
            environments::put,
            environments::get,
            environments::remove
        ))
        .routes(routes!(environments::get_build))
        .routes(routes!(problems::list))
        .routes(routes!(problems::results::results))
        .routes(routes!(v1::submissions::list))
        .routes(routes!(v1::submissions::get, v1::submissions::remove))
        .routes(routes!(v1::usage::get))
        .routes(routes!(v1::end_users::remove))
        .routes(routes!(problems::starters::generate))
        .routes(routes!(
            problems::change::put,
            problems::change::patch,
            problems::get,
            problems::change::remove
        ))
        .routes(routes!(sessions::create, sessions::list))
        .routes(routes!(sessions::get, sessions::change, sessions::remove))
        .routes(routes!(sessions::runs::run_code))
        .routes(routes!(sessions::runs::get_run))
        .routes(routes!(sessions::output::stdout))
        .routes(routes!(sessions::output::stderr))
        .routes(routes!(sessions::processes::list))
        .routes(routes!(sessions::processes::signal))
        .routes(routes!(sessions::ports::tunnel::open))
        .routes(routes!(sessions::root::list))
        .routes(routes!(
            sessions::root::get_path,
            sessions::root::put_path,
            sessions::root::remove_path
        ))
        .routes(routes!(sessions::runs::interrupt))
        .routes(routes!(sessions::fork))
        .routes(routes!(sessions::rewind))
        .routes(routes!(sessions::diff::diff))
        .routes(routes!(sessions::download::archive))
        .routes(routes!(sessions::files::list_files))
        .routes(routes!(
            sessions::files::get_file,
            sessions::files::put_file,
            sessions::files::remove_file
        ))
        .routes(routes!(rejudgings::create, rejudgings::list))
        .routes(routes!(rejudgings::get, rejudgings::discard))
        .routes(routes!(rejudgings::jobs))
        .routes(routes!(rejudgings::apply))
        .routes(routes!(cluster::status))
        .routes(routes!(history::show))
        .routes(routes!(backup::download))
        .routes(routes!(members::admit))
        .routes(routes!(members::remove))
        .routes(routes!(members::drain))
        .routes(routes!(members::move_leader))
        .routes(routes!(members::settings, members::configure))
        .routes(routes!(index::show))
        .routes(routes!(tokens::rights::show))
        .routes(routes!(tokens::create, tokens::list))
        .routes(routes!(tokens::get, tokens::revoke))
        .routes(routes!(tokens::rotate))
        .routes(routes!(tokens::temporary::create))
        .routes(routes!(pages::errors::all))
        .routes(routes!(pages::errors::one))
        .routes(routes!(health::healthz))
        .routes(routes!(health::readyz))
        .routes(routes!(metrics::show))
        .routes(routes!(openapi::json))
        .routes(routes!(openapi::page::docs))
}

/// Routes without their state.
///
/// The OpenAPI descriptions that the routes are made from take about a megabyte for a moment.
/// Create this value before everything else, so that the allocator can reuse that memory.
pub struct Routes {
    own: Router<App>,
    others: OtherApis,
    parameters: query::KnownParameters,
}

/// Middleware of [`OtherApis`].
pub type Adapt = fn(Request, Next) -> BoxFuture<'static, Response>;

/// APIs that a node serves beside its own.
pub struct OtherApis {
    /// Their routes.
    pub routes: Router<App>,
    /// Middleware of these routes and of unknown paths, before authorization. It translates tokens and errors, puts the
    /// [`NeededRole`] and [`NeededScopes`] of a route into the request's extensions, and may put a
    /// [`RouteLabel`] into those of the response.
    pub adapt: Adapt,
}

impl Routes {
    /// Makes the routes of a node.
    #[must_use]
    pub fn new(others: OtherApis) -> Self {
        let (router, mut document) = routes().split_for_parts();
        let parameters = query::KnownParameters::from_openapi(&mut document);
        // The document describes the pages, but not the files that the pages load.
        let own = router
            .route("/docs/{file}", get(openapi::page::file))
            .route("/console/{file}", get(console::file))
            .merge(sessions::ports::routes());
        Self {
            own,
            others,
            parameters,
        }
    }
}

/// Builds the service that answers clients.
pub fn router(routes: Routes, app: App) -> Router {
    let options = &app.options;

    // The layers, from the outermost to the innermost. For each request, each `from_fn` clones all
    // layers within it, and each call of `Router::layer` boxes them again. So the steps that every
    // request takes share three functions. The time to check the type of a stack grows exponentially
    // with its height, so there are three stacks.
    let outer = ServiceBuilder::new()
        .layer(from_fn_with_state(app.clone(), receive))
        .layer(option_layer(cors::listed(&options.access.origins)));
    let middle = ServiceBuilder::new()
        .layer(option_layer(options.audit_log.is_some().then(|| {
            from_fn_with_state(Arc::clone(options), audit::record)
        })))
        .layer(from_fn_with_state(app.clone(), admit))
        .layer(option_layer(
            options
                .trace_percent
                .is_some()
                .then(|| from_fn_with_state(app.clone(), traces::trace)),
        ))
        .layer(option_layer(options.federation.clone().map(|all| {
            from_fn_with_state((app.clone(), all), federation::route)
        })));
    let inner = ServiceBuilder::new()
        .layer(option_layer(options.access.tokens.is_some().then(|| {
            from_fn_with_state(app.jobs.clone(), authorization::only_own_jobs)
        })))
        .layer(from_fn_with_state(
            (app.clone(), Arc::new(routes.parameters)),
            handle,
        ))
        .layer(CatchPanicLayer::custom(|_| {
            ApiError::new(
                ErrorType::Internal,
                "internal error; see the node's log for details",
            )
            .into_response()
        }))
        // The handlers read bodies themselves, each with its own limit.
        .layer(DefaultBodyLimit::disable());
    let guarded = |router: Router<App>| {
        router
            .method_not_allowed_fallback(wrong_method)
            .layer(inner.clone())
            .layer(middle.clone())
    };

    // An unknown path can have the prefix of another API, which then gives the error its form.
    let OtherApis {
        routes: others,
        adapt,
    } = routes.others;
    let others = guarded(others.fallback(unknown_path)).layer(from_fn(adapt));
    guarded(routes.own)
        .merge(others)
        .layer(outer)
        .with_state(app)
}

/// Middleware that counts a request, and admits the console of the other nodes. A draining node
/// closes its connections after each response, so that clients move to other nodes.
async fn receive(State(app): State<App>, request: Request, next: Next) -> Response {
    let begun = request_metrics::Begun::of(&request);
    let mut response = cors::admit_siblings(&app.cluster, request, next).await;

    // An upgraded connection is a WebSocket. Its handler reports the shutdown in a frame.
    let upgraded = response.status() == StatusCode::SWITCHING_PROTOCOLS;
    if app.membership.draining() && !upgraded {
        let close = HeaderValue::from_static("close");
        response.headers_mut().insert(header::CONNECTION, close);
    }
    app.requests.count(begun, &response);
    response
}

/// Middleware that lets a request pass if this node serves clients, and the caller may make it.
async fn admit(State(app): State<App>, request: Request, next: Next) -> Response {
    match health::refuses(&app.membership, &request) {
        Some(error) => error.into_response(),
        None => authorization::authorize(&app, request, next).await,
    }
}

/// Middleware that rejects unknown parameters, applies `wake`, and bounds the memory of the response.
async fn handle(
    State((app, parameters)): State<(App, Arc<query::KnownParameters>)>,
    ConnectInfo(client): ConnectInfo<Client>,
    request: Request,
    next: Next,
) -> Response {
    let checked = parameters
        .refuses(&request)
        .map_or_else(|| parameters.is_observing(&request), Err);
    let is_observing = match checked {
        Ok(is_observing) => is_observing,
        Err(problem) => {
            let (parts, body) = request.into_parts();
            let rejected = request::body::reject(problem, &parts.headers, body);
            return rejected.await.into_response();
        }
    };
    let is_get = request.method() == Method::GET;
    let response = session_use::observe(is_observing, next.run(request)).await;
    response_memory::limit(&app.admission, &app.metrics, client, is_get, response).await
}

async fn unknown_path(uri: Uri) -> ApiError {
    ApiError::unknown_path(&uri)
}

async fn wrong_method(method: Method, request: Request) -> ApiError {
    ApiError::new(
        ErrorType::WrongMethod,
        format!(
            "{} does not support {method}; the Allow header lists the supported methods",
            request.uri().path()
        ),
    )
}
