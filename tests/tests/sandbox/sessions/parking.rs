//! When a node gives up the containers and the images of sessions.

use std::collections::HashMap;
use std::process::Command;

use futures::future::join_all;
use quorun_tests::{Client, Cluster, Executor, Plan, eventually};
use serde_json::json;
use sha2::{Digest, Sha256};

use super::create;
use super::disk::{command, printed};
use super::images::{docker, has_holds, id_of, remove_image};
use super::restores::fork;

/// Command that leaves a process. It ends only when that process has its own command line.
pub(super) const SERVER: &str =
    "sleep 1000 > /dev/null 2>&1 & until grep -qzx 1000 /proc/$!/cmdline; do sleep 0.01; done";

async fn start(plan: Plan) -> Cluster {
    Cluster::start(plan).await
}

async fn is_parked(client: &Client, session: &str) -> bool {
    super::from_list(client, session).await["state"] == "parked"
}

async fn until_parked(client: &Client, session: &str) {
    eventually("the session is parked", async || {
        is_parked(client, session).await.then_some(()).ok_or("live")
    })
    .await;
}

#[test]
async fn sessions_without_processes_are_parked_first() {
    let cluster = start(
        Plan::new(Executor::Process)
            .nodes(1)
            .arg("--live-sessions=2"),
    )
    .await;
    let (client, mut sessions) = (cluster.any(), Vec::new());
    for (idle_s, text) in [(1, SERVER), (600, "echo kept > f"), (1, "true")] {
        let session = create(client, &json!({ "idle_s": idle_s })).await;
        printed(client, &session, text).await;
        sessions.push(session);
    }
    assert!(is_parked(client, &sessions[1]).await);
    until_parked(client, &sessions[2]).await;
    assert!(!is_parked(client, &sessions[0]).await);
    let copies = join_all((0..100).map(|_| fork(client, &sessions[1]))).await;
    assert!(is_parked(client, &copies[0]).await);
    assert_eq!(printed(client, &copies[99], "cat f").await, "kept\n");
}

#[test]
async fn drained_node_parks_its_sessions() {
    let cluster = start(Plan::new(Executor::Process)).await;
    let (client, session) = (cluster.any(), create(cluster.any(), &json!({})).await);
    let home = command(client, &session, SERVER).await["node"].clone();
    let drained = client
        .post_json(
            &format!("/v1/cluster/nodes/{home}/drain"),
            &json!({ "draining": true }),
        )
        .await;
    assert!(drained.status.is_success(), "{}", drained.text());
    until_parked(client, &session).await;
    let after = command(client, &session, "true").await;
    assert_ne!(after["node"], home);
    assert_eq!(after["restored"]["processes"], json!(["sleep 1000"]));
}

#[test]
async fn node_without_memory_saves_and_ends_a_session() {
    let cluster = start(
        Plan::new(Executor::Docker)
            .nodes(1)
            .slots(1)
            .arg("--session-memory-mb=80"),
    )
    .await;
    let (client, session) = (cluster.any(), create(cluster.any(), &json!({})).await);
    let run = command(
        client,
        &session,
        "touch kept; python3 -c 'import time; x = b\"x\" * (100 << 20); time.sleep(150)'",
    )
    .await;
    assert!(
        run["message"].to_string().contains("--session-memory-mb"),
        "{run}"
    );
    assert_eq!(printed(client, &session, "ls").await, "kept\n");
}

/// Returns a tar archive with one file of this content.
fn layer_with(content: &str) -> Vec<u8> {
    let directory = tempfile::tempdir().expect("a directory");
    std::fs::write(directory.path().join("file"), content).expect("a file");
    let packed = Command::new("tar")
        .args(["-c", "file"])
        .current_dir(&directory)
        .output();
    packed.expect("tar").stdout
}

