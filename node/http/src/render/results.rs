//! Representation of test results, output files and the submitted program.

use quorun_api::event::TestEvent;
use quorun_api::job::{
    Argument, Connections, Job, OutputFile, SubmittedFile, TestResult, TestResultLimits, Truncated,
};
use quorun_api::judging::GroupResult;
use quorun_api::words;
use quorun_engine::problems::results::has_score;
use quorun_model as model;
use quorun_model::job::network;
use quorun_model::{Content, Points, Score, SourceFile, TestCase};

use super::values::{Encoding, cause, file_fields, text_fields, us_to_ms, verdict};

/// Encoding and optional parts of a job's representation.
#[derive(Clone, Debug, Default)]
pub struct ViewOptions {
    /// Encoding of program output and files.
    pub encoding: Encoding,
    /// Submitted test cases, if the client requested them.
    pub cases: Option<Vec<TestCase>>,
    /// True if the client requested them, and may see the hidden ones.
    pub reveals: bool,
    /// True if the submitter may not see the hidden cases. Unless the client `reveals` them, they
    /// then have no value that a program can choose.
    pub has_outside_submitter: bool,
    /// Files of the program, name of the file that is run, and the language's name for a single
    /// source file, if the client requested the program.
    pub program: Option<(Vec<SourceFile>, String, Option<String>)>,
}

impl ViewOptions {
    /// Returns whether a case shows only its verdict.
    pub const fn conceals(&self, result: &model::TestResult) -> bool {
        self.has_outside_submitter && result.is_secret() && !self.reveals
    }
}

/// Converts a score to a number from 0 to 1.
pub fn score(score: Score) -> f64 {
    f64::from(score.millionths()) / f64::from(Score::FULL.millionths())
}

/// Returns the summary of a job's tests if its score and points may be shown.
pub fn scored(verdict: model::Verdict, judged: Option<model::Judged>) -> Option<model::Judged> {
    if has_score(verdict) { judged } else { None }
}

/// Returns connections of a job to a host.
pub fn connections(connections: &network::Connections) -> Connections {
    Connections {
        count: connections.count,
        host: connections.host.clone(),
        outcome: match connections.outcome {
            network::ConnectionOutcome::Connected => words::ConnectionOutcome::Connected,
            network::ConnectionOutcome::Refused => words::ConnectionOutcome::Refused,
            network::ConnectionOutcome::Failed => words::ConnectionOutcome::Failed,
            network::ConnectionOutcome::OverLimit => words::ConnectionOutcome::OverLimit,
        },
        port: connections.port,
        received: connections.received,
        sent: connections.sent,
    }
}

/// Adds the program as it was submitted: `source`, or `source_files` and `entrypoint`.
pub fn add_program(job: &mut Job, show: &ViewOptions) {
    let Some((files, entrypoint, usual)) = &show.program else {
        return;
    };
    if let [file] = &files[..]
        && let Content::Inline(content) = &file.content
        && Some(&file.name) == usual.as_ref()
    {
        (job.source, job.source_base64) = show.encoding.output(content);
        return;
    }
    let files = files.iter().map(|file| {
        let (content, content_base64, sha256) = file_fields(&file.content, show.encoding);
        SubmittedFile {
            executable: file.executable,
            content,
            content_base64,
            sha256,
            name: file.name.clone(),
        }
    });
    job.source_files = Some(files.collect());
    job.entrypoint = Some(entrypoint.clone());
}

/// Returns the test cases that were run and those that a compile error prevented, or all of them if
/// the client requested the submitted test cases.
pub fn tests(
    results: &[model::TestResult],
    groups: &[model::GroupResult],
    not_run: &[(Option<String>, bool)],
    show: &ViewOptions,
) -> Vec<TestResult> {
    let group = |index: Option<u32>| Some(groups.get(index? as usize)?.name.clone());
    let Some(cases) = show.cases.as_ref().filter(|cases| !cases.is_empty()) else {
        let not_run = not_run.iter().map(|(name, hidden)| TestResult {
            hidden: *hidden,
            name: name.clone(),
            ..TestResult::default()
        });
        let ran = results.iter().map(|result| TestResult {
            group: group(result.group),
            ..test(result, show)
        });
        return ran.chain(not_run).collect();
    };
    let shown = cases.iter().enumerate().map(|(n, case)| {
        let ran = match results.get(n) {
            Some(result) => test(result, show),
            None => TestResult {
                hidden: case.hidden,
                name: case.name.clone(),
                ..TestResult::default()
            },
        };
        if case.hidden && !show.reveals {
            return TestResult {
                group: group(case.group),
                ..ran
            };
        }
        let (stdin, stdin_base64, stdin_sha256) = text_fields(&case.stdin, show.encoding);
        let (expected, expected_base64, expected_sha256) = match &case.expected {
            Some(expected) => {
                let (text, base64, sha256) = text_fields(expected, show.encoding);
                (text.map(Some), base64, sha256)
            }
            // A problem's solution may have supplied it.
            None => (Some(ran.expected.clone().flatten()), None, None),
        };
        TestResult {
            expected,
            expected_base64,
            expected_sha256,
            group: group(case.group),
            limits: Some(TestResultLimits {
                cpu_ms: case.cpu_ms,
                wall_ms: case.wall_ms,
            }),
            stdin,
            stdin_base64,
            stdin_sha256,
            weight: Some(case.weight),
            ..ran
        }
    });
    shown.collect()
}

