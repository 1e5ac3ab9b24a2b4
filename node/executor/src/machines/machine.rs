//! A machine: its container, its checkpoints, and what its warden asks of the node.

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorun_ledger::checkpoint::{Checkpoint, Entrypoint, Segment};
use quorun_ledger::session::SessionSettings;
use quorun_ledger::{Content, FileHash, JobId, StoredContent};
use quorun_warden::checkpoint::{INLINE, MAX_PATH, SegmentInfo};
use quorun_warden::protocol::channels::{Channel, ChannelStream, Connection};
use quorun_warden::protocol::machine::{
    Call, Configuration, ImageFolder, Process, Saving, Setup, Status, Upcall,
};
use quorun_warden::protocol::network::MAX_DIRECT;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::cells::WaitingKernel;
use super::entrypoint::EntrypointState;
use super::layers::Layer;
use super::notice::Notice;
use super::ready::Readiness;
use crate::attempt::deadline::Step;
use crate::attempt::files::{JobFiles, NewFile};
use crate::backends::Backend;
use crate::backends::types::MachineSize;
use crate::backends::warden_client::Network;
use crate::sandboxes::health::Unavailable;
use crate::sandboxes::pool::Pool;

/// Maximum time for a checkpoint or a restore.
pub(super) const DISK_TIMEOUT: Duration = Duration::from_mins(15);
/// Time in which the warden must answer other calls.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(60);
/// Size at which a segment ends, in bytes.
const SEGMENT_BYTES: u64 = 64 << 20;
const MAX_SEGMENTS: usize = 4096;
/// Number of processes that a checkpoint names.
const NAMED: usize = 16;
/// Maximum number of connections to the proxy. It exceeds the warden's limits, because an aborted
/// connection still delivers its last bytes, and it leaves channels for checkpoints.
const MAX_PROXIED: usize = 5 * MAX_DIRECT / 2;

/// Folders of an image, by their paths.
pub(super) type Listing = HashMap<Vec<u8>, ImageFolder>;

/// A container whose warden is ready. Dropping it removes the container.
#[derive(Debug)]
pub(super) struct Container {
    pub(super) id: String,
    /// The engine's ID of its image.
    pub(super) image: String,
    pub(super) size: tokio::sync::Mutex<MachineSize>,
    pub(super) first_memory_kb: u64,
    pub(super) pool: Pool,
    pub(super) connection: Connection,
    pub(super) upcalls: Option<mpsc::UnboundedReceiver<Channel>>,
    pub(super) listing: Arc<Listing>,
    pub(super) end: CancellationToken,
    /// Cancelled when the executor shuts down.
    pub(super) closing: CancellationToken,
    pub(super) _layer: Option<Arc<Layer>>,
    pub(super) _guard: DropGuard,
}

/// The machine of a session.
pub struct Machine {
    pub(super) container: Container,
    image_reference: String,
    pub(super) files: JobFiles,
    pub(super) output_room: Arc<Semaphore>,
    disk_bytes: u64,
    segment_bytes: u64,
    state: Mutex<State>,
    proxy_places: Semaphore,
    /// Reason why it can make no more checkpoints. Held while it makes one.
    saving: Arc<tokio::sync::Mutex<Option<String>>>,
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
    last: Checkpoint,
    /// Set if the machine began with a checkpoint.
    pub(super) notice: Option<Notice>,
    pub(super) entrypoint: EntrypointState,
    /// True once its processes are told to end, and these processes.
    pub(super) is_stopping: bool,
    pub(super) stopped_processes: Vec<Process>,
    /// True once the checkpoint after that is committed.
    pub(super) is_stop_saved: bool,
    pub(super) inexact: bool,
    /// Highest number of a run that has begun here.
    pub(super) last_run: Option<u32>,
    /// Reason why the node has ended it.
    pub(super) ended: Option<String>,
    network: Option<Network>,
    hosts: Vec<String>,
    /// Variables that name the proxy, as the warden has reported them.
    pub(super) proxy_variables: Vec<(String, String)>,
    /// Number of attempts to reach another host while it had no network.
    pub(super) refused_connections: u64,
    /// Number of processes during which the sandbox has refused an internet socket.
    pub(super) refused_sockets: u64,
    /// Ends the connections to these hosts.
    connections: CancellationToken,
}

