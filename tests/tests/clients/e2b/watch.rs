//! Watching directories.

use quorun_tests::{Answer, Client, SharedCluster, eventually};
use reqwest::Method;
use serde_json::{Value, json};

use super::{create, messages, streamed, to};

async fn call(client: &Client, id: &str, call: &str, request: &Value) -> Answer {
    let path = format!("/filesystem.Filesystem/{call}");
    client
        .send(to(client, id, Method::POST, &path).json(request))
        .await
}

async fn command(client: &Client, id: &str, command: &str) {
    let (path, request) = (
        format!("/v1/sessions/{id}/runs"),
        json!({ "command": command }),
    );
    let answer = client.post_json(&path, &request).await.expect(200);
    assert_eq!(answer["verdict"], "accepted", "{answer}");
}

fn line(event: &Value) -> String {
    let [kind, name] = ["type", "name"].map(|name| event[name].as_str().expect(name));
    format!("{} {name}", kind.trim_start_matches("EVENT_TYPE_"))
}

#[test]
async fn watcher_reports_each_change_once_through_any_node() {
    let cluster = SharedCluster::join().await;
    let client = cluster.client(1);
    let id = create(client, &json!({})).await;
    command(
        client,
        &id,
        "mkdir -p w/sub; echo a | tee w/same w/tool w/gone",
    )
    .await;
    for (path, status) in [("none", 404), ("w/same", 400), ("/none", 404)] {
        call(client, &id, "CreateWatcher", &json!({ "path": path }))
            .await
            .expect(status);
    }
    let flat = call(client, &id, "CreateWatcher", &json!({ "path": "w/" }))
        .await
        .expect(200);
    let deep = json!({ "path": "/home/user/w", "recursive": true });
    let deep = call(client, &id, "CreateWatcher", &deep).await.expect(200);
    command(
        client,
        &id,
        "touch wide; cd w; touch -d @1 same; chmod +x tool; rm gone",
    )
    .await;
    command(client, &id, "echo b > w/sub/new").await;
    let events = async |node, watcher| {
        let answer = call(cluster.client(node), &id, "GetWatcherEvents", watcher).await;
        Vec::from_iter(
            answer.expect(200)["events"]
                .as_array()
                .unwrap()
                .iter()
                .map(line),
        )
    };
    assert_eq!(
        events(2, &flat).await,
        ["REMOVE gone", "WRITE same", "CHMOD tool"]
    );
    assert!(events(3, &flat).await.is_empty());
    assert_eq!(
        events(3, &deep).await[2..4],
        ["CREATE sub/new", "WRITE sub/new"]
    );

    // A run that is under way holds up no watcher.
    let (path, endless) = (
        format!("/v1/sessions/{id}/runs?wait=0"),
        json!({ "command": "sleep 1000" }),
    );
    client.post_json(&path, &endless).await.expect(202);
    assert!(events(2, &deep).await.is_empty());
    call(client, &id, "RemoveWatcher", &flat).await.expect(200);
    call(client, &id, "GetWatcherEvents", &flat)
        .await
        .expect(404);
    assert_eq!(
        client.delete(&format!("/e2b/sandboxes/{id}")).await.status,
        204
    );
}

#[test]
async fn watcher_goes_on_after_lost_events() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let id = create(client, &json!({})).await;
    let watcher = call(client, &id, "CreateWatcher", &json!({ "path": "." }))
        .await
        .expect(200);
    let first = client.get(&format!("/v1/sessions/{id}")).await.expect(200);
    command(client, &id, "mkdir lost").await;
    let purge = format!("/v1/jobs/{}?purge=true", first["job"].as_str().unwrap());
    assert!(client.delete(&purge).await.status.is_success());
    let lost = call(client, &id, "GetWatcherEvents", &watcher).await;
    assert_eq!(lost.expect(410)["code"], "data_loss");
    command(client, &id, "mkdir seen").await;
    let events = call(client, &id, "GetWatcherEvents", &watcher)
        .await
        .expect(200);
    assert_eq!(
        events["events"],
        json!([{ "name": "seen", "type": "EVENT_TYPE_CREATE" }])
    );
}

/// Returns a request for the events of the home directory.
fn stream(client: &Client, id: &str) -> reqwest::RequestBuilder {
    let request = json!({ "path": "/home/user", "includeEntry": true });
    streamed(client, id, "/filesystem.Filesystem/WatchDir", &request)
}

#[test]
async fn stream_of_events_ends_at_its_timeout() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let id = create(client, &json!({})).await;
    let answer = stream(client, &id)
        .header("Connect-Timeout-Ms", "100")
        .send()
        .await;
    let messages = messages(&answer.unwrap().bytes().await.unwrap());
    let (_, end) = messages.last().expect("an end");
    assert_eq!(end["error"]["code"], "deadline_exceeded");
}

#[test]
async fn stream_of_events_ends_with_its_sandbox() {
    let cluster = SharedCluster::join().await;
    let (client, other) = (cluster.client(1), cluster.client(2));
    let id = create(client, &json!({})).await;
    let mut stream = stream(other, &id).send().await.expect("a stream");
    command(client, &id, "mkdir made").await;
    let mut received = Vec::new();
    while !String::from_utf8_lossy(&received).contains("EVENT_TYPE_CREATE") {
        received.extend(stream.chunk().await.unwrap().expect("an event"));
    }
    assert_eq!(
        client.delete(&format!("/e2b/sandboxes/{id}")).await.status,
        204
    );
    received.extend(stream.bytes().await.unwrap());
    let mut messages = messages(&received);
    messages.retain(|(_, message)| message.get("keepalive").is_none());
    let [(0, start), (0, event), (2, end)] = &messages[..] else {
        panic!("{messages:?}");
    };
    assert_eq!(start, &json!({ "start": {} }));
    assert_eq!(line(&event["filesystem"]), "CREATE made");
    assert_eq!(event["filesystem"]["entry"]["path"], "/home/user/made");
    assert_eq!(end["error"]["code"], "unavailable");
}

#[test]
async fn watcher_sees_the_background_outside_of_home() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let id = create(client, &json!({})).await;
    let watcher = call(client, &id, "CreateWatcher", &json!({ "path": "/tmp" }))
        .await
        .expect(200);
    let endless = super::bash(r#"mkdir "$TMPDIR/made"; sleep 1000"#);
    streamed(client, &id, "/process.Process/Start", &endless)
        .send()
        .await
        .unwrap();
    let events = async || {
        call(client, &id, "GetWatcherEvents", &watcher)
            .await
            .expect(200)["events"]
            .take()
    };
    let first = eventually("an event", async || {
        events().await.get(0).map(line).ok_or("none")
    })
    .await;
    assert_eq!((first.as_str(), events().await), ("CREATE made", json!([])));
    assert_eq!(
        client.delete(&format!("/e2b/sandboxes/{id}")).await.status,
        204
    );
}
