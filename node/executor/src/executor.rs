//! Executor, which runs jobs and returns their results.

mod execution;
mod probe;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use quorun_metrics::Histogram;
use tokio::sync::watch;

pub use self::execution::JobStreams;
use crate::artefacts::Artefacts;
use crate::backend::Backend;
use crate::backend_types::SandboxKey;
use crate::compiling::{Compilations, Servers};
use crate::docker::Docker;
use crate::health::{Health, HealthState};
use crate::judging::calls::bytecode::Bytecode;
use crate::machines::MachineSupply;
use crate::native::{self, Native};
use crate::options::{Kind, Options};
use crate::pool::{Pool, PoolConfig};
use crate::process::Processes;
use crate::sandboxes::Sandboxes;
use crate::slots::Slots;

/// Interval between checks of the engine.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Longest pause between two searches for the sandboxes of earlier incarnations. One search is not
/// enough: the engine may still be creating a container that a killed process has asked for.
const MAX_SWEEP_PAUSE: Duration = Duration::from_secs(600);

/// Reason why an executor cannot start.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The settings are wrong.
    #[error("{0}")]
    InvalidOptions(String),
    /// This machine cannot confine programs.
    #[error("the native executor cannot run here: {0}")]
    Unguarded(String),
    /// The data folder cannot be used.
    #[error("preparing the sandboxes below {folder}: {source}")]
    Folder {
        /// Path of the folder.
        folder: std::path::PathBuf,
        /// Cause of the error.
        source: std::io::Error,
    },
}

/// Handle that runs jobs. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Executor {
    pub(crate) sandboxes: Sandboxes,
    pub(crate) slots: Slots,
    /// The core of each slot, if slots are pinned.
    cores: Arc<[String]>,
    machines: MachineSupply,
    /// Number of runs that began in an interpreter started in advance, or `None` if this feature is
    /// off. Each test case counts as a run.
    zygotes: Option<Arc<AtomicU64>>,
    /// Number of runs whose program was forked from a template, or `None` if this feature is off.
    forks: Option<Arc<AtomicU64>>,
    bytecode: Bytecode,
}

/// Creates an executor. The returned future monitors the engine and maintains the sandboxes until
/// [`Executor::shutdown`], and must be polled throughout. Both need a tokio runtime. The engine
/// does not have to be running yet.
///
/// # Errors
///
/// Returns an error if the settings are invalid or if the data folder cannot be written.
#[expect(
    clippy::needless_pass_by_value,
    reason = "options are given away, as to every component"
)]
pub fn start(options: Options) -> Result<(Executor, BoxFuture<'static, ()>), Error> {
    if options.slots == 0 {
        return Err(Error::InvalidOptions(
            "an executor needs at least one slot".into(),
        ));
    }
    let backend = match options.kind {
        Kind::Docker => {
            let docker = Docker::new(
                &options.labels,
                options.cpus_per_sandbox,
                options.runtime.clone(),
                options.data_dir.clone(),
            );
            Backend::Docker(Box::new(docker.map_err(Error::InvalidOptions)?))
        }
        _ if options.runtime.is_some() => {
            return Err(Error::InvalidOptions(
                "an executor without containers has no runtimes".into(),
            ));
        }
        Kind::Native => {
            let (native, proof) = Native::new(&options).map_err(Error::Unguarded)?;
            tracing::info!(
                landlock = proof.landlock,
                "the guards of the native executor hold"
            );
            Backend::Process(Processes::native(native))
        }
        Kind::Process => {
            tracing::warn!(
                "the process executor does NOT isolate: programs run with all rights of this user, on this machine; use it \
                 for trusted code and tests only"
            );
            Backend::Process(
                Processes::new(&options.data_dir).map_err(|source| Error::Folder {
                    folder: options.data_dir.clone(),
                    source,
                })?,
            )
        }
        Kind::Noop => {
            tracing::warn!(
                "the no-op executor executes NOTHING: every job is accepted without being run; use it only to measure the \
                 cluster around it"
            );
            Backend::Noop
        }
    };
    start_with(backend, &options)
}

/// Like [`start`], with a backend in place of the one that the options name.
pub(crate) fn start_with(
    backend: Backend,
    options: &Options,
) -> Result<(Executor, BoxFuture<'static, ()>), Error> {
    let folder = options.data_dir.join("artefacts");
    let artefacts = Artefacts::open(folder.clone(), options.artefact_bytes)
        .map_err(|source| Error::Folder { folder, source })?;
    let config = pool_config(&backend, options);
    let health = HealthState::new();
    let pool = Pool::new(backend, config);
    let has_hooks =
        options.kind == Kind::Docker || options.kind == Kind::Native && native::has_hooks();
    // A template pays off with its second program.
    let has_templates = options.templates && has_hooks && options.max_jobs_per_sandbox != Some(1);
    let servers = has_templates.then(|| Servers::new(pool.clone()));
    let executor = Executor {
        cores: options.cores.iter().map(u32::to_string).collect(),
        machines: MachineSupply::new(pool.clone(), health.clone(), options),
        sandboxes: Sandboxes::new(pool, artefacts, servers, health),
        slots: Slots::new(options.slots),
        zygotes: (options.zygotes && has_hooks).then(Arc::default),
        bytecode: Bytecode::default(),
        forks: has_templates.then(Arc::default),
    };
    let run = Box::pin(executor.clone().run());
    Ok((executor, run))
}

