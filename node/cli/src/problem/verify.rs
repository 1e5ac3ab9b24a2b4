//! `quorun problem verify`, and the times of the reference solutions.

use std::collections::BTreeMap;
use std::process::ExitCode;

use anyhow::{Context, ensure};
use futures::{StreamExt as _, stream};
use http::Method;
use quorun_api::job::Job;
use quorun_api::words::Verdict;
use quorun_client::Client;
use quorun_client::error::{ErrorResponse, problem as describe, to_json};
use quorun_client::target::Target;
use quorun_problems::{Outcome, Package, Solution, TestOutcome};
use serde_json::{Value, json};

use super::contents::Contents;
use super::{delete, path};
use crate::out;
use crate::run::{UnfinishedJobs, submit_and_wait, until_interrupted};
use crate::table::{cell, table};

/// Number of solutions that are judged at the same time.
const AT_ONCE: usize = 4;

/// Judges the reference solutions of a package by the problem `name`, and compares the verdicts.
pub async fn verify(package: &Package, name: &str, target: &Target) -> anyhow::Result<ExitCode> {
    let client = target.client()?;
    client.ask::<Value>(Method::GET, &path(name)?, None).await?;
    ensure!(
        !package.solutions.is_empty(),
        "the package has no reference solutions"
    );
    let unfinished = UnfinishedJobs::default();
    let judged = judge(package, name, &client, &unfinished, &package.solutions);
    let judged = match until_interrupted(&client, &unfinished, !target.json, judged).await? {
        Ok(judged) => judged?,
        Err(code) => return Ok(ExitCode::from(code)),
    };
    let differ = judged
        .iter()
        .filter(|judged| judged.difference.is_some())
        .count();
    if target.json {
        let rows: Vec<Value> = judged.iter().map(Judged::json).collect();
        println!("{:#}", json!({ "problem": name, "solutions": rows }));
    } else {
        let head = ["solution", "expected", "verdict", "time", "difference"];
        let mut rows = vec![head.map(str::to_owned).to_vec()];
        rows.extend(judged.iter().map(Judged::row));
        out::write(table(&rows).as_bytes())?;
        eprintln!(
            "{} of {} solutions are judged as expected",
            judged.len() - differ,
            judged.len()
        );
    }
    Ok(if differ == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::from(1)
    })
}

/// Returns the time of the slowest solution that must be fast enough, in seconds. They are judged by
/// a problem of their own, so that one that users know by `name` does not change.
pub async fn slowest(
    package: &Package,
    name: &str,
    client: &Client,
    problem: &Value,
) -> anyhow::Result<f64> {
    let fast = |solution: &&Solution| solution.rules.iter().any(|rule| rule.excludes_slow());
    let fast: Vec<&Solution> = package.solutions.iter().filter(fast).collect();
    ensure!(
        !fast.is_empty(),
        "the package has neither a time limit nor a solution that shows one; set it with --time-limit"
    );
    let name = format!("{name}.timing");
    client
        .ask::<Value>(Method::PUT, &path(&name)?, Some(problem))
        .await?;
    let unfinished = UnfinishedJobs::default();
    let judged = judge(package, &name, client, &unfinished, fast);
    let judged = until_interrupted(client, &unfinished, true, judged).await;
    delete(client, &name, None).await?;
    let judged = match judged? {
        Ok(judged) => judged?,
        Err(_) => anyhow::bail!("interrupted"),
    };
    let mut slowest: Option<u64> = None;
    for one in &judged {
        let Ok(job) = &one.result else { continue };
        let tests = job.tests.iter().flatten();
        let bounds = |name: Option<&str>| one.solution.must_be_fast(name.unwrap_or_default());
        let times = tests
            .filter(|test| bounds(test.name.as_deref()))
            .filter_map(|test| test.cpu_ms);
        slowest = slowest.max(times.max());
        let path = &one.solution.program.path;
        ensure!(
            job.verdict != Some(Verdict::TimeLimit),
            "{path} is too slow: set a limit with --time-limit"
        );
    }
    let slowest =
        slowest.context("no reference solution could be timed; set a limit with --time-limit")?;
    Ok(std::time::Duration::from_millis(slowest).as_secs_f64())
}

