//! Judging of reference solutions, and comparison of the results with the rules of their package.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorun_api::job::{Job, TestResult};
use quorun_api::words::Verdict;
use quorun_client::Client;
use quorun_client::error::{ErrorResponse, problem as describe, to_json};
use quorun_problems::{Outcome, Package, PackageProgram, Rule, Solution, TestOutcome};
use serde_json::{Value, json};

use super::upload::upload;
use crate::run::package::contents::Contents;
use crate::run::{UnfinishedJobs, submit_and_wait};

/// Number of solutions that are judged at the same time.
pub const AT_ONCE: usize = 4;
/// Maximum length of a program's message in a report, in characters.
const MAX_SUMMARY: usize = 200;

/// Runs the programs of a package in a cluster.
pub struct Judge<'a> {
    pub client: &'a Client,
    pub package: &'a Arc<Package>,
    pub unfinished: UnfinishedJobs,
}

/// A reference solution that was submitted.
pub struct Judged<'a> {
    pub solution: &'a Solution,
    /// Job of the solution, or the reason why the cluster cannot judge it.
    pub result: Result<Job, String>,
    /// Rule of the package that the result breaks.
    pub difference: Option<String>,
    /// Margins of the time limit that are not kept, and rules that could not be checked.
    pub warnings: Vec<String>,
}

impl<'a> Judge<'a> {
    pub fn new(client: &'a Client, package: &'a Arc<Package>) -> Self {
        Self {
            client,
            package,
            unfinished: UnfinishedJobs::default(),
        }
    }

    pub async fn submit(&self, request: &Value) -> anyhow::Result<Job> {
        Ok(submit_and_wait(self.client, request, &self.unfinished)
            .await?
            .1)
    }

    /// Judges a solution by the problem `name`, with its limits or with these.
    pub async fn judge(
        &self,
        name: &str,
        solution: &'a Solution,
        limits: Option<Value>,
    ) -> anyhow::Result<Judged<'a>> {
        let program = &solution.program;
        let language = program.language.as_deref().unwrap_or("text");
        let mut contents = Contents::new(self.package);
        let files = contents.sources("", &program.files)?;
        upload(self.client, self.package, &contents.stored).await?;
        let mut request = json!({ "problem": name, "language": language, "files": files, "entrypoint": program.entrypoint });
        if let Some(limits) = limits {
            request["limits"] = limits;
        }
        let result = match self.submit(&request).await {
            Ok(job) => Ok(job),
            Err(error) => Err(refusal(error, program)?),
        };
        let difference = result
            .as_ref()
            .ok()
            .and_then(|job| difference(self.package, solution, job));
        Ok(Judged {
            solution,
            result,
            difference,
            warnings: Vec::new(),
        })
    }
}

impl Judged<'_> {
    /// Returns the cases that have run, with their names.
    pub fn cases(&self) -> impl Iterator<Item = (&str, &TestResult)> {
        let tests = self
            .result
            .iter()
            .flat_map(|job| job.tests.iter().flatten());
        tests
            .filter(|test| test.verdict.is_some())
            .map(|test| (test.name.as_deref().unwrap_or_default(), test))
    }

    /// Returns the longest CPU time among the cases with some names.
    pub fn slowest_ms(&self, counts: impl Fn(&str) -> bool) -> Option<u64> {
        self.cases()
            .filter(|(name, _)| counts(name))
            .filter_map(|(_, test)| test.cpu_ms)
            .max()
    }
}

/// Returns the reason why the cluster refuses this program. Passes on any other error.
pub fn refusal(error: anyhow::Error, program: &PackageProgram) -> anyhow::Result<String> {
    match (error.downcast_ref::<ErrorResponse>(), &program.language) {
        (Some(refused), Some(language)) if refused.is("unknown-language") => {
            Ok(format!("the cluster has no language {language}"))
        }
        (Some(refused), _) if refused.field().is_some_and(|field| field != "problem") => {
            Ok(describe(&to_json(&error)))
        }
        _ => Err(error.context(program.path.clone())),
    }
}

/// Returns the line of a program's output that most likely names its error.
pub fn summary(text: &str) -> Option<String> {
    let named = text
        .lines()
        .find(|line| line.to_lowercase().contains("error:"));
    let line = named.or_else(|| text.trim().lines().next_back())?;
    let mut letters = line.trim().chars().filter(|letter| !letter.is_control());
    let start: String = letters.by_ref().take(MAX_SUMMARY).collect();
    Some(start + letters.next().map_or("", |_| "…"))
}

/// Returns why a job says nothing about its cases.
pub fn failure(job: &Job) -> Option<String> {
    let verdict = job.verdict?;
    let printed = match verdict {
        Verdict::CompileError => job
            .compile
            .iter()
            .flatten()
            .find_map(|step| step.stderr.as_ref()),
        Verdict::InternalError | Verdict::Cancelled => {
            let mut tests = job.tests.iter().flatten();
            let failed = tests.find(|test| test.verdict == job.verdict);
            failed.and_then(|test| test.message.as_ref()?.as_ref())
        }
        _ => return None,
    };
    let message = job.message.clone().unwrap_or_else(|| verdict.to_string());
    Some(match printed.and_then(|text| summary(text)) {
        Some(line) if !message.contains(&line) => format!("{message}: {line}"),
        _ => message,
    })
}

/// Returns how the verdicts of a solution differ from what its package says.
fn difference(package: &Package, solution: &Solution, job: &Job) -> Option<String> {
    if let Some(failure) = failure(job) {
        let is_expected = job.verdict == Some(Verdict::CompileError)
            && solution.rules.iter().any(Rule::permits_compile_error);
        return (!is_expected).then_some(failure);
    }
    let mut outcomes: Vec<TestOutcome<'_>> = job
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
    if package.plan.is_some() {
        // The verdict of a grader goes before those of the cases.
        if job.verdict == Some(Verdict::Accepted) {
            outcomes.retain(|test| test.outcome == Outcome::Accepted);
        }
        if outcomes
            .iter()
            .all(|test| test.outcome == Outcome::Accepted)
        {
            let outcome = if job.verdict == Some(Verdict::Accepted) {
                Outcome::Accepted
            } else {
                Outcome::WrongAnswer
            };
            outcomes.push(TestOutcome {
                name: "the grader",
                outcome,
                message: "",
            });
        }
    }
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
