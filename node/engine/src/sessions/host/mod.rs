//! The machines on this node.
//!
//! The ledger says which session is live here, and in which epoch. A run finds the machine of its epoch
//! or restores one. `keeper` saves, parks and ends machines between runs, `room` shares the node among
//! the owners, `sickness` moves sessions away, and `asks` serves the calls that need no entry in the log.

pub(super) mod asks;
mod keeper;
mod room;
mod sickness;

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use quorun_consensus::Handle;
use quorun_executor::deadline::{self, Step};
use quorun_executor::kernel::{PARTS, RESULT};
use quorun_executor::machines::{Machine, MachineSupply, Order, Ran, Work};
use quorun_executor::{DOWNLOAD_LIMIT, JobFiles, JobStreams, Task, own_images};
use quorun_ledger::action::{Action, Mode, RunSpec};
use quorun_ledger::checkpoint::{Checkpoint, Saved};
use quorun_ledger::node::Hosting;
use quorun_ledger::session::Session;
use quorun_ledger::{
    Job, JobId, JobResult, NodeId, Outcome, Output, OutputFile, RULES_HEALTH, RULES_RECORDS,
    Verdict, View,
};
use tokio::sync::{Notify, RwLock, Semaphore, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::warn;
use uuid::Uuid;

use crate::cluster::membership::Membership;
use crate::files::{Files, Segments, StorageWatch};
use crate::keyed_semaphore::KeyedSemaphore;
use crate::ledger;
use crate::metrics::Metrics;
use crate::network::{JobNetwork, Proxy};
use crate::streams::input_channel::InputChannels;
use crate::worker::NotRun;

/// Time for which a client is taken to wait for a command, if its API does not say. That is how long
/// clients of E2B wait by default.
const PROBABLY_AWAITED: Duration = Duration::from_secs(60);
/// Number of images and environments that the node tells the ledger of.
const CACHED: usize = 48;

/// Parts of a node that its machines use.
pub struct HostParts {
    /// ID of this node.
    pub node: NodeId,
    /// Raft group.
    pub consensus: Handle,
    /// Membership of this node.
    pub membership: Membership,
    /// Metrics of this node.
    pub metrics: Metrics,
    /// Source of machines.
    pub supply: MachineSupply,
    /// Stored files, which the segments of checkpoints are.
    pub files: Files,
    /// Source of the files that this node lacks.
    pub storage: StorageWatch,
    /// Network of the sessions that have one.
    pub proxy: Proxy,
    /// Input channels of the runs.
    pub inputs: InputChannels,
    /// Number of machines from which idle ones are parked.
    pub max_machines: usize,
    /// Memory that all machines together may use, in bytes.
    pub memory_bytes: u64,
    /// Part of `memory_bytes` that is not borrowed from other nodes on the same host.
    pub own_memory_bytes: u64,
    /// Number of the processors of its host.
    pub processors: u32,
    /// Disk of a session that has asked for none, in MiB.
    pub disk_mb: u64,
    /// True if the node may pull images.
    pub may_pull: bool,
    /// False if no session may be root here, whatever it was allowed before.
    pub allows_root: bool,
}

/// The machines on this node. Cheap to clone.
#[derive(Clone)]
pub struct Host(Arc<Inner>);

struct Inner {
    node: HostParts,
    hosted: watch::Sender<HashMap<Uuid, Arc<Hosted>>>,
    /// Held while a session gets its machine.
    starting: KeyedSemaphore<Uuid>,
    /// Held while sessions are chosen that give way.
    shedding: Mutex<()>,
    cached: Mutex<VecDeque<u32>>,
}

struct Hosted {
    id: Uuid,
    owner: Option<String>,
    epoch: u64,
    machine: Arc<Machine>,
    /// Name of the machine's image.
    image: String,
    /// Shared by the runs that are under way.
    runs: RwLock<()>,
    segments: Segments,
    /// Set while it gives way to others.
    is_leaving: AtomicBool,
    activity: Mutex<Activity>,
    /// Makes its keeper look at the ledger.
    news: Notify,
    /// Bounds the open connections to its ports and the downloads.
    calls: Semaphore,
}

#[derive(Clone)]
struct Activity {
    /// Runs and calls that are under way.
    users: usize,
    used: Instant,
    idle: Duration,
    memory_bytes: u64,
    loses: Losses,
    /// Last command that a client may wait for, and until when.
    may_be_awaited: Option<(JobId, Instant)>,
    /// Runs under way that get no further attempt.
    only_once: BTreeSet<JobId>,
}

/// What a session loses if it is parked. The order is that of the harm.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Losses {
    processes: bool,
    variables: bool,
}

