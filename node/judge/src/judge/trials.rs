//! Trials: jobs that are known to be right, and so show what a toolchain can do.
//!
//! The trial of a [feature](Feature) runs when a job first fails with it, before that job gets its
//! verdict. The result is kept by the image's id, which without images lasts until the node
//! restarts. A failed trial is repeated, because the missing tool can be installed at any time.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::future::BoxFuture;
use quorun_languages::features::Feature;
use quorun_languages::{Family, file};
use quorun_model::Language;
use quorun_model::job::{JobResult, Party, Verdict};
use quorun_sandbox::health::Unavailable;
use quorun_sandbox::kernel;
use quorun_sandbox::own_images::is_layer;
use quorun_sandbox::types::Presence;
use quorun_warden::protocol::network::PROXY_VARIABLES;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::images::{first_line, own_task};
use super::{JobStreams, Judge};
use crate::running::task::Task;

/// CPU time and wall-clock time of a feature's trial, in milliseconds.
const CPU_MS: u64 = 30_000;
const WALL_MS: u64 = 120_000;
/// Pause before a failed trial is first repeated. It doubles each time.
const FIRST_PAUSE: Duration = Duration::from_secs(2);
/// Longest pause for the machine's tools, and for an image, which never changes.
const LONGEST_PAUSE: Duration = Duration::from_secs(20);
const LONGEST_PAUSE_OF_IMAGE: Duration = Duration::from_hours(1);
/// Time for which a passed trial of the machine's tools counts. They can be removed.
const PASSED_FOR: Duration = Duration::from_mins(10);
/// Time for which a trial that has shown nothing is not repeated.
const UNDECIDED_FOR: Duration = Duration::from_mins(1);
/// Number of results from which those of environments are forgotten.
const MAX_RESULTS: usize = 1024;

/// Result of a trial.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trial {
    /// The trial has shown no fault of the toolchain.
    Passed,
    /// The toolchain cannot compile or run it, for the given reason.
    Failed(String),
}

/// Everything that decides the trial of a feature.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Key {
    image_id: String,
    source: String,
    compile: Option<Vec<String>>,
    run: Vec<String>,
    env: BTreeMap<String, String>,
    feature: Feature,
}

impl Key {
    fn new(image_id: &str, language: &Language, feature: Feature) -> Self {
        // Those differ for each job with a network.
        let mut env = language.env.clone();
        env.retain(|name, _| !PROXY_VARIABLES.contains(&name.as_str()));
        Self {
            image_id: image_id.to_owned(),
            source: language.source.clone(),
            compile: language.compile.clone(),
            run: language.run.clone(),
            env,
            feature,
        }
    }
}

#[derive(Debug)]
struct Entry {
    language: Language,
    result: Option<Trial>,
    /// Held while the trial runs.
    turn: Arc<tokio::sync::Mutex<()>>,
    ended: Instant,
    pause: Duration,
    /// Time until which no job causes another trial. `None` is for ever.
    valid_until: Option<Instant>,
}

/// The results of the features' trials on this node. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(super) struct Trials(Arc<Mutex<HashMap<Key, Entry>>>);

