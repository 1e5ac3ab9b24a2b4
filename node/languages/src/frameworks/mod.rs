//! Unit tests: which framework runs them, with which files and commands, and who is to blame if
//! they show nothing.
//!
//! A [`Runner`] turns a submission and test files into a plain program that prints a [`Report`].
//! Each framework has a module that implements the trait `Framework`. The tests' own command is one
//! more of them, and serves all other courses.
//!
//! # The control run
//!
//! Tests that do not compile, or report nothing, look the same whether their author or the student
//! has made the mistake. The run's output cannot settle that, because the submission can print
//! anything. So a [doubtful](Runner::is_doubtful) run is followed by a [control run](Runner::control)
//! without the submission. What goes wrong there, and is not just the absence of the submission,
//! is a [`Fault`] of the tests, and nobody gets a score. Otherwise the 0 stands. Tests that a solution
//! has passed need no control run.

mod cargo;
mod catch2;
mod command;
mod control;
mod declared;
mod doctest;
mod errors;
mod fault;
mod go;
mod googletest;
mod intruders;
mod jest;
mod junit;
mod libraries;
mod minitest;
mod mocha;
mod native;
mod node;
pub mod pairing;
mod progress;
mod pytest;
mod python;
pub mod report;
mod reuse;
mod runner;
mod shadows;
mod sources;
mod strays;
#[cfg(test)]
mod tests;
mod unittest;
mod unity;

use quorun_model::{Language, SourceFile, UnitTests};

pub use self::cargo::inline_tests;
pub use self::declared::Declared;
use self::errors::FailedBuild;
pub use self::fault::Fault;
pub use self::progress::{Ending, Progress};
use self::report::Report;
use self::reuse::Builds;
pub use self::runner::{Prepared, Runner};
use self::sources::Sources;
use crate::harness::{Harness, harness};
use crate::plan::words;
use crate::{Family, Plan, TooLarge};

const SCRIPT: Harness = harness!("unit.sh");

/// The frameworks that the field `framework` can name. Without it, the first evident one is chosen.
const FRAMEWORKS: [&dyn Framework; 13] = [
    &unittest::Unittest,
    &pytest::Pytest,
    &junit::Junit,
    &go::Go,
    &cargo::Cargo,
    &node::Node,
    &mocha::Mocha,
    &jest::Jest,
    &minitest::Minitest,
    &doctest::Doctest,
    &googletest::GoogleTest,
    &catch2::Catch2,
    &unity::Unity,
];

/// A way to run test files.
trait Framework: Sync {
    /// Returns its name in the API.
    fn name(&self) -> &'static str;

    /// Returns the languages in which its tests are written.
    fn families(&self) -> &'static [Family];

    /// Returns whether a file is a source in one of these languages.
    fn is_source(&self, name: &str) -> bool {
        Family::of_file(name).is_some_and(|family| self.families().contains(&family))
    }

    /// Returns whether its tests can also build and start a program in another language.
    fn tests_any_language(&self) -> bool {
        false
    }

    /// Returns whether the files show that they are written for it.
    fn is_evident(&self, sources: &Sources<'_>) -> bool;

    /// Returns false if the files lack what each of its tests needs.
    fn may_have_tests(&self, sources: &Sources<'_>) -> bool;

    /// Returns whether it finds its tests before these submitted files can hide any.
    fn lists_tests_first(&self, _submitted: &[SourceFile]) -> bool {
        false
    }

    /// Returns whether its harness needs the names of the tests that have run, and not only their number.
    fn resumes_by_name(&self) -> bool {
        false
    }

    /// Returns the way in which a source declares tests, unless its harness lists them in any case.
    fn syntax(&self) -> Option<&'static declared::Syntax> {
        None
    }

    /// Returns whether a submitted file would add tests, or change how they run.
    fn would_use(&self, _submitted: &str, _sources: &Sources<'_>) -> bool {
        false
    }

    /// Fits the submitted sources to the tests, which it can move into them. Returns the test files
    /// that remain.
    fn join(&self, plan: &mut Plan, sources: &Sources<'_>) -> Result<Vec<SourceFile>, TooLarge> {
        shadows::remove(plan, sources);
        Ok(sources.files.to_vec())
    }

    /// Adds its harness and its commands to a plan that has the submission and the test files.
    fn prepare(&self, plan: &mut Plan, sources: &Sources<'_>);

    /// Returns whether a part of a failed build has one of its errors also without the other files.
    fn fails_again(&self, _build: &FailedBuild<'_>) -> bool {
        false
    }

    /// Returns the directory with the results of the first build, if the next one can use them. Both
    /// must call a function of `unit.sh`, and run no code of the submission.
    fn reusable(&self, _builds: &Builds<'_>) -> Option<&'static str> {
        None
    }

    /// Returns how its test files are examined without a submission.
    fn control(&self, language: &Language, sources: &Sources<'_>) -> control::Control;
}

/// Returns the names of the frameworks.
#[must_use]
pub fn names() -> Vec<&'static str> {
    Vec::from_iter(FRAMEWORKS.iter().map(|framework| framework.name()))
}

/// Checks that programs of a language can be tested with these files. Stored files are not needed.
///
/// # Errors
/// Returns the reason if they cannot.
pub fn check_language(language: &Language, tests: &UnitTests) -> Result<(), Fault> {
    match Runner::choose(language, tests) {
        Err(fault @ (Fault::OtherLanguage(_) | Fault::NeedsJest(_) | Fault::StartIn(_))) => {
            Err(fault)
        }
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Returns whether a test file is sure to take the place of the submitted file with this name.
#[must_use]
pub fn replaces(file: &SourceFile, name: &str) -> bool {
    file.name == name
        && match file.content.inline() {
            Some(content) => inline_tests(name, content).is_none(),
            None => !cargo::can_have_inline_tests(name),
        }
}

/// Returns whether a report has a test that counts for the score.
fn has_counting_test(report: &Report, tests: &UnitTests) -> bool {
    let mut reported = report.tests.iter();
    reported.any(|test| test.weight_by(&tests.weights, &test.name, "") > 0.0)
}

/// Returns the command that calls a function of `unit.sh`.
fn script(arguments: &[&str]) -> Vec<String> {
    words(&[&["bash", SCRIPT.path], arguments].concat())
}

/// Returns the last part of a path.
fn base_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}
