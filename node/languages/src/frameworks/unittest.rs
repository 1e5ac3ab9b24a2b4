//! unittest, of Python's standard library.

use quorun_ledger::Language;

use super::control::Control;
use super::{Framework, Sources, python};
use crate::harness::harness;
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
            && self.may_have_tests(sources)
            && !python::use_pytest(sources)
            && !sources.scripts().has_line(is_only_for_pytest)
    }

    fn may_have_tests(&self, sources: &Sources<'_>) -> bool {
        sources.mention(&["TestCase", "load_tests"])
    }

    fn tests_any_language(&self) -> bool {
        true
    }

    fn prepare(&self, plan: &mut Plan, sources: &Sources<'_>) {
        python::prepare(plan, sources, harness!("unit_unittest.py"));
    }

    fn control(&self, language: &Language, sources: &Sources<'_>) -> Control {
        python::control(language, sources)
    }
}

/// Returns whether a line begins a test or a fixture that unittest would pass over.
fn is_only_for_pytest(line: &str) -> bool {
    let has_base = line.contains('(') && !line.contains("()") && !line.contains("(object)");
    let functions = ["def test", "async def test", "def setup_module"];
    functions.iter().any(|start| line.starts_with(start))
        || line.starts_with("class Test") && !has_base
        || line.contains("def setup_method")
        || line.contains("def setup_class")
}
