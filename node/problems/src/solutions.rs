//! Reference solutions, and what the package says about their verdicts.

use std::collections::BTreeMap;

use anyhow::{anyhow, bail, ensure};

use crate::files::Files;
use crate::glob::Glob;
use crate::layout::Layout;
use crate::programs::{PackageProgram, answers, programs};
use crate::rule::Outcome::{self, Accepted, CompileError, RuntimeError, TimeLimit, WrongAnswer};
use crate::rule::{ALL, Rule};
use crate::settings::ProblemSettings;
use crate::yaml::Keys;

/// File with the rules of solutions.
const METADATA: &str = "submissions/submissions.yaml";
/// Mark before the score, or before the verdicts, in a comment for DOMjudge.
const EXPECTED_SCORE: &str = "@EXPECTED_SCORE@:";

/// A reference solution.
#[derive(Clone, Debug, PartialEq)]
pub struct Solution {
    /// The program. Its path begins with `submissions/`.
    pub program: PackageProgram,
    /// Rules that the results of its test cases must meet.
    pub rules: Vec<Rule>,
}

impl Solution {
    /// Returns whether the time of a case is a lower bound of the time limit: a rule about it does
    /// not permit the solution to be too slow.
    #[must_use]
    pub fn must_be_fast(&self, test: &str) -> bool {
        let mut rules = self.rules.iter().filter(|rule| rule.applies(test));
        rules.any(Rule::excludes_slow)
    }
}

/// Returns the rule that the name of a directory stands for.
fn directory_rule(directory: &str, is_legacy: bool) -> Option<Rule> {
    let mut rule = match directory.to_lowercase().replace(['-', ' '], "_").as_str() {
        "accepted" => Rule::new(&[Accepted], &ALL),
        // The score tells that the solution is not complete.
        "partially_accepted" => Rule::new(&ALL, &ALL),
        "rejected" => Rule::new(&ALL, &[RuntimeError, TimeLimit, WrongAnswer]),
        "compiler_error" | "compile_error" => Rule::new(&ALL, &[CompileError]),
        "output_limit" => Rule::new(&ALL, &[RuntimeError]),
        "wrong_answer" | "no_output" => Rule::new(&[Accepted, WrongAnswer], &[WrongAnswer]),
        "time_limit_exceeded" if is_legacy => {
            Rule::new(&[Accepted, TimeLimit, WrongAnswer], &[TimeLimit])
        }
        "time_limit_exceeded" => Rule::new(&[Accepted, TimeLimit], &[TimeLimit]),
        "run_time_error" | "runtime_error" if is_legacy => Rule::new(&ALL, &[RuntimeError]),
        "run_time_error" | "runtime_error" => Rule::new(&[Accepted, RuntimeError], &[RuntimeError]),
        "brute_force" => Rule::new(
            &[Accepted, RuntimeError, TimeLimit],
            &[RuntimeError, TimeLimit],
        ),
        _ => return None,
    };
    // In the older form, only accepted and slow solutions count.
    rule.bounds_time = directory == "accepted" || rule.requires_slow() || !is_legacy;
    Some(rule)
}

/// Returns the rule that a solution for DOMjudge states in a comment.
fn annotated(text: &str) -> Option<Rule> {
    let (_, stated) = text
        .split_once("@EXPECTED_RESULTS@:")
        .or_else(|| text.split_once(EXPECTED_SCORE))?;
    let words = stated
        .lines()
        .next()?
        .split([',', ' '])
        .filter(|word| !word.is_empty());
    let outcomes = words.map_while(
        |word| match word.to_uppercase().replace('_', "-").as_str() {
            "ACCEPTED" | "CORRECT" => Some(Accepted),
            "COMPILER-ERROR" => Some(CompileError),
            "NO-OUTPUT" | "WRONG-ANSWER" => Some(WrongAnswer),
            "TIMELIMIT" | "TIME-LIMIT-EXCEEDED" => Some(TimeLimit),
            "MEMORY-LIMIT" | "OUTPUT-LIMIT" | "RUN-ERROR" | "RUN-TIME-ERROR" | "RUNTIME-ERROR" => {
                Some(RuntimeError)
            }
            _ => None,
        },
    );
    let outcomes: Vec<Outcome> = outcomes.collect();
    let mut rule = match outcomes.as_slice() {
        [] => return None,
        _ if outcomes.contains(&Accepted) => Rule::new(&outcomes, &ALL),
        _ => Rule::new(&ALL, &outcomes),
    };
    rule.bounds_time = outcomes.len() == 1;
    Some(rule)
}

