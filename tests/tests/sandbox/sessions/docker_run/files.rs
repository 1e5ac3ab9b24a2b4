//! Effects of saving and of Quorun's additions on an image's files.

use quorun_tests::{Client, SharedCluster};
use serde_json::json;

use super::{create, fork, in_docker, printed, run};
use crate::sandbox::sessions::unsaved::nested;

async fn create_plain(client: &Client) -> String {
    create(
        client,
        &json!({ "permissions": "image", "user": "root", "cwd": "/" }),
    )
    .await
}

/// Compares commands that have checkpoints between them with one script in Docker.
async fn compare(commands: &[&str]) {
    let cluster = SharedCluster::with_root().await;
    let client = cluster.any();
    let session = create_plain(client).await;
    let mut got = String::new();
    for command in commands {
        got += &run(client, &session, json!({ "command": command })).await;
    }
    assert_eq!(got, in_docker("root", &commands.join("\n")).await);
}

fn linux() -> Result<(), String> {
    quorun_harness::linux("gVisor has its own rules for times of access and for /dev")
}

#[test]
async fn deep_directories_end_nothing() {
    compare(&[
        &format!(
            "cd /opt; sleep 1000 &> /dev/null & echo $! > pid; {}",
            nested("pass")
        ),
        "cd /opt; find ddd* -printf . | wc -c; rm -r ddd*; kill $(cat pid) && echo alive",
    ])
    .await;
}

#[test(needs = linux())]
async fn saving_keeps_times_and_modes() {
    let show = "cd /opt; stat -c '%n %X %Y %a' folder folder/file link twin pipe";
    compare(&[
        "cd /opt; mkdir folder; echo a > folder/file; ln -s nowhere link; ln -P link twin; mkfifo pipe
        chown -hR daemon folder link; chmod 0 folder/file folder; touch -hd 2020-01-01 folder/file folder link pipe",
        show,
        show,
    ]).await;
}

#[test]
async fn unused_additions_are_absent() {
    compare(&[
        "cksum /etc/{passwd,group,shadow}; ls /usr/local/bin; ls -d /workspace 2>&1; true",
        "touch /usr/local/bin/tool; chmod +x /usr/local/bin/[st]*",
        "mkdir -p /workspace; cd /workspace; git init -qb main; git status",
        "useradd -ou 1000 user -g daemon; id user",
    ])
    .await;
}

#[test]
async fn request_gets_the_addition_that_it_names() {
    let cluster = SharedCluster::with_root().await;
    let client = cluster.any();
    let session = fork(client, &create_plain(client).await).await;
    let show = "grep -c ^user: /etc/passwd; stat -c '%n %U' /home/user /workspace; true";
    assert_eq!(printed(client, &session, show).await, "0\n");

    client
        .get(&format!("{session}/root/home/user?depth=1"))
        .await
        .expect(200);
    let request = json!({ "command": show, "cwd": "/workspace" });
    assert_eq!(
        run(client, &session, request).await,
        "0\n/home/user root\n/workspace root\n"
    );

    let request = json!({ "command": "touch /box/own; whoami", "user": "user" });
    let as_user = || run(client, &session, request.clone());
    let names = <[String; 3]>::from(tokio::join!(as_user(), as_user(), as_user()));
    assert_eq!(names, ["user\n"; 3]);
    assert_eq!(
        printed(client, &fork(client, &session).await, show).await,
        "1\n/home/user user\n/workspace root\n"
    );
}

#[test(needs = linux())]
async fn sudo_can_be_changed_like_any_file() {
    let cluster = SharedCluster::with_root().await;
    let client = cluster.any();
    let session = create(client, &json!({})).await;
    printed(client, &session, "sudo chmod a+w /usr/local/bin/sudo").await;
    let copy = fork(client, &session).await;
    let text = "sudo whoami; echo 'echo own' > /usr/local/bin/sudo";
    assert_eq!(printed(client, &copy, text).await, "root\n");
    assert_eq!(
        printed(client, &fork(client, &copy).await, "sudo").await,
        "own\n"
    );
}

#[test]
async fn number_of_the_account_names_it() {
    let cluster = SharedCluster::with_root().await;
    let client = cluster.any();
    let session = create(client, &json!({ "permissions": "image", "user": "1000" })).await;
    assert_eq!(
        printed(client, &session, "touch own && whoami").await,
        "user\n"
    );
}
