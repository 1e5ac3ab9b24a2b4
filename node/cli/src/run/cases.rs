//! The report about the verdicts of test cases.

use std::fmt::Display;

use quorun_api::event::TestEvent;
use quorun_api::job::{Job, TestResult};
use quorun_api::words::{NoticeKind, Verdict};
use quorun_text::report::error_line;
use serde_json::Value;

use super::super::table::{cell, score, table};
use super::case_details;
use super::difference::Difference;
use crate::{outcome, printable};

/// Number of failed cases whose stderr is shown.
const MAX_CASES: u32 = 5;
/// Number of lines shown of each stderr, counted from its end.
const MAX_LINES: usize = 10;
/// Number of characters shown of each line.
const MAX_CHARACTERS: usize = 200;
/// Word in the place of `accepted` for a case that accepts any output.
const UNCHECKED: &str = "unchecked";

/// Returns whether a case was run and not accepted. Cases that were skipped, after a compile error
/// or the failure that ended the job, have no verdict.
pub fn failed(test: &TestResult) -> bool {
    test.verdict
        .is_some_and(|verdict| verdict != Verdict::Accepted)
}

/// Describes the result of one case in a line.
pub fn line(test: &TestEvent) -> String {
    let title = title(u64::from(test.index) + 1, test.name.as_deref());
    let mut line = format!("{title}: {}", test.verdict);
    if let Some(message) = &test.message {
        line += ": ";
        line += &printable::line(&message.trim_end().replace('\n', " "));
    }
    line
}

/// Returns the title of a case: its number, counted from 1, and its name if it has one.
pub(super) fn title(number: impl Display, name: Option<&str>) -> String {
    match name {
        Some(name) => format!("test {number} ({})", printable::line(name)),
        None => format!("test {number}"),
    }
}

/// Returns the end of what failed cases wrote to stderr. The last lines usually say why a program
/// ended.
pub fn failures(job: &Job) -> String {
    let mut out = String::new();
    let mut left_out = 0;
    let mut listed = 0;
    for (number, test) in (1..).zip(job.tests.iter().flatten()) {
        let stderr = test.stderr.as_deref().unwrap_or_default().trim_end();
        if !failed(test) || stderr.is_empty() {
            continue;
        }
        if listed == MAX_CASES {
            left_out += 1;
            continue;
        }
        listed += 1;
        out += &format!("{} wrote on stderr:\n", title(number, test.name.as_deref()));
        let lines: Vec<&str> = stderr.lines().collect();
        let skipped = lines.len().saturating_sub(MAX_LINES);
        if skipped > 0 {
            out += &format!("  … ({skipped} lines before)\n");
        }
        for line in &lines[skipped..] {
            out += &format!("  {}\n", printable::beginning(line, MAX_CHARACTERS));
        }
        if test.truncated.is_some_and(|truncated| truncated.stderr) {
            out += "  … (output truncated)\n";
        }
    }
    if left_out > 0 {
        out += &format!("{left_out} more cases wrote on stderr; --json has all of it\n");
    }
    out
}

/// Describes the first difference in the output of a failed case that is not hidden, with the
/// case's stdin. `judging` holds the test cases and the checker of the submission.
pub fn first_difference(job: &Job, judging: &Value) -> Option<String> {
    if !judging["interactor"].is_null() {
        // The expected text is only for the interactor.
        return None;
    }
    let tests = job.tests.as_ref()?.iter().enumerate();
    let mut visible = tests.filter(|(_, test)| failed(test) && !test.hidden);
    visible.find_map(|(n, test)| {
        let case = &judging["tests"][n];
        let title = title(n + 1, test.name.as_deref());
        Some(match difference(test, case, &judging["checker"])? {
            Ok(difference) => {
                difference.describe(&title, case["stdin"].as_str().unwrap_or_default())
            }
            Err(lines) => format!(
                "{title}: the first {lines} lines are as expected; no more of the output is kept\n"
            ),
        })
    })
}

/// Returns the first difference in a case that was run. If the kept part of a truncated output has
/// no difference, returns the number of its lines as the error.
pub(super) fn difference(
    test: &TestResult,
    case: &Value,
    checker: &Value,
) -> Option<Result<Difference, usize>> {
    // These checkers look anywhere, so there is no first difference.
    if [checker, &checker["type"]]
        .iter()
        .any(|name| matches!(name.as_str(), Some("contains" | "substring" | "regex")))
    {
        return None;
    }
    let (printed, expected) = (test.stdout.as_deref()?, case["expected"].as_str()?);
    if test.truncated.is_some_and(|truncated| truncated.stdout) {
        let kept = printed.matches('\n').count();
        let first = |text: &str| text.split_inclusive('\n').take(kept).collect::<String>();
        let found = Difference::of(&first(printed), &first(expected), checker);
        return Some(found.ok_or(kept));
    }
    Difference::of(printed, expected, checker).map(Ok)
}

