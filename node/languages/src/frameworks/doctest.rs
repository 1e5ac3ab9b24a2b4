//! doctest, for C++.

use quorun_model::{Language, SourceFile};
use quorun_text::pattern::fixed;

use super::control::Control;
use super::declared::Syntax;
use super::{Builds, FailedBuild, Framework, Sources, native, shadows};
use crate::plan::{file, text};
use crate::{Family, Plan, TooLarge};

/// Lines that keep the program's arguments for a `main` that does not pass them on.
const ARGUMENTS: &str = "static int quorun_argc; static char** quorun_argv;
__attribute__((constructor)) static void quorun_keep(int argc, char** argv) { quorun_argc = argc; quorun_argv = argv; }
#line 1
";

pub(super) struct Doctest;

impl Framework for Doctest {
    fn name(&self) -> &'static str {
        "doctest"
    }

    fn families(&self) -> &'static [Family] {
        &[Family::Cpp]
    }

    fn is_evident(&self, sources: &Sources<'_>) -> bool {
        native::include(sources, &["doctest.h"])
    }

    fn may_have_tests(&self, sources: &Sources<'_>) -> bool {
        native::may_have_tests(sources, &["TEST_CASE", "SCENARIO"])
    }

    fn syntax(&self) -> Option<&'static Syntax> {
        Some(&native::SYNTAX)
    }

    fn would_use(&self, submitted: &str, sources: &Sources<'_>) -> bool {
        native::would_use(submitted, sources)
    }

    fn join(&self, plan: &mut Plan, sources: &Sources<'_>) -> Result<Vec<SourceFile>, TooLarge> {
        shadows::remove(plan, sources);
        let files = sources.files.iter();
        let with_arguments = |own: &SourceFile| {
            let text = text(own).ok().filter(|_| self.is_source(&own.name))?;
            Some(file(&own.name, pass_arguments(&text)?))
        };
        Ok(files
            .map(|own| with_arguments(own).unwrap_or_else(|| own.clone()))
            .collect())
    }

    fn prepare(&self, plan: &mut Plan, sources: &Sources<'_>) {
        native::prepare(self, plan, sources, "run_doctest");
    }

    fn fails_again(&self, build: &FailedBuild<'_>) -> bool {
        build.has_error_in_argument()
    }

    fn reusable(&self, builds: &Builds<'_>) -> Option<&'static str> {
        native::reusable(builds)
    }

    fn control(&self, _language: &Language, sources: &Sources<'_>) -> Control {
        Control::Compile("check_c", sources.paths())
    }
}

/// Gives the arguments to a `Context` that a course's own `main` creates without them. They list the
/// tests, and choose one.
fn pass_arguments(source: &str) -> Option<String> {
    let context = fixed(r"\bContext\s+(\w+)\s*;");
    let ignores_them = source.contains("DOCTEST_CONFIG_IMPLEMENT")
        && !source.contains("WITH_MAIN")
        && !source.contains("applyCommandLine")
        && context.is_match(source);
    let source = source.trim_start_matches('\u{feff}');
    let replaced = || context.replace(source, "Context $1(quorun_argc, quorun_argv);");
    ignores_them.then(|| format!("{ARGUMENTS}{}", replaced()))
}