/// Returns the results of the test groups.
pub fn groups(groups: &[model::GroupResult]) -> Vec<GroupResult> {
    let shown = groups.iter().map(|group| GroupResult {
        max_points: group.earned.most.get(),
        name: group.name.clone(),
        points: group.earned.points.get(),
        verdict: group.verdict.map(verdict),
    });
    shown.collect()
}

/// Returns the event for a test case that has just ended, without its output.
pub fn ended(
    attempt: u32,
    index: u32,
    result: &model::TestResult,
    show: &ViewOptions,
) -> TestEvent {
    let shown = test(result, show);
    TestEvent {
        attempt,
        cause: shown.cause,
        cpu_ms: shown.cpu_ms,
        exception: shown.exception,
        exit_code: shown.exit_code.flatten(),
        hidden: shown.hidden,
        index,
        memory_kb: shown.memory_kb,
        message: shown.message.flatten(),
        name: shown.name,
        score: shown.score,
        signal: shown.signal.flatten(),
        verdict: verdict(result.outcome.verdict),
        wall_ms: shown.wall_ms,
    }
}

/// Returns a case without the values that its program can choose. A failure of the checker or the
/// cluster keeps its reason.
fn concealed(result: &model::TestResult) -> TestResult {
    let outcome = &result.outcome;
    let mut shown = TestResult {
        hidden: true,
        name: result.name.clone(),
        team_message: result.team_message.clone(),
        verdict: Some(verdict(outcome.verdict)),
        ..TestResult::default()
    };
    if !has_score(outcome.verdict) {
        shown.cause = cause(outcome);
        shown.message = Some(outcome.message.clone());
    } else if [Score::NONE, Score::FULL].contains(&result.score()) {
        shown.score = Some(score(result.score()));
    }
    shown
}

/// Returns the reason of the verdict, with the message of the checker unless that is secret.
fn message(result: &model::TestResult, secret: bool) -> Option<String> {
    let words = if secret {
        result.unmentioned_exception()
    } else {
        result.checker.as_ref()
    };
    match (&result.outcome.message, words) {
        (Some(message), Some(words)) => Some(format!("{message}: {words}")),
        (message, words) => message.as_ref().or(words).cloned(),
    }
}

fn test(result: &model::TestResult, show: &ViewOptions) -> TestResult {
    let secret = result.is_secret() && !show.reveals;
    if result.skipped {
        let mut shown = TestResult {
            hidden: result.hidden,
            name: result.name.clone(),
            ..TestResult::default()
        };
        // Such an entry can hold the output that a report of unit tests hides.
        if !secret && !result.stderr.is_empty() {
            (shown.stderr, shown.stderr_base64) = show.encoding.output(&result.stderr);
            shown.truncated = Some(Truncated {
                stderr: result.stderr_truncated,
                stdout: false,
            });
        }
        return shown;
    }
    if show.conceals(result) {
        return concealed(result);
    }
    let outcome = &result.outcome;
    let mut shown = TestResult {
        cause: cause(outcome),
        cpu_ms: Some(us_to_ms(outcome.cpu_us)),
        exception: result.exception.clone(),
        exit_code: Some(outcome.exit_code),
        hidden: result.hidden,
        isolated: result.isolated,
        memory_kb: Some(outcome.memory_kb),
        message: Some(message(result, secret)),
        name: result.name.clone(),
        revealed: result.revealed,
        signal: Some(outcome.signal),
        team_message: result.team_message.clone(),
        verdict: Some(verdict(outcome.verdict)),
        wall_ms: Some(us_to_ms(outcome.wall_us)),
        ..TestResult::default()
    };
    if has_score(outcome.verdict) {
        shown.points = result.points.map(Points::get);
        shown.score = Some(score(result.score()));
    }
    if !secret {
        let arguments = result.arguments.iter().map(|argument| Argument {
            name: argument.name.clone(),
            value: argument.value.clone(),
        });
        shown.arguments = arguments.collect();
        shown.expected = result.expected.clone().map(Some);
        shown.returned.clone_from(&result.returned);
        shown.stdin.clone_from(&result.stdin);
        (shown.stdout, shown.stdout_base64) = show.encoding.output(&result.stdout);
        (shown.stderr, shown.stderr_base64) = show.encoding.output(&result.stderr);
        shown.truncated = Some(Truncated {
            stderr: result.stderr_truncated,
            stdout: result.stdout_truncated,
        });
    }
    shown
}

/// Returns the requested output files.
pub fn files(files: &[model::OutputFile], show: &ViewOptions) -> Vec<OutputFile> {
    let shown = files.iter().map(|file| {
        let mut shown = OutputFile {
            missing: file.missing.clone(),
            name: file.name.clone(),
            ..OutputFile::default()
        };
        if file.missing.is_none() {
            (shown.content, shown.content_base64) = show.encoding.file(&file.content);
            shown.size = Some(file.size);
            shown.truncated = Some(file.truncated);
            shown.sha256 = file.stored.map(|hash| hash.to_string());
            shown.not_stored.clone_from(&file.not_stored);
        }
        shown
    });
    shown.collect()
}
