//! Unity, for C. The tests bring its sources.

use quorun_model::Language;

use super::control::Control;
use super::declared::Syntax;
use super::{Builds, FailedBuild, Framework, Sources, native};
use crate::harness::harness;
use crate::plan::words;
use crate::{Family, Plan};

pub(super) struct Unity;

impl Framework for Unity {
    fn name(&self) -> &'static str {
        "unity"
    }

    fn families(&self) -> &'static [Family] {
        &[Family::C]
    }

    fn is_evident(&self, sources: &Sources<'_>) -> bool {
        native::include(sources, &["unity.h"])
    }

    fn may_have_tests(&self, sources: &Sources<'_>) -> bool {
        native::may_have_tests(sources, &["RUN_TEST"])
    }

    fn syntax(&self) -> Option<&'static Syntax> {
        Some(&native::SYNTAX)
    }

    fn would_use(&self, submitted: &str, sources: &Sources<'_>) -> bool {
        native::would_use(submitted, sources)
    }

    fn prepare(&self, plan: &mut Plan, sources: &Sources<'_>) {
        native::prepare(self, plan, sources, "run_unity");

        let wrapper = harness!("unit.c");
        plan.spec.files.push(wrapper.file());
        plan.spec
            .compile_args
            .extend(words(&[wrapper.path, "-Wl,--wrap=UnityDefaultTestRun"]));
        plan.spec.args.extend(sources.scripts().paths());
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
