//! The `quorun completions` command.

use std::process::ExitCode;

use clap::{Args, CommandFactory};
use clap_complete::Shell;

use super::out;

/// Generate shell completions.
#[derive(Args, Debug)]
pub struct CompletionsArgs {
    /// Shell to generate completions for
    shell: Shell,
}

/// Prints the completion script for a shell.
pub fn completions<C: CommandFactory>(args: &CompletionsArgs) -> anyhow::Result<ExitCode> {
    let mut command = C::command();
    let name = command.get_name().to_owned();
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut command, name, &mut script);
    out::write(&script)?;
    Ok(ExitCode::SUCCESS)
}
