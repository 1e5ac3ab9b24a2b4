//! Life of a node: it starts all its parts, runs them and stops them.
//!
//! A node starts from the bottom up. [`run`] claims the data directory and the ports, `base` starts the
//! executor and the consensus, `services` starts the engine on top of them, and `api` opens the node
//! to clients.

mod api;
mod base;
mod certificates;
#[cfg(test)]
#[cfg(not(feature = "jemalloc"))]
mod costs;
pub mod exposure;
pub mod preflight;
pub mod room;
mod services;

use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

use anyhow::{Context, anyhow};
use quorun_api::cluster::Admission;
use quorun_consensus::Handle;
use quorun_engine::tokens;
use quorun_http::middleware::audit;
use tokio::task::{JoinHandle, JoinSet};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use self::base::Base;
use self::room::with_room;
use self::services::Services;
use crate::config::Config;
use crate::file_store::{self, FileStore, Unowned};
use crate::identity::{self, DataDirectory};
use crate::join;

/// Time that a stopping node waits for its last responses. It is slightly longer than a request may still
/// wait for its job.
const LAST_ANSWERS: Duration = Duration::from_secs(8);
/// Time that it then has to export its last spans.
const LAST_SPANS: Duration = Duration::from_secs(1);
/// Size from which freed memory returns to the system at once, in bytes. sled allocates page tables of
/// this size and more whenever the log is renewed.
const LARGE_BLOCK: i32 = 2 << 20;

/// Background tasks that end with the node.
type Tasks = JoinSet<()>;

/// Makes the checks of a start that need no other node. It changes nothing, and the node may be running.
///
/// # Errors
/// Returns the error with which [`run`] would end.
pub async fn check(config: &Config) -> anyhow::Result<()> {
    preflight::check(config)?;
    match identity::check(config)? {
        Some(settled) => file_store::check(&settled, Unowned::Leave).await.map(drop),
        None => file_store::reach(config).await,
    }
}

/// Runs a node until it is told to end.
///
/// # Errors
/// Returns an error if the node cannot start, must not run, or its storage has failed.
pub async fn run(mut config: Config, stop: CancellationToken) -> anyhow::Result<()> {
    quorun_warden::allocator::return_blocks_from(LARGE_BLOCK);
    let data = config.settings.data.clone();
    with_room(&data, &stop, || preflight::check(&config)).await?;
    let routes = quorun_http::Routes::new(quorun_compat::apis());
    let directory = with_room(&data, &stop, || identity::lock(&data)).await?;
    if let Some(file) = &config.settings.audit_log {
        let open = || audit::open(file).with_context(|| format!("--audit-log {}", file.display()));
        with_room(file, &stop, open).await?;
    }
    let peer_listener = listen(config.peer, "peers", "--peer")?;
    let http_listener = listen(config.settings.http, "clients", "--http")?;
    let mut tasks = Tasks::new();
    certificates::follow(&config, &mut tasks);
    let incarnation = identify(&directory, &mut config, &stop).await?;
    log_start(&config, incarnation);
    if config.access.tokens.is_some() {
        with_room(&data, &stop, || exposure::note_tokens(&data)).await?;
    }
    let object_storage = file_store::check(&config, Unowned::Claim).await?;

    let (stop_traces, closing) = (CancellationToken::new(), CancellationToken::new());
    let traces = export_traces(&config, &stop_traces);
    let (base, notices) =
        Base::start(&config, incarnation, peer_listener, &stop, &mut tasks).await?;
    let services = Services::start(&config, &base, notices, &closing, &mut tasks).await?;
    let app = api::state(&config, &base, &services, &closing);
    let guard = app.opening_guard.clone();
    if config.access.tokens.is_some() {
        tasks.spawn(tokens::note_token_file(base.consensus.clone()));
    }
    tasks.spawn(app.sessions.clone().convert_chains());
    tasks.spawn(app.sessions.clone().renew_used());
    tasks.spawn(app.sessions.clone().serve_links());
    if base.judge.image_store().is_some() {
        let supply = base.judge.containers().clone();
        tasks.spawn(
            app.sessions
                .clone()
                .keep_builds(supply, services.membership.clone()),
        );
    }
    let server = api::serve(routes, app, http_listener, &mut tasks)?;

    let result = tokio::select! {
        biased;
        refusal = exposure::refusal(guard.as_ref()) => Err(refusal),
        result = take_part(&config, &base, &services, object_storage.as_ref(), &stop) => result,
    };
    if result.is_ok() {
        let sessions_saved = Box::pin(services.host.emptied());
        services.worker.leave(sessions_saved).await;
    }

    closing.cancel();
    if tokio::time::timeout(LAST_ANSWERS, server).await.is_err() {
        debug!("clients were still being answered when the node ended");
    }
    stop_traces.cancel();
    if let Some(traces) = traces {
        let _ = tokio::time::timeout(LAST_SPANS, traces).await;
    }
    base.judge.shutdown().await;
    base.consensus.shutdown().await;
    tasks.shutdown().await;
    drop(directory);
    info!("node has ended");
    result
}