/// Returns the reason why a job was not accepted, in a line: the first failed case, and what is
/// known about it.
pub fn first_failure(job: &Job, judging: &Value) -> String {
    if job.verdict == Some(Verdict::Accepted) {
        return String::new();
    }
    let mut tests = job.tests.iter().flatten().enumerate();
    if let (Some(Verdict::InternalError), Some(message)) = (job.verdict, &job.message) {
        // Other failed cases are not the reason.
        return match tests.find(|(_, test)| test.verdict == job.verdict) {
            Some((n, test)) => format!("{message}; {}", failure(n, test, judging)),
            None => message.clone(),
        };
    }
    match tests.find(|(_, test)| failed(test)) {
        Some((n, test)) if has_run_a_test(job) => failure(n, test, judging),
        failed => {
            let of_test = failed.map(|(n, test)| failure(n, test, judging));
            let reason = error_before_tests(job).map(str::to_owned).or(of_test);
            reason.or_else(|| job.message.clone()).unwrap_or_default()
        }
    }
}

/// Returns false if all tests have failed because their run has reported none of them.
pub fn has_run_a_test(job: &Job) -> bool {
    let mut notices = job.notices.iter();
    let missing = notices.find(|notice| notice.kind == NoticeKind::TestsMissing);
    let ran = job
        .tests
        .iter()
        .flatten()
        .filter(|test| test.verdict.is_some());
    let missing = missing.and_then(|notice| notice.count).unwrap_or(0);
    ran.count() > missing as usize
}

/// Returns the words of the compiler or the runtime that has kept the tests from running.
fn error_before_tests(job: &Job) -> Option<&str> {
    let compile = job.compile.iter().flatten();
    let compile = compile.filter(|_| job.verdict == Some(Verdict::CompileError));
    let mut printed = compile.flat_map(|own| [&own.stderr, &own.stdout]).flatten();
    let of_compiler = printed.find_map(|text| error_line(text));
    let has_hit_limit = matches!(
        job.verdict,
        Some(Verdict::TimeLimit | Verdict::MemoryLimit | Verdict::OutputLimit)
    );
    of_compiler.or_else(|| error_line(job.stderr.as_deref().filter(|_| !has_hit_limit)?))
}

/// Describes the failure of the case with the index `n` in a line.
pub fn failure(n: usize, test: &TestResult, judging: &Value) -> String {
    let stderr = test.stderr.as_deref().unwrap_or_default().trim_end();
    let error = stderr.lines().rfind(|line| names_error(line));
    let error = error.or_else(|| stderr.lines().next_back());
    let message = in_one_line(&test.message.clone().flatten().unwrap_or_default());
    let reason = match (test.verdict, error) {
        _ if case_details::is_call(test) => match (&test.returned, case_details::expected(test)) {
            (Some(returned), Some(expected)) if message.is_empty() => {
                in_one_line(&format!("returned {returned}, expected {expected}"))
            }
            _ => message,
        },
        // The message says if the output file is missing.
        _ if judging["tests"][n]["output_file"].is_string()
            && test.stdout.as_deref() == Some("")
            && test.verdict == Some(Verdict::WrongAnswer)
            && !message.is_empty() =>
        {
            message
        }
        (Some(Verdict::WrongAnswer), _) => {
            match difference(test, &judging["tests"][n], &judging["checker"]) {
                Some(Ok(Difference {
                    printed, expected, ..
                })) => {
                    format!("printed {printed}, expected {expected}")
                }
                _ => message,
            }
        }
        (Some(Verdict::RuntimeError), Some(error)) => error.trim().to_owned(),
        _ => message,
    };
    let title = title(n + 1, test.name.as_deref());
    if reason.is_empty() {
        title
    } else {
        format!("{title}: {reason}")
    }
}

fn in_one_line(text: &str) -> String {
    Vec::from_iter(text.lines().map(str::trim).filter(|line| !line.is_empty())).join(" ")
}

/// Returns whether a line of a compiler message or a traceback names the error.
fn names_error(line: &str) -> bool {
    ["error", "Error", "Exception"]
        .iter()
        .any(|word| line.contains(word))
}

