//! Mistakes in test files that no submission can mend.
//!
//! The compiler's messages do not tell those from what a submission lacks. So after a failed build
//! the test files are checked alone, in a task that has no submitted file.

use quorun_ledger::SourceFile;
use quorun_ledger::job::{Checker, JobResult, UnitTests};
use quorun_ledger::language::COMPILE_ARGS_PLACEHOLDER;
use quorun_text::report::is_test_file;
use quorun_text::test_sources::inline_tests;

use super::framework::{Framework, SCRIPT, has_extension, words};
use crate::task::Task;
use quorun_languages::file;

/// Exit code with which the check reports a mistake.
const MISTAKE: i32 = 65;

/// Returns a task whose compile step checks these test files, unless their harness does that.
pub(super) fn checking(task: &Task, tests: &UnitTests, mut files: Vec<SourceFile>) -> Option<Task> {
    let (framework, extensions) = Framework::of(&task.language, tests).ok()?;
    let function = match framework {
        Framework::Pytest | Framework::Minitest | Framework::Mocha | Framework::Command => {
            return None;
        }
        Framework::Go => "check_go",
        Framework::Cargo => "check_rust",
        Framework::Junit => "check_java",
        Framework::Node | Framework::Jest => "check_script",
        Framework::Catch2 | Framework::Doctest | Framework::GoogleTest | Framework::Unity => {
            "check_c"
        }
    };
    let mut sources = Vec::new();
    for own in &mut files {
        let inline = inline_tests(&own.name, own.content.inline().unwrap_or_default());
        // Other sources can be data, such as examples that must not compile.
        let is_built = match framework {
            Framework::Go => own.name.ends_with("_test.go"),
            Framework::Cargo => {
                inline.is_some() || matches!(own.name.rsplit_once('/'), Some(("tests", _)))
            }
            Framework::Node | Framework::Jest => is_test_file(&own.name),
            _ => true,
        };
        if is_built && has_extension(&own.name, extensions) {
            sources.push(format!("./{}", own.name));
        }
        if let Some(module) = inline {
            // The rest of such a source is the student's to mend. The lines keep their numbers.
            let text = String::from_utf8_lossy(own.content.inline().unwrap_or_default());
            let before = text.split("#[cfg(test)]").next().unwrap_or_default();
            let blank = "\n".repeat(before.matches('\n').count());
            *own = file(&own.name, blank + &module);
        }
    }
    let mut task = task.clone();
    let spec = &mut task.spec;
    let language = &mut task.language;
    let compiler = language.compile.take().unwrap_or_default();
    let compiler = compiler.into_iter().filter(|word| !word.contains('{'));
    sources.push("--".to_owned());
    spec.compile_args
        .splice(..0, sources.into_iter().chain(compiler));
    spec.files = files;
    spec.files.push(file(SCRIPT.0, SCRIPT.1));
    SCRIPT.0.clone_into(&mut spec.entrypoint);
    spec.checker = Checker::default();
    spec.fresh_interpreter = true;
    language.zygote.clear();
    language.preload.clear();
    let command = [
        "bash",
        SCRIPT.0,
        "check",
        function,
        COMPILE_ARGS_PLACEHOLDER,
    ];
    language.compile = Some(words(&command));
    language.run = words(&["true"]);
    Some(task)
}

/// Returns the mistake that such a task has found.
pub(super) fn mistake(checked: &JobResult) -> Option<String> {
    let compile = checked.output.compile.as_ref()?;
    let printed = String::from_utf8_lossy(&compile.stderr);
    (compile.exit_code == Some(MISTAKE)).then(|| printed.trim().to_owned())
}
