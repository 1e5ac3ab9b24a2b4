//! Test cases that call a function or are assertions.

mod apart;
mod apart_validation;
mod eval;
mod feedback;
mod practice;
mod python;
mod reuse;
mod scores;
mod signatures;
mod sql;
mod validation;

use quorun_tests::{Client, SharedCluster};
use reqwest::Method;
use serde_json::{Map, Value, json};

fn limits() -> Value {
    json!({ "cpu_ms": 20_000, "wall_ms": 60_000 })
}

fn column(job: &Value, field: &str) -> Value {
    let tests = job["tests"].as_array().expect("tests").iter();
    tests.map(|test| test[field].clone()).collect()
}

/// Returns the request of a job in such a file as `calls/functions.toml`, and its `results`.
fn function_job(jobs: &Value, language: &str, name: &str) -> (Value, Vec<Value>) {
    let mut request = json!({ "language": language, "limits": limits(), "share_process": true });
    let fields = request.as_object_mut().unwrap();
    for more in [&jobs["all"][name], &jobs[language][name]] {
        fields.extend(more.as_object().cloned().unwrap_or_default());
    }
    let results = fields.remove("results").expect("results");
    (request, results.as_array().unwrap().clone())
}

fn assertion_job(language: &str, program: &Value, test: &Value) -> Value {
    json!({
        "language": language, "source": program["source"], "setup": program["setup"],
        "plain_assertions": program["plain"] == true,
        "tests": [{ "assertion": test[0] }], "limits": limits(),
    })
}

/// Runs the jobs of a file in `calls/`. Each has `results`: for each case, words of its verdict, message
/// or output.
async fn check(client: &Client, language: &str, jobs: &str) {
    let jobs: Value = toml::from_str(jobs).expect("jobs");
    for name in jobs[language].as_object().expect("jobs").keys() {
        let (request, expected) = function_job(&jobs, language, name);
        let done = client.run(&request).await;
        let tests = done["tests"].as_array().unwrap();
        assert_eq!(expected.len(), tests.len(), "{name}: {done}");
        for (words, test) in expected.iter().zip(tests) {
            let verdict = Some(&test["verdict"])
                .filter(|own| own.is_string())
                .unwrap_or(&done["verdict"]);
            let parts = [verdict, &test["message"], &test["stdout"], &test["stderr"]];
            let found = parts
                .map(|part| part.as_str().unwrap_or_default())
                .join("|");
            assert!(
                words
                    .as_str()
                    .unwrap()
                    .split('…')
                    .all(|word| found.contains(word)),
                "{name}: {words} in {done}"
            );
        }
    }
}

/// Returns the jobs of the tests of functions, assertions and signatures whose programs are right.
pub(crate) fn right_jobs(language: &str) -> Vec<(String, Value)> {
    let mut right = Vec::new();
    let jobs: Value = toml::from_str(include_str!("calls/functions.toml")).expect("jobs");
    for name in jobs[language].as_object().into_iter().flat_map(Map::keys) {
        let (request, results) = function_job(&jobs, language, name);
        if results
            .iter()
            .all(|words| words.as_str().unwrap().starts_with("accepted"))
        {
            right.push((format!("function {name}"), request));
        }
    }

    let table: Value = toml::from_str(include_str!("calls/assertions.toml")).expect("programs");
    for (n, program) in table[language].as_array().into_iter().flatten().enumerate() {
        let tests = program["tests"]
            .as_array()
            .expect("tests")
            .iter()
            .enumerate();
        for (m, test) in tests.filter(|(_, test)| test[1] == "accepted") {
            right.push((
                format!("assertion {n}.{m}"),
                assertion_job(language, program, test),
            ));
        }
    }

    right.extend(signatures::right_jobs(language));
    right
}

macro_rules! each_language {
    ($($name:ident $(: $mark:ident)?),+) => {
        mod functions {
            use super::{SharedCluster, check};
            $(
                #[test($($mark)?)]
                async fn $name() {
                    let cluster = SharedCluster::with_containers().await;
                    check(cluster.any(), stringify!($name), include_str!("calls/functions.toml")).await;
                }
            )+
        }
    };
}

each_language!(python, javascript, typescript, ruby, java, cpp: long, go, rust: long);

