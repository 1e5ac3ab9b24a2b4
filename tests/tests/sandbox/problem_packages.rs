//! Problems: packages that are imported, their reference solutions, and submissions that name them.

use std::path::{Path, PathBuf};

use quorun_tests::{Answer, Client, Cluster, Engine, Executor, Plan, SharedCluster};
use reqwest::Method;
use serde_json::{Value, json};

use crate::cluster::jobs::cli::{err, out, quorun};

/// Packages that together have every type of problem of the format.
fn packages() -> Vec<PathBuf> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("problems");
    let entries = std::fs::read_dir(directory).expect("the problems");
    let packages = entries.map(|entry| entry.expect("a problem").path());
    let mut packages: Vec<PathBuf> = packages.collect();
    packages.sort();
    assert!(packages.len() >= 10, "{packages:?}");
    packages
}

#[test(long)]
async fn reference_solutions_get_the_verdicts_of_their_packages() {
    Engine::find().await;
    let cluster = Cluster::start(Plan::new(Executor::Docker).nodes(1).slots(6)).await;
    let url = cluster.any().url();
    let home = tempfile::tempdir().expect("a directory");
    for (n, package) in packages().iter().enumerate() {
        let package = package.to_str().expect("a name");
        let run = async |command, more: &[&str]| {
            let args = [&["problem", command, package, "--url", url][..], more].concat();
            quorun(home.path(), &args).await
        };
        // The verdicts are the same if test cases run at the same time.
        let both = ["1", "3"];
        let in_turn = [both[n % 2]];
        for &parallel in quorun_harness::by_profile(&in_turn[..], &both[..]) {
            let pushed = run("push", &["--parallel", parallel]).await;
            assert_eq!(
                pushed.status.code(),
                Some(0),
                "{}{}",
                out(&pushed),
                err(&pushed)
            );
            let verified = run("verify", &[]).await;
            let table = out(&verified);
            assert_eq!(verified.status.code(), Some(0), "{table}{}", err(&verified));
            assert!(!table.contains("not judged"), "{table}");
        }
    }
}

/// A package that a test writes, with a cluster that judges it.
struct Workbench {
    cluster: Cluster,
    directory: tempfile::TempDir,
}

impl Workbench {
    async fn start() -> Self {
        Engine::find().await;
        let cluster = Cluster::start(Plan::new(Executor::Docker).nodes(1).slots(2)).await;
        let own = Self {
            cluster,
            directory: tempfile::tempdir().expect("a directory"),
        };
        for number in ["1", "2"] {
            own.write(&format!("data/secret/{number}.in"), number);
            own.write(&format!("data/secret/{number}.ans"), number);
        }
        own
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        let path = self.directory.path().join(name);
        std::fs::create_dir_all(path.parent().expect("a directory")).expect("a directory");
        std::fs::write(path, content).expect("a file");
    }

    /// Pushes the package, and returns the job of a submission in Bash.
    async fn judge(&self, source: &str) -> Value {
        self.expect("push --time-limit 1", 0, &[]).await;
        let job = json!({ "problem": "p", "language": "bash", "source": source });
        self.cluster.any().run(&job).await
    }

    /// Runs a command that must exit with `code`, and print each of the `texts`.
    async fn expect(&self, command: &str, code: i32, texts: &[&str]) {
        let mut args = vec!["problem"];
        args.extend(command.split(' '));
        let package = self.directory.path().to_str().expect("a name");
        args.extend([package, "--name", "p", "--url", self.cluster.any().url()]);
        let ended = quorun(self.directory.path(), &args).await;
        let printed = format!("{}{}", out(&ended), err(&ended));
        assert_eq!(ended.status.code(), Some(code), "{command}: {printed}");
        for text in texts {
            assert!(printed.contains(text), "{text} is not in {printed}");
        }
    }
}

