//! Unused containers. Starting one takes half a second, so a few of the kinds that sessions
//! have asked for wait. Further ones stand by for the sessions of a node that dies.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use quorun_model::checkpoint::Checkpoint;
use quorun_model::{Capabilities, FileHash, Limits};
use quorun_opaque::OpaqueArc;
use quorun_warden::protocol::channels::{Connection, Side};
use quorun_warden::protocol::container::{Call, ImageDirectory};
use tokio::sync::{OnceCell, Semaphore};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::handle::{ContainerHandle, DISK_TIMEOUT, Listing, cause, within};
use super::image_cache::ImageCache;
use super::layers::for_jobs::{JobLayer, JobLayerSpec, unusable};
use super::layers::{Layer, Layers};
use crate::attempt::files::JobFiles;
use crate::health::{HealthState, Unavailable};
use crate::image_store::{Build, ImageStore};
use crate::options::Options;
use crate::own_images;
use crate::pool::Pool;
use crate::types::{ContainerKey, ContainerSize, SandboxKey};

/// Maximum number of containers that wait, and the time for which each does.
const SPARES: usize = 4;
const SPARE_FOR: Duration = Duration::from_mins(10);
/// Maximum number of further ones that stand by, and the time for which each does after it was last
/// wanted. The sessions of a dead node come when the ledger no longer counts them.
const STANDBY: usize = 16;
const STANDBY_FOR: Duration = Duration::from_mins(1);
/// Time after the start of a container in which none is made to stand by, because more may follow.
const QUIET_FOR: Duration = Duration::from_secs(1);
/// Number of images whose listings are kept beyond their containers.
const LISTINGS: usize = 8;
/// Maximum size of a listing, in bytes.
const MAX_LISTING: usize = 256 << 20;
/// Size of a container that only lists its image.
const LISTER: ContainerSize = ContainerSize {
    memory_kb: 256 << 10,
    processes: 16,
    millicpus: 1000,
};
/// Memory for the output of all runs beyond their `output_kb`, in bytes.
const OUTPUT_BYTES: usize = 512 << 20;

/// Description of the container that a session needs.
#[derive(Debug)]
pub struct ContainerSpec {
    /// Name of its image. The build that the checkpoint names takes its place if the node has that.
    pub image: String,
    /// True if the node may pull that image.
    pub may_pull: bool,
    /// Limits of its first run.
    pub limits: Limits,
    /// Its processors, in thousandths.
    pub millicpus: u32,
    /// Space for its changes to the image, in bytes.
    pub disk_bytes: u64,
    /// True if its programs may be root.
    pub may_be_root: bool,
    /// True if set-ID programs and file capabilities take effect, provided that it may be root.
    pub allows_set_id: bool,
    /// True if it lacks Quorun's `sudo`.
    pub has_image_permissions: bool,
    /// True if its session is new, and begins without the account `user` and its directories.
    pub begins_plain: bool,
    /// State to begin with.
    pub checkpoint: Checkpoint,
    /// True if further containers are likely to begin with it, as with that of an environment or a fork.
    pub is_starting_point: bool,
    /// Stored files of its session's environment.
    pub environment_files: BTreeSet<FileHash>,
    /// Owner of its session. Owners share no layer.
    pub owner: Option<String>,
    /// Source of its segments, and place for new ones.
    pub files: JobFiles,
    /// Maximum size of a stored file, in bytes.
    pub file_bytes: u64,
}

impl ContainerSpec {
    /// Returns the ID by which the container's checkpoints name this build.
    fn reference_to<'a>(&'a self, build: &'a Build) -> &'a str {
        if build.is(&self.checkpoint.image) {
            &self.checkpoint.image
        } else {
            &build.content_id
        }
    }
}

/// A container that a session takes over.
#[derive(Debug)]
pub struct Provided {
    /// The container.
    pub handle: ContainerHandle,
    /// ID by which its checkpoints name its image.
    pub image_reference: String,
    /// The session's own directories that are part of its layer, if there are any.
    pub layered_directories: Option<String>,
    /// The node's memory for output beyond `output_kb`, with a permit for each byte.
    pub output_room: Arc<Semaphore>,
}

