//! The oracle of poor hosts. It sends the right programs of the tests of functions, assertions,
//! signatures and frameworks, and cells, to native nodes with old or bare toolchains. Each must be
//! accepted, or else be refused or left without a score, with the remedy.
//!
//! A program that itself needs a library or a newer language is its author's matter. Each test
//! lists those, and the features that its toolchain lacks.

use std::path::Path;

use quorun_harness::{by_profile, landlock};
use quorun_tests::toolchains::{empty_venv, of_conda, program_behind};
use quorun_tests::{Client, Cluster, Plan};
use serde_json::{Value, json};

use super::{new_session, plan_with, run_in};
use crate::sandbox::{calls, class};

/// Each pair of cells runs in one session, which is restored between the two.
const CELLS: [(&str, &str, &str); 4] = [
    (
        "python",
        "import typing\nT = typing.TypeVar('T')\nId = typing.NewType('Id', int)\n\
         class Box(typing.Generic[T]):\n    __slots__ = ('n',)\n\
         def adder(n): return lambda m: n + m\nadd, box = adder(Id(4)), Box()\nbox.n = 3\n\
         try:\n    get_ipython()\nexcept NameError:\n    pass",
        "print(add(box.n))",
    ),
    (
        "javascript",
        "import os from 'os';\nconst add = (m) => 4 + m;",
        "console.log(add(3))",
    ),
    (
        "typescript",
        "const add = (m: number): number => 4 + m;",
        "console.log(add(3))",
    ),
    ("bash", "add() { echo $((4 + $1)); }", "add 3"),
];

const NESTED_TESTS: &str =
    "const { describe, it, test } = require('node:test'), assert = require('assert');
describe('outer', () => describe('inner', () => {
    it('first', () => assert.equal(require('./main').twice(1), 2));
    it('second', async (t) => { await t.test('part', () => {}); });
}));
test('last', () => {});";

/// Returns right programs of a language that the tests of containers do not have.
fn further_jobs(language: &str) -> Vec<(String, Value)> {
    let call = |source| json!({ "source": source, "function": "twice", "tests": [{ "arguments": [4], "returns": 8 }] });
    let unit = |source, name, test| json!({ "source": source, "unit_tests": { "files": [{ "name": name, "content": test }] } });
    let jobs = match language {
        "python" => vec![(
            "practice library",
            call("def twice(n): return sum(SortedList([n, n]))"),
        )],
        "javascript" => vec![
            (
                "runner in an assertion",
                json!({ "source": "const n = 1;", "tests": [{ "assertion": "require('node:test')('a', () => assert(n))" }] }),
            ),
            (
                "package of the tests",
                unit(
                    "// The test needs nothing of it.",
                    "main.test.js",
                    "require('absent-package');\nrequire('node:test')('a', () => {});",
                ),
            ),
            (
                "module as a script",
                unit(
                    "// The test needs nothing of it.",
                    "main.test.js",
                    "import test from 'node:test';\ntest('a', () => {});",
                ),
            ),
            (
                "syntax of modules",
                json!({ "source": "import os from 'os';\nawait os.EOL;" }),
            ),
            (
                "practice library",
                call("const twice = (n) => _.sum([n, n]);"),
            ),
            (
                "nested tests",
                unit(
                    "exports.twice = (n) => 2 * n;",
                    "main.test.js",
                    NESTED_TESTS,
                ),
            ),
        ],
        "typescript" => vec![
            (
                "modules of Node",
                json!({ "source": "import * as fs from 'fs';\nimport { Interface } from 'node:readline';\n\
                    let lines: Interface;\nconst name = (text) => text.trim();\n\
                    process.stdout.write(name(fs.readFileSync(0, 'utf8')));",
                    "tests": [{ "stdin": "7\n", "expected": "7" }] }),
            ),
            (
                "framework node",
                unit(
                    "export const twice = (n: number) => 2 * n;",
                    "main.test.ts",
                    "import { test } from 'node:test';\nimport { twice } from './main';\ntest('twice', () => { twice(1); });",
                ),
            ),
        ],
        "c" => vec![(
            "deep recursion",
            json!({ "source": "int down(int n) { volatile char b[100]; b[0] = 0; return n ? down(n - 1) + b[0] : 0; }\n\
                int main(void) { return down(200000); }" }),
        )],
        _ => Vec::new(),
    };
    Vec::from_iter(jobs.into_iter().map(|(name, mut job)| {
        job["language"] = json!(language);
        job["limits"] = json!({ "cpu_ms": 20_000, "wall_ms": 60_000 });
        (name.to_owned(), job)
    }))
}

/// Names of the programs by their fate.
#[derive(Default)]
struct Count {
    accepted: usize,
    without_score: Vec<String>,
    blamed: Vec<(String, Value)>,
}

impl Count {
    /// Adds the result of a program, or its refusal.
    fn add(&mut self, name: String, response: Value) {
        let text = format!(
            "{} {} {}",
            response["message"], response["detail"], response["tests"][0]["message"]
        );
        let has_remedy = ["install", "ulimit"].iter().any(|word| text.contains(word));
        let has_no_score = response["status"] == 422
            || response["verdict"] == "internal_error" && response["score"].is_null();
        if response["verdict"] == "accepted" {
            self.accepted += 1;
        } else if has_no_score && has_remedy {
            self.without_score.push(name);
        } else {
            self.blamed.push((name, response));
        }
    }

    async fn add_job(&mut self, client: &Client, name: String, job: &Value) {
        let mut response = client.post_json("/v1/jobs?wait=60", job).await.json();
        while matches!(response["state"].as_str(), Some("queued" | "running")) {
            let path = format!("/v1/jobs/{}?wait=60", response["id"].as_str().unwrap());
            response = client.get(&path).await.json();
        }
        self.add(name, response);
    }

