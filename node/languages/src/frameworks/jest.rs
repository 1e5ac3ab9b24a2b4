//! Jest, for JavaScript and TypeScript. It has its own image and language.

use quorun_model::Language;
use quorun_text::pattern::fixed;
use quorun_text::report::is_named;

use super::control::Control;
use super::declared::Syntax;
use super::{Framework, Sources, node, script};
use crate::harness::{Harness, harness};
use crate::plan::{file, words};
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
        node::may_have_tests(sources) && use_its_globals(sources)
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

    fn would_use(&self, submitted: &str, _sources: &Sources<'_>) -> bool {
        submitted
            .split('/')
            .any(|part| matches!(part, "__mocks__" | "__snapshots__"))
    }

    fn prepare(&self, Plan { language, spec }: &mut Plan, sources: &Sources<'_>) {
        let config = harness!("unit_jest_config.cjs");
        let harnesses = [
            config,
            harness!("unit_jest.cjs"),
            harness!("unit_jest_runner.cjs"),
            node::SETTINGS,
        ];
        spec.files.extend(harnesses.map(Harness::file));

        // The configuration chooses among all sources. Jest fails a helper that it is told to run.
        spec.args.extend(sources.paths());
        let mut scripts = sources.scripts();
        scripts.code.retain(|file| {
            let alone = Sources::new(self, sources.tests, std::slice::from_ref(*file));
            [".test.", ".spec."]
                .iter()
                .any(|part| file.name.contains(part))
                || alone.stored().is_some()
                || alone.call(&["describe"])
                || node::may_have_tests(&alone)
        });
        spec.files
            .push(file("__quorun__/scripts", scripts.paths().join("\n")));

        if let Some(path) = take_config(&mut language.run) {
            language.env.insert("QUORUN_JEST_CONFIG".into(), path);
        }
        language.run.splice(..0, script(&["apart"]));
        language
            .run
            .extend(words(&["--config", config.path, "--runTestsByPath"]));
    }

    fn control(&self, _language: &Language, sources: &Sources<'_>) -> Control {
        Control::Compile("check_script", sources.scripts().paths())
    }
}

/// Removes the option that names a configuration from a command. Returns its value.
fn take_config(command: &mut Vec<String>) -> Option<String> {
    let at = command
        .iter()
        .position(|word| matches!(word.split('=').next(), Some("--config" | "-c")))?;
    match command.remove(at).split_once('=') {
        Some((_, path)) => Some(path.to_owned()),
        None if at < command.len() => Some(command.remove(at)),
        None => None,
    }
}

/// Returns whether a language runs its programs with Jest.
pub(super) fn has_jest(language: &Language) -> bool {
    language.run.first().is_some_and(|word| word == "jest")
}

/// Returns whether the files use what Jest provides and Mocha does not.
pub(super) fn use_its_globals(sources: &Sources<'_>) -> bool {
    let definition = fixed(
        r"\b(?:function|const|let|var|import)\s+(?:\w+|\{[^}]*\})|\bglobal(?:This)?\.\w+\s*=",
    );
    let is_global = |name: &str| {
        let defines = |line: &str| {
            let mut found = definition.find_iter(line);
            found.any(|found| is_named(found.as_str(), name))
        };
        sources.scripts().call(&[name]) && !sources.has_line(defines)
    };
    sources.mention(&["@jest/globals"])
        || ["expect", "beforeAll", "afterAll"]
            .into_iter()
            .any(is_global)
        || is_global("describe") && is_global("test")
}
