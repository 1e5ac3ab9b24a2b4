//! Composition of a node: starts all its parts, runs them and stops them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{SocketAddr, TcpListener};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow};
use quorun_api::cluster::Admission;
use quorun_cli::local::ExecutorKind;
use quorun_consensus::{Handle, Member};
use quorun_engine::admission::AdmissionControl;
use quorun_engine::callbacks::{Callbacks, Sender};
use quorun_engine::disk_space;
use quorun_engine::files::{Files, FilesService, Problems, StorageWatch};
use quorun_engine::history::History;
use quorun_engine::image_manager::ImageManager;
use quorun_engine::input_channel::InputChannels;
use quorun_engine::job_files::ExecutorWithFiles;
use quorun_engine::jobs::Jobs;
use quorun_engine::language_registry::LanguageRegistry;
use quorun_engine::liveness::Liveness;
use quorun_engine::membership::{self, Membership};
use quorun_engine::metrics::Metrics;
use quorun_engine::network::Proxy;
use quorun_engine::output_log::OutputLogs;
use quorun_engine::peer_service::PeerService;
use quorun_engine::reconciler::MembershipReconciler;
use quorun_engine::rejudgings::Rejudgings;
use quorun_engine::scheduler::Scheduler;
use quorun_engine::settings::{ClusterSettings, Effective};
use quorun_engine::throughput::Throughput;
use quorun_engine::watchers::Watchers;
use quorun_engine::worker::Worker;
use quorun_executor::{Executor, Kind, Labels, Options};
use quorun_files::FileStore;
use quorun_http::access::config::is_loopback;
use quorun_http::{self as http, App, AppState, Clients, Server};
use quorun_ledger::{Command, JobSpec, Manifest, NodeId};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use crate::config::Config;
use crate::dispatch::dispatch;
use crate::{file_store, identity, join};

/// Time that a stopping node waits for its running jobs.
const DRAIN: Duration = Duration::from_secs(16);
/// Time that it then waits until the remaining jobs are back with the cluster.
const HAND_BACK: Duration = Duration::from_secs(3);
/// Time that it then waits for its last responses. It is slightly longer than a request may still
/// wait for its job.
const LAST_ANSWERS: Duration = Duration::from_secs(8);
/// Time that it then has to export its last spans.
const LAST_SPANS: Duration = Duration::from_secs(1);

