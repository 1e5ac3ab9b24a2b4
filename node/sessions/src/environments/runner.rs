//! The runs of a build, and their cache.
//!
//! A build has one session at a time, which can be on any node. If that one dies, the step is repeated from
//! the checkpoint before it.
//!
//! The checkpoint after a step is a stored file, named by a hash of the step and of the checkpoint before
//! it. That is the cache. The build holds these files, so they stay at least as long as it does.

use std::time::{Duration, Instant};

use bytes::Bytes;
use quorun_api::environment::LogKind;
use quorun_engine::jobs::Details;
use quorun_ledger::session::SessionSettings;
use quorun_model::action::{Action, Command, Mode, Repeat, RunSpec};
use quorun_model::checkpoint::Checkpoint;
use quorun_model::{Content, FileHash, StoredContent, Verdict, codec};
use quorun_sandbox::Stream;
use quorun_warden::checkpoint::State;
use quorun_warden::protocol::build::{DESCRIBE_IMAGE, EXPORTED, INPUT};
use sha2::{Digest as _, Sha256};

use super::builder::{Builder, Container, failed};
use super::log::tail;
use super::recipe::{STEP_MS, writing};
use super::starting_point::StartingPoint;
use crate::archive::Entry;
use crate::error::Error;
use crate::run_plan::{LANGUAGES, RunPlan};
use crate::service::{BUSY_TIMEOUT, deadline};

/// Number of times that a step is begun if its nodes fail.
const ATTEMPTS: usize = 3;
/// Size of the end of each stream that the log keeps of a step, and that an error quotes, in bytes.
const LOGGED: usize = 32 << 10;
const QUOTED: usize = 600;
/// Size of the stored files in which an export goes to another stage, in bytes.
const PIECE: u64 = 32 << 20;

/// End of a run that does not fail its build.
enum StepOutcome {
    Saved(Checkpoint),
    /// Its node has failed for this reason, so it must be repeated.
    Lost(String),
}

/// A run whose result is cached.
pub(super) struct CachedRun {
    pub(super) run: RunSpec,
    /// True if the log shows it as the current step.
    pub(super) is_logged: bool,
    pub(super) import: Option<Import>,
}

/// Files of another state that a run needs.
pub(super) struct Import {
    pub(super) from: StartingPoint,
    /// Run that packs them there.
    pub(super) export: RunSpec,
}

impl From<RunSpec> for CachedRun {
    fn from(run: RunSpec) -> Self {
        Self {
            run,
            is_logged: true,
            import: None,
        }
    }
}

impl CachedRun {
    pub(super) fn hidden(run: RunSpec) -> Self {
        Self {
            is_logged: false,
            ..run.into()
        }
    }

    /// Returns the name of the file with its result. No client can give a file such a name.
    fn cache_name(&self, before: &Checkpoint) -> String {
        let mut hash = Sha256::new_with_prefix(codec::encode(&(before, &self.run)));
        if let Some(Import { from, export }) = &self.import {
            hash.update(codec::encode(&(&from.checkpoint, export)));
        }
        format!("step/{}", hex::encode(hash.finalize()))
    }
}

impl Builder {
    /// Replaces the build's session by one with the image of `point`, and returns what its first command
    /// prints. A point without a checkpoint gets that of the unchanged image.
    pub(super) async fn open(
        &mut self,
        point: &mut StartingPoint,
        first: Command,
    ) -> Result<Bytes, Error> {
        self.environments.end_session(&self.building(None)).await;
        self.wait_for_image().await?;
        let sessions = &self.environments.sessions;
        let settings = SessionSettings {
            image: point.settings.image.clone(),
            ..self.settings.clone()
        };
        let session = sessions
            .create(&self.user, settings, Action::Command(first).into())
            .await?;
        let container = self.container.insert(Container {
            session: session.id,
            image: session.settings.image,
            state: None,
            can_be_root: false,
        });

        let details = sessions.finished(session.last_job, deadline()).await?;
        let saved = details.output.saved.as_ref();
        let unchanged = Checkpoint {
            image: saved
                .map(|saved| saved.checkpoint.image.clone())
                .unwrap_or_default(),
            ..Checkpoint::default()
        };
        // The process executor has no images, and only one user.
        container.can_be_root = session.settings.root && !unchanged.image.is_empty();
        if point.checkpoint == Checkpoint::default() {
            point.checkpoint = unchanged.clone();
        }
        container.state = Some(unchanged);
        sessions.output(&details, Stream::Stdout).await
    }

