//! Tests as people have them: JSON, TOML, YAML, CSV, a directory of inputs and answers, or unit tests.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use clap::builder::NonEmptyStringValueParser;
use quorun_client::error::usage;
use quorun_problems::naming::is_secret;
use quorun_problems::{yaml_as_json, yaml_as_json_text};
use quorun_text::{document, sheet};
use serde_json::{Map, Value, json};

use super::visibility::{self, Visible};
use super::{function_tests, job, unit_files};
use crate::run::package::read_cases;
use crate::text_files::TextArgs;

/// Members of a submission that a file of test cases can have, besides those of function tests.
const JUDGING: [&str; 8] = [
    "tests",
    "unit_tests",
    "checker",
    "interactor",
    "groups",
    "passes",
    "parallel",
    "stop_on_failure",
];
/// Members whose values are texts, also if they look like numbers.
const TEXTS: [&str; 14] = [
    "input_file",
    "output_file",
    "stdin",
    "input",
    "expected",
    "output",
    "name",
    "group",
    "args",
    "checker_args",
    "require_pass",
    "content",
    "source",
    "command",
];

/// Columns that would change scores or visibility, if they were read.
const UNREAD_COLUMNS: [&str; 11] = [
    "args",
    "arguments",
    "marks",
    "points",
    "private",
    "public",
    "sample",
    "score",
    "secret",
    "visible",
    "weights",
];

/// The purpose for which tests are read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// Their owner tries a program.
    OwnProgram,
    /// They grade a class, which may get the results.
    Class,
    /// They become a problem, which others may read.
    Problem,
}

/// Tests by which programs are judged.
#[derive(clap::Args, Clone, Debug, Default)]
#[group(id = "test_files", multiple = true)]
pub struct TestArgs {
    /// Test cases: a file in JSON, TOML, YAML, CSV or TSV, or a directory of .in and .out files. With
    /// a signature, they call a function
    #[arg(long, value_name = "FILE")]
    tests: Option<PathBuf>,
    /// How to compare the output with the expected output: lines, exact, tokens, floats, contains
    /// (whole words), substring or regex [default: lines]
    #[arg(long, value_name = "NAME")]
    checker: Option<String>,
    /// File in which the program finds the input of each test case, instead of stdin
    #[arg(long, value_name = "NAME", requires = "tests")]
    input_file: Option<String>,
    /// File to which the program writes its answer to each test case, instead of stdout
    #[arg(long, value_name = "NAME", requires = "tests")]
    output_file: Option<String>,
    /// Read the directory of --tests as inputs and answers, whatever its format
    #[arg(long, requires = "tests")]
    plain: bool,
    /// Tests that submitters can read, also if the stored problem hides them. The field `hidden` of
    /// a case goes first [default: samples; for `run`, unmarked]
    #[arg(long, value_name = "WHICH")]
    pub visible: Option<Visible>,
    /// Let cases without an expected value pass with any output
    #[arg(long)]
    pub accept_any_output: bool,
    /// File or directory of unit tests; repeatable. Files with the word hidden, secret or private in
    /// their path are hidden in a problem and with --each
    #[arg(long, value_name = "PATH")]
    unit_tests: Vec<PathBuf>,
    /// Like --unit-tests, for tests whose names and messages are hidden
    #[arg(long, value_name = "PATH")]
    hidden_tests: Vec<PathBuf>,
    /// Weight of the unit tests with this name, class or file; repeatable [default: 1]
    #[arg(long, value_name = "NAME=NUMBER")]
    weight: Vec<String>,
    /// Time limit of each unit test, in milliseconds
    #[arg(long, value_name = "MS")]
    test_ms: Option<u64>,
    /// List each subtest of the unit tests, with a share of its test's weight
    #[arg(long)]
    subtests: bool,
    /// Directory in which the Python tests within it start, as after a cd; repeatable [default: the
    /// top]
    #[arg(long, value_name = "DIR", conflicts_with = "command")]
    pub start_in: Vec<String>,
    /// Framework of the unit tests, such as pytest for a program in C. Without this option, it is
    /// detected from the test files, and tests of no known framework are refused
    #[arg(long, value_name = "NAME")]
    framework: Option<String>,
    /// Bash command that runs the unit tests instead of a framework. It must print TAP or JUnit
    /// XML, unless --report or --success is given
    #[arg(long, value_name = "LINE", conflicts_with = "framework", value_parser = NonEmptyStringValueParser::new())]
    command: Option<String>,
    /// Test report files that --command writes, in JUnit XML, TAP or Gradescope JSON; - for its
    /// stdout
    #[arg(long, value_name = "PATTERN")]
    report: Option<String>,
    /// Judge the command as one test, which passes if it prints this text and exits with 0
    #[arg(
        long,
        value_name = "TEXT",
        conflicts_with = "report",
        allow_hyphen_values = true
    )]
    success: Option<String>,
    /// Path of a file that students must submit, so that its absence is not mistaken for a missing
    /// library; repeatable
    #[arg(long, value_name = "PATH")]
    submitted_file: Vec<String>,
    /// Points of all unit tests, or their number if they have no weights. Not needed with
    /// --solution
    #[arg(long, value_name = "NUMBER")]
    total_points: Option<f64>,
    /// Full name of a unit test that each run must report; others earn nothing. Not needed with
    /// --solution; repeatable
    #[arg(long, value_name = "NAME", conflicts_with = "hidden_tests")]
    expected_test: Vec<String>,
    /// Also run unit tests that are marked as skipped, as in Exercism's exercises
    #[arg(long)]
    run_skipped: bool,
    /// Files of unit tests that no option names.
    #[arg(skip)]
    pub found: Vec<FoundFile>,
    /// Directories in which they start, unless `start_in` is given.
    #[arg(skip)]
    pub exercises: Vec<String>,
}