/// Runs a node until it is told to end.
///
/// # Errors
/// Returns an error if the node cannot start, must not run, or its storage has failed.
pub async fn run(mut config: Config, stop: CancellationToken) -> anyhow::Result<()> {
    let calls = http::Routes::new(quorun_compat::apis());
    let node_timeout = Duration::from_millis(config.settings.node_timeout_ms);
    let election = Duration::from_millis(config.settings.election_ms);
    let folder = identity::lock(&config.settings.data)?;
    if let Some(file) = &config.settings.audit_log {
        http::middleware::audit::open(file)
            .with_context(|| format!("--audit-log {}", file.display()))?;
    }
    let peer_listener = listen(config.peer, "peers", "--peer")?;
    let http_listener = listen(config.settings.http, "clients", "--http")?;
    http_listener
        .set_nonblocking(true)
        .context("prepare the HTTP listener")?;
    if config.settings.executor_only && config.access.tokens.is_none() {
        join::require_open(&config.join, &stop).await?;
    }
    if !identity::is_listed(&folder, &config)? {
        let identity = match identity::joined(&folder)? {
            Some(identity) => identity,
            None => {
                let admission = Admission {
                    peer: config.advertise_peer.clone(),
                    http: Some(config.advertise_http.clone()),
                    executor: config.settings.executor_only,
                };
                join::join(admission, &config.join, &stop).await?
            }
        };
        config.settle(identity);
    }
    #[cfg(feature = "bugs")]
    switch_bug_on()?;
    identity::settle(&folder, &mut config)?;
    let incarnation = identity::claim(&folder, &config)?;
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
    if config.peer_access.secrets.is_empty()
        && config.peer_access.tls.is_none()
        && !is_loopback(config.peer.ip())
    {
        warn!(
            address = %config.peer,
            "whoever reaches the peer port can take part in the cluster: give all nodes a --cluster-secret-file, or --peer-tls-…"
        );
    }
    let object_storage = file_store::check(&config).await?;
    let mut upstreams = None;
    if config.settings.executor_only {
        let (id, cluster) = (config.id, config.cluster);
        let own = join::NodeIdentity { id, cluster };
        upstreams = Some(join::upstreams(own, &config.advertise_peer, &config.join, &stop).await?);
    }
    let (executor, upkeep) = start_executor(&config, incarnation)?;
    let mut tasks = JoinSet::new();
    tasks.spawn(upkeep);
    let stop_traces = CancellationToken::new();
    let traces = config.collector.clone().map(|collector| {
        tokio::spawn(quorun_engine::traces::export(
            collector,
            config.settings.cluster_name(),
            config.id,
            stop_traces.clone(),
        ))
    });
    let told_by = config.settings.free_mb_file.as_deref();
    let (guard, disk) =
        disk_space::Guard::new(&config.settings.data, config.settings.min_free_mb, told_by);
    tasks.spawn(guard.run());
    if let Some(tokens) = config.access.tokens.clone() {
        tasks.spawn(tokens.follow());
    }
    if let Some(certificate) = config.access.certificate.clone() {
        tasks.spawn(certificate.follow());
    }

    let process = uuid::Uuid::now_v7().to_string();
    let liveness = Liveness::new(node_timeout);
    let outputs = OutputLogs::default();
    let inputs = InputChannels::default();
    let watchers = Watchers::default();
    let (eligible, eligible_now) = watch::channel(BTreeSet::new());
    let options = quorun_consensus::Options {
        id: config.id,
        cluster: config.cluster,
        members: known_members(&config),
        upstreams,
        data_dir: config.settings.data.clone(),
        cores: std::thread::available_parallelism().map_or(2, usize::from)
            / config.settings.machine_nodes as usize,
        heartbeat: config.heartbeat,
        election_min: election,
        election_max: election * 2,
        snapshot_after: config.settings.snapshot_after.max(10),
        log_kept: quorun_consensus::Options::LOG_KEPT,
        incarnation: Some(incarnation),
        form_incomplete: config.settings.form_incomplete,
        queue: Some(config.ceilings.queue),
        access: config.peer_access.clone(),
        dial: config.dial.clone(),
    };
    let store = FileStore::open(
        &config.settings.data.join("files"),
        config.settings.min_free_mb << 20,
    )
    .context("open the folder of stored files")?;
    let told_images = Arc::new(OnceLock::new());
    let told_worker = Arc::new(OnceLock::new());
    let files_service = FilesService::default();
    let service = {
        let (id, process, liveness) = (config.id, process.clone(), liveness.clone());
        let (outputs, watchers) = (outputs.clone(), watchers.clone());
        let inputs = inputs.clone();
        let (images, worker) = (Arc::clone(&told_images), Arc::clone(&told_worker));
        let files = files_service.clone();
        move |consensus: &Handle| {
            PeerService {
                id,
                process,
                liveness,
                outputs,
                inputs,
                watchers,
                consensus: consensus.clone(),
                images,
                worker,
                files,
            }
            .routes()
        }
    };
    let (consensus, notices) =
        quorun_consensus::start(options, peer_listener, service, eligible_now)
            .await
            .context("start the consensus")?;

    let files = Files::new(
        config.id,
        store.clone(),
        consensus.clone(),
        disk.clone(),
        config.file_limits,
        config.objects.clone(),
    );
    let _ = files_service.0.set(files.clone());
    let problems = Problems::new(files.clone());
    let rejudgings = Rejudgings::new(consensus.clone(), problems.clone());
    tasks.spawn(files.clone().run());
    let catalogue =
        LanguageRegistry::new(config.languages.clone()).with_extra(config.extra_languages.clone());
    catalogue.changed(&consensus).await?;
    let images = ImageManager::new(
        config.id,
        consensus.clone(),
        executor.clone(),
        catalogue.clone(),
        config.pulls,
    );
    let _ = told_images.set(images.clone());
    tasks.spawn(images.clone().run());
    let membership = Membership::new(
        membership::Options {
            id: config.id,
            members: config.members.keys().copied().collect(),
            peers: config.peers.clone(),
            advertise_peer: config.advertise_peer.clone(),
            advertise_http: config.advertise_http.clone(),
            slots: config.slots,
            labels: config.labels.clone(),
            node_timeout,
            data: config.settings.data.clone(),
            files: Some((store, files.store_url().to_owned())),
        },
        incarnation,
        consensus.clone(),
        executor.clone(),
        liveness.clone(),
        disk.clone(),
        images.runnable(),
    );
    membership.meet_self(&process).await?;
    let settings = ClusterSettings::new(Effective {
        retention: Duration::from_secs(config.settings.retention_s),
        retention_bytes: config.settings.retention_mb << 20,
        replace_voter: Duration::from_secs(config.settings.replace_voter_s),
    });
    settings.changed(&consensus).await?;

    let metrics = Metrics::default();
    let throughput = Throughput::default();
    let (history, sampling) = History::new(consensus.clone());
    tasks.spawn(sampling);
    let storage = StorageWatch::new(files.clone());
    tasks.spawn(storage.clone().run());
    let worker = Worker::new(
        (config.id, incarnation),
        consensus.clone(),
        ExecutorWithFiles {
            executor: executor.clone(),
            files: files.clone(),
            storage,
            problems: problems.clone(),
            proxy: Proxy::new(Arc::clone(&config.network), files.clone()),
        },
        (outputs.clone(), inputs.clone()),
        membership.clone(),
        (catalogue.clone(), images.clone()),
        metrics.clone(),
    );
    let _ = told_worker.set(worker.clone());
    tasks.spawn(worker.clone().audit());
    let scheduler = Scheduler {
        consensus: consensus.clone(),
        liveness: liveness.clone(),
        eligible,
        node_timeout,
        settings: settings.clone(),
    };
    let reconciler = MembershipReconciler {
        consensus: consensus.clone(),
        liveness: liveness.clone(),
        membership: membership.clone(),
        settings: settings.clone(),
        files: files.clone(),
    };
    let due = Arc::new(Notify::new());
    let callbacks = Callbacks {
        consensus: consensus.clone(),
        sender: Sender::new(
            config.settings.callback_allow_private,
            Arc::clone(&config.callback_roots),
            metrics.callbacks.clone(),
        )?,
        news: Arc::clone(&due),
        backoff: Duration::from_millis(config.settings.callback_backoff_ms.max(1)),
        metrics: metrics.callbacks.clone(),
        body: quorun_compat::callback_body,
    };
    // These act only while the node leads.
    if !consensus.is_executor() {
        tasks.spawn(scheduler.run());
        tasks.spawn(reconciler.run());
        tasks.spawn(callbacks.run());
    }
    tasks.spawn(dispatch(
        notices,
        worker.clone(),
        watchers.clone(),
        membership.clone(),
        (settings.clone(), consensus.clone()),
        (metrics.clone(), throughput.clone(), history.clone(), due),
        (catalogue.clone(), files.clone(), rejudgings.clone()),
    ));
    let reporting = membership.clone();
    tasks.spawn(async move { reporting.report().await });

    let jobs = Jobs::new(
        config.id,
        consensus.clone(),
        (watchers, Box::new(worker.clone())),
        (outputs, inputs),
        config.ceilings.queue,
        disk,
        (metrics.clone(), throughput, catalogue.clone()),
    );
    let mut bounds = config.bounds;
    bounds.connections = quorun_engine::process::room_for(bounds.connections);
    let forms = !config.members.is_empty();
    let closing = CancellationToken::new();
    let app = App::from(AppState {
        languages: catalogue,
        images,
        language_reports: Default::default(),
        jobs,
        files: files.clone(),
        problems,
        rejudgings: rejudgings.clone(),
        consensus: consensus.clone(),
        membership: membership.clone(),
        liveness,
        settings,
        executor: executor.clone(),
        history,
        admission: AdmissionControl::new(bounds),
        metrics,
        closing: closing.clone(),
        options: http::Options {
            id: config.id,
            cluster: config.cluster,
            access: config.access,
            ceilings: config.ceilings,
            pulls: config.pulls,
            private_callbacks: config.settings.callback_allow_private,
            sessions_per_owner: config.settings.sessions_per_owner,
            audit_log: config.settings.audit_log.clone(),
            trace_percent: config
                .collector
                .is_some()
                .then_some(config.settings.trace_percent),
            federation: config.federation,
            network: config.network,
        },
    });
    let limits = {
        let app = app.clone();
        move |spec: &JobSpec, manifest: &Manifest| http::limits_of(&app, spec, manifest)
    };
    tasks.spawn(rejudgings.run(Arc::new(limits), config.ceilings.queue));
    let http_done = serve_http((calls, app), http_listener, closing.clone())?;

    // A node with the object storage of another cluster never becomes ready.
    let announce = async {
        if let Some(storage) = &object_storage {
            storage.confirm(&files).await?;
        }
        tokio::select! {
            refusal = membership.announce() => anyhow::Result::<()>::Err(refusal.into()),
            Err(error) = file_store::identify(object_storage.as_ref(), &files) => Err(error),
        }
    };
    let refusal = tokio::select! {
        () = stop.cancelled() => None,
        error = consensus.stopped() => Some(anyhow!(error).context("the consensus has ended")),
        Err(error) = announce => Some(error),
        refusal = membership.meet_peers(&process) => Some(refusal.into()),
        Err(error) = form(&consensus, forms) => Some(error),
    };
    let result = match refusal {
        None => {
            leave(&membership, &worker, &consensus).await;
            Ok(())
        }
        Some(error) => Err(error),
    };
    closing.cancel();
    if tokio::time::timeout(LAST_ANSWERS, http_done).await.is_err() {
        debug!("clients were still being answered when the node ended");
    }
    stop_traces.cancel();
    if let Some(traces) = traces {
        let _ = tokio::time::timeout(LAST_SPANS, traces).await;
    }
    executor.shutdown().await;
    consensus.shutdown().await;
    tasks.shutdown().await;
    drop(folder);
    info!("node has ended");
    result
}

