//! Pool of sandboxes that are ready for jobs.
//!
//! - [`state`] holds the state of the pool and makes the decisions. It is plain data.
//! - [`config`] holds the configuration of the pool.
//! - [`sandbox`] describes the sandboxes and their owners.
//! - [`demand`] records the recent demand.
//! - [`lease`] assigns a sandbox to a job. If the lease is dropped, the sandbox is discarded.
//! - [`discard`] lists the reasons for discarding sandboxes.
//!
//! Sandboxes are created and removed in tasks of the pool, never in the task of a job. A job that
//! is abandoned therefore leaves no partly created container behind.

mod config;
mod demand;
mod discard;
mod lease;
mod sandbox;
mod state;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::Instant;

use quorun_opaque::OpaqueArc;
use tokio::sync::{Notify, oneshot};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use self::config::PoolConfig;
pub use self::discard::DiscardReason;
pub use self::lease::Lease;
use self::lease::{Delivery, SandboxRequest};
pub use self::sandbox::Owner;
use self::sandbox::Sandbox;
use self::state::{Decision, PoolState};
use crate::backend::Backend;
use crate::types::{CreateError, SandboxHandle, SandboxKey};

/// Handle to the pool. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Pool {
    shared: OpaqueArc<Shared>,
}

#[derive(Debug)]
struct Shared {
    backend: Box<dyn Backend>,
    config: RwLock<Arc<PoolConfig>>,
    state: Mutex<PoolState>,
    /// Signals a change to the jobs that wait for a sandbox.
    changed: Notify,
    /// Signals that [`Pool::maintain`] has something to do.
    work: Notify,
    /// Signals that a warden has failed to start.
    warden_failed: Notify,
    tasks: TaskTracker,
    closing: CancellationToken,
}

/// Receiver of a sandbox that a job has ordered.
type OrderedSandbox = oneshot::Receiver<Result<Delivery, CreateError>>;

impl Pool {
    pub(crate) fn new(backend: Box<dyn Backend>, config: PoolConfig) -> Self {
        let state = PoolState::new(&config, Instant::now());
        Self {
            shared: OpaqueArc::new(Shared {
                backend,
                config: RwLock::new(Arc::new(config)),
                state: Mutex::new(state),
                changed: Notify::new(),
                work: Notify::new(),
                warden_failed: Notify::new(),
                tasks: TaskTracker::new(),
                closing: CancellationToken::new(),
            }),
        }
    }

    /// Returns the back end that makes its sandboxes.
    pub fn backend(&self) -> &(dyn Backend + 'static) {
        &*self.shared.backend
    }

    /// Returns the current configuration.
    pub fn config(&self) -> Arc<PoolConfig> {
        let config = self.shared.config.read();
        Arc::clone(&config.unwrap_or_else(PoisonError::into_inner))
    }

    /// Replaces the list of kinds that are kept warm. Idle sandboxes of kinds that are no longer on
    /// it are removed at once.
    pub fn keep_warm(&self, kinds: Vec<SandboxKey>) {
        let old = self.config();
        if old.kinds == kinds {
            return;
        }
        let new = Arc::new(PoolConfig {
            capacity: PoolConfig::capacity(old.slots, kinds.len()),
            kinds,
            ..*old
        });

        let mut to_remove = Vec::new();
        {
            let mut state = self.state();
            for key in old.kinds.iter().filter(|key| !new.kinds.contains(key)) {
                state.stop_keeping_warm(key, &mut to_remove);
            }
            // The pool's state is locked, so nobody decides by the old configuration at the same
            // time.
            *self
                .shared
                .config
                .write()
                .unwrap_or_else(PoisonError::into_inner) = new;
        }
        self.remove_all(to_remove);
        self.shared.changed.notify_waiters();
        self.shared.work.notify_one();
    }

    /// Removes the idle sandboxes of an image, and forgets the demand for them.
    pub fn retire(&self, image: &str) {
        let mut to_remove = Vec::new();
        self.state().retire(image, &mut to_remove);
        self.remove_all(to_remove);
    }

    /// Removes all idle sandboxes, which are then made anew.
    pub fn discard_idle(&self) {
        let to_remove = self.state().clear();
        self.remove_all(to_remove);
    }

