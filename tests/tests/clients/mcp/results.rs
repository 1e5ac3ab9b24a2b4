//! What a model is shown of a call.

use quorun_tests::{Client, SharedCluster, eventually};
use serde_json::{Value, json};

async fn call(client: &Client, tool: &str, arguments: Value) -> Value {
    let params = json!({ "name": tool, "arguments": arguments });
    let call = json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params });
    client.post_json("/mcp", &call).await.expect(200)["result"].take()
}

/// Checks that the text and a field of the structured part both have these words.
fn assert_both_have(result: &Value, field: &str, words: &str) {
    for part in [
        &result["content"][0]["text"],
        &result["structuredContent"][field],
    ] {
        assert!(part.to_string().contains(words), "{field}: {result}");
    }
}

#[test]
async fn text_and_structure_say_the_same() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let created = call(client, "create_session", json!({})).await;
    let session = &created["structuredContent"]["session_id"];
    for (code, field, words) in [
        ("'ans' + 'wer'", "results", "answer"),
        ("1 / 0", "traceback", "ZeroDivisionError"),
        (
            "class Plot:\n    def _repr_png_(self): return b'png'\nPlot()",
            "notes",
            "images attached: 1",
        ),
    ] {
        let arguments = json!({ "session_id": session, "code": code, "timeout_ms": 60_000 });
        assert_both_have(
            &call(client, "run_in_session", arguments).await,
            field,
            words,
        );
    }
    for (language, code, field, words) in [
        (
            "c",
            "int main() { return undefined_name; }",
            "compiler",
            "undefined_name",
        ),
        (
            "bash",
            r"printf 'not \377 text'",
            "stdout",
            "not \u{fffd} text",
        ),
    ] {
        let arguments = json!({ "language": language, "code": code, "timeout_ms": 60_000 });
        assert_both_have(&call(client, "run_code", arguments).await, field, words);
    }
}

#[test]
async fn wrong_arguments_are_results_that_name_them() {
    let cluster = SharedCluster::join().await;
    for (arguments, words) in [
        (json!({ "code": ":" }), "language is missing"),
        (
            json!({ "language": "bash", "code": ":", "input": "" }),
            "unknown field `input`",
        ),
        (
            json!({ "language": "bash", "code": ":", "timeout_ms": "5000" }),
            "timeout_ms: invalid type",
        ),
    ] {
        let result = call(cluster.any(), "run_code", arguments).await;
        assert_eq!(result["isError"], true, "{result}");
        assert!(
            result["content"][0]["text"].to_string().contains(words),
            "{result}"
        );
    }
}

#[test]
async fn process_runs_beside_other_calls_until_it_is_stopped() {
    let cluster = SharedCluster::join().await;
    let created = call(cluster.any(), "create_session", json!({})).await;
    let at = async |node: usize, tool: &str, mut arguments: Value| {
        arguments["session_id"] = created["structuredContent"]["session_id"].clone();
        call(cluster.client(node), tool, arguments).await
    };
    let command = r#"cd "$TMPDIR"; trap 'echo bye; exit' TERM; until grep -s . go; do sleep 0.05; done; while :; do sleep 0.1; done"#;
    let started = at(1, "start_process", json!({ "command": command })).await;
    let [run, pid] = ["run", "pid"].map(|name| &started["structuredContent"][name]);
    at(
        2,
        "write_file",
        json!({ "path": "/tmp/go", "content": "hello" }),
    )
    .await;
    let so_far = eventually("it prints the file", async || {
        let result = at(3, "process_output", json!({ "run": run })).await;
        if result["structuredContent"]["stdout"] == "hello\n" {
            Ok(result)
        } else {
            Err(result)
        }
    })
    .await;
    assert_both_have(&so_far, "notes", "still running");
    assert_eq!(so_far["isError"], false);
    let listed = at(1, "list_processes", json!({})).await.to_string();
    assert!(
        listed.contains(&format!("pid: {pid}, run: {run},")),
        "{listed}"
    );
    assert_eq!(
        at(2, "stop_process", json!({ "pid": pid })).await["isError"],
        false
    );
    let ended = at(
        3,
        "process_output",
        json!({ "run": run, "wait_ms": 60_000 }),
    )
    .await;
    assert_both_have(&ended, "stdout", "bye");
    assert_both_have(&ended, "notes", "has ended");
    assert_eq!(
        at(1, "stop_process", json!({ "pid": pid })).await["isError"],
        true
    );
}

#[test]
async fn long_output_keeps_its_end() {
    let cluster = SharedCluster::join().await;
    let created = call(cluster.any(), "create_session", json!({})).await;
    let session = &created["structuredContent"]["session_id"];
    let command = "seq 900000; echo passed";
    let arguments = json!({ "session_id": session, "command": command, "timeout_ms": 60_000 });
    let result = call(cluster.any(), "run_command", arguments).await;
    assert_eq!(result["isError"], false, "{result}");
    assert_both_have(&result, "stdout", "passed");
    assert_both_have(&result, "notes", "in the middle of stdout");
}

#[test]
async fn model_registers_its_servers() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let created = call(client, "create_session", json!({})).await;
    let id = created["structuredContent"]["session_id"].as_str().unwrap();
    let arguments = json!({ "session_id": id, "start": ["serve"], "ready": "check" });
    call(client, "set_start_commands", arguments).await;
    let session = client.get(&format!("/v1/sessions/{id}")).await.expect(200);
    assert_eq!(session["start"], json!(["serve"]));
    assert_eq!(session["ready"], "check");
}
