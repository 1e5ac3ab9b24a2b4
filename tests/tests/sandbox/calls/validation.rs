//! What storing a problem proves, and that its fields take effect.

use quorun_tests::SharedCluster;
use serde_json::json;

use super::practice::{assert_has, callees, program, put, signature, whole, with};
use super::{column, limits};

#[test]
async fn each_value_comes_from_a_clean_process() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let source = "def f(x, seen=set()):\n seen.add(x)\n return len(seen)";
    let problem = json!({
        "function": "f", "share_process": true, "fill_expected": true, "keep_solution": true,
        "tests": [{ "arguments": [1] }], "solution": { "language": "python", "source": source },
    });
    put(client, "stateful", &problem).await.expect(201);
    let custom = json!({ "problem": "stateful", "custom_tests": [{ "arguments": [1] }, { "arguments": [2] }] });
    let done = client.run(&with(program("return 1"), &custom)).await;
    assert_eq!(column(&done, "expected"), json!(["1", "1"]), "{done}");
}

#[test]
async fn checker_must_reject_a_wrong_result() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let problem = |decision: &str| {
        let source = format!("import json, sys\ngot = json.load(open(sys.argv[2]))\n{decision}");
        json!({
            "tests": [{ "arguments": [1] }], "solution": program("return [0]"),
            "checker": { "type": "program", "language": "python", "source": source, "limits": limits() },
        })
    };
    let [untyped, typed] = callees("int", "int[]");
    for (callee, blind) in [(&untyped, "print('WRONG')"), (&typed, "[n] = got")] {
        let refused = put(client, "blind", &with(problem(blind), callee)).await;
        assert_eq!(refused.expect(422)["field"], "checker");
    }

    for (name, decision, is_proven) in [
        ("only-zero", "sys.exit(got != [0])", true),
        ("any-small", "sys.exit(got[0] > 1000)", true),
        ("any-other", "sys.exit(1 in got)", true),
        ("asserting", "assert got == [0]", false),
    ] {
        let stored = put(client, name, &with(problem(decision), &typed))
            .await
            .expect(201);
        assert_eq!(stored["warnings"].is_null(), is_proven, "{stored}");
    }

    let zeros = json!({
        "signature": signature("int", "int"), "solution": program("return 0"),
        "tests": [{ "arguments": [1], "returns": 0 }],
    });
    put(client, "zeros", &zeros).await.expect(201);
}

#[test]
async fn time_factor_applies_to_every_limit() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let job = json!({ "problem": "factored", "language": "bash", "source": "false", "stop_on_failure": true });
    let mut problem = json!({
        "limits": {}, "time_factors": { "bash": 3 }, "accept_any_output": true,
        "tests": [{}, { "limits": { "cpu_ms": 100, "wall_ms": 50_000 } }],
    });
    put(client, "factored", &problem).await.expect(201);
    let done = whole(client, &client.run(&job).await).await;
    assert_eq!(done["submission"]["limits"]["cpu_ms"], 6000, "{done}");
    assert_eq!(
        done["tests"][1]["limits"],
        json!({ "cpu_ms": 300, "wall_ms": 60_000 })
    );
    assert_eq!(column(&done, "verdict"), json!(["runtime_error", null]));

    // All cases must still fit into one job.
    problem["tests"] = json!(vec![json!({}); 1000]);
    let stored = put(client, "factored", &problem).await.expect(200);
    assert_has(&stored["warnings"], "gets only 3600 ms");
    let done = whole(client, &client.run(&job).await).await;
    assert_eq!(done["submission"]["limits"]["cpu_ms"], 3600);

    problem["tests"] = json!(vec![json!({ "limits": { "wall_ms": 20_000 } }); 100]);
    problem["grader"] = json!({ "language": "bash", "source": "true" });
    let stored = put(client, "factored", &problem).await.expect(200);
    assert_has(&stored["warnings"], "would take too long");
    let refused = client.post_json("/v1/jobs", &job).await;
    assert_eq!(refused.expect(422)["field"], "stop_on_failure");
}

#[test]
async fn field_without_effect_is_named() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let plain = json!({ "tests": [{ "expected": "1" }], "limits": {} });
    let stored = put(client, "idle", &plain).await.expect(201);
    assert_eq!(stored.get("warnings"), None);

    for (fields, warning) in [
        (
            json!({ "time_factors": { "pyhton": 2 } }),
            "until the cluster has",
        ),
        (
            json!({ "compile_args": { "c": ["-g"] }, "languages": ["cpp"] }),
            "not in languages",
        ),
        (json!({ "statement_format": "html" }), "without a statement"),
    ] {
        let stored = put(client, "idle", &with(plain.clone(), &fields)).await;
        assert_has(&stored.expect(200)["warnings"], warning);
    }

    let unit_tests = json!({ "files": [{ "name": "test_a.py", "content": "def test_a(): pass" }] });
    for (problem, field) in [
        (
            json!({ "tests": [{}], "compile_args": { "python": ["-g"] } }),
            "compile_args.python",
        ),
        (json!({ "tests": [{}], "feedback": "all" }), "feedback"),
        (
            json!({ "tests": [{}], "time_factors": { "c": 2, "gcc": 3 } }),
            "time_factors",
        ),
        (
            json!({ "unit_tests": unit_tests, "feedback": "first_failure" }),
            "feedback",
        ),
    ] {
        assert_eq!(
            put(client, "idle", &problem).await.expect(422)["field"],
            field
        );
    }
}

#[test]
async fn unit_tests_in_go_get_compile_args() {
    let cluster = SharedCluster::with_containers().await;
    let test = "//go:build extra\n\npackage a\nimport \"testing\"\nfunc TestN(t *testing.T) { if N != 1 { t.Fail() } }";
    let job = json!({
        "language": "go", "source": "package a\nconst N = 1", "compile_args": ["-tags", "extra"], "limits": limits(),
        "unit_tests": { "files": [{ "name": "a_test.go", "content": test }] },
    });
    let done = cluster.any().run(&job).await;
    assert_eq!(done["tests_passed"], 1, "{done}");
}
