//! The notice of a restore. It belongs to the session until an answer has shown it, and to every run
//! that was under way. Variables are not part of it: the kernel reports those of each context with
//! that context's first code.

use quorun_model::checkpoint::Checkpoint;

use super::loss::{Loss, LossKind};
use super::report::{Completeness, RunReport};
use super::run::AssignedRun;

/// What the restore of a container has lost or changed.
#[derive(Clone, Debug)]
pub(super) struct Notice {
    /// Checkpoint that the container began with, without its segments.
    pub(super) base: Checkpoint,
    /// True once a client has got it. Until then, checkpoints pass it on.
    pub(super) is_shown: bool,
    /// List of the session's own directories that are in the container's layer.
    pub(super) layered_directories: Option<String>,
}

impl Notice {
    /// Returns the notice of a container that begins with a checkpoint, unless its session is new.
    pub(super) fn of(base: &Checkpoint) -> Option<Self> {
        if *base == Checkpoint::default() {
            return None;
        }
        Some(Self {
            base: Checkpoint {
                segments: Vec::new(),
                ..base.clone()
            },
            is_shown: false,
            layered_directories: None,
        })
    }

    /// Adds it to the report of a run, which can have what the kernel has said of the variables. `image`
    /// is the ID of the container's image.
    pub(super) fn add_to_report(
        self,
        report: &mut RunReport,
        assigned: &AssignedRun<'_>,
        image: &str,
        is_entrypoint_repeated: bool,
    ) {
        let base = self.base;
        let mut losses = Vec::new();
        if base.inexact && report.restored.is_none() {
            let text = "variables, which the next code of their context names";
            losses.push(LossKind::VariablesChanged.with_text(text));
        }
        if !base.image.is_empty() && base.image != image {
            losses.push(LossKind::ImageChanged.with_text("the image, which is another build"));
        }
        if let Some(reason) = &base.stopped {
            losses.push(Loss::of_stopped_checkpoint(reason));
        }
        if let Some(directories) = self.layered_directories {
            losses.push(LossKind::FoldersInLayer.with_text(format!(
                "directories in a layer, whose rename can fail with EXDEV although `mv` works: {directories}"
            )));
        }
        if assigned.is_partly_saved && assigned.number <= base.run {
            let text = "what an earlier attempt of this run has done, which was saved beside it";
            losses.push(LossKind::EarlierAttempt.with_text(text));
        }
        if is_entrypoint_repeated {
            let text = "files that the entrypoint writes, which has started again";
            losses.push(LossKind::EntrypointRepeated.with_text(text));
        }

        let restored = report.restored.get_or_insert_default();
        restored
            .changed
            .extend(losses.iter().map(|loss| loss.text.clone()));
        restored.entrypoint_repeated = is_entrypoint_repeated;
        // A node of 1.1.0 shows this field, and reads a report without it as a loss of files.
        restored.files = true;
        restored.from_run = base.run;
        restored.processes = base.processes;
        if !restored.changed.is_empty() || !restored.processes.is_empty() {
            restored.state = Completeness::Partial;
        }
        report.losses.append(&mut losses);
    }
}
