//! Startup and shutdown of consensus.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use futures::Stream;
use quorun_model::NodeId;
use quorun_opaque::OpaqueArc;
use quorun_proto::v1::consensus_server::ConsensusServer;
use quorun_storage::{LedgerStore, LogStore, failure, is_damage};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{mpsc, oneshot, watch};
use tonic::service::Routes;
use tonic::transport::server::Connected;

use crate::clock::Clocks;
use crate::confirm::Confirmer;
use crate::error::Error;
use crate::feeds::Feeds;
use crate::handle::{Handle, Role, Shared};
use crate::history_guard::HistoryGuard;
use crate::log_storage::LogStorage;
use crate::metrics::Metrics;
use crate::network::{Connections, MAX_MESSAGE, PeerServer, Peers, incoming};
use crate::options::Options;
use crate::reclaim::Reclaimer;
use crate::repair::{Repairer, open_stores};
use crate::service::Service;
use crate::snapshot_policy::SnapshotTransfers;
use crate::startup_check::{Formation, PeerProgress, StartupCheck};
use crate::state_machine::{LedgerChange, Raft, StateMachine};
use crate::status::{Progress, Status};
use crate::{proposer, read, snapshot_policy, status, worker_node_start};

/// Maximum number of worker threads for Raft and the peer port. With a second one, a task that
/// takes long does not hold up Raft. Without a core for it, its wake-ups cost a twentieth of the
/// throughput.
const WORKERS: usize = 2;
/// Maximum time to wait for running tasks at shutdown.
const LAST_WAIT: Duration = Duration::from_secs(2);

/// Opens the stores, starts Raft on its own threads and serves the peer port there. The peer port
/// offers the Consensus service and the services that `extra` creates. All calls are checked for
/// the right cluster and node first.
///
/// A node that belongs to a cluster takes part without further calls, once its peers have reported
/// what they know about it ([`Options::incarnation`]). A new node waits for [`Handle::bootstrap`]
/// or until it is added to a cluster. A ledger that is found damaged is [repaired](Handle::repaired)
/// first.
///
/// # Errors
/// Returns an error if the stores cannot be opened or belong to another node, if the options are
/// invalid, or if the port cannot be served.
pub async fn start(
    options: Options,
    listener: std::net::TcpListener,
    extra: impl FnOnce(&Handle) -> Routes + Send + 'static,
    eligible: watch::Receiver<BTreeSet<NodeId>>,
) -> Started {
    let starting = start_thread(options, listener, Box::new(extra), eligible)?;
    let (handle, notices) = starting.await.unwrap_or_else(|_| {
        Err(Error::Failed(
            "consensus has panicked at its start".to_owned(),
        ))
    })?;

    if let Err(error) = handle.repaired().await {
        handle.shutdown().await;
        return Err(error);
    }
    Ok((handle, notices))
}

/// Handle of a running node and the channel with its notices, or the reason why it did not start.
pub type Started = Result<(Handle, mpsc::UnboundedReceiver<LedgerChange>), Error>;

/// Creates the additional services on the peer port.
type Services = Box<dyn FnOnce(&Handle) -> Routes + Send>;

fn start_thread(
    options: Options,
    listener: std::net::TcpListener,
    extra: Services,
    eligible: watch::Receiver<BTreeSet<NodeId>>,
) -> Result<oneshot::Receiver<Started>, Error> {
    let (reply, starting) = oneshot::channel();
    thread::Builder::new()
        .name(format!("consensus-{}", options.id))
        .spawn(move || run(options, listener, extra, eligible, reply))
        .map_err(|error| Error::Failed(format!("start a thread: {error}")))?;
    Ok(starting)
}

