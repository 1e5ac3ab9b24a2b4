//! Chooses the image of an attempt, and waits for it while it is on its way.
//!
//! Most jobs wait for an image in the queue. They get here if the node offers their language with
//! the base image, or if they need an image that is not that of their language. Such an attempt
//! vacates its slot, so that the jobs behind it run.

use std::time::Duration;

use quorun_ledger::Command;
use quorun_model::{JobResult, JobSpec, Language, Notice, Resource};
use quorun_sandbox::deadline::Step;
use quorun_sandbox::{Absence, Location, PULL_TIMEOUT, own_images};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio_util::sync::CancellationToken;

use super::{Assignment, Attempt, Inner, Report};
use crate::languages::images::base;
use crate::ledger;

/// Interval at which a waiting attempt looks for its image.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Maximum number of attempts that wait without a slot. Further ones keep theirs.
const MAX_WAITING: usize = 256;
/// Maximum time for the jobs that have waited for an image to run one after the other.
const TURN_LIMIT: Duration = Duration::from_hours(24);

/// Bounds on the attempts of a node that have vacated their slots for an image.
pub(super) struct Vacated {
    places: Semaphore,
    /// They run one at a time, or their load would change each other's verdicts.
    turn: Semaphore,
}

impl Default for Vacated {
    fn default() -> Self {
        Self {
            places: Semaphore::new(MAX_WAITING),
            turn: Semaphore::new(1),
        }
    }
}

/// Search for the images of one attempt.
pub(super) struct ImageSearch<'a> {
    worker: &'a Inner,
    attempt: Attempt,
    pub(super) cancel: &'a CancellationToken,
    /// Held once the attempt has vacated its slot.
    place: Option<SemaphorePermit<'a>>,
    /// Notice for the result, if the job gets another image than it names.
    notice: Option<Notice>,
}

impl<'a> ImageSearch<'a> {
    pub(super) const fn new(worker: &'a Inner, assignment: &'a Assignment) -> Self {
        Self {
            worker,
            attempt: assignment.attempt,
            cancel: &assignment.cancel,
            place: None,
            notice: None,
        }
    }

    /// Gives a language the image that this node uses for it. If that is missing and not on its way,
    /// returns what the node has instead. The search also ends if `is_enough` accepts that.
    pub(super) async fn locate_image(
        &mut self,
        language: &mut Language,
        is_enough: impl Fn(&Absence, &Language) -> bool,
    ) -> Option<Absence> {
        loop {
            let _step = Step::begin(PULL_TIMEOUT);
            let locating = self.worker.images.locate(language);
            let absence = match self.cancel.run_until_cancelled(locating).await?? {
                Location::Here { name, .. } => {
                    if own_images::successor(&language.image).as_ref() == Some(&name) {
                        self.notice.get_or_insert_with(|| Notice::ImageReplaced {
                            wanted: language.image.clone(),
                            used: name.clone(),
                        });
                    }
                    language.image = name;
                    return None;
                }
                Location::Missing(absence) => absence,
                // An attempt that waits outlasts a busy engine.
                Location::Unknown(_) if self.place.is_some() && self.pause().await => continue,
                Location::Unknown(_) => return None,
            };

            if !absence.is_coming || is_enough(&absence, language) {
                return Some(absence);
            }
            self.announce_wait(&language.image).await;
            if !self.pause().await {
                return Some(absence);
            }
        }
    }

    /// Waits for the next look. Returns `false` if the job is cancelled or the engine has failed.
    async fn pause(&self) -> bool {
        let pause = tokio::time::sleep(LOOK_EVERY);
        self.cancel.run_until_cancelled(pause).await.is_some() && self.worker.images.has_engine()
    }

    /// Gives the language of a job its image. A missing one is left for the judge to report.
    pub(super) async fn choose_job_image(&mut self, spec: &JobSpec, language: &mut Language) {
        if let Some(build) = spec.environment_build() {
            language.image.clone_from(&build.image);
            // Any other image is pulled when the layer is made.
            if own_images::is_own(&build.image) {
                self.locate_image(language, |_, _| false).await;
            }
            return;
        }

        let fits = |absence: &Absence, language: &Language| {
            absence.base.is_some() && base::fits(spec, language)
        };
        if let Some(absence) = self.locate_image(language, fits).await
            && fits(&absence, language)
        {
            self.use_base(language, absence);
        }
    }

