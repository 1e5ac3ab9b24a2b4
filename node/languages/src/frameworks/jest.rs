//! Jest, for JavaScript and TypeScript. It has its own image and language.

use quorun_ledger::Language;

use super::control::Control;
use super::declared::Syntax;
use super::{Framework, Sources, node, script};
use crate::harness::harness;
use crate::plan::words;
use crate::{Family, Plan};

pub(super) struct Jest;

impl Framework for Jest {
    fn name(&self) -> &'static str {
        "jest"
    }

    fn families(&self) -> &'static [Family] {
        &[Family::JavaScript, Family::TypeScript]
    }

    fn is_evident(&self, sources: &Sources<'_>) -> bool {
        node::may_have_tests(sources) && use_its_globals(&sources.scripts())
    }

    fn may_have_tests(&self, sources: &Sources<'_>) -> bool {
        node::may_have_tests(sources)
    }

    fn syntax(&self) -> Option<&'static Syntax> {
        Some(&node::SYNTAX)
    }

    fn is_source(&self, name: &str) -> bool {
        [".js", ".jsx", ".ts", ".tsx"]
            .iter()
            .any(|end| name.ends_with(end))
    }

    fn prepare(&self, Plan { language, spec }: &mut Plan, sources: &Sources<'_>) {
        let reporter = harness!("unit_jest.cjs");
        let environment = harness!("unit_jest_environment.cjs");
        spec.files.extend([reporter.file(), environment.file()]);
        spec.args.extend(sources.scripts().paths());

        language.run.splice(..0, script(&["apart"]));
        language.run.extend(words(&[
            &format!("--env=./{}", environment.path),
            "--reporters=default",
            &format!("--reporters=./{}", reporter.path),
            "--testRegex=.",
            "--runTestsByPath",
        ]));
    }

    fn control(&self, _language: &Language, sources: &Sources<'_>) -> Control {
        Control::Compile("check_script", sources.scripts().paths())
    }
}

/// Returns whether a language runs its programs with Jest.
pub(super) fn has_jest(language: &Language) -> bool {
    language.run.first().is_some_and(|word| word == "jest")
}

/// Returns whether the files use what Jest provides and Mocha does not.
pub(super) fn use_its_globals(sources: &Sources<'_>) -> bool {
    sources.mention(&["@jest/globals"])
        || sources.call(&["expect", "beforeAll", "afterAll"])
        || sources.call(&["describe"]) && sources.call(&["test"])
}
