//! The modules that the harnesses for tests in Python share, and the start of such a harness.

use std::path::Path;

use crate::harness::{HARNESSES, Harness, harness};
use crate::plan::Plan;

/// The modules with which tests run apart from the program, each behind those that it imports.
pub(crate) const APART: &[Harness] = &[
    harness!("quorun_parts.py"),
    harness!("apart_link.py"),
    harness!("apart_kinds.py"),
    harness!("apart_handles.py"),
    harness!("apart_values.py"),
    harness!("apart_errors.py"),
    harness!("apart_side.py"),
    harness!("apart_program.py"),
    harness!("apart_process.py"),
    harness!("apart_needs.py"),
    harness!("apart_operators.py"),
    harness!("apart_imports.py"),
    harness!("apart_tests.py"),
];
/// Modules that most runs do not need. They are compiled on demand.
const PARTS: &[Harness] = &[
    harness!("apart_arrays.py"),
    harness!("apart_subjects.py"),
    harness!("check_guards.py"),
    harness!("check_operators.py"),
];
/// Standard modules that all of them import, and that the template has not loaded for programs.
const PRELOADED: &[&str] = &[
    "__future__",
    "_ctypes",
    "ast",
    "binascii",
    "importlib.machinery",
];

pub(crate) const UNIT_RUNNER: Harness = harness!("unit_runner.py");
/// The further modules that it imports.
pub(crate) const OF_UNIT_RUNNER: &[Harness] = &[
    harness!("unit_gradescope.py"),
    harness!("unit_timer.py"),
    harness!("unit_sources.py"),
    harness!("unit_python.py"),
];

/// Its parts for the frameworks, of which a run loads one.
pub(crate) const FRAMEWORK_PARTS: &[Harness] =
    &[harness!("unit_pytest.py"), harness!("unit_unittest.py")];

/// Adds the shared modules to a plan, in which nothing submitted runs before the harness.
pub(crate) fn add_modules(plan: &mut Plan) {
    let Plan { language, spec } = plan;
    // The job's directory is the home directory, in which Python looks for code at its start.
    let has_user_site = |name: &str| Path::new(name).starts_with(".local");
    if spec.files.iter().any(|file| has_user_site(&file.name)) {
        language.env.insert("PYTHONNOUSERSITE".into(), "1".into());
    }

    let modules = APART.iter().chain(PARTS);
    spec.files.extend(modules.map(|module| module.file()));
    preload(plan, PRELOADED);
}

/// Removes the submitted files that would stand beside a harness, and hide its imports.
pub(super) fn clear_harnesses(plan: &mut Plan) {
    let files = &mut plan.spec.files;
    files.retain(|file| !Path::new(&file.name).starts_with(HARNESSES));
}

/// Lets the language's template import these modules for this job, if it has a template.
pub(crate) fn preload(plan: &mut Plan, modules: &[&str]) {
    if !plan.language.preload.is_empty() {
        // Every source has the empty word.
        let entries = modules.iter().map(|module| format!("{module} for "));
        plan.language.preload.extend(entries);
    }
}