/// Sizes of the caches that a node keeps on its engine for sessions.
#[derive(Clone, Copy, Debug)]
pub struct CacheSizes {
    /// Size of the images that it has pulled, in bytes.
    pub image_bytes: u64,
    /// Number of its layers.
    pub layers: u64,
    /// Their size without their images, in bytes.
    pub layer_bytes: u64,
}

/// Source of a node's containers. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ContainerSupply(OpaqueArc<Inner>);

#[derive(Debug)]
struct Inner {
    pool: Pool,
    health: HealthState,
    images: ImageCache,
    layers: Layers,
    /// Builds that containers have begun with since the last [`ContainerSupply::release_except`]. The
    /// ledger may not name them yet.
    recent_builds: tokio::sync::Mutex<BTreeSet<String>>,
    spares: Mutex<VecDeque<Spare>>,
    /// Containers that have a session, the oldest first.
    started: Mutex<Vec<Started>>,
    /// Listings by the IDs of their images, the most recently used first.
    listings: Mutex<VecDeque<(String, SharedListing)>>,
    /// Bounds the number of containers that are being made.
    makers: Semaphore,
    output_room: Arc<Semaphore>,
    closing: CancellationToken,
}

type SharedListing = Arc<OnceCell<Arc<Listing>>>;

/// Properties in which unused containers differ.
#[derive(Clone, Debug)]
struct Kind {
    image: Build,
    layer: Option<Arc<Layer>>,
    size: ContainerSize,
    allows_set_id: bool,
}

impl Kind {
    /// Returns the image of the container.
    fn source(&self) -> &str {
        self.layer
            .as_ref()
            .map_or(&self.image.id, |layer| &layer.name)
    }

    fn matches(&self, other: &Self) -> bool {
        self.source() == other.source()
            && self.size == other.size
            && self.allows_set_id == other.allows_set_id
    }
}

/// An unused container, which may still be in the making.
#[derive(Debug)]
struct Spare {
    kind: Kind,
    since: Instant,
    /// Time until which it does not count towards [`SPARES`].
    standby_until: Instant,
    container: JoinHandle<io::Result<ContainerHandle>>,
}

impl Spare {
    fn stands_by(&self) -> bool {
        Instant::now() < self.standby_until
    }
}

/// A container that has a session.
#[derive(Debug)]
struct Started {
    kind: Kind,
    at: Instant,
    ended: CancellationToken,
}

impl ContainerSupply {
    pub(crate) fn new(pool: Pool, health: HealthState, options: &Options) -> Self {
        Self(OpaqueArc::new(Inner {
            pool,
            health,
            images: ImageCache::open(
                options.data_dir.join("pulled-images.json"),
                options.session_image_bytes,
            ),
            layers: Layers::new(options.session_layer_bytes),
            recent_builds: tokio::sync::Mutex::default(),
            spares: Mutex::default(),
            started: Mutex::default(),
            listings: Mutex::default(),
            makers: Semaphore::new(Options::MAKERS),
            output_room: Arc::new(Semaphore::new(OUTPUT_BYTES)),
            closing: CancellationToken::new(),
        }))
    }

    /// Returns the capabilities of its containers.
    #[must_use]
    pub fn capabilities(&self) -> Capabilities {
        self.0.pool.backend().declaration().capabilities
    }

    fn image_store(&self) -> Option<&dyn ImageStore> {
        self.0.pool.backend().image_store()
    }

    /// Waits until the engine cannot create containers, and returns the reason.
    pub async fn failure(&self) -> Unavailable {
        self.0.health.failure().await
    }

    /// Checks that the engine has an image, which it pulls first if that is necessary and allowed.
    ///
    /// # Errors
    /// Returns the reason if the image is not available.
    pub async fn provide(&self, image: &str, may_pull: bool) -> Result<(), String> {
        if let Some(store) = self.image_store() {
            self.0.images.provide(store, image, may_pull).await?;
        }
        Ok(())
    }

    /// Returns the build of an image that a checkpoint names if the engine has that, and else the
    /// current one.
    async fn find_saved_or_current(
        &self,
        store: &dyn ImageStore,
        image: &str,
        may_pull: bool,
        saved: &str,
    ) -> Result<Build, String> {
        let current = self.0.images.provide(store, image, may_pull).await;
        if !saved.is_empty()
            && !current.as_ref().is_ok_and(|build| build.is(saved))
            && let Some(earlier) = store.find_build(saved).await?
            && may_stay_with(&earlier, image)
        {
            return Ok(earlier);
        }
        current
    }

