//! Packages of Polygon, which `problem.xml` describes.

use std::collections::BTreeMap;

use anyhow::{Context, bail, ensure};

use crate::Package;
use crate::files::{Files, PackageFile};
use crate::group::{Aggregation, Group, Test};
use crate::layout::DESCRIPTOR;
use crate::programs::{PackageProgram, is_header};
use crate::rule::Outcome::{Accepted, RuntimeError, TimeLimit, WrongAnswer};
use crate::rule::{ALL, Rule};
use crate::settings::ProblemSettings;
use crate::solutions::Solution;
use crate::xml::Element;

/// Reads a package.
pub fn read(files: Files) -> anyhow::Result<Package> {
    let path = files.top(DESCRIPTOR).context("problem.xml is not a file")?;
    let document = Element::parse(DESCRIPTOR, &files.text(&path)?)?;
    let problem = child(&document, "problem")?;
    let mut package = Package::new(files, ProblemSettings::new(false));
    if !problem.get("short-name").is_empty() {
        // Archives have names such as `sum-7$linux.zip`.
        package.files.name = problem.get("short-name").to_owned();
    }
    let names = problem.all("names/name").into_iter();
    let title = names.min_by_key(|name| name.get("language") != "english");
    let title = title.map(|name| name.get("value").to_owned());
    package.settings.title = title.filter(|title| !title.is_empty());
    let set = test_set(child(problem, "judging")?, &mut package)?;
    package.settings.timing.limit_s = Some(number(set, "time-limit")? as f64 / 1000.0);
    package.settings.limits.memory_mb = Some(number(set, "memory-limit")?.div_ceil(1 << 20));
    read_tests(&mut package, set)?;
    package.check_secret_cases();
    read_programs(&mut package, problem)?;
    if !problem.all("statements/statement").is_empty() {
        package.unused.insert("statements".to_owned());
    }
    Ok(package)
}

fn at(element: &Element) -> String {
    format!("{DESCRIPTOR}, line {}", element.line.max(1))
}

fn child<'a>(element: &'a Element, name: &str) -> anyhow::Result<&'a Element> {
    let first = element.all(name).first().copied();
    first.with_context(|| format!("{}: <{name}> is missing", at(element)))
}

fn number(element: &Element, name: &str) -> anyhow::Result<u64> {
    let own = child(element, name)?;
    let number = own.text.trim().parse().ok().filter(|number| *number > 0);
    number.with_context(|| format!("{}: {name} must be a whole number from 1", at(own)))
}

fn points(element: &Element) -> anyhow::Result<f64> {
    let points = match element.get("points") {
        "" => Some(0.0),
        text => text
            .parse()
            .ok()
            .filter(|points| (0.0..=1e9).contains(points)),
    };
    points.with_context(|| format!("{}: points must be a number from 0", at(element)))
}

/// Returns the set of tests by which submissions are judged.
fn test_set<'a>(judging: &'a Element, package: &mut Package) -> anyhow::Result<&'a Element> {
    let place = at(judging);
    ensure!(
        matches!(judging.get("run-count"), "" | "1"),
        "{place}: a run-count above 1 is not supported"
    );
    let file = |key, stream| {
        let name = judging.get(key);
        (!name.is_empty() && name != stream).then(|| name.to_owned())
    };
    package.settings.input_file = file("input-file", "stdin");
    package.settings.output_file = file("output-file", "stdout");
    let mut sets = judging.all("testset");
    sets.sort_by_key(|set| set.get("name") != "tests");
    let (set, others) = sets
        .split_first()
        .with_context(|| format!("{place}: <testset> is missing"))?;
    package.warnings.extend(
        others
            .iter()
            .map(|set| format!("{}: the testset {} is skipped", at(set), set.get("name"))),
    );
    Ok(set)
}

/// Returns the file that a pattern such as `tests/%02d` gives for a test.
fn test_file(files: &Files, pattern: &Element, number: usize) -> anyhow::Result<PackageFile> {
    let path = pattern
        .text
        .trim()
        .split_once('%')
        .and_then(|(before, rest)| {
            let (width, after) = rest.split_once('d')?;
            let width = usize::from(format!("0{width}").parse::<u8>().ok()?);
            Some(format!("{before}{number:0width$}{after}"))
        });
    let path = path.with_context(|| {
        format!(
            "{}: {} must have a number such as %02d",
            at(pattern),
            pattern.name
        )
    })?;
    files.get(&path).with_context(|| {
        format!("{path} is missing: generators are not run, so download the full package (Linux), or run its doall.sh")
    })
}