/// Forms the cluster if it does not exist yet. This first waits until the peers have reported what
/// they know of this node, which takes as long as they are absent.
async fn form(consensus: &Handle, forms: bool) -> anyhow::Result<()> {
    if forms {
        consensus.bootstrap().await.context("form the cluster")?;
    }
    std::future::pending().await
}

/// Returns the members with which the consensus starts. A node that joins knows only itself, and
/// does not form a cluster.
fn known_members(config: &Config) -> BTreeMap<NodeId, Member> {
    if !config.members.is_empty() {
        return config.members.clone();
    }
    let own = Member {
        peer: config.advertise_peer.clone(),
        http: config.advertise_http.clone(),
    };
    BTreeMap::from([(config.id, own)])
}

/// Enables the deliberate bug that `QUORUN_BUG` names.
#[cfg(feature = "bugs")]
fn switch_bug_on() -> anyhow::Result<()> {
    let Ok(name) = std::env::var("QUORUN_BUG") else {
        return Ok(());
    };
    let bug = quorun_ledger::bugs::Bug::named(&name)
        .with_context(|| format!("QUORUN_BUG: there is no bug named {name}"))?;
    bug.switch_on();
    tracing::error!(bug = name, "this node has a bug");
    Ok(())
}

fn listen(address: SocketAddr, whom: &str, option: &str) -> anyhow::Result<TcpListener> {
    TcpListener::bind(address).with_context(|| {
        format!("cannot listen for {whom} on {address}; is another node running there, or should {option} be another address?")
    })
}

