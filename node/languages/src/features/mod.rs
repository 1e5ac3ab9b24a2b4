//! Features of a language: the ways to run a program that need more than the language's commands.
//!
//! A harness can need a newer interpreter than "hello" does, and a framework can be missing. So
//! each feature has a *trial*: a job that is known to be right. Where the trial fails, the
//! toolchain lacks the feature, and no failure of a job with it says anything about the program.
//! `table` has the trials, and what each feature needs.

mod table;
#[cfg(test)]
mod tests;
mod usage;

use std::fmt;

use quorun_model::job::{Calls, Checker, JobSpec, TestCase};
use quorun_model::{Language, SourceFile, UnitTests};

use self::table::{Row, TABLE, Trial};
use crate::frameworks::Runner;
use crate::harness::harness;
use crate::plan::{file, text, words};
use crate::{Family, Plan, check_calls};

/// Frameworks, each with the end of the name of a file with which a job brings it itself.
const OWN_FRAMEWORKS: [(&str, &str); 7] = [
    ("catch2", "catch.hpp"),
    ("catch2", "catch_amalgamated.hpp"),
    ("doctest", "doctest.h"),
    ("googletest", "gtest.h"),
    ("junit", ".jar"),
    ("mocha", "node_modules/mocha/package.json"),
    ("pytest", "pytest/__init__.py"),
];

/// A way to run a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Feature {
    /// Test cases that call a function by its name.
    Functions,
    /// Test cases with a signature.
    Signatures,
    /// Test cases that are assertions.
    Assertions,
    /// The libraries that a function can use without an import.
    Libraries,
    /// ES modules in files that are named like scripts, and `require` of ES modules.
    Modules,
    /// Unit tests in the framework of this name.
    Framework(&'static str),
    /// Code in a session.
    Cells,
}

impl Feature {
    /// Returns the features that a language has where its toolchain is complete.
    #[must_use]
    pub fn all_of(language: &Language) -> Vec<Self> {
        let features = TABLE.iter().filter(|row| row.is_for(language));
        let features = features.map(|row| row.feature);
        Vec::from_iter(features.filter(|feature| feature.trial(language).is_some()))
    }

    /// Returns the feature without which a job with this checker and these files cannot run.
    #[must_use]
    pub fn of_job(language: &Language, checker: &Checker, files: &[SourceFile]) -> Option<Self> {
        let feature = match checker {
            Checker::Calls(calls) if calls.signature.is_some() => Self::Signatures,
            Checker::Calls(calls) if calls.function.is_some() => Self::Functions,
            Checker::Calls(_) => Self::Assertions,
            Checker::UnitTests(tests) => {
                let framework = Runner::choose(language, tests).ok()?.name();
                let is_framework = |file: &SourceFile| {
                    let mut own = OWN_FRAMEWORKS.iter();
                    own.any(|(name, end)| *name == framework && file.name.ends_with(end))
                };
                // Version 2 of Catch2 is a header, for which the trial of version 3 does not speak.
                let mut texts = tests.files.iter().filter_map(|file| text(file).ok());
                if tests.files.iter().chain(files).any(is_framework)
                    || framework == "catch2" && texts.any(|text| text.contains("catch.hpp"))
                {
                    return None;
                }
                Self::Framework(framework)
            }
            _ => return None,
        };
        feature.row(language).map(|row| row.feature)
    }

    /// Returns the optional features on which the sources of a job rely. Only some programs use them.
    /// A library that a program imports itself is its own matter, and no feature.
    #[must_use]
    pub fn optional_of(language: &Language, spec: &JobSpec) -> Vec<Self> {
        let rows = TABLE.iter().filter(|row| match row.trial {
            Trial::Optional { usage, .. } => row.is_for(language) && usage.is_in(spec),
            _ => false,
        });
        Vec::from_iter(rows.map(|row| row.feature))
    }

    /// Returns whether a tool's output suggests that this optional feature is missing. A program can
    /// print the same, so its sources and the trial decide.
    #[must_use]
    pub fn is_missed_in(self, language: &Language, printed: &[u8]) -> bool {
        let Some(Trial::Optional { signs, .. }) = self.row(language).map(|row| row.trial) else {
            return false;
        };
        let printed = String::from_utf8_lossy(printed);
        signs.iter().any(|sign| printed.contains(sign))
    }

