//! Checks of the test inputs by the input validators of a package.

use std::collections::BTreeMap;

use quorun_api::job::TestResult;
use quorun_api::words::Verdict;
use quorun_problems::{Layout, PackageProgram};
use serde::Serialize;
use serde_json::{Value, json};

use super::judge::{Judge, failure, refusal, summary};
use super::limits::{LimitOptions, within_maxima};
use super::upload::upload;
use crate::run::package::contents::Contents;
use crate::run::package::{request, validators};

/// Number of inputs in a job. Each can then have the cluster's longest wall-clock time.
const PER_JOB: usize = 60;

/// Result of an input validator.
#[derive(Default, Serialize)]
pub struct Checked {
    pub validator: String,
    /// Number of inputs that it accepts.
    pub valid: usize,
    /// Its messages about the other inputs, by their paths.
    pub invalid: BTreeMap<String, String>,
    /// Reason why the cluster cannot run it.
    pub not_run: Option<String>,
    /// Reason why it has failed itself.
    pub failure: Option<String>,
}

/// Runs a validator on all inputs.
pub async fn check(judge: &Judge<'_>, validator: &PackageProgram) -> anyhow::Result<Checked> {
    let package = judge.package;
    let mut checked = Checked {
        validator: validator.path.clone(),
        ..Checked::default()
    };
    let mut contents = Contents::new(package);
    let mut request = validators::program(validator, &mut contents)?;
    request["limits"] = LimitOptions::default().of_validator(package)?;
    // Some print a line for each item that they check.
    request["limits"]["output_kb"] = 4096.into();
    let success = if package.files.layout == Layout::Polygon {
        0
    } else {
        42
    };
    for tests in Vec::from_iter(package.tests()).chunks(PER_JOB) {
        let cases = tests.iter().map(|test| {
            let mut case = request::input(test, &mut contents)?;
            case.insert("args".to_owned(), json!(test.args_of(validator)));
            Ok(Value::Object(case))
        });
        request["tests"] = cases.collect::<anyhow::Result<_>>()?;
        upload(judge.client, package, &std::mem::take(&mut contents.stored)).await?;
        let sent = within_maxima(
            &mut request,
            |_| false,
            async |request| judge.submit(request).await,
        );
        let job = match sent.await {
            Ok(job) => job,
            Err(error) => {
                checked.not_run = Some(refusal(error, validator)?);
                break;
            }
        };
        checked.failure = failure(&job);
        if checked.failure.is_some() {
            break;
        }
        for (test, result) in tests.iter().zip(job.tests.iter().flatten()) {
            let has_exited = matches!(
                result.verdict,
                Some(Verdict::Accepted | Verdict::RuntimeError)
            );
            if has_exited && result.exit_code == Some(Some(success)) {
                checked.valid += 1;
            } else {
                checked
                    .invalid
                    .insert(test.input.path.clone(), reason(result, success));
            }
        }
    }
    Ok(checked)
}

fn reason(result: &TestResult, success: i32) -> String {
    let message = result.message.clone().flatten();
    let mut texts = [&result.stderr, &result.stdout, &message]
        .into_iter()
        .flatten();
    texts
        .find_map(|text| summary(text))
        .unwrap_or_else(|| format!("the exit code is not {success}"))
}

impl Checked {
    /// Prints the result for people.
    pub fn print(&self) {
        let (validator, valid) = (&self.validator, self.valid);
        for (input, reason) in &self.invalid {
            eprintln!("{validator} rejects {input}: {reason}");
        }
        match (&self.not_run, &self.failure) {
            (Some(reason), _) => eprintln!("warning: {validator} is not run: {reason}"),
            (_, Some(reason)) => eprintln!("{validator} has failed: {reason}"),
            _ => eprintln!(
                "{validator} accepts {valid} of {} inputs",
                valid + self.invalid.len()
            ),
        }
    }
}
