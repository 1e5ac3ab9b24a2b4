//! The report about a class: a table, CSV or JSON, and the notes.

use std::collections::BTreeMap;

use quorun_api::job::Job;
use quorun_api::words::Verdict;
use quorun_api::yardstick::Yardstick;
use quorun_languages::frameworks::report::MAX_TESTS;
use quorun_text::sheet;
use serde_json::json;

use super::row::{Results, Row, State};
use crate::table::{self, cell, score};
use crate::{out, printable};

/// Maximum length of a failure in the table, in characters.
const FAILURE: usize = 100;
/// Maximum number of students that a note names.
const MAX_NAMED: usize = 10;

fn verdict(row: &Row) -> String {
    match row.state {
        State::Missing => "missing".to_owned(),
        State::NotJudged => "not judged".to_owned(),
        State::Judged { verdict, .. } => cell(verdict),
    }
}

/// Returns the names of the rows. Namesakes have their numbers.
fn labels(rows: &[Row]) -> Vec<String> {
    let mut counts = BTreeMap::<&str, usize>::new();
    for row in rows {
        *counts.entry(&row.name).or_default() += 1;
    }
    let label = |row: &Row| match &row.number {
        Some(number) if counts[&*row.name] > 1 => format!("{} ({number})", row.name),
        _ => row.name.clone(),
    };
    rows.iter().map(label).collect()
}

/// Formats the table. With a `scale`, it has the points.
pub fn table(rows: &[Row], scale: Option<f64>) -> String {
    let mut head = vec!["file", "verdict", "score", "passed", "first failure"];
    if scale.is_some() {
        head.insert(3, "points");
    }
    let mut lines = vec![Vec::from_iter(head.into_iter().map(str::to_owned))];
    for (row, label) in rows.iter().zip(labels(rows)) {
        let (passed, failure) = match row.state {
            State::Judged { passed, total, .. } => (
                format!("{}/{}", cell(passed), cell(total)),
                printable::beginning(&row.failure, FAILURE),
            ),
            _ => ("-".to_owned(), row.failure.clone()),
        };
        let mut line = vec![label, verdict(row), score(row.score), passed, failure];
        if scale.is_some() {
            line.insert(3, cell(row.points(scale)));
        }
        lines.push(line);
    }
    table::table(&lines)
}

/// The tests of a class, as columns.
#[derive(Default)]
pub struct Columns {
    heads: Vec<String>,
    /// Index of the column of each test.
    places: BTreeMap<Key, usize>,
}

/// What a test has in common in all jobs.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Place(usize),
    Name(String),
}

/// Returns the key of each test of a job. A hidden unit test has none if its place can vary.
fn keys(job: &Job) -> impl Iterator<Item = Option<Key>> {
    let is_ordered = !super::totals::is_unverified(job);
    let is_case = job.framework.is_none();
    let tests = job.tests.iter().flatten().enumerate();
    let counted = tests.take(job.tests_total.unwrap_or_default() as usize);
    counted.map(move |(index, test)| match &test.name {
        Some(name) if !is_case && !is_ordered => Some(Key::Name(name.clone())),
        _ if is_ordered => Some(Key::Place(index)),
        _ => None,
    })
}

impl Columns {
    /// Adds the tests of a job. The solution's `yardstick` has the names of the hidden ones too.
    pub fn add(&mut self, job: &Job, yardstick: Option<&Yardstick>) {
        for (index, (key, test)) in keys(job).zip(job.tests.iter().flatten()).enumerate() {
            let Some(key) = key else { continue };
            if self.places.contains_key(&key) || self.heads.len() == MAX_TESTS {
                continue;
            }
            let listed = yardstick.and_then(|own| own.tests.0.get(index));
            let name = listed.map(|test| &test.name).or(test.name.as_ref());
            self.places.insert(key, self.heads.len());
            let number = format!("test {}", index + 1);
            self.heads
                .push(name.map_or(number, |name| format!("test {name}")));
        }
    }

