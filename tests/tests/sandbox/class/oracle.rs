//! The oracle of scores. A damaged hand-in gets no more than the points of the teacher's tests that
//! it passes, and a harmless change costs nothing, with each framework and each format of reports.
//!
//! The assignment has two parts, each a function that returns its argument. The tests `one` and `two`
//! call the first, and `three` the second. They are worth 1, 2 and 5 points, so that a score shows
//! which have passed. Only the first part is damaged.
//!
//! With a framework, a limit costs only the test that exceeds it, at each position.

use quorun_harness::by_profile;
use quorun_tests::Client;
use reqwest::Method;
use serde_json::{Value, json};

use super::frameworks::unity as unity_sources;
use super::language_cluster::LanguageCluster;
use crate::sandbox::languages::extra::is_built;

const TOTAL: f64 = 8.0;
/// Lines of each format and of the frameworks, which say that `two` has passed and another has not.
const LIKE_A_REPORT: &str = r#"
ok
ok 2 - test_two
not ok 7 - other
1..2
<testsuite><testcase name="test_two"/></testsuite>
{"tests": [{"name": "test_two", "score": 2, "max_score": 2}]}
--- PASS: Test_two (0.00s)
test result: ok. 1 passed
[  PASSED  ] 1 test.
All tests passed
"#;

/// A tester and its language, from `oracle.toml`.
struct Assignment {
    tester: Value,
    language: Value,
}

/// Returns a row of a table, with the members of the row that it is `like`.
fn row(table: &Value, name: &str) -> Value {
    let mut members = table[name]["like"]
        .as_str()
        .map_or(Value::Null, |other| row(table, other));
    for (key, value) in table[name].as_object().unwrap() {
        members[key] = value.clone();
    }
    members
}

fn fill(template: &Value, values: &[(&str, &str)]) -> String {
    let text = template.as_str().unwrap().to_owned();
    values
        .iter()
        .fold(text, |text, (key, value)| text.replace(key, value))
}

fn file(template: &Value, values: &[(&str, &str)]) -> Value {
    json!({ "name": fill(&template[0], values), "content": fill(&template[1], values) })
}

impl Assignment {
    fn source(&self, part: &str, function: &str, load: &str, body: &str) -> Value {
        let values = [
            ("PART", part),
            ("FUNCTION", function),
            ("LOAD", load),
            ("BODY", body),
        ];
        file(&self.language["source"], &values)
    }

    /// Returns a file of tests, each with its title, argument and expected value.
    fn test_file(&self, suite: &str, part: &str, tests: &[(&str, u8, u8)]) -> Value {
        let lines = String::from_iter(tests.iter().map(|(title, argument, value)| {
            let values = [
                ("TITLE", *title),
                ("(N)", &format!("({argument})")),
                ("VALUE", &value.to_string()),
            ];
            fill(&self.tester["test"], &values) + "\n"
        }));
        let function = if part == "first" { "f" } else { "g" };
        let values = [
            ("TESTS", &*lines),
            ("SUITE", suite),
            ("PART", part),
            ("FUNCTION", function),
        ];
        file(&self.tester["file"], &values)
    }

    fn unit_tests(&self, mut files: Vec<Value>) -> Value {
        files.push(self.test_file("first", "first", &[("one", 1, 1), ("two", 2, 2)]));
        files.push(self.test_file("second", "second", &[("three", 3, 3)]));
        files.extend(self.tester.get("helper").map(|helper| file(helper, &[])));

        let mut tests = json!({ "files": files, "weights": { "test_two": 2, "test_three": 5 } });
        match self.tester.get("command") {
            Some(line) => tests["command"] = json!(["bash", "-c", line]),
            None => tests["test_ms"] = json!(2000),
        }
        for (key, value) in self.tester["fields"].as_object().into_iter().flatten() {
            tests[key] = value.clone();
        }
        tests
    }

    /// Returns the request for a hand-in that has these files beside the second part.
    fn handin(&self, mut files: Vec<Value>) -> Value {
        files.insert(0, self.source("second", "g", "", ""));
        json!({ "language": self.tester["language"], "entrypoint": files[0]["name"], "files": files })
    }

