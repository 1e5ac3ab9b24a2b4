//! Submitted sources that do not belong to the work, such as backups and the probes of CMake.
//!
//! A name cannot tell them from a helper that a student has added, so the compiler is asked. If a
//! submission does not compile, it is tried with fewer and fewer of the sources that the solution lacks.

use std::path::Path;

use quorun_model::SourceFile;
use quorun_text::report::is_copy_of;

use super::Runner;
use super::native::is_header;
use crate::Family;

impl Runner<'_> {
    /// Returns the sets of sources to leave out, each larger than the one before: copies of the
    /// solution's files, all in other directories than these, and in C and C++ all other files. The tools of
    /// Go and Java build every source of a directory, whereas a makefile names its sources.
    #[must_use]
    pub fn strays(self, submitted: &[SourceFile]) -> Vec<Vec<String>> {
        let layout = self.tests.layout();
        let is_code = |name: &&String| Family::of_file(name).is_some() || is_header(name);
        let is_test = |name: &&String| self.tests.files.iter().any(|file| file.name == **name);
        let names = submitted.iter().map(|file| &file.name);
        let sources = names.filter(is_code).filter(|name| !is_test(name));
        let (known, others): (Vec<_>, Vec<_>) = sources.partition(|name| layout.contains(name));

        let is_copy = |name: &str| {
            name.contains("CMakeFiles/") || known.iter().any(|work| is_copy_of(name, work))
        };
        let is_elsewhere = |name: &str| {
            let mut directories = layout.iter().map(|path| Path::new(path).parent());
            directories.all(|directory| directory != Path::new(name).parent())
        };
        let is_linked = |name: &str| matches!(Family::of_file(name), Some(Family::C | Family::Cpp));
        let rules: [&dyn Fn(&str) -> bool; 3] = [&is_copy, &is_elsewhere, &is_linked];

        let mut sets = Vec::new();
        for count in 1..=rules.len() {
            let is_stray = |name: &&&String| rules[..count].iter().any(|rule| rule(name));
            let set = Vec::from_iter(others.iter().filter(is_stray).map(|name| (*name).clone()));
            let leaves_source = set.len() < known.len() + others.len();
            if !layout.is_empty() && !set.is_empty() && leaves_source {
                sets.push(set);
            }
        }
        sets.dedup();
        sets
    }
}
