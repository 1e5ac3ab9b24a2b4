//! Snapshots, and pauses without variables.

use quorun_tests::{Client, Cluster, SharedCluster, Tokens};
use serde_json::{Value, json};

use super::{create, value};

const STATE: &str =
    "import os; [globals().get('x'), open('f').read(), os.getenv('A'), os.getenv('B')]";

/// Takes a snapshot, and returns its id.
async fn take(client: &Client, sandbox: &str, request: &Value) -> String {
    let path = format!("/e2b/sandboxes/{sandbox}/snapshots");
    let taken = client.post_json(&path, request).await.expect(201);
    taken["snapshotID"].as_str().expect("an id").to_owned()
}

async fn listed(client: &Client, query: &str) -> Vec<Value> {
    let list = client.get(&format!("/e2b/snapshots?{query}")).await;
    let list = list.expect(200);
    let list = list.as_array().expect("a list").iter();
    list.map(|found| found["snapshotID"].clone()).collect()
}

#[test]
async fn snapshot_outlives_its_sandbox() {
    let cluster = SharedCluster::join().await;
    let (client, other) = (cluster.client(1), cluster.client(2));
    let new =
        json!({ "envVars": { "A": "a", "B": "b" }, "memoryMB": 512, "metadata": { "m": "1" } });
    let id = create(client, &new).await;
    value(client, &id, "x = 1; open('f', 'w').write('one')").await;
    let whole = take(client, &id, &json!({})).await;
    let files = take(client, &id, &json!({ "memory": false, "name": "files" })).await;
    assert_eq!(
        value(client, &id, "x += open('f', 'w').write('two'); x").await,
        "4"
    );
    let sandbox = format!("/e2b/sandboxes/{id}");
    assert_eq!(client.delete(&sandbox).await.status, 204);

    assert_eq!(other.get("/e2b/v2/sandboxes").await.expect(200), json!([]));
    let of_sandbox = listed(other, &format!("sandboxID={id}")).await;
    assert_eq!(of_sandbox, [&*files, &whole]);
    assert_eq!(listed(other, "name=files").await, ["files:default"]);
    assert!(listed(other, "sandboxID=other").await.is_empty());
    for (template, x) in [(&*whole, "1"), ("files", "None")] {
        let copy = create(
            other,
            &json!({ "templateID": template, "envVars": { "B": "c" } }),
        )
        .await;
        let shown = other
            .get(&format!("/e2b/sandboxes/{copy}"))
            .await
            .expect(200);
        assert_eq!(
            (&shown["memoryMB"], &shown["metadata"]),
            (&json!(512), &json!({}))
        );
        let path = format!("/e2b/templates/{template}");
        assert_eq!(other.delete(&path).await.status, 204);
        assert_eq!(client.delete(&path).await.status, 404);
        assert_eq!(
            value(other, &copy, STATE).await,
            format!("[{x}, 'one', 'a', 'c']")
        );
        // A sandbox is no template.
        assert_eq!(
            other.delete(&format!("/e2b/templates/{copy}")).await.status,
            404
        );
    }
}

#[test]
async fn each_owner_has_names_of_its_own() {
    let tokens = Tokens::new();
    let (ada, admin) = (
        tokens.draw("ada", "submit", &[]),
        tokens.draw("admin", "admin", &[]),
    );
    let cluster = Cluster::start(tokens.plan().bearing(&admin).nodes(1)).await;
    let (admin, ada) = (cluster.any(), &cluster.any().bearing(&ada));
    let (named, from) = (json!({ "name": "app" }), json!({ "templateID": "app" }));
    let mut unnamed = String::new();
    for (client, x) in [(admin, 3), (ada, 1), (ada, 2)] {
        let id = create(client, &json!({})).await;
        value(client, &id, &format!("x = {x}; x")).await;
        take(client, &id, &named).await;
        if x == 3 {
            unnamed = take(client, &id, &json!({})).await;
        }
    }
    assert_eq!(listed(ada, "").await, ["app:default"]);
    assert_eq!(listed(admin, "").await.len(), 3);
    assert_eq!(listed(admin, "name=app").await, ["app:default"]);
    for (client, x) in [(ada, "2"), (admin, "3")] {
        assert_eq!(value(client, &create(client, &from).await, "x").await, x);
    }
    let foreign = json!({ "templateID": unnamed });
    ada.post_json("/e2b/v2/sandboxes", &foreign)
        .await
        .expect(404);
    assert_eq!(
        ada.delete(&format!("/e2b/templates/{unnamed}"))
            .await
            .status,
        404
    );
}

#[test]
async fn pause_without_memory_keeps_only_files() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let id = create(client, &json!({})).await;
    value(client, &id, "x = 1; open('f', 'w').write('one')").await;
    for (memory, x) in [(true, "1"), (false, "None")] {
        let (pause, request) = (
            format!("/e2b/sandboxes/{id}/pause"),
            json!({ "memory": memory }),
        );
        assert_eq!(client.post_json(&pause, &request).await.status, 204);
        let connect = format!("/e2b/sandboxes/{id}/connect");
        client.post_json(&connect, &json!({})).await.expect(201);
        assert_eq!(
            value(client, &id, STATE).await,
            format!("[{x}, 'one', None, None]")
        );
    }
}