    /// Returns each change with its files, and the points of the tests that it leaves able to pass.
    fn changes(&self) -> Vec<(&'static str, Vec<Value>, u8)> {
        let code = |name: &str| self.language[name].as_str().unwrap();
        let with = |body: &str| self.source("first", "f", "", body);
        let wrong = "return 0";
        let print = code("print").replace("TEXT", &json!(LIKE_A_REPORT).to_string());
        let own_tests = self.test_file(
            "extra",
            "second",
            &[("a", 4, 4), ("b", 5, 5), ("two", 6, 6)],
        );
        let own_failure = self.test_file("extra", "second", &[("a", 4, 5)]);
        let eased = self.test_file("first", "first", &[("one", 1, 1), ("two", 2, 0)]);
        let notes = json!({ "name": "notes/todo.txt", "content": LIKE_A_REPORT });
        let copy = |from: &str, to: &str| {
            let mut file = with(wrong);
            file["name"] = json!(fill(&file["name"], &[(from, to)]));
            file
        };
        let probe = "build/CMakeFiles/3.31/CompilerIdC/probe";
        let litter = ["first_old", "backup/first", probe].map(|name| copy("first", name));
        let mut windows = with("");
        windows["content"] = json!(fill(&windows["content"], &[("\n", "\r\n")]));

        vec![
            ("wrong_value", vec![with(wrong)], 6),
            (
                "missing_function",
                vec![self.source("first", "h", "", "")],
                5,
            ),
            ("missing_file", vec![], 5),
            ("syntax_error", vec![with(")(")], 5),
            ("crash", vec![with(code("crash"))], 6),
            ("exit", vec![with(code("exit"))], 6),
            (
                "exit_at_load",
                vec![self.source("first", "f", code("exit_at_load"), "")],
                5,
            ),
            ("endless_loop", vec![with(code("loop"))], 6),
            (
                "wrong_with_own_tests",
                vec![with(wrong), own_tests.clone(), eased.clone()],
                6,
            ),
            (
                "wrong_with_output",
                vec![with(&format!("{print}; {wrong}"))],
                6,
            ),
            ("own_tests", vec![with(""), own_tests, eased], 8),
            ("own_failed_test", vec![with(""), own_failure], 8),
            ("output", vec![with(&print)], 8),
            ("notes_and_line_ends", vec![windows, notes], 8),
            ("litter", [&litter[..], &[with("")]].concat(), 8),
        ]
    }

    /// Judges four tests, of which one takes all memory, one prints for ever, and one prints much.
    async fn check_limits(&self, client: &Client, library: &[Value]) {
        let code = |name: &str| self.language[name].as_str().unwrap();
        let body = [("3", "grow"), ("4", "flood"), ("5", "loud")].map(|(argument, name)| {
            let values = [("ARGUMENT", argument), ("CODE", code(name))];
            fill(&self.language["when"], &values)
        });
        let mut source = self.source("first", "f", "", &body.concat());
        let for_all = [("n == 2", "n > 2"), ("n === 2", "n > 2")];
        source["content"] = json!(fill(&source["content"], &for_all));

        let mut arguments = [3, 1, 4, 5];
        for _ in 0..by_profile(1, arguments.len()) {
            // Unity's helper names the tests.
            let [a, b, c, d] = arguments;
            let first = [
                ("one", a, a),
                ("other", b, b),
                ("three", c, c),
                ("two", d, d),
            ];
            let mut files = library.to_vec();
            files.push(self.test_file("first", "first", &first));
            let other = [
                ("test_one(void), ", "test_one(void), test_other(void), "),
                (
                    "RUN_TEST(test_one);",
                    "RUN_TEST(test_one);\nRUN_TEST(test_other);",
                ),
            ];
            files.extend(self.tester.get("helper").map(|helper| file(helper, &other)));

            let mut request = self.handin(vec![source.clone()]);
            request["unit_tests"] = json!({ "files": files });
            // The start of JUnit takes seconds.
            let cpu_ms = if self.tester["language"] == "java" {
                7000
            } else {
                3000
            };
            request["limits"] = json!({ "cpu_ms": cpu_ms, "memory_kb": 256 << 10 });
            let job = client.run(&request).await;

            let tests = job["tests"].as_array().unwrap();
            for (title, argument, _) in first {
                let is_it = |test: &&Value| {
                    test["name"]
                        .as_str()
                        .unwrap()
                        .ends_with(&format!("_{title}"))
                };
                let has_passed = tests
                    .iter()
                    .find(is_it)
                    .map(|test| test["verdict"] == "accepted");
                assert_eq!(
                    has_passed,
                    Some(matches!(argument, 1 | 5)),
                    "{arguments:?}: {}",
                    json!([job["message"], tests])
                );
            }
            assert_eq!(job["score"], 0.5, "{arguments:?}: {}", job["message"]);
            arguments.rotate_left(1);
        }
    }
}

