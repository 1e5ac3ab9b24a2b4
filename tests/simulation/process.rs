//! The process of a simulated node: the services of a real one, without its HTTP API.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorun_consensus::{ClusterId, Handle, LedgerChange, Member};
use quorun_engine::admission::disk_space;
use quorun_engine::cluster::liveness::Liveness;
use quorun_engine::cluster::membership::{self, Membership};
use quorun_engine::cluster::reconciler::MembershipReconciler;
use quorun_engine::cluster::scheduler::Scheduler;
use quorun_engine::cluster::settings::{ClusterSettings, Effective};
use quorun_engine::dispatch::Dispatcher;
use quorun_engine::files::{FileLimits, Files, FilesService, StorageWatch};
use quorun_engine::job_runner::JudgeWithFiles;
use quorun_engine::jobs::throughput::Throughput;
use quorun_engine::jobs::watchers::Watchers;
use quorun_engine::languages::images::{ImageManager, Pulls};
use quorun_engine::languages::registry::LanguageRegistry;
use quorun_engine::languages::{self, PartialStepLimits};
use quorun_engine::limits::MIN_RETENTION;
use quorun_engine::metrics::Metrics;
use quorun_engine::monitoring::history::History;
use quorun_engine::network::Proxy;
use quorun_engine::peer_service::PeerService;
use quorun_engine::problems::Problems;
use quorun_engine::rejudgings::Rejudgings;
use quorun_engine::streams::input_channel::InputChannels;
use quorun_engine::streams::output_log::OutputLogs;
use quorun_engine::worker::{self, Worker};
use quorun_files::FileStore;
use quorun_judge::Judge;
use quorun_ledger::Event;
use quorun_model::{Executor, Language, Limits, NodeId};
use quorun_sandbox::{Labels, Options};
use quorun_sessions::{Host, HostParts};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::client;
use super::history::{Seen, Shared};
use super::judge::RecordingRunner;
use super::node::{LANGUAGE, Node, PORT, RESERVE_MIB};

const NODE_TIMEOUT: Duration = Duration::from_secs(2);
const FILE_LIMITS: FileLimits = FileLimits {
    file_bytes: 1 << 20,
    owner_bytes: 1 << 30,
    retention: MIN_RETENTION,
    sweep: Duration::from_hours(1),
    cache_bytes: 1 << 30,
};

/// State that the peer port shares with the services.
#[derive(Clone)]
struct PeerState {
    liveness: Liveness,
    outputs: OutputLogs,
    inputs: InputChannels,
    files: FilesService,
}

/// Runs the process of a node.
pub(super) async fn run(
    node: Rc<Node>,
    members: BTreeMap<NodeId, Member>,
    snapshot_after: u64,
    history: Shared,
) -> turmoil::Result {
    let id = node.id;
    // The product increments the incarnation on disk before anything else. Here, `Node` outlives
    // the process instead.
    let incarnation = node.incarnation.get() + 1;
    node.incarnation.set(incarnation);
    let stop = CancellationToken::new();
    node.stop.replace(stop.clone());
    let mut options =
        quorun_consensus::Options::new(id, ClusterId([7; 16]), members, node.data_dir.clone());
    options.snapshot_after = snapshot_after;

    let peers = PeerState {
        liveness: Liveness::new(NODE_TIMEOUT),
        outputs: OutputLogs::default(),
        inputs: InputChannels::default(),
        files: FilesService::default(),
    };
    let shared = peers.clone();
    let routes = move |consensus: &Handle| {
        let service = PeerService {
            id,
            process: format!("{id}-{incarnation}"),
            liveness: shared.liveness,
            outputs: shared.outputs,
            inputs: shared.inputs,
            watchers: Watchers::default(),
            consensus: consensus.clone(),
            images: Arc::default(),
            host: Arc::default(),
            files: shared.files,
        };
        service.routes()
    };
    let (eligible, eligible_now) = watch::channel(BTreeSet::new());
    let started = quorun_consensus::start_simulated(options, PORT, routes, eligible_now).await;
    let (consensus, notices) =
        started.map_err(|error| format!("node {id} does not start: {error}"))?;
    consensus.bootstrap().await?;

    let (services, host) = start_services(&node, &consensus, &peers, &history)?;
    start_leader_tasks(&services, peers.liveness, eligible);
    let membership = services.membership.clone();
    let worker = services.worker.clone();
    tokio::task::spawn_local(dispatch(Rc::clone(&node), notices, services, history));
    tokio::task::spawn_local(watch_readiness(Rc::clone(&node), membership.clone()));
    let reporting = membership.clone();
    tokio::spawn(async move { reporting.report().await });

    let (requests, waiting) = mpsc::unbounded_channel();
    tokio::task::spawn_local(client::serve(consensus.clone(), waiting));
    node.handle.replace(Some(consensus.clone()));
    node.requests.replace(Some(requests));

    tokio::select! {
        error = consensus.stopped() => if !node.may_end.get() {
            return Err(format!("node {id} has ended: {error}").into());
        },
        refusal = membership.announce() => return Err(refusal.into()),
        () = stop.cancelled() => worker.leave(Box::pin(host.emptied())).await,
    }
    // turmoil closes the connections of a host only if it crashes.
    node.has_ended.set(true);
    std::future::pending().await
}

