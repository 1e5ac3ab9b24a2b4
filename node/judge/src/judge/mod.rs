//! Executor, which runs jobs and returns their results.

mod blame;
mod execution;
mod images;
mod template_trial;
mod trials;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use quorun_metrics::Histogram;
use quorun_model::Limits;
use quorun_sandbox::backend::Backend;
use quorun_sandbox::backends::docker::Docker;
use quorun_sandbox::backends::native;
use quorun_sandbox::backends::native::Native;
use quorun_sandbox::backends::process::Processes;
use quorun_sandbox::containers::ContainerSupply;
use quorun_sandbox::health::{Health, HealthState};
use quorun_sandbox::options::{Kind, Options};
use quorun_sandbox::pool::{Pool, PoolConfig};
use quorun_sandbox::probe::probe_when_in_doubt;
use quorun_sandbox::types::SandboxKey;
use tokio::sync::watch;

pub use self::execution::JobStreams;
pub use self::trials::Trial;
use self::trials::Trials;
use crate::judging::Bytecode;
use crate::running::artefacts::Artefacts;
use crate::running::compiling::{Compilations, Servers};
use crate::running::program::WarmStarts;
use crate::running::runner::ProgramRunner;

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
pub struct Judge {
    runner: ProgramRunner,
    machines: ContainerSupply,
    bytecode: Bytecode,
    trials: Trials,
}

/// Creates an executor. The returned future monitors the engine and maintains the sandboxes until
/// [`Judge::shutdown`], and must be polled throughout. Both need a tokio runtime. The engine
/// does not have to be running yet.
///
/// # Errors
///
/// Returns an error if the settings are invalid or if the data folder cannot be written.
#[expect(
    clippy::needless_pass_by_value,
    reason = "options are given away, as to every component"
)]
pub fn start(options: Options) -> Result<(Judge, BoxFuture<'static, ()>), Error> {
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
                isolation = proof.isolation.name(),
                landlock = proof.landlock,
                "the guards of the native executor hold"
            );
            if let Some(lack) = proof.explain_lack_of_namespaces() {
                tracing::warn!("{lack}");
            }
            for limit in native::low_limits(&Limits::default()) {
                tracing::warn!("{limit}");
            }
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

/// Counterpart of [`start`] with a simulated engine.
///
/// # Errors
/// Returns an error if the data folder cannot be written.
#[cfg(feature = "simulation")]
pub fn start_simulated(
    engine: &quorun_sandbox::simulation::SimulatedEngine,
    options: &Options,
) -> Result<(Judge, BoxFuture<'static, ()>), Error> {
    start_with(Backend::Simulated(engine.connect()), options)
}

/// Like [`start`], with a backend in place of the one that the options name.
fn start_with(
    backend: Backend,
    options: &Options,
) -> Result<(Judge, BoxFuture<'static, ()>), Error> {
    let folder = options.data_dir.join("artefacts");
    let artefacts = Artefacts::open(folder.clone(), options.artefact_bytes)
        .map_err(|source| Error::Folder { folder, source })?;
    let expiry = artefacts.clone().expire(options.artefacts_kept_for);
    let config = pool_config(&backend, options);
    let health = HealthState::new();
    let pool = Pool::new(backend, config);

    let has_hooks =
        options.kind == Kind::Docker || options.kind == Kind::Native && native::has_hooks();
    // A template pays off with its second program.
    let has_templates = options.templates
        && matches!(options.kind, Kind::Docker | Kind::Native)
        && options.max_jobs_per_sandbox != Some(1);
    let servers = has_templates.then(|| Servers::new(pool.clone()));
    let warm_starts = WarmStarts {
        zygotes: (options.zygotes && has_hooks).then(AtomicU64::default),
        forks: has_templates.then(AtomicU64::default),
        has_hooks,
        unfit: Default::default(),
        has_changed_python: false.into(),
    };

    let executor = Judge {
        machines: ContainerSupply::new(pool.clone(), health.clone(), options),
        runner: ProgramRunner::new(pool, artefacts, servers, health, warm_starts, options),
        bytecode: Bytecode::default(),
        trials: Trials::default(),
    };
    let keep_up = executor.clone().keep_up();
    let upkeep = Box::pin(async {
        tokio::select! {
            () = keep_up => {}
            () = expiry => {}
        }
    });
    Ok((executor, upkeep))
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

impl Judge {
    /// Returns the isolation of its sandboxes, if they are native.
    #[must_use]
    pub fn native_isolation(&self) -> Option<native::Isolation> {
        Some(self.runner.pool.backend().native()?.isolation)
    }

    async fn keep_up(self) {
        let ProgramRunner { pool, health, .. } = &self.runner;
        tokio::select! {
            () = pool.closed() => {}
            () = self.maintain() => {}
            () = self.sweep() => {}
            () = self.repeat_failed_trials() => {}
            () = self.machines.tidy() => {}
            () = probe_when_in_doubt(pool, health) => {}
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
            self.runner.pool.backend().remove_orphans().await;
        }
    }

    /// Checks that the engine answers, and keeps sandboxes warm. Never returns.
    async fn maintain(&self) {
        let ProgramRunner { pool, health, .. } = &self.runner;
        let mut is_swept = false;
        let mut repairs = 0;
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
                    // The warm sandboxes were in the folder that is gone.
                    let now = pool.backend().native().map_or(0, Native::repairs);
                    if std::mem::replace(&mut repairs, now) != now {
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

    /// Returns the compiled programs, which the node shares with others.
    #[must_use]
    pub const fn compilations(&self) -> &Compilations {
        &self.runner.compilations
    }

    /// Returns the executor's current health and all further changes.
    #[must_use]
    pub fn health(&self) -> watch::Receiver<Health> {
        self.runner.health.subscribe()
    }

    /// Asks for a probe of whether this node can run jobs.
    pub fn doubt(&self) {
        self.runner.health.doubt();
    }

    /// Removes the sandboxes that another node left on this node's engine, up to and including
    /// `incarnation`. The caller must know that this incarnation is lost. Sandboxes that cannot be
    /// removed are left to that node's next incarnation.
    pub fn remove_orphans_of(&self, node: u64, incarnation: u64) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.runner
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
        let mut counts = self.runner.pool.counts();
        counts.insert("sessions".to_owned(), self.machines.count() as u64);
        if let Some(zygotes) = &self.runner.warm_starts.zygotes {
            counts.insert("zygotes".to_owned(), zygotes.load(Ordering::Relaxed));
        }
        if let Some(forks) = &self.runner.warm_starts.forks {
            counts.insert("forks".to_owned(), forks.load(Ordering::Relaxed));
        }
        counts
    }

    /// Returns the source of machines for sessions.
    #[must_use]
    pub const fn containers(&self) -> &ContainerSupply {
        &self.machines
    }

    /// Returns the distribution of the times that jobs waited for a sandbox.
    #[must_use]
    pub fn waits(&self) -> &Histogram {
        &self.runner.waits
    }

    /// Kills and removes every sandbox of this node and incarnation. Running jobs end with
    /// [`Unavailable`](crate::Unavailable), and no further jobs can run.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.runner.health.shut_down();
            self.machines.close().await;
            self.runner.pool.close().await;
        })
    }
}
