//! Layers, from which forks, rewinds and sessions of environments start.

use quorun_tests::Client;
use serde_json::json;

use super::create;
use super::disk::{command, containers, printed};
use super::restores::fork;

/// Makes a tree for `tree.py`, and enough bytes beside it for a layer. `/small` takes all the room outside
/// the layer.
const FILL: &str = "head -c 34M /dev/urandom > /opt/large
    mkdir /small; touch /small/{1..399}
    for folder in /srv/{a,b,c}/{a,b,c}/{a,b}; do
        mkdir -p $folder; echo $folder > $folder/a.b; ln -s a.b $folder/link; chown 7:8 $folder/a.b
    done
    ln /srv/a/a/a/a.b /srv/hard; truncate -s 9M /srv/a/hole; echo x > /srv/b/.wh.a; echo x > /etc/apt/new";

/// Returns when the large file was written on this node, which is the same for all that share it.
async fn written(client: &Client, session: &str) -> String {
    printed(client, session, "stat -c %z /opt/large").await
}

async fn layer_count(cluster: &str) -> usize {
    let label = format!("--filter=label=quorun.cluster={cluster}");
    let words = ["images", "--quiet", &label, "quorun.invalid/layer"];
    let listed = tokio::process::Command::new("docker")
        .args(words)
        .output()
        .await;
    let listed = listed.expect("docker").stdout;
    listed.iter().filter(|byte| **byte == b'\n').count()
}

#[test(needs = quorun_harness::linux("sessions in gVisor have no layers"))]
async fn copies_share_a_layer_and_are_exact() {
    let mut cluster = containers().await;
    let client = &cluster.any().clone();
    let files = [json!({ "name": "tree.py", "content": include_str!("programs/tree.py") })];
    let request = json!({ "user": "root", "files": files, "limits": { "output_kb": 4096 } });
    let original = create(client, &request).await;
    printed(client, &original, FILL).await;
    let describe = async |session: &str| {
        let text = "python3 tree.py; stat -c '%n %a %U' /opt /tmp /home /home/user; md5sum /opt/large; ls -A /.session";
        printed(client, session, text).await
    };
    let first = describe(&original).await;
    let mut session = fork(client, &original).await;
    assert_eq!(describe(&session).await, first);
    let shared = written(client, &session).await;
    for round in 0..4 {
        for step in 0..8 {
            printed(
                client,
                &session,
                &format!("python3 tree.py layer/{round}/{step}"),
            )
            .await;
        }
        let copy = fork(client, &session).await;
        let live = describe(&session).await;
        assert_ne!(live, first);
        let restored = describe(&copy).await;
        for (live, restored) in live.split('\n').zip(restored.split('\n')) {
            assert_eq!(live, restored, "round {round}");
        }
        assert_eq!(written(client, &copy).await, shared);
        session = copy;
    }

    let session = fork(client, &original).await;
    let rename = "python3 -c \"import os; os.rename('/small', '/moved')\"";
    let renamed = command(client, &session, rename).await;
    assert_eq!(renamed["exit_code"], 0, "{renamed}");
    assert_eq!(renamed["restored"]["state"], "partial");
    let changed = renamed["restored"]["changed"].to_string();
    assert!(changed.contains("/srv/a, /srv/b, /srv/c"), "{changed}");
    let removed = command(
        client,
        &session,
        "rm -r /srv/[ab]; mkdir /srv/a; echo new > /srv/b",
    )
    .await;
    assert_eq!(removed["exit_code"], 0, "{removed}");
    let copy = fork(client, &session).await;
    assert_eq!(
        printed(client, &copy, "ls -A /srv/a; cat /srv/b").await,
        "new\n"
    );
    client
        .post_json(&format!("{session}/rewind"), &json!({ "to": 0 }))
        .await
        .expect(200);
    assert_eq!(describe(&session).await, first);
    assert_eq!(written(client, &session).await, shared);

    let take = client.request(reqwest::Method::PUT, "/v1/environments/large");
    let take = take.json(&json!({ "session": original.rsplit('/').next() }));
    client.send(take).await.expect(200);
    let session = create(client, &json!({ "environment": "large" })).await;
    let first = command(client, &session, "stat -c %z /opt/large").await;
    assert_eq!(first["stdout"], shared);
    assert_eq!(first["restored"]["state"], "full", "{first}");

    let name = cluster.id().await;
    assert_eq!(layer_count(&name).await, 1);
    cluster.stop().await;
    assert_eq!(layer_count(&name).await, 0);
}
