//! Files that take the place of a test case's standard input and output, as with `freopen`.

use std::collections::BTreeSet;
use std::mem::take;

use quorun_model::SourceFile;
use quorun_model::job::{JobSpec, Output, Party, Reason, TestCase};
use quorun_warden::protocol::Collect;

use crate::judging::checker::CheckResult;
use crate::running::program::RunParams;

/// Removes the submitted files that have these names, such as those of a student's own runs.
pub(crate) fn remove_submitted(spec: &mut JobSpec) {
    let cases = spec.tests.iter();
    let names = cases.flat_map(|case| case.input_file.iter().chain(&case.output_file));
    let names = BTreeSet::from_iter(names.filter(|name| **name != spec.entrypoint));
    spec.files.retain(|file| !names.contains(&file.name));
}

/// Moves the input of a run into the case's input file, and asks for its output file.
pub(super) fn add_to_run(case: &TestCase, params: &mut RunParams) {
    if let Some(name) = &case.input_file {
        params.data.push(SourceFile {
            name: name.clone(),
            content: take(&mut params.stdin),
            executable: false,
        });
    }
    if let Some(name) = &case.output_file {
        let kept = params.limits.output_kb.saturating_mul(1024);
        params.collect = Some(Collect {
            names: vec![name.clone()],
            bytes: params.compared.take().unwrap_or(kept),
            whole_bytes: 0,
        });
    }
}

/// Makes the case's output file the `stdout` of a run. Returns the failure if there is no such file.
pub(super) fn take_output(case: &TestCase, output: &mut Output) -> Option<CheckResult> {
    let name = case.output_file.as_ref()?;
    let printed = take(&mut output.stdout);
    // A traceback stays at the end.
    output.stderr = [printed, take(&mut output.stderr)].concat().into();
    output.stderr_truncated |= take(&mut output.stdout_truncated);

    let reason = match output.files.pop() {
        Some(file) if file.missing.is_none() => {
            output.stdout = file.content;
            output.stdout_truncated = file.truncated;
            return None;
        }
        file => file.and_then(|file| file.missing),
    };
    let reason = reason.map(|reason| format!(": {reason}"));
    let message = format!("has not written {name}{}", reason.unwrap_or_default());
    let cause = Party::Program.failed(Reason::WrongAnswer);
    Some(CheckResult::failed(cause, message))
}