/// A file of the unit tests in a course's repository.
#[derive(Clone, Debug)]
pub struct FoundFile {
    pub name: String,
    pub content: Vec<u8>,
    pub is_hidden: bool,
}

impl TestArgs {
    /// Returns the files and directories that have the tests.
    pub fn paths(&self) -> impl Iterator<Item = &PathBuf> {
        self.tests
            .iter()
            .chain(&self.unit_tests)
            .chain(&self.hidden_tests)
    }

    /// Returns whether the options name unit tests.
    pub const fn has_unit_tests(&self) -> bool {
        !self.unit_tests.is_empty()
            || !self.hidden_tests.is_empty()
            || !self.found.is_empty()
            || self.has_command()
    }

    /// Returns whether the teacher's own command runs the tests.
    pub const fn has_command(&self) -> bool {
        self.command.is_some()
    }

    /// Returns whether `--hidden-tests` is given.
    pub const fn names_hidden_tests(&self) -> bool {
        !self.hidden_tests.is_empty()
    }

    /// Returns the members of a submission or a problem, or null without tests. `stored` is the
    /// content of the problem that they edit, or null.
    pub fn read(&self, purpose: Purpose, stored: &Value, text: TextArgs) -> anyhow::Result<Value> {
        self.members(purpose, stored, text)
            .map_err(|error| usage(&error))
    }

    fn cases(
        &self,
        path: &Path,
        purpose: Purpose,
        stored: &Value,
        text: TextArgs,
    ) -> anyhow::Result<Value> {
        let visible = self.visible.unwrap_or(match purpose {
            Purpose::OwnProgram | Purpose::Class => Visible::Unmarked,
            Purpose::Problem => Visible::Samples,
        });
        if path.is_dir() || document::is(path, "zip") {
            return read_cases(path, self.plain, visible, purpose, text)
                .with_context(|| path.display().to_string());
        }

        let mut members = read(path, stored, text)?;
        if let Some(Value::Array(cases)) = members.get_mut("tests") {
            visibility::hide_cases(cases, visible);
        }
        Ok(members)
    }

    /// Returns the files of unit tests at a path.
    fn files_at(&self, path: &PathBuf, text: TextArgs) -> anyhow::Result<Vec<Value>> {
        let files = unit_files::read(std::slice::from_ref(path), self.command.as_deref())?;
        let files = files.iter();
        files
            .map(|(name, content)| self.file(name, content, text))
            .collect()
    }

