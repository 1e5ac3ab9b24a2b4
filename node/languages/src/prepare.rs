//! Turns a job as submitted into the plan that the judge runs.

use quorun_model::Language;
use quorun_model::job::Calls;

use crate::case_format::CaseFormat;
use crate::family::Family;
use crate::functions::{Functions, Target};
use crate::joined::{Evidence, Joined};
use crate::plan::Plan;
use crate::refusal::Refusal;
use crate::support::{Assertions, Support};

/// Variable from which a harness without a signature learns the `result_argument`.
const RESULT_ARGUMENT: &str = "QUORUN_RESULT_ARGUMENT";

fn support(language: &Language) -> Option<&'static dyn Support> {
    Family::of(language).map(Family::support)
}

fn functions(language: &Language) -> Result<&'static dyn Functions, Refusal> {
    support(language)
        .and_then(|support| support.functions(language))
        .ok_or_else(|| Refusal::NoFunctions(language.name.clone()))
}

fn assertions(language: &Language) -> Result<Assertions<'static>, Refusal> {
    support(language)
        .and_then(|support| support.assertions(language))
        .ok_or_else(|| Refusal::NoAssertions(language.name.clone()))
}

/// Returns how the assertion is joined with the program, if it is.
pub(crate) fn joined(language: &Language, calls: &Calls) -> Option<&'static dyn Joined> {
    match assertions(language) {
        Ok(Assertions::Joined(joined)) if !calls.is_function() => Some(joined),
        _ => None,
    }
}

/// Returns whether an assertion becomes a part of the program's source. A job then has only one.
#[must_use]
pub fn joins_assertion(language: &Language, calls: &Calls) -> bool {
    joined(language, calls).is_some()
}

/// Checks that programs of a language can be tested with these calls.
///
/// # Errors
/// Returns a refusal that names the languages that can.
pub fn check_calls(language: &Language, calls: &Calls) -> Result<(), Refusal> {
    match CaseFormat::of(calls)? {
        Some(CaseFormat::Typed(interface)) => interface.starter(language).map(drop),
        Some(CaseFormat::Untyped {
            result_argument, ..
        }) => {
            functions(language)?;
            let is_dynamic = matches!(
                Family::of(language),
                Some(Family::JavaScript | Family::Python | Family::Ruby | Family::TypeScript)
            );
            if result_argument.is_some() && !is_dynamic {
                return Err(Refusal::NeedsSignature(language.name.clone()));
            }
            Ok(())
        }
        None => assertions(language).map(drop),
    }
}

impl Plan {
    /// Moves the sources to where the compiler looks for them, and chooses what is started.
    pub fn arrange(&mut self) {
        // A job with its own commands can be in another language than its definition.
        if let Some(family) = Family::of_file(&self.spec.entrypoint) {
            family.support().arrange(self);
        }
    }

    /// Adds the harness or the flags that the job needs, and arranges its sources. `assertion` is
    /// the text of the job's one case if it [`joins_assertion`], since that may be a stored file.
    ///
    /// # Errors
    /// Returns the reason why the job cannot be run.
    pub fn prepare(&mut self, assertion: Option<&str>) -> Result<(), Refusal> {
        match self.spec.checker.calls().cloned() {
            Some(calls) => self.install_harness(&calls, assertion)?,
            None => self.add_flags(),
        }
        self.arrange();
        Ok(())
    }

    fn install_harness(&mut self, calls: &Calls, assertion: Option<&str>) -> Result<(), Refusal> {
        if let Some(CaseFormat::Typed(interface)) = CaseFormat::of(calls)? {
            return interface.install(self);
        }
        if let Some(index) = calls.result_argument {
            // A rejudging brings programs that were accepted for another version of the problem.
            check_calls(&self.language, calls)?;
            self.spec
                .env
                .insert(RESULT_ARGUMENT.to_owned(), index.to_string());
        }

        // The first argument of a harness names the function. For assertions, it is their mode.
        if let Some(function) = &calls.function {
            let target = Target::new(function);
            self.spec.args.insert(0, target.paths().join(","));
            return Ok(functions(&self.language)?.install(self, &target)?);
        }

        match (assertions(&self.language)?, assertion) {
            (Assertions::Loaded(install), _) => {
                let mode = if calls.plain_assertions {
                    "--plain"
                } else if calls.isolate_tests == Some(true) {
                    "--apart"
                } else {
                    ""
                };
                self.spec.args.insert(0, mode.to_owned());
                install(self);
            }
            (Assertions::Joined(joined), Some(assertion)) => {
                let tests = joined.tests(&calls.setup, assertion);
                let marked = joined
                    .mark(&tests, Evidence::of(self))
                    .ok_or(Refusal::CannotFail)?;
                joined.join(self, &tests, &marked)?;
                if let Some(support) = support(&self.language) {
                    self.add_interpreter_options(support.assert_options());
                }
            }
            (Assertions::Joined(_), None) => {
                return Err(Refusal::NoAssertions(self.language.name.clone()));
            }
        }
        Ok(())
    }

    /// Adds the flags that a whole program expects. They are left out where they cannot matter,
    /// because a changed command finds no waiting template and no earlier compilation.
    fn add_flags(&mut self) {
        let Some(support) = support(&self.language) else {
            return;
        };
        if self.spec.plain_flags || self.spec.commands.is_some() {
            return;
        }

        if self.spec.tests.is_empty() {
            // Without test cases, the program's own `assert` decides its verdict.
            let options = support.assert_options();
            if !options.is_empty() && self.may_mention("assert") {
                self.add_interpreter_options(options);
            }
        } else if self.may_mention("ONLINE_JUDGE") {
            support.define_online_judge(self);
        }
    }

    fn may_mention(&self, word: &str) -> bool {
        self.spec
            .files
            .iter()
            .any(|file| match file.content.inline() {
                Some(bytes) => String::from_utf8_lossy(bytes).contains(word),
                None => Family::of_file(&file.name).is_some(),
            })
    }
}