/// A reference solution that was judged.
struct Judged<'a> {
    solution: &'a Solution,
    /// Job of the solution, or the reason why the cluster cannot judge it.
    result: Result<Job, String>,
    difference: Option<String>,
}

async fn judge<'a>(
    package: &Package,
    name: &str,
    client: &Client,
    unfinished: &UnfinishedJobs,
    solutions: impl IntoIterator<Item = &'a Solution>,
) -> anyhow::Result<Vec<Judged<'a>>> {
    let judged = solutions.into_iter().map(|solution| async move {
        let request = submission(package, name, solution)?;
        let result = match submit_and_wait(client, &request, unfinished).await {
            Ok((_, job)) => Ok(job),
            Err(error) if is_foreign(&error) => Err(describe(&to_json(&error))),
            Err(error) => return Err(error.context(solution.program.path.clone())),
        };
        let difference = result
            .as_ref()
            .ok()
            .and_then(|job| difference(solution, job));
        Ok(Judged {
            solution,
            result,
            difference,
        })
    });
    let mut judged = stream::iter(judged).buffered(AT_ONCE);
    let mut done = Vec::new();
    while let Some(one) = judged.next().await {
        done.push(one?);
    }
    Ok(done)
}

/// Returns whether the cluster or the problem has no such language.
fn is_foreign(error: &anyhow::Error) -> bool {
    let refused = error.downcast_ref::<ErrorResponse>();
    refused.is_some_and(|refused| refused.field() == Some("language"))
}

fn submission(package: &Package, name: &str, solution: &Solution) -> anyhow::Result<Value> {
    let program = &solution.program;
    let mut contents = Contents::new(package);
    let files = program
        .files
        .iter()
        .map(|(name, file)| contents.source(name, file));
    let files: Vec<Value> = files.collect::<anyhow::Result<_>>()?;
    let language = program.language.as_deref().unwrap_or("text");
    let entrypoint = &program.entrypoint;
    Ok(json!({ "problem": name, "language": language, "files": files, "entrypoint": entrypoint }))
}

/// Returns how the verdicts of a solution differ from what its package says.
fn difference(solution: &Solution, job: &Job) -> Option<String> {
    let verdict = job.verdict?;
    if matches!(
        verdict,
        Verdict::CompileError | Verdict::InternalError | Verdict::Cancelled
    ) {
        return Some(job.message.clone().unwrap_or_else(|| verdict.to_string()));
    }
    let outcomes: Vec<TestOutcome<'_>> = job
        .tests
        .iter()
        .flatten()
        .filter_map(|test| {
            let outcome = match test.verdict? {
                Verdict::Accepted => Outcome::Accepted,
                Verdict::WrongAnswer => Outcome::WrongAnswer,
                Verdict::TimeLimit => Outcome::TimeLimit,
                _ => Outcome::RuntimeError,
            };
            let message = test.message.as_ref().and_then(Option::as_deref);
            Some(TestOutcome {
                name: test.name.as_deref().unwrap_or_default(),
                outcome,
                message: message.unwrap_or_default(),
            })
        })
        .collect();
    let groups = job
        .groups
        .iter()
        .map(|group| (group.name.clone(), group.points));
    let whole = job.points.map(|points| (String::new(), points));
    let scores: BTreeMap<String, f64> = groups.chain(whole).collect();
    solution
        .rules
        .iter()
        .find_map(|rule| rule.broken(&outcomes, &scores))
}

impl Judged<'_> {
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
                let slowest = job
                    .tests
                    .iter()
                    .flatten()
                    .filter_map(|test| test.cpu_ms)
                    .max();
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
            "not_judged": self.result.as_ref().err(),
        })
    }
}