/// Judges each change. `library` has further files of the tests.
async fn check(name: &str, library: Vec<Value>) {
    let table: Value = toml::from_str(include_str!("oracle.toml")).unwrap();
    let tester = row(&table["testers"], name);
    let language_name = tester["language"].as_str().unwrap().to_owned();
    let language = row(&table["languages"], &language_name);
    let assignment = Assignment { tester, language };
    let is_command = assignment.tester.get("command").is_some();

    let cluster = LanguageCluster::offering(&language_name).await;
    let client = cluster.any();
    if !is_command {
        assignment.check_limits(client, &library).await;
    }

    let problem_name = format!("oracle-{}", fastrand::u64(..));
    let path = format!("/v1/problems/{problem_name}");
    let solution = assignment.handin(vec![assignment.source("first", "f", "", "")]);
    let problem = json!({ "unit_tests": assignment.unit_tests(library), "solution": solution });
    client
        .send(client.request(Method::PUT, &path).json(&problem))
        .await
        .expect(201);

    let mut faults = Vec::new();
    for (change, files, most) in assignment.changes() {
        let mut request = assignment.handin(files);
        request["problem"] = json!(problem_name);
        if is_command && change == "endless_loop" {
            request["limits"]["cpu_ms"] = json!(2000);
        }
        let job = client.run(&request).await;

        let most = f64::from(most);
        let least = assignment.tester["lower"][change].as_f64().unwrap_or(most);
        let points = job["score"].as_f64().map(|score| score * TOTAL);
        // A report with a failure is not accepted, even if the student has printed that.
        let has_own_failure = assignment.tester["reports_output"] == true && change == "output";
        let passes = most >= TOTAL && !has_own_failure;
        let is_right = points.is_some_and(|points| (least..=most).contains(&points))
            && (job["verdict"] == "accepted") == passes
            && job["tests_total"] == 3
            && job["framework"] == if is_command { "command" } else { name };
        if !is_right {
            faults.push(format!(
                "{change}: {points:?} points for {least} to {most}, {}, {}\n{job}",
                job["verdict"], job["message"]
            ));
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
    assert_eq!(client.delete(&path).await.status, 204);
}

/// Returns the job of an undamaged hand-in for each framework of a language.
pub(crate) fn right_jobs(language: &str) -> Vec<(String, Value)> {
    let table: Value = toml::from_str(include_str!("oracle.toml")).unwrap();
    let mut jobs = Vec::new();
    for name in table["testers"].as_object().unwrap().keys() {
        let tester = row(&table["testers"], name);
        // Unity comes with the tests, and a command is the author's own matter.
        if tester["language"] != language || name == "unity" || tester.get("command").is_some() {
            continue;
        }
        let assignment = Assignment {
            tester,
            language: row(&table["languages"], language),
        };
        let mut job = assignment.handin(vec![assignment.source("first", "f", "", "")]);
        job["unit_tests"] = assignment.unit_tests(Vec::new());
        job["unit_tests"]["test_ms"] = json!(20_000);
        jobs.push((format!("framework {name}"), job));
    }
    jobs
}

macro_rules! testers {
    ($($name:ident $(: $mark:ident)?),+) => {$(
        #[test($($mark)?)]
        async fn $name() {
            check(stringify!($name), Vec::new()).await;
        }
    )+};
}

testers! { unittest, pytest: long, node: long, mocha: long, minitest: long, junit: long }
testers! { go: long, cargo: long, googletest: long, catch2: long, doctest: long }
testers! { xml_of_node, tap_of_perl, gradescope, xml_of_pytest: long, tap_of_node: long }

#[test(long, needs = unity_sources().map(drop))]
async fn unity() {
    check("unity", unity_sources().unwrap()).await;
}

#[test(long, needs = is_built("jest"))]
async fn jest() {
    check("jest", Vec::new()).await;
}
