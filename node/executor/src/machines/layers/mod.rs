//! Layers: large checkpoints from which sessions start, as images on this node's engine.
//!
//! A layer serves every checkpoint that still has most of its segments. The warden restores only the
//! difference. Layers are a cache that ends with the node's process, and the checkpoint stays the truth.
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

use quorun_ledger::FileHash;
use quorun_ledger::checkpoint::Checkpoint;

use self::archive::Plan;
use super::machine::{DISK_TIMEOUT, Listing, within};
use super::supply::MachineSpec;
use crate::backends::docker::Docker;

/// Bytes of content that take as long to restore as one byte of records. A path has about 100 of those.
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
    /// List of its topmost folders.
    folders: Option<String>,
    bytes: u64,
    used: Mutex<Instant>,
    has_failed: AtomicBool,
    /// Present if it is for jobs. It has no costs then, and so serves no machine.
    for_jobs: Option<Arc<for_jobs::Surroundings>>,
}

#[derive(Debug)]
pub(super) struct Layers {
    max_bytes: u64,
    all: Mutex<Vec<Arc<Layer>>>,
    /// Held while a layer is made. Equal checkpoints get the same one.
    turns: [tokio::sync::Mutex<()>; 4],
}

fn costs(checkpoint: &Checkpoint) -> Costs {
    let stored = checkpoint.segments.iter().filter_map(|segment| {
        let file = segment.content.stored()?;
        let records = file.size.saturating_sub(segment.records_at);
        Some((file.hash, file.size + RECORD_COST * records))
    });
    stored.collect()
}

impl Layer {
    /// Returns the list of its folders, unless they are those of the session's environment, which is
    /// like an image anyway.
    pub(super) fn own_folders(&self, spec: &MachineSpec) -> Option<String> {
        let is_own = |hash: &FileHash| {
            self.costs.contains_key(hash) && !spec.environment_files.contains(hash)
        };
        if spec
            .checkpoint
            .stored_files()
            .any(|file| is_own(&file.hash))
        {
            self.folders.clone()
        } else {
            None
        }
    }

    /// Keeps further machines from using it.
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

    /// Returns the layer that saves most of a restore, and whether a new one would pay.
    fn best(&self, spec: &MachineSpec, image: &str, wanted: &Costs) -> (Option<Arc<Layer>>, bool) {
        let all = self.all();
        let fitting = all
            .iter()
            .filter(|layer| layer.base == image && layer.owner == spec.owner)
            .filter_map(|layer| {
                let shared = layer
                    .costs
                    .iter()
                    .filter(|(hash, _)| wanted.contains_key(hash));
                let saved: u64 = shared.map(|(_, cost)| cost).sum();
                (2 * saved > layer.costs.values().sum()).then_some((saved, layer))
            });
        let best = fitting.max_by_key(|(saved, _)| *saved);
        let total: u64 = wanted.values().sum();
        let rest = total.saturating_sub(best.map_or(0, |(saved, _)| saved));
        let usable = best
            .map(|(_, layer)| layer)
            .filter(|layer| !layer.has_failed());
        (usable.cloned(), rest >= LEAST_COST.max(total / 4))
    }

    /// Returns the layer for a machine on the image with this ID, which it makes first if that pays.
    pub(super) async fn provide(
        &self,
        docker: &Docker,
        spec: &MachineSpec,
        image: &str,
        listing: impl Future<Output = io::Result<Arc<Listing>>>,
    ) -> io::Result<Option<Arc<Layer>>> {
        let wanted = costs(&spec.checkpoint);
        let (mut best, pays) = self.best(spec, image, &wanted);
        if pays && spec.is_starting_point && self.max_bytes > 0 {
            let largest = wanted.values().max().copied().unwrap_or(0);
            let turn = &self.turns[(largest % 251) as usize % self.turns.len()];
            let _turn = within(DISK_TIMEOUT, async { Ok(turn.lock().await) }).await?;
            if self.best(spec, image, &wanted).1 {
                let layer = self.make(docker, spec, image, listing.await?).await;
                self.all().push(Arc::new(layer));
            }
            best = self.best(spec, image, &wanted).0;
        }
        Ok(best.inspect(|layer| *layer.used() = Instant::now()))
    }

    async fn make(
        &self,
        docker: &Docker,
        spec: &MachineSpec,
        image: &str,
        listing: Arc<Listing>,
    ) -> Layer {
        let mut layer = Layer {
            name: String::new(),
            base: image.to_owned(),
            listing: Arc::clone(&listing),
            owner: spec.owner.clone(),
            costs: costs(&spec.checkpoint),
            folders: None,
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
            layer.folders.clone_from(&plan.folders);
            let pieces = plan.pieces(&spec.files, segments);
            layer.name = docker.add_layer(image, plan.size, pieces).await?;
            layer.bytes = plan
                .size
                .max(docker.layer_size(&layer.name).await.unwrap_or(0));
            Ok(())
        };
        if let Err(error) = within(DISK_TIMEOUT, Box::pin(making)).await {
            layer.fail(&error);
        }
        layer
    }

    /// Removes the layers that are old or surplus, the least recently used first. Those of machines stay.
    /// `give_up` drops the spare machines and the warm sandboxes of a layer.
    pub(super) async fn trim(&self, docker: &Docker, give_up: impl Fn(&str)) {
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
            if bytes <= self.max_bytes && count <= MAX_LAYERS && layer.used().elapsed() < kept_for {
                continue;
            }
            if layer.for_jobs.is_some() && layer.used().elapsed() < LEAST_KEPT_FOR {
                continue;
            }
            give_up(&layer.name);
            {
                let mut known = self.all();
                // The list and this loop have it.
                if Arc::strong_count(&layer) > 2 {
                    continue;
                }
                known.retain(|other| !Arc::ptr_eq(other, &layer));
            }
            if layer.name.is_empty() || docker.remove_image(&layer.name).await {
                bytes -= layer.bytes;
                count -= 1;
            } else {
                self.all().push(layer);
            }
        }
    }
}
