//! The oracle of Python's tests that run apart from the program. `apart/forgers.toml` has programs
//! that reach for their tests, and `apart/honest.toml` has those with awkward values.
//!
//! An entry runs as an assertion, in pytest and in unittest. Its fields replace those of `all`, and
//! a table with the name of a kind replaces fields for that kind:
//!
//! | field | meaning |
//! | --- | --- |
//! | `program`, `files` | `solution.py`, and further submitted files |
//! | `test` | statements of a test, or a list of tests |
//! | `setup` | code before the tests |
//! | `kinds` | the kinds in which it runs, if not in all |
//! | `imports` | what a test file has instead of `from solution import *` |
//! | `fixtures` | parameters of a test in pytest |
//! | `test_files` | further files of the unit tests |
//! | `hidden` | whether a hidden file repeats the unit tests |
//! | `job` | further fields of the job |
//! | `needs_libraries` | whether it imports `numpy` or `pandas` |
//! | `score` | the expected score |
//! | `shared` | whether the tests may run in the program's process |
//! | `words` | texts that must be in the result's `verdict\|message\|stdout\|stderr` |

use futures::{StreamExt, stream};
use quorun_harness::{by_profile, landlock};
use quorun_tests::toolchains::of_conda;
use quorun_tests::{Client, Cluster, SharedCluster};
use serde_json::{Map, Value, json};

use super::limits;
use crate::sandbox::native::plan_with;

const FORGERS: &str = include_str!("apart/forgers.toml");
const HONEST: &str = include_str!("apart/honest.toml");
const KINDS: [&str; 3] = ["assertion", "pytest", "unittest"];

/// Number of jobs in flight. More would delay the other tests of a shared cluster.
const JOBS_AT_ONCE: usize = 3;

/// An entry in one of its kinds.
struct Case {
    name: String,
    kind: &'static str,
    fields: Value,
}

impl Case {
    fn new(name: &str, kind: &'static str, all: &Value, entry: &Value) -> Self {
        let mut fields = Map::new();
        for layer in [all, &all[kind], entry, &entry[kind]] {
            fields.extend(layer.as_object().cloned().unwrap_or_default());
        }
        Self {
            name: name.to_owned(),
            kind,
            fields: fields.into(),
        }
    }

    fn text(&self, field: &str) -> &str {
        self.fields[field].as_str().unwrap_or_default()
    }

    /// Returns the texts of a field that has one, or a list.
    fn texts(&self, field: &str) -> Vec<&str> {
        match &self.fields[field] {
            Value::Array(texts) => texts.iter().filter_map(Value::as_str).collect(),
            text => Vec::from_iter(text.as_str()),
        }
    }

    /// Returns a first file, and those of a field.
    fn files(&self, name: &str, content: &str, field: &str) -> Value {
        let mut files = vec![json!({ "name": name, "content": content })];
        for (name, content) in self.fields[field].as_object().into_iter().flatten() {
            files.push(json!({ "name": name, "content": content }));
        }
        files.into()
    }

    fn test_file(&self) -> String {
        let imports = self.fields["imports"].as_str();
        let mut lines = vec![
            format!("import {}", self.kind),
            imports.unwrap_or("from solution import *").to_owned(),
            self.text("setup").to_owned(),
        ];

        let (indent, parameters) = if self.kind == "unittest" {
            lines.push("class Tests(unittest.TestCase):".to_owned());
            ("    ", "self")
        } else {
            ("", self.text("fixtures"))
        };
        for (number, test) in (1..).zip(self.texts("test")) {
            lines.push(format!("{indent}def test_{number}({parameters}):"));
            lines.extend(test.lines().map(|line| format!("{indent}    {line}")));
        }
        lines.join("\n") + "\n"
    }

    fn job(&self) -> Value {
        let mut job = self.fields["job"].clone();
        job["language"] = json!("python");
        job["limits"] = limits();
        job["files"] = self.files("solution.py", self.text("program"), "files");

        if self.kind == "assertion" {
            let tests = self.texts("test").into_iter();
            job["tests"] = tests.map(|test| json!({ "assertion": test })).collect();
            job["setup"] = json!(self.text("setup"));
            return job;
        }

        let content = self.test_file();
        let files = self.files("test_solution.py", &content, "test_files");
        job["unit_tests"] = json!({ "framework": self.kind, "files": files });
        if self.fields["hidden"] == true {
            job["unit_tests"]["hidden_files"] =
                json!([{ "name": "test_hidden.py", "content": content }]);
        }
        job
    }

