//! The result of a job as it follows from those of its test cases.

use quorun_model::job::{Cause, Compile, JobResult, Judged, Outcome, Output, TestResult, Verdict};

use super::cases::{Cases, MAX_CASE_OUTPUT, beginning, is_unjudged};
use super::secrecy::concealed;
use crate::running::task::Task;
use crate::running::verdict::SYNTAX_ERROR;

/// Maximum length of the quote from a program's stderr in a job's message, in characters.
const MAX_QUOTE: usize = 200;

/// Returns the result of a job with test cases: the outcome of the first case that was not
/// accepted, with the highest resource usage of any case.
pub(super) fn summarize_cases(cases: &Cases<'_>, compile: Option<&Compile>) -> JobResult {
    let tests = cases.results();

    // A case that Quorun itself ended takes precedence over earlier failures, because the job
    // was not judged completely.
    let find = |wanted: fn(Verdict) -> bool| {
        let mut verdicts = tests.iter().map(TestResult::verdict);
        verdicts.position(|verdict| verdict.is_some_and(wanted))
    };
    let first = find(is_unjudged).or_else(|| find(|verdict| verdict != Verdict::Accepted));
    let Some(case) = tests.get(first.unwrap_or(tests.len().saturating_sub(1))) else {
        return JobResult::internal_error("no test case was run");
    };

    let spec = &cases.task().spec;
    let most = |of: fn(&Outcome) -> u64| tests.iter().map(|t| of(&t.outcome)).max().unwrap_or(0);
    let (deciding, reasons) = if first.is_some() && case.is_secret() && spec.has_outside_submitter()
    {
        let outcome = concealed(&case.outcome);
        let reasons = [outcome.message.clone(), None];
        (outcome, reasons)
    } else {
        (
            case.outcome.clone(),
            [how_it_ended(case), why_it_failed(case)],
        )
    };
    let outcome = Outcome {
        cpu_us: most(|outcome| outcome.cpu_us),
        wall_us: most(|outcome| outcome.wall_us),
        memory_kb: most(|outcome| outcome.memory_kb),
        message: first.map(|index| {
            let which = format!("test {} of {}", index + 1, spec.tests.len());
            let parts = std::iter::once(which).chain(reasons.into_iter().flatten());
            Vec::from_iter(parts).join(": ")
        }),
        ..deciding
    };
    JobResult {
        outcome,
        output: Output {
            compile: compile.cloned(),
            files: Vec::from_iter(cases.answers()),
            tests,
            ..Output::default()
        },
    }
}

/// Returns the message of a failed case, or else its exit code.
fn how_it_ended(case: &TestResult) -> Option<String> {
    match (&case.outcome.message, case.outcome.exit_code) {
        (Some(message), _) => Some(message.clone()),
        (None, None | Some(0)) => None,
        (None, Some(code)) => Some(format!("exit code {code}")),
    }
}

/// Returns the exception of a failed case, or else the last line of its stderr. It goes into the job's
/// message, for readers who do not look at the case itself.
fn why_it_failed(case: &TestResult) -> Option<String> {
    if case.is_secret() {
        return case.unmentioned_exception().cloned();
    }

    let stderr = String::from_utf8_lossy(&case.stderr);
    let line = match (
        &case.exception,
        &case.outcome.message,
        case.outcome.exit_code,
    ) {
        (Some(_), _, _) => case.checker.as_deref()?,
        (None, None, Some(1..)) => stderr.trim_end().lines().next_back()?,
        _ => return None,
    };
    Some(line.trim().chars().take(MAX_QUOTE).collect())
}

/// Returns the result of a job with test cases whose program cannot run at all. The interpreter's
/// message is reported as the compiler's output would be. A hidden case has neither that nor
/// measurements, because the program may have passed on its input through them.
pub(super) fn as_syntax_error(result: JobResult, hidden: bool) -> JobResult {
    let JobResult { outcome, output } = result;
    let longest = output.stdout.len().max(output.stderr.len());
    let compile = if hidden {
        Compile {
            exit_code: Some(1),
            ..Compile::default()
        }
    } else {
        Compile {
            exit_code: outcome.exit_code,
            signal: outcome.signal,
            stdout: beginning(&output.stdout, MAX_CASE_OUTPUT),
            stderr: beginning(&output.stderr, MAX_CASE_OUTPUT),
            truncated: output.stdout_truncated
                || output.stderr_truncated
                || longest > MAX_CASE_OUTPUT,
            cpu_us: outcome.cpu_us,
            wall_us: outcome.wall_us,
            memory_kb: outcome.memory_kb,
            cached: false,
        }
    };
    JobResult {
        outcome: Outcome::failed(Cause::SYNTAX_ERROR, SYNTAX_ERROR),
        output: Output {
            compile: Some(compile),
            ..Output::default()
        },
    }
}

