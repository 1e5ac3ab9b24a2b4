//! The progress of a build: its current step, its log, and its record in the ledger.

use std::collections::BTreeSet;

use quorun_api::environment::LogKind;
use quorun_engine::submission::Invalid;
use quorun_ledger::Node;
use quorun_ledger::environment::{Build, BuildState};
use quorun_ledger::session::SessionSettings;
use quorun_model::checkpoint::Checkpoint;
use quorun_model::{FileHash, JobId, NodeId, StoredContent};
use uuid::Uuid;

use super::log::LogEntry;
use super::recipe::Recipe;
use super::records::BuildId;
use super::store::Environments;
use crate::error::Error;
use crate::service::User;

pub(super) fn failed(reason: impl Into<String>) -> Error {
    Invalid::new("steps", reason).into()
}

/// The session of a build.
pub(super) struct Container {
    pub(super) session: Uuid,
    pub(super) image: Option<String>,
    /// State that it is in, if that is known and it has no processes.
    pub(super) state: Option<Checkpoint>,
    /// True if files can be given to any user.
    pub(super) can_be_root: bool,
}

pub(super) struct Builder {
    pub(super) environments: Environments,
    pub(super) user: User,
    pub(super) place: BuildId,
    pub(super) recipe: Recipe,
    node: (NodeId, u64),
    /// Settings of its sessions.
    pub(super) settings: SessionSettings,
    pub(super) container: Option<Container>,
    /// Number of the steps that have begun.
    pub(super) begun: u32,
    /// Number and title of the current step. A step that the client has not asked for has no number.
    pub(super) step: Option<u32>,
    pub(super) title: String,
    /// Stored pieces of the log, and the entries after them.
    log: Vec<StoredContent>,
    entries: Vec<LogEntry>,
    warned: BTreeSet<String>,
    /// Files that it holds.
    pub(super) files: BTreeSet<FileHash>,
}

impl Builder {
    /// Returns a build that `node` leads, before its first step.
    pub(super) fn new(
        environments: Environments,
        user: User,
        place: BuildId,
        mut recipe: Recipe,
        node: &Node,
    ) -> Self {
        let warnings = std::mem::take(&mut recipe.warnings);
        let mut builder = Self {
            environments,
            user,
            place,
            recipe,
            node: (node.id, node.incarnation),
            settings: SessionSettings::default(),
            container: None,
            begun: 0,
            step: None,
            title: String::new(),
            log: Vec::new(),
            entries: Vec::new(),
            warned: BTreeSet::new(),
            files: BTreeSet::new(),
        };
        warnings.into_iter().for_each(|text| builder.warn(text));
        builder
    }

    pub(super) fn begin_step(&mut self, title: String) {
        self.begun += 1;
        self.step = Some(self.begun);
        self.title = title;
    }

    pub(super) fn begin_unnumbered_step(&mut self, title: String) {
        self.step = None;
        self.title = title;
    }

    pub(super) fn end_step(&mut self) {
        self.begin_unnumbered_step(String::new());
    }

    pub(super) fn can_be_root(&self) -> bool {
        self.container
            .as_ref()
            .is_some_and(|container| container.can_be_root)
    }

    pub(super) fn note(&mut self, kind: LogKind, text: String) {
        self.entries.push(LogEntry {
            time_ms: self.environments.sessions.time_ms(),
            step: self.step,
            kind,
            text,
        });
    }

    /// Notes that the current step is carried out.
    pub(super) fn note_step(&mut self) {
        self.note(LogKind::Step, self.title.clone());
    }

    pub(super) fn warn(&mut self, text: String) {
        self.note(LogKind::Warning, text);
    }

    pub(super) fn warn_once(&mut self, text: String) {
        if self.warned.insert(text.clone()) {
            self.warn(text);
        }
    }

    pub(super) fn building(&self, job: Option<JobId>) -> BuildState {
        BuildState::Building {
            node: self.node,
            session: self.container.as_ref().map(|container| container.session),
            job,
        }
    }

    /// Commits the state of the build, with its log and its files so far.
    pub(super) async fn record(&mut self, state: BuildState) -> Result<(), Error> {
        if !self.entries.is_empty() {
            let piece = self
                .environments
                .store(&self.place.owner, &self.entries, None);
            self.log.push(piece.await?);
            self.entries.clear();
        }
        let edit = |build: &mut Build| {
            build.state = state.clone();
            build.log.clone_from(&self.log);
            build.files.clone_from(&self.files);
        };
        self.environments.advance(&self.place, &edit).await
    }
}