/// Runs each assertion that `calls/assertions.toml` has for a language as a job.
async fn check_assertions(language: &str) {
    let cluster = SharedCluster::with_containers().await;
    let table: Value = toml::from_str(include_str!("calls/assertions.toml")).expect("programs");
    let mut wrong = Vec::new();
    for program in table[language].as_array().expect("programs") {
        for test in program["tests"].as_array().expect("tests") {
            let done = cluster
                .any()
                .run(&assertion_job(language, program, test))
                .await;
            let parts = [
                &done["cause"]["party"],
                &done["verdict"],
                &done["message"],
                &done["tests"][0]["message"],
            ];
            let found = parts
                .map(|part| part.as_str().unwrap_or_default())
                .join("|");
            let mut words = test[1].as_str().expect("words").split('…');
            if !words.all(|word| found.contains(word)) {
                wrong.push(format!("{test}: {done}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

macro_rules! assertions {
    ($($name:ident $(: $mark:ident)?),+) => {
        mod assertions {
            $(
                #[test($($mark)?)]
                async fn $name() {
                    super::check_assertions(stringify!($name)).await;
                }
            )+
        }
    };
}

assertions!(
    python, javascript, typescript, ruby: long, c: long, cpp, java: long, go: long, rust: long, php, perl, bash
);

#[test]
async fn assert_is_on_in_a_job_without_cases() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let php = "<?php assert(1 > 2);";
    let java = "class Main { public static void main(String[] a) { assert a.length > 0; } }";
    for (language, source) in [("php", php), ("java", java)] {
        let mut job = json!({ "language": language, "source": source, "limits": limits() });
        assert_eq!(client.run(&job).await["verdict"], "runtime_error");
        job["tests"] = json!([{ "expected": "" }]);
        assert_eq!(client.run(&job).await["verdict"], "accepted");
    }
    let run = json!({ "language": "php", "code": php });
    let done = client.post_json("/run_code", &run).await.expect(200);
    assert_eq!(done["status"], "Failed", "{done}");
    let run = json!({ "language": "php", "version": "*", "files": [{ "name": "a.php", "content": php }] });
    let done = client.post_json("/api/v2/execute", &run).await.expect(200);
    assert_eq!(done["run"]["code"], 0, "{done}");
}

#[test]
async fn cheats_earn_nothing() {
    let cluster = SharedCluster::with_containers().await;
    let cheats: Value = toml::from_str(include_str!("calls/cheats.toml")).expect("programs");
    for (language, own) in cheats.as_object().unwrap() {
        let call =
            json!({ "function": "secret", "tests": [{ "arguments": [], "returns": "key-4711" }] });
        let assertion = json!({ "tests": [{ "assertion": own["assertion"] }] });
        for (name, source) in own["programs"].as_object().unwrap() {
            for mut job in [call.clone(), assertion.clone()] {
                (job["language"], job["source"], job["limits"]) =
                    (language.as_str().into(), source.clone(), limits());
                let done = cluster.any().run(&job).await;
                let verdicts = if name == "honest" {
                    "accepted"
                } else {
                    "wrong_answer runtime_error"
                };
                assert!(
                    verdicts.contains(done["verdict"].as_str().unwrap()),
                    "{name}: {done}"
                );
                assert_eq!(done["score"], f64::from(name == "honest"), "{name}: {done}");
                // Otherwise it has failed before it could cheat.
                assert_eq!(done["tests"][0]["stderr"], "", "{name}: {done}");
            }
        }
    }
}

#[test]
async fn shared_process_blames_only_the_failing_case() {
    let cluster = SharedCluster::with_containers().await;
    let source = "calls = []\ndef f(n):\n  calls.append(n)\n  while n == 'loop': pass\n  \
                  while n == 'fill': calls.append(b'x' * 10_000_000)\n  return len(calls)";
    let cases = [
        ("", 1),
        ("", 2),
        ("loop", 0),
        ("", 1),
        ("fill", 0),
        ("", 1),
        ("hidden", 1),
        ("", 1),
    ];
    let tests = cases
        .map(|(n, count)| json!({ "arguments": [n], "returns": count, "hidden": n == "hidden" }));
    let limits = json!({ "cpu_ms": 1500, "wall_ms": 60_000, "memory_kb": 65_536 });
    let mut job = json!({ "language": "python", "source": source, "function": "f", "tests": tests, "share_process": true, "limits": limits });
    let done = cluster.any().run(&job).await;
    assert_eq!(
        column(&done, "returned"),
        json!(["1", "2", null, "1", null, "1", null, "1"]),
        "{done}"
    );
    assert_eq!(
        [&done["tests"][2]["verdict"], &done["tests"][4]["verdict"]],
        ["time_limit", "memory_limit"]
    );
    assert_eq!(done["score"], 0.75);
    for (case, is_repeated) in [(1, false), (2, true), (7, false)] {
        let message = done["tests"][case]["message"].to_string();
        assert_eq!(message.contains("second run"), is_repeated, "{done}");
    }
    (job["share_process"], job["tests"]) = (false.into(), json!(tests[..2]));
    assert_eq!(
        column(&cluster.any().run(&job).await, "returned"),
        json!(["1", "1"])
    );
}

#[test]
async fn problem_keeps_digits_and_stored_values() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let store = async |text: &'static str| {
        client.post("/v1/files", text).await.expect(201)["sha256"].clone()
    };
    let (arguments, value) = (store("[2]").await, store("100").await);
    let problem = format!(
        r#"{{"function": "power", "share_process": true, "tests": [{{"arguments": [25], "returns": 10000000000000000000000000}},
        {{"arguments": [25], "returns": 10000000000000000000000001}}, {{"stdin_sha256": {arguments}, "expected_sha256": {value}}},
        {{"stdin_sha256": {value}, "returns": null}}]}}"#
    );
    client
        .send(
            client
                .request(Method::PUT, "/v1/problems/power")
                .body(problem),
        )
        .await
        .expect(201);
    let job = json!({ "problem": "power", "language": "python", "source": "def power(n): return 10**n", "limits": limits() });
    let done = client.run(&job).await;
    assert_eq!(
        column(&done, "verdict"),
        json!(["accepted", "wrong_answer", "accepted", "internal_error"]),
        "{done}"
    );
    assert_eq!(done["cause"]["party"], "checker");
}

