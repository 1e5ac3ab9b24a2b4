//! Trials of the languages on a node that uses its machine's toolchains.
//!
//! A command on the machine does not show that a language works: its compiler can lack the dialect.
//! The node therefore runs each language's example once, in the background. Meanwhile it offers the
//! language, and a job waits for the trial of its own language only.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorun_judge::Trial;
use quorun_languages::features::Feature;
use quorun_model::Language;
use quorun_proto::v1::FeatureReport;
use quorun_sandbox::deadline::Step;
use quorun_sandbox::{Ability, PULL_TIMEOUT, Presence};
use tokio::sync::OnceCell;

use super::{FAILED, ImageManager, Inner, PRESENT, Target, UNKNOWN, shortened};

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
    /// Returns whether this node's executor gives an ability.
    pub(crate) fn gives(&self, ability: Ability) -> bool {
        self.inner.executor.kind().gives(ability)
    }

    /// Lets the cluster learn whether this node has withdrawn a feature of a language. The trial
    /// runs first, if it has not.
    pub(crate) fn examine_feature(&self, needs: &str, feature: Feature) {
        let inner = self.inner.clone();
        let targets = inner.targets(&inner.registry.current());
        let Some(target) = targets.into_iter().find(|target| target.needs == needs) else {
            return;
        };
        tokio::spawn(async move {
            let language = inner.as_here(target.language);
            if let Ok(Some(Trial::Failed(_))) = inner.executor.try_feature(&language, feature).await
            {
                inner.wake.notify_one();
            }
        });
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

    /// Returns why a language does not work here, if this node has no images. Waits for its trial.
    pub(crate) async fn toolchain_failure(&self, needs: &str) -> Option<String> {
        if self.gives(Ability::Images) || self.inner.trials.result(needs) == Some(Trial::Passed) {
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
    /// Reports the features of a language in the image with this id.
    pub(super) fn report_features(
        &self,
        language: &Language,
        image_id: &str,
    ) -> Vec<FeatureReport> {
        let reports = Feature::all_of(language).into_iter().map(|feature| {
            let (state, reason) = match self.executor.feature_state(language, image_id, feature) {
                Some(Trial::Passed) => (PRESENT, String::new()),
                Some(Trial::Failed(reason)) => (FAILED, shortened(&reason)),
                None => (UNKNOWN, String::new()),
            };
            FeatureReport {
                name: feature.name().to_owned(),
                state: state.to_owned(),
                reason,
            }
        });
        reports.collect()
    }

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
