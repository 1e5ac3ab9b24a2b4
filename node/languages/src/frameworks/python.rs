//! Shared code of pytest and unittest.

use std::path::Path;

use quorun_ledger::Language;

use super::control::Control;
use super::{Sources, base_name};
use crate::harness::{Harness, harness};
use crate::plan::words;
use crate::{Family, Plan};

/// File that pytest loads beside the tests.
const CONFTEST: &str = "conftest.py";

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

pub(super) fn prepare(Plan { language, spec }: &mut Plan, sources: &Sources<'_>, runner: Harness) {
    let harnesses = [
        runner,
        harness!("unit_python.py"),
        harness!("unit_gradescope.py"),
    ];
    spec.files.extend(harnesses.map(Harness::file));
    spec.args.extend(sources.scripts().paths());
    language.run = words(&[interpreter(language), runner.path]);

    // The tests build a program in another language themselves.
    if Family::of(language) != Some(Family::Python) {
        language.compile = None;
    }
}

pub(super) fn control(language: &Language, sources: &Sources<'_>) -> Control {
    Control::Run {
        python: interpreter(language).to_owned(),
        checked: sources.scripts().paths(),
    }
}
