//! unittest, of Python's standard library. Its harness gives way to pytest's if the loaded files
//! have tests that only pytest runs.

use quorun_model::Language;

use super::control::Control;
use super::{Framework, Sources, python};
use crate::{Family, Plan};

pub(super) struct Unittest;

impl Framework for Unittest {
    fn name(&self) -> &'static str {
        "unittest"
    }

    fn families(&self) -> &'static [Family] {
        &[Family::Python]
    }

    fn is_evident(&self, sources: &Sources<'_>) -> bool {
        sources.mention(&["unittest"])
            && sources.mention(&["TestCase", "load_tests"])
            && !python::use_pytest(sources)
    }

    fn may_have_tests(&self, sources: &Sources<'_>) -> bool {
        sources.mention(&["TestCase", "load_tests", "def test"])
    }

    fn tests_any_language(&self) -> bool {
        true
    }

    fn would_use(&self, submitted: &str, sources: &Sources<'_>) -> bool {
        python::would_use(submitted, sources)
    }

    fn prepare(&self, plan: &mut Plan, sources: &Sources<'_>) {
        python::prepare(plan, sources, self.name());
    }

    fn control(&self, language: &Language, sources: &Sources<'_>) -> Control {
        python::control(language, sources)
    }
}
