//! A container: its handle, its settings, and what its warden asks of the node.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use futures::FutureExt as _;
use futures::future::BoxFuture;
use quorun_engine::network::RefusedHosts;
use quorun_ledger::session::SessionSettings;
use quorun_model::checkpoint::{Checkpoint, Segment};
use quorun_model::{FileHash, JobId};
use quorun_sandbox::attempt::files::JobFiles;
use quorun_sandbox::containers::{
    CALL_TIMEOUT, ContainerHandle, ContainerSpec, ContainerSupply, Provided, within,
};
use quorun_sandbox::warden_client::Network;
use quorun_warden::protocol::channels::{Channel, ChannelStream};
use quorun_warden::protocol::container::{
    Call, Configuration, Launch, LimitCounts, Process, Status, Upcall,
};
use quorun_warden::protocol::network::MAX_DIRECT;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::cells::WaitingKernel;
use super::end_reason::EndReason;
use super::entrypoint::EntrypointState;
use super::links::{LinkConnection, Links, Peers};
use super::notice::Notice;
use super::process::{self, Start};
use super::ready::Readiness;

/// Size at which a segment ends, in bytes.
pub(super) const SEGMENT_BYTES: u64 = 64 << 20;
/// Maximum number of connections to the proxy. It exceeds the warden's limits, because an aborted
/// connection still delivers its last bytes, and it leaves channels for checkpoints.
const MAX_PROXIED: usize = 5 * MAX_DIRECT / 2;

/// The container of a session.
pub struct Container {
    pub(super) handle: ContainerHandle,
    image_reference: String,
    pub(super) files: JobFiles,
    pub(super) output_room: Arc<Semaphore>,
    pub(super) disk_bytes: u64,
    pub(super) segment_bytes: u64,
    state: Mutex<State>,
    /// Places of its connections to the proxy and to other sessions.
    proxy_places: Arc<Semaphore>,
    peers: Peers,
    /// Counts at the last report that has reached a client. Held while a report is made.
    pub(super) reported_limits: tokio::sync::Mutex<LimitCounts>,
    /// Hosts that its programs were refused.
    pub refused_hosts: RefusedHosts,
    /// Reason why it can make no more checkpoints. Held while it makes one.
    pub(super) saving: Arc<tokio::sync::Mutex<Option<String>>>,
    /// Version of the settings that its warden has, and what it has of them.
    configured: tokio::sync::Mutex<(u64, Option<Configuration>)>,
    /// Held while code runs.
    pub(super) kernel: tokio::sync::Mutex<Option<WaitingKernel>>,
    /// Set once the session's `start` commands have begun.
    pub(super) started: tokio::sync::OnceCell<()>,
    pub(super) readiness: Readiness,
    /// Processes of the commands that are under way.
    pub(super) pids: watch::Sender<BTreeMap<JobId, i32>>,
}

#[derive(Default)]
pub(super) struct State {
    /// The checkpoint that it has made last, or else has begun with.
    pub(super) last: Checkpoint,
    /// Uploads that the next checkpoint can use as segments.
    pub(super) offered: Vec<Segment>,
    /// Set if the container began with a checkpoint.
    pub(super) notice: Option<Notice>,
    pub(super) entrypoint: EntrypointState,
    /// True once its processes are told to end, and these processes.
    pub(super) is_stopping: bool,
    pub(super) stopped_processes: Vec<Process>,
    /// True once the checkpoint after that is committed.
    pub(super) is_stop_saved: bool,
    /// True if a restore would lose or change variables.
    pub(super) inexact: bool,
    /// Highest number of a run that has begun here.
    pub(super) last_run: Option<u32>,
    /// Reason why the node has ended it.
    pub(super) ended: Option<EndReason>,
    network: Option<Network>,
    hosts: Vec<String>,
    links: Links,
    /// True if it has had the most connections since the last report of limits.
    pub(super) is_crowded: bool,
    /// Variables that name the proxy, as the warden has reported them.
    pub(super) proxy_variables: Vec<(String, String)>,
    /// Number of its requests to the proxy while it had no network.
    pub(super) refused_connections: u64,
    /// Number of processes during which the sandbox has refused an internet socket.
    pub(super) refused_sockets: u64,
    /// Ends the connections to these hosts.
    connections: CancellationToken,
}

impl State {
    /// Returns the segments that the warden builds on, oldest first.
    pub(super) fn segments(&self) -> impl Iterator<Item = &Segment> {
        self.last.segments.iter().chain(&self.offered)
    }
}