    async fn add_cells(&mut self, client: &Client, (language, first, second): (&str, &str, &str)) {
        let runs = new_session(client).await;
        let mut run = run_in(
            client,
            &runs,
            json!({ "language": language, "code": first }),
        )
        .await;
        if run["verdict"] == "accepted" {
            // Other limits need another kernel, which restores the variables.
            let limits = json!({ "open_files": 200 });
            run = run_in(
                client,
                &runs,
                json!({ "language": language, "code": second, "limits": limits }),
            )
            .await;
            if run["stdout"] != "7\n" || run["restored"]["state"] != "full" {
                run["verdict"] = json!("not restored");
            }
        }
        self.add(format!("{language}: cells"), run);
    }
}

/// The programs that need a package, and so get no score with any of these toolchains.
const WITHOUT_PACKAGES: [&str; 15] = [
    // pytest and sortedcontainers
    "python: assertion 0.6",
    "python: framework pytest",
    "python: practice library",
    // one that does not exist
    "javascript: package of the tests",
    // Mocha, lodash and datastructures-js
    "javascript: framework mocha",
    "javascript: practice library",
    "javascript: signature priority_queues",
    "javascript: signature round_trip",
    "javascript: signature values",
    "typescript: signature round_trip",
    "typescript: signature values",
    // esbuild
    "javascript: assertion 0.2",
    "typescript: assertion 0.0",
    "typescript: assertion 0.1",
    "typescript: framework node",
];

/// The further programs that a toolchain does not accept.
struct Expected {
    /// Those that need a feature which it lacks.
    without_score: &'static [&'static str],
    /// Those that import a library or use a newer language themselves.
    own_matter: &'static [&'static str],
}

async fn check(plan: Plan, languages: &[&str], expected: Expected) {
    let cluster = Cluster::start(plan).await;
    let client = cluster.any();
    let mut count = Count::default();
    for language in languages {
        let mut jobs = calls::right_jobs(language);
        // The short form has the first program of each kind.
        if by_profile(true, false) {
            jobs.dedup_by_key(|(name, _)| name.split(' ').next().map(str::to_owned));
        }
        jobs.extend(class::oracle::right_jobs(language));
        jobs.extend(further_jobs(language));
        for (name, job) in jobs {
            count
                .add_job(client, format!("{language}: {name}"), &job)
                .await;
        }
        for cells in CELLS.into_iter().filter(|cells| cells.0 == *language) {
            count.add_cells(client, cells).await;
        }
    }

    let all_blamed = count.blamed.len();
    count
        .blamed
        .retain(|(name, _)| !expected.own_matter.contains(&name.as_str()));
    println!(
        "{} accepted, {} without a score, {} by their own needs, {} blamed",
        count.accepted,
        count.without_score.len(),
        all_blamed - count.blamed.len(),
        count.blamed.len()
    );
    let blamed = count
        .blamed
        .iter()
        .map(|(name, response)| format!("{name}: {:.2500}\n", response.to_string()));
    assert!(count.blamed.is_empty(), "{}", String::from_iter(blamed));
    let is_expected = |name: &str| {
        [&WITHOUT_PACKAGES[..], expected.without_score]
            .concat()
            .contains(&name)
    };
    count.without_score.retain(|name| !is_expected(name));
    assert_eq!(
        count.without_score, [""; 0],
        "these should have been accepted"
    );
}

/// Checks the toolchains of conda-forge, with Python in an empty virtual environment.
async fn check_packages(packages: &[&str], languages: &[&str], expected: Expected) {
    let directory = tempfile::tempdir().unwrap();
    let bin = of_conda(packages);
    let venv = empty_venv(&bin.join("python3"), directory.path());
    check(
        plan_with(languages, &[&venv, &bin], directory.path()),
        languages,
        expected,
    )
    .await;
}

/// The oldest toolchains that Quorun supports.
pub(super) const OLDEST: [&str; 3] = ["python=3.9", "nodejs=18", "typescript=5"];
const SCRIPTS: [&str; 4] = ["python", "javascript", "typescript", "bash"];

#[test(needs = landlock())]
async fn oldest_python_and_node() {
    let expected = Expected {
        without_score: &["javascript: module as a script", "typescript: cells"],
        // It uses `t.assert` of Node 22.
        own_matter: &["javascript: assertion 0.4"],
    };
    check_packages(&OLDEST, &SCRIPTS, expected).await;
}

#[test(long, needs = landlock())]
async fn newest_python_and_node() {
    let expected = Expected {
        without_score: &[],
        own_matter: &[],
    };
    check_packages(&["python", "nodejs", "typescript"], &SCRIPTS, expected).await;
}

#[test(long, needs = landlock())]
async fn python_3_10_and_java_17() {
    let expected = Expected {
        without_score: &["java: framework junit"],
        own_matter: &[],
    };
    check_packages(
        &["python=3.10", "openjdk=17"],
        &["python", "java"],
        expected,
    )
    .await;
}

#[test(long, needs = landlock())]
async fn lowered_hard_limits() {
    let directory = tempfile::tempdir().unwrap();
    let venv = empty_venv(Path::new("python3"), directory.path());
    let languages = ["python", "c"];
    let plan = plan_with(&languages, &[&venv], directory.path()).program(program_behind(
        "ulimit -s 8192 -n 1024 -c 0; exec",
        directory.path(),
    ));
    let expected = Expected {
        without_score: &["c: deep recursion"],
        own_matter: &[],
    };
    check(plan, &languages, expected).await;
}
