//! Image manager: finds out which languages this node can run, and pulls missing images.
//!
//! A loop checks the image of each language when the languages or the container engine's health
//! change, and periodically. Missing images are pulled if that is allowed, a few at a time. Failed
//! pulls are retried with increasing pauses.
//!
//! The ledger may reference an image by a digest that neither Docker nor a registry has. This
//! happens if the image was built on the host and has been rebuilt since. The image that has the
//! name now is used instead.
//!
//! Quorun's own images are never pulled. One of an earlier version is replaced by that of this
//! version. While the standard image is missing on all nodes, the base image runs the programs that
//! `base` admits.
//!
//! The result is the node's [offer](NodeOffer), which is written to its record in the ledger. The node
//! thus receives only jobs of its languages, and the cluster accepts those whose image is on its way.
//! The state of each language is reported on request.

pub mod base;
mod pull;
mod trials;
mod versions;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use quorun_consensus::Handle;
use quorun_judge::{Judge, TrialResult};
use quorun_ledger::JobFilter;
use quorun_model::job::CONTAINER;
use quorun_model::requirement::parts_of_needs;
use quorun_model::{JobState, Language, NodeId, NodeOffer, Resource, WithdrawnFeature};
use quorun_opaque::OpaqueArc;
use quorun_proto::v1::LanguageReport;
use quorun_sandbox::{Absence, Health, Image, Location, Presence, own_images};
use tokio::sync::{Notify, Semaphore, watch};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use crate::languages::registry::{LanguageRegistry, RegisteredLanguage, Snapshot};
use crate::ledger;

/// Interval between two checks, unless something changes.
const CHECK_EVERY: Duration = Duration::from_secs(5);
/// Time for which the result of an image check is reused. It is shorter for a missing image that the
/// node needs, and for one referenced by digest, which disappears when another one gets its name.
const CHECK_VALID_FOR: Duration = Duration::from_secs(30);
const BRIEF_CHECK_VALID_FOR: Duration = Duration::from_secs(4);
/// Maximum time for the ledger to learn that this node has lost an image.
const WITHDRAW_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of concurrent pulls.
const MAX_PULLS: usize = 2;
/// Maximum number of combinations of image and memory limit for which a sandbox is kept warm. Other
/// sandboxes are created when a job needs them.
const MAX_WARM: usize = 32;
/// Maximum length of a reported reason or pull progress, in bytes.
const MAX_REASON: usize = 500;

/// Maximum number of jobs that are searched for queued runs of sessions.
const MAX_SCANNED: usize = 2000;

/// States in a report: the node has the image, cannot get it, or does not know yet.
pub(crate) const PRESENT: &str = "present";
pub(crate) const FAILED: &str = "failed";
const UNKNOWN: &str = "unknown";

/// State of what a language needs on this node: its image or, without containers, its commands.
#[derive(Clone, Debug, Default)]
struct ImageState {
    /// Identifier of the content that is present. `None` if it is not known to be present.
    id: Option<String>,
    /// Name of the image that is used instead of a digest or an old name that is not available.
    substitute: Option<String>,
    /// Reason why it is missing.
    missing: Option<String>,
    /// True if a script is providing it, or a pull has begun to download it or waits for others.
    is_coming: bool,
    /// Its base image with its name, while that is present and the image itself is not.
    base: Option<(String, Image)>,
    checked: Option<Instant>,
    /// Progress of the current pull.
    pulling: Option<String>,
    failures: u32,
    pull_again: Option<Instant>,
}

/// Everything that determines the version of a language's tools: the content identifier of its
/// image, the version command and the environment.
type VersionKey = (String, Vec<String>, BTreeMap<String, String>);
type Versions = BTreeMap<VersionKey, Option<String>>;

/// Languages whose missing images are pulled.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pulls {
    /// Languages that are defined in the ledger.
    pub of_ledger: bool,
    /// Languages of the node's file.
    pub of_file: bool,
}

/// Image manager of this node. Cheap to clone.
#[derive(Clone)]
pub struct ImageManager {
    inner: OpaqueArc<Inner>,
}

