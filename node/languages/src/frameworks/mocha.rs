//! Mocha, for JavaScript.

use quorun_model::Language;

use super::control::Control;
use super::declared::Syntax;
use super::{Framework, Sources, jest, node, script};
use crate::harness::{Harness, harness};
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
        let is_configured = sources
            .files
            .iter()
            .any(|file| file.name.starts_with(".mocharc."))
            || sources.file_mentions("package.json", "\"mocha\"");
        let has_import = sources.mention(&["'chai", "\"chai", "'mocha'", "\"mocha\""]);
        is_configured && self.may_have_tests(sources)
            || sources.scripts().call(&["describe", "it"])
                && (has_import || !jest::use_its_globals(sources))
    }

    fn may_have_tests(&self, sources: &Sources<'_>) -> bool {
        node::may_have_tests(sources)
    }

    fn syntax(&self) -> Option<&'static Syntax> {
        Some(&node::SYNTAX)
    }

    fn prepare(&self, Plan { language, spec }: &mut Plan, sources: &Sources<'_>) {
        let runner = harness!("unit_mocha.cjs");
        spec.files.extend([runner.file(), node::SETTINGS.file()]);
        spec.files.extend(node::ORIGINALS.map(Harness::file));
        spec.args.extend(sources.scripts().paths());
        language.compile = None;
        language.run = script(&["apart", "node", runner.path]);
    }

    fn control(&self, _language: &Language, sources: &Sources<'_>) -> Control {
        Control::Compile("check_script", sources.scripts().paths())
    }
}