const fn executor_kind(kind: ExecutorKind) -> Kind {
    match kind {
        ExecutorKind::Docker => Kind::Docker,
        ExecutorKind::Process => Kind::Process,
        ExecutorKind::Noop => Kind::Noop,
    }
}

fn start_executor(
    config: &Config,
    incarnation: u64,
) -> anyhow::Result<(Executor, impl Future<Output = ()> + Send + use<>)> {
    let labels = Labels {
        cluster: config.cluster.to_string(),
        node: config.id,
        incarnation,
    };
    let slots = config.slots as usize;
    let mut options = Options::new(
        executor_kind(config.settings.executor),
        slots,
        labels,
        config.settings.data.clone(),
    );
    options.max_jobs_per_sandbox = config.settings.max_jobs_per_sandbox.map(|jobs| jobs.max(1));
    options.zygotes = config.settings.zygotes;
    options.templates = !config.settings.fresh_interpreters;
    options.live_sessions = config.settings.live_sessions;
    options.artefact_bytes = config.settings.artefact_cache_mb.saturating_mul(1 << 20);
    options.runtime.clone_from(&config.settings.runtime);
    // Languages with the same image and memory size share sandboxes. The first ones in the file get
    // sandboxes first.
    for language in &config.languages {
        let sandbox = (language.image.clone(), language.limits.memory_kb);
        if !options.images.contains(&sandbox) {
            options.images.push(sandbox);
        }
    }
    quorun_executor::start(options).context("start the executor")
}

