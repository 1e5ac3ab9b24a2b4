//! Answers to commands that the program for macOS or Windows lacks.

use clap::error::{ContextKind, ErrorKind};
use quorun_client::error::UsageError;

/// Commands that only the program for Linux has, or has in full.
const NEED_LINUX: [&str; 7] = [
    "serve", "dev", "restore", "token", "bench", "doctor", "openapi",
];
/// Commands that run a Bash script.
const NEED_UNIX: [&str; 3] = ["up", "down", "images"];

/// Returns what to do instead, if parsing failed because `command` exists only on other systems.
pub fn explain(error: &clap::Error, command: &str) -> Option<anyhow::Error> {
    let unknown = error.get(ContextKind::InvalidSubcommand)?.to_string();
    if error.kind() != ErrorKind::InvalidSubcommand || unknown != command {
        return None;
    }
    let remedy = if cfg!(windows) && NEED_UNIX.contains(&command) {
        "run it in WSL, and this program reaches that cluster at http://127.0.0.1:8080"
    } else if cfg!(target_os = "linux") || !NEED_LINUX.contains(&command) {
        return None;
    } else if cfg!(windows) {
        "run it in WSL or on a Linux host"
    } else {
        "run it on a Linux host, or start a cluster in Docker with `quorun up`"
    };
    Some(UsageError(format!("`quorun {command}` needs Linux; {remedy}")).into())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use clap::Subcommand as _;

    use super::*;
    use crate::command::linux::NodeCommand;

    #[test]
    fn all_commands_of_nodes_are_listed() {
        let program = NodeCommand::augment_subcommands(clap::Command::new("quorun"));
        let names = program.get_subcommands().map(clap::Command::get_name);
        assert_eq!(Vec::from_iter(names), NEED_LINUX);
    }
}