struct Inner {
    node: NodeId,
    consensus: Handle,
    judge: Judge,
    registry: LanguageRegistry,
    pulls: Pulls,
    /// States by image reference, or by [`Target::needs`] if the executor does not use images.
    states: Mutex<BTreeMap<String, ImageState>>,
    runnable: watch::Sender<BTreeSet<String>>,
    versions: Mutex<Versions>,
    /// Held by the task that tries the examples of all languages.
    examples_turn: tokio::sync::Mutex<()>,
    /// Wakes the loop because something has changed.
    wake: Notify,
    pulling: Arc<Semaphore>,
    /// Held while a language's version is determined, so that only one such command runs beside the
    /// jobs.
    version_lock: tokio::sync::Mutex<()>,
    /// Set while a task determines the versions of several languages.
    determines_versions: AtomicBool,
}

/// A language whose jobs may be assigned to this node.
struct Target {
    needs: String,
    language: Language,
    /// Name of the image, if the language references it by digest.
    name: Option<String>,
    of_file: bool,
    /// True for a language of an extra image. Only nodes with the image run it, and they create its
    /// sandboxes when jobs need them.
    extra: bool,
    /// True if sandboxes of this language are kept warm.
    wanted: bool,
}

impl Target {
    /// Returns the language with its image referenced by name, if it references the image by
    /// digest.
    fn named(&self) -> Option<Language> {
        let image = self.name.clone()?;
        Some(Language {
            image,
            ..self.language.clone()
        })
    }
}

impl ImageManager {
    /// Creates an image manager that has not checked anything yet. Until the first check, the
    /// languages of the file count as runnable.
    #[must_use]
    pub fn new(
        node: NodeId,
        consensus: Handle,
        judge: Judge,
        registry: LanguageRegistry,
        pulls: Pulls,
    ) -> Self {
        let file = registry.file().iter();
        let offer = NodeOffer {
            capabilities: judge.capabilities(),
            languages: file.map(|language| language.name.clone()).collect(),
            ..NodeOffer::default()
        };
        Self {
            inner: OpaqueArc::new(Inner {
                node,
                consensus,
                judge,
                registry,
                pulls,
                states: Mutex::default(),
                runnable: watch::Sender::new(offer.encode()),
                versions: Mutex::default(),
                examples_turn: tokio::sync::Mutex::new(()),
                wake: Notify::new(),
                pulling: Arc::new(Semaphore::new(MAX_PULLS)),
                version_lock: tokio::sync::Mutex::new(()),
                determines_versions: AtomicBool::new(false),
            }),
        }
    }

    /// Returns a receiver for the stored form of this node's offer.
    #[must_use]
    pub fn runnable(&self) -> watch::Receiver<BTreeSet<String>> {
        self.inner.runnable.subscribe()
    }