/// Main function of the consensus thread, which owns the runtime.
fn run(
    options: Options,
    listener: std::net::TcpListener,
    extra: Services,
    eligible: watch::Receiver<BTreeSet<NodeId>>,
    reply: oneshot::Sender<Started>,
) {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(options.cores.clamp(1, WORKERS))
        .thread_name(format!("raft-{}", options.id))
        .enable_all()
        .build();
    let runtime = match runtime {
        Ok(runtime) => runtime,
        Err(error) => {
            // The receiver may be gone.
            let _ = reply.send(Err(Error::Failed(format!("start threads: {error}"))));
            return;
        }
    };
    // Dropped last, after everything else has ended.
    let (alive, ended) = watch::channel(());
    let stores = runtime.block_on(async {
        let handle = runtime.handle().clone();
        let launched = async {
            let incoming = incoming(listener).map_err(Error::Listen)?;
            launch(options, incoming, extra, eligible, handle, ended).await
        };
        match launched.await {
            Ok((node, handle, notices)) => {
                let handed_over = reply.send(Ok((handle, notices)));
                if handed_over.is_ok() {
                    node.serve().await
                } else {
                    node.end().await
                }
            }
            Err(error) => {
                // The receiver may be gone.
                let _ = reply.send(Err(error));
                None
            }
        }
    });
    runtime.shutdown_timeout(LAST_WAIT);
    if let Some((log, ledger)) = stores {
        log.close();
        ledger.close();
    }
    drop(alive);
}

/// Counterpart of [`start`] for a turmoil host in a [simulation](crate::simulation). Everything runs
/// on the runtime of the host, and the peer port is part of the simulated network.
///
/// # Errors
/// Returns an error in the same cases as [`start`].
#[cfg(feature = "simulation")]
pub async fn start_simulated(
    options: Options,
    port: u16,
    extra: impl FnOnce(&Handle) -> Routes + Send + 'static,
    eligible: watch::Receiver<BTreeSet<NodeId>>,
) -> Started {
    let incoming = crate::simulation::net::listen(port).await;
    let incoming = incoming.map_err(Error::Listen)?;
    let (alive, ended) = watch::channel(());
    let runtime = tokio::runtime::Handle::current();
    let (node, handle, notices) =
        launch(options, incoming, Box::new(extra), eligible, runtime, ended).await?;
    tokio::spawn(async move {
        node.serve().await;
        drop(alive);
    });
    Ok((handle, notices))
}

/// Running node.
struct Running {
    id: NodeId,
    /// `None` on a worker node.
    member: Option<(Raft, LogStore, LedgerStore)>,
    shutdown: watch::Receiver<bool>,
    server: tokio::task::JoinHandle<()>,
}