#[test]
async fn push_sets_limits_within_the_maxima() {
    let bench = Workbench::start().await;
    bench.write("problem.yaml", "limits: {time_limit: 1, output: 64}");
    bench.write("output_validators/v/build", "echo 'exit 42' > run");
    bench.write("submissions/accepted/a.sh", "echo anything");
    let stored = async || {
        bench
            .cluster
            .any()
            .get("/v1/problems/p?include=content")
            .await
            .expect(200)["content"]
            .clone()
    };
    bench.expect("push", 2, &["at most 4096", "--output"]).await;
    bench.write(
        "problem.yaml",
        "limits: {time_limit: 1, validation_time: 60}",
    );
    bench
        .expect("push", 0, &["checker.limits.cpu_ms is lowered"])
        .await;
    let problem = stored().await;
    assert_eq!(problem["limits"]["memory_kb"], 2048 << 10);
    assert_eq!(problem["checker"]["limits"]["cpu_ms"], 20_000);
    bench.expect("verify", 0, &["1 of 1 solutions"]).await;
    bench.write("README.md", "Print anything.");
    let readme = format!("{}/README.md", bench.directory.path().display());
    bench.expect("push --output 64", 2, &["at most 4096"]).await;
    bench
        .expect(
            &format!("push --memory 100 --wall 7 --code 3 --validator-time 4 --statement {readme}"),
            0,
            &[],
        )
        .await;
    let problem = stored().await;
    assert_eq!(problem["limits"]["memory_kb"], 100 << 10);
    assert_eq!(problem["limits"]["wall_ms"], 7000);
    assert_eq!(problem["limits"]["stack_kb"], 100 << 10);
    assert_eq!(problem["source_kb"], 3);
    assert_eq!(problem["statement"], "Print anything.");
    assert_eq!(problem["checker"]["limits"]["cpu_ms"], 4000);
}

#[test]
async fn verify_reports_inputs_margins_and_unjudged_solutions() {
    let bench = Workbench::start().await;
    let margins = "{ac_to_time_limit: 50, time_limit_to_tle: 10}";
    bench.write(
        "problem.yaml",
        format!("problem_format_version: 2025-09\nlimits: {{time_multipliers: {margins}}}"),
    );
    bench.write(
        "data/secret/test_group.yaml",
        "input_validator_args: {most: ['1']}",
    );
    bench.write(
        "input_validators/most.sh",
        "(($(cat) <= $1)) && exit 42; echo too large",
    );
    bench.write("include/python3/main.py", "import own\nprint(input())");
    for (directory, seconds) in [("accepted", 0.05), ("time_limit_exceeded", 0.9)] {
        let source = format!(
            "from time import process_time as t\nend = t() + {seconds}\nwhile t() < end: pass"
        );
        bench.write(&format!("submissions/{directory}/own.py"), source);
    }
    bench.write("submissions/accepted/latin.sh", b"cat # \xe9\xe8");
    bench.write("submissions/accepted/other.dart", "1");
    bench.write("submissions/rejected/late.sh", "echo 0");
    bench.write(
        "submissions/submissions.yaml",
        "rejected/late.sh: {secret/2: {permitted: AC}}",
    );
    bench.expect("push --time-limit 0.6", 0, &[]).await;
    let texts = [
        "most.sh rejects data/secret/2.in: too large",
        "accepts 1 of 2 inputs",
        "the limit of 600 ms should be 50 times that",
        "it should take 10 times the limit",
        "WA in secret/2",
        "3 of 4 solutions are judged as expected; 1 more could not be judged",
    ];
    bench.expect("verify", 1, &texts).await;
    bench.expect("verify --only most", 1, &[]).await;
    bench
        .expect("verify --only .dart", 1, &["no language dart"])
        .await;
    bench.expect("verify --only accepted/own", 0, &[]).await;
    bench
        .expect("verify --only accepted/own --strict", 1, &[])
        .await;
    let listed = bench.cluster.any().get("/v1/problems").await.expect(200);
    assert_eq!(listed["problems"].as_array().map(Vec::len), Some(1));
}

