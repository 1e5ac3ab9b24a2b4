//! minitest, for Ruby.

use quorun_model::Language;

use super::control::Control;
use super::declared::Syntax;
use super::{Framework, Sources};
use crate::harness::harness;
use crate::plan::words;
use crate::{Family, Plan};

const SYNTAX: Syntax = Syntax {
    declaration: r"(?m)^\s*(?:class (?P<suite>\w+)|def (test_\w+)(?:(?:\s*#.*\n)*\s*skip\b)?)",
    mark: r"\sskip$",
    generator: r"define_method",
};

pub(super) struct Minitest;

impl Framework for Minitest {
    fn name(&self) -> &'static str {
        "minitest"
    }

    fn families(&self) -> &'static [Family] {
        &[Family::Ruby]
    }

    fn is_evident(&self, sources: &Sources<'_>) -> bool {
        sources.mention(&["minitest", "Minitest", "MiniTest"])
    }

    fn may_have_tests(&self, sources: &Sources<'_>) -> bool {
        sources.mention(&["def test_", "define_method", "describe", "Spec"])
    }

    fn syntax(&self) -> Option<&'static Syntax> {
        Some(&SYNTAX)
    }

    fn prepare(&self, Plan { language, spec }: &mut Plan, sources: &Sources<'_>) {
        let runner = harness!("unit.rb");
        spec.files
            .extend([runner.file(), harness!("originals.rb").file()]);
        spec.args.extend(sources.scripts().paths());
        language.run.truncate(1);
        language.run.extend(words(&[runner.path]));
    }

    fn control(&self, _language: &Language, sources: &Sources<'_>) -> Control {
        Control::Compile("check_ruby", sources.scripts().paths())
    }
}