impl Losses {
    const fn of(checkpoint: &Checkpoint) -> Self {
        Self {
            processes: !checkpoint.processes.is_empty(),
            variables: checkpoint.inexact,
        }
    }
}

/// Place of an attempt in its session.
struct Place {
    session: Session,
    number: u32,
    /// See [`Work::is_partly_saved`].
    is_partly_saved: bool,
}

impl Hosted {
    fn activity(&self) -> MutexGuard<'_, Activity> {
        self.activity.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A machine that is not idle.
struct InUse(Arc<Hosted>);

impl InUse {
    fn new(hosted: Arc<Hosted>) -> Self {
        hosted.activity().users += 1;
        Self(hosted)
    }
}

impl Drop for InUse {
    fn drop(&mut self) {
        let mut activity = self.0.activity();
        activity.users -= 1;
        activity.used = Instant::now();
    }
}

fn not_run(error: impl std::fmt::Display) -> NotRun {
    NotRun::Node(error.to_string())
}

impl Host {
    /// Creates a host without machines.
    #[must_use]
    pub fn new(node: HostParts) -> Self {
        Self(Arc::new(Inner {
            node,
            hosted: watch::Sender::default(),
            starting: KeyedSemaphore::new(1),
            shedding: Mutex::default(),
            cached: Mutex::default(),
        }))
    }

    fn find(&self, id: Uuid) -> Option<Arc<Hosted>> {
        self.0
            .hosted
            .borrow()
            .get(&id)
            .filter(|hosted| !hosted.machine.ended().is_cancelled())
            .cloned()
    }

    fn live(&self) -> Vec<Arc<Hosted>> {
        let all = self.0.hosted.borrow();
        let live = all
            .values()
            .filter(|one| !one.machine.ended().is_cancelled());
        live.cloned().collect()
    }

    /// Returns the name of the image of a session's machine.
    pub(crate) fn image_of(&self, id: Uuid) -> Option<String> {
        Some(self.find(id)?.image.clone())
    }

    /// Saves and ends a machine of the base image, so that its session continues in `image`.
    async fn leave_base(&self, hosted: &Hosted, image: &str) -> Result<Checkpoint, NotRun> {
        let supply = &self.0.node.supply;
        supply.provide(image, false).await.map_err(not_run)?;
        let _alone = hosted.runs.write().await;
        let saved = hosted.save().await;
        let committed = self.commit(hosted, saved.clone(), false).await;
        committed.map_err(not_run)?;
        hosted
            .machine
            .end("the session has moved to the standard image");
        saved.map_err(not_run)
    }

    /// Carries out a run in the machine of its session, whose image is that of the task's language.
    pub(crate) async fn execute(
        &self,
        mut task: Task,
        streams: JobStreams,
        cancel: CancellationToken,
    ) -> Result<JobResult, NotRun> {
        let cancelled = JobResult {
            outcome: Outcome::without_run(Verdict::Cancelled, "cancelled"),
            output: Output::default(),
        };
        let is_in_machine = task.spec.session.iter().all(|run| run.machine.is_some());
        let Some(spec) = task.spec.run.take().filter(|_| is_in_machine) else {
            let reason =
                "the run is from a release before the previous one, or damaged; send it again";
            return Ok(match cancel.is_cancelled() {
                true => cancelled,
                false => JobResult::internal_error(reason),
            });
        };
        let place = self.place_of(&task).await?;
        let session = &place.session;
        let in_use = tokio::select! {
            biased;
            () = cancel.cancelled() => return Ok(cancelled),
            in_use = self.enter(session, &task) => in_use?,
            failure = self.engine_failure(session) => return Err(failure),
        };

        deadline::note_begun();
        // The run notices by itself when this ends its machine.
        let watching = async {
            self.engine_failure(session).await;
            std::future::pending().await
        };
        tokio::select! {
            result = self.run_in(&in_use.0, (&place, &spec), task, streams, &cancel) => result,
            never = watching => never,
        }
    }