/// Returns the language of all jobs.
fn language() -> Language {
    let definition =
        serde_json::json!({ "name": LANGUAGE, "image": "x", "source": "a", "run": ["run"] });
    let definition = serde_json::from_value(definition).unwrap();
    languages::define(definition, &Limits::default(), PartialStepLimits::default()).unwrap()
}

fn start_judge(node: &Node) -> turmoil::Result<Judge> {
    let labels = Labels {
        cluster: "simulation".to_owned(),
        node: node.id,
        incarnation: node.incarnation.get(),
    };
    let language = language();
    let mut options = Options::new(
        Executor::Docker,
        node.size.slots as usize,
        labels,
        node.data_dir.clone(),
    );
    options.images = vec![(language.image, language.limits.memory_kb)];
    options.templates = false;
    // Otherwise warm sandboxes would hide a broken engine from all jobs.
    options.max_jobs_per_sandbox = Some(1);

    let (judge, upkeep) = quorun_judge::start_with(node.engine.connect(), &options)?;
    tokio::spawn(upkeep);
    Ok(judge)
}

/// Starts the services, and returns the dispatcher that has them, and the host of sessions.
fn start_services(
    node: &Node,
    consensus: &Handle,
    peers: &PeerState,
    history: &Shared,
) -> turmoil::Result<(Dispatcher, Host)> {
    let id = node.id;
    let incarnation = node.incarnation.get();
    let judge = start_judge(node)?;
    let registry = LanguageRegistry::new(vec![language()]);
    let images = ImageManager::new(
        id,
        consensus.clone(),
        judge.clone(),
        registry.clone(),
        Pulls::default(),
    );

    let (guard, disk) =
        disk_space::Guard::new(&node.data_dir, RESERVE_MIB, Some(&node.free_space_file()));
    tokio::spawn(guard.run());
    let store = FileStore::open(&node.files_dir(), 0)?;
    let files = Files::new(
        id,
        store.clone(),
        consensus.clone(),
        disk.clone(),
        FILE_LIMITS,
        None,
    );
    let _ = peers.files.0.set(files.clone());
    tokio::spawn(files.clone().run());

    let membership = Membership::new(
        membership::Options {
            id,
            members: BTreeSet::new(),
            peers: String::new(),
            advertise_peer: String::new(),
            advertise_http: String::new(),
            slots: node.size.slots,
            labels: quorun_model::Labels::new(),
            node_timeout: NODE_TIMEOUT,
            data: node.data_dir.clone(),
            files: Some((store, files.store_url().to_owned())),
        },
        incarnation,
        consensus.clone(),
        judge.clone(),
        peers.liveness.clone(),
        disk,
        images.runnable(),
    );

    let storage = StorageWatch::new(files.clone());
    tokio::spawn(storage.clone().run());
    let proxy = Proxy::new(Arc::default(), files.clone());
    let metrics = Metrics::default();
    let host = Host::new(HostParts {
        metrics: metrics.clone(),
        node: id,
        consensus: consensus.clone(),
        membership: membership.clone(),
        supply: judge.containers().clone(),
        files: files.clone(),
        storage: storage.clone(),
        proxy: proxy.clone(),
        inputs: peers.inputs.clone(),
        max_containers: node.size.containers,
        memory_bytes: node.size.memory_mb << 20,
        own_memory_bytes: node.size.memory_mb << 20,
        processors: node.size.slots,
        disk_mb: 16,
        may_pull: false,
        allows_root: false,
    });
    tokio::spawn(host.clone().run());

    let problems = Problems::new(files.clone());
    let judge = RecordingRunner {
        judge: JudgeWithFiles {
            judge,
            files: files.clone(),
            storage,
            problems: problems.clone(),
            proxy,
            host: Arc::new(host.clone()),
        },
        process: (id, incarnation),
        slots: node.size.slots,
        running: Mutex::default(),
        history: Arc::clone(history),
    };
    let worker = Worker::new(worker::Parts {
        max_prompts: 0,
        node: id,
        incarnation,
        consensus: consensus.clone(),
        judge: Box::new(judge),
        outputs: peers.outputs.clone(),
        inputs: peers.inputs.clone(),
        membership: membership.clone(),
        registry: registry.clone(),
        images,
        metrics: metrics.clone(),
    });
    tokio::spawn(worker.clone().audit());

    let dispatcher = Dispatcher {
        consensus: consensus.clone(),
        watchers: Watchers::default(),
        worker,
        membership,
        registry,
        settings: ClusterSettings::new(Effective {
            retention: Duration::MAX,
            retention_bytes: u64::MAX,
            grades: quorun_ledger::grades::Quota {
                grades: u64::MAX,
                bytes: u64::MAX,
            },
            replace_voter: Duration::MAX,
        }),
        files,
        rejudgings: Rejudgings::new(consensus.clone(), problems),
        history: History::new(consensus.clone()).0,
        metrics,
        throughput: Throughput::default(),
        callback_due: Arc::default(),
    };
    Ok((dispatcher, host))
}