    fn state(&self) -> MutexGuard<'_, PoolState> {
        // No code panics while it holds the lock. If it did, the counts might be off by one, which
        // is harmless.
        self.shared
            .state
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a sandbox for a job of this owner, a warm one if possible. The future can be dropped
    /// while it waits.
    pub async fn acquire(&self, key: &SandboxKey, owner: &Owner) -> Result<Lease, CreateError> {
        let mut request = SandboxRequest::new(self, key);
        let mut ordered: Option<OrderedSandbox> = None;
        loop {
            let changed = self.shared.changed.notified();
            tokio::pin!(changed);
            // From here on, no change is missed.
            changed.as_mut().enable();
            if self.shared.closing.is_cancelled() {
                return Err(CreateError::Unreachable("the node is shutting down".into()));
            }

            let mut to_remove = Vec::new();
            let decision = {
                let mut state = self.state();
                let config = self.config();
                let now = Instant::now();
                let has_ordered = request.order.is_some();
                let decision = state.decide(key, owner, has_ordered, &config, now, &mut to_remove);
                match &decision {
                    Decision::Take(sandbox) => request.counted = sandbox.is_counted(),
                    Decision::Create(order) => request.order = Some(*order),
                    Decision::Wait => {}
                }
                decision
            };
            self.remove_all(to_remove);

            match decision {
                Decision::Take(sandbox) => {
                    // If this sandbox is of a kind that is kept warm, its replacement is created
                    // while it is in use.
                    self.shared.work.notify_one();
                    return Ok(self.lease(*sandbox));
                }
                Decision::Create(order) => ordered = Some(self.create_for_job(key, order)),
                Decision::Wait => {}
            }

            let delivered = async {
                match &mut ordered {
                    Some(ordered) => ordered.await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                delivered = delivered => {
                    let mut delivery = delivered.unwrap_or_else(|_| Err(creation_abandoned()))?;
                    let Some(mut lease) = delivery.0.take() else {
                        return Err(creation_abandoned());
                    };
                    lease.count_as_demand();
                    request.counted = true;
                    return Ok(lease);
                }
                // Another sandbox may become free before the ordered one is ready.
                () = changed => {}
            }
        }
    }

    fn lease(&self, sandbox: Sandbox) -> Lease {
        Lease {
            sandbox: Some(sandbox),
            pool: self.clone(),
        }
    }

    /// Creates a sandbox for a job that waits for it. If the job does not take it, the pool keeps
    /// the sandbox.
    fn create_for_job(&self, key: &SandboxKey, order: u64) -> OrderedSandbox {
        let (sender, receiver) = oneshot::channel();
        self.create(key.clone(), Some((order, sender)));
        receiver
    }

    /// Creates a sandbox that the pool's state already counts as being created.
    fn create(
        &self,
        key: SandboxKey,
        order: Option<(u64, oneshot::Sender<Result<Delivery, CreateError>>)>,
    ) {
        let pool = self.clone();
        let (order, sender) = order.unzip();
        self.shared.tasks.spawn(async move {
            let answer = match pool.shared.backend.create(&key, None).await {
                Ok(handle) => {
                    let sandbox = pool
                        .state()
                        .add_created(&key, order, handle, Instant::now());
                    sandbox.map(|sandbox| Ok(Delivery(Some(pool.lease(sandbox)))))
                }
                Err(error) => {
                    let mut state = pool.state();
                    let new = !state.is_failing(&key);
                    if matches!(error, CreateError::Warden(_)) {
                        pool.shared.warden_failed.notify_one();
                    }
                    if state.creation_failed(&key, order, Instant::now()) {
                        Some(Err(error))
                    } else {
                        // Whoever keeps an image warm reports that it is missing.
                        if new && !matches!(error, CreateError::ImageMissing(_)) {
                            tracing::warn!(key.image, key.memory_kb, "{error}");
                        }
                        None
                    }
                }
            };

            if let (Some(answer), Some(sender)) = (answer, sender) {
                // If the job no longer waits, the sandbox returns to the pool when the answer is
                // dropped.
                let _ = sender.send(answer);
            }
            pool.shared.changed.notify_waiters();
            pool.shared.work.notify_one();
        });
    }

    /// Returns when a warden has failed to start, also one that no job waits for.
    pub(crate) async fn warden_failed(&self) {
        self.shared.warden_failed.notified().await;
    }

    /// Removes a sandbox in the background.
    pub fn remove(&self, handle: SandboxHandle) {
        let pool = self.clone();
        self.shared.tasks.spawn(async move {
            pool.shared.backend.remove(handle).await;
        });
    }

    fn remove_all(&self, to_remove: Vec<SandboxHandle>) {
        for handle in to_remove {
            self.remove(handle);
        }
    }

    /// Runs background work to its end, even if the job that it belongs to is dropped. A shutdown
    /// waits for it.
    pub fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.shared.tasks.spawn(work);
    }

    /// Maintains the pool once: removes sandboxes that have ended or are not needed, and creates
    /// missing ones.
    pub fn maintain(&self, now: Instant) {
        let mut to_remove = Vec::new();
        let mut missing = Vec::new();
        if !self.shared.closing.is_cancelled() {
            let mut state = self.state();
            let config = self.config();
            let config = &*config;
            state.shrink(config, now, &mut to_remove);
            state.renew(config, now);
            while let Some(key) = state.grow(config, now, &mut to_remove) {
                missing.push(key);
            }
            state.remove_unused(config, now);
        }
        self.remove_all(to_remove);
        for key in missing {
            self.create(key, None);
        }
        if self.shared.backend.has_leftovers() {
            let pool = self.clone();
            self.spawn(async move { pool.shared.backend.retry_removals().await });
        }
    }

    /// Returns whether the shutdown has begun.
    pub fn is_closed(&self) -> bool {
        self.shared.closing.is_cancelled()
    }

    /// Waits until the shutdown begins.
    pub async fn closed(&self) {
        self.shared.closing.cancelled().await;
    }

    /// Waits until [`maintain`](Self::maintain) has something to do.
    pub async fn work(&self) {
        self.shared.work.notified().await;
    }

    /// Allows immediate retries of everything that failed, because the engine is available again.
    pub fn reset_backoff(&self) {
        self.state().reset_backoff();
        self.shared.work.notify_one();
    }

    /// Returns the number of sandboxes by state, and the number discarded since startup, in total
    /// and by reason.
    pub fn counts(&self) -> BTreeMap<String, u64> {
        self.state().counts()
    }

    /// Removes every sandbox and waits until they are gone.
    pub async fn close(&self) {
        self.shared.closing.cancel();
        self.shared.changed.notify_waiters();
        let idle = self.state().clear();
        self.remove_all(idle);
        // This also removes busy sandboxes. Their jobs notice it.
        self.shared.backend.remove_all().await;
        self.shared.tasks.close();
        self.shared.tasks.wait().await;

        // These sandboxes were being created in the meantime.
        let late = self.state().clear();
        for handle in late {
            self.shared.backend.remove(handle).await;
        }
        self.shared.backend.remove_all().await;
    }
}

fn creation_abandoned() -> CreateError {
    CreateError::Other("making it was given up".into())
}