    /// Returns the build for a container, and keeps it on the engine.
    async fn provide_build(&self, spec: &ContainerSpec) -> Result<Build, String> {
        let Some(store) = self.image_store() else {
            return Ok(Build::default());
        };
        let build = self
            .find_saved_or_current(store, &spec.image, spec.may_pull, &spec.checkpoint.image)
            .await?;

        let reference = spec.reference_to(&build);
        self.0
            .recent_builds
            .lock()
            .await
            .insert(reference.to_owned());
        store.hold(&build, reference).await;
        Ok(build)
    }

    /// Keeps the builds that checkpoints name by these IDs on the engine.
    ///
    /// # Errors
    /// Returns an error if the engine does not list its images.
    pub fn hold<'a>(&'a self, needed: &'a BTreeSet<String>) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            match self.image_store() {
                Some(store) => store.hold_all(needed).await,
                None => Ok(()),
            }
        })
    }

    /// Releases all builds but those that checkpoints name by these IDs.
    ///
    /// # Errors
    /// Returns an error if the engine does not list its images.
    pub fn release_except(&self, mut needed: BTreeSet<String>) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            needed.append(&mut *self.0.recent_builds.lock().await);
            match self.image_store() {
                Some(store) => store.release_except(&needed).await,
                None => Ok(()),
            }
        })
    }

    /// Returns the sizes of the caches of images and layers.
    #[must_use]
    pub fn cache_sizes(&self) -> CacheSizes {
        let layers = self.0.layers.sizes();
        CacheSizes {
            image_bytes: self.0.images.bytes(),
            layers: layers.len() as u64,
            layer_bytes: layers.iter().sum(),
        }
    }

    /// Removes the unused containers of the image with this ID.
    pub fn retire(&self, image: &str) {
        self.started()
            .retain(|container| !container.kind.image.is(image));
        self.spares().retain(|spare| !spare.kind.image.is(image));
    }

    /// Provides a container, and returns what `restore` makes of it. If that fails on a layer, it is
    /// called again with a container of the bare image.
    ///
    /// # Errors
    /// Returns an error if there is no such image, no container can be made, or the restore fails.
    pub async fn start<'a, T>(
        &self,
        spec: &ContainerSpec,
        restore: impl Fn(Provided) -> BoxFuture<'a, io::Result<T>>,
    ) -> io::Result<T> {
        let starting = async {
            let kind = Kind {
                image: self.provide_build(spec).await.map_err(io::Error::other)?,
                layer: None,
                size: ContainerSize::of(&spec.limits, spec.millicpus),
                allows_set_id: spec.may_be_root && spec.allows_set_id,
            };
            let Some(layer) = self.provide_layer(spec, &kind).await? else {
                return self.start_as(&kind, spec, &restore).await;
            };

            let layered = Kind {
                layer: Some(Arc::clone(&layer)),
                ..kind.clone()
            };
            // Forks come in numbers.
            self.stock_spares(&layered, 2);
            let error = match self.start_as(&layered, spec, &restore).await {
                Ok(container) => return Ok(container),
                Err(error) => error,
            };

            // If this fails too, the layer is not the cause.
            let container = self.start_as(&kind, spec, &restore).await?;
            layer.fail(&error);
            Ok(container)
        };
        starting
            .await
            .map_err(|error| cause(error, &self.0.closing))
    }

    /// Returns the layer that shortens the restore of a container, if there is one.
    async fn provide_layer(
        &self,
        spec: &ContainerSpec,
        kind: &Kind,
    ) -> io::Result<Option<Arc<Layer>>> {
        let Some(store) = self
            .image_store()
            .filter(|store| store.restores_from_layers())
        else {
            return Ok(None);
        };

        // It is awaited only if a layer is made.
        let listing = self.provide_listing(kind);
        let layers = &self.0.layers;
        layers.provide(store, spec, &kind.image.id, listing).await
    }

    /// Returns the listing of an image. If there is none yet, a container is made only for it.
    async fn provide_listing(&self, kind: &Kind) -> io::Result<Arc<Listing>> {
        match self.0.shared_listing(&kind.image.id).get().cloned() {
            Some(listing) => Ok(listing),
            None => {
                let container = self.make_container(kind.clone()).await??;
                Ok(Arc::clone(&container.listing))
            }
        }
    }

    /// Returns the layer for an owner's jobs in a build, if this node has it.
    #[must_use]
    pub fn known_job_layer(&self, owner: &str, build: FileHash) -> Option<JobLayer> {
        self.0.layers.known_for_jobs(owner, build)
    }

    /// Returns a layer for jobs, which it makes first if necessary. That goes on if the caller is
    /// dropped.
    ///
    /// # Errors
    /// Returns an error of the kind `Unsupported` if a further attempt would fail too.
    pub async fn job_layer(&self, spec: JobLayerSpec) -> io::Result<JobLayer> {
        let supply = self.clone();
        let making = tokio::spawn(async move {
            let making = Box::pin(supply.make_job_layer(&spec));
            supply.0.closing.run_until_cancelled(making).await
        });
        making
            .await?
            .unwrap_or_else(|| Err(io::Error::other(Unavailable::shutting_down())))
    }

    async fn make_job_layer(&self, spec: &JobLayerSpec) -> io::Result<JobLayer> {
        let Some(store) = self.image_store() else {
            return Err(unusable("jobs in an environment need --executor docker"));
        };

        let image =
            self.find_saved_or_current(store, &spec.image, spec.may_pull, &spec.checkpoint.image);
        let kind = Kind {
            image: image.await.map_err(io::Error::other)?,
            layer: None,
            size: LISTER,
            allows_set_id: false,
        };

        let listing = self.provide_listing(&kind);
        self.0
            .layers
            .provide_for_jobs(store, spec, &kind.image, listing)
            .await
    }

    /// Lets the next job make a layer again if somebody has removed it from the engine.
    pub async fn forget_if_removed(&self, layer: &JobLayer) {
        if let Some(store) = self.image_store() {
            Box::pin(self.0.layers.forget_if_removed(store, layer)).await;
        }
    }

    /// Restores a checkpoint in a spare of a kind, or else in a new container.
    async fn start_as<'a, T>(
        &self,
        kind: &Kind,
        spec: &ContainerSpec,
        restore: &impl Fn(Provided) -> BoxFuture<'a, io::Result<T>>,
    ) -> io::Result<T> {
        let spare = self.take_spare(kind).await?;
        // A kind that is asked for again gets a second spare.
        let wanted_spares = if spare.is_some() { 2 } else { 1 };
        let container = match spare {
            Some(container) => container,
            None => self.make_container(kind.clone()).await??,
        };

        let ended = container.end.clone();
        let image_reference = spec.reference_to(&kind.image);
        let layer = kind.layer.as_ref();
        let container = restore(Provided {
            handle: container,
            image_reference: image_reference.to_owned(),
            layered_directories: layer.and_then(|layer| layer.directories_to_report(spec)),
            output_room: Arc::clone(&self.0.output_room),
        })
        .await?;
        self.started().push(Started {
            kind: kind.clone(),
            at: Instant::now(),
            ended,
        });

        // Until the container existed, another node on this engine could remove the hold.
        if let Some(store) = self.image_store() {
            store.hold(&kind.image, image_reference).await;
        }
        self.stock_spares(kind, wanted_spares);
        Ok(container)
    }

    /// Takes the oldest spare of a kind, and waits for its container. Returns `None` if there is no
    /// spare, or if its container has failed.
    async fn take_spare(&self, kind: &Kind) -> io::Result<Option<ContainerHandle>> {
        let spare = {
            let mut spares = self.spares();
            let index = spares.iter().position(|spare| spare.kind.matches(kind));
            index.and_then(|index| spares.remove(index))
        };
        let Some(spare) = spare else {
            return Ok(None);
        };

        let container = spare.container.await?.ok();
        Ok(container.filter(|container| !container.connection.has_ended()))
    }

    /// Begins to make spares of a kind, until there are as many as `wanted`.
    fn stock_spares(&self, kind: &Kind, wanted: usize) {
        let mut spares = self.spares();
        let present = spares
            .iter()
            .filter(|spare| spare.kind.matches(kind))
            .count();
        for _ in present..wanted {
            spares.push_back(self.make_spare(kind));
        }
        remove_surplus(&mut spares);
    }

    fn make_spare(&self, kind: &Kind) -> Spare {
        Spare {
            kind: kind.clone(),
            since: Instant::now(),
            standby_until: Instant::now(),
            container: self.make_container(kind.clone()),
        }
    }

    /// Returns whether containers are slow to make, and enough of them are here to show which are
    /// common.
    #[must_use]
    pub fn can_stand_by(&self) -> bool {
        self.started().len() > 1 && self.image_store().is_some()
    }

    /// Keeps up to `max_spares` spares for sessions with this much memory in all. They are like the
    /// containers here, because the ledger spreads sessions evenly. Each call makes at most one.
    pub fn stand_by(&self, memory_mb: u64, max_spares: usize) {
        let started = self.started();
        let is_common = |kind: &&Kind| {
            let alike = started
                .iter()
                .filter(|container| container.kind.matches(kind));
            alike.count() > 1
        };
        let newest_first = started.iter().rev().map(|container| &container.kind);
        let common_kinds = newest_first.filter(is_common);

        // Each expected session claims a spare of its kind, which then stays longer.
        let mut spares = self.spares();
        let mut unclaimed = Vec::from_iter(spares.iter_mut());
        let standby_until = Instant::now() + STANDBY_FOR;
        let mut missing = None;
        let mut covered_mb = 0;
        for kind in common_kinds.cycle().take(max_spares.min(STANDBY)) {
            if covered_mb >= memory_mb {
                break;
            }
            covered_mb += kind.size.memory_kb >> 10;
            match unclaimed.iter().position(|spare| spare.kind.matches(kind)) {
                Some(index) => unclaimed.remove(index).standby_until = standby_until,
                None => missing = Some(kind),
            }
        }

        let is_quiet = self.0.makers.available_permits() == Options::MAKERS
            && started
                .last()
                .is_some_and(|last| last.at.elapsed() >= QUIET_FOR);
        if let Some(kind) = missing
            && is_quiet
            && spares.len() < SPARES + STANDBY
        {
            spares.push_back(Spare {
                standby_until,
                ..self.make_spare(kind)
            });
        }
    }

    fn started(&self) -> MutexGuard<'_, Vec<Started>> {
        let mut started = self
            .0
            .started
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        started.retain(|container| !container.ended.is_cancelled());
        started
    }

    fn spares(&self) -> MutexGuard<'_, VecDeque<Spare>> {
        self.0.spares.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the number of containers that have a session.
    pub fn count(&self) -> usize {
        // Each of them holds it.
        Arc::strong_count(&self.0.output_room) - 1
    }

    /// Removes old spares, and surplus images and layers. Never returns.
    pub(crate) async fn tidy(&self) {
        loop {
            tokio::time::sleep(Duration::from_secs(5)).await;
            self.spares()
                .retain(|spare| spare.since.elapsed() < SPARE_FOR);
            remove_surplus(&mut self.spares());

            if let Some(store) = self.image_store() {
                self.0.images.trim(store).await;
                let give_up = |layer: &str| {
                    self.started()
                        .retain(|container| container.kind.source() != layer);
                    self.spares().retain(|spare| spare.kind.source() != layer);
                    self.0.pool.retire(layer);
                };
                self.0.layers.trim(store, give_up).await;
            }
        }
    }

    /// Ends all containers, and waits for those that are being made.
    pub(crate) async fn close(&self) {
        self.0.closing.cancel();
        let _ = tokio::time::timeout(
            Duration::from_secs(5),
            self.0.makers.acquire_many(Options::MAKERS as u32),
        )
        .await;
    }

    /// Makes a container in a task, so that a caller who gives up leaves none behind.
    fn make_container(&self, kind: Kind) -> JoinHandle<io::Result<ContainerHandle>> {
        tokio::spawn(self.clone().create_and_connect(kind))
    }

    /// Creates a container when it is its turn, connects to its warden, and lists its image.
    async fn create_and_connect(self, kind: Kind) -> io::Result<ContainerHandle> {
        let inner = &self.0;
        let turn = inner
            .closing
            .run_until_cancelled(inner.makers.acquire())
            .await;
        let _turn = turn.ok_or_else(|| io::Error::other(Unavailable::shutting_down()))?;

        let key = ContainerKey {
            size: kind.size,
            allows_set_id: kind.allows_set_id,
        };
        let backend = inner.pool.backend();
        let sandbox = SandboxKey {
            network: true,
            ..backend.key(kind.source(), kind.size.memory_kb)
        };
        let mut handle = backend
            .create(&sandbox, Some(key))
            .await
            .inspect_err(|_| inner.health.doubt())
            .map_err(io::Error::other)?;
        let id = handle.id.clone();
        let (reader, writer) = handle.link.take_streams();
        let (connection, upcalls, transfer) = Connection::new(reader, writer, Side::Client);

        // The container is removed when its connection ends or `end` is cancelled. The guard does
        // that also if the listing fails.
        let end = inner.closing.child_token();
        let guard = end.clone().drop_guard();
        tokio::spawn({
            let end = end.clone();
            let pool = inner.pool.clone();
            async move {
                end.run_until_cancelled(transfer).await;
                end.cancel();
                pool.backend().remove(handle).await;
            }
        });

        let Kind {
            image, layer, size, ..
        } = kind;
        let listing = match &layer {
            Some(layer) => Arc::clone(&layer.listing),
            None => {
                let shared = inner.shared_listing(&image.id);
                let listed =
                    shared.get_or_try_init(|| within(DISK_TIMEOUT, list_image(&connection)));
                Arc::clone(listed.await?)
            }
        };

        Ok(ContainerHandle {
            id,
            image: image.id,
            size: size.into(),
            first_memory_kb: size.memory_kb,
            pool: inner.pool.clone(),
            connection,
            upcalls: Some(upcalls),
            listing,
            end,
            closing: inner.closing.clone(),
            _layer: layer,
            _guard: guard,
        })
    }
}