/// Returns the configuration of the pool. One sandbox of each configured image is always kept warm.
/// There is room for as many additional sandboxes of another kind as all slots can need.
fn pool_config(backend: &Backend, options: &Options) -> PoolConfig {
    let mut kinds: Vec<SandboxKey> = Vec::new();
    // The no-op executor needs no sandboxes.
    let images = options.images.iter();
    for (image, memory_kb) in images.filter(|_| !matches!(backend, Backend::Noop)) {
        let key = backend.key(image, *memory_kb);
        if !kinds.contains(&key) {
            kinds.push(key);
        }
    }
    if let (Backend::Process(_), true) = (backend, kinds.is_empty()) {
        kinds.push(backend.key("", 0));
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

impl Executor {
    async fn run(self) {
        let Sandboxes { pool, health, .. } = &self.sandboxes;
        tokio::select! {
            () = pool.closed() => {}
            () = self.maintain() => {}
            () = self.sweep() => {}
            () = self.machines.tidy() => {}
            () = probe::run(pool, health) => {}
        }
    }

    /// Repeats the search for sandboxes of earlier incarnations. Never returns.
    async fn sweep(&self) {
        let mut health = self.health();
        let mut pause = CHECK_EVERY;
        loop {
            pause = (2 * pause).min(MAX_SWEEP_PAUSE);
            drop(health.wait_for(|health| *health == Health::Ready).await);
            tokio::time::sleep(pause).await;
            self.sandboxes.pool.backend().remove_orphans().await;
        }
    }

    /// Checks that the engine answers, and keeps sandboxes warm. Never returns.
    async fn maintain(&self) {
        let Sandboxes { pool, health, .. } = &self.sandboxes;
        let mut is_swept = false;
        let mut tick = tokio::time::interval(CHECK_EVERY);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                () = pool.work() => {}
                _ = tick.tick() => {
                    let found = match pool.backend().check().await {
                        Ok(()) if health.is_suspended() => continue,
                        Ok(()) => Health::Ready,
                        Err(reason) => Health::NotReady { reason },
                    };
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

    /// Returns a handle whose sandboxes run on the core of a slot, or without one on those of all.
    pub(crate) fn in_slot(&self, slot: Option<usize>) -> Cow<'_, Self> {
        let mut executor = Cow::Borrowed(self);
        if !self.cores.is_empty() {
            let own = slot.and_then(|slot| self.cores.get(slot)).cloned();
            executor.to_mut().sandboxes.cores = Some(own.unwrap_or_else(|| self.cores.join(",")));
        }
        executor
    }

    /// Returns the compiled programs, which the node shares with others.
    #[must_use]
    pub const fn compilations(&self) -> &Compilations {
        &self.sandboxes.compilations
    }

    /// Returns the executor's current health and all further changes.
    #[must_use]
    pub fn health(&self) -> watch::Receiver<Health> {
        self.sandboxes.health.subscribe()
    }

    /// Asks for a probe of whether this node can run jobs.
    pub fn doubt(&self) {
        self.sandboxes.health.doubt();
    }

    /// Removes the sandboxes that another node left on this node's engine, up to and including
    /// `incarnation`. The caller must know that this incarnation is lost. Sandboxes that cannot be
    /// removed are left to that node's next incarnation.
    pub fn remove_orphans_of(&self, node: u64, incarnation: u64) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.sandboxes
                .pool
                .backend()
                .remove_orphans_of(node, incarnation)
                .await;
        })
    }

    /// Returns the number of sandboxes by state: `warm`, `busy`, `starting`, and `sessions` for the
    /// machines of sessions. `discarded` is the
    /// number of sandboxes discarded since startup, with one further entry for each reason, such as
    /// `discarded.worn`. If interpreters are started in advance, `zygotes` is the number of runs
    /// that began in one. If templates are enabled, `forks` is the number of runs whose program was
    /// forked.
    #[must_use]
    pub fn sandboxes(&self) -> BTreeMap<String, u64> {
        let mut counts = self.sandboxes.pool.counts();
        counts.insert("sessions".to_owned(), self.machines.count() as u64);
        if let Some(zygotes) = &self.zygotes {
            counts.insert("zygotes".to_owned(), zygotes.load(Ordering::Relaxed));
        }
        if let Some(forks) = &self.forks {
            counts.insert("forks".to_owned(), forks.load(Ordering::Relaxed));
        }
        counts
    }

    /// Returns the source of machines for sessions.
    #[must_use]
    pub const fn machines(&self) -> &MachineSupply {
        &self.machines
    }

    /// Returns the distribution of the times that jobs waited for a sandbox.
    #[must_use]
    pub fn waits(&self) -> &Histogram {
        &self.sandboxes.waits
    }

    /// Kills and removes every sandbox of this node and incarnation. Running jobs end with
    /// [`Unavailable`](crate::Unavailable), and no further jobs can run.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.sandboxes.health.shut_down();
            self.machines.close().await;
            self.sandboxes.pool.close().await;
        })
    }
}
