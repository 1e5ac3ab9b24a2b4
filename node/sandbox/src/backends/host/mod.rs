//! What the back ends share whose wardens are child processes of the node.

pub(super) mod children;
pub(super) mod inherited;
pub(super) mod trees;

use quorun_model::Language;

/// Returns the programs of a language's compile step and run step that the host must have.
pub(super) fn commands(language: &Language) -> impl Iterator<Item = &str> {
    let steps = language.compile.iter().chain([&language.run]);
    let programs = steps.filter_map(|step| step.first()).map(String::as_str);
    programs.filter(|command| !is_of_job(command))
}

/// Returns whether a command is a file in the job's directory, such as the compiler's result.
fn is_of_job(command: &str) -> bool {
    !command.starts_with('/') && command.contains(['/', '{'])
}
