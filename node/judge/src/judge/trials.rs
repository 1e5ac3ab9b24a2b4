//! Trials: jobs that are known to be right, and so show what a toolchain can do.
//!
//! The trial of a language is its example. A node with the host's tools runs it before the language's
//! first job. The trial of a [feature](Feature) runs when a job first fails with it, before that job
//! gets its verdict.
//!
//! One cache has the results of both. A failed trial is repeated, because the missing tool can be
//! installed at any time.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::future::BoxFuture;
use quorun_languages::features::Feature;
use quorun_languages::file;
use quorun_model::job::{JobResult, Party, Verdict};
use quorun_model::{Language, codec};
use quorun_sandbox::health::Unavailable;
use quorun_sandbox::kernel;
use quorun_sandbox::own_images::is_layer;
use quorun_sandbox::types::Presence;
use quorun_warden::protocol::network::PROXY_VARIABLES;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::tools::{first_line, own_task};
use super::{JobStreams, Judge};
use crate::running::task::Task;

/// CPU time and wall-clock time of a feature's trial, in milliseconds.
const CPU_MS: u64 = 30_000;
const WALL_MS: u64 = 120_000;
/// Pause before a failed trial is first repeated. It doubles each time.
const FIRST_PAUSE: Duration = Duration::from_secs(2);
/// Longest pause for a feature of the host's tools. Other trials pause longer: an image never changes, and
/// the example of a language would cost processor time although no job has asked for it.
const LONGEST_PAUSE: Duration = Duration::from_secs(20);
const LONGEST_PAUSE_OF_OTHERS: Duration = Duration::from_hours(1);
/// Time for which a passed trial of the host's tools counts. They can be removed.
const PASSED_FOR: Duration = Duration::from_mins(10);
/// Time for which a trial that has shown nothing is not repeated.
const UNDECIDED_FOR: Duration = Duration::from_mins(1);
/// Number of results from which those of environments are forgotten.
const MAX_RESULTS: usize = 1024;

/// Result of a trial.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TrialResult {
    /// The trial has shown no fault of the toolchain.
    Passed,
    /// The toolchain cannot compile or run it, for the given reason.
    Failed(String),
}

/// Everything that decides a trial.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Key {
    /// The example of the language with this encoding.
    Example(Vec<u8>),
    Feature(FeatureKey),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct FeatureKey {
    /// Without images, this ID lasts until the node restarts.
    image_id: String,
    source: String,
    compile: Option<Vec<String>>,
    run: Vec<String>,
    env: BTreeMap<String, String>,
    feature: Feature,
}

impl Key {
    fn of_example(language: &Language) -> Self {
        Self::Example(codec::encode(language))
    }

    fn of_feature(image_id: &str, language: &Language, feature: Feature) -> Self {
        Self::Feature(FeatureKey {
            image_id: image_id.to_owned(),
            source: language.source.clone(),
            compile: language.compile.clone(),
            run: language.run.clone(),
            env: without_proxy(language),
            feature,
        })
    }
}

/// Returns the variables of a language without those that differ for each job with a network.
fn without_proxy(language: &Language) -> BTreeMap<String, String> {
    let mut env = language.env.clone();
    env.retain(|name, _| !PROXY_VARIABLES.contains(&name.as_str()));
    env
}

#[derive(Debug)]
struct Entry {
    language: Language,
    result: Option<TrialResult>,
    /// Held while the trial runs.
    turn: Arc<tokio::sync::Mutex<()>>,
    ended: Instant,
    pause: Duration,
    /// Time until which no job causes another trial. `None` is for ever.
    valid_until: Option<Instant>,
}

/// The results of the trials on this node. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(super) struct Trials(Arc<Mutex<HashMap<Key, Entry>>>);