    /// Returns its name in the API.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Functions => "functions",
            Self::Signatures => "signatures",
            Self::Assertions => "assertions",
            Self::Libraries => "libraries",
            Self::Modules => "modules",
            Self::Framework(name) => name,
            Self::Cells => "cells",
        }
    }

    /// Returns what must be installed for it.
    #[must_use]
    pub fn needs(self, language: &Language) -> &'static str {
        self.row(language).map_or("its toolchain", |row| row.needs)
    }

    /// Returns what must be installed for the cells of a session in the language of this name.
    #[must_use]
    pub fn needs_of_cells(language: &str) -> &'static str {
        let mut rows = TABLE.iter();
        let row = rows.find(|row| matches!(row.trial, Trial::Cell(name, _) if name == language));
        row.map_or("its toolchain", |row| row.needs)
    }

    /// Returns the job that is accepted wherever the language has the feature. For
    /// [cells](Self::Cells), the caller must add the files of the sessions' kernel.
    #[must_use]
    pub fn trial(self, language: &Language) -> Option<Plan> {
        let mut plan = Plan {
            language: language.clone(),
            spec: JobSpec {
                language: language.name.clone(),
                entrypoint: language.source.clone(),
                limits: language.limits,
                max_attempts: 1,
                ..JobSpec::default()
            },
        };

        match self.row(language)?.trial {
            Trial::Function(source) => {
                let calls = Calls {
                    function: Some("twice".to_owned()),
                    ..Calls::default()
                };
                add_call(&mut plan, source, calls, "[4]", Some("8"))?;
            }
            Trial::Signature(source) | Trial::Optional { source, .. } => {
                let calls = Calls {
                    signature: Some(table::SIGNATURE.to_owned()),
                    ..Calls::default()
                };
                add_call(&mut plan, source, calls, "[4]", Some("8"))?;
            }
            Trial::Query => {
                let calls = Calls {
                    signature: Some(table::TABLES.to_owned()),
                    ..Calls::default()
                };
                let source = "SELECT 2 * n AS n FROM Numbers";
                add_call(&mut plan, source, calls, "[[[4]]]", Some("[[8]]"))?;
            }
            Trial::Assertion(source, assertion) => {
                add_call(&mut plan, source, Calls::default(), assertion, None)?;
            }
            Trial::UnitTest { source, test } => {
                let tests = UnitTests {
                    files: vec![file(test.0, test.1)],
                    framework: Some(self.name().to_owned()),
                    ..UnitTests::default()
                };
                Runner::choose(language, &tests).ok()?;
                source.0.clone_into(&mut plan.spec.entrypoint);
                plan.spec.files.push(file(source.0, source.1));
                plan.spec.checker = Checker::UnitTests(tests.into());
            }
            Trial::Cell(name, code) => {
                let driver = harness!("cell_trial.py");
                plan.spec.files = vec![file(&language.source, code), driver.file()];
                plan.language.compile = None;
                plan.language.run = words(&["python3", "-B", driver.path, name, &language.source]);
                plan.language.zygote.clear();
                plan.language.preload.clear();
            }
        }
        Some(plan)
    }

    fn row(self, language: &Language) -> Option<&'static Row> {
        let mut rows = TABLE.iter();
        rows.find(|row| row.feature == self && row.is_for(language))
    }
}

impl fmt::Display for Feature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl Row {
    fn is_for(&self, language: &Language) -> bool {
        self.family == Family::of(language)
    }
}

/// Gives a plan its source and one test case. Returns `None` if its language has no such calls.
fn add_call(
    plan: &mut Plan,
    source: &'static str,
    calls: Calls,
    input: &str,
    expected: Option<&str>,
) -> Option<()> {
    check_calls(&plan.language, &calls).ok()?;
    plan.spec.files.push(file(&plan.language.source, source));
    plan.spec.checker = Checker::Calls(calls.into());
    plan.spec.tests.push(TestCase {
        stdin: input.to_owned().into(),
        expected: expected.map(|value| value.to_owned().into()),
        ..TestCase::default()
    });
    Some(())
}
