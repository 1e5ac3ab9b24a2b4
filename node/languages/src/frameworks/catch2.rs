//! Catch2, for C++.

use quorun_model::Language;

use super::control::Control;
use super::declared::Syntax;
use super::{Builds, FailedBuild, Framework, Sources, native};
use crate::plan::words;
use crate::{Family, Plan};

pub(super) struct Catch2;

impl Framework for Catch2 {
    fn name(&self) -> &'static str {
        "catch2"
    }

    fn families(&self) -> &'static [Family] {
        &[Family::Cpp]
    }

    fn is_evident(&self, sources: &Sources<'_>) -> bool {
        native::include(sources, &["catch2/", "catch.hpp", "catch_amalgamated.hpp"])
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

    fn prepare(&self, plan: &mut Plan, sources: &Sources<'_>) {
        native::prepare(self, plan, sources, "run_catch2");

        if native::include(sources, &["catch2/catch_"]) {
            plan.spec
                .compile_args
                .extend(words(&["-lCatch2Main", "-lCatch2"]));
        }

        // These versions are compiled with every submission.
        if native::include(sources, &["catch.hpp", "catch_amalgamated.hpp"]) {
            plan.language.compile_limits.cpu_ms *= 3;
            plan.language.compile_limits.wall_ms *= 3;
        }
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
