//! Translation of a problem package into a problem of the cluster.

use std::collections::BTreeMap;

use anyhow::{bail, ensure};
use quorun_problems::{Aggregation, Group, Package, PackageProgram, Test};
use serde_json::{Map, Value, json};

use super::contents::Contents;
use super::default_validator::{self, ValidatorArgs};
use super::several_validators;

/// Longest time of a validator that is asked for, in seconds. Packages often ask for far more than
/// a validator needs.
const MAX_VALIDATION_S: f64 = 20.0;

/// Settings that the command line adds to those of the package.
#[derive(Clone, Debug, Default)]
pub struct Overrides {
    /// CPU time of a submission for each test case.
    pub cpu_ms: u64,
    /// Factors by which languages have more time.
    pub time_factors: BTreeMap<String, f64>,
}

/// Returns the problem that a package describes. Large contents are put aside in `contents`.
pub fn request(
    package: &Package,
    settings: &Overrides,
    contents: &mut Contents<'_>,
) -> anyhow::Result<Value> {
    let own = &package.settings;
    let mut tests = Vec::new();
    let mut groups = Vec::new();
    for group in &package.groups {
        add_group(group, own.scoring, &mut groups, &mut tests)?;
    }
    let judge = Judge::new(package, &tests)?;
    let cases = tests.iter().map(|(group, test)| {
        let mut case = case(test, contents)?;
        if own.submit_answer {
            // Tells which of the answers is for this case.
            let name = test.name.rsplit('/').next();
            case.insert("args".to_owned(), json!([name]));
        }
        if own.scoring {
            case.insert("group".to_owned(), (*group).into());
        }
        if judge.is_program && !test.validator_args.is_empty() {
            case.insert("checker_args".to_owned(), json!(test.validator_args));
        }
        Ok(Value::Object(case))
    });
    let cases: Vec<Value> = cases.collect::<anyhow::Result<_>>()?;
    let mut request = json!({
        "title": own.title,
        "limits": limits(package, settings.cpu_ms),
        "stop_on_failure": !own.scoring,
        "tests": cases,
    });
    for (name, value) in judge.members(package, contents)? {
        request[name] = value;
    }
    if own.scoring {
        request["groups"] = groups.into();
    }
    if let Some(passes) = own.passes {
        request["passes"] = passes.into();
    }
    if !own.languages.is_empty() {
        request["languages"] = json!(own.languages);
    }
    if !settings.time_factors.is_empty() {
        request["time_factors"] = json!(settings.time_factors);
    }
    if let Some(code_kb) = own.limits.code_kb {
        request["source_kb"] = code_kb.into();
    }
    if own.submit_answer {
        request["answers"] = true.into();
    }
    let mut included = Map::new();
    for (language, files) in &package.included {
        let files = files.iter().map(|(name, file)| contents.source(name, file));
        let files: Vec<Value> = files.collect::<anyhow::Result<_>>()?;
        included.insert(language.clone(), files.into());
    }
    if !included.is_empty() {
        request["included"] = included.into();
    }
    Ok(request)
}

/// Adds a group with the groups in it, and their cases with the names of their groups.
fn add_group<'a>(
    group: &'a Group,
    scores: bool,
    groups: &mut Vec<Value>,
    tests: &mut Vec<(&'a str, &'a Test)>,
) -> anyhow::Result<()> {
    let name = &group.name;
    if scores {
        let mut own = json!({ "name": name });
        let points = points(group);
        if let Some(points) = points {
            own["points"] = points.into();
        }
        own["aggregation"] = match group.aggregation {
            Aggregation::PassFail => "pass_fail",
            Aggregation::Sum => "sum",
            Aggregation::Min => "min",
            Aggregation::Max | Aggregation::Average => {
                bail!("data/{name}: the scores of a group can be added or their least one taken, not max or avg")
            }
        }
        .into();
        if !group.require_pass.is_empty() {
            own["require_pass"] = json!(group.require_pass);
        }
        // After a failure, the rest of such a group cannot change its score.
        let settled = matches!(group.aggregation, Aggregation::PassFail | Aggregation::Min);
        if group.stops || settled && group.groups.is_empty() {
            own["stop_on_failure"] = true.into();
        }
        groups.push(own);
    }
    tests.extend(group.tests.iter().map(|test| (name.as_str(), test)));
    for inner in &group.groups {
        add_group(inner, scores, groups, tests)?;
    }
    Ok(())
}