impl Trials {
    fn entries(&self) -> MutexGuard<'_, HashMap<Key, Entry>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn result(&self, key: &Key) -> Option<TrialResult> {
        self.entries().get(key)?.result.clone()
    }

    fn is_valid(&self, key: &Key) -> bool {
        let entries = self.entries();
        entries
            .get(key)
            .is_some_and(|entry| entry.valid_until.is_none_or(|end| Instant::now() < end))
    }

    /// Offers a withdrawn feature again, because a job has passed with it. The trial's own program
    /// can be at fault, if a language has very strict flags.
    pub(super) fn overrule(&self, language: &Language, feature: Feature) {
        for (key, entry) in self.entries().iter_mut() {
            if matches!(entry.result, Some(TrialResult::Failed(_)))
                && entry.language.image == language.image
                && let Key::Feature(FeatureKey { image_id, .. }) = key
                && *key == Key::of_feature(image_id, language, feature)
            {
                entry.result = Some(TrialResult::Passed);
                entry.valid_until = None;
            }
        }
    }

    /// Returns the lock of a trial.
    fn turn(&self, key: &Key, language: &Language) -> Arc<tokio::sync::Mutex<()>> {
        let mut entries = self.entries();
        if entries.len() >= MAX_RESULTS {
            entries.retain(|_, entry| !is_layer(&entry.language.image));
        }
        let entry = entries.entry(key.clone()).or_insert_with(|| Entry {
            language: Language {
                env: without_proxy(language),
                ..language.clone()
            },
            result: None,
            turn: Arc::default(),
            ended: Instant::now(),
            pause: FIRST_PAUSE / 2,
            valid_until: Some(Instant::now()),
        });
        Arc::clone(&entry.turn)
    }

    /// Forgets the examples of all other languages, except for those that somebody waits for.
    fn retain_examples<'a>(&self, languages: impl Iterator<Item = &'a Language>) {
        let kept: HashSet<Key> = languages.map(Key::of_example).collect();
        self.entries().retain(|key, entry| {
            let is_awaited = Arc::strong_count(&entry.turn) > 1;
            matches!(key, Key::Feature(_)) || is_awaited || kept.contains(key)
        });
    }

    /// Returns the failed trials whose pause has passed, with their languages.
    fn due(&self) -> Vec<(Key, Language)> {
        let entries = self.entries();
        let due = entries.iter().filter(|(_, entry)| {
            matches!(entry.result, Some(TrialResult::Failed(_)))
                && entry.ended.elapsed() >= entry.pause
        });
        Vec::from_iter(due.map(|(key, entry)| (key.clone(), entry.language.clone())))
    }
}

