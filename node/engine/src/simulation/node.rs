//! A simulated node, and the start of its process.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use quorun_consensus::{ClusterId, Handle, Member, Notice};
use quorun_executor::{Executor, Kind, Labels, Options};
use quorun_ledger::{Event, NodeId};
use tokio::sync::{mpsc, watch};

use super::client::{self, Request};
use super::executor::SimulatedExecutor;
use super::history::Shared;
use crate::admission::disk_space;
use crate::cluster::liveness::Liveness;
use crate::cluster::membership::{self, Membership};
use crate::cluster::scheduler::Scheduler;
use crate::cluster::settings::{ClusterSettings, Effective};
use crate::files::FilesService;
use crate::jobs::watchers::Watchers;
use crate::languages;
use crate::languages::images::{ImageManager, Pulls};
use crate::languages::registry::LanguageRegistry;
use crate::metrics::Metrics;
use crate::peer_service::PeerService;
use crate::streams::input_channel::InputChannels;
use crate::streams::output_log::OutputLogs;
use crate::worker::{self, Worker};

/// Port of every node for its peers.
pub(super) const PORT: u16 = 7000;
/// Language of all jobs.
pub(super) const LANGUAGE: &str = "python";
/// Number of concurrent jobs on each node.
const SLOTS: u32 = 2;
const NODE_TIMEOUT: Duration = Duration::from_secs(2);

/// A node, independent of its processes.
pub(super) struct Node {
    pub(super) id: NodeId,
    pub(super) data_dir: PathBuf,
    pub(super) incarnation: Cell<u64>,
    /// Consensus of the node's process. `None` if there is no process.
    pub(super) handle: RefCell<Option<Handle>>,
    requests: RefCell<Option<mpsc::UnboundedSender<Request>>>,
}

impl Node {
    pub(super) fn new(id: NodeId, data_dir: PathBuf) -> Self {
        Self {
            id,
            data_dir,
            incarnation: Cell::new(0),
            handle: RefCell::default(),
            requests: RefCell::default(),
        }
    }

    /// Forgets the node's process, which has crashed.
    pub(super) fn crashed(&self) {
        self.handle.take();
        self.requests.take();
    }

    pub(super) fn name(&self) -> String {
        format!("node-{}", self.id)
    }

    /// Sends a request to the node's process, if there is one.
    pub(super) fn ask(&self, request: Request) {
        if let Some(requests) = &*self.requests.borrow() {
            // The process may have ended.
            let _ = requests.send(request);
        }
    }

    /// Returns the last index of the node's log. Returns 0 if there is no process.
    pub(super) fn last_log(&self) -> u64 {
        let handle = self.handle.borrow();
        let status = handle.as_ref().map(|handle| handle.status());
        status.map_or(0, |status| status.borrow().last_log_index)
    }

    /// Returns the term in which the node leads.
    pub(super) fn leads(&self) -> Option<u64> {
        let handle = self.handle.borrow();
        let status = handle.as_ref()?.status();
        let status = status.borrow();
        status.leading.then_some(status.term)
    }
}

/// Creates the executor that membership and image manager ask about this node's health.
fn noop_executor(
    node: &Node,
    incarnation: u64,
) -> Result<(Executor, BoxFuture<'static, ()>), quorun_executor::Error> {
    let labels = Labels {
        cluster: "simulation".to_owned(),
        node: node.id,
        incarnation,
    };
    let data = node.data_dir.clone();
    quorun_executor::start(Options::new(Kind::Noop, SLOTS as usize, labels, data))
}

/// Records the events of a node's ledger.
struct Observer {
    process: (NodeId, u64),
    consensus: Handle,
    history: Shared,
}

impl Observer {
    fn sees(&self, event: &Event) {
        let mut history = self.history.lock().unwrap();
        match *event {
            Event::Assigned {
                job,
                attempt,
                node,
                incarnation,
            } => history.assigned(self.process, job, attempt, (node, incarnation)),
            Event::Finished { job } => {
                let view = self.consensus.view();
                if let (Ok(Some(record)), Ok(output)) = (view.job(job), view.output(job)) {
                    let stdout = output.unwrap_or_default().stdout;
                    history.finished(&record, &String::from_utf8_lossy(&stdout));
                }
            }
            _ => {}
        }
    }
}

