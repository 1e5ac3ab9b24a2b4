//! Test cases whose input and output are files.

use quorun_tests::SharedCluster;
use serde_json::{Value, json};

use super::exports::graded;

fn case(stdin: &str, expected: &str) -> Value {
    json!({ "stdin": stdin, "expected": expected, "input_file": "a.in", "output_file": "out/a.out" })
}

async fn check_files(cluster: SharedCluster) {
    let source = r#"read n < a.in; echo "printed $(cat)"; mkdir out
        case $n in 3) ;; 4) ln -s /etc/passwd out/a.out ;; *) echo $((2 * n)) >> out/a.out ;; esac"#;
    let tests = [
        case("1", "2"),
        case("2", "5"),
        case("3", "printed"),
        case("4", ""),
        case("5", "10"),
    ];
    let files = json!([{ "name": "main.sh", "content": source }, { "name": "out/a.out", "content": "printed" }]);
    let request = json!({ "language": "bash", "files": files, "tests": tests });
    let job = cluster.any().run(&request).await;

    let results = job["tests"].as_array().unwrap();
    let passed = Vec::from_iter(results.iter().map(|test| test["verdict"] == "accepted"));
    assert_eq!(passed, [true, false, false, false, true], "{job:#}");
    assert_eq!(results[1]["stdout"], "4\n", "{job:#}");
    assert_eq!(results[1]["stderr"], "printed \n", "{job:#}");
    for result in &results[2..4] {
        let message = result["message"].as_str().unwrap_or_default();
        assert!(message.starts_with("has not written out/a.out"), "{job:#}");
    }
}

#[test]
async fn output_file_is_checked_in_containers() {
    check_files(SharedCluster::with_containers().await).await;
}

#[test]
async fn output_file_is_checked() {
    check_files(SharedCluster::join().await).await;
}

#[test]
async fn unusable_names_are_refused() {
    let cluster = SharedCluster::join().await;
    let interactor = json!({ "language": "bash", "source": "true" });
    for (test, interactor, field) in [
        (
            json!({ "output_file": "../a" }),
            &Value::Null,
            "output_file",
        ),
        (
            json!({ "output_file": "*.out" }),
            &Value::Null,
            "output_file",
        ),
        (json!({ "input_file": "a.in" }), &interactor, "input_file"),
    ] {
        let job = json!({ "language": "bash", "source": "true", "tests": [test], "interactor": interactor });
        let answer = cluster.any().post_json("/v1/jobs", &job).await;
        let refusal = answer.problem(422, "invalid-request");
        assert_eq!(refusal["field"], format!("tests[0].{field}"), "{refusal}");
    }
}

#[test]
async fn options_and_packages_name_the_files() {
    let script = r#"put x/a.py 'print(2 * int(open("a.in").read()), file=open("a.out", "w"))'; put x/b.py "$right"
        grade --input-file a.in --output-file a.out x
        put p/tests/1 4; put p/tests/1.a 8; put p/check.py 'import sys; sys.exit(open(sys.argv[2]).read().split() != open(sys.argv[3]).read().split())'
        put p/problem.xml '<problem><judging input-file="a.in" output-file="a.out"><testset name="tests"><time-limit>5000</time-limit>
            <memory-limit>268435456</memory-limit><test-count>1</test-count><input-path-pattern>tests/%%d</input-path-pattern>
            <answer-path-pattern>tests/%%d.a</answer-path-pattern><tests><test/></tests></testset></judging>
            <assets><checker><source path="check.py"/></checker></assets></problem>'
        "$0" problem push p --name files >&2; "$0" run --problem files x/a.py | tail -n 1
        "$0" run --problem files --case 21 x/a.py | grep -c 42; "$0" problem delete files"#;
    assert_eq!(
        graded(script).await,
        "a.py,accepted\nb.py,runtime_error\n1 of 1 accepted; score 1.0\n1\n"
    );
}
