//! Start of the HTTP API.

use std::net::TcpListener;
use std::sync::Arc;

use anyhow::Context;
use quorun_engine::admission::AdmissionControl;
use quorun_engine::cluster::Cluster;
use quorun_engine::monitoring::Exporter;
use quorun_engine::scores::{self, Scores};
use quorun_engine::tokens::OpeningGuard;
use quorun_http::access::authenticator::Authenticator;
use quorun_http::{self as http, App, AppState, Clients, RequestMetrics, Server};
use quorun_sessions::Sessions;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::Tasks;
use super::base::Base;
use super::services::Services;
use crate::config::Config;
use crate::settings::SessionRoot;

/// Returns the state of the handlers. Cancelling `closing` ends the API.
pub fn state(
    config: &Config,
    base: &Base,
    services: &Services,
    closing: &CancellationToken,
) -> App {
    let mut bounds = config.bounds;
    bounds.connections = quorun_engine::monitoring::process::room_for(bounds.connections);
    let admission = AdmissionControl::new(bounds);
    let exporter = Exporter {
        metrics: services.metrics.clone(),
        admission: admission.clone(),
        consensus: base.consensus.clone(),
        judge: base.judge.clone(),
        files: services.files.clone(),
        membership: services.membership.clone(),
        scrub: services.scrub.clone(),
        certificates: super::certificates::in_use(config),
    };
    App::from(AppState {
        authenticator: Authenticator::new(config.access.tokens.clone(), base.consensus.clone()),
        opening_guard: super::exposure::needs_guard(config)
            .then(|| OpeningGuard::new(base.consensus.clone())),
        languages: services.registry.clone(),
        catalogue: services.catalogue.clone(),
        submissions: services.submissions.clone(),
        scores: Scores::new(scores::Parts {
            submissions: services.submissions.clone(),
            jobs: services.jobs.clone(),
            files: services.files.clone(),
            read_job: quorun_http::request::draft::job_of_json,
        }),
        sessions: Sessions::new(quorun_sessions::Parts {
            consensus: base.consensus.clone(),
            jobs: services.jobs.clone(),
            submissions: services.submissions.clone(),
            files: services.files.clone(),
            languages: services.registry.clone(),
            settings: services.settings.clone(),
            admission: admission.clone(),
            host: services.host.clone(),
            policy: quorun_sessions::Policy {
                per_owner: config.settings.sessions_per_owner,
                images: config.settings.session_images.clone(),
                root: (config.settings.session_root != SessionRoot::Tokens)
                    .then(|| config.settings.session_root == SessionRoot::All),
                sizes: crate::config::sessions::sizes(&config.settings),
                network: config.settings.session_network.clone(),
            },
            closing: closing.clone(),
        }),
        jobs: services.jobs.clone(),
        files: services.files.clone(),
        problems: services.problems.clone(),
        rejudgings: services.rejudgings.clone(),
        consensus: base.consensus.clone(),
        membership: services.membership.clone(),
        cluster: cluster(config, base, services),
        settings: services.settings.clone(),
        history: services.history.clone(),
        admission,
        exporter,
        requests: RequestMetrics::default(),
        metrics: services.metrics.clone(),
        closing: closing.clone(),
        options: Arc::new(options(config)),
    })
}

fn cluster(config: &Config, base: &Base, services: &Services) -> Cluster {
    Cluster::new(
        config.cluster,
        base.consensus.clone(),
        services.membership.clone(),
        base.peers.liveness.clone(),
        services.settings.clone(),
    )
}

fn options(config: &Config) -> http::Options {
    http::Options {
        id: config.id,
        access: config.access.clone(),
        ceilings: config.ceilings,
        judge0_max_batch: config.settings.judge0_max_batch.into(),
        audit_log: config.settings.audit_log.clone(),
        trace_percent: config
            .collector
            .is_some()
            .then_some(config.settings.trace_percent),
        federation: config.federation.clone(),
    }
}

/// Serves HTTP until the API is closed, then lets running requests finish.
pub fn serve(
    routes: http::Routes,
    app: App,
    listener: TcpListener,
    tasks: &mut Tasks,
) -> anyhow::Result<JoinHandle<()>> {
    listener
        .set_nonblocking(true)
        .context("prepare the HTTP listener")?;
    let address = listener.local_addr().context("the HTTP listener")?;
    let listener = tokio::net::TcpListener::from_std(listener).context("the HTTP listener")?;
    let access = &app.options.access;
    let certificate = access.certificate.clone();
    if access.tokens.is_some() {
        tasks.spawn(Arc::clone(&app.authenticator).follow());
    }
    if let Some(certificate) = certificate.clone() {
        tasks.spawn(certificate.follow());
    }
    let closing = app.closing.clone();
    let (admission, metrics) = (app.admission.clone(), app.metrics.clone());
    let secure = certificate.is_some();
    info!(%address, tls = secure, tokens = access.tokens.is_some(), "listening for clients");
    if access.tokens.is_none() && app.opening_guard.is_none() {
        warn!(
            %address,
            "there are no tokens: whoever reaches this address can run programs and change the cluster (--open)"
        );
    }
    let server = Server {
        clients: Clients::new(listener, admission, metrics, secure),
        idle: access.idle,
        certificate,
        router: http::router(routes, app),
        reroute: quorun_compat::reroute,
    };
    Ok(tokio::spawn(server.run(closing)))
}
