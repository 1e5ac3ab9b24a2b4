//! The sandboxes of a node, and their upkeep.

use std::time::{Duration, Instant};

use futures::future::BoxFuture;

use crate::backend::Backend;
use crate::containers::ContainerSupply;
use crate::health::{Health, HealthState};
use crate::options::Options;
use crate::pool::{Pool, PoolConfig};
use crate::probe::probe_when_in_doubt;
use crate::types::{Image, SandboxKey};

/// Interval between checks of the back end.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Longest pause between two searches for the sandboxes of earlier incarnations. One search is not
/// enough: the engine may still be creating a container that a killed process has asked for.
const MAX_SWEEP_PAUSE: Duration = Duration::from_secs(600);

/// The sandboxes of a node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Sandboxes {
    /// The sandboxes for jobs.
    pub pool: Pool,
    /// The containers for sessions.
    pub containers: ContainerSupply,
    /// Whether sandboxes work on this node.
    pub health: HealthState,
}

impl Sandboxes {
    /// Takes an [open](crate::open) back end. No sandbox is made until [`keep_up`](Self::keep_up) is
    /// polled.
    #[must_use]
    pub fn new(backend: Box<dyn Backend>, options: &Options) -> Self {
        let config = pool_config(&*backend, options);
        let pool = Pool::new(backend, config);
        let health = HealthState::default();
        Self {
            containers: ContainerSupply::new(pool.clone(), health.clone(), options),
            pool,
            health,
        }
    }

    /// Monitors the back end and maintains the sandboxes until [`close`](Self::close).
    pub fn keep_up(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            tokio::select! {
                () = self.pool.closed() => {}
                () = self.maintain() => {}
                () = self.sweep() => {}
                () = self.containers.tidy() => {}
                () = probe_when_in_doubt(&self.pool, &self.health) => {}
            }
        })
    }

    /// Sets the images of which one sandbox each is kept warm, with the memory of that sandbox in
    /// KiB. This replaces the previous list.
    pub fn keep_warm(&self, images: &[(String, u64)]) {
        let backend = self.pool.backend();
        if backend.image_store().is_some() {
            self.pool.keep_warm(kinds_of(backend, images));
        }
    }

    /// Removes the idle sandboxes and the unused containers of an image that is no longer used.
    pub fn retire(&self, name: &str, image: &Image) {
        self.pool.retire(name);
        self.containers.retire(&image.id);
    }

    /// Kills and removes every sandbox of this node and incarnation. No further ones can be made.
    pub fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.health.shut_down();
            self.containers.close().await;
            self.pool.close().await;
        })
    }

    /// Repeats the search for sandboxes of earlier incarnations. Never returns.
    async fn sweep(&self) {
        let mut health = self.health.subscribe();
        let mut pause = CHECK_EVERY;
        loop {
            pause = (2 * pause).min(MAX_SWEEP_PAUSE);
            drop(health.wait_for(|health| *health == Health::Ready).await);
            tokio::time::sleep(pause).await;
            self.pool.backend().remove_orphans().await;
        }
    }

    /// Checks that the back end works, and keeps sandboxes warm. Never returns.
    async fn maintain(&self) {
        let Self { pool, health, .. } = self;
        let mut is_swept = false;
        let mut losses = 0;
        let mut tick = tokio::time::interval(CHECK_EVERY);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                () = pool.work() => {}
                () = pool.warden_failed() => health.doubt(),
                _ = tick.tick() => {
                    let found = match pool.backend().check().await {
                        Ok(()) if health.is_suspended() => continue,
                        Ok(()) => Health::Ready,
                        Err(reason) => Health::NotReady { reason },
                    };
                    // The warm sandboxes were in the directory that is gone.
                    let now = pool.backend().losses();
                    if std::mem::replace(&mut losses, now) != now {
                        pool.discard_idle();
                    }

                    let ready = found == Health::Ready;
                    if ready && !is_swept {
                        pool.backend().remove_orphans().await;
                        is_swept = true;
                    }
                    if health.set(found) && ready {
                        pool.reset_backoff();
                    }
                }
            }
            if health.check().is_ok() {
                pool.maintain(Instant::now());
            }
        }
    }
}

/// Returns the distinct keys of the sandboxes for these images and memory limits.
fn kinds_of(backend: &(dyn Backend + 'static), images: &[(String, u64)]) -> Vec<SandboxKey> {
    let mut kinds = Vec::new();
    for (image, memory_kb) in images {
        let key = backend.key(image, *memory_kb);
        if !kinds.contains(&key) {
            kinds.push(key);
        }
    }
    kinds
}

/// Returns the configuration of the pool. One sandbox of each configured image is always kept warm.
/// There is room for as many additional sandboxes of another kind as all slots can need.
fn pool_config(backend: &(dyn Backend + 'static), options: &Options) -> PoolConfig {
    let declaration = backend.declaration();
    let mut kinds = Vec::new();
    if declaration.has_sized_sandboxes {
        kinds = kinds_of(backend, &options.images);
    } else if declaration.runs_programs {
        kinds.push(SandboxKey::default());
    }

    let (max_jobs, renew_after) = match options.max_jobs_per_sandbox {
        Some(max_jobs) => (max_jobs.max(1), max_jobs.max(1)),
        None => (Options::MAX_JOBS_PER_SANDBOX, Options::RENEW_AFTER),
    };
    PoolConfig {
        capacity: PoolConfig::capacity(options.slots, kinds.len()),
        slots: options.slots,
        max_jobs,
        renew_after,
        makers: options.makers.max(1),
        kinds,
    }
}