    /// Checks and pulls images until the node shuts down.
    pub fn run(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut registry = self.inner.registry.subscribe();
            let mut health = self.inner.judge.health();
            let mut tick = tokio::time::interval(CHECK_EVERY);
            tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
            loop {
                tokio::select! {
                    _ = tick.tick() => {}
                    () = self.inner.wake.notified() => {}
                    changed = registry.changed() => if changed.is_err() { return },
                    changed = health.changed() => if changed.is_err() { return },
                }
                let ready = *health.borrow_and_update() == Health::Ready;
                let now = Arc::clone(&registry.borrow_and_update());
                self.check_all(&now, ready).await;
            }
        })
    }

    async fn check_all(&self, now: &Snapshot, ready: bool) {
        let inner = &self.inner;
        let targets = inner.targets(now);
        if ready {
            for target in &targets {
                inner.check(target).await;
            }
        }
        inner.forget_all_but(&targets);
        for target in &targets {
            if ready && self.is_to_be_pulled(target) {
                self.pull(target.language.image.clone());
            }
        }
        let waiting = inner.waiting().await.unwrap_or_else(|error| {
            debug!(%error, "what waits was not read");
            Vec::new()
        });
        let runnable = inner.offer(&targets, now, waiting).encode();
        let changed = inner.runnable.send_if_modified(|known| {
            let changed = *known != runnable;
            *known = runnable;
            changed
        });
        if changed {
            debug!(languages = ?inner.runnable.borrow(), "what this node can run has changed");
        }
        inner.keep_warm(&targets);
        if ready && inner.tries_examples() {
            self.try_all(targets);
        } else if ready {
            // Determine the versions of the languages that an admin has set, because every client
            // wants to see them. Those of other languages are determined on request.
            self.determine_versions_of(|known| known.definition.is_some());
        }
    }

    /// Returns whether the requirement `needs` is known to be met on this node.
    #[must_use]
    pub fn has(&self, needs: &str) -> bool {
        let targets = self.inner.targets(&self.inner.registry.current());
        let states = self.inner.states();
        targets
            .iter()
            .find(|target| target.needs == needs)
            .and_then(|target| states.get(&self.inner.key(target)))
            .is_some_and(|state| state.id.is_some())
    }

    /// Returns where the image of a language is, or `None` if the executor has no images.
    pub(crate) async fn locate(&self, language: &Language) -> Option<Location> {
        let inner = &self.inner;
        inner.judge.image_store()?;

        let known = inner.states().get(&language.image).cloned();
        let known = known.unwrap_or_default();
        Some(match known.id {
            Some(id) => Location::Here {
                name: known.substitute.unwrap_or_else(|| language.image.clone()),
                image: Image {
                    id,
                    ..Image::default()
                },
            },
            None if known.is_coming => Location::Missing(Absence {
                reason: known.missing.unwrap_or_default(),
                is_coming: true,
                base: known.base,
            }),
            None => Box::pin(inner.judge.locate(language)).await,
        })
    }

    /// Returns whether the container engine works.
    pub(crate) fn has_engine(&self) -> bool {
        *self.inner.judge.health().borrow() == Health::Ready
    }

    /// Checks whether the image of a job that the loop does not cover is missing. Returns the
    /// reason if it is.
    pub fn is_missing<'a>(&'a self, language: &'a Language) -> BoxFuture<'a, Option<String>> {
        Box::pin(async move {
            let language = self.inner.as_here(language.clone());
            match self.inner.judge.presence(&language).await {
                Presence::Missing(reason) => Some(reason),
                Presence::Present(_) | Presence::Unknown(_) => None,
            }
        })
    }

    /// Checks a language again after its job has failed. If its image is missing and another node has
    /// it, waits until this node gets no more such jobs or the job is cancelled, and returns the reason.
    pub async fn leave_to_others(&self, needs: &str, cancel: &CancellationToken) -> Option<String> {
        let inner = &self.inner;
        let now = inner.registry.current();
        now.runners(needs).find(|node| *node != inner.node)?;
        let target = inner
            .targets(&now)
            .into_iter()
            .find(|target| target.needs == needs)?;
        let reason = cancel
            .run_until_cancelled(self.is_missing(&target.language))
            .await??;
        inner
            .states()
            .entry(inner.key(&target))
            .or_default()
            .checked = None;
        inner.wake.notify_one();
        let mut registry = inner.registry.subscribe();
        let withdrawn = registry.wait_for(|now| now.runners(needs).all(|node| node != inner.node));
        let _ = tokio::time::timeout(WITHDRAW_TIMEOUT, cancel.run_until_cancelled(withdrawn)).await;
        Some(reason)
    }

    /// Reports the state of every language on this node.
    #[must_use]
    pub fn report(&self) -> Vec<LanguageReport> {
        let now = self.inner.registry.current();
        now.all().map(|known| self.inner.report(known)).collect()
    }
}

impl Inner {
    fn states(&self) -> MutexGuard<'_, BTreeMap<String, ImageState>> {
        self.states.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn as_here(&self, mut language: Language) -> Language {
        let states = self.states();
        let substitute = states
            .get(&language.image)
            .and_then(|s| s.substitute.clone());
        if let Some(name) = substitute {
            language.image = name;
        }
        language
    }

    /// Returns whether the language's image is pulled if it is missing.
    fn pulls(&self, target: &Target) -> bool {
        let Pulls { of_ledger, of_file } = self.pulls;
        let allowed = if target.of_file { of_file } else { of_ledger };
        allowed && self.judge.image_store().is_some() && !own_images::is_own(&target.language.image)
    }