    /// Gives the language of a run the image of its session.
    pub(super) async fn choose_session_image(
        &mut self,
        spec: &JobSpec,
        language: &mut Language,
    ) -> Result<(), Report> {
        let Some(id) = spec.session.as_ref().map(|session| session.id) else {
            return Err(Report::internal_error("the run has no session".to_owned()));
        };

        let worker = self.worker;
        let failed = |error: ledger::ReadFailed| Report::Release(error.to_string());
        let session = ledger::read_few(&worker.consensus, move |view| view.session(id));
        let session = session.await.map_err(failed)?;
        let settings = session.map(|session| session.settings).unwrap_or_default();

        // A run in the image of a language has that language, whose image can have another name here.
        let is_of_provider = spec.run.as_ref().is_some_and(|run| run.provider.is_named);
        let session_image = settings
            .image
            .filter(|image| !is_of_provider || own_images::successor(image).is_some());
        let may_pull = session_image.is_some();
        if let Some(image) = session_image {
            language.image = image;
        }

        let live = worker.judge.image_of_container(id);
        if let Some(image) = live.as_ref().filter(|image| !own_images::is_base(image)) {
            language.image.clone_from(image);
            return Ok(());
        }

        let saved = ledger::read_few(&worker.consensus, move |view| view.checkpoint(id));
        let saved = saved.await.map_err(failed)?.unwrap_or_default();
        let is_plain =
            settings.start.is_empty() && settings.environment.is_none() && !settings.is_build;
        // The files and variables of another image may need what the base image lacks.
        let fits = |absence: &Absence, language: &Language| {
            absence.base.as_ref().is_some_and(|(_, base)| {
                let is_new = saved.image.is_empty() && saved.segments.is_empty();
                let is_of_base = live.is_some() || is_new || base.is(&saved.image);
                is_plain && is_of_base && base::fits(spec, language)
            })
        };

        match self.locate_image(language, fits).await {
            Some(absence) if fits(&absence, language) => self.use_base(language, absence),
            _ if self.cancel.is_cancelled() => {}
            // An attempt that is given back would cost the session its container.
            Some(absence) if live.is_some() => {
                return Err(Report::internal_error(absence.reason));
            }
            Some(_) if may_pull && worker.images.pulls_for_sessions(&language.image) => {
                self.announce_wait(&language.image).await;
                let _step = Step::begin(PULL_TIMEOUT);
                let pull = worker.images.pull_for_session(&language.image);
                let pulled = self.cancel.run_until_cancelled(pull).await;
                pulled.transpose().map_err(Report::Release)?;
            }
            _ => {}
        }
        Ok(())
    }

    fn use_base(&mut self, language: &mut Language, absence: Absence) {
        if let Some((name, _)) = absence.base {
            let wanted = std::mem::replace(&mut language.image, name.clone());
            self.notice = Some(Notice::ImageReplaced { wanted, used: name });
        }
    }

    /// Vacates the slot and records the reason, unless that is done or not possible.
    async fn announce_wait(&mut self, image: &str) {
        if self.place.is_none()
            && let Ok(place) = self.worker.vacated.places.try_acquire()
        {
            self.place = Some(place);
            let image = Resource::Image(own_images::current(image));
            self.vacate_slot(Some(image)).await;
        }
    }

    async fn vacate_slot(&self, awaited: Option<Resource>) {
        let (job, attempt) = self.attempt;
        let node = self.worker.node;
        let command = Command::await_resource(job, attempt, node, awaited);
        self.worker.commit_command(command).await;
    }

    /// Records that the attempt waits no longer, if it has waited.
    pub(super) async fn end_wait(&self) {
        if self.place.is_some() {
            self.vacate_slot(None).await;
        }
    }

    /// Adds a notice to the result if the job got another image than it names.
    pub(super) fn add_notice(self, mut result: JobResult) -> JobResult {
        if let Some(notice) = self.notice {
            result.outcome.add_notice(notice);
        }
        result
    }

    /// Waits for the turn to run, if the attempt has vacated its slot.
    pub(super) async fn wait_for_turn(&self) -> Option<SemaphorePermit<'a>> {
        self.place.as_ref()?;
        let _step = Step::begin(TURN_LIMIT);
        let turn = self.worker.vacated.turn.acquire();
        self.cancel.run_until_cancelled(turn).await?.ok()
    }
}
