//! A text file for each student, with the failed tests and nothing of the hidden ones.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::Path;

use anyhow::Context as _;
use quorun_api::job::{Job, TestResult};
use quorun_problems::handins::Export;
use serde_json::Value;

use super::row::{Results, Row, State};
use crate::run::{case_details, cases};
use crate::{outcome, printable};

/// Maximum length of the student's name in that of a file, in bytes.
const MAX_NAME: usize = 120;

/// Writes the files into a directory that exists.
pub fn write(
    directory: &Path,
    results: &Results,
    judging: &Value,
    scale: Option<f64>,
) -> anyhow::Result<()> {
    let mut taken = BTreeSet::new();
    for (index, row) in results.rows.iter().enumerate() {
        if row.state == State::Missing {
            continue;
        }
        let mut text = format!("{}\n", printable::line(&row.name));
        match results.scored_job(index)? {
            Some(job) => text += &describe(row, &job, judging, scale),
            // The cause is for the teacher, and can quote a hidden file.
            None => text += "This hand-in was not judged automatically.\n",
        }
        text += &section("Notes", &row.notes.join("\n"));

        let path = directory.join(file_name(row, &mut taken));
        let written = std::fs::write(&path, printable::lines(&text));
        written.with_context(|| path.display().to_string())?;
    }
    eprintln!(
        "quorun: wrote {} files to {}",
        taken.len(),
        directory.display()
    );
    Ok(())
}

/// Returns a name that every system accepts, and that differs from the `taken` ones in more than case.
fn file_name(row: &Row, taken: &mut BTreeSet<String>) -> String {
    let plain = |text: &str| {
        let is_kept = |sign: char| sign.is_alphanumeric() || " -.".contains(sign);
        let mut name = text.replace(|sign| !is_kept(sign), " ");
        name.truncate(name.floor_char_boundary(MAX_NAME));
        name.trim_matches([' ', '.', '-']).to_owned()
    };
    let name = Some(plain(&row.name)).filter(|name| !name.is_empty());
    let name = name.unwrap_or_else(|| "student".to_owned());
    let stem = match (row.export, row.number.as_deref().map(plain)) {
        // Moodle takes a ZIP archive of files with such names as feedback.
        (Export::Moodle, Some(number)) => format!("{name}_{number}_assignsubmission_file_feedback"),
        (_, Some(number)) => format!("{name} {number}"),
        (_, None) => name,
    };

    let mut name = format!("{stem}.txt");
    let mut count = 1;
    while !taken.insert(name.to_lowercase()) {
        count += 1;
        name = format!("{stem} ({count}).txt");
    }
    name
}

fn describe(row: &Row, job: &Job, judging: &Value, scale: Option<f64>) -> String {
    let mut text = match row.points(scale).zip(scale) {
        Some((points, scale)) => format!("Points: {points} of {scale}\n"),
        None => format!("Score: {}%\n", row.points(Some(100.0)).unwrap_or_default()),
    };
    let tests = Vec::from_iter(job.tests.iter().flatten().enumerate());
    let ran = tests.iter().filter(|(_, test)| test.verdict.is_some());
    let failed = Vec::from_iter(ran.clone().filter(|(_, test)| cases::failed(test)));
    if let count @ 1.. = ran.count() {
        let _ = writeln!(text, "Tests passed: {} of {count}", count - failed.len());
    }
    let (hidden, visible): (Vec<_>, Vec<_>) = failed.into_iter().partition(|(_, test)| test.hidden);
    if !hidden.is_empty() {
        let _ = writeln!(text, "Hidden tests that failed: {}", hidden.len());
    }

    // The message of a run with hidden tests can quote what they have printed.
    let has_hidden = tests.iter().any(|(_, test)| test.hidden)
        || !judging["unit_tests"]["hidden_files"].is_null();
    if visible.is_empty() && !has_hidden && outcome::code(job) != 0 {
        text += &section("Result", job.message.as_deref().unwrap_or_default());
    }
    let compile = job.compile.iter().flatten();
    let failed_builds = compile.filter(|compile| compile.exit_code != Some(0));
    for printed in failed_builds
        .flat_map(|own| [&own.stdout, &own.stderr])
        .flatten()
    {
        text += &section("Output of the compiler", printed);
    }
    // One error in a source can fail all tests, and then stands once.
    let mut failures = Vec::<(String, String)>::new();
    for (index, test) in visible {
        let title = cases::title(index + 1, test.name.as_deref());
        let verdict = crate::table::cell(test.verdict).replace('_', " ");
        let line = format!("Failed: {title}, {verdict}\n");
        let details = details(test, &judging["tests"][index], &judging["checker"]);
        match failures.last_mut() {
            Some((lines, same)) if *same == details => *lines += &line,
            _ => failures.push((line, details)),
        }
    }
    for (lines, details) in failures {
        let _ = write!(text, "\n{lines}{}", indented(&details));
    }
    if job.framework.is_some() && outcome::code(job) != 0 {
        for printed in [&job.stdout, &job.stderr].into_iter().flatten() {
            text += &section("Output of the tests", printed);
        }
    }
    text
}

/// Returns what is known about the failure of a visible test.
fn details(test: &TestResult, case: &Value, checker: &Value) -> String {
    let mut parts = Vec::from_iter(test.message.clone().flatten());
    parts.extend(test.team_message.clone());
    let input = case["stdin"].as_str().unwrap_or_default();
    if case_details::is_call(test) {
        parts.push(format!("arguments: {}", input.trim_end()));
        parts.extend(
            test.returned
                .iter()
                .map(|value| format!("returned: {value}")),
        );
        parts.extend(case_details::expected(test).map(|value| format!("expected: {value}")));
    } else if let Some(Ok(difference)) = cases::difference(test, case, checker) {
        parts.push(difference.describe("output", input));
    }
    parts.extend(test.stderr.clone());
    Vec::from_iter(parts.iter().map(|part| part.trim_end())).join("\n")
}

fn section(title: &str, text: &str) -> String {
    if text.trim().is_empty() {
        return String::new();
    }
    format!("\n{title}\n{}", indented(text))
}

fn indented(text: &str) -> String {
    let mut lines = Vec::from_iter(text.lines().filter(|line| !line.trim().is_empty()));
    lines.dedup();
    let lines = lines.into_iter();
    String::from_iter(lines.map(|line| format!("    {line}\n")))
}