/// Serves images that share a layer with a shell. Their tags are the numbers below `count`. Returns their
/// repository.
pub async fn registry(count: usize) -> String {
    let layer = Command::new("sh")
        .args(["-c", "tar -ch /bin/sh $(ldd /bin/sh | grep -o '/[^ ]*')"])
        .output()
        .expect("tar")
        .stdout;
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0")
        .await
        .expect("a port");
    let (name, mut contents) = (
        format!("{}/shell", listener.local_addr().expect("an address")),
        HashMap::new(),
    );
    let mut add = |kind: &str, content: Vec<u8>, tag: Option<usize>| {
        let (digest, kind) = (
            format!("sha256:{}", hex::encode(Sha256::digest(&content))),
            format!("application/vnd.oci.image.{kind}"),
        );
        let keys = tag
            .map(|tag| tag.to_string())
            .into_iter()
            .chain([digest.clone()]);
        contents.extend(keys.map(|key| {
            (
                key,
                (
                    [
                        ("content-type", kind.clone()),
                        ("docker-content-digest", digest.clone()),
                    ],
                    content.clone(),
                ),
            )
        }));
        json!({ "mediaType": kind, "digest": digest, "size": content.len() })
    };
    let layer = add("layer.v1.tar", layer, None);
    for tag in 0..count {
        let top = add("layer.v1.tar", layer_with(&tag.to_string()), None);
        let config = json!({
            "os": "linux",
            "config": { "Env": [format!("IMAGE={name}:{tag}")] },
            "rootfs": { "type": "layers", "diff_ids": [layer["digest"], top["digest"]] },
            "history": vec![json!({ "created": "2020-01-01T00:00:00Z" }); 2],
        });
        let manifest = json!({ "schemaVersion": 2, "config": add("config.v1+json", config.to_string().into(), None), "layers": [layer, top] });
        add("manifest.v1+json", manifest.to_string().into(), Some(tag));
    }
    let answer = move |uri: axum::http::Uri| {
        std::future::ready(
            uri.path()
                .rsplit('/')
                .next()
                .and_then(|key| contents.get(key))
                .cloned()
                .ok_or("{}"),
        )
    };
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(answer)).into_future());
    name
}

#[test]
async fn pulled_images_are_a_bounded_cache() {
    // Unused containers hold the four images that were used last.
    const IMAGES: usize = 5;
    let name = registry(IMAGES).await;
    let cluster = start(
        Plan::new(Executor::Docker)
            .nodes(1)
            .slots(1)
            .arg(format!("--session-images={name}:*"))
            .arg("--session-image-cache-mb=1"),
    )
    .await;
    let (client, images) = (
        cluster.any(),
        Vec::from_iter((0..IMAGES).map(|tag| format!("{name}:{tag}"))),
    );
    let mut ids = Vec::new();
    for image in &images {
        let session = create(client, &json!({ "image": image })).await;
        assert_eq!(printed(client, &session, "echo $IMAGE").await.trim(), image);
        ids.push(id_of(image).await);
        client.delete(&session).await;
    }
    let docker = |words: [&str; 2], images: &[String]| {
        Command::new("docker")
            .args(words)
            .args(images)
            .output()
            .expect("docker")
            .status
            .success()
    };
    eventually("the oldest image is removed", async || {
        (!docker(["image", "inspect"], &ids[..1]))
            .then_some(())
            .ok_or("it is there")
    })
    .await;
    has_holds(&cluster, IMAGES - 1).await;
    for image in &images[1..] {
        remove_image(image).await;
    }
}

#[test]
async fn session_keeps_the_build_of_its_image_or_names_the_other() {
    let name = registry(2).await;
    let [old, new, own] = ["0", "1", "own"].map(|tag| format!("{name}:{tag}"));
    for image in [&old, &new] {
        docker(&["pull", image]).await;
    }
    docker(&["tag", &old, &own]).await;
    let plan = Plan::new(Executor::Docker).nodes(1).slots(1);
    let mut cluster = start(plan.arg(format!("--session-images={own}"))).await;
    let client = cluster.any().clone();
    let session = create(&client, &json!({ "image": own, "idle_s": 0 })).await;
    docker(&["tag", &new, &own]).await;
    let kept = command(&client, &session, "echo $IMAGE").await;
    assert_eq!(kept["stdout"], format!("{old}\n"), "{kept}");
    assert_eq!(kept["restored"]["state"], "full", "{kept}");

    cluster.node(1).stop().await;
    remove_image(&id_of(&old).await).await;
    cluster.node(1).restart().await;
    let moved = command(&client, &session, "echo $IMAGE").await;
    assert_eq!(moved["stdout"], format!("{new}\n"), "{moved}");
    assert_eq!(
        moved["restored"]["changed"],
        json!(["the image, which is another build"])
    );
    cluster.stop().await;
    remove_image(&new).await;
    remove_image(&own).await;
}