    /// Returns the languages of the queued jobs and runs.
    async fn waiting(&self) -> Result<Vec<String>, ledger::ReadFailed> {
        let read = ledger::read(&self.consensus, |view| {
            let mut waiting = Vec::new();
            for (needs, first) in view.needed()? {
                if needs != CONTAINER {
                    let needs = needs.strip_prefix(CONTAINER).unwrap_or(&needs);
                    waiting.push(parts_of_needs(needs).0.to_owned());
                    continue;
                }
                // Under older rules, the runs of all languages wait in one queue.
                let queued = JobFilter {
                    states: [JobState::Queued].into(),
                    ..JobFilter::default()
                };
                let recent = view.jobs(&queued, None, MAX_SCANNED, MAX_SCANNED)?.jobs;
                for job in view.job(first)?.into_iter().chain(recent) {
                    waiting.push(parts_of_needs(&job.needs_of_language()).0.to_owned());
                }
            }
            waiting.sort_unstable();
            waiting.dedup();
            Ok(waiting)
        });
        read.await
    }

    /// Returns the key in `states` of what the language needs.
    fn key(&self, target: &Target) -> String {
        if self.judge.image_store().is_some() {
            target.language.image.clone()
        } else {
            target.needs.clone()
        }
    }

    /// Returns all languages whose jobs may be assigned to this node. These are the current
    /// languages, those of the node's file that an entry of the ledger replaces, and those of the
    /// extra images. Jobs of the replaced ones may have been accepted earlier.
    fn targets(&self, now: &Snapshot) -> Vec<Target> {
        let extra: &[Language] = if self.judge.image_store().is_some() {
            self.registry.extra()
        } else {
            &[]
        };
        let mut targets: Vec<Target> = now
            .all()
            .map(|known| {
                let of_file = known.definition.is_none();
                let extra = of_file && extra.iter().any(|l| l.name == known.language.name);
                Target {
                    needs: known.needs(),
                    language: known.language.clone(),
                    name: name(known),
                    of_file,
                    extra,
                    wanted: !known.disabled && !extra,
                }
            })
            .collect();
        let file = self
            .registry
            .file()
            .iter()
            .map(|language| (language, false));
        for (language, extra) in file.chain(extra.iter().map(|language| (language, true))) {
            if !targets.iter().any(|target| target.needs == language.name) {
                targets.push(Target {
                    needs: language.name.clone(),
                    language: language.clone(),
                    name: None,
                    of_file: true,
                    extra,
                    wanted: false,
                });
            }
        }
        targets
    }

    /// Checks whether what a language needs is present, unless a recent result exists.
    async fn check(&self, target: &Target) {
        let key = self.key(target);
        if let Some(TrialResult::Failed(reason)) = self.judge.example_state(&target.language) {
            let failed = ImageState {
                missing: Some(shortened(&reason)),
                ..ImageState::default()
            };
            let before = self.states().insert(key, failed);
            if before.is_none_or(|state| state.missing.is_none()) {
                warn!(
                    language = target.needs,
                    reason, "a language cannot run here"
                );
            }
            return;
        }

        let is_pulled_first = {
            let states = self.states();
            let state = states.get(&key);
            let is_awaited = state
                .is_some_and(|state| state.is_coming || (target.wanted && state.missing.is_some()));
            let valid_for = match target.name.is_some() || is_awaited {
                true => BRIEF_CHECK_VALID_FOR,
                false => CHECK_VALID_FOR,
            };
            let lately = |at: Instant| at.elapsed() < valid_for;
            if state.is_some_and(|s| s.pulling.is_some() || s.checked.is_some_and(lately)) {
                return;
            }
            self.pulls(target) && state.is_none_or(|state| state.failures == 0)
        };
        let mut found = self.judge.locate(&target.language).await;
        if let Location::Missing(_) = found
            && !is_pulled_first
            && let Some(named) = target.named()
            && let here @ Location::Here { .. } = self.judge.locate(&named).await
        {
            found = here;
        }
        let mut states = self.states();
        let state = states.entry(key).or_default();
        let before = (state.id.is_some(), state.missing.is_some(), state.is_coming);
        match found {
            Location::Here { name, image } => {
                let substitute = Some(name).filter(|name| *name != target.language.image);
                if substitute.is_some() && state.substitute != substitute {
                    let reason = match target.name {
                        Some(_) => {
                            "neither this engine nor a registry has the digest: the image of that name is taken"
                        }
                        None => {
                            "this engine lacks the image of an earlier version: that of this version is taken"
                        }
                    };
                    warn!(
                        language = target.needs,
                        image = substitute,
                        missing = target.language.image,
                        "{reason}"
                    );
                }
                if let Some((name, base)) = &state.base {
                    self.judge.retire(name, base);
                }
                let (failures, pull_again) = match substitute {
                    Some(_) => (state.failures, state.pull_again),
                    None => (0, None),
                };
                *state = ImageState {
                    id: Some(image.id),
                    substitute,
                    checked: Some(Instant::now()),
                    failures,
                    pull_again,
                    ..ImageState::default()
                };
            }
            Location::Missing(Absence {
                reason,
                is_coming,
                base,
            }) => {
                state.is_coming = is_coming;
                state.base = base;
                state.id = None;
                state.substitute = None;
                state.checked = Some(Instant::now());
                // The reason of a failed pull is more useful.
                if state.failures == 0 || state.missing.is_none() {
                    state.missing = Some(shortened(&reason));
                }
            }
            // Keep the previous result.
            Location::Unknown(reason) => debug!(reason, "an image was not looked for"),
        }
        let after = (state.id.is_some(), state.missing.is_some(), state.is_coming);
        let is_coming = state.is_coming;
        let missing = state.missing.clone();
        drop(states);
        if before != after {
            match missing {
                Some(_) if is_coming => {
                    info!(image = target.language.image, "an image is on its way");
                }
                Some(_) if target.extra => {}
                Some(reason) => warn!(
                    language = target.needs,
                    reason, "a language cannot run here"
                ),
                None => debug!(language = target.needs, "a language can run here"),
            }
        }
    }