    /// Returns the machine of a session, which is started if necessary.
    async fn enter(&self, session: &Session, task: &Task) -> Result<InUse, NotRun> {
        if let Some(hosted) = self.find(session.id)
            && hosted.machine.has_stopped().await
        {
            // The next machine begins with the last checkpoint of that one.
            ledger::catch_up(&self.0.node.consensus)
                .await
                .map_err(not_run)?;
        }
        if !self.0.node.membership.health().is_well() {
            let _step = Step::begin(DOWNLOAD_LIMIT);
            let host = self.clone();
            let session = session.clone();
            // In a task, because a machine whose processes are stopped must also be ended.
            let leaving = tokio::spawn(async move { host.leave_if_sick(&session).await });
            leaving.await.map_err(not_run)??;
        }
        self.wait_for_room(session.id, task).await?;
        let _step = Step::begin(DOWNLOAD_LIMIT);
        let host = self.clone();
        let session = session.clone();
        let task = task.clone();
        // In a task, because the ledger counts on the machine even if the run is cancelled.
        let starting = tokio::spawn(async move { host.machine_of(&session, &task).await });
        starting.await.map_err(not_run)?
    }

    async fn run_in(
        &self,
        hosted: &Hosted,
        (place, spec): (&Place, &RunSpec),
        mut task: Task,
        streams: JobStreams,
        cancel: &CancellationToken,
    ) -> Result<JobResult, NotRun> {
        let node = &self.0.node;
        let machine = &hosted.machine;
        let settings = &place.session.settings;
        let _running = hosted.runs.read().await;
        let has_other_hosts = !machine.reaches(&settings.network);
        let network = node.proxy.of(&settings.network, hosted.owner.as_deref());
        machine.set_network(
            &settings.network,
            network.as_ref().map(JobNetwork::for_executor),
        );
        if has_other_hosts {
            // A client may have changed them since they were read.
            hosted.news.notify_one();
        }
        // The variables of a language with a placeholder describe the limits of a job.
        let is_of_language = settings.image.is_none() || spec.provider.is_named;
        let env = &mut task.language.env;
        env.retain(|_, value| is_of_language && !value.contains('{'));
        env.extend(network.iter().flat_map(JobNetwork::variables));
        if task.spec.max_attempts == 1 {
            hosted.activity().only_once.insert(task.job);
        } else if spec.mode() == Mode::Unknown {
            let until = Instant::now() + PROBABLY_AWAITED;
            hosted.activity().may_be_awaited = Some((task.job, until));
        }
        let work = Work {
            task: &task,
            spec,
            settings,
            version: place.session.version,
            number: place.number,
            is_partly_saved: place.is_partly_saved,
        };
        let ran = machine.run(work, (streams.output, streams.interaction), cancel);
        let ran = ran.await;
        hosted.activity().only_once.remove(&task.job);
        let Ran {
            mut result,
            report,
            checkpoint,
        } = ran
            .map_err(not_run)
            .inspect_err(|_| machine.ended().cancel())?;
        let output = &mut result.output;
        output.network = network.map(|own| own.connections()).unwrap_or_default();
        let loses = checkpoint.as_ref().map(Losses::of).unwrap_or_default();
        hosted.activity().loses = loses;
        let is_unwanted = settings.idle_s == 0 || node.max_machines == 0;
        let parks = machine.ended().is_cancelled()
            || is_unwanted && !loses.processes && spec.action != Action::Wake;
        let prepared = self.to_commit(hosted, checkpoint, parks).await;
        let (saved, new) = prepared.map_err(not_run)?;
        output.files.extend(new);
        output.saved = Some(Box::new(saved));
        let report = serde_json::to_vec(&report).map_err(not_run)?;
        output
            .files
            .push(task.files.output(RESULT, report.into()).await);
        Ok(result)
    }

