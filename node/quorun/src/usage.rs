//! Parsing of the command line, and reporting of its errors.

use std::ffi::{OsStr, OsString};

use clap::builder::Resettable;
use clap::{ArgAction, Command, CommandFactory, Parser};
use quorun_client::error::{UsageError, to_json};

/// Parses a command line. An empty environment variable counts as not set, because compose files
/// pass one for each missing setting.
///
/// # Errors
/// Returns an error if an argument is invalid, or if help was requested.
pub fn parse<P: Parser>(arguments: impl IntoIterator<Item = OsString>) -> Result<P, clap::Error> {
    fn without_empty_variables(command: Command) -> Command {
        command
            .mut_args(|argument| {
                let value = argument.get_env().and_then(std::env::var_os);
                if value.is_some_and(|value| value.is_empty()) {
                    argument.env(Resettable::Reset)
                } else {
                    argument
                }
            })
            .mut_subcommands(without_empty_variables)
    }
    let mut command = without_empty_variables(P::command());
    let mut matches = command.try_get_matches_from_mut(arguments)?;
    P::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut command))
}

/// Returns `true` if a command line asks for JSON, even if it is otherwise invalid: it contains
/// `--json`, and its command has such a switch.
pub fn json_is_asked<C: CommandFactory>(arguments: impl Iterator<Item = OsString>) -> bool {
    let mut command = C::command();
    let mut asked = false;
    for argument in arguments.skip(1).take_while(|a| a != OsStr::new("--")) {
        if argument == OsStr::new("--json") {
            asked = true;
        } else if let Some(named) = command.find_subcommand(&argument) {
            command = named.clone();
        }
    }
    let is_switch = |arg: &clap::Arg| matches!(arg.get_action(), ArgAction::SetTrue);
    asked
        && command
            .get_arguments()
            .any(|arg| arg.get_long() == Some("json") && is_switch(arg))
}

/// Converts an error of clap to a single line without the usage text.
pub fn of_clap(error: &clap::Error) -> anyhow::Error {
    let text = error.to_string();
    let end = ["\n\nUsage:", "\n\nFor more information"].map(|end| text.find(end));
    let end = end.into_iter().flatten().min().unwrap_or(text.len());
    let text = &text[..end];
    let text = text.strip_prefix("error: ").unwrap_or(text);
    let words: Vec<&str> = text.split_whitespace().collect();
    UsageError(words.join(" ")).into()
}

/// Prints an error to stderr. With `json` it prints one line of JSON, with a node's own problem
/// unchanged.
pub fn tell(error: &anyhow::Error, json: bool) {
    if json {
        eprintln!("{}", to_json(error));
    } else {
        #[cfg(target_os = "linux")]
        crate::stderr::end(Some(&format!("{error:#}")));
        #[cfg(not(target_os = "linux"))]
        quorun_cli::eprintln!("quorun: {error:#}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Cli;

    #[test]
    fn json_switch_is_detected() {
        let asked = |line: &str| {
            let words = line.split_whitespace().map(OsString::from);
            json_is_asked::<Cli>(words)
        };
        for yes in [
            "quorun jobs --json",
            "quorun jobs --json --wrong",
            "quorun cluster drain x --json",
            "quorun languages set a b --json",
            "quorun languages --json",
        ] {
            assert!(asked(yes), "{yes}");
        }
        for no in [
            "quorun",
            "quorun --json",
            "quorun jobs",
            "quorun run a.py -- --json",
            "quorun bench --json file",
            "quorun serve --json",
        ] {
            assert!(!asked(no), "{no}");
        }
    }

    #[test]
    fn usage_error_is_one_line() {
        let error = Cli::try_parse_from(["quorun", "jobs", "--limit", "x"]).unwrap_err();
        let message = of_clap(&error).to_string();
        assert!(
            message.starts_with("invalid value 'x' for '--limit"),
            "{message}"
        );
        assert!(
            !message.contains('\n') && !message.contains("Usage"),
            "{message}"
        );
    }
}
