//! States that a checkpoint cannot hold.

use quorun_tests::SharedCluster;
use reqwest::Method;
use serde_json::json;

use super::create;
use super::disk::{command, printed};
use super::restores::fork;

/// Python code for a tree that the warden cannot walk. It enters the last name of a directory first.
const BRANCHES: &str =
    r#"for _ in range(300): os.mkdir("a"); os.mkdir("b"); os.chdir(os.listdir()[-1])"#;
const SLEEPER: &str = "sleep 1000 &> /dev/null & echo $! > pid";

/// Returns a command that runs Python code in a new directory whose path is too long for a checkpoint.
pub fn nested(code: &str) -> String {
    format!(
        "python3 -c 'import os\nfor _ in range(100): os.mkdir(50 * \"d\"); os.chdir(50 * \"d\")\n{code}'"
    )
}

#[test]
async fn long_paths_are_left_out_and_named() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let session = create(client, &json!({})).await;
    let deep = nested(r#"open("inner", "w").write("deep")"#);
    let run = command(client, &session, &format!("echo kept > work; {deep}")).await;
    let named = "4096 bytes are left out, such as /home/user/ddd";
    assert!(
        run["verdict"] == "accepted" && run["not_saved"].to_string().contains(named),
        "{run}"
    );
    assert_eq!(run["losses"][0]["kind"], "long_paths_not_saved", "{run}");
    let upload = client.request(Method::PUT, &format!("{session}/files/upload"));
    assert_eq!(client.send(upload.body("sent")).await.status, 204);

    let run = command(client, &fork(client, &session).await, "cat work upload").await;
    assert_eq!(run["stdout"], "kept\nsent");
    assert_eq!(run["losses"][0]["kind"], "files_missing", "{run}");
    assert!(
        run["restored"]["changed"].to_string().contains(named),
        "{run}"
    );

    printed(
        client,
        &session,
        "mv $(find . -mindepth 50 -maxdepth 50) near",
    )
    .await;
    let read = "cat $(find near -name inner)";
    let run = command(client, &fork(client, &session).await, read).await;
    assert!(
        run["stdout"] == "deep" && run["restored"]["state"] == "full",
        "{run}"
    );
}

/// Only the process executor has no time limit for an obstacle.
#[test]
async fn postponed_checkpoint_keeps_the_container() {
    let cluster = SharedCluster::with_processes().await;
    let client = cluster.any();
    let session = create(client, &json!({})).await;
    let text = format!("{SLEEPER}; echo kept > work; {}", nested(BRANCHES));
    let run = command(client, &session, &text).await;
    assert!(
        run["verdict"] == "accepted" && run["not_saved"].to_string().contains("branches"),
        "{run}"
    );
    // A fork must not get the earlier files, with or without processes.
    for text in [
        ":",
        "kill $(cat pid) && tail --pid $(cat pid) -s 0.05 -f /dev/null",
    ] {
        assert_eq!(command(client, &session, text).await["verdict"], "accepted");
        let path = format!("{session}/fork");
        let refused = client.post_json(&path, &json!({})).await.text();
        assert!(refused.contains("branches"), "{refused}");
    }

    printed(client, &session, "rm -r ddd*").await;
    assert_eq!(
        printed(client, &fork(client, &session).await, "cat work").await,
        "kept\n"
    );
}

#[test]
async fn disk_that_stays_unmeasured_is_not_called_full() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let session = create(client, &json!({})).await;
    let text = nested(&format!("{BRANCHES}\nwhile True: pass"));
    let run = command(client, &session, &text).await;
    assert!(
        run["message"].to_string().contains("could not be measured"),
        "{run}"
    );
    assert_eq!(printed(client, &session, "ls").await, "");
}