impl Judge {
    /// Returns the result of a language's example, and runs that if it has not run yet. A language
    /// without one passes.
    ///
    /// # Errors
    /// Returns an error if this node cannot run jobs now.
    pub fn try_example<'a>(
        &'a self,
        language: &'a Language,
    ) -> BoxFuture<'a, Result<TrialResult, Unavailable>> {
        Box::pin(async move {
            let key = Key::of_example(language);
            let _turn = self.trials.turn(&key, language).lock_owned().await;
            if self.trials.result(&key).is_none() {
                self.update_trial(&key).await?;
            }
            Ok(self.trials.result(&key).unwrap_or(TrialResult::Passed))
        })
    }

    /// Returns the result of a language's example, if that has run.
    #[must_use]
    pub fn example_state(&self, language: &Language) -> Option<TrialResult> {
        self.trials.result(&Key::of_example(language))
    }

    /// Forgets the examples of all languages but these. A removed language is then not tried any more,
    /// and is tried anew if it returns.
    pub fn retain_examples<'a>(&self, languages: impl Iterator<Item = &'a Language>) {
        self.trials.retain_examples(languages);
    }

    /// Returns the result of a feature's trial, and runs that if necessary. Returns `None` if the
    /// trial has shown nothing, for example because it has hit a limit.
    ///
    /// # Errors
    /// Returns an error if this node cannot run jobs now.
    pub fn try_feature<'a>(
        &'a self,
        language: &'a Language,
        feature: Feature,
    ) -> BoxFuture<'a, Result<Option<TrialResult>, Unavailable>> {
        Box::pin(async move {
            let Presence::Present(image) = self.presence(language).await else {
                return Ok(None);
            };
            let key = Key::of_feature(&image.id, language, feature);
            let _turn = self.trials.turn(&key, language).lock_owned().await;
            if !self.trials.is_valid(&key) {
                self.update_trial(&key).await?;
            }
            Ok(self.trials.result(&key))
        })
    }

    /// Returns the result of a feature's trial in the image with this id, if it has run.
    #[must_use]
    pub fn feature_state(
        &self,
        language: &Language,
        image_id: &str,
        feature: Feature,
    ) -> Option<TrialResult> {
        self.trials
            .result(&Key::of_feature(image_id, language, feature))
    }

    /// Returns the features of a language whose trials have failed in the image with this id.
    #[must_use]
    pub fn withdrawn_features(&self, language: &Language, image_id: &str) -> Vec<Feature> {
        let mut withdrawn = Vec::new();
        for (key, entry) in self.trials.entries().iter() {
            if let (Key::Feature(tried), Some(TrialResult::Failed(_))) = (key, &entry.result)
                && *key == Key::of_feature(image_id, language, tried.feature)
            {
                withdrawn.push(tried.feature);
            }
        }
        withdrawn
    }

    /// Repeats the failed trials. Never returns.
    pub(super) async fn repeat_failed_trials(&self) {
        loop {
            tokio::time::sleep(FIRST_PAUSE / 2).await;
            for (key, language) in self.trials.due() {
                if !self.is_current(&key, &language).await {
                    self.trials.entries().remove(&key);
                } else if let Err(error) = self.update_trial(&key).await {
                    tracing::debug!(%error, "a trial was not repeated");
                }
            }
        }
    }

    /// Returns whether this node still has the tools with which a trial has run.
    async fn is_current(&self, key: &Key, language: &Language) -> bool {
        // A layer is there only while a job uses it.
        if is_layer(&language.image) {
            return false;
        }
        match (self.presence(language).await, key) {
            (Presence::Present(_), Key::Example(_)) => true,
            (Presence::Present(image), Key::Feature(key)) => image.id == key.image_id,
            (Presence::Missing(_) | Presence::Unknown(_), _) => false,
        }
    }

    /// Runs a trial, and records what it shows.
    async fn update_trial(&self, key: &Key) -> Result<(), Unavailable> {
        let language = self
            .trials
            .entries()
            .get(key)
            .map(|entry| entry.language.clone());
        let Some(language) = language else {
            return Ok(());
        };
        let shown = match key {
            Key::Example(_) => self.run_example(&language).await.map(Some),
            Key::Feature(key) => self.run_feature(&language, key.feature).await,
        };

        let mut entries = self.trials.entries();
        let Some(entry) = entries.get_mut(key) else {
            return Ok(());
        };
        let can_change = matches!(key, Key::Feature(_)) && self.image_store().is_none();
        let longest = if can_change {
            LONGEST_PAUSE
        } else {
            LONGEST_PAUSE_OF_OTHERS
        };
        entry.pause = (2 * entry.pause).min(longest);
        entry.ended = Instant::now();

        let Some(result) = shown? else {
            entry.valid_until = Some(entry.ended + UNDECIDED_FOR);
            return Ok(());
        };
        entry.valid_until = None;
        if can_change && result == TrialResult::Passed {
            entry.valid_until = Some(entry.ended + PASSED_FOR);
        }
        let before = entry.result.replace(result.clone());

        let Key::Feature(FeatureKey { feature, .. }) = key else {
            return Ok(());
        };
        match (before, result) {
            (None | Some(TrialResult::Passed), TrialResult::Failed(reason)) => {
                let feature = feature.name();
                tracing::warn!(
                    language = language.name,
                    feature,
                    reason,
                    "a feature is withdrawn"
                );
            }
            (Some(TrialResult::Failed(_)), TrialResult::Passed) => self.note_mended(&language),
            _ => {}
        }
        Ok(())
    }

    /// Compiles and runs the example of a language in a sandbox.
    async fn run_example(&self, language: &Language) -> Result<TrialResult, Unavailable> {
        let task = own_task(language.clone(), language.example.clone().into());
        let Some(task) = task.filter(|_| !language.example.is_empty()) else {
            return Ok(TrialResult::Passed);
        };
        let prepared = self.backend().prepare_tools(language).await;
        prepared.map_err(|reason| Unavailable { reason })?;
        let result = self.run_trial(task).await?;

        if is_rejected(&result) {
            let cause = find_error(&result);
            return Ok(TrialResult::Failed(format!(
                "its example fails with this host's toolchain: {cause}"
            )));
        }
        if result.outcome.verdict == Verdict::InternalError {
            let reason = result.outcome.message.unwrap_or_default();
            return Err(Unavailable { reason });
        }

        // A limit can be the effect of load, so any other verdict passes.
        self.try_own_template(language).await?;
        Ok(TrialResult::Passed)
    }

    /// Runs the trial of a feature. Returns `None` if it shows nothing.
    async fn run_feature(
        &self,
        language: &Language,
        feature: Feature,
    ) -> Result<Option<TrialResult>, Unavailable> {
        let Some(task) = trial_task(language, feature) else {
            return Ok(None);
        };
        let result = self.run_trial(task).await?;
        if result.outcome.verdict == Verdict::Accepted {
            return Ok(Some(TrialResult::Passed));
        }
        if !is_rejected(&result) {
            return Ok(None);
        }

        let needs = feature.needs(language);
        let place = self.capabilities().place_of_tools();
        let cause = find_error(&result);
        Ok(Some(TrialResult::Failed(format!(
            "it needs {needs}; install that {place}. Its trial fails with: {cause}"
        ))))
    }

    pub(super) async fn run_trial(&self, task: Task) -> Result<JobResult, Unavailable> {
        self.run_task(task, JobStreams::default(), CancellationToken::new())
            .await
    }
}