/// Serves HTTP until `closing` is cancelled, then lets running requests finish.
fn serve_http(
    (calls, app): (http::Routes, App),
    listener: TcpListener,
    closing: CancellationToken,
) -> anyhow::Result<tokio::task::JoinHandle<()>> {
    let address = listener.local_addr().context("the HTTP listener")?;
    let listener = tokio::net::TcpListener::from_std(listener).context("the HTTP listener")?;
    let access = &app.options.access;
    let certificate = access.certificate.clone();
    let (admission, metrics) = (app.admission.clone(), app.metrics.clone());
    let secure = certificate.is_some();
    info!(%address, tls = secure, tokens = access.tokens.is_some(), "listening for clients");
    if access.tokens.is_none() && !is_loopback(address.ip()) {
        warn!(
            %address,
            "there are no tokens: whoever reaches this address can run programs and change the cluster (--open)"
        );
    }
    let server = Server {
        clients: Clients::new(listener, admission, metrics, secure),
        idle: access.idle,
        certificate,
        router: http::router(calls, app),
    };
    Ok(tokio::spawn(server.run(closing)))
}

/// Leaves the cluster's work to the other nodes: accepts nothing new, finishes the running jobs and
/// transfers the leadership.
async fn leave(membership: &Membership, worker: &Worker, consensus: &Handle) {
    info!("node drains");
    membership.drain();
    let command = Command::Drain {
        node: membership.id(),
        draining: true,
    };
    let deadline = Instant::now() + Duration::from_secs(2);
    if let Err(error) = consensus.propose(command, deadline.into()).await {
        warn!(%error, "the others were not told that this node drains");
    }
    if tokio::time::timeout(DRAIN, worker.drained()).await.is_err() {
        warn!(
            attempts = worker.busy(),
            "giving back what is still running"
        );
        worker.hand_back();
        let _ = tokio::time::timeout(HAND_BACK, worker.drained()).await;
    }
    let leading = consensus.status().borrow().leading;
    if leading && let Err(error) = consensus.transfer_leadership(None).await {
        debug!(%error, "leadership not handed over");
    }
}
