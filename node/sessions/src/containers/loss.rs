//! Losses of a session: state that a restore lacks, or that could not be saved after a run.
//!
//! Each loss has a kind for programs, and a text for people.

use quorun_warden::checkpoint::MAX_PATH;
use serde::{Deserialize, Serialize};

use super::end_reason::EndReason;

/// A part of a session's state that is gone or not saved.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct Loss {
    /// Its kind.
    pub kind: LossKind,
    /// Its description.
    pub text: String,
}

/// Kind of a [`Loss`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum LossKind {
    /// The restore has brought back some variables only in part.
    VariablesChanged,
    /// The restored session runs on another build of its image.
    ImageChanged,
    /// The restore lacks what processes wrote after the last checkpoint, as after the loss of a node.
    ContainerEnded,
    /// The restore lacks files that no checkpoint could hold.
    FilesMissing,
    /// Some directories are in a layer, where they cannot be renamed.
    FoldersInLayer,
    /// The restored files have writes of an earlier attempt of the same run.
    EarlierAttempt,
    /// The entrypoint has run again over the restored files.
    EntrypointRepeated,
    /// The run's files are saved, but for some long paths. They last until the next restore.
    LongPathsNotSaved,
    /// The run's files are saved, but not its variables.
    VariablesNotSaved,
    /// The run's state is saved, but not all of its results.
    ResultsNotSaved,
    /// No checkpoint has all changes of the run. A kind from a later version is read as this worst one.
    #[serde(other)]
    StateNotSaved,
}

impl LossKind {
    /// Returns whether it concerns the checkpoint after a run, and not the restore before it.
    pub(super) const fn is_of_saving(self) -> bool {
        matches!(
            self,
            Self::LongPathsNotSaved
                | Self::VariablesNotSaved
                | Self::ResultsNotSaved
                | Self::StateNotSaved
        )
    }

    /// Returns a loss of this kind.
    #[must_use]
    pub fn with_text(self, text: impl Into<String>) -> Loss {
        Loss {
            kind: self,
            text: text.into(),
        }
    }
}

impl Loss {
    /// Returns the loss of a restore from a checkpoint that lacks files for this reason.
    pub(super) fn of_stopped_checkpoint(reason: &str) -> Self {
        let kind = if EndReason::from_stored(reason) == EndReason::Unexpected {
            LossKind::ContainerEnded
        } else {
            LossKind::FilesMissing
        };
        kind.with_text(format!("files that were not saved: {reason}"))
    }

    /// Returns the loss of the paths that are too long for a checkpoint.
    pub(super) fn of_long_paths(example: &str) -> Self {
        LossKind::LongPathsNotSaved.with_text(format!(
            "paths of more than {MAX_PATH} bytes are left out, such as {example:.800}; all other files are saved"
        ))
    }

    pub(super) fn of_ended_kernel() -> Self {
        LossKind::VariablesNotSaved
            .with_text("the run was ended before it could save its variables; its files are saved")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stopped_checkpoint_has_the_kind_of_its_reason() {
        let ended = Loss::of_stopped_checkpoint(&EndReason::Unexpected.to_string());
        assert_eq!(ended.kind, LossKind::ContainerEnded);

        let missing = Loss::of_stopped_checkpoint(&Loss::of_long_paths("/a").text);
        assert_eq!(missing.kind, LossKind::FilesMissing);
    }

    #[test]
    fn unknown_kind_is_the_worst() {
        let later = serde_json::from_str::<LossKind>(r#""of_a_later_version""#);
        assert_eq!(later.unwrap(), LossKind::StateNotSaved);
    }
}