/// Opens the stores, starts Raft on the current runtime and serves the incoming connections.
async fn launch<I, IO>(
    options: Options,
    incoming: I,
    extra: Services,
    eligible: watch::Receiver<BTreeSet<NodeId>>,
    runtime: tokio::runtime::Handle,
    ended: watch::Receiver<()>,
) -> Result<(Running, Handle, mpsc::UnboundedReceiver<LedgerChange>), Error>
where
    I: Stream<Item = std::io::Result<IO>> + Send + 'static,
    IO: AsyncRead + AsyncWrite + Connected + Unpin + Send + 'static,
{
    let config = Arc::new(options.raft()?);
    let server = PeerServer::new(&options)?;
    let peers = Arc::new(Peers::new(
        options.cluster,
        options.id,
        runtime,
        options.dial.clone(),
        options.access.clone(),
    ));
    let (id, (shutdown_tx, shutdown)) = (options.id, watch::channel(false));
    if let Some(members) = options.upstreams.clone() {
        let (handle, notices) =
            worker_node_start::start(options, members, peers, shutdown_tx, ended);
        let node = Running {
            id,
            member: None,
            shutdown,
            server: server.spawn(extra(&handle), incoming),
        };
        return Ok((node, handle, notices));
    }
    let (fatal_tx, fatal) = watch::channel(None);
    let Opened {
        raft,
        log,
        ledger,
        metrics,
        feeds,
        transfers,
        skipped,
        notices,
    } = open(&options, config, &peers, &fatal_tx).await?;
    let guard = HistoryGuard {
        log: log.clone(),
        ledger: ledger.clone(),
        data_dir: options.data_dir.clone(),
        fatal: fatal_tx.clone(),
    };
    let (formation_tx, formation) = watch::channel(Formation::New);
    let startup_check = startup_check(&options, &guard, &peers, formation_tx);
    let peer_progress = PeerProgress::default();
    let forgotten = fatal_tx.clone();
    let (status_tx, status) = watch::channel(Status::default());
    watch_stores(&log, &ledger, &fatal_tx);
    let (progress_tx, progress) = watch::channel(Progress::default());
    if let Some(settings) = options.reclaim {
        let reclaimer = Reclaimer {
            settings,
            data_dir: options.data_dir.clone(),
            raft: raft.clone(),
            progress: progress.clone(),
            transfers: transfers.clone(),
            log: log.clone(),
            ledger: ledger.clone(),
        };
        tokio::spawn(reclaimer.run());
    }
    tokio::spawn(snapshot_policy::run(
        raft.clone(),
        progress,
        transfers,
        log.clone(),
        ledger.clone(),
        options.snapshot_after,
        options.log_kept,
    ));
    tokio::spawn(status::run(
        raft.metrics(),
        ledger.applied(),
        feeds.worker_nodes(),
        options.election_max,
        status_tx,
        progress_tx,
        fatal_tx,
    ));
    let repairer = Repairer {
        id,
        raft: raft.clone(),
        guard: guard.clone(),
        peers: peers.clone(),
        status: status.clone(),
        skipped,
        metrics: metrics.clone(),
        copies: 0,
    };
    tokio::spawn(repairer.run());
    let (proposer, proposing) = proposer::proposer(proposer::Dependencies {
        id: options.id,
        raft: Some(raft.clone()),
        peers: peers.clone(),
        status: status.clone(),
        eligible,
        queue: options.queue,
        metrics: metrics.clone(),
        time_limit: 2 * options.election_max,
    });
    tokio::spawn(proposing);
    let confirmer = Confirmer {
        id: options.id,
        raft: raft.clone(),
        peers: peers.clone(),
        log: log.clone(),
    };
    let (reader, reading) = read::reader(read::Dependencies {
        id: options.id,
        confirmer: Some(confirmer.clone()),
        peers: peers.clone(),
        status: status.clone(),
        time_limit: 2 * options.election_max,
    });
    tokio::spawn(reading);

    let handle = Handle {
        shared: OpaqueArc::new(Shared {
            id: options.id,
            members: options.members,
            role: Role::Member {
                raft: raft.clone(),
                ledger: ledger.clone(),
                feeds: feeds.clone(),
            },
            peers,
            proposer: proposer.clone(),
            reader,
            status: status.clone(),
            fatal,
            shutdown: shutdown_tx,
            ended,
            election: options.election_max,
            peer_progress: peer_progress.clone(),
            formation,
            metrics: metrics.clone(),
        }),
    };
    let service = ConsensusServer::new(Service::new(
        proposer,
        peer_progress,
        confirmer,
        metrics,
        guard,
        feeds,
        status,
    ))
    .max_decoding_message_size(MAX_MESSAGE)
    .max_encoding_message_size(MAX_MESSAGE);
    let server = server.spawn(extra(&handle).add_service(service), incoming);
    run_after(startup_check, raft.clone(), forgotten);
    tracing::info!(node = id, cluster = %options.cluster, "consensus started");
    let node = Running {
        id,
        member: Some((raft, log, ledger)),
        shutdown,
        server,
    };
    Ok((node, handle, notices))
}

/// The stores of a member, and its Raft, which does not run yet.
struct Opened {
    raft: Raft,
    log: LogStore,
    ledger: LedgerStore,
    metrics: Arc<Metrics>,
    feeds: Arc<Feeds>,
    transfers: SnapshotTransfers,
    skipped: watch::Receiver<u64>,
    notices: mpsc::UnboundedReceiver<LedgerChange>,
}

