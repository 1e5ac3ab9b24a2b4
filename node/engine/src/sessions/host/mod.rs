//! The machines on this node.
//!
//! The ledger says which session is live here, and in which epoch. A run finds the machine of its epoch
//! or restores one. `keeper` saves, parks and ends machines between runs, and `asks` serves the calls
//! that need no entry in the log.

pub(super) mod asks;
mod keeper;

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use quorun_consensus::Handle;
use quorun_executor::deadline::Step;
use quorun_executor::kernel::{PARTS, REQUEST, RESULT, STATE, is_state};
use quorun_executor::machines::{Machine, MachineSupply, Order, Ran, Request};
use quorun_executor::{DOWNLOAD_LIMIT, JobFiles, JobStreams, OutputStore, Task, own_images};
use quorun_ledger::checkpoint::{Checkpoint, Saved};
use quorun_ledger::node::Hosting;
use quorun_ledger::session::{Session, SessionSettings};
use quorun_ledger::{Content, JobResult, NodeId, Outcome, Output, OutputFile, Verdict};
use serde_json::json;
use tokio::sync::{Notify, RwLock, Semaphore, watch};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::{checkpoint, released};
use crate::cluster::membership::Membership;
use crate::files::{Files, StorageWatch};
use crate::keyed_semaphore::KeyedSemaphore;
use crate::ledger;
use crate::network::{JobNetwork, Proxy};
use crate::streams::input_channel::InputChannels;
use crate::worker::NotRun;

/// Age up to which the machine of a session without a record is used again. Its segments get no records
/// either, so they do not stay for long.
const CHAIN_REUSE: Duration = Duration::from_mins(5);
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
    cached: Mutex<VecDeque<u32>>,
}

