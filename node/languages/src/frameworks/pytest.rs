//! pytest, for Python. It also runs classes of unittest that stand beside its own tests.

use quorun_model::Language;
use quorun_text::pattern::fixed;

use super::control::Control;
use super::{Framework, Sources, python};
use crate::{Family, Plan};

pub(super) struct Pytest;

impl Framework for Pytest {
    fn name(&self) -> &'static str {
        "pytest"
    }

    fn families(&self) -> &'static [Family] {
        &[Family::Python]
    }

    fn is_evident(&self, sources: &Sources<'_>) -> bool {
        python::use_pytest(sources)
            || sources.mention(&["def test"]) && !only_print_verdicts(sources)
    }

    fn may_have_tests(&self, sources: &Sources<'_>) -> bool {
        python::use_pytest(sources) || sources.mention(&["def test", "TestCase"])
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

/// Returns whether the files judge results themselves, and only print what they find. pytest would
/// pass any submission. Functions that judge nothing are tests, which fail by an exception.
fn only_print_verdicts(sources: &Sources<'_>) -> bool {
    let judgement = fixed(r"[=!]=|\b(?:if|except)\b|(?i:expected)");
    sources.call(&["print"])
        && sources.has_line(|line| judgement.is_match(line) && !line.contains("__name__"))
        && !sources.mention(&["assert", "raise ", "TestCase"])
}
