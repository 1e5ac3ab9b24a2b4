//! The judge, which runs jobs and returns their results.

mod blame;
mod execution;

mod template_trial;
mod tools;
mod trials;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::future::BoxFuture;
use quorun_metrics::Histogram;
use quorun_model::Capabilities;
use quorun_sandbox::backend::{Backend, StartError};
use quorun_sandbox::containers::ContainerSupply;
use quorun_sandbox::{Health, Options, Sandboxes};
use tokio::sync::watch;

pub use self::execution::JobStreams;
pub use self::trials::TrialResult;
use self::trials::Trials;
use crate::judging::Bytecode;
use crate::running::artefacts::Artefacts;
use crate::running::compiling::{Compilations, Servers};
use crate::running::program::WarmStarts;
use crate::running::runner::ProgramRunner;

/// Handle that runs jobs and judges them. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Judge {
    sandboxes: Sandboxes,
    runner: ProgramRunner,
    bytecode: Bytecode,
    trials: Trials,
}

/// Creates a judge. The returned future maintains its sandboxes until [`Judge::shutdown`], and must be
/// polled throughout. Both need a tokio runtime. A container engine does not have to be running yet.
///
/// # Errors
///
/// Returns an error if the settings are invalid or if the data directory cannot be written.
#[expect(
    clippy::needless_pass_by_value,
    reason = "options are given away, as to every component"
)]
pub fn start(options: Options) -> Result<(Judge, BoxFuture<'static, ()>), StartError> {
    if options.slots == 0 {
        let reason = "a node needs at least one slot";
        return Err(StartError::InvalidOptions(reason.to_owned()));
    }
    start_with(quorun_sandbox::open(&options)?, &options)
}

/// Like [`start`], with a back end in place of the one that the options name.
///
/// # Errors
/// Returns an error if the data directory cannot be written.
pub fn start_with(
    backend: Box<dyn Backend>,
    options: &Options,
) -> Result<(Judge, BoxFuture<'static, ()>), StartError> {
    let directory = options.data_dir.join("artefacts");
    let artefacts = Artefacts::open(directory.clone(), options.artefact_bytes)
        .map_err(|source| StartError::Directory { directory, source })?;
    let expiry = artefacts.clone().expire(options.artefacts_kept_for);
    let declaration = backend.declaration();
    let sandboxes = Sandboxes::new(backend, options);

    // A template pays off with its second program.
    let has_templates =
        options.templates && declaration.has_templates && options.max_jobs_per_sandbox != Some(1);
    let servers = has_templates.then(|| Servers::new(sandboxes.pool.clone()));
    let warm_starts = WarmStarts {
        forks: has_templates.then(AtomicU64::default),
        has_hooks: declaration.has_hooks,
        unfit: Default::default(),
        has_changed_python: false.into(),
    };

    let pool = sandboxes.pool.clone();
    let health = sandboxes.health.clone();
    let judge = Judge {
        sandboxes,
        runner: ProgramRunner::new(pool, artefacts, servers, health, warm_starts, options),
        bytecode: Bytecode::default(),
        trials: Trials::default(),
    };
    let kept = judge.clone();
    let upkeep = Box::pin(async move {
        tokio::select! {
            () = kept.sandboxes.keep_up() => {}
            () = kept.repeat_failed_trials() => {}
            () = expiry => {}
        }
    });
    Ok((judge, upkeep))
}

impl Judge {
    /// Returns the back end of its sandboxes.
    #[must_use]
    pub fn backend(&self) -> &dyn Backend {
        self.sandboxes.pool.backend()
    }

    /// Returns the capabilities of its sandboxes.
    #[must_use]
    pub fn capabilities(&self) -> Capabilities {
        self.runner.capabilities()
    }

    /// Returns the compiled programs, which the node shares with others.
    #[must_use]
    pub const fn compilations(&self) -> &Compilations {
        &self.runner.compilations
    }

    /// Returns the health of its sandboxes and all further changes.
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
        self.backend().remove_orphans_of(node, incarnation)
    }

    /// Returns the number of sandboxes by state: `warm`, `busy`, `starting`, and `sessions` for the
    /// containers of sessions. `discarded` is the
    /// number of sandboxes discarded since startup, with one further entry for each reason, such as
    /// `discarded.worn`. If templates are enabled, `forks` is the number of runs whose program was
    /// forked.
    #[must_use]
    pub fn sandboxes(&self) -> BTreeMap<String, u64> {
        let mut counts = self.runner.pool.counts();
        counts.insert("sessions".to_owned(), self.containers().count() as u64);
        if let Some(forks) = &self.runner.warm_starts.forks {
            counts.insert("forks".to_owned(), forks.load(Ordering::Relaxed));
        }
        counts
    }

    /// Returns the source of containers for sessions.
    #[must_use]
    pub const fn containers(&self) -> &ContainerSupply {
        &self.sandboxes.containers
    }

    /// Returns the distribution of the times that jobs waited for a sandbox.
    #[must_use]
    pub fn waits(&self) -> &Histogram {
        &self.runner.waits
    }

    /// Kills and removes every sandbox of this node and incarnation. Running jobs end with
    /// [`Unavailable`](quorun_sandbox::Unavailable), and no further jobs can run.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        self.sandboxes.close()
    }
}
