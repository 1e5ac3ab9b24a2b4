//! Settings that DOMjudge keeps in files of its own.

use anyhow::{Context, bail};

use crate::files::Files;
use crate::layout::{INI, MEMORY_LIMIT, OUTPUT_VALIDATORS, TIME_LIMIT};
use crate::settings::ProblemSettings;

/// Keys that are about the problem's place in a contest.
const CONTEST: [&str; 9] = [
    "allow_judge",
    "allow_submit",
    "cid",
    "color",
    "externalid",
    "points",
    "probid",
    "short-name",
    "shortname",
];

/// Adds the settings that `problem.yaml` has left open.
pub fn complete(
    settings: &mut ProblemSettings,
    files: &Files,
    warnings: &mut Vec<String>,
) -> anyhow::Result<()> {
    if let Some(path) = files.top(INI) {
        read_ini(settings, files, &path, warnings)?;
    }
    if let (None, Some(path)) = (settings.timing.limit_s, files.top(TIME_LIMIT)) {
        settings.timing.limit_s = Some(seconds(&path, unquoted(&files.text(&path)?))?);
    }
    if let (None, Some(path)) = (settings.limits.memory_mb, files.top(MEMORY_LIMIT)) {
        let size = files.text(&path)?.trim().parse();
        settings.limits.memory_mb =
            Some(size.with_context(|| format!("{path} must have a number of MiB"))?);
    }
    Ok(())
}

fn read_ini(
    settings: &mut ProblemSettings,
    files: &Files,
    path: &str,
    warnings: &mut Vec<String>,
) -> anyhow::Result<()> {
    let has_validator = OUTPUT_VALIDATORS
        .iter()
        .any(|directory| !files.directory(directory).is_empty());
    for (line, number) in files.text(path)?.lines().map(str::trim).zip(1..) {
        if line.is_empty() || line.starts_with([';', '#', '[']) {
            continue;
        }
        let place = format!("{path}, line {number}");
        files.budget.spend_on_texts(path, [&place])?;
        let (key, value) = line.split_once('=').unwrap_or((line, ""));
        match (key.trim().to_lowercase().as_str(), unquoted(value)) {
            ("name" | "special_compare" | "special_run", "")
            | ("special_compare", "compare")
            | ("special_run", "run") => {}
            ("name", name) => drop(settings.title.get_or_insert_with(|| name.to_owned())),
            ("timelimit", text) => match (settings.timing.limit_s, seconds(&place, text)) {
                (None, own) => settings.timing.limit_s = Some(own?),
                (Some(limit), Ok(own)) if limit == own => {}
                (Some(limit), _) => warnings.push(format!(
                    "{place}: timelimit is not used: the limit is {limit} s already"
                )),
            },
            ("special_compare", name) if has_validator => {
                if settings.custom_validator.replace(true) != Some(true) {
                    warnings.push(format!(
                        "{place}: the package's output validator stands for special_compare {name}"
                    ));
                }
            }
            ("special_compare", "float") => {
                if settings.validator_args.is_empty() {
                    settings.validator_args = ["float_tolerance", "1e-7"].map(str::to_owned).into();
                }
                let args = settings.validator_args.join(" ");
                warnings.push(format!("{place}: special_compare float is read as {args}"));
            }
            ("special_compare", name) => bail!(
                "{place}: special_compare {name} is a program on the jury's DOMjudge server; put its source into output_validators/{name}"
            ),
            ("special_run", _) if has_validator && settings.interactive => {}
            ("special_run", name) => bail!(
                "{place}: special_run {name} is a program on the jury's DOMjudge server; if it is an interactor, put its source \
                 into output_validators/{name}, and \"validation: custom interactive\" into problem.yaml"
            ),
            (key, _) if CONTEST.contains(&key) => {}
            (key, _) => warnings.push(format!("{place}: unknown key {key}")),
        }
    }
    Ok(())
}

/// Returns a value without its quotes, and without a comment behind it.
fn unquoted(value: &str) -> &str {
    let value = value.trim();
    let inside = match value.chars().next() {
        Some(quote @ ('\'' | '"')) => value[1..].split(quote).next(),
        _ => value.split([';', '#']).next(),
    };
    inside.unwrap_or_default().trim()
}

fn seconds(place: &str, text: &str) -> anyhow::Result<f64> {
    let number = text
        .parse::<f64>()
        .ok()
        .filter(|limit| limit.is_finite() && *limit > 0.0);
    number.with_context(|| {
        format!("{place}: the time limit must be a number of seconds, not \"{text}\"")
    })
}
