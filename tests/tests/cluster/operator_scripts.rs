//! What an operator's scripts rely on: the wait for a vote, and the signal for a reload.

use quorun_tests::{Cluster, Executor, Plan, program};
use rustix::process::Signal;
use serde_json::json;

/// Runs `quorun cluster wait`. Returns its exit code and all its output.
async fn wait(url: &str, options: &[&str]) -> (Option<i32>, String) {
    let mut command = tokio::process::Command::from(program::command());
    command
        .args(["cluster", "wait", "--url", url])
        .args(options);
    let output = command.env("HOME", "/nonexistent").output().await.unwrap();
    let printed = String::from_utf8([output.stdout, output.stderr].concat());
    (output.status.code(), printed.unwrap())
}

#[test]
async fn wait_ends_when_new_nodes_vote() {
    let mut cluster = Cluster::start(Plan::new(Executor::Noop).nodes(1)).await;
    let url = cluster.any().url().to_owned();
    let (code, printed) = wait(&url, &["--voters=3", "--timeout-s=1"]).await;
    assert_eq!(code, Some(1), "{printed}");
    assert!(printed.contains("not complete after 1 s"), "{printed}");
    let join = async {
        cluster.join().await;
        cluster.join().await;
    };
    let (waited, ()) = tokio::join!(wait(&url, &["--voters=3"]), join);
    assert_eq!(waited, (Some(0), "voters: 1, 2, 3\n".to_owned()));
}

#[test]
async fn sighup_does_not_end_node_without_tokens() {
    let mut cluster = Cluster::start(Plan::new(Executor::Noop).nodes(1)).await;
    cluster.node(1).signal(Signal::HUP);
    cluster
        .any()
        .run(&json!({ "language": "bash", "source": ":" }))
        .await;
    cluster.node(1).signal(Signal::TERM);
    assert!(cluster.node(1).ends().await.success());
}
