//! What a model is shown of a call.

use quorun_tests::{Client, SharedCluster};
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
