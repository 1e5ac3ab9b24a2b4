//! The results of the visible build, with which the hidden one begins.
//!
//! They go only in this direction, and come from the compiled program, not from a run of the tests:
//! a further run starts from that program, and does nothing but print them as an archive. No code of
//! the submission has then run. `reuse` in `unit.sh` unpacks them, and makes the files that both
//! builds have older than them. The build tool then compiles the others.

use bytes::Bytes;
use quorun_model::{Content, JobSpec, SourceFile};

use super::errors::{files_beyond, is_harness};
use super::{Runner, base_name, script};
use crate::Plan;
use crate::plan::{file, text, words};

/// The archive, and the list of the files that both builds have.
const ARCHIVE: &str = "__quorun__/built.tar";
const UNCHANGED: &str = "__quorun__/unchanged";

/// Two prepared plans with the same submission.
pub(super) struct Builds<'a> {
    pub(super) first: &'a Plan,
    pub(super) next: &'a Plan,
}

impl Builds<'_> {
    /// Returns the files that only one of them has, or that differ.
    pub(super) fn changed(&self) -> Vec<&SourceFile> {
        let mut files = files_beyond(&self.first.spec, &self.next.spec);
        files.extend(files_beyond(&self.next.spec, &self.first.spec));
        files
    }

    /// Returns whether an option or an unchanged file has the name of one of these files. A macro or
    /// the assembler can take it in by that name.
    pub(super) fn refer_to(&self, files: &[&SourceFile]) -> bool {
        let has_name = |text: &str| {
            files
                .iter()
                .any(|file| text.contains(base_name(&file.name)))
        };
        let JobSpec {
            files: all,
            compile_args,
            ..
        } = &self.first.spec;
        let changed = self.changed();
        let mut unchanged = all
            .iter()
            .filter(|file| !is_harness(file) && !changed.contains(file));
        let mut options = compile_args.iter().filter(|word| !word.starts_with("./"));
        !files.is_empty()
            && (unchanged.any(|file| text(file).map_or(true, |text| has_name(&text)))
                || options.any(|word| has_name(word)))
    }
}

impl Runner<'_> {
    /// Returns a plan that prints what the build of `next` can take from that of `first`, if there is
    /// anything. Only its run differs from `first`, so its compiled program is in the cache.
    #[must_use]
    pub fn export(self, first: &Plan, next: &Plan) -> Option<Plan> {
        let directory = self.framework.reusable(&Builds { first, next })?;
        let mut plan = first.clone();
        // Equal builds give equal archives, so the next one can be cached too.
        let options = [
            "--sort=name",
            "--mtime=@2",
            "--owner=0",
            "--group=0",
            "--numeric-owner",
        ];
        plan.language.run = words(&[&["tar", "-cf", "-"], &options[..], &[directory]].concat());
        plan.spec.args.clear();
        plan.spec.env.clear();
        plan.spec.outputs.clear();
        plan.spec.stdin = Content::default();
        Some(plan)
    }

    /// Lets the build of `next` begin with the output of an [`export`](Self::export).
    pub fn import(self, first: &Plan, next: &mut Plan, archive: Bytes) {
        let Some(directory) = self.framework.reusable(&Builds { first, next }) else {
            return;
        };
        let files = next.spec.files.iter();
        let unchanged = files.filter(|file| first.spec.files.contains(file));
        let names = String::from_iter(unchanged.map(|file| format!("./{}\0", file.name)));
        next.spec
            .files
            .extend([file(ARCHIVE, archive), file(UNCHANGED, names)]);

        // The function follows `bash unit.sh`.
        if let Some(compile) = &mut next.language.compile {
            compile.splice(..2, script(&["reuse", directory]));
        }
    }
}