/// Returns the points of a group. Those of its cases say more than its bound, if it has cases only.
fn points(group: &Group) -> Option<f64> {
    let first = group.tests.first().and_then(|test| test.points);
    match (first, group.aggregation) {
        (Some(points), Aggregation::Sum) if group.groups.is_empty() => {
            let number = u32::try_from(group.tests.len()).unwrap_or(u32::MAX);
            Some(points * f64::from(number))
        }
        (Some(points), Aggregation::Min) if group.groups.is_empty() => Some(points),
        _ => group.max_score,
    }
}

/// Returns a case without what belongs to its group.
fn case(test: &Test, contents: &mut Contents<'_>) -> anyhow::Result<Map<String, Value>> {
    let mut case = Map::new();
    case.insert("name".to_owned(), test.name.as_str().into());
    contents.add(&mut case, "stdin", "stdin_sha256", &test.input)?;
    contents.add(&mut case, "expected", "expected_sha256", &test.answer)?;
    if !test.is_public {
        case.insert("hidden".to_owned(), true.into());
    }
    if !test.args.is_empty() {
        case.insert("args".to_owned(), json!(test.args));
    }
    if !test.files.is_empty() {
        let files = test
            .files
            .iter()
            .map(|(name, file)| contents.file(name, file));
        let files: Vec<Value> = files.collect::<anyhow::Result<_>>()?;
        case.insert("files".to_owned(), files.into());
    }
    Ok(case)
}

fn limits(package: &Package, cpu_ms: u64) -> Value {
    let own = &package.settings.limits;
    let mut limits = json!({ "cpu_ms": cpu_ms });
    if let Some(memory) = own.memory_mb {
        limits["memory_kb"] = memory.saturating_mul(1024).into();
    }
    if let Some(output) = own.output_mb {
        // A program may print ten times what is kept of its output.
        limits["output_kb"] = (output.saturating_mul(1024) / 10).max(1).into();
    }
    limits
}

/// Method that judges the output of the cases.
struct Judge {
    comparison: Option<ValidatorArgs>,
    is_program: bool,
}

impl Judge {
    fn new(package: &Package, tests: &[(&str, &Test)]) -> anyhow::Result<Self> {
        if !package.validators.is_empty() {
            let comparison = None;
            return Ok(Self {
                comparison,
                is_program: true,
            });
        }
        let mut comparisons = tests.iter().map(|(_, test)| {
            let comparison = ValidatorArgs::parse(&test.validator_args);
            comparison.map_err(|error| error.context(format!("data/{}.in", test.name)))
        });
        let first = comparisons.next().transpose()?.unwrap_or_default();
        let mut is_program = false;
        for comparison in comparisons {
            is_program |= comparison? != first;
        }
        let comparison = Some(first);
        Ok(Self {
            comparison,
            is_program,
        })
    }

    /// Returns the members of the problem that describe the judge.
    fn members(
        &self,
        package: &Package,
        contents: &mut Contents<'_>,
    ) -> anyhow::Result<Vec<(&'static str, Value)>> {
        let mut program = match (&self.comparison, package.validators.as_slice()) {
            (Some(comparison), _) if !self.is_program => {
                return Ok(vec![("checker", comparison.checker())]);
            }
            (Some(_), _) => default_validator::program(),
            (None, [one]) => program(one, contents)?,
            (None, several) => several_validators::program(several, contents)?,
        };
        let limits = &package.settings.limits;
        let mut own = Map::new();
        if let Some(seconds) = limits.validation_s {
            #[expect(
                clippy::cast_possible_truncation,
                clippy::cast_sign_loss,
                reason = "bounded"
            )]
            let cpu_ms = (seconds.min(MAX_VALIDATION_S) * 1000.0) as u64;
            own.insert("cpu_ms".to_owned(), cpu_ms.into());
        }
        if let Some(memory) = limits.validation_mb {
            own.insert("memory_kb".to_owned(), memory.saturating_mul(1024).into());
        }
        for (name, value) in own {
            program["limits"][name] = value;
        }
        if package.settings.interactive {
            return Ok(vec![("interactor", program)]);
        }
        program["type"] = "program".into();
        program["protocol"] = "kattis".into();
        Ok(vec![("checker", program)])
    }
}

/// Returns a program of the package with its language and files.
pub fn program(program: &PackageProgram, contents: &mut Contents<'_>) -> anyhow::Result<Value> {
    let path = &program.path;
    ensure!(program.language.is_some(), "{path} has no known language");
    let files = program
        .files
        .iter()
        .map(|(name, file)| contents.source(name, file));
    let files: Vec<Value> = files.collect::<anyhow::Result<_>>()?;
    let (language, entrypoint) = (&program.language, &program.entrypoint);
    Ok(json!({ "language": language, "files": files, "entrypoint": entrypoint }))
}