    fn file(&self, name: &str, content: &[u8], text: TextArgs) -> anyhow::Result<Value> {
        let mut text = text.source_or_data(name, content)?;
        if self.run_skipped {
            text = text.map(|text| unit_files::without_skips(name, &text).into());
        }
        Ok(job::file(name, content, text.as_deref()))
    }

    /// Adds the visible and the hidden files of unit tests.
    fn add_files(
        &self,
        members: &mut Value,
        purpose: Purpose,
        text: TextArgs,
    ) -> anyhow::Result<()> {
        let hides = match self.visible {
            Some(visible) => visible != Visible::All,
            None => purpose != Purpose::OwnProgram,
        };
        let mut visible = visibility::list(&members["unit_tests"]["files"]).to_vec();
        let mut hidden = visibility::list(&members["unit_tests"]["hidden_files"]).to_vec();
        for path in &self.hidden_tests {
            hidden.extend(self.files_at(path, text)?);
        }

        for found in &self.found {
            let list = if found.is_hidden {
                &mut hidden
            } else {
                &mut visible
            };
            list.push(self.file(&found.name, &found.content, text)?);
        }

        let mut secret = Vec::new();
        for path in &self.unit_tests {
            let given = path.file_name().unwrap_or_default().to_string_lossy();
            for file in self.files_at(path, text)? {
                if !hides || !is_secret(&format!("{given}/{}", visibility::name(&file))) {
                    visible.push(file);
                } else if !hidden.contains(&file) {
                    secret.push(file);
                }
            }
        }
        for name in secret.iter().map(visibility::name) {
            ensure!(
                self.expected_test.is_empty(),
                "--expected-test would show the names of the tests in {name}; give --solution instead"
            );
            if !self.has_command() {
                visibility::check_needs(&visible, name)?;
            }
        }
        hidden.extend(secret);

        // Hidden files alone must not take the place of a problem's visible ones.
        let has_files = !self.unit_tests.is_empty() || !self.found.is_empty();
        if has_files && (!visible.is_empty() || hidden.is_empty()) {
            members["unit_tests"]["files"] = visible.into();
        }
        if !hidden.is_empty() {
            members["unit_tests"]["hidden_files"] = hidden.into();
        }
        Ok(())
    }

    fn members(&self, purpose: Purpose, stored: &Value, text: TextArgs) -> anyhow::Result<Value> {
        let mut members = match &self.tests {
            Some(path) => self.cases(path, purpose, stored, text)?,
            None => Value::Null,
        };
        let named = [
            ("input_file", &self.input_file),
            ("output_file", &self.output_file),
        ];
        for (member, name) in named {
            let cases = members.get_mut("tests").and_then(Value::as_array_mut);
            for case in cases.into_iter().flatten().filter(|_| name.is_some()) {
                case[member] = json!(name);
            }
        }
        if let Some(checker) = &self.checker {
            members["checker"] = json!(checker);
        }
        if self.accept_any_output && (purpose == Purpose::Problem || self.tests.is_some()) {
            members["accept_any_output"] = true.into();
        }
        self.add_files(&mut members, purpose, text)?;
        for (member, value) in [
            ("test_ms", json!(self.test_ms)),
            ("subtests", json!(self.subtests.then_some(true))),
            ("framework", json!(self.framework)),
            ("report", json!(self.report)),
            ("success", json!(self.success)),
            ("total_points", json!(self.total_points)),
        ] {
            if !value.is_null() {
                members["unit_tests"][member] = value;
            }
        }
        if let Some(line) = &self.command {
            members["unit_tests"]["command"] = json!(["bash", "-c", line]);
        }
        // The top needs no mention.
        let start_in = self.start_in.iter().chain(&self.exercises);
        let start_in = Vec::from_iter(start_in.filter(|directory| *directory != "."));
        if !start_in.is_empty() {
            members["unit_tests"]["start_in"] = json!(start_in);
        }
        if !self.submitted_file.is_empty() {
            members["unit_tests"]["submitted_files"] = json!(self.submitted_file);
        }
        if !self.expected_test.is_empty() {
            let tests = self
                .expected_test
                .iter()
                .map(|name| json!({ "name": name }));
            members["unit_tests"]["yardstick"]["tests"] = tests.collect();
        }
        for text in &self.weight {
            let pair = text
                .rsplit_once('=')
                .and_then(|(name, number)| Some((name, number.parse::<u32>().ok()?)));
            let (name, number) = pair.with_context(|| {
                format!("--weight {text}: it should be NAME=NUMBER, with a whole number")
            })?;
            members["unit_tests"]["weights"][name] = number.into();
        }
        Ok(members)
    }
}