    /// Waits while the standard image is on its way, which can take longer than a session waits.
    async fn wait_for_image(&mut self) -> Result<(), Error> {
        let mut languages = self.environments.sessions.node.languages.subscribe();
        let standard = LANGUAGES[0];
        let Some(image) = languages.borrow().awaited_image(standard) else {
            return Ok(());
        };
        self.note(LogKind::Step, format!("waiting for {image}"));
        self.record(self.building(None)).await?;
        let _ = languages
            .wait_for(|now| now.awaited_image(standard).is_none())
            .await;
        Ok(())
    }

    /// Takes the result of a run from the cache, or else carries it out and caches that.
    pub(super) async fn apply(
        &mut self,
        point: &mut StartingPoint,
        mut cached_run: CachedRun,
    ) -> Result<(), Error> {
        let name = cached_run.cache_name(&point.checkpoint);
        let is_fresh = self
            .recipe
            .fresh_from
            .is_some_and(|index| self.begun as usize > index);
        let (hash, checkpoint) = if !is_fresh && let Some(cached) = self.cached(&name).await {
            if cached_run.is_logged {
                self.note(LogKind::Cached, self.title.clone());
            }
            cached
        } else {
            if cached_run.is_logged {
                self.note_step();
            }
            if let Some(import) = cached_run.import {
                Box::pin(self.export(import, &mut cached_run.run)).await?;
            }
            let checkpoint = Box::pin(self.execute(point, cached_run.run)).await?;
            let stored = self
                .environments
                .store(&self.place.owner, &checkpoint, Some(name));
            (stored.await?.hash, checkpoint)
        };

        let segments = checkpoint.stored_files().map(|stored| stored.hash);
        self.files.extend(segments.chain([hash]));
        point.checkpoint = checkpoint;
        Ok(())
    }

    /// Returns a cached checkpoint and its file, if the owner still has all of it.
    async fn cached(&self, name: &str) -> Option<(FileHash, Checkpoint)> {
        let files = &self.environments.sessions.node.files;
        let owner = self.place.owner.as_str();
        let hash = files.named(owner, name).await.ok()??;
        let size = files.peek(Some(owner), hash).await.ok()?.file.size;
        let stored = StoredContent { hash, size };
        let checkpoint: Checkpoint = self.environments.load(stored).await.ok()?;
        for segment in Vec::from_iter(checkpoint.stored_files()) {
            files.peek(Some(owner), segment.hash).await.ok()?;
        }
        Some((hash, checkpoint))
    }

    /// Stores the files of an import in pieces, and has a run write them.
    async fn export(&mut self, mut import: Import, run: &mut RunSpec) -> Result<(), Error> {
        let checkpoint = self.execute(&mut import.from, import.export).await?;
        let sessions = &self.environments.sessions;
        let files = &sessions.node.files;
        let archive = sessions.archive(checkpoint);
        let Some(State::Present(inode)) = archive.states().await?.remove(EXPORTED.as_bytes())
        else {
            return Err(failed("the files of the other stage were not saved"));
        };

        let exported = Entry::new(EXPORTED.as_bytes(), inode);
        let most = PIECE.min(files.limits().file_bytes).max(1);
        for from in (0..exported.size).step_by(most as usize) {
            let size = most.min(exported.size - from);
            let bytes = archive.content(&exported, from, size).await?;
            let hash = files.write(&self.place.owner, bytes, None).await?;
            let content = Content::Stored(StoredContent { hash, size });
            run.calls
                .push(writing(format!("{INPUT}/pieces/{from:020}"), content));
        }
        Ok(())
    }

