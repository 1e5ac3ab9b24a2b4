//! Finds the container of a session, or restores one from its checkpoint.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use quorun_engine::files::Segments;
use quorun_engine::languages::offers::requires_native;
use quorun_engine::ledger;
use quorun_engine::worker::NotRun;
use quorun_judge::Task;
use quorun_ledger::node::Hosting;
use quorun_ledger::session::{Session, SessionSettings};
use quorun_model::checkpoint::Checkpoint;
use quorun_model::{Capability, FileHash};
use quorun_sandbox::containers::ContainerSpec;
use quorun_sandbox::{JobFiles, own_images};
use quorun_warden::protocol::container::USER;
use tokio::sync::{Notify, RwLock, Semaphore};
use tokio::time::Instant;

use super::hosted::{Activity, Hosted, InUse, Losses};
use super::links::LISTEN_WITHIN;
use super::requests::MAX_CALLS;
use super::{Host, HostParts, not_run};
use crate::containers::{Container, EndReason, Peers};

/// Number of images and environments that the node tells the ledger of.
const CACHED: usize = 48;

/// Returns whether a session is new, and has no use for the account `user`.
fn begins_plain(settings: &SessionSettings, checkpoint: &Checkpoint) -> bool {
    settings.image_permissions
        && settings.user.as_deref().is_some_and(|user| user != USER)
        && *checkpoint == Checkpoint::default()
}

/// Checks that this node has the executor, the links and the processors that a session needs.
fn check_node_suits(node: &HostParts, settings: &SessionSettings) -> Result<(), NotRun> {
    if !requires_native(&settings.requires) && !node.supply.capabilities().has(Capability::Images) {
        return Err(not_run(format!(
            "the session needs a node with --executor docker, but node {} is native",
            node.node
        )));
    }
    if !settings.links.is_empty() && !node.supply.capabilities().has(Capability::Links) {
        return Err(not_run(format!(
            "the session has links, and node {} lacks that capability",
            node.node
        )));
    }
    if settings.limits.processors() > node.processors {
        return Err(not_run(format!(
            "the session needs {} processors, and node {} has {}",
            settings.limits.processors(),
            node.node,
            node.processors
        )));
    }
    Ok(())
}

/// Fetches the stored segments of a checkpoint that this node lacks.
async fn download_segments(node: &HostParts, checkpoint: &Checkpoint) -> Result<(), NotRun> {
    let hashes = Vec::from_iter(checkpoint.stored_files().map(|stored| stored.hash));
    let downloads = stream::iter(hashes)
        .map(|hash| async move { node.storage.open(hash).await.map(drop) })
        .buffer_unordered(4);
    downloads
        .try_collect::<()>()
        .await
        .map_err(|error| NotRun::reading("the session's checkpoint", &error))
}

/// Returns this node's record of a session that has just got its container.
fn new_hosted(
    session: &Session,
    container: Arc<Container>,
    image: &str,
    segments: Segments,
) -> Hosted {
    let activity = Activity {
        users: 0,
        used: Instant::now(),
        idle: Duration::from_secs(session.settings.idle_s.into()),
        memory_bytes: 0,
        loses: Losses::default(),
        may_be_awaited: None,
        only_once: BTreeSet::new(),
    };
    let mut listens_by = Instant::now();
    if !session.settings.start.is_empty() && (session.epoch > 1 || session.last_run > 0) {
        listens_by += LISTEN_WITHIN;
    }
    Hosted {
        id: session.id,
        owner: session.owner.clone(),
        end_user: session.settings.end_user.clone(),
        epoch: session.epoch,
        container,
        image: image.to_owned(),
        runs: RwLock::default(),
        segments,
        is_leaving: AtomicBool::new(false),
        activity: Mutex::new(activity),
        news: Notify::new(),
        calls: Semaphore::new(MAX_CALLS),
        entries: Semaphore::new(MAX_CALLS),
        listens_by,
    }
}

impl Host {
    /// Returns the container of a session's epoch, or replaces the one that it has here.
    pub(super) async fn container_of(
        &self,
        session: &Session,
        task: &Task,
    ) -> Result<InUse, NotRun> {
        let id = session.id;
        let _turn = self.0.starting.acquire(id, 1).await;
        let image = &task.language.image;

        if let Some(hosted) = self.find(id) {
            if hosted.epoch > session.epoch {
                return Err(not_run("its session was rewound or moved"));
            }
            if hosted.epoch == session.epoch && !hosted.was_cleaned().await {
                if own_images::is_base(&hosted.image) && hosted.image != *image {
                    let checkpoint = self.leave_base(&hosted, image).await?;
                    return self.start_container(session, task, checkpoint).await;
                }

                // A container that is too small for the run is replaced, unless other runs need it.
                let memory_kb = task.spec.limits.memory_kb;
                if session.active.len() > 1 || !hosted.container.is_outgrown(memory_kb).await {
                    return Ok(InUse::new(hosted));
                }
            }
            hosted.container.end(EndReason::GivenUp);
        }

        let saved = ledger::read_few(&self.0.node.consensus, move |view| view.checkpoint(id));
        let saved = saved.await.map_err(not_run)?;
        self.start_container(session, task, saved.unwrap_or_default())
            .await
    }