/// Passes events of the ledger to the observer, the worker and the membership.
async fn dispatch(
    mut notices: mpsc::UnboundedReceiver<Notice>,
    observer: Observer,
    worker: Worker,
    membership: Membership,
) {
    /// From this time on, node 1 overlooks one assignment, which its audit must find. Before, a
    /// fault would take the job from it anyway.
    const OVERLOOKS_FROM: Duration = Duration::from_secs(20);
    let mut has_overlooked = false;
    while let Some(notice) = notices.recv().await {
        let handled = match notice {
            Notice::Events(events, at) => {
                let mut handled = Ok(());
                for event in events {
                    observer.sees(&event);
                    match event {
                        Event::Assigned {
                            job,
                            attempt,
                            node,
                            incarnation,
                        } => {
                            let is_own = node == 1 && (node, incarnation) == observer.process;
                            let is_late = turmoil::sim_elapsed() >= Some(OVERLOOKS_FROM);
                            if is_own && is_late && !has_overlooked {
                                has_overlooked = true;
                            } else {
                                worker.assigned(job, attempt, node, incarnation, at);
                            }
                        }
                        Event::Revoked { job, attempt, node } => worker.revoked(job, attempt, node),
                        Event::NodeChanged { node } => {
                            handled = handled.and(membership.node_changed(node).await);
                        }
                        _ => {}
                    }
                }
                handled
            }
            Notice::Reset | Notice::Resumed => {
                let known = membership.all_changed().await;
                known.and(worker.reconcile().await)
            }
            Notice::Nodes | Notice::Watching(_) | Notice::Omitted(_) => {
                unreachable!("all nodes are members")
            }
        };
        if let Err(error) = handled {
            let mut history = observer.history.lock().unwrap();
            history.wrong(format!("{:?}: {error}", observer.process));
        }
    }
}

/// Runs the process of a node.
pub(super) async fn process(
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
    let mut options =
        quorun_consensus::Options::new(id, ClusterId([7; 16]), members, node.data_dir.clone());
    options.snapshot_after = snapshot_after;
    let liveness = Liveness::new(NODE_TIMEOUT);
    let (eligible, eligible_now) = watch::channel(BTreeSet::new());
    let (outputs, inputs) = (OutputLogs::default(), InputChannels::default());
    let service = {
        let (outputs, inputs) = (outputs.clone(), inputs.clone());
        let liveness = liveness.clone();
        move |consensus: &Handle| {
            PeerService {
                id,
                process: format!("{id}-{incarnation}"),
                liveness,
                outputs,
                inputs,
                watchers: Watchers::default(),
                consensus: consensus.clone(),
                images: Arc::default(),
                host: Arc::default(),
                files: FilesService::default(),
            }
            .routes()
        }
    };
    let (consensus, notices) =
        match quorun_consensus::start_simulated(options, PORT, service, eligible_now).await {
            Ok(started) => started,
            Err(error) => {
                let mut history = history.lock().unwrap();
                history.wrong(format!("node {id} does not start: {error}"));
                return Ok(());
            }
        };
    consensus.bootstrap().await?;
    let (executor, upkeep) = noop_executor(&node, incarnation)?;
    tokio::spawn(upkeep);
    let registry = LanguageRegistry::new(vec![languages::tests::plain(LANGUAGE)]);
    let images = ImageManager::new(
        id,
        consensus.clone(),
        executor.clone(),
        registry.clone(),
        Pulls::default(),
    );
    let (_, disk) = disk_space::Guard::new(&node.data_dir, 0, None);
    let membership = Membership::new(
        membership::Options {
            id,
            members: BTreeSet::new(),
            peers: String::new(),
            advertise_peer: String::new(),
            advertise_http: String::new(),
            slots: SLOTS,
            labels: quorun_ledger::Labels::new(),
            node_timeout: NODE_TIMEOUT,
            data: node.data_dir.clone(),
            files: None,
        },
        incarnation,
        consensus.clone(),
        executor,
        liveness.clone(),
        disk,
        images.runnable(),
    );
    let worker = Worker::new(worker::Parts {
        max_prompts: 0,
        node: id,
        incarnation,
        consensus: consensus.clone(),
        executor: Box::new(SimulatedExecutor {
            process: (id, incarnation),
            history: Arc::clone(&history),
        }),
        outputs,
        inputs,
        membership: membership.clone(),
        registry,
        images,
        metrics: Metrics::default(),
    });
    let scheduler = Scheduler {
        consensus: consensus.clone(),
        liveness,
        eligible,
        node_timeout: NODE_TIMEOUT,
        settings: ClusterSettings::new(Effective {
            retention: Duration::MAX,
            retention_bytes: u64::MAX,
            replace_voter: Duration::MAX,
        }),
    };
    tokio::spawn(scheduler.run());
    tokio::spawn(worker.clone().audit());
    let observer = Observer {
        process: (id, incarnation),
        consensus: consensus.clone(),
        history: Arc::clone(&history),
    };
    tokio::spawn(dispatch(notices, observer, worker, membership.clone()));
    let reporting = membership.clone();
    tokio::spawn(async move { reporting.report().await });
    let announcing = Arc::clone(&history);
    tokio::spawn(async move {
        let refusal = membership.announce().await;
        let mut history = announcing.lock().unwrap();
        history.wrong(format!("node {id} is refused: {refusal}"));
    });
    let (requests, waiting) = mpsc::unbounded_channel();
    tokio::task::spawn_local(client::serve(consensus.clone(), waiting));
    node.handle.replace(Some(consensus.clone()));
    node.requests.replace(Some(requests));
    let error = consensus.stopped().await;
    let mut history = history.lock().unwrap();
    history.wrong(format!("node {id} has ended: {error}"));
    Ok(())
}
