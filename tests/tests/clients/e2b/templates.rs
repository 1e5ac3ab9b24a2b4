//! Builds, tags and aliases of templates.

use std::process::Command;

use quorun_tests::{Client, SharedCluster, eventually};
use reqwest::Method;
use serde_json::{Value, json};

use super::{create, value};

/// Builds `app:v1`, and returns the last status without the first entry of the log.
async fn build(client: &Client, definition: &Value) -> Value {
    let announced = client
        .post_json(
            "/e2b/v3/templates",
            &json!({ "name": "app:v1", "memoryMB": 512 }),
        )
        .await
        .expect(202);
    let id = announced["buildID"].as_str().unwrap();
    let early = client
        .post_json(
            "/e2b/sandboxes",
            &json!({ "templateID": format!("app:{id}") }),
        )
        .await;
    assert!(early.status == 404 && early.text().contains("does not exist yet"));
    assert_eq!(
        client
            .post_json(&format!("/e2b/v2/templates/app/builds/{id}"), definition)
            .await
            .status,
        202
    );
    eventually("the build ends", async || {
        let status = client
            .get(&format!(
                "/e2b/templates/app/builds/{id}/status?logsOffset=1"
            ))
            .await
            .expect(200);
        if status["status"] == "building" {
            Err(status)
        } else {
            Ok(status)
        }
    })
    .await
}

#[test]
async fn template_is_built_and_tagged() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let hash = "1".repeat(64);
    let files = format!("/e2b/templates/app/files/{hash}");
    let link = client.get(&files).await.expect(201);
    assert_eq!(link["present"], false);
    let tar = Command::new("tar")
        .args(["czC", env!("CARGO_MANIFEST_DIR"), "tests/main.rs"])
        .output()
        .unwrap();
    let upload = Client::new(link["url"].as_str().unwrap())
        .request(Method::PUT, "")
        .header(
            "Authorization",
            link["headers"]["Authorization"].as_str().unwrap(),
        );
    assert_eq!(client.send(upload.body(tar.stdout)).await.status, 200);
    assert_eq!(client.get(&files).await.expect(201)["present"], true);

    let mut definition = json!({ "fromImage": "e2bdev/base", "steps": [
        { "type": "ENV", "args": ["A", "a"] },
        { "type": "COPY", "args": ["tests/", "src", "", ""], "filesHash": hash },
        { "type": "RUN", "args": ["exit 4"] },
    ] });
    let failed = build(client, &definition).await;
    assert_eq!(
        failed["reason"],
        json!({ "message": "step 3 (RUN exit 4): exit code 4", "step": "3" })
    );
    client.get("/e2b/templates/aliases/app").await.expect(404);
    definition["steps"][2]["args"][0] = "ls src > $A".into();
    let ready = build(cluster.client(2), &definition).await;
    assert_eq!(ready["logEntries"][0]["message"], "CACHED COPY tests/ src");
    client.get("/e2b/templates/aliases/app").await.expect(200);
    client
        .get("/e2b/templates/aliases/app:default")
        .await
        .expect(404);

    client
        .post_json(
            "/e2b/templates/tags",
            &json!({ "target": "app:v1", "tags": ["default"] }),
        )
        .await
        .expect(201);
    let untag = client
        .request(Method::DELETE, "/e2b/templates/tags")
        .json(&json!({ "name": "app", "tags": ["v1"] }));
    assert_eq!(client.send(untag).await.status, 204);
    let tags = client.get("/e2b/templates/app/tags").await.expect(200);
    assert_eq!(
        json!([tags[0]["tag"], tags[0]["buildID"], tags[1]]),
        json!(["default", ready["buildID"], null])
    );
    assert_eq!(client.get("/e2b/snapshots").await.expect(200), json!([]));

    let id = create(client, &json!({ "templateID": "app" })).await;
    assert_eq!(
        client
            .get(&format!("/e2b/sandboxes/{id}"))
            .await
            .expect(200)["memoryMB"],
        512
    );
    assert_eq!(client.delete("/e2b/templates/app").await.status, 204);
    assert_eq!(
        value(client, &id, "open('a').read().split()").await,
        "['main.rs']"
    );
    client
        .post_json("/e2b/v3/templates", &json!({ "name": "base" }))
        .await
        .expect(400);
}