fn listen(address: SocketAddr, whom: &str, option: &str) -> anyhow::Result<TcpListener> {
    TcpListener::bind(address).with_context(|| {
        format!("cannot listen for {whom} on {address}; check whether another node is running there, or choose another address with {option}")
    })
}

/// Determines the node's id and cluster, from the data directory or by joining, and claims the directory
/// for them. Returns the incarnation of this process.
async fn identify(
    directory: &DataDirectory,
    config: &mut Config,
    stop: &CancellationToken,
) -> anyhow::Result<u64> {
    if config.settings.executor_only && config.access.tokens.is_none() {
        join::require_open(&config.join, stop).await?;
    }
    if config.settings.executor_only
        && let Some(old) = identity::of_worker_node(directory)?
        && join::is_replaced(old.cluster, &config.join, stop).await?
    {
        warn!(cluster = %old.cluster, "the cluster of this worker node was replaced; joining the new one");
        identity::forget_worker_node(directory)?;
    }
    if !identity::is_listed(directory, config)? {
        let identity = match identity::joined(directory)? {
            Some(identity) => identity,
            None => {
                // Otherwise the node would be refused only as a member, which somebody has to remove.
                if exposure::needs_guard(config) && !config.settings.executor_only {
                    join::require_open(&config.join, stop).await?;
                }
                let admission = Admission {
                    peer: config.advertise_peer.clone(),
                    http: Some(config.advertise_http.clone()),
                    worker_node: config.settings.executor_only,
                };
                join::join(admission, &config.join, stop).await?
            }
        };
        config.settle(identity);
    }
    #[cfg(feature = "bugs")]
    switch_bug_on()?;
    identity::settle(directory, config)?;
    with_room(&config.settings.data, stop, || {
        identity::claim(directory, config)
    })
    .await
}

/// Enables the deliberate bug that `QUORUN_BUG` names.
#[cfg(feature = "bugs")]
fn switch_bug_on() -> anyhow::Result<()> {
    let Ok(name) = std::env::var("QUORUN_BUG") else {
        return Ok(());
    };
    let bug = quorun_model::bugs::Bug::named(&name)
        .with_context(|| format!("QUORUN_BUG: there is no bug named {name}"))?;
    bug.switch_on();
    tracing::error!(bug = name, "this node has a bug");
    Ok(())
}

fn log_start(config: &Config, incarnation: u64) {
    info!(
        node = config.id,
        incarnation,
        cluster = %config.cluster,
        peers = config.peers,
        data = %config.settings.data.display(),
        slots = config.slots,
        version = quorun_engine::VERSION,
        "node starts"
    );
}

/// Exports spans to the collector, if there is one, until `stop` is cancelled.
fn export_traces(config: &Config, stop: &CancellationToken) -> Option<JoinHandle<()>> {
    let collector = config.collector.clone()?;
    let cluster = config.settings.cluster_name();
    let export = quorun_engine::traces::export(collector, cluster, config.id, stop.clone());
    Some(tokio::spawn(export))
}

/// Forms the cluster if necessary, announces the node, and returns when `stop` is cancelled.
///
/// # Errors
/// Returns an error as soon as the cluster refuses the node, or the consensus ends.
async fn take_part(
    config: &Config,
    base: &Base,
    services: &Services,
    object_storage: Option<&FileStore>,
    stop: &CancellationToken,
) -> anyhow::Result<()> {
    let (files, membership) = (&services.files, &services.membership);
    // A node with the object storage of another cluster never becomes ready.
    let announce = async {
        if let Some(storage) = object_storage {
            storage.confirm(files).await?;
            with_room(&config.settings.data, stop, || storage.remember()).await?;
        }
        tokio::select! {
            refusal = membership.announce() => anyhow::Result::<()>::Err(refusal.into()),
            Err(error) = file_store::identify(object_storage, files) => Err(error),
        }
    };
    let replaced = join::replacement(config.cluster, &config.join, &base.peers.liveness);
    tokio::select! {
        () = stop.cancelled() => Ok(()),
        error = replaced, if config.settings.executor_only => Err(error),
        error = base.consensus.stopped() => Err(anyhow!(error).context("the consensus has ended")),
        Err(error) = announce => Err(error),
        refusal = membership.meet_peers(&base.process) => Err(refusal.into()),
        Err(error) = form(&base.consensus, !config.members.is_empty()) => Err(error),
    }
}

/// Forms the cluster if it does not exist yet. This first waits until the peers have reported what
/// they know of this node, which takes as long as they are absent.
async fn form(consensus: &Handle, forms: bool) -> anyhow::Result<()> {
    if forms {
        consensus.bootstrap().await.context("form the cluster")?;
    }
    std::future::pending().await
}
