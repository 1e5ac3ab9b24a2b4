//! Builds and sizes of images, in which the engine's two image stores differ.

use quorun_tests::{Client, Cluster, Executor, Plan, eventually};
use reqwest::Method;
use serde_json::json;

use super::create;
use super::disk::{command, containers, printed};
use super::parking::registry;
use super::restores::fork;

const BASE: &str = concat!("quorun/base:", env!("CARGO_PKG_VERSION"));
const MIB: f64 = 1024.0 * 1024.0;

/// Returns the output of a command of Docker's client, or its error message.
async fn try_docker(words: &[&str]) -> Result<String, String> {
    let done = tokio::process::Command::new("docker").args(words).output();
    let done = done.await.expect("docker");
    if done.status.success() {
        Ok(String::from_utf8_lossy(&done.stdout).trim().to_owned())
    } else {
        Err(String::from_utf8_lossy(&done.stderr).into_owned())
    }
}

pub async fn docker(words: &[&str]) -> String {
    let output = try_docker(words).await;
    output.unwrap_or_else(|error| panic!("docker {words:?}: {error}"))
}

/// Removes a tag, or an ID with all its tags. The engine fails if a node removes a related image at the
/// same time, so this repeats the command. With `--force`, a missing image is no error.
pub async fn remove_image(image: &str) {
    eventually("the image is removed", async || {
        try_docker(&["rmi", "--force", image]).await
    })
    .await;
}

pub async fn id_of(image: &str) -> String {
    docker(&["image", "inspect", "--format={{.Id}}", image]).await
}

/// Builds an image of the base image and these instructions, and returns the engine's ID.
async fn build(image: &str, instructions: &str) -> String {
    let directory = tempfile::tempdir().expect("a directory");
    let text = format!("FROM {BASE}\nENV IMAGE={image}\n{instructions}\n");
    std::fs::write(directory.path().join("Dockerfile"), text).expect("a Dockerfile");
    docker(&["build", "--tag", image, &directory.path().to_string_lossy()]).await;
    id_of(image).await
}

async fn start(images: &str) -> Cluster {
    let plan = Plan::new(Executor::Docker).nodes(1).slots(1);
    Cluster::start(plan.arg(format!("--session-images={images}"))).await
}

pub async fn has_holds(cluster: &Cluster, count: usize) {
    let pattern = format!("quorun.invalid/kept:{}-*", cluster.id().await);
    eventually("only the needed builds have a tag", async || {
        let holds = try_docker(&["images", "--format={{.Tag}}", &pattern]).await?;
        (holds.lines().count() == count).then_some(()).ok_or(holds)
    })
    .await;
}

async fn assert_restores(client: &Client, session: &str, edition: &str) {
    let run = command(client, session, "printf $EDITION").await;
    assert_eq!(run["stdout"], edition, "{run}");
    assert_eq!(run["restored"]["state"], "full", "{run}");
}

#[test]
async fn rebuilt_image_stays_while_it_is_needed() {
    let image = &format!("quorun-test-rebuilt:{}", std::process::id());
    let mut cluster = start(image).await;
    let client = &cluster.any().clone();
    let parked = json!({ "image": image, "idle_s": 0 });

    build(image, "ENV EDITION=session").await;
    let session = create(client, &parked).await;
    build(image, "ENV EDITION=environment").await;
    let request = client.request(Method::PUT, "/v1/environments/kept");
    client
        .send(request.json(&json!({ "image": image })))
        .await
        .expect(200);
    build(image, "ENV EDITION=unused").await;
    client.delete(&create(client, &parked).await).await;
    has_holds(&cluster, 3).await;

    // A node looks for unused builds when it starts, and then only every ten minutes.
    cluster.node(1).stop().await;
    cluster.node(1).restart().await;
    has_holds(&cluster, 2).await;
    assert_restores(client, &session, "session").await;
    let of_environment = create(client, &json!({ "environment": "kept" })).await;
    assert_eq!(
        printed(client, &of_environment, "printf $EDITION").await,
        "environment"
    );

    for path in [&session, &of_environment, "/v1/environments/kept"] {
        client.delete(path).await;
    }
    cluster.node(1).stop().await;
    cluster.node(1).restart().await;
    has_holds(&cluster, 0).await;
    remove_image(image).await;
}

