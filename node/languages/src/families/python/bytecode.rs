//! Bytecode of the harnesses for Python. To compile one takes longer than most tests.

use bytes::Bytes;
use quorun_model::{JobSpec, Language, Limits};

use super::modules::{APART, FRAMEWORK_PARTS, OF_UNIT_RUNNER, UNIT_RUNNER};
use super::{ASSERTION_CODE, ASSERTIONS, CALLS, PROGRAM, TYPED_CALLS};
use crate::harness::{Harness, harness};
use crate::plan::file;

/// Maximum size of the bytecode of a harness with its modules, in KiB.
const MAX_BYTECODE_KB: u64 = 1024;

fn started_harness(language: &Language, spec: &JobSpec) -> Option<Harness> {
    let candidates: &[Harness] = match spec.checker.calls() {
        // A control run starts other commands first.
        _ if language.compile.is_some()
            || language.run.first().is_some_and(|own| own == "bash") =>
        {
            &[]
        }
        Some(_) => &[CALLS, TYPED_CALLS, ASSERTIONS],
        None => &[UNIT_RUNNER],
    };
    let mut harnesses = candidates.iter().copied();
    harnesses.find(|harness| harness.path == spec.entrypoint)
}

/// Returns all that the bytecode of a job's harness depends on, if it has one for Python.
#[must_use]
pub fn key(language: &Language, spec: &JobSpec) -> Option<String> {
    let harness = started_harness(language, spec)?;
    let interpreter = (&language.image, &language.run, &language.env);
    Some(format!("{} {interpreter:?}", harness.path))
}

/// Returns a program that prints the bytecode of a job's harness. It has no file of the job.
#[must_use]
pub fn compiler(language: &Language, spec: &JobSpec) -> Option<JobSpec> {
    let harness = started_harness(language, spec)?;
    let mut modules = vec![harness];
    match harness {
        _ if harness == ASSERTIONS => modules.extend(APART.iter().chain([&ASSERTION_CODE])),
        _ if harness == UNIT_RUNNER => modules.extend(APART.iter().chain(OF_UNIT_RUNNER)),
        _ => modules.push(PROGRAM),
    }
    let parts = if harness == UNIT_RUNNER {
        FRAMEWORK_PARTS
    } else {
        &[]
    };
    let paths = modules.iter().map(|module| module.path).chain(["--"]);
    let paths = paths.chain(parts.iter().map(|part| part.path));

    let mut files = vec![file("main.py", harness!("bytecode.py").source)];
    files.extend(modules.iter().chain(parts).map(|module| module.file()));

    Some(JobSpec {
        files,
        entrypoint: "main.py".to_owned(),
        args: paths.map(str::to_owned).collect(),
        limits: Limits {
            memory_kb: language.limits.memory_kb.max(spec.limits.memory_kb),
            output_kb: MAX_BYTECODE_KB,
            ..language.limits
        },
        ..JobSpec::default()
    })
}

/// Lets a job start its harness from the output of the [`compiler`].
pub fn install(spec: &mut JobSpec, bytecode: Bytes) {
    harness!("start.py").replace_entrypoint(spec);
    spec.files.push(file("__quorun__/bytecode", bytecode));
}
