//! Layers: large checkpoints from which sessions start, as images on this node's engine.
//!
//! A layer serves every checkpoint that still has most of its segments. The warden restores only
//! the difference. Layers are a cache that ends with the node's process, and the checkpoint stays
//! the truth.
//!
//! The same cache has the layers `for_jobs`, each with the whole `tree` of an environment.

mod archive;
pub(super) mod for_jobs;
mod renames;
mod tree;

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use quorun_model::FileHash;
use quorun_model::checkpoint::Checkpoint;

use self::archive::Plan;
use super::handle::{DISK_TIMEOUT, Listing, within};
use super::supply::ContainerSpec;
use crate::image_store::ImageStore;

/// Bytes of content that take as long to restore as one byte of records. A path has about 100 of
/// those.
const RECORD_COST: u64 = 200;
/// Cost from which a checkpoint gets a layer: 32 MiB, or about 1,600 files.
const LEAST_COST: u64 = 32 << 20;
const MAX_LAYERS: usize = 64;
/// Time for which a layer stays without being used.
const KEPT_FOR: Duration = Duration::from_hours(6);
/// Time for which a layer of jobs stays even in a full cache, because they cannot run without it.
const LEAST_KEPT_FOR: Duration = Duration::from_mins(1);
/// Time after which a layer that has failed is tried again.
const RETRY_AFTER: Duration = Duration::from_mins(30);

/// Stored segments, each with the cost of restoring it.
type Costs = BTreeMap<FileHash, u64>;

#[derive(Debug)]
pub(super) struct Layer {
    /// Name of the image with the layer; empty if that could not be made.
    pub(super) name: String,
    /// ID and listing of the image without it.
    base: String,
    pub(super) listing: Arc<Listing>,
    owner: Option<String>,
    costs: Costs,
    /// List of its topmost directories.
    directories: Option<String>,
    bytes: u64,
    used: Mutex<Instant>,
    has_failed: AtomicBool,
    /// Present if it is for jobs. It has no costs then, and so serves no container.
    for_jobs: Option<Arc<for_jobs::Surroundings>>,
}

#[derive(Debug)]
pub(super) struct Layers {
    max_bytes: u64,
    all: Mutex<Vec<Arc<Layer>>>,
    /// Held while a layer is made. Equal checkpoints get the same one.
    turns: [tokio::sync::Mutex<()>; 4],
}

/// The cache's offer for a checkpoint.
struct Offer {
    /// The layer that saves most of the restore, unless it has failed.
    layer: Option<Arc<Layer>>,
    /// True if so much is left to restore that a new layer would pay.
    new_layer_pays: bool,
}

fn restore_costs(checkpoint: &Checkpoint) -> Costs {
    let stored = checkpoint.segments.iter().filter_map(|segment| {
        let file = segment.content.stored()?;
        let records = file.size.saturating_sub(segment.records_at);
        Some((file.hash, file.size + RECORD_COST * records))
    });
    stored.collect()
}

impl Layer {
    /// Returns the list of its directories, unless they are those of the session's environment, which
    /// is like an image anyway.
    pub(super) fn directories_to_report(&self, spec: &ContainerSpec) -> Option<String> {
        let has_session_files = spec.checkpoint.stored_files().any(|file| {
            self.costs.contains_key(&file.hash) && !spec.environment_files.contains(&file.hash)
        });
        if has_session_files {
            self.directories.clone()
        } else {
            None
        }
    }

    /// Returns the cost that it saves in a restore, or `None` if the checkpoint no longer has most
    /// of the layer.
    fn saved_cost(&self, wanted: &Costs) -> Option<u64> {
        let shared = self
            .costs
            .iter()
            .filter(|(hash, _)| wanted.contains_key(hash));
        let saved: u64 = shared.map(|(_, cost)| cost).sum();
        let total: u64 = self.costs.values().sum();
        if 2 * saved > total { Some(saved) } else { None }
    }

    /// Keeps further containers from using it.
    pub(super) fn fail(&self, error: &io::Error) {
        tracing::warn!(%error, "sessions begin without a layer, and so write all their files");
        self.has_failed.store(true, Ordering::Relaxed);
    }

    fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }

    fn used(&self) -> MutexGuard<'_, Instant> {
        self.used.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Layers {
    pub(super) fn new(max_bytes: u64) -> Self {
        Self {
            max_bytes,
            all: Mutex::default(),
            turns: Default::default(),
        }
    }

    fn all(&self) -> MutexGuard<'_, Vec<Arc<Layer>>> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the bytes of each layer that is on the engine.
    pub(super) fn sizes(&self) -> Vec<u64> {
        let all = self.all();
        let made = all.iter().filter(|layer| !layer.name.is_empty());
        made.map(|layer| layer.bytes).collect()
    }

    /// Finds the best layer for a container on the image with this ID.
    fn find_offer(&self, spec: &ContainerSpec, image: &str, wanted: &Costs) -> Offer {
        let all = self.all();
        let best = all
            .iter()
            .filter(|layer| layer.base == image && layer.owner == spec.owner)
            .filter_map(|layer| Some((layer.saved_cost(wanted)?, layer)))
            .max_by_key(|(saved, _)| *saved);

        // A layer that has failed counts here, so that it is not made again at once.
        let total: u64 = wanted.values().sum();
        let rest = total.saturating_sub(best.map_or(0, |(saved, _)| saved));
        let layer = match best {
            Some((_, layer)) if !layer.has_failed() => Some(Arc::clone(layer)),
            _ => None,
        };
        Offer {
            layer,
            new_layer_pays: rest >= LEAST_COST.max(total / 4),
        }
    }

    /// Returns the layer for a container on the image with this ID, which it makes first if that
    /// pays.
    pub(super) async fn provide(
        &self,
        store: &dyn ImageStore,
        spec: &ContainerSpec,
        image: &str,
        listing: impl Future<Output = io::Result<Arc<Listing>>>,
    ) -> io::Result<Option<Arc<Layer>>> {
        let wanted = restore_costs(&spec.checkpoint);
        let mut offer = self.find_offer(spec, image, &wanted);

        if offer.new_layer_pays && spec.is_starting_point && self.max_bytes > 0 {
            let largest = wanted.values().max().copied().unwrap_or(0);
            let turn = &self.turns[(largest % 251) as usize % self.turns.len()];
            let _turn = within(DISK_TIMEOUT, async { Ok(turn.lock().await) }).await?;

            // Another container may have made the layer meanwhile.
            if self.find_offer(spec, image, &wanted).new_layer_pays {
                let layer = self.make_layer(store, spec, image, listing.await?).await;
                self.all().push(Arc::new(layer));
            }
            offer = self.find_offer(spec, image, &wanted);
        }

        if let Some(layer) = &offer.layer {
            *layer.used() = Instant::now();
        }
        Ok(offer.layer)
    }

    /// Adds the layer of a checkpoint to the engine. If that fails, the layer is marked as failed.
    async fn make_layer(
        &self,
        store: &dyn ImageStore,
        spec: &ContainerSpec,
        image: &str,
        listing: Arc<Listing>,
    ) -> Layer {
        let mut layer = Layer {
            name: String::new(),
            base: image.to_owned(),
            listing: Arc::clone(&listing),
            owner: spec.owner.clone(),
            costs: restore_costs(&spec.checkpoint),
            directories: None,
            bytes: 0,
            used: Instant::now().into(),
            has_failed: AtomicBool::new(false),
            for_jobs: None,
        };

        let segments = &spec.checkpoint.segments;
        let making = async {
            let records = archive::records(&spec.files, segments).await?;
            let plan = tokio::task::spawn_blocking(move || Plan::new(&records, &listing)).await??;
            // A chunk can be in any number of files.
            if plan.size > self.max_bytes.min(spec.disk_bytes) {
                return Err(io::Error::other(
                    "it would exceed --session-layer-cache-mb or the session's disk",
                ));
            }

            layer.directories.clone_from(&plan.directories);
            let pieces = plan.pieces(&spec.files, segments);
            layer.name = store.add_layer(image, plan.size, Box::pin(pieces)).await?;
            layer.bytes = plan
                .size
                .max(store.layer_size(&layer.name).await.unwrap_or(0));
            Ok(())
        };

        if let Err(error) = within(DISK_TIMEOUT, Box::pin(making)).await {
            layer.fail(&error);
        }
        layer
    }

    /// Removes the layers that are old or surplus, the least recently used first. Those of containers
    /// stay. `give_up` drops the spare containers and the warm sandboxes of a layer.
    pub(super) async fn trim(&self, store: &dyn ImageStore, give_up: impl Fn(&str)) {
        let mut all = self.all().clone();
        all.sort_by_cached_key(|layer| *layer.used());
        let mut bytes: u64 = all.iter().map(|layer| layer.bytes).sum();
        let mut count = all.len();

        for layer in all {
            let kept_for = if layer.has_failed() {
                RETRY_AFTER
            } else {
                KEPT_FOR
            };
            let has_room = bytes <= self.max_bytes && count <= MAX_LAYERS;
            if has_room && layer.used().elapsed() < kept_for {
                continue;
            }
            if layer.for_jobs.is_some() && layer.used().elapsed() < LEAST_KEPT_FOR {
                continue;
            }

            give_up(&layer.name);
            if !self.unlist_if_unused(&layer) {
                continue;
            }

            if layer.name.is_empty() || store.remove_image(&layer.name).await {
                bytes -= layer.bytes;
                count -= 1;
            } else {
                self.all().push(layer);
            }
        }
    }

    /// Takes a layer off the list, unless it is in use. Returns whether it has done so.
    fn unlist_if_unused(&self, layer: &Arc<Layer>) -> bool {
        let mut all = self.all();
        // The list and the caller have it.
        if Arc::strong_count(layer) > 2 {
            return false;
        }
        all.retain(|other| !Arc::ptr_eq(other, layer));
        true
    }
}