#[test]
async fn legacy_settings_score_as_in_problemtools() {
    let bench = Workbench::start().await;
    bench.write("problem.yaml", "type: scoring");
    for (settings, points) in [
        ("grader_flags: max", 10.0),
        ("grader_flags: avg", 5.0),
        ("reject_score: 3", 13.0),
        ("reject_score: -4", 6.0),
        ("reject_score: -40", 0.0),
    ] {
        bench.write(
            "data/secret/testdata.yaml",
            format!("accept_score: 10\n{settings}"),
        );
        assert_eq!(bench.judge("echo 1").await["points"], points, "{settings}");
    }
    bench.write(
        "problem.yaml",
        "{type: scoring, validation: custom score, grading: {objective: min}}",
    );
    bench.write(
        "output_validators/v.sh",
        "grep . > $3/score.txt && exit 42; exit 43",
    );
    let (low, high) = (bench.judge("echo 3").await, bench.judge("echo 50").await);
    assert_eq!([&low["points"], &high["points"]], [6.0, 100.0]);
    assert!(low["score"].as_f64() > high["score"].as_f64());
    assert_eq!(bench.judge("true").await["score"], 0.0);
}

#[test]
async fn ignoring_samples_ignores_no_secret_case() {
    let bench = Workbench::start().await;
    bench.write("problem.yaml", "type: pass-fail");
    bench.write("data/sample/1.in", "5");
    bench.write("data/sample/1.ans", "6");
    bench.write(
        "data/testdata.yaml",
        "on_reject: continue\ngrader_flags: ignore_sample",
    );
    assert_eq!(bench.judge("cat").await["verdict"], "accepted");
    assert_eq!(bench.judge("echo 2").await["verdict"], "wrong_answer");
}

#[test]
async fn custom_grader_decides_points_and_verdict() {
    let bench = Workbench::start().await;
    bench.write("problem.yaml", "type: scoring");
    bench.write(
        "data/secret/testdata.yaml",
        "{grading: custom, grader_flags: times 7, range: 0 14}",
    );
    bench.write("graders/g.sh", "echo AC $(($(grep -c AC) * $2))");
    let job = bench.judge("echo 1").await;
    assert_eq!(
        [&job["points"], &job["groups"][0]["points"], &job["score"]],
        [7.0, 7.0, 0.5],
        "{job}"
    );
    bench.write("graders/g.sh", "echo AC 15");
    assert_eq!(bench.judge("cat").await["cause"]["party"], "grader");
    bench.write("problem.yaml", "type: pass-fail");
    assert_eq!(bench.judge("echo 1").await["verdict"], "accepted");
    bench.write("graders/g.sh", "echo WA 0");
    assert_eq!(bench.judge("cat").await["verdict"], "wrong_answer");
    for broken in ["echo AC 1; exit 1", "echo AC", "echo JE 0"] {
        bench.write("graders/g.sh", broken);
        let job = bench.judge("cat").await;
        assert_eq!(
            [&job["verdict"], &job["cause"]["party"]],
            ["internal_error", "grader"]
        );
        assert!(job["score"].is_null(), "{job}");
    }
}

#[test]
async fn packages_use_pypy_and_cpp23() {
    let bench = Workbench::start().await;
    bench.write("problem.yaml", "languages: python3 cpp");
    bench.write(
        "include/python3/below/main.py",
        "import __pypy__\nprint(input())",
    );
    bench.write("submissions/accepted/a.py", "pass");
    bench.write(
        "include/cpp/main.cpp",
        "#include <cstdio>\nint main() { putchar(getchar()); }",
    );
    bench.write(
        "submissions/accepted/a.cc",
        "static_assert(__cplusplus > 202002);",
    );
    bench.expect("push --time-limit 2", 0, &[]).await;
    bench.expect("verify", 0, &["2 of 2 solutions"]).await;
    bench
        .expect("verify --only .py --language python3=python", 1, &["RTE"])
        .await;
}

#[test]
async fn verify_only_warns_of_permitted_failures() {
    let bench = Workbench::start().await;
    bench.write("problem.yaml", "type: scoring");
    bench.write("submissions/accepted/a.sh", "echo 1");
    bench.expect("push --time-limit 1", 0, &[]).await;
    bench.expect("verify", 1, &["WA in secret/2"]).await;
    bench.write(
        "data/secret/testdata.yaml",
        "grader_flags: accept_if_any_accepted",
    );
    bench
        .expect("verify", 0, &["WA in secret/2, which grader_flags permits"])
        .await;
    bench.expect("verify --strict", 1, &[]).await;
    bench.write("data/secret/testdata.yaml", "grader_flags: first_error");
    bench.write("data/testdata.yaml", "grader_flags: always_accept");
    bench.expect("verify", 0, &["permits"]).await;
}