fn start_leader_tasks(
    services: &Dispatcher,
    liveness: Liveness,
    eligible: watch::Sender<BTreeSet<NodeId>>,
) {
    let scheduler = Scheduler {
        consensus: services.consensus.clone(),
        liveness: liveness.clone(),
        eligible,
        node_timeout: NODE_TIMEOUT,
        settings: services.settings.clone(),
    };
    let reconciler = MembershipReconciler {
        consensus: services.consensus.clone(),
        liveness,
        membership: services.membership.clone(),
        settings: services.settings.clone(),
        files: services.files.clone(),
    };
    tokio::spawn(scheduler.run());
    tokio::spawn(reconciler.run());
}

/// Publishes the node's readiness. It must be read within the host, which has the simulated clock.
async fn watch_readiness(node: Rc<Node>, membership: Membership) {
    loop {
        let reason = match membership.announced() {
            true => membership.health().reason(),
            false => Some("it has not announced itself".to_owned()),
        };
        node.unready.replace(reason);
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
}

/// Records the events of the ledger on their way to the dispatcher.
async fn dispatch(
    node: Rc<Node>,
    mut notices: mpsc::UnboundedReceiver<LedgerChange>,
    dispatcher: Dispatcher,
    history: Shared,
) {
    while let Some(mut notice) = notices.recv().await {
        while node.holds_events.get() {
            dispatcher.notice(LedgerChange::Resumed).await.unwrap();
            let pause_ms = if dispatcher.worker.busy() > 0 { 1 } else { 100 };
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        }
        if let LedgerChange::Events(events, _) = &mut notice {
            events.retain(|event| observe(&node, &dispatcher.consensus, &history, event));
        }
        if let Err(error) = dispatcher.notice(notice).await
            && !node.may_end.get()
        {
            history
                .lock()
                .unwrap()
                .wrong(format!("node {}: {error}", node.id));
        }
    }
}

/// Records an event. Returns false if the node is to overlook it.
fn observe(observer: &Node, consensus: &Handle, history: &Shared, event: &Event) -> bool {
    let process = (observer.id, observer.incarnation.get());
    let mut history = history.lock().unwrap();
    match *event {
        Event::Assigned {
            job,
            attempt,
            node,
            incarnation,
        } => {
            history.assigned(process, job, attempt, (node, incarnation));
            if (node, incarnation) == process {
                return !observer.overlooks.take();
            }
        }
        Event::Finished { job } => {
            if let Ok(Some(seen)) = Seen::read(consensus, job) {
                history.finished(&seen);
            }
        }
        Event::NodeChanged { node } => {
            if let Ok(Some(record)) = consensus.view().node(node)
                && record.lost
            {
                history.upsets.push(format!("node {node} was lost"));
            }
        }
        _ => {}
    }
    true
}
