//! Trials of the languages on a node that uses its host's toolchains.
//!
//! A command on the host does not show that a language works: its compiler can lack the dialect.
//! The node therefore runs each language's example once, in the background. Meanwhile it offers the
//! language, and a job waits for the trial of its own language only. The judge keeps the results.

use quorun_judge::TrialResult;
use quorun_languages::features::Feature;
use quorun_model::{Capability, Language};
use quorun_proto::v1::FeatureReport;
use quorun_sandbox::deadline::Step;
use quorun_sandbox::{PULL_TIMEOUT, Presence};

use super::{FAILED, ImageManager, Inner, PRESENT, Target, UNKNOWN, shortened};

impl ImageManager {
    /// Returns whether this node's sandboxes have a capability.
    pub(crate) fn gives(&self, capability: Capability) -> bool {
        self.inner.judge.capabilities().has(capability)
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
            if let Ok(Some(TrialResult::Failed(_))) =
                inner.judge.try_feature(&language, feature).await
            {
                inner.wake.notify_one();
            }
        });
    }

    /// Tries the untried languages and determines their versions, one at a time in a separate task.
    pub(super) fn try_all(&self, targets: Vec<Target>) {
        let inner = self.inner.clone();
        tokio::spawn(async move {
            let Ok(_turn) = inner.examples_turn.try_lock() else {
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
        if !self.inner.tries_examples() {
            return None;
        }
        let now = self.inner.registry.current();
        if let Some(known) = now.all().find(|known| known.needs() == needs)
            && self.inner.judge.example_state(&known.language) == Some(TrialResult::Passed)
        {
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
    /// Returns whether this node has its host's tools, which must prove themselves.
    pub(super) fn tries_examples(&self) -> bool {
        !self.judge.capabilities().has(Capability::Images)
    }

    /// Reports the features of a language in the image with this id.
    pub(super) fn report_features(
        &self,
        language: &Language,
        image_id: &str,
    ) -> Vec<FeatureReport> {
        let reports = Feature::all_of(language).into_iter().map(|feature| {
            let (state, reason) = match self.judge.feature_state(language, image_id, feature) {
                Some(TrialResult::Passed) => (PRESENT, String::new()),
                Some(TrialResult::Failed(reason)) => (FAILED, shortened(&reason)),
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
        if let Presence::Missing(reason) = self.judge.presence(&target.language).await {
            return Some(reason);
        }

        let is_new = self.judge.example_state(&target.language).is_none();
        let Ok(TrialResult::Failed(reason)) = self.judge.try_example(&target.language).await else {
            return None;
        };
        if is_new {
            self.wake.notify_one();
        }
        Some(reason)
    }
}
