//! Plans of runs: what a client wants a run to do.

use quorun_api::submission::LimitsRequest;
use quorun_engine::submission::Invalid;
use quorun_ledger::session::SessionLimits;
use quorun_model::IdempotencyKey;
use quorun_model::action::{Action, FileCall, RunSpec};
use quorun_model::checkpoint::Checkpoint;

/// Languages of sessions. The first one is the default.
pub const LANGUAGES: [&str; 4] = ["python", "javascript", "bash", "typescript"];

/// A request for a run. The default changes nothing.
#[derive(Clone, Default)]
pub struct RunPlan {
    /// What the run does.
    pub run: RunSpec,
    /// Limits that replace those of the session.
    pub limits: LimitsRequest,
    /// The run takes its turn among those with code.
    pub ordered: bool,
    /// Checkpoint to begin with, if it is not that of the last run.
    pub from: Option<Checkpoint>,
    /// Key by which the client repeats the request.
    pub key: Option<IdempotencyKey>,
}

impl From<RunSpec> for RunPlan {
    fn from(run: RunSpec) -> Self {
        Self {
            run,
            ..Self::default()
        }
    }
}

impl From<Action> for RunPlan {
    fn from(action: Action) -> Self {
        RunSpec::from(action).into()
    }
}

impl RunPlan {
    /// Returns a plan that only changes files, as a user other than the session's if one is named.
    #[must_use]
    pub fn of_calls(calls: Vec<FileCall>, user: Option<String>) -> Self {
        Self::from(RunSpec {
            calls,
            user,
            ..RunSpec::default()
        })
    }

    /// Returns whether the run must follow the last one of its kind.
    pub(crate) const fn is_ordered(&self) -> bool {
        let has_context = matches!(self.run.action, Action::Code(_) | Action::Reset(_));
        self.ordered || has_context || self.from.is_some()
    }

    pub(crate) const fn is_empty(&self) -> bool {
        matches!(self.run.action, Action::Files) && self.run.calls.is_empty()
    }
}

/// Checks that sessions can run code in a language.
///
/// # Errors
/// Returns an error that lists their languages.
pub fn check_language(language: &str) -> Result<(), Invalid> {
    if LANGUAGES.contains(&language) {
        return Ok(());
    }
    Err(Invalid::no_such(
        "language",
        language,
        &LANGUAGES.join(", "),
    ))
}

/// Returns the limits that a request asks for as those of a session.
#[must_use]
pub fn session_limits(asked: &LimitsRequest) -> SessionLimits {
    SessionLimits {
        cpu_ms: asked.cpu_ms,
        wall_ms: asked.wall_ms,
        memory_kb: asked.memory_kb,
        processes: asked.processes,
        output_kb: asked.output_kb,
        open_files: asked.open_files,
        file_kb: asked.file_kb,
        stack_kb: asked.stack_kb,
        disk_mb: asked.disk_mb,
        millicpus: asked.cpus.map(|cpus| (cpus * 1000.0).round() as u32),
    }
}
