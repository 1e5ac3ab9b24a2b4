//! A cluster that has had tokens does not open by accident.

use quorun_tests::{Answer, Client, Cluster, Executor, Node, Plan, Tokens, eventually};
use reqwest::Method;
use serde_json::json;

const HIDDEN: &str = "/v1/problems/exam?owner=root&include=content";

fn drop_tokens(node: &mut Node) {
    let args = &mut node.settings().args;
    args.retain(|arg| !arg.starts_with("--tokens"));
}

async fn through_proxy(client: &Client) -> Answer {
    let request = client.request(Method::GET, "/v1/jobs");
    let request = request.header("Host", "quorun.example.org");
    client.send(request.header("Sec-Quorun-Proxy", "1")).await
}

async fn assert_refuses_to_start(node: &mut Node) {
    node.start();
    assert_eq!(node.ends().await.code(), Some(2), "{}", node.log());
    assert!(node.log().contains("or pass --open"), "{}", node.log());
}

#[test]
async fn node_starts_without_tokens_only_if_told_to() {
    let tokens = Tokens::new();
    let admin = tokens.draw("root", "admin", &[]);
    let mut cluster = Cluster::start(tokens.plan().nodes(1).bearing(&admin)).await;
    let node = cluster.node(1);
    drop_tokens(node);
    let check = node.settings().command().arg("--check").output().unwrap();
    let said = String::from_utf8_lossy(&check.stderr);
    assert!(
        !check.status.success() && said.contains("--tokens FILE"),
        "{said}"
    );

    node.stop().await;
    assert_refuses_to_start(node).await;
    // The ledger knows it too, although nobody has used a token.
    std::fs::remove_file(node.data().join("had-tokens")).unwrap();
    assert_refuses_to_start(node).await;

    node.settings().args.push("--open".to_owned());
    node.restart().await;
    node.client().get("/v1/jobs").await.expect(200);
    through_proxy(node.client()).await.expect(200);
}

#[test]
async fn running_node_serves_until_the_cluster_has_owners() {
    let mut cluster = Cluster::start(Plan::new(Executor::Process)).await;
    let tokens = Tokens::new();
    let admin = tokens.draw("root", "admin", &[]);
    let admin = cluster.client(1).bearing(&admin);
    let open = cluster.client(2).clone();
    through_proxy(&open).await.problem(403, "foreign-origin");
    let option = format!("--tokens={}", tokens.file().display());
    cluster.node(1).settings().args.push(option.clone());
    cluster.node(1).restart().await;
    eventually("the other node serves", async || {
        let answer = open.get("/v1/jobs").await;
        (answer.status == 200).then_some(()).ok_or(answer.text())
    })
    .await;

    let exam = json!({ "tests": [{ "stdin": "", "expected": "7", "hidden": true }] });
    let request = admin.request(Method::PUT, "/v1/problems/exam");
    admin.send(request.json(&exam)).await.expect(201);
    let refusal = open.get(HIDDEN).await.problem(503, "node-failing");
    assert!(
        refusal["detail"]
            .as_str()
            .unwrap()
            .contains("--tokens FILE")
    );
    assert_eq!(
        open.delete("/v1/problems/exam?owner=root").await.status,
        503
    );
    assert_eq!(open.get("/e2b/sandboxes").await.status, 503);
    open.get("/readyz?for=requests").await.expect(503);
    open.get("/readyz").await.expect(200);

    cluster.node(2).stop().await;
    assert_refuses_to_start(cluster.node(2)).await;
    cluster.node(2).settings().args.push(option);
    cluster.node(2).restart().await;
    open.get(HIDDEN).await.problem(401, "no-token");
    admin.get(HIDDEN).await.expect(200);
}