impl Inner {
    /// Returns the place for the listing of an image, which the first of its containers fills.
    fn shared_listing(&self, image: &str) -> SharedListing {
        let mut listings = self.listings.lock().unwrap_or_else(PoisonError::into_inner);
        let index = listings.iter().position(|(other, _)| other == image);
        let entry = index.and_then(|index| listings.remove(index));
        let listing = entry.map(|(_, listing)| listing).unwrap_or_default();

        listings.push_front((image.to_owned(), Arc::clone(&listing)));
        listings.truncate(LISTINGS);
        listing
    }
}

/// Removes the oldest spares beyond their bounds.
fn remove_surplus(spares: &mut VecDeque<Spare>) {
    let ordinary = spares.iter().filter(|spare| !spare.stands_by()).count();
    for _ in SPARES..ordinary {
        if let Some(oldest) = spares.iter().position(|spare| !spare.stands_by()) {
            spares.remove(oldest);
        }
    }
    spares.drain(..spares.len().saturating_sub(SPARES + STANDBY));
}

/// Returns whether a session may stay with an earlier build of its image. Of Quorun's own images,
/// that applies only to earlier versions: a session leaves the base image, and a build that has
/// lost its name may have been one.
fn may_stay_with(build: &Build, image: &str) -> bool {
    let may_be_base =
        build.names().next().is_none() || build.names().any(|name| own_images::is_base(name));
    !(own_images::is_own(image) && may_be_base)
}

/// Lists an image. A container that is in use cannot tell any more which files its programs have
/// removed.
async fn list_image(unused: &Connection) -> io::Result<Arc<Listing>> {
    let mut channel = unused.open(&Call::ListImage).await?;
    let mut listing = HashMap::new();
    let mut size = 0;
    while size < MAX_LISTING {
        let directories: Vec<ImageDirectory> = channel.receiver.reply().await?;
        if directories.is_empty() {
            return Ok(Arc::new(listing));
        }
        for mut directory in directories {
            size += directory.path.len() + directory.names.len() + 128;
            listing.insert(std::mem::take(&mut directory.path), directory);
        }
    }
    Err(io::Error::other("the image has too many files"))
}