/// Adds the score and the points of all test cases to a task's result.
pub(super) fn with_score(task: &Task, mut result: JobResult) -> JobResult {
    let cases = &task.spec.tests;
    let (judged, groups) = Judged::of(cases, &task.spec.groups, &result.output.tests);
    result.outcome.judged = Some(judged);
    result.output.groups = groups;
    result
}

#[cfg(test)]
mod tests {
    use quorun_model::job::{Limits, TestCase};
    use quorun_sandbox::attempt::output_log::OutputLog;
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::judging::checker::CheckResult;

    fn ended(verdict: Verdict) -> JobResult {
        JobResult {
            outcome: Outcome::without_run(verdict, "why"),
            output: Output::default(),
        }
    }

    /// Returns the verdict, the message and the number of reported cases of a job whose three cases
    /// end with these verdicts.
    fn of(verdicts: &[Verdict]) -> (Verdict, Option<String>, usize) {
        let mut task = crate::running::task::tests::task(Limits::default());
        task.spec.tests = vec![TestCase::default(); 3];
        let results = verdicts.iter().map(|verdict| (ended(*verdict), None));
        let JobResult { outcome, output } = run(&task, results);
        (outcome.verdict, outcome.message, output.tests.len())
    }

    /// Returns the result of a job whose cases end like this. Only the last one ends the job.
    fn run(
        task: &Task,
        results: impl IntoIterator<Item = (JobResult, Option<CheckResult>)>,
    ) -> JobResult {
        let output = OutputLog::default();
        let cases = Cases::new(task, &output, &CancellationToken::new());
        for (result, checked) in results {
            cases.begin().unwrap().end(result, checked, false);
        }
        assert!(cases.over().is_cancelled());
        summarize_cases(&cases, None)
    }

    #[test]
    fn first_failed_case_decides_verdict() {
        use Verdict::{Accepted, Cancelled, InternalError, TimeLimit, WrongAnswer};
        let why = |number| Some(format!("test {number} of 3: why"));
        assert_eq!(
            of(&[Accepted, WrongAnswer, TimeLimit]),
            (WrongAnswer, why(2), 3)
        );
        assert_eq!(of(&[WrongAnswer, Cancelled]), (Cancelled, why(2), 2));
        assert_eq!(of(&[TimeLimit, InternalError]), (InternalError, why(2), 2));
    }

    #[test]
    fn checker_result_replaces_verdict_and_scores_add_up() {
        let mut task = crate::running::task::tests::task(Limits::default());
        task.spec.tests = [3, 1, 0]
            .map(|weight| TestCase {
                weight,
                ..TestCase::default()
            })
            .to_vec();
        let half = CheckResult {
            score: Some(quorun_model::Score::from_millionths(500_000)),
            checker_message: Some("half".into()),
            ..CheckResult::judged(false)
        };
        let accepted = || JobResult {
            outcome: Outcome {
                message: None,
                ..ended(Verdict::Accepted).outcome
            },
            output: Output::default(),
        };
        let right = CheckResult::judged(true);
        let checked = [half, right.clone(), right];
        let results = checked.map(|checked| (accepted(), Some(checked)));
        let result = with_score(&task, run(&task, results));
        let judged = result.outcome.judged.unwrap();
        assert_eq!((judged.passed, judged.total), (2, 3));
        assert_eq!(judged.score.millionths(), 625_000);
        assert_eq!(result.outcome.verdict, Verdict::WrongAnswer);
        assert_eq!(result.outcome.recorded_cause, Some(Cause::WRONG_ANSWER));
        // The checker's message stays with the case and does not appear in the job's message.
        assert_eq!(result.outcome.message.as_deref(), Some("test 1 of 3"));
        assert_eq!(result.output.tests[0].checker.as_deref(), Some("half"));
    }
}