/// Formats the verdicts, the number of accepted cases and the score as text. The cases with the
/// indices `unchecked` accept any output, so they are no passes and leave no score.
pub fn report(job: &Job, unchecked: &[usize]) -> String {
    let is_unchecked = |number: usize, test: &TestResult| {
        test.verdict == Some(Verdict::Accepted) && unchecked.contains(&(number - 1))
    };
    let tests = (1_usize..).zip(job.tests.iter().flatten());
    let run: Vec<_> = tests.filter(|(_, test)| test.verdict.is_some()).collect();
    let named = run.iter().any(|(_, test)| test.name.is_some());
    let mut head = vec![
        "test",
        "verdict",
        "score",
        "cpu ms",
        "wall ms",
        "memory kb",
        "message",
    ];
    if named {
        head.insert(1, "name");
    }
    let mut rows = vec![head.into_iter().map(str::to_owned).collect()];
    for (number, test) in &run {
        let mut row = vec![
            number.to_string(),
            cell(test.verdict),
            score(test.score),
            cell(test.cpu_ms),
            cell(test.wall_ms),
            cell(test.memory_kb),
            cell(
                test.message
                    .as_ref()
                    .and_then(Option::as_ref)
                    .map(|text| in_one_line(text)),
            ),
        ];
        if is_unchecked(*number, test) {
            row[1] = UNCHECKED.to_owned();
            row[2] = score(None);
        }
        if named {
            row.insert(1, cell(test.name.as_ref()));
        }
        rows.push(row);
    }
    let mut out = String::new();
    if !run.is_empty() {
        out.push_str(&table(&rows));
    }
    let not_checked = run
        .iter()
        .filter(|(number, test)| is_unchecked(*number, test));
    let not_checked = not_checked.count();
    if not_checked > 0 && job.verdict == Some(Verdict::Accepted) {
        out.push_str(UNCHECKED);
    } else {
        out.push_str(&cell(job.verdict));
    }
    if let Some(message) = &job.message {
        out.push_str(": ");
        out.push_str(&printable::line(message));
    }
    out.push('\n');
    if let (Some(total), Some(passed)) = (job.tests_total, job.tests_passed) {
        let passed = (passed as usize).saturating_sub(not_checked);
        out += &format!("{passed} of {total} accepted");
        if not_checked > 0 {
            out += &format!(", {not_checked} without an expected value");
        }
        let skipped = (total as usize).saturating_sub(run.len());
        if skipped > 0 {
            out += &format!(", {skipped} not run");
        }
        out += &match outcome::score(job).filter(|_| not_checked == 0) {
            None => "; no score\n".to_owned(),
            earned => format!("; score {}\n", score(earned)),
        };
    }
    out
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn report_lists_cases_verdict_and_score() {
        let ran = |verdict, score| TestResult {
            cpu_ms: Some(1),
            score: Some(score),
            verdict: Some(verdict),
            ..TestResult::default()
        };
        let mut wrong = ran(Verdict::WrongAnswer, 0.0);
        wrong.message = Some(Some("x".to_owned()));
        let mut job = Job {
            message: Some("test 2 of 3".to_owned()),
            score: Some(0.25),
            tests: Some(vec![
                ran(Verdict::Accepted, 1.0),
                wrong,
                TestResult::default(),
            ]),
            tests_passed: Some(1),
            tests_total: Some(3),
            verdict: Some(Verdict::WrongAnswer),
            ..Job::default()
        };
        let text = report(&job, &[]);
        assert_eq!(text.lines().count(), 5, "{text}");
        assert!(!text.contains("name"), "{text}");
        assert!(
            text.ends_with("wrong_answer: test 2 of 3\n1 of 3 accepted, 1 not run; score 0.25\n"),
            "{text}"
        );
        job.tests.as_mut().unwrap()[1].name = Some("large\u{1b}".to_owned());
        let text = report(&job, &[]);
        assert!(text.contains("large\u{fffd}  wrong_answer"), "{text}");
        let event = json!({
            "attempt": 1, "cpu_ms": 1, "hidden": false, "index": 1, "memory_kb": 1, "message": "too long",
            "name": "large", "score": 0.0, "verdict": "time_limit", "wall_ms": 1,
        });
        assert_eq!(
            line(&serde_json::from_value(event).unwrap()),
            "test 2 (large): time_limit: too long"
        );
    }

    #[test]
    fn stderr_of_failed_cases_is_truncated() {
        let many: Vec<String> = (1..=12).map(|n| format!("line {n}")).collect();
        let case = |verdict, stderr: &str| TestResult {
            stderr: Some(stderr.to_owned()),
            verdict: Some(verdict),
            ..TestResult::default()
        };
        let mut long = case(Verdict::RuntimeError, &many.join("\n"));
        long.name = Some("long".to_owned());
        let wide = case(Verdict::RuntimeError, &"x".repeat(1000));
        let mut tests = vec![case(Verdict::Accepted, "quiet"), long, wide];
        tests.extend(vec![case(Verdict::WrongAnswer, "\u{1b}[2J"); 5]);
        // A hidden case has no stderr.
        tests.push(TestResult {
            verdict: Some(Verdict::WrongAnswer),
            ..TestResult::default()
        });
        let text = failures(&Job {
            tests: Some(tests),
            ..Job::default()
        });
        assert!(!text.contains("quiet"), "{text}");
        let begin = "test 2 (long) wrote on stderr:\n  … (2 lines before)\n  line 3\n";
        assert!(text.starts_with(begin), "{text}");
        assert!(text.contains("  line 12\ntest 3 wrote"), "{text}");
        assert!(
            text.contains(&format!("  {}…\n", "x".repeat(200))),
            "{text}"
        );
        assert!(text.contains("  \u{fffd}[2J\n"), "{text}");
        let end = "2 more cases wrote on stderr; --json has all of it\n";
        assert!(text.ends_with(end), "{text}");
        assert_eq!(failures(&Job::default()), "");
    }
}