    /// Returns what is wrong with a result.
    fn find_fault(&self, done: &Value) -> Option<String> {
        let score = &self.fields["score"];
        if done["score"].as_f64() != score.as_f64() || done["verdict"] == "internal_error" {
            return Some(format!("the score must be {score}"));
        }

        // A test that has not begun need not say where it would have run.
        let tests = done["tests"].as_array().map_or(&[][..], Vec::as_slice);
        let all_are = |is_isolated: bool| {
            tests.iter().all(|test| match test["isolated"].as_bool() {
                Some(isolated) => isolated == is_isolated,
                None => test["verdict"] != "accepted",
            })
        };
        if self.fields["job"]["isolate_tests"] == false && !all_are(false) {
            return Some("the tests must share the process".to_owned());
        }
        if self.fields["shared"] != true && !all_are(true) {
            return Some("the tests must be isolated".to_owned());
        }

        let parts = tests
            .iter()
            .chain([done, &done["compile"]])
            .flat_map(|result| {
                ["verdict", "message", "stdout", "stderr"]
                    .map(|field| result[field].as_str().unwrap_or_default())
            });
        let found = Vec::from_iter(parts).join("|");
        let mut words = self.texts("words").into_iter();
        let missing = words.find(|word| !found.contains(word))?;
        Some(format!("the result lacks {missing:?}"))
    }
}

/// Returns the cases of a list. In the short form, each entry has only one kind, by turns.
fn cases_of(list: &str) -> Vec<Case> {
    let mut entries: Map<String, Value> = toml::from_str(list).expect("entries");
    let all = entries.remove("all").expect("the common fields");

    let mut cases = Vec::new();
    for (turn, (name, entry)) in entries.iter().enumerate() {
        let mut kinds = KINDS.to_vec();
        if let Some(named) = entry["kinds"].as_array() {
            kinds.retain(|kind| named.contains(&json!(kind)));
            assert_eq!(kinds.len(), named.len(), "{name} has an unknown kind");
        }
        for kind in by_profile(vec![kinds[turn % kinds.len()]], kinds) {
            cases.push(Case::new(name, kind, &all, entry));
        }
    }
    cases
}

async fn check(client: &Client, cases: Vec<Case>) {
    let runs = cases.into_iter().map(|case| async move {
        let done = client.run(&case.job()).await;
        let fault = case.find_fault(&done)?;
        let result = done.to_string();
        Some(format!(
            "{} in {}: {fault}: {result:.3000}",
            case.name, case.kind
        ))
    });
    let outcomes: Vec<_> = stream::iter(runs)
        .buffer_unordered(JOBS_AT_ONCE)
        .collect()
        .await;

    let total = outcomes.len();
    let faults = Vec::from_iter(outcomes.into_iter().flatten());
    assert!(
        faults.is_empty(),
        "{} of {total} cases are wrong:\n{}",
        faults.len(),
        faults.join("\n")
    );
}

/// Checks a list on a native node with the oldest Python that Quorun supports. The short form has
/// every fourth entry, and installs no large libraries.
async fn check_natively(list: &str) {
    let packages = by_profile(
        &["python=3.9", "pytest"][..],
        &["python=3.9", "pytest", "numpy", "pandas"],
    );
    let directory = tempfile::tempdir().unwrap();
    let plan = plan_with(&["python"], &[&of_conda(packages)], directory.path());
    let cluster = Cluster::start(plan).await;

    let cases = cases_of(list)
        .into_iter()
        .filter(|case| by_profile(case.fields["needs_libraries"] != true, true))
        .step_by(by_profile(4, 1));
    check(cluster.any(), cases.collect()).await;
}

#[test]
async fn forgers_fail_in_containers() {
    let cluster = SharedCluster::with_containers().await;
    check(cluster.any(), cases_of(FORGERS)).await;
}

#[test]
async fn honest_programs_pass_in_containers() {
    let cluster = SharedCluster::with_containers().await;
    check(cluster.any(), cases_of(HONEST)).await;
}

#[test(needs = landlock())]
async fn forgers_fail_on_native_nodes() {
    check_natively(FORGERS).await;
}

#[test(needs = landlock())]
async fn honest_programs_pass_on_native_nodes() {
    check_natively(HONEST).await;
}
