//! Translation of a problem package into a problem of the cluster.

use anyhow::ensure;
use quorun_api::submission::MAX_TESTS;
use quorun_problems::{Aggregation, FUNCTION_FILE, Group, Layout, Package, Test};
use serde_json::{Map, Value, json};

use super::contents::Contents;
use super::validators;
use crate::run::function_tests;
use crate::run::visibility::Visible;

/// Returns the problem that a package describes, without limits. Large contents are put aside in
/// `contents`.
pub fn request(
    package: &Package,
    contents: &mut Contents<'_>,
    visible: Visible,
) -> anyhow::Result<Value> {
    let own = &package.settings;
    let has_groups = own.scoring || package.plan.is_some();
    let count = package.tests().count();
    ensure!(
        count <= MAX_TESTS,
        "the package has {count} test cases; a problem can have {MAX_TESTS}"
    );
    let groups = flatten(&package.groups);

    let function = function_tests::of_package(package)?;
    let is_plain = package.files.layout == Layout::Plain;
    let has_arguments = package.tests().any(|test| !test.validator_args.is_empty());
    let (role, judge) = if !package.validators.is_empty() {
        validators::judge(package, contents)?
    } else if function.is_some() {
        ensure!(
            !has_arguments,
            "the default validator's arguments do not apply to function tests; set tolerance in {FUNCTION_FILE}"
        );
        ("checker", Value::Null)
    } else if is_plain && !has_arguments {
        // Only the format of a package can ask for another comparison than the cluster's default.
        ("checker", Value::Null)
    } else {
        validators::judge(package, contents)?
    };

    let tests = groups
        .iter()
        .flat_map(|group| group.tests.iter().map(move |test| (group, test)));
    let cases = tests.map(|(group, test)| {
        let mut case = case(test, contents)?;
        if visible.hides(test.is_public, package.files.is_secret(&test.name)) {
            case.insert("hidden".to_owned(), true.into());
        }
        let named = [
            ("input_file", &own.input_file),
            ("output_file", &own.output_file),
        ];
        for (member, name) in named {
            case.extend(name.iter().map(|name| (member.to_owned(), json!(name))));
        }
        if own.submit_answer {
            // Tells which of the answers is for this case.
            let name = test.name.rsplit('/').next();
            case.insert("args".to_owned(), json!([name]));
        }
        if has_groups {
            case.insert("group".to_owned(), group.name.as_str().into());
            let differ = group.tests.iter().any(|other| other.points != test.points);
            if let Some(points) = test.points
                && differ
                && group.aggregation == Aggregation::Sum
            {
                // Only Polygon gives cases their own points, with two decimals.
                case.insert(
                    "weight".to_owned(),
                    ((points * 100.0).round() as u64).into(),
                );
            }
        }
        if judge["language"].is_string() && !test.validator_args.is_empty() {
            case.insert("checker_args".to_owned(), json!(test.validator_args));
        }
        Ok(Value::Object(case))
    });
    let cases: Vec<Value> = cases.collect::<anyhow::Result<_>>()?;
    let mut request = json!({ "tests": cases });
    if let Some(title) = &own.title {
        request["title"] = json!(title);
    }
    if !is_plain {
        request["stop_on_failure"] = json!(!has_groups);
    }
    if !judge.is_null() {
        request[role] = judge;
    }
    for (name, value) in function.into_iter().flatten() {
        request[name] = value;
    }
    if has_groups {
        request["groups"] = groups.into_iter().map(group).collect();
    }
    if let Some(plan) = &package.plan {
        request["grader"] = validators::grader(package, plan, contents)?;
    }
    if let Some(passes) = own.passes {
        request["passes"] = passes.into();
    }
    if !own.languages.is_empty() {
        request["languages"] = json!(own.languages);
    }
    if own.submit_answer {
        request["answers"] = true.into();
    }
    let mut included = Map::new();
    for (language, files) in &package.included {
        included.insert(language.clone(), contents.sources("", files)?.into());
    }
    if !included.is_empty() {
        request["included"] = included.into();
    }
    Ok(request)
}

/// Returns each group, followed by the groups in it.
fn flatten(groups: &[Group]) -> Vec<&Group> {
    groups
        .iter()
        .flat_map(|group| [vec![group], flatten(&group.groups)].concat())
        .collect()
}

fn group(group: &Group) -> Value {
    let aggregation = match group.aggregation {
        Aggregation::PassFail => "pass_fail",
        Aggregation::Sum => "sum",
        Aggregation::Min => "min",
    };
    // After a failure, the rest of such a group cannot change its score.
    let settled = group.aggregation != Aggregation::Sum && group.groups.is_empty();
    json!({
        "name": group.name,
        "points": group.points(),
        "aggregation": aggregation,
        "require_pass": group.require_pass,
        "stop_on_failure": group.stops || settled,
    })
}

/// Returns a case without what belongs to its group.
fn case(test: &Test, contents: &mut Contents<'_>) -> anyhow::Result<Map<String, Value>> {
    let mut case = input(test, contents)?;
    contents.add(&mut case, "expected", "expected_sha256", &test.answer)?;
    if !test.args.is_empty() {
        case.insert("args".to_owned(), json!(test.args));
    }
    Ok(case)
}

/// Returns a case with only its name, input and files.
pub fn input(test: &Test, contents: &mut Contents<'_>) -> anyhow::Result<Map<String, Value>> {
    let mut case = Map::new();
    case.insert("name".to_owned(), test.name.as_str().into());
    contents.add(&mut case, "stdin", "stdin_sha256", &test.input)?;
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