    /// Returns the score of each test, from 0 to 1. That of a test without a result is empty.
    fn cells(&self, job: Option<&Job>) -> Vec<String> {
        let mut cells = vec![String::new(); self.heads.len()];
        let Some(job) = job else { return cells };
        for (key, test) in keys(job).zip(job.tests.iter().flatten()) {
            if let Some(place) = key.and_then(|key| self.places.get(&key))
                && let Some(verdict) = test.verdict
            {
                let by_verdict = f64::from(u8::from(verdict == Verdict::Accepted));
                cells[*place] = test.score.unwrap_or(by_verdict).to_string();
            }
        }
        cells
    }
}

/// Prints CSV. It has no `1/2`, which a spreadsheet would turn into a date.
pub fn print_sheet(results: &Results, columns: &Columns, scale: Option<f64>) -> anyhow::Result<()> {
    let head = [
        "file",
        "number",
        "verdict",
        "score",
        "passed",
        "total",
        "first failure",
        "notes",
    ];
    let mut head = head.map(str::to_owned).to_vec();
    head.extend(scale.map(|_| "points".to_owned()));
    head.extend_from_slice(&columns.heads);
    out::write(sheet::csv(&[head]).as_bytes())?;

    let number = |number: Option<f64>| number.map(|own| own.to_string()).unwrap_or_default();
    for (index, row) in results.rows.iter().enumerate() {
        let [passed, total] = match row.state {
            State::Judged { passed, total, .. } if row.score.is_some() => [passed, total],
            _ => [None, None],
        };
        let mut line = vec![
            row.name.clone(),
            row.number.clone().unwrap_or_default(),
            verdict(row),
            number(row.score),
            number(passed.map(f64::from)),
            number(total.map(f64::from)),
            row.failure.clone(),
            row.notes.join(". "),
        ];
        line.extend(scale.map(|_| number(row.points(scale))));
        line.extend(columns.cells(results.scored_job(index)?.as_ref()));
        out::write(sheet::line(&line).as_bytes())?;
    }
    Ok(())
}

/// Prints a line of JSON for each row from `first` on.
pub fn print_json(results: &Results, first: usize, scale: Option<f64>) -> anyhow::Result<()> {
    for (index, row) in results.rows.iter().enumerate().skip(first) {
        let mut json = results.document(index)?;
        if let Some(members) = json.as_object_mut() {
            // It has the names of hidden tests.
            members.remove("yardstick");
            if row.score.is_none() && members.contains_key("score") {
                members.insert("score".to_owned(), json!(null));
                members.remove("points");
            }
        }
        json["file"] = json!(row.name);
        json["number"] = json!(row.number);
        json["notes"] = json!(row.notes);
        if scale.is_some() {
            json["grade"] = json!(row.points(scale));
        }
        out::write(format!("{json}\n").as_bytes())?;
    }
    Ok(())
}

/// Removes the notes that all judged hand-ins have, and returns them.
pub fn take_common_notes(rows: &mut [Row]) -> Vec<String> {
    let judged = Vec::from_iter(
        rows.iter()
            .filter(|row| matches!(row.state, State::Judged { .. })),
    );
    let [first, _, ..] = judged[..] else {
        return Vec::new();
    };
    let mut common = first.notes.clone();
    common.retain(|note| judged.iter().all(|row| row.notes.contains(note)));
    for row in rows {
        row.notes.retain(|note| !common.contains(note));
    }
    common
}