/// Opens the stores and builds Raft, which applies the entries that the ledger lacks.
async fn open(
    options: &Options,
    config: Arc<openraft::Config>,
    peers: &Arc<Peers>,
    fatal: &watch::Sender<Option<String>>,
) -> Result<Opened, Error> {
    let (log, ledger) = open_stores(options, peers).await?;
    let clocks = Arc::new(Clocks::new(options.id));
    let metrics = Arc::new(Metrics {
        syncs: log.pace(),
        rooms: vec![log.room().clone(), ledger.room().clone()],
        ..Metrics::new(log.appends(), clocks.clone())
    });

    let (notify, mut notices) = mpsc::unbounded_channel();
    let transfers = SnapshotTransfers::default();
    let machine = StateMachine::new(ledger.clone(), log.durable(), notify.clone())
        .with_failure_sender(fatal.clone())
        .with_metrics(metrics.clone());
    let feeds = machine.feeds.clone();
    let skipped = machine.skipped.subscribe();
    if let Err(error) = metrics.follow(&ledger).and_then(|()| feeds.reset())
        && ledger.damage().is_none()
    {
        log.close();
        ledger.close();
        return Err(Error::storage(&error));
    }
    // Must start before Raft, which first applies the entries that the ledger does not have on
    // disk.
    tokio::spawn(ledger.clone().flush_when_full());
    let raft = Raft::build(
        options.id,
        config,
        Connections {
            peers: peers.clone(),
            transfers: transfers.clone(),
            clocks,
            history: log.history(),
        },
        LogStorage {
            log: log.clone(),
            elections: peers.elections.clone(),
        },
        machine,
    )
    .await;
    let raft = match raft {
        Ok(raft) => raft,
        Err(error) => {
            log.close();
            ledger.close();
            return Err(Error::storage(&error));
        }
    };

    // Raft has now applied the log entries that the SSTables lack. Most of them had been applied
    // before the restart.
    let mut resumed = false;
    while notices.try_recv().is_ok() {
        resumed = true;
    }
    if resumed {
        // The receiver still exists in this function.
        let _ = notify.send(LedgerChange::Resumed);
    }

    Ok(Opened {
        raft,
        log,
        ledger,
        metrics,
        feeds,
        transfers,
        skipped,
        notices,
    })
}

/// Returns the check for lost data that must pass before Raft runs, if the options ask for one.
fn startup_check(
    options: &Options,
    guard: &HistoryGuard,
    peers: &Arc<Peers>,
    formation: watch::Sender<Formation>,
) -> Option<StartupCheck> {
    let incarnation = options.incarnation;
    // The bug that skips the check against the log's watermark skips the startup loss check too.
    #[cfg(feature = "bugs")]
    let incarnation = incarnation.filter(|_| !quorun_model::bugs::Bug::SkipWatermark.is_on());
    incarnation.map(|incarnation| {
        let mut members = options.members.clone();
        members.extend(guard.ledger.members());
        formation.send_replace(Formation::at_start(guard, options.id, &members));
        StartupCheck {
            id: options.id,
            incarnation,
            guard: guard.clone(),
            members,
            form_incomplete: options.form_incomplete,
            peers: peers.clone(),
            formation,
        }
    })
}

/// Lets Raft run once the check has passed. A failed check ends consensus.
fn run_after(
    startup_check: Option<StartupCheck>,
    raft: Raft,
    fatal: watch::Sender<Option<String>>,
) {
    match startup_check {
        None => raft.run(),
        Some(startup_check) => {
            tokio::spawn(async move {
                if let Err(error) = startup_check.run(&raft).await {
                    fatal.send_replace(Some(error.to_string()));
                }
            });
        }
    }
}

/// Ends consensus when a store fails, and verifies the ledger's records.
fn watch_stores(log: &LogStore, ledger: &LedgerStore, fatal: &watch::Sender<Option<String>>) {
    tokio::spawn(watch_store(log.failure(), fatal.clone()));
    tokio::spawn(watch_store(ledger.failure(), fatal.clone()));
    tokio::spawn({
        let (ledger, fatal) = (ledger.clone(), fatal.clone());
        async move {
            match ledger.check_in_background().await {
                Ok(true) => tracing::info!("the ledger's records are what was written"),
                Ok(false) => {}
                // The ledger has recorded it, and will be repaired.
                Err(error) if is_damage(&error) => {}
                Err(error) => {
                    fatal.send_replace(Some(format!("the ledger cannot be read: {error}")));
                }
            }
        }
    });
}

