//! Lower half of a node: the judge, the consensus, and the service on the peer port.

use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpListener;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::Context;
use quorun_consensus::{Handle, LedgerChange, Member};
use quorun_engine::admission::disk_space::{self, DiskSpace};
use quorun_engine::cluster::liveness::Liveness;
use quorun_engine::compilations;
use quorun_engine::files::FilesService;
use quorun_engine::jobs::watchers::Watchers;
use quorun_engine::languages::images::ImageManager;
use quorun_engine::peer_service::PeerService;
use quorun_engine::session_host::SessionHost;
use quorun_engine::streams::input_channel::InputChannels;
use quorun_engine::streams::output_log::OutputLogs;
use quorun_files::FileStore;
use quorun_judge::Judge;
use quorun_model::NodeId;
use quorun_sandbox::Labels;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::Tasks;
use super::room::with_room;
use crate::config::Config;
use crate::join;

/// Time that a stopping node still waits for the start of the consensus, which includes the repair
/// of a damaged ledger.
const START_GRACE: Duration = Duration::from_secs(10);

/// Changes of the ledger, in order.
pub type Notices = mpsc::UnboundedReceiver<LedgerChange>;

/// Parts that the engine's services are built on.
pub struct Base {
    /// Number of this process among those that have used the data directory.
    pub incarnation: u64,
    /// Random identifier of this process.
    pub process: String,
    pub judge: Judge,
    pub consensus: Handle,
    pub store: FileStore,
    pub disk: DiskSpace,
    /// Nodes that may be given work. The scheduler tells them to the consensus.
    pub eligible: watch::Sender<BTreeSet<NodeId>>,
    pub peers: PeerState,
}

/// State that the peer port shares with the services. The port opens with the consensus, which the
/// services need, so they fill the last three fields when they have started.
#[derive(Clone)]
pub struct PeerState {
    pub liveness: Liveness,
    pub outputs: OutputLogs,
    pub inputs: InputChannels,
    pub watchers: Watchers,
    pub images: Arc<OnceLock<ImageManager>>,
    pub host: Arc<OnceLock<Arc<dyn SessionHost>>>,
    pub files: FilesService,
}

impl Base {
    /// Starts the judge and the consensus.
    pub async fn start(
        config: &Config,
        incarnation: u64,
        listener: TcpListener,
        stop: &CancellationToken,
        tasks: &mut Tasks,
    ) -> anyhow::Result<(Self, Notices)> {
        let settings = &config.settings;
        let options = quorun_consensus::Options {
            incarnation: Some(incarnation),
            upstreams: upstreams(config, stop).await?,
            ..consensus_options(config)
        };
        let judge = with_room(&settings.data, stop, || {
            start_judge(config, incarnation, tasks)
        })
        .await?;
        let free_mb_file = settings.free_mb_file.as_deref();
        let (guard, disk) =
            disk_space::Guard::new(&settings.data, settings.min_free_mb, free_mb_file);
        tasks.spawn(guard.run());
        let open_files = || {
            FileStore::open(&settings.data.join("files"), settings.min_free_mb << 20)
                .context("open the directory of stored files")
        };
        let store = with_room(&settings.data, stop, open_files).await?;

        let process = uuid::Uuid::now_v7().to_string();
        let peers = PeerState::new(config.node_timeout());
        let routes = {
            let (id, process, peers) = (config.id, process.clone(), peers.clone());
            let compiled = judge.compilations().clone();
            move |consensus: &Handle| {
                let shared =
                    compilations::share(id, compiled, consensus.clone(), peers.liveness.clone());
                peers
                    .service(id, process, consensus.clone())
                    .routes()
                    .add_service(shared)
            }
        };
        let (eligible, eligible_now) = watch::channel(BTreeSet::new());
        let starting = quorun_consensus::start(options, listener, routes, eligible_now);
        let abandoned = async {
            stop.cancelled().await;
            tokio::time::sleep(START_GRACE).await;
        };
        let (consensus, notices) = tokio::select! {
            started = starting => started.context("start the consensus")?,
            () = abandoned => anyhow::bail!("stopped before the ledger was ready"),
        };
        let base = Self {
            incarnation,
            process,
            judge,
            consensus,
            store,
            disk,
            eligible,
            peers,
        };
        Ok((base, notices))
    }
}

impl PeerState {
    fn new(node_timeout: Duration) -> Self {
        Self {
            liveness: Liveness::new(node_timeout),
            outputs: OutputLogs::default(),
            inputs: InputChannels::default(),
            watchers: Watchers::default(),
            images: Arc::default(),
            host: Arc::default(),
            files: FilesService::default(),
        }
    }

    fn service(self, id: NodeId, process: String, consensus: Handle) -> PeerService {
        PeerService {
            id,
            process,
            consensus,
            liveness: self.liveness,
            outputs: self.outputs,
            inputs: self.inputs,
            watchers: self.watchers,
            images: self.images,
            host: self.host,
            files: self.files,
        }
    }
}

/// Asks the cluster for its members, if this is a worker node.
async fn upstreams(
    config: &Config,
    stop: &CancellationToken,
) -> anyhow::Result<Option<BTreeMap<NodeId, Member>>> {
    if !config.settings.executor_only {
        return Ok(None);
    }
    let identity = join::NodeIdentity {
        id: config.id,
        cluster: config.cluster,
    };
    let members = join::upstreams(identity, &config.advertise_peer, &config.join, stop).await?;
    Ok(Some(members))
}

/// Returns the options of the consensus, as far as they follow from the settings.
pub fn consensus_options(config: &Config) -> quorun_consensus::Options {
    let election = Duration::from_millis(config.settings.election_ms);
    let min_free_mb = config.settings.min_free_mb;
    quorun_consensus::Options {
        id: config.id,
        cluster: config.cluster,
        members: known_members(config),
        upstreams: None,
        data_dir: config.settings.data.clone(),
        cores: std::thread::available_parallelism().map_or(2, usize::from)
            / config.settings.machine_nodes as usize,
        heartbeat: config.heartbeat,
        election_min: election,
        election_max: election * 2,
        snapshot_after: config.settings.snapshot_after.max(10),
        log_kept: quorun_consensus::Options::LOG_KEPT,
        reclaim: Some(quorun_consensus::Reclaim {
            interval: Duration::from_secs(config.settings.reclaim_interval_s),
            // Rounds begin before admission stops, so that it does not stop for removed data.
            min_free: min_free_mb
                .saturating_add(min_free_mb.min(256))
                .saturating_mul(1 << 20),
        }),
        incarnation: None,
        form_incomplete: config.settings.form_incomplete,
        queue: Some(config.ceilings.queue),
        access: config.peer_access.clone(),
        dial: config.dial.clone(),
    }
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

fn start_judge(config: &Config, incarnation: u64, tasks: &mut Tasks) -> anyhow::Result<Judge> {
    let labels = Labels {
        cluster: config.cluster.to_string(),
        node: config.id,
        incarnation,
    };
    let options = config.sandbox_options(labels);
    let (judge, upkeep) = quorun_judge::start(options).context("start the executor")?;
    tasks.spawn(upkeep);
    Ok(judge)
}
