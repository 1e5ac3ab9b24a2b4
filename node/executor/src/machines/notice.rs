//! The notice of a restore. It belongs to the session until an answer has shown it, and to every run
//! that was under way.

use quorun_ledger::checkpoint::Checkpoint;

use super::report::{Completeness, Restored};

/// What the restore of a machine has lost or changed.
#[derive(Clone, Debug)]
pub(super) struct Notice {
    /// Checkpoint that the machine began with, without its segments.
    pub(super) base: Checkpoint,
    /// True once a client has got it. Until then, checkpoints pass it on.
    pub(super) is_shown: bool,
    /// List of the session's own folders that are in the machine's layer.
    pub(super) layered_folders: Option<String>,
}

impl Notice {
    /// Returns the notice of a machine that begins with a checkpoint, unless its session is new.
    pub(super) fn of(base: &Checkpoint) -> Option<Self> {
        (*base != Checkpoint::default()).then(|| Self {
            base: Checkpoint {
                segments: Vec::new(),
                ..base.clone()
            },
            is_shown: false,
            layered_folders: None,
        })
    }

    /// Adds it to what the kernel has said of the variables. `image` is the ID of the machine's image.
    /// `own_run` is the number of the run, if an earlier attempt of it may be saved.
    pub(super) fn render(
        self,
        of_kernel: Option<Restored>,
        image: &str,
        own_run: Option<u32>,
        entrypoint_repeated: bool,
    ) -> Restored {
        let base = self.base;
        let has_other_variables = base.inexact && of_kernel.is_none();
        let mut restored = of_kernel.unwrap_or_default();
        let changes = [
            has_other_variables
                .then(|| "variables, which the next code of their context names".to_owned()),
            (!base.image.is_empty() && base.image != image)
                .then(|| "the image, which is another build".to_owned()),
            base.stopped
                .map(|reason| format!("files that were not saved: {reason}")),
            self.layered_folders.map(|folders| {
                format!("folders in a layer, whose rename can fail with EXDEV although `mv` works: {folders}")
            }),
            own_run.filter(|run| *run <= base.run).map(|_| {
                "what an earlier attempt of this run has done, which was saved beside it".to_owned()
            }),
            entrypoint_repeated.then(|| "files that the entrypoint writes, which has started again".to_owned()),
        ];
        restored.changed.extend(changes.into_iter().flatten());
        restored.entrypoint_repeated = entrypoint_repeated;
        restored.files = true;
        restored.from_run = base.run;
        restored.processes = base.processes;
        if !restored.changed.is_empty() || !restored.processes.is_empty() {
            restored.state = Completeness::Partial;
        }
        restored
    }
}
