//! `node:test`, for JavaScript and TypeScript.

use quorun_model::Language;
use quorun_text::pattern::fixed;

use super::control::Control;
use super::declared::Syntax;
use super::{Fault, Framework, Sources, script};
use crate::harness::{Harness, harness};
use crate::plan::text;
use crate::{Family, Plan};

/// Reader of the tests' configuration, for the harnesses of Mocha and Jest.
pub(super) const SETTINGS: Harness = harness!("unit_settings.cjs");
/// Guard of the built-ins, for the harnesses of Node's runner and Mocha.
pub(super) const ORIGINALS: [Harness; 2] =
    [harness!("originals.cjs"), harness!("unit_originals.cjs")];

/// Mocha and Jest declare their tests in the same way.
pub(super) const SYNTAX: Syntax = Syntax {
    declaration: concat!(
        r#"(?m)^\s*(?:describe\(\s*['"`](?P<only_tests>[^'"`\n]*)"#,
        r#"|(?:test|it)\(\s*(?:'([^'\n]*)'|"([^"\n]*)"|`([^`\n]*)`)(?:,\s*\{\s*(?:skip|todo):\s*[t'"])?)"#,
        r"|^(?:xdescribe|describe\.skip)\((?s:.*?)^\}|^\s*(?:xtest|xit|(?:test|it)\.(?:skip|todo))\(",
    ),
    mark: r"^\s*(?:x|\w+\.)|\{\s*(?:skip|todo):\s*.$",
    generator: r#"(?m)\.each\b|^\s*(?:test|it|describe)\(\s*(?:[^'"`\s]|`[^`]*\$\{|(?:'[^']*'|"[^"]*")\s*\+)"#,
};

pub(super) struct Node;

impl Framework for Node {
    fn name(&self) -> &'static str {
        "node"
    }

    fn families(&self) -> &'static [Family] {
        &[Family::JavaScript, Family::TypeScript]
    }

    fn is_evident(&self, sources: &Sources<'_>) -> bool {
        sources.mention(&["node:test"])
    }

    fn may_have_tests(&self, sources: &Sources<'_>) -> bool {
        self.is_evident(sources) && may_have_tests(sources)
    }

    fn syntax(&self) -> Option<&'static Syntax> {
        Some(&SYNTAX)
    }

    fn prepare(&self, Plan { language, spec }: &mut Plan, sources: &Sources<'_>) {
        let runner = harness!("unit.cjs");
        spec.files.push(runner.file());
        spec.files.extend(ORIGINALS.map(Harness::file));
        spec.args.extend(sources.scripts().paths());

        let reporter = format!("--test-reporter=./{}", runner.path);
        language.compile = None;
        language.run = script(&["apart", "node", &reporter, runner.path]);
    }

    fn control(&self, _language: &Language, sources: &Sources<'_>) -> Control {
        Control::Compile("check_script", sources.scripts().paths())
    }
}

/// Returns whether the files use one of the functions that declare a test.
pub(super) fn may_have_tests(sources: &Sources<'_>) -> bool {
    sources.call(&["it", "test", "specify"])
        || sources.mention(&[".it(", "it.", "test(", "test.", "test as "])
}

/// Rejects a file that marks a test as the only one to run. A run cannot show that, because the
/// submission could set such a mark too.
pub(super) fn reject_only(sources: &Sources<'_>) -> Result<(), Fault> {
    let comments = fixed(r#"(?s:/\*.*?\*/)|//.*|'(?:[^'\\\n]|\\.)*'|"(?:[^"\\\n]|\\.)*"|`[^`]*`"#);
    let mark = fixed(concat!(
        r"(?:^|[^\w.$])(?:(?:context|describe|it|specify|suite|test)\s*(?:\.concurrent)?\.only\b",
        r"|(?:fdescribe|fit)\s*\(\s*''\s*,\s*(?:async\b|function\b|\()",
        r"|(?:describe|it|suite|test)\s*\(\s*''\s*,\s*\{[^{}]*\bonly\s*:\s*true)",
    ));
    for file in sources.scripts().code {
        let Ok(text) = text(file) else { continue };
        // Each text and each comment becomes an empty text.
        if mark.is_match(&comments.replace_all(&text, "''")) {
            return Err(Fault::Only(file.name.clone()));
        }
    }
    Ok(())
}