fn read_tests(package: &mut Package, set: &Element) -> anyhow::Result<()> {
    let (tests, described) = (set.all("tests/test"), set.all("groups/group"));
    let count = number(set, "test-count")?;
    ensure!(
        count == tests.len() as u64,
        "{}: test-count is {count}, but {} tests are listed",
        at(set),
        tests.len()
    );
    for element in tests.iter().chain(&described) {
        package.settings.scoring |= points(element)? > 0.0;
    }
    let (files, groups, scoring) = (
        &package.files,
        &mut package.groups,
        package.settings.scoring,
    );
    let (inputs, answers) = (
        child(set, "input-path-pattern")?,
        child(set, "answer-path-pattern")?,
    );
    let mut places = BTreeMap::new();
    for (element, number) in tests.into_iter().zip(1..) {
        let (input, answer) = (
            test_file(files, inputs, number)?,
            test_file(files, answers, number)?,
        );
        let group = Some(element.get("group")).filter(|name| !name.is_empty());
        let mut args = vec!["--testset", set.get("name")];
        args.extend(group.into_iter().flat_map(|name| ["--group", name]));
        let args: Vec<String> = args.into_iter().map(str::to_owned).collect();
        files.budget.spend_on_texts(DESCRIPTOR, &args)?;
        let name = group.filter(|_| scoring).unwrap_or("tests");
        let place = *places.entry(name).or_insert_with(|| {
            groups.push(Group::new(name));
            groups.len() - 1
        });
        groups[place].tests.push(Test {
            is_public: element.get("sample") == "true",
            points: Some(points(element)?),
            input_args: BTreeMap::from([(String::new(), args)]),
            ..Test::new(input.path.clone(), input, answer)
        });
    }
    for element in described.into_iter().filter(|_| scoring) {
        let name = element.get("name");
        let place = places
            .get(name)
            .with_context(|| format!("{}: the group {name} has no tests", at(element)))?;
        let group = &mut groups[*place];
        for dependency in element.all("dependencies/dependency") {
            let other = dependency.get("group");
            let is_before = places.get(other).is_some_and(|other| other < place);
            ensure!(
                is_before,
                "{}: no group {other} is before the group {name}",
                at(dependency)
            );
            group.require_pass.push(other.to_owned());
        }
        match element.get("points-policy") {
            "" | "each-test" => {}
            "complete-group" => {
                group.max_score = Some(points(element)?)
                    .filter(|points| *points > 0.0)
                    .or(group.points());
                group.aggregation = Aggregation::PassFail;
            }
            other => bail!("{}: points-policy {other} is unknown", at(element)),
        }
    }
    Ok(())
}

fn read_programs(package: &mut Package, problem: &Element) -> anyhow::Result<()> {
    let files = &package.files;
    let mut headers = Vec::new();
    for resource in problem.all("files/resources/file") {
        let (path, users) = (resource.get("path"), resource.all("assets/asset"));
        ensure!(
            users.iter().all(|user| user.get("name") != "solution"),
            "{}: {path} is a grader that is compiled with solutions, which is not supported",
            at(resource)
        );
        if is_header(path) {
            headers.push(file(files, resource)?);
        }
    }
    let programs = |path: &str| -> anyhow::Result<Vec<PackageProgram>> {
        problem
            .all(path)
            .iter()
            .map(|asset| program(files, asset, &headers))
            .collect()
    };
    let checker = programs("assets/checker")?.pop();
    let checker = checker.with_context(|| format!("{}: <checker> is missing", at(problem)))?;
    package.interactor = programs("assets/interactor")?.pop();
    package.input_validators = programs("assets/validators/validator")?;
    let gives_points = files.lossy_text(&checker.path)?.contains("quitp");
    if let Some(interactor) = &package.interactor {
        // A submission talks to its interactor, which has these files for itself.
        package.settings.input_file = None;
        package.settings.output_file = None;
        let languages = (interactor.language.as_deref(), checker.language.as_deref());
        ensure!(
            matches!(languages, (Some("cpp"), Some("cpp" | "python3"))) && !gives_points,
            "{}: an interactor must be in C++, with a checker in C++ or Python that gives no points",
            interactor.path
        );
        package.settings.interactive = true;
    }
    package.settings.validator_scores = gives_points;
    package.validators = vec![checker];
    for solution in problem.all("assets/solutions/solution") {
        let tag = solution.get("tag");
        match (program(files, solution, &[]), rule(tag)) {
            (Ok(program), Some(rule)) => package.solutions.push(Solution {
                program,
                rules: vec![rule],
            }),
            (Ok(program), None) => package.warnings.push(format!(
                "{} is skipped: its tag {tag} stands for no verdict",
                program.path
            )),
            (Err(error), _) => package
                .warnings
                .push(format!("a solution is skipped: {error}")),
        }
    }
    Ok(())
}

fn file(files: &Files, element: &Element) -> anyhow::Result<PackageFile> {
    let path = element.get("path");
    files
        .get(path)
        .with_context(|| format!("{}: {path} is missing", at(element)))
}

fn program(
    files: &Files,
    asset: &Element,
    headers: &[PackageFile],
) -> anyhow::Result<PackageProgram> {
    let source = child(asset, "source")?;
    let main = file(files, source)?;
    files
        .budget
        .spend_on_texts(DESCRIPTOR, headers.iter().map(|header| &header.path))?;
    let own = headers.iter().chain([&main]).map(|file| {
        let name = file.path.rsplit('/').next().unwrap_or_default();
        (name.to_owned(), file.clone())
    });
    let program = PackageProgram::new(files, main.path.clone(), own.collect())?;
    let mut program =
        program.with_context(|| format!("{}: {} has no known language", at(source), main.path))?;
    if matches!(source.get("type"), "python.2" | "python.pypy2") {
        program.language = Some("python2".to_owned());
    }
    Ok(program)
}

/// Returns the rule that the tag of a solution stands for.
fn rule(tag: &str) -> Option<Rule> {
    let failures: &[_] = match tag {
        "main" | "accepted" => return Some(Rule::new(&[Accepted], &ALL)),
        "time-limit-exceeded-or-accepted" => return Some(Rule::new(&[Accepted, TimeLimit], &ALL)),
        "rejected" => &[RuntimeError, TimeLimit, WrongAnswer],
        "wrong-answer" | "presentation-error" => &[WrongAnswer],
        "time-limit-exceeded" => &[TimeLimit],
        "memory-limit-exceeded" => &[RuntimeError],
        "time-limit-exceeded-or-memory-limit-exceeded" => &[RuntimeError, TimeLimit],
        _ => return None,
    };
    Some(Rule::new(&[&[Accepted], failures].concat(), failures))
}
