//! HTTP API of a node: routes and middleware.
//!
//! Each endpoint has a module. The shared modules are:
//!
//! - `app` is the state that all handlers share.
//! - `listener` accepts connections.
//! - `admission` applies admission control before a body is read.
//! - `serve` enforces the deadlines of connections.
//! - `access` holds the tokens and the other access rules, and `authorization` applies them.
//! - `problem` holds the error responses, and `error_types` the registry of their types.
//! - `rules` and `submission` validate jobs.
//! - `guest` submits the jobs of sessions, tools and other APIs.
//! - `federation` passes requests on to other clusters, which `federated_clusters` lists and calls.
//! - `drop_in` translates the APIs of other systems.

pub mod access;
mod address;
mod admission;
mod app;
mod attach;
mod attempts;
pub mod audit;
mod authorization;
mod backup;
mod batch;
mod body;
mod byte_range;
mod callback;
mod callback_body;
mod cancelling;
mod checker;
mod cluster;
mod console;
mod content;
mod cors;
mod cursor;
mod delivery;
mod drop_in;
mod error_pages;
mod error_types;
mod etag;
mod events;
mod federated_clusters;
pub mod federation;
mod file_users;
mod files;
#[cfg(test)]
mod fuzz;
mod groups;
mod guest;
mod health;
mod history;
mod idempotency;
mod include;
mod index;
mod inherited;
mod interactive;
#[cfg(test)]
mod invalid_submissions;
mod job_ids;
mod jobs;
mod json;
mod judging;
mod lang;
mod language_definition;
mod language_reports;
mod languages;
mod languages_set;
mod limits;
mod list;
mod listener;
mod malformed;
mod mcp;
mod members;
mod metrics;
mod network;
mod openapi;
mod path_parameters;
mod precondition;
mod problem;
mod problem_content;
mod problem_rules;
mod problems;
mod query;
mod queue;
mod rejudgings;
mod requirements;
mod response_memory;
mod resubmission;
mod results;
mod rights;
mod rules;
mod schemas;
mod serve;
mod sessions;
mod siblings;
mod source_files;
mod submission;
mod suggestions;
mod token_protocol;
mod traces;
mod values;
mod view;
mod waiting;

use std::sync::Arc;

use axum::Router;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::middleware;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use http::{HeaderValue, Method, StatusCode, Uri, header};
use tower::ServiceBuilder;
use tower::util::option_layer;
use tower_http::catch_panic::CatchPanicLayer;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use problem::{ErrorType, Problem};

pub use app::{App, AppState, Options};
pub use callback_body::delivered as callback_body;
pub use listener::Clients;
pub use openapi::printed as openapi_json;
pub use rejudgings::limits_of;
pub use serve::Server;

/// All routes, each made from the OpenAPI description of its call.
fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new()
        .routes(routes!(lang::run))
        .routes(routes!(jobs::submit, list::list, cancelling::by_filter))
        .routes(routes!(jobs::get, cancelling::one))
        .routes(routes!(queue::show))
        .routes(routes!(batch::submit))
        .routes(routes!(waiting::wait))
        .routes(routes!(cancelling::by_ids))
        .routes(routes!(callback::send_again))
        .routes(routes!(events::events))
        .routes(routes!(attach::attach))
        .routes(routes!(attempts::list))
        .routes(routes!(languages::list))
        .routes(routes!(
            languages::get,
            languages_set::put,
            languages_set::patch,
            languages_set::remove
        ))
        .routes(routes!(files::add, files::list))
        .routes(routes!(files::put, files::get, files::remove))
        .routes(routes!(problems::list))
        .routes(routes!(problems::put, problems::get, problems::remove))
        .routes(routes!(sessions::create, sessions::list))
        .routes(routes!(sessions::get, sessions::remove))
        .routes(routes!(sessions::run_code))
        .routes(routes!(sessions::get_run))
        .routes(routes!(sessions::interrupt))
        .routes(routes!(sessions::fork))
        .routes(routes!(sessions::rewind))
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
        .routes(routes!(rights::show))
        .routes(routes!(error_pages::all))
        .routes(routes!(error_pages::one))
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
    router: Router<App>,
    parameters: query::KnownParameters,
}

impl Default for Routes {
    fn default() -> Self {
        let (router, mut document) = routes().split_for_parts();
        let parameters = query::KnownParameters::from_openapi(&mut document);
        // The document describes the pages, but not the files that the pages load.
        let router = router
            .route("/docs/{file}", get(openapi::page::file))
            .route("/console/{file}", get(console::file))
            .merge(drop_in::routes())
            .route("/mcp", post(mcp::serve));
        Self { router, parameters }
    }
}

/// Builds the service that answers clients.
pub fn router(routes: Routes, app: App) -> Router {
    let parameters = Arc::new(routes.parameters);
    // One stack of layers, from the outermost to the innermost. Each call of `Router::layer` would
    // box every route again, for each request.
    let layers = ServiceBuilder::new()
        .layer(middleware::from_fn_with_state(app.clone(), metrics::count))
        .layer(middleware::map_response_with_state(
            app.clone(),
            close_when_draining,
        ))
        .layer(middleware::from_fn_with_state(
            app.clone(),
            cors::admit_siblings,
        ))
        .layer(option_layer(cors::listed(&app.options.access.origins)))
        .layer(middleware::from_fn(drop_in::adapt))
        .layer(middleware::from_fn_with_state(app.clone(), health::serving))
        .layer(option_layer(app.options.audit_log.is_some().then(|| {
            middleware::from_fn_with_state(app.clone(), audit::record)
        })))
        .layer(middleware::from_fn_with_state(
            app.clone(),
            authorization::authorize,
        ))
        .layer(option_layer(app.options.trace_percent.is_some().then(
            || middleware::from_fn_with_state(app.clone(), traces::trace),
        )))
        .layer(option_layer(app.options.federation.clone().map(|all| {
            middleware::from_fn_with_state((app.clone(), all), federation::route)
        })))
        .layer(option_layer(app.options.access.tokens.is_some().then(
            || middleware::from_fn_with_state(app.clone(), authorization::only_own_jobs),
        )))
        .layer(middleware::from_fn_with_state(
            app.clone(),
            response_memory::limit,
        ))
        .layer(CatchPanicLayer::custom(|_| {
            Problem::new(
                ErrorType::Internal,
                "the request could not be handled; the node's log has the place",
            )
            .into_response()
        }))
        .layer(middleware::from_fn_with_state(
            parameters,
            query::reject_unknown,
        ))
        // The handlers read bodies themselves, each with its own limit.
        .layer(DefaultBodyLimit::disable());
    routes
        .router
        .fallback(unknown_path)
        .method_not_allowed_fallback(wrong_method)
        .layer(layers)
        .with_state(app)
}

/// Closes the connections of a draining node after each response, so that clients move to other
/// nodes.
async fn close_when_draining(State(app): State<App>, mut response: Response) -> Response {
    // An upgraded connection is a WebSocket. Its handler reports the shutdown in a frame.
    let upgraded = response.status() == StatusCode::SWITCHING_PROTOCOLS;
    if app.membership.draining() && !upgraded {
        let close = HeaderValue::from_static("close");
        response.headers_mut().insert(header::CONNECTION, close);
    }
    response
}

async fn unknown_path(uri: Uri) -> Problem {
    Problem::unknown_path(&uri)
}

async fn wrong_method(method: Method, request: Request) -> Problem {
    Problem::new(
        ErrorType::WrongMethod,
        format!(
            "{} does not take {method}; the Allow header says what it takes",
            request.uri().path()
        ),
    )
}
