//! The test files of one run, as a framework sees them.

use std::borrow::Cow;

use quorun_model::{SourceFile, UnitTests};
use quorun_text::report::is_test_file;

use super::{Framework, base_name};
use crate::plan::text;

pub(super) struct Sources<'a> {
    pub(super) tests: &'a UnitTests,
    /// All files of the run, also data.
    pub(super) files: &'a [SourceFile],
    /// Those in the framework's language.
    pub(super) code: Vec<&'a SourceFile>,
}

impl<'a> Sources<'a> {
    pub(super) fn new(
        framework: &dyn Framework,
        tests: &'a UnitTests,
        files: &'a [SourceFile],
    ) -> Self {
        let code = files.iter().filter(|file| framework.is_source(&file.name));
        Self {
            tests,
            files,
            code: code.collect(),
        }
    }

    /// Returns the sources that are run. If any has the name of a test, the others are its helpers.
    pub(super) fn scripts(&self) -> Self {
        let mut code = self.code.clone();
        if code.iter().any(|file| is_test_file(&file.name)) {
            code.retain(|file| is_test_file(&file.name));
        }
        Self { code, ..*self }
    }

    /// Returns the paths of the sources, as arguments of a command.
    pub(super) fn paths(&self) -> Vec<String> {
        self.code.iter().copied().map(argument).collect()
    }

    /// Returns whether a file in any directory has this name.
    pub(super) fn has_file(&self, name: &str) -> bool {
        self.files.iter().any(|file| base_name(&file.name) == name)
    }

    /// Returns whether a file with this name, in any directory, has a text.
    pub(super) fn file_mentions(&self, name: &str, wanted: &str) -> bool {
        let mut named = self
            .files
            .iter()
            .filter(|file| base_name(&file.name) == name);
        named.any(|file| text(file).is_ok_and(|text| text.contains(wanted)))
    }

    /// Returns a source that cannot be read. The searches below say nothing about it.
    pub(super) fn stored(&self) -> Option<&'a SourceFile> {
        let mut code = self.code.iter().copied();
        code.find(|file| file.content.stored().is_some())
    }

    pub(super) fn texts(&self) -> impl Iterator<Item = Cow<'a, str>> {
        self.code.iter().filter_map(|file| text(file).ok())
    }

    /// Returns whether a line that is no comment meets a condition.
    pub(super) fn has_line(&self, is_wanted: impl Fn(&str) -> bool) -> bool {
        let is_code = |line: &&str| {
            let line = line.trim_start();
            !line.starts_with("//") && !line.starts_with("# ")
        };
        self.texts()
            .any(|text| text.lines().filter(is_code).any(&is_wanted))
    }

    /// Returns whether such a line has one of these texts.
    pub(super) fn mention(&self, wanted: &[&str]) -> bool {
        self.has_line(|line| wanted.iter().any(|text| line.contains(text)))
    }

    /// Returns whether such a line calls a function, and no method, with one of these names.
    pub(super) fn call(&self, functions: &[&str]) -> bool {
        let is_in_name = |sign: char| sign.is_alphanumeric() || matches!(sign, '_' | '.');
        self.has_line(|line| {
            line.match_indices('(').any(|(at, _)| {
                let mut names = line[..at].trim_end().rsplit(|sign| !is_in_name(sign));
                names.next().is_some_and(|name| functions.contains(&name))
            })
        })
    }
}

/// Returns the path of a file in a form that no program takes for an option.
pub(super) fn argument(file: &SourceFile) -> String {
    format!("./{}", file.name)
}