    async fn place_of(&self, task: &Task) -> Result<Place, NotRun> {
        let id = task.job;
        let read = ledger::read_few(&self.0.node.consensus, move |view| {
            let job = view.job(id)?;
            let is_repeated = job.as_ref().is_some_and(Job::is_repeated);
            let Some((run, machine)) = job.and_then(|job| job.run_id().zip(job.in_machine()))
            else {
                return Ok(None);
            };
            let takes_notes = view.counters()?.rules >= RULES_RECORDS;
            let is_current =
                |session: &Session| session.epoch == machine.epoch && session.live.is_some();
            Ok(view
                .session(run.session)?
                .filter(is_current)
                .map(|session| Place {
                    number: run.number,
                    is_partly_saved: is_repeated
                        && (!takes_notes || session.partly_saved.contains(&id)),
                    session,
                }))
        });
        let moved = || not_run("its session was removed, rewound or moved");
        read.await.map_err(not_run)?.ok_or_else(moved)
    }

    /// Returns the machine of a session's epoch, or replaces the one that it has here.
    async fn machine_of(&self, session: &Session, task: &Task) -> Result<InUse, NotRun> {
        let id = session.id;
        let _turn = self.0.starting.acquire(id, 1).await;
        let image = &task.language.image;
        if let Some(hosted) = self.find(id) {
            if hosted.epoch > session.epoch {
                return Err(not_run("its session was rewound or moved"));
            }
            if hosted.epoch == session.epoch {
                if own_images::is_base(&hosted.image) && hosted.image != *image {
                    let checkpoint = self.leave_base(&hosted, image).await?;
                    return self.start(session, task, checkpoint).await;
                }
                let memory_kb = task.spec.limits.memory_kb;
                if session.active.len() > 1 || !hosted.machine.is_outgrown(memory_kb).await {
                    return Ok(InUse::new(hosted));
                }
            }
            hosted.machine.end(keeper::GIVEN_UP);
        }
        let saved = ledger::read_few(&self.0.node.consensus, move |view| view.checkpoint(id));
        let saved = saved.await.map_err(not_run)?;
        self.start(session, task, saved.unwrap_or_default()).await
    }

    /// Returns whether a session has got its checkpoint from an environment, a fork or a rewind. A build
    /// goes back only for a step or two.
    async fn is_starting_point(&self, session: &Session, checkpoint: &Checkpoint) -> bool {
        let owner = session.owner.clone();
        let run = session.run(checkpoint.run);
        let is_rewound = ledger::read_few(&self.0.node.consensus, move |view| {
            let Some(job) = view.run(owner.as_deref(), run)? else {
                return Ok(false);
            };
            let machine = view.spec(job)?.and_then(|spec| spec.session?.machine);
            Ok(machine.is_some_and(|machine| machine.rewinds))
        });
        !checkpoint.segments.is_empty()
            && session.settings.labels != [super::environments::BUILD_LABEL]
            && is_rewound.await.unwrap_or(false)
    }

