//! Mocha, for JavaScript.

use quorun_ledger::Language;

use super::control::Control;
use super::declared::Syntax;
use super::{Framework, Sources, jest, node, script};
use crate::harness::harness;
use crate::{Family, Plan};

pub(super) struct Mocha;

impl Framework for Mocha {
    fn name(&self) -> &'static str {
        "mocha"
    }

    fn families(&self) -> &'static [Family] {
        &[Family::JavaScript]
    }

    fn is_evident(&self, sources: &Sources<'_>) -> bool {
        let scripts = sources.scripts();
        let has_import = scripts.mention(&["'chai", "\"chai", "'mocha'", "\"mocha\""]);
        scripts.call(&["describe", "it"]) && (has_import || !jest::use_its_globals(&scripts))
    }

    fn may_have_tests(&self, sources: &Sources<'_>) -> bool {
        node::may_have_tests(sources)
    }

    fn syntax(&self) -> Option<&'static Syntax> {
        Some(&node::SYNTAX)
    }

    fn prepare(&self, Plan { language, spec }: &mut Plan, sources: &Sources<'_>) {
        let runner = harness!("unit_mocha.cjs");
        spec.files.push(runner.file());
        spec.args.extend(sources.scripts().paths());
        language.compile = None;
        language.run = script(&["apart", "node", runner.path]);
    }

    fn control(&self, _language: &Language, sources: &Sources<'_>) -> Control {
        Control::Compile("check_script", sources.scripts().paths())
    }
}