/// Returns the rule about the score that a solution for DOMjudge states in a comment.
pub fn annotated_score(text: &str) -> Option<Rule> {
    let (_, stated) = text.split_once(EXPECTED_SCORE)?;
    let score: f64 = stated.split_whitespace().next()?.parse().ok()?;
    Some(Rule {
        score: Some((score, score)),
        ..Rule::new(&ALL, &ALL)
    })
}

fn outcomes(keys: &mut Keys, name: &str) -> anyhow::Result<Option<Vec<Outcome>>> {
    let Some(words) = keys.words(name)? else {
        return Ok(None);
    };
    let outcome = |word: &String| {
        let known = ALL
            .into_iter()
            .find(|outcome| outcome.code().eq_ignore_ascii_case(word));
        known.ok_or_else(|| keys.error(format!("{name}: {word} is not AC, WA, TLE or RTE")))
    };
    let mut outcomes = Vec::new();
    for word in &words {
        let outcome = outcome(word)?;
        if !outcomes.contains(&outcome) {
            outcomes.push(outcome);
        }
    }
    Ok(Some(outcomes))
}

/// An entry of `submissions.yaml`.
struct Metadata {
    pattern: String,
    glob: Glob,
    language: Option<String>,
    entrypoint: Option<String>,
    rules: Vec<Rule>,
}

impl Metadata {
    fn read(pattern: &str, mut keys: Keys, is_legacy: bool) -> anyhow::Result<Self> {
        let language = keys.text("language")?;
        let entrypoint = keys.text("entrypoint")?;
        keys.skip(&["authors", "author", "model_solution"]);
        let base = directory_rule(pattern, is_legacy);
        let mut rules = Vec::new();
        rules.extend(rule(&mut keys, base)?);
        for tests in keys.names() {
            let mut inner = keys.keys(&tests)?;
            if let Some(rule) = rule(&mut inner, None)? {
                let tests = tests.trim_start_matches("data/").to_owned();
                rules.push(Rule { tests, ..rule });
            }
            if let Some(name) = inner.names().first() {
                inner.skip(&[name]);
                bail!(inner.error(format!("{name} is unknown")));
            }
        }
        let pattern = pattern.trim_end_matches('/').to_owned();
        Ok(Self {
            glob: Glob::new(&pattern).map_err(|error| anyhow!("{METADATA}: {error}"))?,
            pattern,
            language,
            entrypoint,
            rules,
        })
    }
}

/// Takes the keys of a rule. Those that are missing come from `base`.
fn rule(keys: &mut Keys, base: Option<Rule>) -> anyhow::Result<Option<Rule>> {
    let permitted = outcomes(keys, "permitted")?;
    let required = outcomes(keys, "required")?;
    let score = keys.range("score")?;
    let message = keys.text("message")?;
    let timed = keys.text("use_for_time_limit")?;
    if permitted.is_none()
        && required.is_none()
        && score.is_none()
        && message.is_none()
        && timed.is_none()
    {
        return Ok(None);
    }
    let mut rule = base.unwrap_or_else(|| Rule::new(&ALL, &ALL));
    rule.permitted = permitted.unwrap_or(rule.permitted);
    rule.required = required.unwrap_or(rule.required);
    (rule.score, rule.message) = (score, message);
    match timed.as_deref() {
        None | Some("true") => {}
        Some("false") => rule.bounds_time = false,
        Some("lower") => rule.permitted.retain(|outcome| *outcome != TimeLimit),
        Some("upper") => rule.required = vec![TimeLimit],
        Some(other) => bail!(keys.error(format!(
            "use_for_time_limit must be true, false, lower or upper, not {other}"
        ))),
    }
    Ok(Some(rule))
}