impl Trials {
    fn entries(&self) -> MutexGuard<'_, HashMap<Key, Entry>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn result(&self, key: &Key) -> Option<Trial> {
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
            if matches!(entry.result, Some(Trial::Failed(_)))
                && entry.language.image == language.image
                && *key == Key::new(&key.image_id, language, feature)
            {
                entry.result = Some(Trial::Passed);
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
                env: key.env.clone(),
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

    /// Returns the failed trials whose pause has passed, with their languages.
    fn due(&self) -> Vec<(Key, Language)> {
        let entries = self.entries();
        let due = entries.iter().filter(|(_, entry)| {
            matches!(entry.result, Some(Trial::Failed(_))) && entry.ended.elapsed() >= entry.pause
        });
        Vec::from_iter(due.map(|(key, entry)| (key.clone(), entry.language.clone())))
    }
}

impl Judge {
    /// Compiles and runs the language's example in a sandbox. A language without one passes.
    ///
    /// # Errors
    /// Returns an error if this node cannot run jobs now.
    pub fn try_example<'a>(
        &'a self,
        language: &'a Language,
    ) -> BoxFuture<'a, Result<Trial, Unavailable>> {
        Box::pin(async move {
            let task = own_task(language.clone(), language.example.clone().into());
            let Some(task) = task.filter(|_| !language.example.is_empty()) else {
                return Ok(Trial::Passed);
            };
            if let Some(native) = self.runner.pool.backend().native()
                && let Some(family) = Family::of(language)
            {
                // The node runs scripts from its folder, which must still be its own.
                native.check().map_err(|reason| Unavailable { reason })?;
                native.fill_caches(family).await;
            }
            let result = self.run_trial(task).await?;

            if is_rejected(&result) {
                let cause = find_error(&result);
                return Ok(Trial::Failed(format!(
                    "its example fails with this machine's toolchain: {cause}"
                )));
            }
            match result.outcome.verdict {
                Verdict::InternalError => Err(Unavailable {
                    reason: result.outcome.message.unwrap_or_default(),
                }),
                // A limit can be the effect of load.
                _ => self
                    .try_own_template(language)
                    .await
                    .map(|()| Trial::Passed),
            }
        })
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
    ) -> BoxFuture<'a, Result<Option<Trial>, Unavailable>> {
        Box::pin(async move {
            let Presence::Present(image) = self.presence(language).await else {
                return Ok(None);
            };
            let key = Key::new(&image.id, language, feature);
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
    ) -> Option<Trial> {
        self.trials.result(&Key::new(image_id, language, feature))
    }

    /// Returns the features of a language whose trials have failed in the image with this id.
    #[must_use]
    pub fn withdrawn_features(&self, language: &Language, image_id: &str) -> Vec<Feature> {
        let entries = self.trials.entries();
        let failed = entries.iter().filter(|(key, entry)| {
            matches!(entry.result, Some(Trial::Failed(_)))
                && **key == Key::new(image_id, language, key.feature)
        });
        Vec::from_iter(failed.map(|(key, _)| key.feature))
    }

    /// Repeats the failed trials. Never returns.
    pub(super) async fn repeat_failed_trials(&self) {
        loop {
            tokio::time::sleep(FIRST_PAUSE / 2).await;
            for (key, language) in self.trials.due() {
                // A layer is there only while a job uses it.
                let is_current = !is_layer(&language.image)
                    && matches!(self.presence(&language).await, Presence::Present(image) if image.id == key.image_id);
                if !is_current {
                    self.trials.entries().remove(&key);
                } else if let Err(error) = self.update_trial(&key).await {
                    tracing::debug!(%error, "a trial was not repeated");
                }
            }
        }
    }

    /// Runs the trial of a feature, and records what it shows.
    async fn update_trial(&self, key: &Key) -> Result<(), Unavailable> {
        let language = self
            .trials
            .entries()
            .get(key)
            .map(|entry| entry.language.clone());
        let Some((task, language)) =
            language.and_then(|language| Some((trial_task(&language, key.feature)?, language)))
        else {
            return Ok(());
        };
        let ran = self.run_trial(task).await;

        let mut entries = self.trials.entries();
        let Some(entry) = entries.get_mut(key) else {
            return Ok(());
        };
        let longest = if self.has_images() {
            LONGEST_PAUSE_OF_IMAGE
        } else {
            LONGEST_PAUSE
        };
        entry.pause = (2 * entry.pause).min(longest);
        entry.ended = Instant::now();

        let ran = ran?;
        entry.valid_until = None;
        let result = if ran.outcome.verdict == Verdict::Accepted {
            if !self.has_images() {
                entry.valid_until = Some(entry.ended + PASSED_FOR);
            }
            Trial::Passed
        } else if is_rejected(&ran) {
            let needs = key.feature.needs(&language);
            let place = self.kind().place_of_tools();
            let cause = find_error(&ran);
            Trial::Failed(format!(
                "it needs {needs}; install that {place}. Its trial fails with: {cause}"
            ))
        } else {
            entry.valid_until = Some(entry.ended + UNDECIDED_FOR);
            return Ok(());
        };
        if let (Trial::Failed(reason), None | Some(Trial::Passed)) = (&result, &entry.result) {
            let feature = key.feature.name();
            tracing::warn!(
                language = language.name,
                feature,
                reason,
                "a feature is withdrawn"
            );
        }
        if let (Trial::Passed, Some(Trial::Failed(_))) = (&result, &entry.result) {
            self.note_mended(&language);
        }
        entry.result = Some(result);
        Ok(())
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
