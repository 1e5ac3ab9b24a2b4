//! A session outlives its node.

use quorun_tests::Cluster;
use serde_json::json;

#[test]
async fn session_moves_with_its_files_and_variables() {
    let mut cluster = Cluster::of_processes().await;
    let session = cluster
        .any()
        .post_json("/v1/sessions", &json!({}))
        .await
        .expect(201);
    let runs = format!("/v1/sessions/{}/runs", session["id"].as_str().unwrap());
    let write = json!({ "code": "x = 41\nwith open('note', 'w') as file: file.write('kept')" });
    let first = cluster.any().post_json(&runs, &write).await.expect(200);

    cluster.node(first["node"].as_u64().unwrap()).kill();
    cluster.leader().await;

    let read = json!({ "code": "print(x + 1, open('note').read())" });
    let second = cluster.any().post_json(&runs, &read).await.expect(200);
    assert_eq!(second["stdout"], "42 kept\n", "{second}");
    assert_ne!(second["node"], first["node"]);
}