    /// Gives a session a new machine.
    async fn start(
        &self,
        session: &Session,
        task: &Task,
        checkpoint: Checkpoint,
    ) -> Result<InUse, NotRun> {
        let node = &self.0.node;
        let Session { id, settings, .. } = session;
        let image = &task.language.image;
        if settings.limits.processors() > node.processors {
            return Err(not_run(format!(
                "the session needs {} processors, and node {} has {}",
                settings.limits.processors(),
                node.node,
                node.processors
            )));
        }
        let downloads = stream::iter(Vec::from_iter(
            checkpoint.stored_files().map(|stored| stored.hash),
        ));
        let downloads = downloads
            .map(|hash| async move { node.storage.open(hash).await.map(drop) })
            .buffer_unordered(4);
        downloads
            .try_collect::<()>()
            .await
            .map_err(|error| NotRun::reading("the session's checkpoint", &error))?;
        let segments = node
            .files
            .segments(session.owner.clone().unwrap_or_default());
        let counters = ledger::read_few(&node.consensus, View::counters).await;
        let order = Order {
            image: image.clone(),
            may_pull: node.may_pull,
            uses_content_id: counters.map_err(not_run)?.rules >= RULES_HEALTH,
            limits: task.spec.limits,
            millicpus: settings.limits.given_millicpus(),
            disk_bytes: settings.limits.disk_mb.unwrap_or(node.disk_mb) << 20,
            may_be_root: settings.root && node.allows_root,
            is_starting_point: self.is_starting_point(session, &checkpoint).await,
            owner: session.owner.clone(),
            checkpoint,
            files: JobFiles::new(
                Some(Arc::new(node.storage.clone())),
                Some(Arc::new(segments.clone())),
            ),
            file_bytes: node.files.limits().file_bytes,
        };
        let machine = node.supply.start(order).await.map_err(not_run)?;
        let build = settings.image.as_ref().map(|_| machine.image().to_owned());
        let activity = Mutex::new(Activity {
            users: 0,
            used: Instant::now(),
            idle: Duration::from_secs(settings.idle_s.into()),
            memory_bytes: 0,
            loses: Losses::default(),
            may_be_awaited: None,
            only_once: BTreeSet::new(),
        });
        let in_use = InUse::new(Arc::new(Hosted {
            id: *id,
            owner: session.owner.clone(),
            epoch: session.epoch,
            machine,
            image: image.clone(),
            runs: RwLock::default(),
            segments,
            is_leaving: AtomicBool::new(false),
            activity,
            news: Notify::new(),
            calls: Semaphore::new(asks::MAX_CALLS),
        }));
        self.0
            .hosted
            .send_modify(|all| all.extend([(*id, Arc::clone(&in_use.0))]));
        tokio::spawn(self.clone().keep(Arc::clone(&in_use.0)));
        let mut cached = self.0.cached.lock().unwrap_or_else(PoisonError::into_inner);
        for key in settings
            .image
            .iter()
            .chain(&settings.environment)
            .chain(&build)
            .map(|name| Hosting::key(name))
        {
            cached.retain(|other| *other != key);
            cached.push_front(key);
        }
        cached.truncate(CACHED);
        Ok(in_use)
    }

    /// Returns a checkpoint as it is proposed, with the segments that have yet to be stored. Those of
    /// an earlier checkpoint are among them if that is not committed.
    async fn to_commit(
        &self,
        hosted: &Hosted,
        checkpoint: Result<Checkpoint, String>,
        parks: bool,
    ) -> Result<(Saved, Vec<OutputFile>), ledger::ReadFailed> {
        if checkpoint.is_err() {
            self.0.node.metrics.checkpoint_failed();
        }
        if checkpoint.is_err()
            && !hosted.machine.ended().is_cancelled()
            && let Err(error) = hosted.segments.discard(&hosted.machine.last_files()).await
        {
            warn!(%error, "the segments of a refused checkpoint were not removed");
        }
        let saved = Saved {
            failure: checkpoint.as_ref().err().cloned(),
            checkpoint: checkpoint.unwrap_or_default(),
            parks,
            ..Saved::default()
        };
        let stored = Vec::from_iter(saved.checkpoint.stored_files().copied());
        let owner = hosted.owner.clone().unwrap_or_default();
        let new = ledger::read_few(&self.0.node.consensus, move |view| {
            let mut new = Vec::new();
            for file in stored {
                if view.file(&owner, file.hash)?.is_none() {
                    new.push(OutputFile {
                        name: format!("{PARTS}{}", file.hash),
                        size: file.size,
                        stored: Some(file.hash),
                        ..OutputFile::default()
                    });
                }
            }
            Ok(new)
        });
        Ok((saved, new.await?))
    }
}
