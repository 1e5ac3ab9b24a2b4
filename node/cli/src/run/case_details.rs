//! One test case in full: what went in, what came out, and what was expected.

use quorun_api::job::{Argument, Job, TestResult};

use super::cases::{failed, title};
use crate::printable;

/// Number of lines shown of each end of a long text. Python names an exception in its last line, and
/// Java in its first.
const LINES_AT_EACH_END: usize = 15;
/// Number of characters shown of each line. The node cuts values before that.
const MAX_CHARACTERS: usize = 1100;

/// Returns whether a case has called a function, and shows how.
pub const fn is_call(test: &TestResult) -> bool {
    !test.arguments.is_empty() || test.returned.is_some()
}

/// Returns the expected value or output of a case, if its result has it.
pub fn expected(test: &TestResult) -> Option<&str> {
    test.expected.as_ref()?.as_deref()
}

/// Describes the first visible case that has failed, if it has called a function or is revealed.
pub fn first_failed_call(job: &Job) -> Option<String> {
    let (number, test) = visible(job).find(|(_, test)| failed(test))?;
    // A function without parameters that raises an exception leaves only the expected value.
    (test.revealed || is_call(test) || test.expected.is_some()).then(|| describe(number, test))
}

/// Describes the cases that are there to show their result: those with these indices, and the calls
/// that expect no value.
pub fn unchecked(job: &Job, indices: &[usize]) -> String {
    let is_named = |number: u64| indices.iter().any(|index| *index as u64 + 1 == number);
    visible(job)
        .filter(|(_, test)| !failed(test))
        .filter(|(number, test)| is_named(*number) || is_call(test) && expected(test).is_none())
        .map(|(number, test)| describe(number, test))
        .collect()
}

/// Describes every visible case.
pub fn all(job: &Job) -> String {
    visible(job)
        .map(|(number, test)| describe(number, test))
        .collect()
}

/// Returns the cases that have run and are not hidden or are revealed, with their numbers.
fn visible(job: &Job) -> impl Iterator<Item = (u64, &TestResult)> {
    let tests = (1..).zip(job.tests.iter().flatten());
    tests.filter(|(_, test)| test.verdict.is_some() && (test.revealed || !test.hidden))
}

fn describe(number: u64, test: &TestResult) -> String {
    let input = if is_call(test) {
        let line = |Argument { name, value }: &Argument| format!("{name} = {value}\n");
        Some(test.arguments.iter().map(line).collect())
    } else {
        test.stdin.clone()
    };
    let truncated = test.truncated.unwrap_or_default();

    let mut out = format!("{}:\n", title(number, test.name.as_deref()));
    for (label, text, is_cut) in [
        ("input:", input.as_deref(), false),
        ("printed:", test.stdout.as_deref(), truncated.stdout),
        ("returned:", test.returned.as_deref(), false),
        ("expected:", expected(test), false),
        (
            "message:",
            test.message.as_ref().and_then(Option::as_deref),
            false,
        ),
        ("stderr:", test.stderr.as_deref(), truncated.stderr),
    ] {
        out += &field(label, text.unwrap_or_default(), is_cut);
    }
    out
}

/// Formats a text in the column beside its label. An empty one gives nothing.
fn field(mut label: &str, text: &str, is_cut: bool) -> String {
    let lines = text.trim_end().lines();
    let mut lines = Vec::from_iter(lines.map(|line| printable::beginning(line, MAX_CHARACTERS)));
    let middle = LINES_AT_EACH_END..lines.len().saturating_sub(LINES_AT_EACH_END);
    if middle.len() > 1 {
        let note = format!("… ({} more lines; --json has them)", middle.len());
        lines.splice(middle, [note]);
    }
    if is_cut {
        lines.push("… (output truncated)".to_owned());
    }

    let mut out = String::new();
    for line in lines {
        out += &format!("  {label:<11}{line}\n");
        label = "";
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_text_keeps_both_ends() {
        let text = format!("first\n{}last\u{1b}\n", "frame\n".repeat(98));
        let shown = field("stderr:", &text, true);
        let lines = Vec::from_iter(shown.lines().map(str::trim));
        assert_eq!(lines[0], "stderr:    first");
        assert_eq!(lines[15], "… (70 more lines; --json has them)");
        assert_eq!(lines[30..], ["last\u{fffd}", "… (output truncated)"]);
    }
}
