//! Reporting of command-line errors.

use std::ffi::{OsStr, OsString};

use clap::{ArgAction, CommandFactory};
use quorun_client::error::{UsageError, to_json};

use crate::stderr;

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
        stderr::end(Some(&format!("{error:#}")));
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
        use clap::Parser as _;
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
