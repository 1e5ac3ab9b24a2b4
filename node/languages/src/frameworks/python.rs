//! Shared code of pytest and unittest.

use std::collections::BTreeSet;
use std::path::Path;

use quorun_model::Language;
use quorun_model::job::TestRun;
use quorun_model::language::SOURCE_PLACEHOLDER;
use serde_json::json;

use super::control::Control;
use super::runner::start_plainly;
use super::{Sources, base_name};
use crate::families::python::modules::{self, FRAMEWORK_PARTS, OF_UNIT_RUNNER, UNIT_RUNNER};
use crate::plan::{file, program_word, words};
use crate::{Family, Plan};

/// File that pytest loads beside the tests.
const CONFTEST: &str = "conftest.py";
/// Settings of the runner that the program must not see, and the file that asks for subtests.
const SETTINGS: &str = "__quorun__/plan";
const SUBTESTS: &str = "__quorun__/subtests";

fn interpreter(language: &Language) -> &str {
    match language.run.first() {
        Some(program) if Family::of(language) == Some(Family::Python) => program,
        _ => "python3",
    }
}

/// Returns whether the files import pytest, or configure it.
pub(super) fn use_pytest(sources: &Sources<'_>) -> bool {
    let is_import = |line: &str| {
        let mut words = line.trim_start().split([' ', ',', '.', ';']);
        matches!(words.next(), Some("import" | "from")) && words.any(|word| word == "pytest")
    };
    [CONFTEST, "pytest.ini", ".pytest.ini"]
        .iter()
        .any(|name| sources.has_file(name))
        || sources.file_mentions("pyproject.toml", "[tool.pytest.ini_options]")
        || sources.file_mentions("tox.ini", "[pytest]")
        || sources.file_mentions("setup.cfg", "[tool:pytest]")
        || sources.scripts().has_line(is_import)
}

/// Returns the directories that have a file of tests.
pub(super) fn test_directories<'a>(sources: &Sources<'a>) -> BTreeSet<&'a Path> {
    let scripts = sources.scripts().code.into_iter();
    let tests = scripts.filter(|file| !matches!(base_name(&file.name), CONFTEST | "__init__.py"));
    tests
        .flat_map(|file| Path::new(&file.name).parent())
        .collect()
}

/// Returns whether a submitted file would change how the tests are loaded.
pub(super) fn would_use(submitted: &str, sources: &Sources<'_>) -> bool {
    let is_beside = |path: &str| Path::new(path).parent() == Path::new(submitted).parent();
    let proven = sources
        .tests
        .yardstick
        .as_ref()
        .filter(|own| own.is_proven());

    match base_name(submitted) {
        CONFTEST => true,
        // Tests in a package cannot import the files beside them by their plain names.
        "__init__.py" => {
            let has_solution_none =
                proven.is_some_and(|own| own.solution_files.iter().all(|name| name != submitted));
            let scripts = sources.scripts().code;
            has_solution_none && scripts.iter().any(|script| is_beside(&script.name))
        }
        _ => false,
    }
}

/// Adds `unit_runner.py`, which supervises the tests itself. Its limit and its progress are set later.
pub(super) fn prepare(plan: &mut Plan, sources: &Sources<'_>, framework: &'static str) {
    let tests = sources.tests;

    // A program in the tests' process can read the settings, so they name nothing that is hidden.
    let has_hidden_files = tests
        .by_visibility()
        .1
        .iter()
        .any(|own| sources.files.contains(own));
    let mut listed = Vec::from_iter(tests.yardstick.iter().flat_map(|own| &own.tests));
    listed.retain(|test| has_hidden_files || test.only_in != Some(TestRun::Hidden));
    let mut private_files =
        Vec::from_iter(tests.yardstick.iter().flat_map(|own| &own.private_files));
    private_files.retain(|path| sources.files.iter().any(|file| file.name == **path));

    let shared = listed.iter().filter(|test| test.is_shared);
    let shared = Vec::from_iter(shared.map(|test| &test.name));
    let mut counting = listed.iter().filter(|test| !test.skipped);
    let are_all_shared = !shared.is_empty() && counting.all(|test| test.is_shared);
    let mode = match tests.isolate_tests {
        Some(false) => "shared",
        _ if are_all_shared => "shared",
        _ => "apart",
    };
    let settings = json!({
        "may_share": tests.isolate_tests != Some(true),
        "is_trial": tests.list_tests,
        "shared_tests": shared,
        "submitted_files": tests.layout(),
        "private_files": private_files,
    });

    modules::add_modules(plan);
    modules::preload(plan, &["pathlib", "subprocess", "unittest"]);
    if framework == "pytest" {
        modules::preload(plan, &["pytest"]);
    }

    let Plan { language, spec } = plan;
    let harnesses = [UNIT_RUNNER]
        .iter()
        .chain(FRAMEWORK_PARTS)
        .chain(OF_UNIT_RUNNER);
    spec.files.extend(harnesses.map(|own| own.file()));
    spec.files.push(file(SETTINGS, settings.to_string()));
    if tests.subtests {
        spec.files.push(file(SUBTESTS, ""));
    }
    spec.args
        .splice(..0, words(&[framework, mode, "0", "0", "0"]));
    spec.args.extend(sources.scripts().paths());

    let is_python = Family::of(language) == Some(Family::Python);
    if is_python && language.compile.is_none() && program_word(language) == Some(1) {
        // A template forks only for the entrypoint.
        UNIT_RUNNER.path.clone_into(&mut spec.entrypoint);
        language.run = words(&[interpreter(language), SOURCE_PLACEHOLDER]);
        return;
    }

    language.run = words(&[interpreter(language), UNIT_RUNNER.path]);
    // The tests build a program in another language themselves.
    if !is_python {
        language.compile = None;
    }
    start_plainly(plan);
}

/// Sets the time of each test in a prepared plan, in milliseconds.
pub(super) fn set_limit(plan: &mut Plan, test_ms: u64) {
    plan.spec.args[2] = test_ms.to_string();
}

/// Tells a prepared plan how many tests have begun, and how many results there are.
pub(super) fn set_progress(plan: &mut Plan, begun: usize, results: usize) {
    plan.spec.args[3] = begun.to_string();
    plan.spec.args[4] = results.to_string();
}

pub(super) fn control(language: &Language, sources: &Sources<'_>) -> Control {
    Control::Run {
        python: interpreter(language).to_owned(),
        checked: sources.scripts().paths(),
    }
}
