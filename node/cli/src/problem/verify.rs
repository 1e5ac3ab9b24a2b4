//! `quorun problem verify`.

use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{anyhow, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::Method;
use quorun_api::words::Verdict;
use quorun_client::error::usage;
use quorun_client::target::Target;
use quorun_problems::{Package, PackageProgram, Rule, Solution};
use serde_json::{Value, json};

use super::inputs::{self, Checked};
use super::judge::{AT_ONCE, Judge, Judged, failure};
use super::{content, delete, path, temporary_name, timing};
use crate::out;
use crate::run::until_interrupted;
use crate::table::{cell, table};

/// Extent of a verification.
#[derive(Debug, clap::Args)]
pub struct VerifyOptions {
    /// Run only the solutions and input validators that have this text in their path; repeatable
    #[arg(long, value_name = "TEXT")]
    only: Vec<String>,
    /// Also fail if a program cannot be run, or a solution's time is too close to the time limit
    #[arg(long)]
    strict: bool,
}

/// Checks the inputs of a package, and judges its reference solutions by the problem `name`.
pub async fn verify(
    package: &Arc<Package>,
    name: &str,
    options: &VerifyOptions,
    target: &Target,
) -> anyhow::Result<ExitCode> {
    let client = target.client()?;
    let mut problem = content(&client, name).await?;
    let (validators, solutions) = options.select(package)?;
    // The older form expects the verdict of the first failed case.
    let stops = problem["stop_on_failure"] == true && !package.settings.is_legacy;
    let needs_copy =
        |solution: &Solution| stops && solution.rules.iter().any(Rule::needs_all_cases);
    let copy = solutions
        .iter()
        .copied()
        .any(needs_copy)
        .then(temporary_name);
    if let Some(copy) = &copy {
        problem["stop_on_failure"] = false.into();
        client
            .ask::<Value>(Method::PUT, &path(copy)?, Some(&problem))
            .await?;
    }
    let judge = Judge::new(&client, package);
    let work = Box::pin(async {
        let checked = validators
            .into_iter()
            .map(|validator| inputs::check(&judge, validator));
        let checked = stream::iter(checked)
            .buffered(AT_ONCE)
            .try_collect()
            .await?;
        let judged = solutions.into_iter().map(|solution| {
            let copy = copy.as_deref().filter(|_| needs_copy(solution));
            examine(&judge, copy.unwrap_or(name), &problem, solution)
        });
        let judged = stream::iter(judged).buffered(AT_ONCE).try_collect().await?;
        anyhow::Ok(Report { checked, judged })
    });
    let report = until_interrupted(&client, &judge.unfinished, !target.json, work).await;
    if let Some(copy) = &copy {
        delete(&client, copy, None).await?;
    }
    let report = match report? {
        Ok(report) => report?,
        Err(code) => return Ok(ExitCode::from(code)),
    };
    if target.json {
        let rows: Vec<Value> = report.judged.iter().map(Judged::json).collect();
        println!(
            "{:#}",
            json!({ "problem": name, "solutions": rows, "input_validators": report.checked })
        );
    } else {
        report.print()?;
    }
    let fails = report.has_faults() || options.strict && report.has_warnings();
    Ok(ExitCode::from(u8::from(fails)))
}

impl VerifyOptions {
    /// Returns the input validators and solutions to run.
    fn select<'a>(
        &self,
        package: &'a Package,
    ) -> anyhow::Result<(Vec<&'a PackageProgram>, Vec<&'a Solution>)> {
        let (validators, solutions) = (package.input_validators.iter(), package.solutions.iter());
        let all = validators
            .clone()
            .chain(solutions.clone().map(|solution| &solution.program));
        ensure!(
            all.clone().next().is_some(),
            "the package has no reference solutions"
        );
        for text in &self.only {
            let found = all.clone().any(|program| program.path.contains(text));
            ensure!(
                found,
                usage(&anyhow!("--only {text}: no program has this in its path"))
            );
        }
        let chosen =
            |path: &str| self.only.is_empty() || self.only.iter().any(|text| path.contains(text));
        Ok((
            validators.filter(|own| chosen(&own.path)).collect(),
            solutions.filter(|own| chosen(&own.program.path)).collect(),
        ))
    }
}