    fn forget_all_but(&self, targets: &[Target]) {
        let languages = targets.iter().map(|target| &target.language);
        self.judge.retain_examples(languages);

        let keys: BTreeSet<String> = targets.iter().map(|target| self.key(target)).collect();
        let mut states = self.states();
        states.retain(|key, state| state.pulling.is_some() || keys.contains(key));
        let ids: BTreeSet<&String> = states.values().filter_map(|s| s.id.as_ref()).collect();
        let mut versions = self.versions();
        versions.retain(|(id, _, _), _| ids.contains(id));
    }

    fn versions(&self) -> MutexGuard<'_, Versions> {
        self.versions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns what this node offers:
    ///
    /// - the languages whose requirements are met
    /// - the languages of the base image, unless another node has their whole image
    /// - their withdrawn features, and the languages whose images are on their way
    /// - the requirements of waiting jobs that no node would run otherwise. These jobs then end, if
    ///   necessary with an error that says what is missing, instead of waiting forever.
    fn offer(&self, targets: &[Target], now: &Snapshot, waiting: Vec<String>) -> NodeOffer {
        let states = self.states();
        let mut offer = NodeOffer {
            capabilities: self.judge.capabilities(),
            ..NodeOffer::default()
        };
        let mut coming = BTreeSet::new();
        for target in targets {
            let state = states.get(&self.key(target));
            let here = match state {
                Some(state) if state.missing.is_some() => false,
                Some(state) if state.id.is_some() => true,
                // Before the first check, assume that the node can run the languages of its file.
                _ => target.of_file && !target.extra,
            };
            if here {
                offer.languages.insert(target.needs.clone());
                if let Some(id) = state.and_then(|state| state.id.as_ref()) {
                    let withdrawn = self.judge.withdrawn_features(&target.language, id);
                    offer
                        .withdrawn
                        .extend(withdrawn.into_iter().map(|feature| WithdrawnFeature {
                            language: target.needs.clone(),
                            feature: feature.name().to_owned(),
                        }));
                }
                continue;
            }

            if state.is_some_and(|state| base_for(target, state).is_some())
                && now
                    .full_runners(&target.needs)
                    .all(|node| node == self.node)
            {
                offer.languages.insert(target.needs.clone());
                offer.in_base_image.insert(target.needs.clone());
            }
            if state.is_some_and(|state| state.is_coming) {
                offer.coming.insert(target.needs.clone());
            }
            // A node without the image must leave the jobs to one that is getting it.
            if state.is_none_or(|s| s.is_coming || s.pulling.is_some() || s.missing.is_none())
                || now.awaiting(&target.needs).any(|node| node != self.node)
            {
                coming.insert(&target.needs);
            }
        }

        for needs in waiting {
            let known = targets.iter().any(|target| target.needs == needs);
            // A requirement without a version that this node does not know belongs to another
            // node's language file.
            let mine = known || needs.contains('@');
            let others = now.runners(&needs).any(|node| node != self.node);
            if mine && !coming.contains(&needs) && (!known || !others) {
                offer.languages.insert(needs);
            }
        }
        offer
    }

