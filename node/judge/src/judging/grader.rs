//! The grader of a problem: a program that computes the points from the results of the test cases.
//!
//! It runs once, after the last case, as a task of its own. It reads and prints JSON.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorun_model::job::{
    Cause, Earned, JobResult, Outcome, Party, Points, Reason, Score, TestResult, Verdict,
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::cases::is_unjudged;
use crate::running::task::Task;

/// Maximum length of the grader's own words in a message, in characters.
const MAX_QUOTE: usize = 300;

/// Grade of a job or of a group.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Grade {
    points: f64,
    max_points: f64,
    score: Option<f64>,
    accepted: Option<bool>,
    #[serde(default)]
    groups: BTreeMap<String, Grade>,
}

/// Returns the run of the grader, if one is due. The result has no points until [`apply_grade`] succeeds.
pub(crate) fn prepare_task(task: &Task, result: &mut JobResult) -> Option<Box<Task>> {
    let mut grader = task.of_judge(task.spec.grader.as_ref()?, *task.grader.clone()?);
    let judged = result.outcome.judged.as_mut()?;
    judged.score = Score::NONE;
    judged.earned = None;
    for group in &mut result.output.groups {
        group.earned = Earned::default();
    }

    let cases = task.spec.tests.iter().enumerate().map(|(n, case)| {
        let ended = result.output.tests.get(n);
        let group = case
            .group
            .and_then(|group| task.spec.groups.get(group as usize));
        json!({
            "name": case.name,
            "group": group.map(|group| &group.name),
            "verdict": ended.and_then(TestResult::verdict).map(Verdict::as_str),
            "score": ended.map_or(0.0, |ended| f64::from(ended.score().millionths()) / 1e6),
            "points": ended.and_then(|ended| ended.points).map(Points::get),
        })
    });
    grader.spec.stdin = Bytes::from(cases.collect::<Value>().to_string()).into();
    (!is_unjudged(result.outcome.verdict)).then(|| Box::new(grader.arranged()))
}

/// Puts the grade, or the failure of the grader, into the result of a task.
pub(crate) fn apply_grade(task: &Task, run: &JobResult, result: &mut JobResult) {
    let compile = run
        .output
        .compile
        .as_ref()
        .filter(|_| run.outcome.verdict == Verdict::CompileError);
    let stderr = String::from_utf8_lossy(compile.map_or(&run.output.stderr, |step| &step.stderr));
    let last = stderr.trim_end().lines().next_back();
    let mut why = last
        .or(run.outcome.message.as_deref())
        .unwrap_or("no message")
        .to_owned();

    let cause = match (run.outcome.verdict, run.outcome.cause()) {
        (Verdict::Cancelled, _) => return overrule(result, run.outcome.clone()),
        (Verdict::Accepted, _) => {
            let Err(error) = record_grade(&run.output.stdout, result) else {
                return;
            };
            why = format!("its output is invalid: {error}");
            Party::Grader.failed(Reason::InvalidResult)
        }
        (Verdict::CompileError, _) => Party::Grader.failed(Reason::NotCompiled),
        (_, Some(cause)) if cause.party == Party::Program => Party::Grader.failed(cause.reason),
        _ => Cause::CLUSTER,
    };

    let mut message = "the grader has failed".to_owned();
    // An error can quote the source, which only the owner of the problem may see.
    if !task.spec.has_outside_submitter() {
        message += ": ";
        message.extend(why.chars().take(MAX_QUOTE));
    }
    overrule(result, Outcome::failed(cause, message));
}

/// Records the grade that the grader has printed. An invalid one changes nothing.
fn record_grade(printed: &[u8], result: &mut JobResult) -> Result<(), String> {
    let grade: Grade = serde_json::from_slice(printed).map_err(|error| error.to_string())?;
    let earned = grade.earned()?;
    let score = grade
        .score
        .map_or(Some(earned.points.score(earned.most)), Score::new);
    let score = score.ok_or("score should be from 0 to 1")?;

    let mut groups = result.output.groups.clone();
    for (name, group_grade) in &grade.groups {
        let group = groups.iter_mut().find(|group| group.name == *name);
        group
            .ok_or_else(|| format!("there is no group {name}"))?
            .earned = group_grade.earned()?;
    }
    result.output.groups = groups;
    if let Some(judged) = &mut result.outcome.judged {
        judged.score = score;
        judged.earned = Some(earned);
    }

    match (result.outcome.verdict, grade.accepted) {
        (Verdict::Accepted, Some(false)) => overrule(
            result,
            Outcome::failed(Cause::WRONG_ANSWER, "rejected by the grader"),
        ),
        (Verdict::Accepted | Verdict::CompileError, _) | (_, None | Some(false)) => {}
        (_, Some(true)) => overrule(
            result,
            Outcome::without_run(Verdict::Accepted, "accepted by the grader"),
        ),
    }
    Ok(())
}

impl Grade {
    fn earned(&self) -> Result<Earned, String> {
        let valid = |points| {
            Points::new(points)
                .ok_or_else(|| format!("points should be from 0 to 1e9, not {points}"))
        };
        Ok(Earned {
            points: valid(self.points)?,
            most: valid(self.max_points)?,
        })
    }
}

/// Replaces the verdict of a job, and keeps its measurements.
fn overrule(result: &mut JobResult, by: Outcome) {
    result.outcome.verdict = by.verdict;
    result.outcome.recorded_cause = by.recorded_cause;
    result.outcome.message = by.message;
}
