//! Generates `docs/reference/configuration.md` from the options.

use std::fmt::Write as _;

use clap::{Arg, Args as _, Command};

use super::LayeredSettings;

/// Line below which the page is generated.
const WRITTEN: &str = "<!-- From here on written by `QUORUN_WRITE_DOCS=1 cargo test`. -->\n\n";

/// Splits `[default: …]`, which describes a default that depends on other settings, off a help text.
fn described_default(help: &str) -> (String, String) {
    match help.split_once(" [default: ") {
        Some((text, rest)) => {
            let (default, more) = rest.split_once(']').unwrap();
            (format!("{text}{more}"), default.to_owned())
        }
        None => (help.to_owned(), String::new()),
    }
}

fn row(option: &Arg) -> String {
    let name = option.get_long().unwrap();
    let help = option.get_long_help().or_else(|| option.get_help());
    let (text, mut default) = described_default(&help.unwrap().to_string());
    if let [value] = option.get_default_values() {
        value.to_str().unwrap().clone_into(&mut default);
    }
    let mut sentences: Vec<String> = text.split("\n\n").map(ToOwned::to_owned).collect();
    let values = option.get_possible_values();
    let values: Vec<_> = values.iter().filter(|value| !value.is_hide_set()).collect();
    let is_switch = values.iter().any(|value| value.get_name() == "true");
    if !is_switch {
        sentences.extend(values.iter().map(|value| {
            let help = value.get_help().unwrap().to_string();
            format!("`{}`: {help}", value.get_name())
        }));
    }
    let text = sentences
        .iter()
        .map(|sentence| sentence.trim_end_matches('.'))
        .collect::<Vec<_>>()
        .join(". ")
        .replace('|', "\\|");
    format!("| `--{name}` | {default} | {text} |")
}

fn page() -> String {
    let command = LayeredSettings::augment_args(Command::new("serve"));
    let mut page = "| option | default | |\n| --- | --- | --- |\n".to_owned();
    for option in command.get_arguments().filter(|arg| !arg.is_hide_set()) {
        writeln!(page, "{}", row(option)).unwrap();
    }
    page
}

#[test]
fn configuration_page_lists_the_options() {
    let file = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../docs/reference/configuration.md"
    );
    let there = std::fs::read_to_string(file).unwrap();
    let (written_by_hand, there) = there.split_once(WRITTEN).unwrap();
    if std::env::var_os("QUORUN_WRITE_DOCS").is_some() {
        std::fs::write(file, format!("{written_by_hand}{WRITTEN}{}", page())).unwrap();
    } else {
        let hint = "docs/reference/configuration.md differs from the options; QUORUN_WRITE_DOCS=1 writes it";
        assert!(there == page(), "{hint}");
    }
}
