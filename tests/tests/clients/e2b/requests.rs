//! Calls that wait their turn or are repeated, and fields that are honoured or named.

use futures::future::join_all;
use quorun_tests::{Client, SharedCluster, eventually};
use reqwest::Method;
use serde_json::{Value, json};

use super::{create, to, value};

async fn post(client: &Client, id: &str, call: &str, request: Value) {
    let answer = client
        .post_json(&format!("/e2b/sandboxes/{id}/{call}"), &request)
        .await;
    assert!(answer.status.is_success(), "{call}: {}", answer.text());
}

#[test]
async fn parallel_writes_wait_their_turn() {
    let cluster = SharedCluster::join().await;
    let id = create(cluster.any(), &json!({ "timeout": 3600 })).await;
    let writes = (0..200).map(|n| {
        let client = cluster.client(1);
        client.send(to(client, &id, Method::POST, &format!("/files?path=up/{n}")).body("x"))
    });
    for answer in join_all(writes).await {
        answer.expect(200);
    }
    let count = "sum(open(f'up/{n}').read() == 'x' for n in range(200))";
    assert_eq!(value(cluster.any(), &id, count).await, "200");
}

#[test]
async fn idempotency_key_joins_the_first_request() {
    let cluster = SharedCluster::join().await;
    let send = async |node, path: &str, request: Value| {
        let client = cluster.client(node);
        let keyed = client
            .request(Method::POST, path)
            .header("Idempotency-Key", "k");
        client.send(keyed.json(&request)).await
    };
    let path = "/e2b/v2/sandboxes";
    let (first, second) = tokio::join!(send(1, path, json!({})), send(2, path, json!({})));
    let id = first.expect(201)["sandboxID"].clone();
    assert_eq!(second.expect(201)["sandboxID"], id);
    assert_eq!(send(3, path, json!({ "timeout": 9 })).await.status, 409);

    let fork = format!("/e2b/sandboxes/{}/fork", id.as_str().unwrap());
    let copies = send(1, &fork, json!({ "count": 2 })).await.expect(201);
    assert_eq!(
        send(2, &fork, json!({ "count": 2 })).await.expect(201),
        copies
    );
    let listed = cluster.any().get(path).await.expect(200);
    assert_eq!(listed.as_array().unwrap().len(), 3);
}

#[test]
async fn reboot_keeps_only_the_files() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let id = create(
        client,
        &json!({ "autoPause": true, "autoPauseMemory": false }),
    )
    .await;
    for (call, request, memory, expected) in [
        ("connect", json!({}), false, "(True, 'f')"),
        ("pause", json!({}), true, "(True, 'f')"),
        ("pause", json!({}), false, "(False, 'f')"),
        ("timeout", json!({ "timeout": 0 }), true, "(False, 'f')"),
    ] {
        value(client, &id, "x = open('f', 'w').write('f'); x").await;
        post(client, &id, call, request).await;
        eventually("the call has its effect", async || {
            let shown = client
                .get(&format!("/e2b/sandboxes/{id}"))
                .await
                .expect(200);
            (call == "connect" || shown["state"] == "paused")
                .then_some(())
                .ok_or(shown)
        })
        .await;
        post(client, &id, "connect", json!({ "memory": memory })).await;
        let state = value(client, &id, "'x' in globals(), open('f').read()").await;
        assert_eq!(state, expected, "{call}, {memory}");
    }
}

#[test]
async fn paused_sandbox_ends_after_its_retention() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let id = create(client, &json!({ "pausedRetentionSeconds": 1 })).await;
    post(client, &id, "pause", json!({})).await;
    eventually("the sandbox is gone", async || {
        let status = client.get(&format!("/e2b/sandboxes/{id}")).await.status;
        (status == 404).then_some(()).ok_or(status)
    })
    .await;
}

#[test]
async fn fields_without_effect_are_named_once() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let new = json!({
        "pausedRetentionSeconds": 30 * 86_400, "iam": { "tokens": "hidden" }, "mcp": null, "secure": true,
        "network": { "exposeLocalhostPorts": true, "allowPublicTraffic": true },
    });
    let id = create(client, &new).await;
    post(client, &id, "pause", json!({})).await;
    let shown = client
        .get(&format!("/e2b/sandboxes/{id}"))
        .await
        .expect(200);
    assert_eq!(shown["pausedRetentionSeconds"], 30 * 86_400);
    assert!(
        shown["expiresAt"].as_str() > shown["endAt"].as_str(),
        "{shown}"
    );
    assert_eq!(
        shown["warnings"][0],
        r#"these fields of the sandbox have no effect: "iam""#
    );

    post(client, &id, "connect", json!({ "memoryMB": 2048 })).await;
    for is_first in [true, false] {
        let cell = to(client, &id, Method::POST, "/execute").json(&json!({ "code": "1" }));
        let lines = client.send(cell).await.text();
        for name in ["iam", "memoryMB"] {
            assert_eq!(lines.contains(name), is_first, "{name}: {lines}");
        }
    }
}

#[test]
async fn protection_and_retention_are_granted_or_refused() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let id = create(client, &json!({})).await;
    let sandbox = format!("/e2b/sandboxes/{id}");
    let closed = json!({ "exposeLocalhostPorts": false });
    for (call, field, value) in [
        (None, "pausedRetentionSeconds", json!(31 * 86_400)),
        (None, "pausedRetentionSeconds", json!("long")),
        (None, "network", closed),
        (None, "network", json!({ "denyIn": ["10.0.0.0/8"] })),
        (Some("connect"), "autoPause", json!(true)),
        (Some("pause"), "pausedRetentionSeconds", json!(60)),
        (Some("fork"), "allow_internet_access", json!(false)),
    ] {
        let path = call.map_or("/e2b/sandboxes".to_owned(), |call| {
            format!("{sandbox}/{call}")
        });
        let refusal = client.post_json(&path, &json!({ field: value })).await;
        let text = refusal.text();
        assert!(
            refusal.status == 400 && text.contains(field),
            "{field}: {text}"
        );
    }

    let template = json!({ "name": "large", "memoryMB": 1 << 30 });
    let refusal = client.post_json("/e2b/v3/templates", &template).await;
    let text = refusal.text();
    assert!(refusal.status == 400 && text.contains("memoryMB"), "{text}");
}