struct Hosted {
    id: Uuid,
    owner: Option<String>,
    /// It is 0 in a session without a record.
    epoch: u64,
    machine: Arc<Machine>,
    /// Name of the machine's image.
    image: String,
    /// Shared by the runs that are under way.
    runs: RwLock<()>,
    started: Instant,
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
    /// True if parking would lose processes, and likewise for variables.
    loses: (bool, bool),
    /// State that the last run has exported, in a session without a record.
    exported: Option<Content>,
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
        (activity.users, activity.used) = (activity.users - 1, Instant::now());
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
        let node = &self.0.node;
        let request = task
            .spec
            .files
            .iter()
            .find(|file| file.name == REQUEST)
            .map(|file| file.content.clone());
        let request = node
            .files
            .read(&request.unwrap_or_default())
            .await
            .map_err(|error| NotRun::reading("the request", &error))?;
        let mut request: Request = serde_json::from_slice(&request).map_err(not_run)?;
        let session = self.session_of(&task, &mut request).await?;
        // In a task, because the ledger counts on the machine even if the run is cancelled.
        let (host, owned, step) = (
            self.clone(),
            (session.clone(), task.clone()),
            Step::begin(DOWNLOAD_LIMIT),
        );
        let starting = tokio::spawn(async move { host.machine_of(&owned.0, &owned.1).await });
        let Some(found) = cancel.run_until_cancelled(starting).await else {
            return Ok(JobResult {
                outcome: Outcome::without_run(Verdict::Cancelled, "cancelled"),
                output: Output::default(),
            });
        };
        drop(step);
        let (in_use, settings) = (found.map_err(not_run)??, &session.settings);
        let (hosted, machine) = (&in_use.0, &in_use.0.machine);
        let _running = hosted.runs.read().await;
        let has_other_hosts = !machine.reaches(&settings.network);
        let network = node.proxy.of(&settings.network, session.owner.as_deref());
        machine.set_network(
            &settings.network,
            network.as_ref().map(JobNetwork::for_executor),
        );
        if has_other_hosts {
            // A client may have changed them since they were read.
            hosted.news.notify_one();
        }
        // The variables of a language with a placeholder describe the limits of a job.
        let is_of_language = settings.image.is_none() || task.spec.commands.is_some();
        task.language
            .env
            .retain(|_, value| is_of_language && !value.contains('{'));
        task.language
            .env
            .extend(network.iter().flat_map(JobNetwork::variables));
        let ran = machine
            .run(
                &task,
                &request,
                settings,
                (streams.output, streams.interaction),
                &cancel,
            )
            .await;
        let Ran {
            mut result,
            mut report,
            checkpoint,
        } = ran
            .map_err(not_run)
            .inspect_err(|_| machine.ended().cancel())?;
        result.output.network = network
            .map(|network| network.connections())
            .unwrap_or_default();
        let loses = checkpoint.as_ref().map_or((false, false), |saved| {
            (!saved.processes.is_empty(), saved.inexact)
        });
        let parks = (settings.idle_s == 0 || node.max_machines == 0) && !loses.0 && !request.wakes;
        hosted.activity().loses = loses;
        if session.epoch > 0 {
            let (saved, new) = self
                .to_commit(hosted, checkpoint, parks)
                .await
                .map_err(not_run)?;
            result.output.files.extend(new);
            result.output.saved = Some(Box::new(saved));
        } else {
            let exported = async {
                released::export(&node.files, &task.files, checkpoint?)
                    .await
                    .map_err(|error| error.to_string())
            };
            let (files, parts) = exported.await.unwrap_or_else(|reason| {
                report.insert("not_saved".to_owned(), reason.into());
                Default::default()
            });
            hosted.activity().exported = checkpoint::find(&files, STATE).filter(|_| !parks);
            result.output.files.extend(files);
            // Older nodes need these.
            report.extend(
                [
                    ("parts", json!(parts)),
                    ("waits_s", json!(settings.idle_s)),
                    ("unsaved", json!(loses != (false, false))),
                ]
                .map(|(name, value)| (name.to_owned(), value)),
            );
        }
        result.output.files.push(
            task.files
                .output(RESULT, json!(report).to_string().into())
                .await,
        );
        Ok(result)
    }

    /// Returns the session of a run, and gives the request its number.
    async fn session_of(&self, task: &Task, request: &mut Request) -> Result<Session, NotRun> {
        let id = task.job;
        let read = ledger::read_few(&self.0.node.consensus, move |view| {
            let Some((run, machine)) = view
                .job(id)?
                .and_then(|job| Some((job.run_id()?, job.in_machine())))
            else {
                return Ok(None);
            };
            Ok(Some((run, machine, view.session(run.session)?)))
        });
        let moved = || not_run("its session was removed, rewound or moved");
        let (run, machine, session) = read.await.map_err(not_run)?.ok_or_else(moved)?;
        request.run = run.number;
        if let Some(machine) = machine {
            return session
                .filter(|session| session.epoch == machine.epoch && session.live.is_some())
                .ok_or_else(moved);
        }
        let idle_s = request.settings["idle_s"]
            .as_u64()
            .map_or(0, |time| time as u32);
        let settings = SessionSettings {
            idle_s,
            network: task.spec.network.clone(),
            ..SessionSettings::default()
        };
        Ok(Session::new(
            task.spec.owner_name().map(ToOwned::to_owned),
            settings,
            run,
            id,
        ))
    }

    async fn machine_of(&self, session: &Session, task: &Task) -> Result<InUse, NotRun> {
        let (node, id, settings) = (&self.0.node, session.id, &session.settings);

        let _turn = self.0.starting.acquire(id, 1).await;
        let state = Vec::from_iter(
            task.spec
                .files
                .iter()
                .filter(|file| is_state(&file.name))
                .cloned(),
        );
        let image = &task.language.image;
        let of_base = self.find(id).filter(|hosted| {
            hosted.epoch == session.epoch
                && own_images::is_base(&hosted.image)
                && hosted.image != *image
        });
        let moved = match of_base {
            Some(hosted) => Some(self.leave_base(&hosted, image).await?),
            None => None,
        };
        if let Some(hosted) = self.find(id) {
            let exported = hosted.activity().exported.take();
            let continues = state
                .iter()
                .any(|file| Some(&file.content) == exported.as_ref())
                && hosted.started.elapsed() < CHAIN_REUSE;
            let is_outgrown = session.active.len() <= 1
                && hosted.machine.is_outgrown(task.spec.limits.memory_kb).await;
            match hosted.epoch.cmp(&session.epoch) {
                std::cmp::Ordering::Equal if (hosted.epoch > 0 || continues) && !is_outgrown => {
                    return Ok(InUse::new(hosted));
                }
                std::cmp::Ordering::Greater => {
                    return Err(not_run("its session was rewound or moved"));
                }
                _ => hosted.machine.end(keeper::GIVEN_UP),
            }
        }
        self.make_room().await?;
        let checkpoint = match (moved, session.epoch) {
            (Some(checkpoint), _) => checkpoint,
            (None, 0) => released::import(&node.files, &state)
                .await
                .map_err(not_run)?,
            _ => ledger::read_few(&node.consensus, move |view| view.checkpoint(id))
                .await
                .map_err(not_run)?
                .unwrap_or_default(),
        };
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
        let outputs = node
            .files
            .outputs(session.owner.clone().unwrap_or_default())
            .await
            .map_err(not_run)?;
        let order = Order {
            image: image.clone(),
            may_pull: node.may_pull,
            limits: task.spec.limits,
            disk_bytes: settings.limits.disk_mb.unwrap_or(node.disk_mb) << 20,
            may_be_root: settings.root && node.allows_root,
            checkpoint,
            files: JobFiles::new(
                Some(Arc::new(node.storage.clone())),
                outputs.map(|outputs| Arc::new(outputs) as Arc<dyn OutputStore>),
            ),
            file_bytes: node.files.limits().file_bytes,
        };
        let machine = node.supply.start(order).await.map_err(not_run)?;
        let (started, idle) = (Instant::now(), Duration::from_secs(settings.idle_s.into()));
        let activity = Mutex::new(Activity {
            users: 0,
            used: started,
            idle,
            memory_bytes: 0,
            loses: (false, false),
            exported: None,
        });
        let in_use = InUse::new(Arc::new(Hosted {
            id,
            owner: session.owner.clone(),
            epoch: session.epoch,
            machine,
            image: image.clone(),
            runs: RwLock::default(),
            started,
            activity,
            news: Notify::new(),
            calls: Semaphore::new(asks::MAX_CALLS),
        }));
        self.0
            .hosted
            .send_modify(|all| all.extend([(id, Arc::clone(&in_use.0))]));
        tokio::spawn(self.clone().keep(Arc::clone(&in_use.0)));
        let mut cached = self.0.cached.lock().unwrap_or_else(PoisonError::into_inner);
        for key in settings
            .image
            .iter()
            .chain(&settings.environment)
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
        let saved = Saved {
            failure: checkpoint.as_ref().err().cloned(),
            checkpoint: checkpoint.unwrap_or_default(),
            parks,
            follows: None,
        };
        let (stored, owner) = (
            Vec::from_iter(saved.checkpoint.stored_files().copied()),
            hosted.owner.clone().unwrap_or_default(),
        );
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
