//! GoogleTest, for C++.

use quorun_model::Language;

use super::control::Control;
use super::declared::Syntax;
use super::{Builds, FailedBuild, Framework, Sources, native};
use crate::plan::words;
use crate::{Family, Plan};

pub(super) struct GoogleTest;

impl Framework for GoogleTest {
    fn name(&self) -> &'static str {
        "googletest"
    }

    fn families(&self) -> &'static [Family] {
        &[Family::Cpp]
    }

    fn is_evident(&self, sources: &Sources<'_>) -> bool {
        native::include(sources, &["gtest/gtest.h", "gmock/gmock.h"])
    }

    fn may_have_tests(&self, sources: &Sources<'_>) -> bool {
        native::may_have_tests(sources, &["TEST", "RegisterTest"])
    }

    fn syntax(&self) -> Option<&'static Syntax> {
        Some(&native::SYNTAX)
    }

    fn would_use(&self, submitted: &str, sources: &Sources<'_>) -> bool {
        native::would_use(submitted, sources)
    }

    fn prepare(&self, plan: &mut Plan, sources: &Sources<'_>) {
        native::prepare(self, plan, sources, "run_googletest");
        plan.spec
            .compile_args
            .extend(words(&["-lgtest_main", "-lgmock", "-lgtest"]));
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