    fn keep_warm(&self, targets: &[Target]) {
        let mut warm = Vec::new();
        {
            let states = self.states();
            for target in targets.iter().filter(|target| target.wanted) {
                let state = states.get(&self.key(target));
                let base = state.and_then(|state| base_for(target, state));
                let substitute = base.or_else(|| state?.substitute.as_ref());
                let sandbox = (
                    substitute.unwrap_or(&target.language.image).clone(),
                    target.language.limits.memory_kb,
                );
                let here = state.map_or(target.of_file, |state| state.missing.is_none());
                if (here || base.is_some()) && warm.len() < MAX_WARM && !warm.contains(&sandbox) {
                    warm.push(sandbox);
                }
            }
        }
        self.judge.keep_warm(&warm);
    }

    fn report(&self, known: &RegisteredLanguage) -> LanguageReport {
        let target = Target {
            needs: known.needs(),
            language: known.language.clone(),
            name: name(known),
            of_file: known.definition.is_none(),
            extra: false,
            wanted: true,
        };
        let state = self.states().get(&self.key(&target)).cloned();
        let state = state.unwrap_or_default();
        let meanwhile = base_for(&target, &state)
            .map(|base| format!("; meanwhile {base} runs programs that need nothing else"))
            .unwrap_or_default();
        let is_unproven = self.tries_examples()
            && self.judge.example_state(&target.language) != Some(TrialResult::Passed);
        let (word, reason) = match (&state.pulling, &state.missing, &state.id) {
            (_, None, Some(_)) if is_unproven => {
                (UNKNOWN, Some("its example has not run yet".to_owned()))
            }
            (_, None, Some(_)) => (PRESENT, None),
            (Some(progress), _, _) => ("pulling", Some(progress.clone())),
            (None, Some(_), _) if self.pulls(&target) && state.failures == 0 => {
                ("pulling", Some("about to be pulled".to_owned()))
            }
            (None, Some(_), _) if state.is_coming => {
                let image = Resource::Image(own_images::current(&target.language.image));
                ("pulling", Some(format!("jobs wait for {image}{meanwhile}")))
            }
            (None, Some(reason), _) => (FAILED, Some(format!("{reason}{meanwhile}"))),
            (None, None, None) => (UNKNOWN, None),
        };
        let version = state.id.as_ref().and_then(|id| {
            let command = known.language.version_command.clone()?;
            let key = (id.clone(), command, known.language.env.clone());
            self.versions().get(&key).cloned()?
        });
        let features = state
            .id
            .as_ref()
            .map(|id| self.report_features(&target.language, id));
        LanguageReport {
            features: features.unwrap_or_default(),
            needs: target.needs,
            state: word.to_owned(),
            reason: reason.unwrap_or_default(),
            image_id: state.id.unwrap_or_default(),
            version: version.unwrap_or_default(),
        }
    }
}

/// Returns the name of the base image that stands in for the missing image of a language.
fn base_for<'a>(target: &Target, state: &'a ImageState) -> Option<&'a String> {
    let (name, _) = state.base.as_ref()?;
    base::has_language(&target.language).then_some(name)
}

/// Returns the name of a language's image if the language references the image by digest.
fn name(known: &RegisteredLanguage) -> Option<String> {
    (known.image != known.language.image).then(|| known.image.clone())
}

/// Returns the beginning of a text with control characters replaced by spaces.
fn shortened(text: &str) -> String {
    let mut kept = String::new();
    for letter in text.trim().chars() {
        if kept.len() + letter.len_utf8() > MAX_REASON {
            break;
        }
        kept.push(if letter.is_control() { ' ' } else { letter });
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_are_short_and_on_one_line() {
        assert_eq!(shortened(" a\nb\x1bc "), "a b c");
        assert!(shortened(&"ü".repeat(10_000)).len() <= MAX_REASON);
    }
}
