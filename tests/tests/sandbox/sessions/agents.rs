//! An agent gets neither the limits nor the tools of a judge.

use quorun_tests::{Cluster, Executor, Plan, SharedCluster};
use reqwest::Method;
use serde_json::json;

use super::at_most_once::tool;
use super::create;
use super::disk::printed;

#[test]
async fn only_jobs_have_the_maxima_of_time() {
    let plan = Plan::new(Executor::Process).nodes(1);
    let cluster = Cluster::start(plan.arg("--max-wall-ms=1000").arg("--max-cpu-ms=1000")).await;
    let client = cluster.any();
    let code = "import time\nwhile time.process_time() < 1.5: pass\nprint('passed')";

    let session = create(client, &json!({})).await;
    let request = json!({ "code": code, "limits": { "cpu_ms": 100_000 } });
    let run = client.post_json(&format!("{session}/runs"), &request).await;
    assert_eq!(run.expect(200)["stdout"], "passed\n");

    let created = tool(client, "create_session", json!({})).await;
    let id = &created["structuredContent"]["session_id"];
    let command =
        json!({ "session_id": id, "command": "sleep 1.5; echo passed", "timeout_ms": 240_000 });
    let cell = json!({ "session_id": id, "code": code });
    for (name, arguments) in [("run_command", command), ("run_in_session", cell)] {
        let result = tool(client, name, arguments).await;
        assert_eq!(result["content"][0]["text"], "passed", "{result}");
    }

    let sandbox = client.post_json("/e2b/v2/sandboxes", &json!({})).await;
    let sandbox = sandbox.expect(201)["sandboxID"].take();
    let request = client.request(Method::POST, "/e2b/execute");
    let request = request.header("E2b-Sandbox-Id", sandbox.as_str().unwrap());
    let lines = client
        .send(request.json(&json!({ "code": code })))
        .await
        .text();
    assert!(
        lines.contains("passed") && !lines.contains("error"),
        "{lines}"
    );

    let maximum = "lowered to at most 1000 ms";
    let job = json!({ "language": "bash", "code": ":", "timeout_ms": 240_000 });
    let result = tool(client, "run_code", job).await;
    assert!(result["content"].to_string().contains(maximum), "{result}");
    let list = json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/list" });
    assert!(
        client
            .post_json("/mcp", &list)
            .await
            .text()
            .contains(maximum)
    );
}

/// The plain tools are called by their own paths, which no wrapper has.
#[test]
async fn commands_behave_as_the_plain_tools() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let session = create(client, &json!({})).await;
    let script = r#"echo 'function f(a) { return a }' > loose.ts
        for tsc in tsc /node_modules/.bin/tsc; do $tsc --noEmit loose.ts | grep -o TS7006; done
        printf 'package main\nfunc main() {}' > main.go
        for go in go /usr/lib/go/bin/go; do
            $go build -ldflags=-s -o main main.go; go version -m main | grep -o command-line-arguments; rm main
        done"#;
    let expected = "TS7006\n".repeat(2) + &"command-line-arguments\n".repeat(2);
    assert_eq!(printed(client, &session, script).await, expected);

    let script = r#"npm prefix; npm prefix -g; mkdir -p repo/{a,b}; cd repo
        echo '{"workspaces": ["a", "b"]}' > package.json
        echo '{"name": "a", "dependencies": {"b": "*"}}' > a/package.json
        echo '{"name": "b", "version": "1.0.0"}' > b/package.json
        (cd a; npm install --offline --silent --no-audit); readlink node_modules/b"#;
    let expected = "/home/user\n/usr/local\n../b\n";
    assert_eq!(printed(client, &session, script).await, expected);
}