/// Ends consensus when a store fails, even if nothing is being written.
async fn watch_store(
    mut failures: watch::Receiver<Option<String>>,
    fatal: watch::Sender<Option<String>>,
) {
    if let Some(failed) = failure::wait(&mut failures).await {
        failure::report(&fatal, || failed);
    }
}

impl Options {
    /// Checks the options without starting a node.
    ///
    /// # Errors
    /// Returns the error with which a start would reject them.
    pub fn check(&self) -> Result<(), Error> {
        self.raft()?;
        PeerServer::new(self).map(drop)
    }
}

impl Running {
    /// Waits for the shutdown request. Returns the stores, which the caller must close.
    async fn serve(mut self) -> Option<(LogStore, LedgerStore)> {
        // An error means that all handles were dropped.
        let _ = self.shutdown.wait_for(|shutdown| *shutdown).await;
        self.end().await
    }

    async fn end(self) -> Option<(LogStore, LedgerStore)> {
        self.server.abort();
        let (raft, log, ledger) = self.member?;
        // Raft may be waiting for the log.
        log.room().stop_waiting();
        if let Err(error) = raft.shutdown().await {
            tracing::warn!(node = self.id, %error, "raft has not ended as it should");
        }
        tracing::info!(node = self.id, "consensus ended");
        Some((log, ledger))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use quorun_ledger::Command;
    use quorun_storage::{ClusterId, Member};
    use tokio::time::Instant;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(60);

    async fn alone(data_dir: &std::path::Path) -> Handle {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let member = Member {
            peer: listener.local_addr().unwrap().to_string(),
            http: String::new(),
        };
        let members = BTreeMap::from([(1, member)]);
        let options = Options::new(1, ClusterId([3; 16]), members, data_dir.to_owned());
        let (_, eligible) = watch::channel(BTreeSet::new());
        let (handle, _) = start(options, listener, |_| Routes::default(), eligible)
            .await
            .unwrap();
        handle.bootstrap().await.unwrap();
        let mut status = handle.status();
        let leading = tokio::time::timeout(TIMEOUT, status.wait_for(|status| status.leading));
        leading.await.unwrap().unwrap();
        handle
    }

    #[tokio::test]
    async fn ledger_failure_stops_consensus_with_reason() {
        let dir = tempfile::tempdir().unwrap();
        let handle = alone(dir.path()).await;
        handle.shared.ledger().unwrap().close();
        let proposing = handle.clone();
        let proposed = tokio::spawn(async move {
            let drain = Command::Drain {
                node: 1,
                draining: true,
            };
            proposing.propose(drain, Instant::now() + TIMEOUT).await
        });
        let error = tokio::time::timeout(TIMEOUT, handle.stopped())
            .await
            .unwrap();
        assert!(matches!(error, Error::Storage(_)), "{error}");
        assert!(
            error.to_string().contains("the ledger is closed"),
            "{error}"
        );
        proposed.await.unwrap().unwrap_err();
        handle.shutdown().await;
    }

    #[tokio::test]
    async fn invalid_options_are_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let listener = || std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let good = Options::new(
            1,
            ClusterId([3; 16]),
            BTreeMap::new(),
            dir.path().to_owned(),
        );
        let mut slow = good.clone();
        slow.heartbeat = slow.election_min;
        let mut nowhere = good;
        let member = Member {
            peer: "not an address".to_owned(),
            http: String::new(),
        };
        nowhere.members.insert(2, member);
        for wrong in [slow, nowhere] {
            let (_, eligible) = watch::channel(BTreeSet::new());
            let error = start(wrong, listener(), |_| Routes::default(), eligible).await;
            assert!(matches!(error, Err(Error::Options(_))), "{error:?}");
        }
    }
}