/// Returns whether a job has failed in a way that a toolchain can cause, and load cannot.
pub(super) fn is_rejected(result: &JobResult) -> bool {
    match result.outcome.verdict {
        Verdict::RuntimeError | Verdict::WrongAnswer => true,
        // A compiler that has hit a limit has no exit code.
        Verdict::CompileError => {
            let compile = result.output.compile.as_ref();
            compile.is_none_or(|compile| compile.exit_code.is_some())
        }
        Verdict::InternalError => {
            let cause = result.outcome.cause();
            cause.is_some_and(|cause| cause.party == Party::Checker)
        }
        _ => false,
    }
}

/// Returns all that the tools of a job have reported.
fn reports(result: &JobResult) -> Vec<&[u8]> {
    let output = &result.output;
    let mut reports: Vec<&[u8]> = Vec::new();
    if let Some(compile) = &output.compile {
        reports.extend([&compile.stderr[..], &compile.stdout[..]]);
    }
    reports.push(&output.stderr);
    for test in &output.tests {
        reports.push(&test.stderr);
        let messages = [&test.checker, &test.outcome.message].into_iter().flatten();
        reports.extend(messages.map(String::as_bytes));
    }
    reports
}

/// Returns the line that most likely explains a failed trial.
fn find_error(result: &JobResult) -> String {
    let texts = Vec::from_iter(reports(result).into_iter().map(String::from_utf8_lossy));
    let lines = || {
        texts
            .iter()
            .flat_map(|text| text.lines())
            .filter(|line| !line.trim().is_empty())
    };
    let is_error = |line: &&str| {
        ["Error:", "error:", "error TS"]
            .iter()
            .any(|word| line.contains(word))
    };
    // The message of refused tests goes on with a remedy of its own.
    let message = result.outcome.message.as_deref().unwrap_or_default();
    let line = lines()
        .find(is_error)
        .or_else(|| lines().next())
        .or_else(|| message.split("; ").next());
    let line = line.and_then(|line| first_line(line.as_bytes()));
    line.unwrap_or_else(|| result.outcome.verdict.as_str().to_owned())
}

fn trial_task(language: &Language, feature: Feature) -> Option<Task> {
    let mut plan = feature.trial(language)?;
    plan.spec.limits.cpu_ms = CPU_MS;
    plan.spec.limits.wall_ms = WALL_MS;
    if feature == Feature::Cells {
        let kernel = kernel::PROGRAMS.map(|(name, source)| file(name, source));
        plan.spec.files.extend(kernel);
    }
    // A template would outlive the trial in the sandbox.
    plan.spec.fresh_interpreter = true;
    plan.language.zygote.clear();
    plan.language.preload.clear();
    Some(own_task(language.clone(), String::new().into())?.with_plan(plan))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::running::task::tests::task;

    #[test]
    fn examples_of_removed_languages_are_forgotten() {
        let [kept, removed, awaited] = ["kept", "removed", "awaited"].map(|name| Language {
            name: name.to_owned(),
            ..task(quorun_model::Limits::default()).language
        });
        let trials = Trials::default();
        let feature = Key::of_feature("image", &removed, Feature::Cells);
        trials.turn(&feature, &removed);
        trials.turn(&Key::of_example(&kept), &kept);
        trials.turn(&Key::of_example(&removed), &removed);
        let _turn = trials.turn(&Key::of_example(&awaited), &awaited);

        trials.retain_examples([&kept].into_iter());

        let left: HashSet<Key> = trials.entries().keys().cloned().collect();
        let expected = [feature, Key::of_example(&kept), Key::of_example(&awaited)];
        assert_eq!(left, HashSet::from(expected));
    }
}