#[test]
async fn case_of_several_groups_runs_once() {
    let cluster = SharedCluster::join().await;
    let case = |group: &str, stdin: &str| json!({ "group": group, "name": format!("{group}{stdin}"), "stdin": stdin });
    let problem = json!({
        "checker": { "type": "program", "protocol": "kattis", "language": "bash", "source": "echo 5 > $3/score.txt; exit 42" },
        "groups": [
            { "name": "a", "points": 10, "aggregation": "pass_fail" },
            { "name": "b", "points": 30 },
            { "name": "c", "points": 10, "checker_args": ["strict"] },
        ],
        "tests": [case("a", "1"), case("b", "1"), { "group": "b", "stdin": "1" }, case("b", "2"), case("c", "1")],
    });
    put(cluster.any(), "subtasks", &problem).await.expect(201);
    let job = json!({ "problem": "subtasks", "language": "bash", "source": "date +%s%N" });
    let job = cluster.any().run(&job).await;
    let tests = &job["tests"];
    let reused = [1, 2, 3, 4].map(|n: usize| tests[n]["stdout"] == tests[0]["stdout"]);
    assert_eq!(reused, [true, false, false, false], "{job}");
    assert_eq!(tests[1]["name"], "b1");
    assert_eq!(job["groups"][1]["points"], 15.0, "{job}");
}

async fn put(client: &Client, name: &str, problem: &Value) -> Answer {
    let request = client.request(Method::PUT, &format!("/v1/problems/{name}"));
    client.send(request.json(problem)).await
}

#[test]
async fn source_limit_counts_stored_files() {
    let shared = SharedCluster::join().await;
    let client = shared.any();
    let problem = json!({ "tests": [{ "expected": "" }], "source_kb": 1 });
    put(client, "short", &problem).await.expect(201);

    for (size, status) in [(1024, 200), (1025, 413)] {
        let upload = client.request(Method::POST, "/v1/files");
        let stored = client.send(upload.body("#".repeat(size))).await.expect(201);
        let files = json!([{ "name": "main.sh", "sha256": stored["sha256"] }]);
        let job = json!({ "problem": "short", "language": "bash", "files": files });
        client
            .post_json("/v1/jobs?wait=60", &job)
            .await
            .expect(status);
    }
}

