//! Test cases that are only pairs of files: a plain directory, or DOMjudge's flat layout.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{bail, ensure};

use crate::files::{Files, PackageFile};
use crate::group::{Group, Test};
use crate::settings::ProblemSettings;

/// Words for an input in the name of a file or a directory.
const INPUTS: [&str; 5] = ["in", "inp", "input", "inputs", "stdin"];
/// Words for an answer, by precedence. A program's last run may have left the `out`.
const ANSWERS: [&str; 12] = [
    "ans", "expected", "answer", "answers", "exp", "out", "output", "outputs", "stdout", "a", "ok",
    "sol",
];
/// Words that only an answer has.
const EXPECTED: [&str; 5] = ["ans", "expected", "answer", "answers", "exp"];
/// Extensions of inputs.
const DATA: [&str; 7] = ["", "dat", "in", "inp", "input", "stdin", "txt"];

/// Returns the groups `sample` and `secret`, as far as they have cases.
pub fn groups(
    files: &Files,
    settings: &ProblemSettings,
    warnings: &mut Vec<String>,
) -> anyhow::Result<Vec<Group>> {
    let mut groups = vec![Group::new("sample"), Group::new("secret")];
    let mut directories = BTreeSet::new();
    for (input, answer) in cases(files, warnings)? {
        let name = split(&input.path).0.to_owned();
        files
            .budget
            .spend_on_texts(&name, &settings.validator_args)?;
        let is_public = files.is_sample(&name);
        if !is_public {
            directories.insert(
                name.rsplit_once('/')
                    .map_or(".", |(directory, _)| directory)
                    .to_owned(),
            );
        }
        groups[usize::from(!is_public)].tests.push(Test {
            is_public,
            validator_args: settings.validator_args.clone(),
            ..Test::new(name, input, answer)
        });
    }
    if directories.len() > 1 {
        let directories = Vec::from_iter(directories).join(", ");
        warnings.push(format!(
            "the cases of several directories become one problem: {directories}"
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

/// Finder of the answer that belongs to an input.
struct Pairs<'a> {
    files: &'a Files,
    /// Paths by their lower case.
    paths: BTreeMap<String, String>,
}

impl<'a> Pairs<'a> {
    fn new(files: &'a Files) -> Self {
        let paths = files
            .all()
            .map(|file| (file.path.to_lowercase(), file.path));
        Self {
            files,
            paths: paths.collect(),
        }
    }

    /// Returns the files that can be the answer of an input, by precedence.
    fn answers(&self, path: &str) -> Vec<PackageFile> {
        let (stem, extension) = split(path);
        let beside = |ends: &[&str]| Vec::from_iter(ends.iter().map(|end| format!("{stem}.{end}")));
        let mut names = match extension.to_lowercase().as_str() {
            "in" | "inp" | "input" => beside(&ANSWERS),
            "txt" | "dat"
                if !self
                    .paths
                    .contains_key(&format!("{stem}.in").to_lowercase()) =>
            {
                beside(&["ans", "out", "expected"])
            }
            "" => beside(&["a"]),
            _ => Vec::new(),
        };
        if DATA.contains(&extension.to_lowercase().as_str()) && has_word(path, &INPUTS) {
            // Directory and file can have different words, as in `expected/output1.txt`.
            let (directory, name) = path.split_at(path.rfind('/').map_or(0, |at| at + 1));
            for word in ANSWERS {
                let name = with_word(name, word);
                let directories = ANSWERS.iter().map(|word| with_word(directory, word));
                let directories = std::iter::once(directory.to_owned()).chain(directories);
                names.extend(directories.map(|directory| directory + &name));
            }
        }
        let mut seen = BTreeSet::from([path.to_owned()]);
        let found = names.iter().filter_map(|name| {
            let in_any_case = || self.files.get(self.paths.get(&name.to_lowercase())?);
            self.files.get(name).or_else(in_any_case)
        });
        found
            .filter(|file| seen.insert(file.path.clone()))
            .collect()
    }
}

/// Returns a path without its extension, and that extension.
fn split(path: &str) -> (&str, &str) {
    let split = path.rsplit_once('.').filter(|(_, end)| !end.contains('/'));
    split.unwrap_or((path, ""))
}

/// Cuts a path into words and what is between them. A capital after a small letter begins a word.
fn pieces(path: &str) -> impl Iterator<Item = &[u8]> {
    path.as_bytes().chunk_by(|one, next| {
        one.is_ascii_alphabetic() == next.is_ascii_alphabetic()
            && !(one.is_ascii_lowercase() && next.is_ascii_uppercase())
    })
}

fn is_one_of(piece: &[u8], words: &[&str]) -> bool {
    words
        .iter()
        .any(|word| piece.eq_ignore_ascii_case(word.as_bytes()))
}

fn has_word(path: &str, words: &[&str]) -> bool {
    pieces(path).any(|piece| is_one_of(piece, words))
}

/// Replaces each word for an input.
fn with_word(path: &str, word: &str) -> String {
    let replaced = pieces(path).map(|piece| {
        if is_one_of(piece, &INPUTS) {
            word.as_bytes()
        } else {
            piece
        }
    });
    String::from_utf8_lossy(&Vec::from_iter(replaced).concat()).into_owned()
}

/// Returns each input with its answer. An input without one is an error, because a case would be lost.
fn cases(
    files: &Files,
    warnings: &mut Vec<String>,
) -> anyhow::Result<Vec<(PackageFile, PackageFile)>> {
    let pairs = Pairs::new(files);
    let mut cases = Vec::new();
    let mut used = BTreeSet::new();
    let mut lacking = Vec::new();
    for input in files.all() {
        let answers = pairs.answers(&input.path);
        let Some((answer, others)) = answers.split_first() else {
            lacking.push(input.path);
            continue;
        };
        for other in others {
            let is_output = has_word(&answer.path, &EXPECTED) && !has_word(&other.path, &EXPECTED);
            ensure!(
                is_output || are_equal(files, answer, other)?,
                "{} has two answers, {} and {}; remove one of them",
                input.path,
                answer.path,
                other.path
            );
            warnings.push(format!(
                "{} is not used: the answer is {}",
                other.path, answer.path
            ));
        }
        used.extend(answers.iter().map(|answer| answer.path.clone()));
        cases.push((input, answer.clone()));
    }
    // Names that differ only in their numbers are of the same kind.
    let kind = |path: &str| path.replace(|sign: char| sign.is_ascii_digit(), "");
    let inputs = BTreeMap::from_iter(
        cases
            .iter()
            .map(|(input, answer)| (kind(&input.path), &answer.path)),
    );
    let answers = BTreeSet::from_iter(cases.iter().map(|(_, answer)| kind(&answer.path)));
    for path in lacking.iter().filter(|path| !used.contains(*path)) {
        let (stem, extension) = split(path);
        let extension = extension.to_lowercase();
        if extension == "in" {
            bail!("{path} has no answer: {stem}.ans or {stem}.out is missing");
        } else if let Some(example) = inputs.get(&kind(path)) {
            bail!("{path} has no answer, with a name such as {example}");
        } else if answers.contains(&kind(path)) {
            bail!("{path} has no input");
        } else if extension == "ans" || extension == "out" {
            ensure!(
                !cases.is_empty(),
                "{path} has no input: {stem}.in is missing"
            );
            warnings.push(format!("{path} is not used: it has no input"));
        }
    }
    Ok(cases)
}

fn are_equal(files: &Files, one: &PackageFile, other: &PackageFile) -> anyhow::Result<bool> {
    let content = files.bytes(&one.path)?;
    Ok(content.is_some() && content == files.bytes(&other.path)?)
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