    /// Carries out a run that begins at a point, and returns the checkpoint after it.
    async fn execute(
        &mut self,
        point: &mut StartingPoint,
        run: RunSpec,
    ) -> Result<Checkpoint, Error> {
        let sessions = self.environments.sessions.clone();
        if self
            .container
            .as_ref()
            .is_none_or(|container| container.image != point.settings.image)
        {
            let nothing = Command::argv(&[DESCRIBE_IMAGE.to_owned()]);
            self.open(point, nothing).await?;
        }

        let wall_ms = self.recipe.limits.wall_ms.unwrap_or(STEP_MS);
        let mut plan = RunPlan::from(run);
        plan.limits.wall_ms = Some(wall_ms);
        plan.limits.cpu_ms = self.recipe.limits.cpu_ms;
        // A lost step is repeated here, from the checkpoint before it.
        plan.run.repeat = Repeat::Never;
        if let Action::Command(command) = &mut plan.run.action {
            command.mode = Mode::Background;
        }

        let id = self
            .container
            .as_ref()
            .map(|container| container.session)
            .unwrap_or_default();
        let mut reason = String::new();
        for _ in 0..ATTEMPTS {
            let state = self
                .container
                .as_mut()
                .and_then(|container| container.state.take());
            plan.from =
                (state.as_ref() != Some(&point.checkpoint)).then(|| point.checkpoint.clone());
            let run = sessions
                .run(&self.user, &id.to_string(), plan.clone(), deadline())
                .await?;
            self.record(self.building(Some(run.job))).await?;
            let until = Instant::now() + Duration::from_millis(wall_ms) + BUSY_TIMEOUT;
            match self
                .conclude(sessions.finished(run.job, until).await?)
                .await?
            {
                StepOutcome::Saved(checkpoint) => return Ok(self.without_processes(checkpoint)),
                StepOutcome::Lost(lost) => reason = lost,
            }
            self.warn(format!("the step was lost and is undone: {reason}"));
        }
        Err(failed(format!("it was lost {ATTEMPTS} times: {reason}")))
    }

    /// Notes what a run has printed, and returns how it has ended.
    async fn conclude(&mut self, details: Details) -> Result<StepOutcome, Error> {
        let sessions = self.environments.sessions.clone();
        let mut last = String::new();
        for (stream, kind) in [
            (Stream::Stdout, LogKind::Stdout),
            (Stream::Stderr, LogKind::Stderr),
        ] {
            let output = sessions.output(&details, stream).await?;
            if !output.is_empty() {
                self.note(kind, tail(&output, LOGGED));
                last = format!(": {}", tail(&output, QUOTED));
            }
        }

        let report = sessions.report(&details).await?;
        for change in report
            .restored
            .into_iter()
            .flat_map(|restored| restored.changed)
        {
            self.warn_once(format!(
                "the build begins with a state in which this can differ: {change}"
            ));
        }
        let (outcome, saved) = (details.job.outcome)
            .zip(details.output.saved)
            .ok_or_else(|| failed("the session of the build was removed"))?;

        // Unlike a client, a node that ends a container saves it, or gives the same reason for both.
        // What a healthy node cannot save is over a limit, and would be so again.
        let is_evicted = match (outcome.verdict, &saved.failure, details.job.node) {
            (Verdict::Cancelled, None, _) => true,
            (Verdict::Cancelled, failure, Some(node)) if *failure == outcome.message => {
                !sessions.node.host.is_well(node).await
            }
            _ => false,
        };

        let reason = match (outcome.verdict, outcome.exit_code) {
            (Verdict::RuntimeError, Some(code)) => format!("exit code {code}"),
            _ => outcome.message.unwrap_or_else(|| "it was ended".to_owned()),
        };
        match (outcome.verdict, report.not_saved) {
            (Verdict::Accepted, None) => Ok(StepOutcome::Saved(saved.checkpoint)),
            (Verdict::Accepted, Some(why)) => {
                Err(failed(format!("its files were not saved: {why}")))
            }
            (verdict, _) if verdict == Verdict::InternalError || is_evicted => {
                Ok(StepOutcome::Lost(reason))
            }
            _ => Err(failed(reason + &last)),
        }
    }

    /// Returns the checkpoint after a step. If processes are left, the next step gets a new container.
    fn without_processes(&mut self, mut checkpoint: Checkpoint) -> Checkpoint {
        if let Some(container) = &mut self.container {
            container.state = checkpoint.processes.is_empty().then(|| checkpoint.clone());
        }
        for process in std::mem::take(&mut checkpoint.processes) {
            self.warn(format!("this process ends with its step: {process}"));
        }
        checkpoint
    }
}
