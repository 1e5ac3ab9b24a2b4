//! Test cases that are only pairs of files: a plain folder, or DOMjudge's flat layout.

use std::collections::BTreeSet;

use anyhow::{Context, bail, ensure};

use crate::files::{Files, PackageFile};
use crate::group::{Group, Test};
use crate::settings::ProblemSettings;

/// Extensions of an answer, by precedence.
const ANSWERS: [&str; 6] = ["ans", "out", "a", "ok", "sol", "expected"];

/// Returns the groups `sample` and `secret`, as far as they have cases.
pub fn groups(
    files: &Files,
    settings: &ProblemSettings,
    warnings: &mut Vec<String>,
) -> anyhow::Result<Vec<Group>> {
    let mut groups = vec![Group::new("sample"), Group::new("secret")];
    let mut folders = BTreeSet::new();
    for input in files.all() {
        let Some((name, answer)) = pair(files, &input.path)? else {
            continue;
        };
        files
            .budget
            .spend_on_texts(&name, &settings.validator_args)?;
        let lower = name.to_lowercase();
        let mut words = lower.split(|letter: char| !letter.is_alphabetic());
        let is_public = words.any(|word| matches!(word, "sample" | "samples"));
        if !is_public {
            folders.insert(
                name.rsplit_once('/')
                    .map_or(".", |(folder, _)| folder)
                    .to_owned(),
            );
        }
        groups[usize::from(!is_public)].tests.push(Test {
            is_public,
            validator_args: settings.validator_args.clone(),
            ..Test::new(name, input, answer)
        });
    }
    if folders.len() > 1 {
        let folders = Vec::from_iter(folders).join(", ");
        warnings.push(format!(
            "the cases of several folders become one problem: {folders}"
        ));
    }
    groups.retain(|group| !group.tests.is_empty());
    ensure!(
        !groups.is_empty(),
        "this is not a problem package: it has no problem.yaml, no problem.xml, and no test cases such as 1.in and 1.out"
    );
    for group in &mut groups {
        group.tests.sort_by_cached_key(|test| order(&test.name));
    }
    Ok(groups)
}

/// Returns the name and the answer of the case that has this input, or nothing if it is no input.
fn pair(files: &Files, path: &str) -> anyhow::Result<Option<(String, PackageFile)>> {
    let beside = |stem: &str, end: &str| {
        let ends = [end.to_owned(), end.to_uppercase()];
        ends.iter()
            .find_map(|end| files.get(&format!("{stem}.{end}")))
    };
    let split = path.rsplit_once('.').filter(|(_, end)| !end.contains('/'));
    let (stem, extension) = split.unwrap_or((path, ""));
    let name = path.rsplit('/').next().unwrap_or_default();
    let answer = match extension.to_lowercase().as_str() {
        "in" => {
            let answer = ANSWERS.iter().find_map(|end| beside(stem, end));
            Some(answer.with_context(|| {
                format!("{path} has no answer: {stem}.ans or {stem}.out is missing")
            })?)
        }
        "txt" | "" if name.starts_with("input") => {
            let output = path.replace("input", "output");
            Some(
                files
                    .get(&output)
                    .with_context(|| format!("{path} has no answer: {output} is missing"))?,
            )
        }
        "" => beside(stem, "a"),
        "ans" | "out" if name != "a.out" && beside(stem, "in").is_none() => {
            bail!("{path} has no input: {stem}.in is missing")
        }
        _ => None,
    };
    Ok(answer.map(|answer| (stem.to_owned(), answer)))
}

/// Returns a key by which `2` comes before `10`.
fn order(name: &str) -> Vec<u8> {
    let mut key = Vec::new();
    for run in name
        .as_bytes()
        .chunk_by(|one, other| one.is_ascii_digit() == other.is_ascii_digit())
    {
        if run[0].is_ascii_digit() {
            key.extend([b'0', u8::try_from(run.len()).unwrap_or(u8::MAX)]);
        }
        key.extend(run);
    }
    key
}
