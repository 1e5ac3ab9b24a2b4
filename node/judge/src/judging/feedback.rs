//! Feedback on a test case for the submitter: the case's data, and the program's exception.

use quorun_languages::exceptions::{Exception, crash_name};
use quorun_model::Content;
use quorun_model::job::{Reason, TestCase, TestResult, Verdict};

use super::calls::{Shown, quote_up_to};
use crate::running::task::Task;

/// Returns up to `limit` bytes each of the input and the expected output of a case.
pub(super) async fn show_texts(task: &Task, case: &TestCase, limit: usize) -> Shown {
    let mut shown = Shown {
        stdin: Some(quote_content(task, &case.stdin, limit).await),
        ..Shown::default()
    };
    if let Some(expected) = &case.expected {
        shown.expected = Some(quote_content(task, expected, limit).await);
    }
    shown
}

async fn quote_content(task: &Task, content: &Content, limit: usize) -> String {
    match task.files.read_beginning(content).await {
        Ok(text) => quote_up_to(&text, limit),
        // The verdict stands, so this counts as a text that is cut at its beginning.
        Err(_) => "…".to_owned(),
    }
}

/// Names the exception or crash that has ended a case. `is_explained` says that a harness or a judge
/// has written the case's messages.
pub(super) fn name_exception(case: &mut TestResult, stderr: &[u8], is_explained: bool) {
    let reason = case.outcome.cause().map(|cause| cause.reason);
    if case.outcome.verdict != Verdict::RuntimeError
        || !matches!(reason, Some(Reason::ExitCode | Reason::Signal(_)))
    {
        return;
    }

    // A harness also knows the exception of a program that has filled its stderr.
    let recorded = case.checker.as_ref().or(case.outcome.message.as_ref());
    let exception = recorded
        .and_then(|line| Exception::from_summary(line))
        .or_else(|| Exception::from_stderr(stderr));
    let Some(exception) = exception else {
        case.exception = case.outcome.signal.and_then(crash_name).map(str::to_owned);
        return;
    };

    case.exception = Some(if case.is_secret() {
        exception.standard_name()
    } else {
        exception.name()
    });
    if !is_explained {
        case.checker = Some(exception.to_string());
    }
}