/// Formats the notes. Each stands once, with the students that it concerns.
pub fn notes(rows: &[Row], common: &[String]) -> String {
    let labels = labels(rows);
    let mut notes = Vec::<(&String, Vec<&str>)>::new();
    let mut places = BTreeMap::new();
    let mut libraries = BTreeMap::<&String, usize>::new();
    for (row, label) in rows.iter().zip(&labels) {
        for note in &row.notes {
            let place = *places.entry(note).or_insert(notes.len());
            if place == notes.len() {
                notes.push((note, Vec::new()));
            }
            notes[place].1.push(label);
        }
        if let Some(library) = &row.library {
            *libraries.entry(library).or_default() += 1;
        }
    }

    let mut lines = Vec::from_iter(common.iter().map(|note| format!("everybody: {note}")));
    for (note, names) in notes {
        let shown = names[..names.len().min(MAX_NAMED)].join(", ");
        lines.push(match names.len().saturating_sub(MAX_NAMED) {
            0 => format!("{shown}: {note}"),
            more => format!("{shown} and {more} more: {note}"),
        });
    }
    for (library, count) in libraries.into_iter().filter(|(_, count)| *count > 1) {
        lines.push(format!(
            "quorun: {count} hand-ins lose points for lack of {library}; if the course allows it, install it in an --environment"
        ));
    }
    String::from_iter(lines.iter().map(|line| printable::line(line) + "\n"))
}

#[cfg(test)]
mod tests {
    use quorun_api::job::{Compilation, TestResult};

    use super::*;
    use crate::run::cases::first_failure;

    #[test]
    fn first_failure_has_the_words_of_the_tool() {
        let judging = json!({ "tests": [
            { "stdin": "1 2", "expected": "3\n" }, { "expected": "4", "hidden": true },
        ]});
        let case = |verdict, stdout: &str| TestResult {
            name: Some("small".to_owned()),
            stdout: Some(stdout.to_owned()),
            verdict: Some(verdict),
            ..TestResult::default()
        };
        let job = |verdict, tests: &[TestResult]| Job {
            message: Some("test 1 of 2".to_owned()),
            tests: Some(tests.to_vec()),
            verdict: Some(verdict),
            ..Job::default()
        };
        let mut crashed = case(Verdict::RuntimeError, "");
        crashed.stderr = Some("Traceback:\n  x\nZeroDivisionError: division by zero\n".to_owned());
        let hidden = TestResult {
            hidden: true,
            verdict: Some(Verdict::WrongAnswer),
            ..TestResult::default()
        };
        let broken = |stderr: &str| Job {
            compile: Some(Some(Compilation {
                stderr: Some(stderr.to_owned()),
                ..Compilation::default()
            })),
            ..job(Verdict::CompileError, &[TestResult::default()])
        };

        let right = case(Verdict::Accepted, "3");
        let wrong = case(Verdict::WrongAnswer, "a? b? 3\n");
        for (job, expected) in [
            (job(Verdict::Accepted, std::slice::from_ref(&right)), ""),
            (
                job(Verdict::WrongAnswer, &[wrong]),
                "test 1 (small): printed a? b? 3, expected 3",
            ),
            (job(Verdict::WrongAnswer, &[right, hidden]), "test 2"),
            (
                job(Verdict::RuntimeError, &[crashed]),
                "test 1 (small): ZeroDivisionError: division by zero",
            ),
            (
                broken("e.c: In function 'onError':\ne.c:1:2: error: no\n"),
                "e.c:1:2: error: no",
            ),
            (
                broken("# calc\n./a.go:3:1: missing return\n"),
                "./a.go:3:1: missing return",
            ),
        ] {
            assert_eq!(first_failure(&job, &judging), expected);
        }
    }

    #[test]
    fn table_has_a_row_for_each_student() {
        let judged = Row {
            state: State::Judged {
                verdict: Some(Verdict::WrongAnswer),
                passed: Some(2),
                total: Some(3),
                code: 1,
            },
            score: Some(0.666_666),
            failure: "test 3".to_owned(),
            ..Row::missing("a\u{1b}".to_owned(), None)
        };
        let refused = Row {
            state: State::NotJudged,
            failure: "no language".to_owned(),
            ..Row::missing("b".to_owned(), Some("1".to_owned()))
        };
        let missing = Row::missing("b".to_owned(), Some("2".to_owned()));
        assert_eq!(
            Vec::from_iter(table(&[judged, refused, missing], Some(10.0)).lines()),
            [
                "file   verdict       score     points  passed  first failure",
                "a\u{fffd}     wrong_answer  0.666666  6.67    2/3     test 3",
                "b (1)  not judged    -         -       -       no language",
                "b (2)  missing       -         -       -",
            ]
        );
    }
}