#[test]
async fn submission_is_judged_by_the_problem_that_it_names() {
    let (shared, others) = (SharedCluster::join().await, SharedCluster::join().await);
    let client = shared.any();
    let sum = |expected: &str| {
        json!({
            "title": "Sum", "tests": [
                { "name": "a", "stdin": "1 2", "expected": expected, "files": [{ "name": "f", "content": "x" }] },
                { "name": "b", "stdin": "3 4", "expected": "7", "args": ["z"] },
            ],
            "limits": { "cpu_ms": 1000 }, "time_factors": { "python": 3 }, "languages": ["python3", "c"],
            "included": { "python": [{ "name": "help.py", "content": "WORD = 'included'" }] }, "source_kb": 1,
        })
    };
    let stored = put(client, "sum", &sum("3")).await.expect(201);
    assert_eq!(
        (&stored["version"], &stored["tests"]),
        (&json!(1), &json!(2))
    );
    assert_eq!(
        put(client, "sum", &sum("3")).await.expect(200)["version"],
        1
    );

    let source = "import os, sys, help\n\
                  assert help.WORD == 'included' and os.path.exists('f') == (len(sys.argv) == 1)\n\
                  print(sum(map(int, input().split())))";
    let job = json!({ "problem": "sum", "language": "python", "source": source });
    let done = client.run(&job).await;
    assert_eq!(done["verdict"], "accepted", "{done}");
    assert_eq!(done["tests_total"], 2);
    let path = format!(
        "/v1/jobs/{}?include=tests,submission",
        done["id"].as_str().expect("an id")
    );
    let whole = client.get(&path).await.expect(200);
    assert_eq!(whole["tests"][1]["stdin"], "3 4", "{whole}");
    assert_eq!(whole["submission"]["problem"], "sum");
    assert_eq!(whole["submission"]["limits"]["cpu_ms"], 3000);
    assert_eq!(whole["submission"]["tests"], Value::Null);

    // A new version is for new jobs.
    assert_eq!(
        put(client, "sum", &sum("4")).await.expect(200)["version"],
        2
    );
    assert_eq!(client.run(&job).await["verdict"], "wrong_answer");

    for (change, status, kind, field) in [
        (
            json!({ "language": "bash" }),
            422,
            "invalid-request",
            "language",
        ),
        (json!({ "stdin": "1" }), 422, "invalid-request", "stdin"),
        (
            json!({ "problem": "none" }),
            404,
            "unknown-problem",
            "problem",
        ),
        (
            json!({ "source": "#".repeat(2000) }),
            413,
            "too-large",
            "source",
        ),
    ] {
        let mut job = job.clone();
        for (name, value) in change.as_object().expect("fields") {
            job[name] = value.clone();
        }
        let problem = client
            .post_json("/v1/jobs", &job)
            .await
            .problem(status, kind);
        assert_eq!(problem["field"], field, "{problem}");
    }
    let foreign = others.any().post_json("/v1/jobs", &job).await;
    foreign.problem(404, "unknown-problem");

    assert_eq!(client.delete("/v1/problems/sum").await.status, 204);
    client
        .get("/v1/problems/sum")
        .await
        .problem(404, "unknown-problem");
    let listed = client.get("/v1/problems").await.expect(200);
    assert_eq!(listed["problems"], json!([]));
}

#[test]
async fn test_data_of_a_problem_is_stored_once() {
    let shared = SharedCluster::join().await;
    let client = shared.any();
    let numbers = "7 ".repeat(200_000);
    let request = client.request(Method::POST, "/v1/files");
    let stored = client.send(request.body(numbers)).await.expect(201);
    let tests = json!([{ "stdin_sha256": stored["sha256"], "expected": "1400000" }]);
    put(client, "large", &json!({ "tests": tests }))
        .await
        .expect(201);
    let job = json!({ "problem": "large", "language": "python", "source": "print(sum(map(int, input().split())))" });
    let done = client.run(&job).await;
    assert_eq!(done["verdict"], "accepted", "{done}");

    let missing = json!([{ "stdin_sha256": "ab".repeat(32), "expected": "" }]);
    let problem = put(client, "lost", &json!({ "tests": missing })).await;
    let problem = problem.problem(404, "unknown-file");
    assert_eq!(problem["field"], "tests[0].stdin_sha256");
    let wrong = json!({ "tests": [{ "expected": "" }], "time_factors": { "c": 0 } });
    let problem = put(client, "lost", &wrong)
        .await
        .problem(422, "invalid-request");
    assert_eq!(problem["field"], "time_factors.c");
}

#[test]
async fn problem_says_what_its_nodes_need() {
    let shared = SharedCluster::join().await;
    let client = shared.any();
    let problem = json!({ "tests": [{ "expected": "" }], "requires": ["quantum"] });
    put(client, "rare", &problem).await.expect(201);
    let stored = client.get("/v1/problems/rare?include=content").await;
    let content = stored.expect(200)["content"].clone();
    assert_eq!(content["requires"], problem["requires"], "{content}");
    let job =
        json!({ "problem": "rare", "language": "bash", "source": "true", "requires": ["gpu"] });
    let id = client.submit(&job).await;
    let reason = client.job(&id).await["waiting_for"].clone();
    let reason = reason.as_str().expect("a reason");
    assert!(reason.contains("gpu and quantum"), "{reason}");
    client.delete(&format!("/v1/jobs/{id}")).await.expect(200);

    let wrong = json!({ "tests": [{ "expected": "" }], "requires": ["a b"] });
    let problem = put(client, "rare", &wrong).await;
    let problem = problem.problem(422, "invalid-request");
    assert_eq!(problem["field"], "requires[0]");
}