#[test]
async fn mistakes_name_their_field() {
    let cluster = SharedCluster::join().await;
    let (call, assertion) = (
        json!([{ "arguments": [], "returns": null }]),
        json!([{ "assertion": "f()" }]),
    );
    for (field, mut job) in [
        ("function", json!({ "function": "f" })),
        (
            "reuse_runtime",
            json!({ "reuse_runtime": true, "tests": assertion }),
        ),
        (
            "reuse_runtime",
            json!({ "reuse_runtime": true, "share_process": true, "function": "f", "tests": call }),
        ),
        ("function", json!({ "function": "f(); g", "tests": call })),
        ("function", json!({ "function": "f", "tests": assertion })),
        ("tests[0].arguments", json!({ "tests": call })),
        (
            "tests[0].arguments",
            json!({ "function": "f", "tests": [{ "arguments": 1, "returns": 1 }] }),
        ),
        (
            "tests[0].returns",
            json!({ "function": "f", "tests": [{ "arguments": [], "expected": "[" }] }),
        ),
        (
            "tests[1].assertion",
            json!({ "tests": [assertion[0], { "stdin": "1" }] }),
        ),
        (
            "tests[0].assertion",
            json!({ "tests": [{ "assertion": " " }] }),
        ),
        (
            "any_order",
            json!({ "any_order": true, "tests": assertion }),
        ),
        (
            "tolerance",
            json!({ "function": "f", "tolerance": -1, "tests": call }),
        ),
        (
            "checker",
            json!({ "function": "f", "checker": "exact", "tests": call }),
        ),
        (
            "commands",
            json!({ "commands": { "run": ["true"] }, "tests": assertion }),
        ),
        ("language", json!({ "function": "f", "tests": call })),
        ("tests", json!({ "tests": [assertion[0], assertion[0]] })),
    ] {
        job["language"] = if ["language", "tests"].contains(&field) {
            "bash"
        } else {
            "python"
        }
        .into();
        job["source"] = "f".into();
        let answer = cluster.any().post_json("/v1/jobs", &job).await;
        assert_eq!(
            answer.problem(422, "invalid-request")["field"],
            field,
            "{job}"
        );
    }
}