    /// Returns whether a session has got its checkpoint from an environment, a fork or a rewind. A
    /// build goes back only for a step or two.
    async fn is_starting_point(&self, session: &Session, checkpoint: &Checkpoint) -> bool {
        let owner = session.owner.clone();
        let run = session.run(checkpoint.run);
        let is_rewound = ledger::read_few(&self.0.node.consensus, move |view| {
            let Some(job) = view.run(owner.as_deref(), run)? else {
                return Ok(false);
            };
            let container = view.spec(job)?.and_then(|spec| spec.session?.container);
            Ok(container.is_some_and(|container| container.rewinds))
        });
        !checkpoint.segments.is_empty()
            && !session.settings.is_build
            && is_rewound.await.unwrap_or(false)
    }

    /// Returns the stored files of all builds of a session's environment, if that still exists.
    async fn environment_files(&self, session: &Session) -> BTreeSet<FileHash> {
        let Some(reference) = session.settings.environment.clone() else {
            return BTreeSet::new();
        };
        let owner = session.owner.clone().unwrap_or_default();
        let found = ledger::read_few(&self.0.node.consensus, move |view| {
            let name = reference.split(':').next().unwrap_or_default();
            let (owner, name) = name.rsplit_once('/').unwrap_or((&owner, name));
            Ok(view
                .environment(owner, name)?
                .or(view.environment("", name)?))
        });

        let Ok(Some(environment)) = found.await else {
            return BTreeSet::new();
        };
        let builds = environment.builds.into_values();
        builds.flat_map(|build| build.files).collect()
    }

    /// Gives a session a new container.
    async fn start_container(
        &self,
        session: &Session,
        task: &Task,
        checkpoint: Checkpoint,
    ) -> Result<InUse, NotRun> {
        let node = &self.0.node;
        let settings = &session.settings;
        check_node_suits(node, settings)?;
        download_segments(node, &checkpoint).await?;

        let owner = session.owner.clone().unwrap_or_default();
        let segments = node.files.segments(owner);
        let spec = self
            .describe_container(session, task, checkpoint, &segments)
            .await;
        let peers = Peers {
            own_id: session.id,
            connections: self.0.link_connections.0.clone(),
        };
        let container = Container::start(&node.supply, spec, peers)
            .await
            .map_err(not_run)?;
        let build = settings
            .image
            .as_ref()
            .map(|_| container.image().to_owned());

        let hosted = new_hosted(session, container, &task.language.image, segments);
        let in_use = InUse::new(Arc::new(hosted));
        self.0
            .hosted
            .send_modify(|all| all.extend([(session.id, Arc::clone(&in_use.0))]));
        tokio::spawn(self.clone().keep(Arc::clone(&in_use.0)));

        let names = settings.image.iter().chain(&settings.environment);
        self.note_cached(names.chain(&build));
        Ok(in_use)
    }

    /// Describes the container that a session needs on this node.
    async fn describe_container(
        &self,
        session: &Session,
        task: &Task,
        checkpoint: Checkpoint,
        segments: &Segments,
    ) -> ContainerSpec {
        let node = &self.0.node;
        let settings = &session.settings;
        // Other sessions can get `sudo: false`, which must also bind the processes that run by
        // then.
        let allows_set_id =
            settings.image_permissions || settings.runs_as_root() || settings.is_build;

        ContainerSpec {
            image: task.language.image.clone(),
            may_pull: node.may_pull,
            limits: task.spec.limits,
            millicpus: settings.limits.given_millicpus(),
            disk_bytes: settings.limits.disk_mb.unwrap_or(node.disk_mb) << 20,
            may_be_root: settings.root && node.allows_root,
            allows_set_id,
            has_image_permissions: settings.image_permissions,
            begins_plain: begins_plain(settings, &checkpoint),
            is_starting_point: self.is_starting_point(session, &checkpoint).await,
            environment_files: self.environment_files(session).await,
            owner: session.owner.clone(),
            checkpoint,
            files: JobFiles::new(
                Some(Arc::new(node.storage.clone())),
                Some(Arc::new(segments.clone())),
            ),
            file_bytes: node.files.limits().file_bytes,
        }
    }

    /// Notes images and environments that this node has, so that the ledger prefers it for their
    /// sessions.
    fn note_cached<'a>(&self, names: impl Iterator<Item = &'a String>) {
        let mut cached = self.0.cached.lock().unwrap_or_else(PoisonError::into_inner);
        for name in names {
            let key = Hosting::key(name);
            cached.retain(|other| *other != key);
            cached.push_front(key);
        }
        cached.truncate(CACHED);
    }

    /// Saves and ends a container of the base image, so that its session continues in `image`.
    async fn leave_base(&self, hosted: &Hosted, image: &str) -> Result<Checkpoint, NotRun> {
        let supply = &self.0.node.supply;
        supply.provide(image, false).await.map_err(not_run)?;

        let _alone = hosted.runs.write().await;
        let saved = hosted.save().await;
        let committed = self.commit(hosted, saved.clone(), false).await;
        committed.map_err(not_run)?;

        hosted.container.end(EndReason::ImageReplaced);
        saved.map_err(not_run)
    }
}