/// Result of a save, as the warden reports it.
struct Received {
    /// All segments, or `None` if the files stay those of the last checkpoint.
    segments: Option<Vec<Segment>>,
    processes: Vec<Process>,
    /// Description of the files that are not saved.
    omission: Option<String>,
}

/// A checkpoint that can lack some of the machine's files.
pub(super) struct Snapshot {
    pub(super) checkpoint: Checkpoint,
    /// Description of these files.
    pub(super) omission: Option<String>,
    /// True if it lacks all changes since the last one.
    pub(super) is_postponed: bool,
}

/// Gives a call to the warden a time limit.
pub(super) async fn within<T>(
    limit: Duration,
    call: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let _step = Step::begin(limit);
    let late = |_| {
        io::Error::other(format!(
            "the session's machine has not answered within {limit:?}"
        ))
    };
    tokio::time::timeout(limit, call).await.map_err(late)?
}

/// Returns the cause of a machine's error. A shutdown ends all machines, which their calls notice only
/// as a lost connection.
pub(super) fn cause(error: io::Error, closing: &CancellationToken) -> io::Error {
    match closing.is_cancelled() {
        true => io::Error::other(Unavailable::shutting_down()),
        false => error,
    }
}

impl Machine {
    pub(super) fn new(
        mut container: Container,
        image_reference: String,
        base: &Checkpoint,
        files: JobFiles,
        output_room: Arc<Semaphore>,
        (disk_bytes, file_bytes): (u64, u64),
    ) -> Arc<Self> {
        let upcalls = container.upcalls.take();
        let state = State {
            last: Checkpoint {
                version: (RandomState::new().hash_one(()) | 1, 0),
                base: base.version,
                ..base.clone()
            },
            inexact: base.inexact,
            notice: Notice::of(base),
            entrypoint: EntrypointState::new(base.entrypoint),
            ..State::default()
        };
        let machine = Arc::new(Self {
            container,
            image_reference,
            files,
            output_room,
            disk_bytes,
            segment_bytes: file_bytes.min(SEGMENT_BYTES),
            state: Mutex::new(state),
            proxy_places: Semaphore::new(MAX_PROXIED),
            saving: Arc::default(),
            configured: tokio::sync::Mutex::default(),
            kernel: tokio::sync::Mutex::default(),
            started: tokio::sync::OnceCell::new(),
            readiness: Readiness::default(),
            pids: watch::Sender::default(),
        });
        let weak = Arc::downgrade(&machine);
        tokio::spawn(async move {
            let mut upcalls = upcalls?;
            loop {
                let (channel, machine) = (upcalls.recv().await?, weak.upgrade());
                let Some(machine) = machine else {
                    return Some(());
                };
                tokio::spawn(async move {
                    machine
                        .container
                        .end
                        .run_until_cancelled(machine.answer(channel))
                        .await
                });
            }
        });
        machine
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn answer(&self, mut channel: Channel) -> io::Result<()> {
        match channel.receiver.receive().await? {
            Upcall::ImageFolder(path) => {
                let folder = self.container.listing.get(&path);
                let names = folder.map(|folder| folder.names.clone());
                channel.sender.send_bytes(names.unwrap_or_default()).await
            }
            Upcall::Segment(id, offset) => {
                let segment = self
                    .state()
                    .last
                    .segments
                    .iter()
                    .find(|segment| segment.id == id)
                    .cloned();
                let mut pieces = self.files.pieces(
                    segment.map(|segment| segment.content).unwrap_or_default(),
                    offset,
                );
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
                let _place = self.proxy_places.try_acquire().map_err(io::Error::other)?;
                let serving = network.serve(Box::new(ChannelStream::from(channel)));
                connections.run_until_cancelled(serving).await;
                Ok(())
            }
        }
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
    /// Returns an error if the machine does not answer.
    pub async fn configure(&self, version: u64, settings: &SessionSettings) -> io::Result<()> {
        let network = self.state().network.clone();
        let new = Configuration {
            processors: settings.limits.processors(),
            has_sudo: !settings.no_sudo,
            hosts: settings.network.clone(),
            implied_hosts: network
                .map(|network| network.implied_hosts)
                .unwrap_or_default(),
        };
        let mut configured = self.configured.lock().await;
        if version < configured.0 {
            return Ok(());
        }
        configured.0 = version;
        self.readiness.configure(settings);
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

    /// Returns whether its network has these hosts.
    #[must_use]
    pub fn reaches(&self, hosts: &[String]) -> bool {
        self.state().hosts == hosts
    }

    /// Makes a call to the warden, and returns the channel of its replies.
    ///
    /// # Errors
    /// Returns an error if the machine has ended.
    pub async fn call(&self, call: &Call) -> io::Result<Channel> {
        self.container.connection.open(call).await
    }

    /// Returns its processes and what it uses.
    ///
    /// # Errors
    /// Returns an error if the machine does not answer.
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
        let found = match self.container.pool.backend() {
            Backend::Docker(docker) => {
                within(
                    CALL_TIMEOUT,
                    Box::pin(docker.inspect_image(&self.container.image)),
                )
                .await?
                .config
            }
            _ => None,
        };
        Ok(serde_json::to_vec(&found.unwrap_or_default())?)
    }

    /// Returns the processes of the commands that are under way, and all further changes.
    #[must_use]
    pub fn pids(&self) -> watch::Receiver<BTreeMap<JobId, i32>> {
        self.pids.subscribe()
    }

    /// Removes the container. Runs that are under way end with this reason.
    pub fn end(&self, reason: &str) {
        if !self.container.end.is_cancelled() {
            self.state().ended = Some(reason.to_owned());
        }
        self.container.end.cancel();
    }

    /// Returns a token that is cancelled when the machine has ended.
    #[must_use]
    pub const fn ended(&self) -> &CancellationToken {
        &self.container.end
    }

    /// Changes the limits of the container. Beside other programs they only grow.
    pub(super) async fn resize(&self, mut wanted: MachineSize) -> io::Result<()> {
        let mut size = self.container.size.lock().await;
        if *size == wanted {
            return Ok(());
        }
        let (status, kernel) = (self.status().await?, self.kernel.try_lock());
        match kernel {
            Ok(mut kernel) if status.processes.is_empty() => {
                if status.memory_bytes > wanted.memory_kb << 10
                    && let Some(kernel) = kernel.take()
                {
                    within(CALL_TIMEOUT, kernel.end()).await?;
                }
            }
            _ => {
                wanted = MachineSize {
                    memory_kb: wanted.memory_kb.max(size.memory_kb),
                    processes: wanted.processes.max(size.processes),
                    ..wanted
                }
            }
        }
        if self.container.pool.backend().limits_within() {
            self.limit_within(wanted).await?;
        } else if let (Backend::Docker(docker), true) =
            (self.container.pool.backend(), *size != wanted)
        {
            docker
                .resize(&self.container.id, wanted)
                .await
                .map_err(io::Error::other)?;
        }
        *size = wanted;
        Ok(())
    }

    /// Returns whether the machine can give its programs this much memory. A container in gVisor keeps
    /// the size with which it was made.
    fn can_have(&self, memory_kb: u64) -> bool {
        memory_kb <= self.container.first_memory_kb || !self.container.pool.backend().is_gvisor()
    }

    /// Returns whether a run with this much memory needs a new machine, and no program would be lost
    /// with this one.
    pub async fn is_outgrown(&self, memory_kb: u64) -> bool {
        !self.can_have(memory_kb)
            && self
                .status()
                .await
                .is_ok_and(|status| status.processes.is_empty())
    }

    /// Has the warden enforce the limits of a machine in gVisor, or of a native one.
    async fn limit_within(&self, size: MachineSize) -> io::Result<()> {
        if !self.can_have(size.memory_kb) {
            return Err(io::Error::other(format!(
                "in gVisor, a session cannot get more than its {} KiB of memory while other programs run in it",
                self.container.first_memory_kb
            )));
        }
        let MachineSize {
            memory_kb,
            processes: tasks,
            ..
        } = size.with_warden();
        within(CALL_TIMEOUT, async {
            self.call(&Call::Limit { memory_kb, tasks })
                .await?
                .receiver
                .reply()
                .await
        })
        .await
    }

    pub(super) async fn restore(
        &self,
        may_be_root: bool,
        has_image_permissions: bool,
        begins_plain: bool,
    ) -> io::Result<()> {
        if self.container.pool.backend().limits_within() {
            let size = *self.container.size.lock().await;
            self.limit_within(size).await?;
        }
        let info = |segment: &Segment| SegmentInfo {
            id: segment.id,
            size: segment.content.size(),
            records_at: segment.records_at,
            is_inline: segment.content.stored().is_none(),
        };
        let setup = Setup {
            segments: self.state().last.segments.iter().map(info).collect(),
            disk_bytes: self.disk_bytes,
            may_be_root,
            has_image_permissions,
            begins_plain,
        };
        let restored = within(DISK_TIMEOUT, async {
            self.call(&Call::Restore(setup))
                .await?
                .receiver
                .reply()
                .await
        })
        .await;
        restored
            .map_err(|error| io::Error::other(format!("the session cannot be restored: {error}")))
    }

    /// Makes a checkpoint. Its new segments are on this
    /// node's disk. If nothing has changed, it has the version of the last one.
    ///
    /// # Errors
    /// Returns an error if the machine has ended, its disk is full, or a segment cannot be stored. It makes
    /// no further checkpoints then. After an error of the kind [`io::ErrorKind::ResourceBusy`] it does:
    /// its disk could not be read as of one instant.
    pub async fn save(self: &Arc<Self>) -> io::Result<Checkpoint> {
        let snapshot = self.snapshot().await?;
        match snapshot.omission {
            Some(reason) if snapshot.is_postponed => {
                Err(io::Error::new(io::ErrorKind::ResourceBusy, reason))
            }
            _ => Ok(snapshot.checkpoint),
        }
    }

    /// Saves what can be saved now. An error is final.
    pub(super) async fn snapshot(self: &Arc<Self>) -> io::Result<Snapshot> {
        let _step = Step::begin(2 * DISK_TIMEOUT);
        let (machine, mut failure) = (
            Arc::clone(self),
            Arc::clone(&self.saving).lock_owned().await,
        );
        // In a task, because the warden builds on a checkpoint even if its caller has given up.
        let saving = tokio::spawn(async move {
            if let Some(reason) = &*failure {
                return Err(io::Error::other(reason.clone()));
            }
            machine.observe_entrypoint().await;
            let entrypoint = machine.state().entrypoint.record;
            let received = within(DISK_TIMEOUT, machine.receive_segments()).await;
            let received = received.inspect_err(|error| *failure = Some(error.to_string()))?;
            Ok(machine.describe(received, entrypoint))
        });
        saving.await?
    }

    /// Completes a checkpoint. `entrypoint` is the record from before its instant.
    fn describe(&self, received: Received, entrypoint: Option<Entrypoint>) -> Snapshot {
        let Received {
            segments,
            processes: mut running,
            omission,
        } = received;
        let mut state = self.state();
        state.entrypoint.remove_idle(&mut running);
        let unreported = state.notice.as_ref().filter(|notice| !notice.is_shown);
        let unreported = unreported.map(|notice| &notice.base);
        let mut processes = unreported
            .map(|base| base.processes.clone())
            .unwrap_or_default();
        processes.extend(
            running
                .iter()
                .chain(&state.stopped_processes)
                .map(|process| process.command.chars().take(200).collect()),
        );
        processes.sort();
        processes.dedup();
        if processes.len() > NAMED + 1 {
            let more = processes.drain(NAMED..).len();
            processes.push(format!("and {more} more"));
        }

        let earlier = unreported.and_then(|base| base.stopped.clone());
        let stopped = match (&omission, earlier) {
            (Some(omission), Some(earlier)) => {
                Some(format!("{omission}; earlier: {earlier:.1000}"))
            }
            (_, earlier) => earlier.or_else(|| omission.clone()),
        };
        let is_postponed = segments.is_none();
        let last_run = if is_postponed { None } else { state.last_run };
        let mut new = Checkpoint {
            version: state.last.version,
            base: state.last.base,
            run: state.last.run.max(last_run.unwrap_or(0)),
            image: unreported
                .map_or(&self.image_reference, |base| &base.image)
                .clone(),
            stopped,
            inexact: state.inexact || is_postponed && state.last.inexact,
            entrypoint: entrypoint.map(|record| Entrypoint {
                // The earlier files lack what it has written since.
                stage: match state.last.entrypoint {
                    Some(saved) if is_postponed => saved.stage,
                    _ => record.stage,
                },
                repeated: record.repeated && unreported.is_some(),
                ..record
            }),
            segments: segments.unwrap_or_else(|| state.last.segments.clone()),
            processes,
        };
        new.version.1 += u64::from(new != state.last);
        state.last.clone_from(&new);
        Snapshot {
            checkpoint: new,
            omission,
            is_postponed,
        }
    }

    async fn receive_segments(&self) -> io::Result<Received> {
        let mut channel = self.call(&Call::Save(self.segment_bytes)).await?;
        let (mut segments, mut inline) = (self.state().last.segments.clone(), 0);
        let (mut bytes, mut file, mut size, mut total) =
            (Vec::new(), None::<Box<dyn NewFile>>, 0, 0);
        // The warden enforces the limits, and the node does not rely on it. A file can come ahead of
        // the instant, as of the instant, and from a retired segment.
        while total <= 3 * self.disk_bytes + 2 * SEGMENT_BYTES
            && size <= self.segment_bytes
            && segments.len() <= MAX_SEGMENTS
            && inline <= 2
        {
            match channel.receiver.reply().await? {
                Saving::Data(data) => {
                    (size, total) = (size + data.len() as u64, total + data.len() as u64);
                    bytes.extend(data);
                    if size > INLINE {
                        let file = match &mut file {
                            Some(file) => file,
                            none => none
                                .insert(self.files.create(size).await.map_err(io::Error::other)?),
                        };
                        file.write(std::mem::take(&mut bytes).into())
                            .await
                            .map_err(io::Error::other)?;
                    }
                }
                Saving::Segment(SegmentInfo { id, records_at, .. }) => {
                    let size = std::mem::take(&mut size);
                    inline += u32::from(file.is_none());
                    let content = match file.take() {
                        Some(file) => Content::Stored(StoredContent {
                            hash: file.finish().await.map_err(io::Error::other)?,
                            size,
                        }),
                        None => Content::Inline(std::mem::take(&mut bytes).into()),
                    };
                    segments.push(Segment {
                        id,
                        records_at,
                        content,
                    });
                }
                Saving::Done {
                    segments: kept,
                    processes,
                    long_path,
                } => {
                    segments.retain(|segment| kept.contains(&segment.id));
                    return Ok(Received {
                        segments: Some(segments),
                        processes,
                        omission: long_path.map(|path| format!("paths of more than {MAX_PATH} bytes are left out, such as {path:.300}; all other files are saved")),
                    });
                }
                Saving::Postponed(reason) => {
                    return Ok(Received {
                        segments: None,
                        processes: self.status().await?.processes,
                        omission: Some(format!(
                            "the latest changes are in no checkpoint: {reason:.1000}"
                        )),
                    });
                }
            }
        }
        Err(io::Error::other(
            "the checkpoint is larger than the session's disk allows",
        ))
    }
}
