//! Errors of a build that no choice of test files avoids.
//!
//! After a failed build, each test file is built alone, because it may need only the finished parts
//! of the submission. That is futile if the compiler has already named an error in what such a part
//! builds, and the other test files cannot be its cause. In doubt, the part is built.

use std::collections::BTreeSet;
use std::path::Path;

use quorun_model::{JobSpec, SourceFile};
use quorun_text::pattern::fixed;

use super::sources::argument;
use super::{Runner, base_name};
use crate::HARNESSES;
use crate::plan::text;

/// A build that has failed, as a part of it sees it.
pub(super) struct FailedBuild<'a> {
    /// What the compiler has printed.
    pub(super) printed: &'a str,
    /// The part, each of whose files was in the build and is compiled in the same way.
    pub(super) part: &'a JobSpec,
    /// The files that the part lacks.
    pub(super) others: Vec<&'a SourceFile>,
}

impl FailedBuild<'_> {
    /// Returns the files at whose lines the compiler has printed a message that begins in one of
    /// these ways.
    pub(super) fn files_with(&self, beginnings: &[&str]) -> BTreeSet<&str> {
        let located = fixed(r"(?m)^(?:\./)?([^:\n]+)(?::\d+){1,2}: (.*)");
        let lines = located.captures_iter(self.printed);
        let found = lines.map(|line| line.extract::<2>().1);
        let wanted = found.filter(|[_, text]| beginnings.iter().any(|own| text.starts_with(own)));
        wanted.map(|[file, _]| file).collect()
    }

    /// Returns whether a source that the part gives to its compiler has an error. In one that another file
    /// includes, it can belong to the compilation of that file, as in a template.
    pub(super) fn has_error_in_argument(&self) -> bool {
        let files = self.files_with(&["error: ", "fatal error: "]);
        let arguments = self.part.compile_args.iter();
        let mut sources = arguments.filter_map(|word| word.strip_prefix("./"));
        sources.any(|source| files.contains(source) && !self.may_include(source))
    }

    fn may_include(&self, source: &str) -> bool {
        let ends = ['"', '>'].map(|end| format!("{}{end}", base_name(source)));
        let all = self.part.files.iter().chain(self.others.iter().copied());
        let mut others = all.filter(|file| file.name != source && !is_harness(file));
        others.any(|file| text(file).map_or(true, |text| ends.iter().any(|end| text.contains(end))))
    }
}

impl Runner<'_> {
    /// Returns whether the build of a `part` is sure to fail, after that of the `whole` has failed
    /// with these messages. Both are prepared.
    #[must_use]
    pub fn fails_again(self, whole: &JobSpec, printed: &str, part: &JobSpec) -> bool {
        let others = files_beyond(whole, part);
        let paths = BTreeSet::from_iter(others.iter().copied().map(argument));
        let remaining = whole
            .compile_args
            .iter()
            .filter(|word| !paths.contains(*word));

        // Submitted sources are fitted to the tests, and so is the way in which they are compiled.
        if !files_beyond(part, whole).is_empty() || remaining.ne(&part.compile_args) {
            return false;
        }
        self.framework.fails_again(&FailedBuild {
            printed,
            part,
            others,
        })
    }
}

pub(super) fn is_harness(file: &SourceFile) -> bool {
    Path::new(&file.name).starts_with(HARNESSES)
}

/// Returns the files of a job that `other` lacks or has with another content, without the harnesses.
pub(super) fn files_beyond<'a>(spec: &'a JobSpec, other: &JobSpec) -> Vec<&'a SourceFile> {
    let files = spec.files.iter();
    files
        .filter(|file| !is_harness(file) && !other.files.contains(file))
        .collect()
}
