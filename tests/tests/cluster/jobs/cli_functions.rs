//! Function tests on the command line, as authors and learners use them.

use quorun_tests::{Cluster, Executor, Plan};
use serde_json::json;
use tempfile::TempDir;

use super::{command, err, out, write};

const SIGNATURE: &str = r#""signature": {"name": "scale", "returns": "long[]",
    "parameters": [{"name": "values", "type": "long[]"}, {"name": "x", "type": "int"}]}"#;
const RIGHT: &str = "return [value * x for value in values]";
const WRONG: &str = "print('by', x); return values";

/// A user's directory, and a cluster.
struct Workspace {
    cluster: Cluster,
    directory: TempDir,
}

impl Workspace {
    async fn new() -> Self {
        let workspace = Self {
            cluster: Cluster::start(Plan::new(Executor::Process).nodes(1)).await,
            directory: tempfile::tempdir().expect("a directory"),
        };
        workspace.write_solution("right.py", RIGHT);
        workspace.write_solution("wrong.py", WRONG);
        workspace
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.directory.path().join(name);
        std::fs::create_dir_all(path.parent().expect("a directory")).expect("create a directory");
        write(&path, text);
    }

    fn write_solution(&self, name: &str, body: &str) {
        self.write(
            name,
            &format!("class Solution:\n  def scale(self, values, x):\n    {body}\n"),
        );
    }

    fn write_tests(&self, tests: &serde_json::Value) {
        self.write(
            "scale.json",
            &format!(r#"{{{SIGNATURE}, "tests": {tests}}}"#),
        );
    }

    /// Runs `quorun`, and asserts its exit code and a part of its output. Returns stderr and stdout.
    async fn expect(&self, line: &str, code: i32, part: &str) -> String {
        let mut command = command(self.directory.path(), &Vec::from_iter(line.split(' ')));
        command
            .current_dir(&self.directory)
            .env("QUORUN_URL", self.cluster.any().url());
        let done = command.output().await.expect("run quorun");

        let output = err(&done) + &out(&done);
        assert_eq!(done.status.code(), Some(code), "{line}\n{output}");
        assert!(output.contains(part), "{line}\n{output}");
        output
    }
}

#[test]
async fn failed_call_shows_its_values() {
    let user = Workspace::new().await;
    user.write_tests(&json!([
        { "arguments": [[987_654_321], 2], "returns": [1_975_308_642], "hidden": true },
        { "arguments": [[1, 2], 3], "returns": [3, 6] },
        { "arguments": [[5], 5] },
    ]));
    let output = user
        .expect("run --tests scale.json right.py", 0, "returned:  [25]\n")
        .await;
    assert!(!output.contains("[3,6]"), "{output}");

    let failure = "test 2:
  input:     values = [1,2]
             x = 3
  printed:   by 3
  returned:  [1,2]
  expected:  [3,6]
";
    let output = user
        .expect("run --tests scale.json wrong.py", 1, failure)
        .await;
    assert!(!output.contains("987654321"), "{output}");

    user.write_solution("crash.py", "return values[x]");
    let output = user
        .expect("run --tests scale.json crash.py", 1, "crash.py\", line 3")
        .await;
    assert!(output.contains("values = [1,2]"), "{output}");
    assert_eq!(output.matches("File \"").count(), 1, "{output}");

    user.write_tests(&json!([{ "arguments": [[1], 3], "returns": [3] }]));
    let class = "run --each --tests scale.json right.py wrong.py crash.py";
    let output = user
        .expect(class, 1, "test 1: returned [1], expected [3]")
        .await;
    assert!(output.contains("IndexError"), "{output}");

    user.write_tests(&json!([{ "arguments": [["1"], 3], "returns": [3] }]));
    user.expect(
        "run --tests scale.json right.py",
        2,
        "tests[0].arguments[0][0] should be of the type long",
    )
    .await;
}

#[test]
async fn first_failure_is_printed() {
    let user = Workspace::new().await;
    user.write_tests(&json!([{ "arguments": [[7], 3], "returns": [21], "hidden": true }]));
    let put = "problem put revealing --tests scale.json --feedback first_failure --compile-arg-for cppp=-g";
    user.expect(put, 0, "has no effect until the cluster has that language")
        .await;
    user.expect("run --problem revealing wrong.py", 1, "values = [7]")
        .await;
}

#[test]
async fn learner_starts_and_tries_own_cases() {
    let user = Workspace::new().await;
    let options = "--solution right.py --keep-solution --fill-expected";
    user.write_tests(&json!([{ "name": "example", "arguments": [[1, 2], 3] }]));
    user.expect(
        &format!("problem put scale --tests scale.json {options}"),
        0,
        "version 1",
    )
    .await;

    user.expect("problem start scale", 0, "--lang takes ").await;
    user.expect("problem start scale --lang bash", 2, "no starter in bash")
        .await;
    user.expect("problem start scale --lang py", 0, "main.py is written")
        .await;
    user.expect("run --problem scale main.py", 1, "expected:  [3,6]")
        .await;

    let cases = "--case [9007199254740993],1 --case [4],2";
    let output = user
        .expect(
            &format!("run --problem scale wrong.py {cases}"),
            1,
            "returned:  [4]\n  expected:  [8]\n",
        )
        .await;
    assert!(output.contains("returned:  [9007199254740993]"), "{output}");
    user.expect("run --problem scale right.py --case x=1", 2, "JSON values")
        .await;
    user.expect("run --problem scale right.py --case [1]", 2, "(values, x)")
        .await;

    user.write("twice.json", r#"[{"stdin": "1"}]"#);
    user.write("right.py", "print(2 * int(input()))");
    user.expect(
        &format!("problem put twice --tests twice.json {options}"),
        0,
        "version 1",
    )
    .await;
    let shown = "input:     -4\n  printed:   -8\n  expected:  -8\n";
    user.expect("run --problem twice right.py --case -4", 0, shown)
        .await;
}

#[test]
async fn directory_has_function_tests() {
    let user = Workspace::new().await;
    user.write(
        "scale/function.json",
        &format!(r#"{{{SIGNATURE}, "any_order": true}}"#),
    );
    user.write("scale/sample.in", "[[1,2], 3]\r\n");
    user.write("scale/sample.out", "[6,3]\r\n");
    // These become stored files.
    user.write(
        "scale/secret.in",
        &json!([vec![1_u64 << 60; 30_000], 2]).to_string(),
    );
    user.write(
        "scale/secret.out",
        &json!(vec![1_u64 << 61; 30_000]).to_string(),
    );
    user.write_solution("scale/submissions/accepted/right.py", RIGHT);
    user.write_solution("scale/submissions/wrong_answer/wrong.py", WRONG);

    user.expect("run --tests scale right.py", 0, "2 of 2 accepted")
        .await;
    let output = user
        .expect("problem push scale --time-limit 5", 0, "2 tests")
        .await;
    assert!(!output.contains("function.json"), "{output}");
    user.expect("problem verify scale", 0, "wrong.py").await;
    user.expect("run --problem scale wrong.py", 1, "returned:  [1,2]")
        .await;

    user.write(
        "scale/function.json",
        r#"{"function": "scale", "shared_with": ["*"]}"#,
    );
    user.expect(
        "problem push scale",
        2,
        "function.json: shared_with is not one of",
    )
    .await;
}