impl Container {
    /// Returns a container with the files of a checkpoint.
    ///
    /// # Errors
    /// Returns an error if there is no such image, no container can be made, or the restore fails.
    pub fn start(
        supply: &ContainerSupply,
        spec: ContainerSpec,
        peers: Peers,
    ) -> BoxFuture<'_, io::Result<Arc<Self>>> {
        Box::pin(async move {
            let spec = &spec;
            let restore = |provided| Self::begin(provided, spec, peers.clone()).boxed();
            supply.start(spec, restore).await
        })
    }

    async fn begin(
        mut provided: Provided,
        spec: &ContainerSpec,
        peers: Peers,
    ) -> io::Result<Arc<Self>> {
        let layered_directories = provided.layered_directories.take();
        let container = Self::new(provided, spec, peers);
        container
            .restore(
                spec.may_be_root,
                spec.has_image_permissions,
                spec.begins_plain,
            )
            .await?;
        if let Some(notice) = &mut container.state().notice {
            notice.layered_directories = layered_directories;
        }
        Ok(container)
    }

    fn new(provided: Provided, spec: &ContainerSpec, peers: Peers) -> Arc<Self> {
        let mut handle = provided.handle;
        let base = &spec.checkpoint;
        let upcalls = handle.upcalls.take();
        let state = State {
            last: Checkpoint {
                // The number of this container is never 0, which stands for none.
                version: (RandomState::new().hash_one(()) | 1, 0),
                base: base.version,
                ..base.clone()
            },
            inexact: base.inexact,
            notice: Notice::of(base),
            entrypoint: EntrypointState::new(base.entrypoint),
            ..State::default()
        };
        let container = Arc::new(Self {
            handle,
            image_reference: provided.image_reference,
            files: spec.files.clone(),
            output_room: provided.output_room,
            disk_bytes: spec.disk_bytes,
            segment_bytes: spec.file_bytes.min(SEGMENT_BYTES),
            state: Mutex::new(state),
            proxy_places: Arc::new(Semaphore::new(MAX_PROXIED)),
            peers,
            reported_limits: tokio::sync::Mutex::default(),
            refused_hosts: RefusedHosts::default(),
            saving: Arc::default(),
            configured: tokio::sync::Mutex::default(),
            kernel: tokio::sync::Mutex::default(),
            started: tokio::sync::OnceCell::new(),
            readiness: Readiness::default(),
            pids: watch::Sender::default(),
        });
        if let Some(upcalls) = upcalls {
            tokio::spawn(Self::serve_upcalls(Arc::downgrade(&container), upcalls));
        }
        container
    }

    /// Answers the warden's requests. It does not keep the container alive.
    async fn serve_upcalls(container: Weak<Self>, mut upcalls: mpsc::UnboundedReceiver<Channel>) {
        while let Some(channel) = upcalls.recv().await
            && let Some(container) = container.upgrade()
        {
            tokio::spawn(async move {
                let answering = container.answer(channel);
                container.ended().run_until_cancelled(answering).await
            });
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn answer(&self, mut channel: Channel) -> io::Result<()> {
        match channel.receiver.receive().await? {
            Upcall::ImageDirectory(path) => {
                let directory = self.handle.listing.get(&path);
                let names = directory.map(|directory| directory.names.clone());
                channel.sender.send_bytes(names.unwrap_or_default()).await
            }
            Upcall::Segment(id, offset) => {
                let content = {
                    let state = self.state();
                    let segment = state.segments().find(|segment| segment.id == id);
                    segment.map(|segment| segment.content.clone())
                };
                let mut pieces = self.files.pieces(content.unwrap_or_default(), offset);
                while let Some(piece) = pieces.next().await? {
                    channel.sender.send_bytes(piece).await?;
                }
                Ok(())
            }
            Upcall::Proxy => {
                let (network, connections) = {
                    let state = self.state();
                    (state.network.clone(), state.connections.clone())
                };
                let Some(network) = network else {
                    self.state().refused_connections += 1;
                    return Ok(());
                };
                let _place = self.take_place()?;
                let serving = network.serve(Box::new(ChannelStream::from(channel)));
                connections.run_until_cancelled(serving).await;
                Ok(())
            }
            Upcall::Link(name, port) => {
                let link = self.state().links.get(&name);
                let (target, cut) = link.ok_or(io::ErrorKind::NotFound)?;
                let connection = LinkConnection {
                    target,
                    port,
                    channel,
                    cut,
                    place: self.take_place()?,
                };
                let sent = self.peers.connections.send(connection);
                sent.map_err(|_| io::ErrorKind::BrokenPipe.into())
            }
        }
    }

    fn take_place(&self) -> io::Result<OwnedSemaphorePermit> {
        let place = Arc::clone(&self.proxy_places).try_acquire_owned();
        // The gateway holds further connections back without a word.
        if MAX_PROXIED - self.proxy_places.available_permits() >= MAX_DIRECT {
            self.note_crowded();
        }
        place.map_err(io::Error::other)
    }

    /// Notes that further connections from or to it have to wait.
    pub fn note_crowded(&self) {
        self.state().is_crowded = true;
    }

    /// Sets the network of further connections. If its hosts are other ones, all connections are aborted.
    pub fn set_network(&self, hosts: &[String], network: Option<Network>) {
        let mut state = self.state();
        if state.hosts != hosts {
            std::mem::take(&mut state.connections).cancel();
        }
        (state.hosts, state.network) = (hosts.to_vec(), network);
    }

    /// Gives the warden a version of the session's settings, unless it has a later one.
    ///
    /// # Errors
    /// Returns an error if the container does not answer.
    pub async fn configure(&self, version: u64, settings: &SessionSettings) -> io::Result<()> {
        let network = self.state().network.clone();
        let names = |is_own: bool| {
            let links = settings.links.iter();
            let chosen = links.filter(|(_, target)| (**target == self.peers.own_id) == is_own);
            chosen.map(|(name, _)| name.clone()).collect()
        };
        let new = Configuration {
            processors: settings.limits.processors(),
            has_sudo: !settings.no_sudo,
            hosts: settings.network.clone(),
            implied_hosts: network
                .map(|network| network.implied_hosts)
                .unwrap_or_default(),
            links: names(false),
            own_names: names(true),
        };
        let mut configured = self.configured.lock().await;
        if version < configured.0 {
            return Ok(());
        }
        configured.0 = version;
        self.readiness.configure(settings);
        self.state().links.set(&settings.links);
        // If the caller gives up, it is unknown what the warden has.
        if configured.1.take().as_ref() != Some(&new) {
            let call = Call::Configure(new.clone());
            let applied = async { self.call(&call).await?.receiver.reply().await };
            let variables = within(CALL_TIMEOUT, applied).await?;
            self.state().proxy_variables = variables;
        }
        configured.1 = Some(new);
        Ok(())
    }

    /// Returns whether it has the network of these settings.
    #[must_use]
    pub fn has_network_of(&self, settings: &SessionSettings) -> bool {
        let state = self.state();
        state.hosts == settings.network && state.network.is_none() == settings.is_isolated()
    }

    /// Makes a call to the warden, and returns the channel of its replies.
    ///
    /// # Errors
    /// Returns an error if the container has ended.
    pub async fn call(&self, call: &Call) -> io::Result<Channel> {
        self.handle.connection.open(call).await
    }

    /// Starts a process, which thus does not count as one of the entrypoint.
    pub(super) async fn start_process(&self, launch: Launch) -> io::Result<Start> {
        let start = process::Process::start(&self.handle.connection, launch).await?;
        if let Start::Running(process) = &start {
            self.state().entrypoint.note_leader(process.pid);
        }
        Ok(start)
    }

    /// Returns its processes and what it uses.
    ///
    /// # Errors
    /// Returns an error if the container does not answer.
    pub async fn status(&self) -> io::Result<Status> {
        let asked = async { self.call(&Call::Status).await?.receiver.reply().await };
        let mut status: Status = within(CALL_TIMEOUT, asked).await?;
        self.state().entrypoint.remove_idle(&mut status.processes);
        Ok(status)
    }

    /// Returns the checkpoint that it has made last, on which the next one builds.
    #[must_use]
    pub fn last_checkpoint(&self) -> Checkpoint {
        self.state().last.clone()
    }

    /// Returns the stored files of that checkpoint.
    #[must_use]
    pub fn last_files(&self) -> Vec<FileHash> {
        let state = self.state();
        state.last.stored_files().map(|file| file.hash).collect()
    }

    /// Returns the ID by which its checkpoints name its image.
    #[must_use]
    pub fn image(&self) -> &str {
        &self.image_reference
    }

    /// Returns the configuration of its image as the engine's JSON.
    pub(super) async fn image_configuration(&self) -> io::Result<Vec<u8>> {
        match self.handle.backend().image_store() {
            Some(store) => within(CALL_TIMEOUT, store.configuration(&self.handle.image)).await,
            None => Ok(b"{}".to_vec()),
        }
    }

    /// Returns the processes of the commands that are under way, and all further changes.
    #[must_use]
    pub fn pids(&self) -> watch::Receiver<BTreeMap<JobId, i32>> {
        self.pids.subscribe()
    }

    /// Removes the container. Runs that are under way end with this reason.
    pub fn end(&self, reason: EndReason) {
        if !self.handle.end.is_cancelled() {
            self.state().ended = Some(reason);
        }
        self.handle.end.cancel();
    }

    /// Returns a token that is cancelled when the container has ended. Cancelling it directly gives up a
    /// broken container: unlike after [`end`](Self::end), its runs go back to the ledger.
    #[must_use]
    pub const fn ended(&self) -> &CancellationToken {
        &self.handle.end
    }
}