fn read(path: &Path, stored: &Value, text: TextArgs) -> anyhow::Result<Value> {
    let text = text.read(path)?;
    let is = |extensions: &[&str]| {
        extensions
            .iter()
            .any(|extension| document::is(path, extension))
    };
    let label = || path.display().to_string();
    // Excel's "Unicode Text" is a table with the extension `txt`.
    let is_json = text.trim_start().starts_with(['[', '{']);
    if is(&["csv", "tsv"]) || (is(&["txt"]) && !is_json) {
        return table(&text).and_then(members).with_context(label);
    }

    let (value, json) = if is(&["yaml", "yml"]) {
        let value = typed(yaml_as_json(&text).with_context(label)?);
        (value, yaml_as_json_text(&text).with_context(label)?)
    } else if is(&["toml"]) {
        let value = document::parse_toml(path, &text)?;
        let json = value.to_string();
        (value, json)
    } else {
        let value =
            serde_json::from_str(&text).with_context(|| format!("{} is not JSON", label()))?;
        (value, text)
    };

    let mut members = members(document::lower(value)).with_context(label)?;
    // The cases of an edit come without their function.
    if function_tests::are_in(&members) || function_tests::are_in(stored) {
        let json = if json.trim_start().starts_with('[') {
            format!(r#"{{"tests": {json}}}"#)
        } else {
            json
        };
        function_tests::take_verbatim(&mut members, &json).with_context(label)?;
    }
    Ok(members)
}

fn table(text: &str) -> anyhow::Result<Value> {
    let mut rows = sheet::rows(text)?;
    // A table that was typed with a blank after each separator, as its heads show.
    if rows
        .first()
        .is_some_and(|head| head[1..].iter().all(|name| name.starts_with(' ')))
    {
        for cell in rows
            .iter_mut()
            .flat_map(|row| &mut row[1..])
            .filter(|cell| cell.starts_with(' '))
        {
            cell.remove(0);
        }
    }
    let mut rows = rows.into_iter();
    let head = Vec::from_iter(rows.next().into_iter().flatten().map(|name| member(&name)));
    ensure!(
        head.iter().any(|name| name == "expected"),
        "the first row must name the columns, such as input and expected"
    );
    let is_known = |name: &str| {
        matches!(
            name,
            "name" | "stdin" | "expected" | "weight" | "hidden" | "group"
        )
    };
    for (n, name) in head.iter().enumerate().filter(|(_, name)| !name.is_empty()) {
        ensure!(!head[..n].contains(name), "two columns are {name}");
        ensure!(
            !UNREAD_COLUMNS.contains(&name.as_str()),
            "the column {name} cannot be read; remove it, or use the columns weight and hidden"
        );
        if !is_known(name) {
            eprintln!(
                "quorun: the column {name:?} is not used; name, input, expected, weight, hidden and group are"
            );
        }
    }
    let mut rows = Vec::from_iter(rows);
    if ends_with_totals(&head, &rows) {
        eprintln!("quorun: the last row has totals, and is not a test case");
        rows.pop();
    }
    if let Some(index) = (0..rows.len()).find(|index| may_have_totals(&head, &rows, *index)) {
        bail!(
            "row {} looks like a row of totals; remove it, or give its case another name in the first column",
            index + 2
        );
    }
    // A column of check boxes or weights is often longer than the table.
    let has_case = |(row, _): &(Vec<String>, usize)| {
        let mut cells = head.iter().zip(row);
        row.len() > head.len()
            || cells.any(|(name, cell)| {
                !matches!(name.as_str(), "group" | "hidden" | "weight") && !cell.is_empty()
            })
    };
    let cases = rows
        .into_iter()
        .zip(2..)
        .filter(has_case)
        .map(|(mut row, number)| {
            ensure!(
                row.iter().skip(head.len()).all(String::is_empty),
                "row {number} has more cells than the first one"
            );
            row.resize(head.len(), String::new());
            let cells = head
                .iter()
                .cloned()
                .zip(row)
                .filter(|(name, cell)| is_known(name) && !cell.is_empty());
            // A cell has no line end, which many programs need.
            Ok(typed(
                cells
                    .map(|(name, cell)| {
                        if name == "stdin" && !cell.ends_with('\n') {
                            (name, cell + "\n")
                        } else {
                            (name, cell)
                        }
                    })
                    .collect(),
            ))
        });
    cases.collect()
}

fn is_label_of_totals(cell: &str) -> bool {
    let label = cell.trim().trim_end_matches(':').to_lowercase();
    matches!(
        label.as_str(),
        "total" | "totals" | "grand total" | "subtotal" | "sum" | "summe" | "gesamt"
    )
}

/// Returns whether a row begins with a label for totals, and lacks a part of a case or adds up a column.
fn may_have_totals(head: &[String], rows: &[Vec<String>], index: usize) -> bool {
    let row = &rows[index];
    let first = row.iter().find(|cell| !cell.trim().is_empty());
    let number =
        |row: &Vec<String>, column: usize| typed(row.get(column)?.as_str().into()).as_f64();
    let is_suspect = |(column, name): (usize, &String)| {
        let is_blank = row.get(column).is_none_or(|cell| cell.trim().is_empty());
        // A subtotal adds up only the last few rows.
        let mut sum = 0.0;
        let above = rows[..index]
            .iter()
            .rev()
            .map_while(|row| number(row, column));
        let mut sums = above
            .map(|part| {
                sum += part;
                sum
            })
            .skip(1);
        is_blank && matches!(name.as_str(), "stdin" | "expected")
            || number(row, column).is_some_and(|own| sums.any(|sum| (own - sum).abs() < 1e-6))
    };
    first.is_some_and(|cell| is_label_of_totals(cell)) && head.iter().enumerate().any(is_suspect)
}

/// Returns whether the last row adds up columns, and has no other text than a label for that.
fn ends_with_totals(head: &[String], rows: &[Vec<String>]) -> bool {
    let Some((last, above)) = rows.split_last() else {
        return false;
    };
    let number = |cell: &String| typed(cell.as_str().into()).as_f64();

    let mut has_label = false;
    let mut sums = Vec::new();
    for (n, (name, cell)) in head.iter().zip(last).enumerate() {
        let parts = Vec::from_iter(above.iter().filter_map(|row| number(row.get(n)?)));
        let sum: f64 = parts.iter().sum();
        if parts.len() > 1 && number(cell).is_some_and(|own| (own - sum).abs() < 1e-6) {
            sums.push(name.as_str());
        } else if is_label_of_totals(cell) && !has_label {
            has_label = true;
        } else if matches!(name.as_str(), "name" | "stdin" | "expected") && !cell.trim().is_empty()
        {
            return false;
        }
    }

    if has_label {
        !sums.is_empty()
    } else {
        // The input and answer of a case can be sums by chance.
        sums.contains(&"weight") && !sums.contains(&"stdin") && !sums.contains(&"expected")
    }
}

/// Returns the member of a test case that a column or a key stands for.
fn member(name: &str) -> String {
    match name.trim().to_lowercase().replace(' ', "_").as_str() {
        "input" => "stdin",
        "output" | "expected_output" => "expected",
        other => other,
    }
    .to_owned()
}

/// Turns texts into numbers and truth values, except those of [`TEXTS`], which are never null.
fn typed(value: Value) -> Value {
    match value {
        Value::Array(items) => items.into_iter().map(typed).collect(),
        Value::Object(members) => members
            .into_iter()
            .map(|(name, value)| {
                if TEXTS.contains(&&*member(&name)) {
                    (name, if value.is_null() { "".into() } else { value })
                } else {
                    (name, typed(value))
                }
            })
            .collect(),
        Value::String(text) => match text.trim().to_lowercase().as_str() {
            "true" | "yes" | "x" => true.into(),
            "false" | "no" => false.into(),
            other => other
                .replace(',', ".")
                .parse()
                .map_or(Value::String(text), Value::Number),
        },
        other => other,
    }
}

fn members(value: Value) -> anyhow::Result<Value> {
    let mut members = match value {
        Value::Array(_) => Map::from_iter([("tests".to_owned(), value)]),
        Value::Object(members) => members,
        _ => bail!("neither a list of test cases nor an object with tests"),
    };
    let known = [&JUDGING[..], &function_tests::MEMBERS[..]].concat();
    if let Some(name) = members.keys().find(|name| !known.contains(&name.as_str())) {
        bail!("{name} is not one of {}", known.join(", "));
    }
    if let Some(own) = members.get("unit_tests") {
        ensure!(
            own.is_object() && own.get("weights").is_none_or(Value::is_object),
            "unit_tests and its weights must be objects"
        );
        return Ok(members.into());
    }
    let tests = members
        .get_mut("tests")
        .and_then(Value::as_array_mut)
        .filter(|tests| !tests.is_empty())
        .context("there are no test cases")?;
    for (test, number) in tests.iter_mut().zip(1..) {
        let Value::Object(own) = test.take() else {
            bail!("test {number} is not an object")
        };
        if let Some((name, _)) = own
            .iter()
            .find(|(name, value)| value.is_f64() && TEXTS.contains(&&*member(name)))
        {
            bail!(
                "test {number}: put {name} in quotation marks, so that its digits stay as they are"
            );
        }
        let own = own
            .into_iter()
            .map(|(name, value)| match (member(&name), value) {
                (name, Value::Number(number)) if TEXTS.contains(&&*name) => {
                    (name, number.to_string().into())
                }
                (name, value) if name == "hidden" && (value == 0 || value == 1) => {
                    (name, (value == 1).into())
                }
                other => other,
            });
        *test = own.collect();
        if let Some(weight) = test.get("weight").filter(|weight| !weight.is_null()) {
            ensure!(
                weight.as_f64().is_some_and(|weight| weight >= 0.0),
                "test {number}: the weight must be a number from 0 on, not {weight}"
            );
        }
    }
    make_weights_whole(tests);
    Ok(members.into())
}

/// Multiplies all weights by the power of ten that makes them whole, which leaves the scores as they are.
fn make_weights_whole(tests: &mut [Value]) {
    if !tests.iter().any(|test| test["weight"].is_f64()) {
        return;
    }
    let weights = Vec::from_iter(
        tests
            .iter()
            .map(|test| test.get("weight").map_or(Some(1.0), Value::as_f64)),
    );
    let fits = |factor: &f64| {
        weights
            .iter()
            .flatten()
            .all(|weight| (weight * factor - (weight * factor).round()).abs() < 1e-6)
    };
    let factor = [1.0, 10.0, 100.0, 1000.0]
        .into_iter()
        .find(fits)
        .unwrap_or(10_000.0);
    for (test, weight) in tests.iter_mut().zip(weights) {
        if let Some(weight) = weight {
            test["weight"] = ((weight * factor).round() as i64).into();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(name: &str, text: &str) -> anyhow::Result<Value> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(name);
        std::fs::write(&path, text).unwrap();
        super::read(&path, &Value::Null, TextArgs::default())
    }

    #[test]
    fn all_formats_give_the_same_cases() {
        let cases = json!([{ "stdin": "1\n", "expected": "0.50", "weight": 5, "hidden": true }, { "expected": "8", "weight": 10 }]);
        for (name, text) in [
            (
                "a.json",
                r#"[{"stdin": "1\n", "expected": "0.50", "weight": 0.5, "hidden": true}, {"expected": 8}]"#,
            ),
            (
                "a.toml",
                "[[tests]]\nstdin = \"1\\n\"\nexpected = '0.50'\nweight = 0.5\nhidden = true\n[[tests]]\nexpected = 8",
            ),
            (
                "a.yml",
                "- input: |\n    1\n  output: 0.50\n  weight: 0.5\n  hidden: yes\n- expected: 8",
            ),
            (
                "a.CSV",
                "\u{feff}Input;Expected Output;Weight;Hidden\r\n1;0.50;0,5;1\r\n;8\r\n;;;\r\n",
            ),
        ] {
            assert_eq!(read(name, text).unwrap()["tests"], cases, "{name}");
        }
        assert_eq!(
            read("a.toml", "stop_on_failure = true\n[[tests]]").unwrap()["stop_on_failure"],
            true
        );
    }

    #[test]
    fn function_tests_keep_their_values() {
        let arguments = r#"["x","1",true,{"name":2.0}]"#;
        let long = "123456789012345678901234567890";
        let json = format!(
            r#"{{"Function": "x", "tests": [{{"arguments": {arguments}, "Returns": {long}}}]}}"#
        );
        let yaml = format!(
            "function: x\ntests:\n- arguments: [x, '1', True, {{name: 2.0}}]\n  returns: {long}"
        );
        let toml =
            "function = 'x'\n[[tests]]\narguments = ['x', '1', true, {name = 2.0}]\nreturns = 'no'";
        for (name, text, returns) in [
            ("a.json", &*json, long),
            ("a.yaml", &*yaml, long),
            ("a.toml", toml, "\"no\""),
        ] {
            let expected =
                json!({ "function": "x", "tests": [{ "stdin": arguments, "expected": returns }] });
            assert_eq!(read(name, text).unwrap(), expected, "{name}");
        }

        let both = read("a.yaml", "function: f\ntests: [{arguments: [], input: a}]");
        assert!(
            format!("{:#}", both.unwrap_err())
                .ends_with("test 1: arguments cannot be combined with stdin")
        );
    }

    #[test]
    fn wrong_files_are_rejected() {
        for wrong in [
            "",
            "[]",
            "{}",
            "7",
            "[7]",
            r#"{"tests": 7}"#,
            r#"{"unit_tests": 7}"#,
            r#"{"tests": [{}], "language": "c"}"#,
        ] {
            assert!(read("a.json", wrong).is_err(), "{wrong}");
        }
        for (name, wrong) in [
            ("a.toml", "tests = ["),
            ("a.csv", "4,8\n5,10"),
            ("a.csv", "input,expected\n1,2,3"),
        ] {
            assert!(read(name, wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn row_of_totals_is_no_case() {
        assert!(table("id,input,expected\n1,a,b\n2,c,d\n3,,").unwrap()[2].is_object());
        for (last, cases) in [
            ("Total,,,3.5", 2),
            ("Total,3,6,3.5", 2),
            ("Total,3,6,", 2),
            (",3,6,3.5", 3),
            ("sum,4,8,1", 3),
            (",Sum:,,3.5", 2),
            (",,,3.5", 2),
            ("c,total,0,3.5", 3),
            ("empty,,,3.5", 3),
        ] {
            let text = format!("name,input,expected,weight\na,1,2,1\nb,2,4,2.5\n{last}\n");
            assert_eq!(
                table(&text).unwrap().as_array().unwrap().len(),
                cases,
                "{last}"
            );
        }
    }

    #[test]
    fn doubtful_rows_and_columns_are_refused() {
        for rest in ["Total,4,8,3.5", "Subtotal,,,3.5\nc,3,6,1", "Total,,,9"] {
            let text = format!("name,input,expected,weight\na,1,2,1\nb,2,4,2.5\n{rest}\n");
            let error = table(&text).unwrap_err().to_string();
            assert!(error.starts_with("row 4 looks like"), "{rest}: {error}");
        }
        assert!(table("input,expected,Points\n1,2,5").is_err());
    }

    #[test]
    fn empty_cells_are_no_case_and_no_answer() {
        let cases = table("input,expected,hidden\n4,,FALSE\n5, ,\n,,FALSE").unwrap();
        let expected =
            json!([{ "stdin": "4\n", "hidden": false }, { "stdin": "5\n", "expected": " " }]);
        assert_eq!(cases, expected);
    }

    #[test]
    fn blanks_after_separators_follow_the_heads() {
        assert_eq!(table("input, expected\n4, 8").unwrap()[0]["expected"], "8");
        assert_eq!(table("input,expected\n4, 8").unwrap()[0]["expected"], " 8");
    }
}