/// Judges a solution. If its result is the expected one, looks for reasons to doubt it.
async fn examine<'a>(
    judge: &Judge<'a>,
    name: &str,
    problem: &Value,
    solution: &'a Solution,
) -> anyhow::Result<Judged<'a>> {
    let mut judged = judge.judge(name, solution, None).await?;
    if judge.package.settings.scoring && judged.is_partly_accepted(judge.package) {
        let failed = judged.difference.take();
        judged
            .warnings
            .extend(failed.map(|failed| format!("{failed}, which grader_flags permits")));
        return Ok(judged);
    }
    if judged.result.is_err() || judged.difference.is_some() {
        return Ok(judged);
    }
    judged.warnings = timing::margins(judge, name, problem, &judged).await?;
    for rule in solution.rules.iter().filter(|rule| !rule.tests.is_empty()) {
        if !judged.cases().any(|(name, _)| rule.applies(name)) {
            judged.warnings.push(format!(
                "{} is not checked: no such case has run",
                rule.describe()
            ));
        }
    }
    Ok(judged)
}

/// Results of all programs.
struct Report<'a> {
    checked: Vec<Checked>,
    judged: Vec<Judged<'a>>,
}

impl Report<'_> {
    /// Returns whether something is wrong, or nothing was shown to be right.
    fn has_faults(&self) -> bool {
        let has_run = match self.judged.as_slice() {
            [] => self.checked.iter().any(|own| own.not_run.is_none()),
            judged => judged.iter().any(|own| own.result.is_ok()),
        };
        !has_run
            || self.judged.iter().any(|own| own.difference.is_some())
            || self
                .checked
                .iter()
                .any(|own| own.failure.is_some() || !own.invalid.is_empty())
    }

    fn has_warnings(&self) -> bool {
        self.checked.iter().any(|own| own.not_run.is_some())
            || self
                .judged
                .iter()
                .any(|own| own.result.is_err() || !own.warnings.is_empty())
    }

    fn print(&self) -> anyhow::Result<()> {
        let head = ["solution", "expected", "verdict", "time", "difference"];
        let mut rows = vec![head.map(str::to_owned).to_vec()];
        rows.extend(self.judged.iter().map(Judged::row));
        out::write(table(&rows).as_bytes())?;
        for judged in &self.judged {
            for warning in &judged.warnings {
                eprintln!("warning: {}: {warning}", judged.name());
            }
        }
        self.checked.iter().for_each(Checked::print);
        let judged = self.judged.iter().filter(|own| own.result.is_ok());
        let expected = judged
            .clone()
            .filter(|own| own.difference.is_none())
            .count();
        let judged = judged.count();
        let others = match self.judged.len() - judged {
            0 => String::new(),
            others => format!("; {others} more could not be judged"),
        };
        eprintln!("{expected} of {judged} solutions are judged as expected{others}");
        Ok(())
    }
}

impl Judged<'_> {
    /// Returns whether a solution in `accepted` fails cases, but problemtools would only warn of that.
    fn is_partly_accepted(&self, package: &Package) -> bool {
        let passed = |name: &str| {
            self.cases()
                .any(|(own, test)| own == name && test.verdict == Some(Verdict::Accepted))
        };
        self.difference.is_some()
            && self.name().starts_with("accepted/")
            && self.expected() == "AC"
            && self.result.as_ref().is_ok_and(|job| failure(job).is_none())
            && package.grader.is_none()
            && package.groups.iter().all(|group| group.accepts(&passed))
    }

    fn expected(&self) -> String {
        let rules = self.solution.rules.iter().map(|rule| rule.describe());
        rules.collect::<Vec<_>>().join("; ")
    }

    fn name(&self) -> &str {
        self.solution
            .program
            .path
            .trim_start_matches("submissions/")
    }

    fn row(&self) -> Vec<String> {
        let (verdict, time, difference) = match &self.result {
            Ok(job) => {
                let slowest = self.slowest_ms(|_| true);
                let points = job.points.map(|points| format!(", score {points}"));
                (
                    cell(job.verdict) + &points.unwrap_or_default(),
                    cell(slowest.map(|time| format!("{time} ms"))),
                    self.difference.clone().unwrap_or_default(),
                )
            }
            Err(reason) => ("not judged".to_owned(), cell(None::<u64>), reason.clone()),
        };
        vec![
            self.name().to_owned(),
            self.expected(),
            verdict,
            time,
            difference,
        ]
    }

    fn json(&self) -> Value {
        let job = self.result.as_ref().ok();
        json!({
            "solution": self.name(),
            "expected": self.expected(),
            "job": job.map(|job| job.id),
            "verdict": job.and_then(|job| job.verdict),
            "points": job.and_then(|job| job.points),
            "difference": self.difference,
            "warnings": self.warnings,
            "not_judged": self.result.as_ref().err(),
        })
    }
}