/// Reads the reference solutions of a package.
///
/// # Errors
/// Returns an error that names the file if `submissions.yaml` or a solution is wrong.
pub fn solutions(
    files: &Files,
    settings: &ProblemSettings,
    warnings: &mut Vec<String>,
) -> anyhow::Result<Vec<Solution>> {
    let is_legacy = settings.is_legacy;
    let inside = files.directory("submissions");
    let mut metadata = Vec::new();
    if inside.iter().any(|(name, _)| name == "submissions.yaml") {
        let mut keys = files.budget.parse(METADATA, &files.text(METADATA)?)?;
        for pattern in keys.names() {
            let own = keys.keys(&pattern)?;
            let own = Metadata::read(&pattern, own, is_legacy)?;
            files.budget.spend_on_texts(METADATA, &own.glob.0)?;
            for rule in &own.rules {
                let glob =
                    Glob::new(&rule.tests).map_err(|error| anyhow!("{METADATA}: {error}"))?;
                files.budget.spend_on_texts(METADATA, &glob.0)?;
            }
            metadata.push(own);
        }
    }
    let directories = inside
        .iter()
        .filter_map(|(path, _)| Some(path.split_once('/')?.0));
    let mut directories: Vec<&str> = directories.collect();
    directories.dedup();
    let loose = inside
        .iter()
        .filter(|(name, file)| !name.contains('/') && file.path != METADATA);
    warnings.extend(loose.map(|(_, file)| {
        format!(
            "{} is skipped: it is in no directory of a verdict",
            file.path
        )
    }));
    let details = files
        .top("submissions.json")
        .map(|path| files.text(&path))
        .transpose()?;
    let mut details = files
        .budget
        .parse("submissions.json", &details.unwrap_or_default())?;
    let mut solutions = beside_cases(files)?;
    for directory in directories {
        let path = format!("submissions/{directory}");
        let programs = if settings.submit_answer {
            answers(files, &path)
        } else {
            programs(files, &path, warnings)?
        };
        for mut program in programs {
            let name = program.path.trim_start_matches("submissions/").to_owned();
            let named = |own: &&Metadata| own.glob.covers(&name);
            let patterns = metadata.iter().flat_map(|own| &own.glob.0);
            files.budget.spend_on_texts(METADATA, patterns)?;
            let own: Vec<&Metadata> = metadata.iter().filter(named).collect();
            for own in &own {
                let texts = own
                    .rules
                    .iter()
                    .flat_map(|rule| rule.message.iter().chain([&rule.tests]));
                files
                    .budget
                    .spend_on_texts(METADATA, texts.chain(&own.language))?;
            }
            let language = own.iter().find_map(|own| own.language.clone());
            program.language = language.or(program.language);
            let stated = details
                .keys(&format!("{}/", program.path))?
                .text("entry_point")?;
            if let Some(name) = stated.filter(|name| program.files.contains_key(name)) {
                program.entrypoint = name;
            }
            if let Some(entrypoint) = own.iter().find_map(|own| own.entrypoint.as_ref()) {
                program.entrypoint = file_of(&program, entrypoint)?;
            }
            let mut rules: Vec<Rule> = own.iter().flat_map(|own| own.rules.clone()).collect();
            let replaced = own
                .iter()
                .any(|own| own.pattern == directory && !own.rules.is_empty());
            let source = &program.files[&program.entrypoint].path;
            let text = files.lossy_text(source)?;
            // DOMjudge looks into all files of a solution.
            let in_others = || {
                program
                    .files
                    .values()
                    .filter(|file| file.path != *source)
                    .find_map(|file| annotated(&files.lossy_text(&file.path).ok()?))
            };
            let base = match annotated(&text).or_else(in_others) {
                None if replaced => None,
                None => directory_rule(directory, is_legacy),
                stated => stated,
            };
            rules.splice(0..0, base);
            rules.extend(annotated_score(&text));
            if rules.is_empty() {
                let path = &program.path;
                warnings.push(format!(
                    "{path} is skipped: its directory stands for no verdict"
                ));
                continue;
            }
            solutions.push(Solution { program, rules });
        }
    }
    Ok(solutions)
}