#[test]
async fn unreadable_environment_keeps_its_hold_and_prevents_no_other() {
    let image = &format!("quorun-test-unreadable:{}", std::process::id());
    let mut cluster = start(image).await;
    let client = &cluster.any().clone();
    build(image, "ENV EDITION=environment").await;
    let request = client.request(Method::PUT, "/v1/environments/lost");
    client
        .send(request.json(&json!({ "image": image })))
        .await
        .expect(200);
    let of_session = build(image, "ENV EDITION=session").await;
    create(client, &json!({ "image": image })).await;

    cluster.node(1).stop().await;
    std::fs::remove_dir_all(cluster.node(1).data().join("files")).expect("the stored files");
    remove_image(&of_session).await;
    build(image, "ENV EDITION=session").await;
    cluster.node(1).restart().await;
    has_holds(&cluster, 2).await;
    assert!(cluster.node(1).log().contains("no image is released"));

    cluster.stop().await;
    remove_image(image).await;
}

#[test]
async fn hold_stays_for_the_container_of_another_node() {
    let [used, unused] =
        ["used", "unused"].map(|name| format!("quorun-test-{name}:{}", std::process::id()));
    build(&used, "").await;
    build(&unused, "").await;
    let plan = Plan::new(Executor::Docker).nodes(1).slots(1);
    let mut cluster = Cluster::start(plan.arg("--file-sweep-s=1")).await;
    let id = cluster.id().await;

    // This is what a node leaves on the engine before a session's first checkpoint.
    let container = docker(&[
        "create",
        &format!("--label=quorun.cluster={id}"),
        &used,
        "true",
    ])
    .await;
    docker(&["tag", &used, &format!("quorun.invalid/kept:{id}-used")]).await;
    // When the second tag is gone, the sweep that has removed the first one is over.
    for _ in 0..2 {
        let hold = format!("quorun.invalid/kept:{id}-unused");
        docker(&["tag", &unused, &hold]).await;
        eventually("the unused build is released", async || {
            try_docker(&["image", "inspect", &hold])
                .await
                .err()
                .ok_or("it is held")
        })
        .await;
    }
    has_holds(&cluster, 1).await;

    docker(&["rm", &container]).await;
    has_holds(&cluster, 0).await;
    cluster.stop().await;
    remove_image(&used).await;
    remove_image(&unused).await;
}

#[test]
async fn equal_content_with_another_id_is_the_same_build() {
    let image = &format!("quorun-test-equal:{}", std::process::id());
    let first = build(image, "ENV EDITION=same\nLABEL build=1").await;
    let mut cluster = start(image).await;
    let client = &cluster.any().clone();
    let session = create(client, &json!({ "image": image })).await;

    cluster.node(1).stop().await;
    remove_image(&first).await;
    assert_ne!(build(image, "ENV EDITION=same\nLABEL build=2").await, first);
    cluster.node(1).restart().await;
    has_holds(&cluster, 1).await;
    assert_restores(client, &session, "same").await;

    cluster.stop().await;
    remove_image(image).await;
}

#[test(needs = quorun_harness::linux("sessions in gVisor have no layers"))]
async fn layer_counts_without_its_image() {
    let mut cluster = containers().await;
    let client = cluster.any();
    // The sessions of builds have this label too, and get no layers.
    let session = create(client, &json!({ "labels": ["build"] })).await;
    printed(client, &session, "head -c 34M /dev/urandom > data").await;
    printed(client, &fork(client, &session).await, "test -s data").await;

    // The containerd store keeps the layer's archive beside its files.
    let store = docker(&["info", "--format={{.DriverStatus}}"]).await;
    let expected = if store.contains("io.containerd") {
        68.0
    } else {
        34.0
    };
    let figures = client.figures().await;
    let mib = figures.sum("quorun_session_layer_cache_bytes", &[]) / MIB;
    assert!((expected..expected + 1.0).contains(&mib), "{mib} MiB");
    assert_eq!(figures.sum("quorun_session_layers", &[]) as u64, 1);
    cluster.stop().await;
}

#[test]
async fn shared_layers_count_once() {
    let name = registry(2).await;
    let mut cluster = start(&format!("{name}:*")).await;
    let client = &cluster.any().clone();
    let pull = async |image: &str, before: f64| {
        create(client, &json!({ "image": image })).await;
        eventually("the image is counted", async || {
            let bytes = client
                .figures()
                .await
                .sum("quorun_session_image_cache_bytes", &[]);
            (bytes > before).then_some(bytes).ok_or(bytes)
        })
        .await
    };

    let [first, second] = [0, 1].map(|tag| format!("{name}:{tag}"));
    let one = pull(&first, 0.0).await;
    let both = pull(&second, one).await;
    assert!(one > MIB && both < 1.1 * one, "{one} and {both} bytes");

    cluster.stop().await;
    remove_image(&first).await;
    remove_image(&second).await;
}
