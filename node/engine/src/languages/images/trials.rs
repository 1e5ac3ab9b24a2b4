//! Trials of the languages on a native node.
//!
//! A command on the machine does not show that a language works: its compiler can lack the dialect.
//! The node therefore runs each language's example once, in the background. Meanwhile it offers the
//! language, and a job waits for the trial of its own language only.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorun_executor::deadline::Step;
use quorun_executor::{PULL_TIMEOUT, Presence, Trial};
use tokio::sync::OnceCell;

use super::{ImageManager, Inner, Target};

type Results = BTreeMap<String, Arc<OnceCell<Trial>>>;

/// Results of the trials, by [`Target::needs`].
#[derive(Default)]
pub(super) struct Trials {
    results: Mutex<Results>,
    /// Held by the task that tries all languages.
    turn: tokio::sync::Mutex<()>,
}

impl Trials {
    fn results(&self) -> MutexGuard<'_, Results> {
        self.results.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the result of a language's trial, if that has ended.
    pub(super) fn result(&self, needs: &str) -> Option<Trial> {
        self.results().get(needs)?.get().cloned()
    }

    pub(super) fn forget_all_but(&self, targets: &[Target]) {
        self.results()
            .retain(|needs, _| targets.iter().any(|target| target.needs == *needs));
    }
}

impl ImageManager {
    /// Returns whether this node has the native executor.
    pub(crate) fn is_native(&self) -> bool {
        self.inner.executor.is_native()
    }

    /// Tries the untried languages and determines their versions, one at a time in a separate task.
    pub(super) fn try_all(&self, targets: Vec<Target>) {
        let inner = self.inner.clone();
        tokio::spawn(async move {
            let Ok(_turn) = inner.trials.turn.try_lock() else {
                return;
            };
            for target in &targets {
                if inner.try_once(target).await.is_none() {
                    let _permit = inner.version_lock.lock().await;
                    inner.determine_version(&target.language).await;
                }
            }
        });
    }

    /// Returns why a language does not work here, if this is a native node. Waits for its trial.
    pub(crate) async fn native_failure(&self, needs: &str) -> Option<String> {
        if !self.is_native() || self.inner.trials.result(needs) == Some(Trial::Passed) {
            return None;
        }
        let inner = self.inner.clone();
        let targets = inner.targets(&inner.registry.current());
        let target = targets.into_iter().find(|target| target.needs == needs)?;

        // In a separate task, the trial does not count as the job's work.
        let _step = Step::begin(PULL_TIMEOUT);
        let trial = tokio::spawn(async move { inner.try_once(&target).await });
        trial.await.ok().flatten()
    }
}

impl Inner {
    /// Returns why a language does not work. A trial that this node cannot run is repeated later.
    async fn try_once(&self, target: &Target) -> Option<String> {
        if let Presence::Missing(reason) = self.executor.presence(&target.language).await {
            return Some(reason);
        }

        let needs = target.needs.clone();
        let result = Arc::clone(self.trials.results().entry(needs).or_default());
        let is_new = !result.initialized();
        let trial = result.get_or_try_init(|| self.executor.try_example(&target.language));
        let Ok(Trial::Failed(reason)) = trial.await else {
            return None;
        };
        if is_new {
            self.wake.notify_one();
        }
        Some(reason.clone())
    }
}