/// Returns the sources beside the cases that state their verdicts.
fn beside_cases(files: &Files) -> anyhow::Result<Vec<Solution>> {
    let mut solutions = Vec::new();
    for file in files
        .all()
        .filter(|file| files.layout != Layout::Kattis && !file.path.contains('/'))
    {
        let path = file.path.clone();
        let own = BTreeMap::from([(path.clone(), file)]);
        if let Some(program) = PackageProgram::new(files, path, own)?
            && let Some(rule) = annotated(&files.lossy_text(&program.path)?)
        {
            solutions.push(Solution {
                program,
                rules: vec![rule],
            });
        }
    }
    Ok(solutions)
}

/// Returns the file that an entry point names, as a file or as a class.
fn file_of(program: &PackageProgram, entrypoint: &str) -> anyhow::Result<String> {
    let stem = |name: &str| name.rsplit_once('.').map(|(stem, _)| stem.to_owned());
    let mut names = program.files.keys();
    let found = names.find(|name| *name == entrypoint || stem(name).as_deref() == Some(entrypoint));
    let path = &program.path;
    ensure!(
        found.is_some(),
        "{path} has no entry point {entrypoint}, which submissions.yaml names"
    );
    Ok(found.cloned().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TestOutcome;

    fn results<'a>(outcomes: &[(&'a str, Outcome)]) -> Vec<TestOutcome<'a>> {
        let test = |(name, outcome): &(&'a str, Outcome)| TestOutcome {
            name,
            outcome: *outcome,
            message: "off by one",
        };
        outcomes.iter().map(test).collect()
    }

    #[test]
    fn directories_stand_for_verdicts() {
        let broken = |directory, outcomes: &[(&'static str, Outcome)]| {
            let rule = directory_rule(directory, false).unwrap();
            rule.broken(&results(outcomes), &BTreeMap::new())
        };
        let (fine, wrong, slow) = (
            ("sample/1", Accepted),
            ("secret/1", WrongAnswer),
            ("secret/2", TimeLimit),
        );
        assert_eq!(broken("accepted", &[fine]), None);
        assert_eq!(
            broken("accepted", &[fine, wrong]).unwrap(),
            "WA in secret/1"
        );
        assert_eq!(broken("wrong_answer", &[fine, wrong]), None);
        assert_eq!(
            broken("wrong_answer", &[fine]).unwrap(),
            "no case ends with WA"
        );
        assert_eq!(
            broken("wrong_answer", &[wrong, slow]).unwrap(),
            "TLE in secret/2"
        );
        assert_eq!(broken("rejected", &[wrong, slow]), None);
        assert_eq!(broken("time_limit_exceeded", &[fine, slow]), None);
        assert!(directory_rule("mixed", false).is_none());
    }

    #[test]
    fn comments_for_domjudge_are_read() {
        let rule = |text: &str| annotated(text).map(|rule| rule.describe());
        assert_eq!(
            rule("// @EXPECTED_RESULTS@: WRONG-ANSWER, TIMELIMIT\nint").unwrap(),
            "WA or TLE"
        );
        assert_eq!(rule("/* @EXPECTED_RESULTS@: CORRECT */").unwrap(), "AC");
        assert_eq!(rule("int main"), None);
    }

    #[test]
    fn rules_are_about_scores_messages_and_groups() {
        let text = "permitted: [ac, wa]\nscore: [10, 20]\nmessage: one\nsecret/*-easy:\n  permitted: AC\n  use_for_time_limit: false\n";
        let keys = Keys::parse("a.yaml", text).unwrap();
        let own = Metadata::read("a/*.{py,cpp}", keys, false).unwrap();
        assert_eq!(own.rules.len(), 2);
        let scores = |score| BTreeMap::from([(String::new(), score)]);
        let easy = results(&[("secret/1-easy", WrongAnswer)]);
        assert_eq!(own.rules[0].broken(&easy, &scores(10.0)), None);
        assert_eq!(own.rules[0].broken(&easy, &scores(9.0)).unwrap(), "score 9");
        assert_eq!(
            own.rules[1].broken(&easy, &scores(9.0)).unwrap(),
            "WA in secret/1-easy"
        );
        assert_eq!(
            own.rules[1].broken(&results(&[("secret/1", WrongAnswer)]), &scores(0.0)),
            None
        );
        assert_eq!(own.rules[1].describe(), "AC in secret/*-easy");
        let wrong = Keys::parse("a.yaml", "permitted: [CE]").unwrap();
        assert!(Metadata::read("a", wrong, false).is_err());
    }
}
