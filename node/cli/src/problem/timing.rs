//! The time limit of a problem, against the times of its reference solutions.

use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use quorun_api::words::Verdict;
use quorun_problems::{Package, Rule, Solution};
use serde_json::{Value, json};

use super::judge::{AT_ONCE, Judge, Judged};
use crate::run::until_interrupted;

/// Returns the solutions that must be fast enough.
pub fn fast(package: &Package) -> impl Iterator<Item = &Solution> {
    package
        .solutions
        .iter()
        .filter(|solution| solution.rules.iter().any(Rule::excludes_slow))
}

/// Returns the time of the slowest of these solutions by the problem `name`, in seconds.
pub async fn slowest(judge: &Judge<'_>, name: &str) -> anyhow::Result<f64> {
    let judged = fast(judge.package).map(|solution| judge.judge(name, solution, None));
    let judged = stream::iter(judged)
        .buffered(AT_ONCE)
        .try_collect::<Vec<_>>();
    let judged = until_interrupted(judge.client, &judge.unfinished, true, judged).await?;
    let mut slowest = None;
    for one in judged.map_err(|_| anyhow!("interrupted"))?? {
        let path = &one.solution.program.path;
        let counts = |name: &str| one.solution.must_be_fast(name);
        ensure!(
            !one.cases()
                .any(|(name, test)| counts(name) && test.verdict == Some(Verdict::TimeLimit)),
            "{path} is too slow: set a limit with --time-limit"
        );
        if let Some(reason) = one.result.as_ref().err().or(one.difference.as_ref()) {
            eprintln!("warning: the time limit may be too low for {path}: {reason}");
        }
        slowest = slowest.max(one.slowest_ms(counts));
    }
    let slowest =
        slowest.context("no reference solution could be timed; set a limit with --time-limit")?;
    Ok(Duration::from_millis(slowest).as_secs_f64())
}

/// Returns the margins of the time limit that a solution does not keep. One that must be too slow is
/// judged again, with more time than the `problem` with this `name` gives.
pub async fn margins<'a>(
    judge: &Judge<'a>,
    name: &str,
    problem: &Value,
    judged: &Judged<'a>,
) -> anyhow::Result<Vec<String>> {
    let (solution, timing) = (judged.solution, &judge.package.settings.timing);
    let language = judged.result.as_ref().map_or("", |job| &job.language);
    let factor = problem["time_factors"][language].as_f64().unwrap_or(1.0);
    let limit = |name: &str, margin: f64| {
        Some((problem["limits"][name].as_f64()? * factor * margin).round() as u64)
    };
    let Some(limit_ms) = limit("cpu_ms", 1.0) else {
        return Ok(vec![
            "margins are not checked: the problem has no time limit".to_owned(),
        ]);
    };
    let mut warnings = Vec::new();
    let margin = timing.accepted_factor;
    if let Some(time) = judged.slowest_ms(|name| solution.must_be_fast(name))
        && time as f64 * margin > limit_ms as f64
    {
        warnings.push(format!(
            "takes {time} ms; the limit of {limit_ms} ms should be {margin} times that"
        ));
    }
    let margin = timing.slow_factor;
    if margin <= 1.0 || !solution.rules.iter().any(Rule::requires_slow) {
        return Ok(warnings);
    }
    let limits = json!({ "cpu_ms": limit("cpu_ms", margin), "wall_ms": limit("wall_ms", margin) });
    let again = judge.judge(name, solution, Some(limits)).await?;
    for rule in solution.rules.iter().filter(|rule| rule.requires_slow()) {
        if again
            .cases()
            .any(|(name, test)| rule.applies(name) && test.verdict == Some(Verdict::TimeLimit))
        {
            continue;
        }
        warnings.push(match again.slowest_ms(|name| rule.applies(name)) {
            Some(time) => format!(
                "takes only {time} ms; it should take {margin} times the limit of {limit_ms} ms"
            ),
            None => {
                let reason = again.result.as_ref().err().or(again.difference.as_ref());
                format!(
                    "its margin is not checked: {}",
                    reason.map_or("no case has run", String::as_str)
                )
            }
        });
    }
    Ok(warnings)
}
