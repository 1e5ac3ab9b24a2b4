//! `quorun session`.

use std::process::Stdio;

use quorun_tests::SharedCluster;
use serde_json::json;
use tokio::io::AsyncWriteExt as _;

use super::cli::{command, err, json_of, out, write};

#[test]
async fn sessions_are_used_from_the_command_line() {
    let cluster = SharedCluster::join().await;
    let home = tempfile::tempdir().expect("a folder");
    let home = home.path();
    let token = cluster.any().authorization().expect("a token");
    let run = async |args: &[&str], stdin: &str| {
        let args = [&["session"], args].concat();
        let mut command = command(home, &args);
        command.env("QUORUN_URL", cluster.any().url());
        command.env("QUORUN_TOKEN", token.trim_start_matches("Bearer "));
        command.current_dir(home).stdin(Stdio::piped());
        let mut child = command.spawn().expect("quorun");
        let mut pipe = child.stdin.take().expect("stdin");
        pipe.write_all(stdin.as_bytes()).await.expect("write");
        drop(pipe);
        child.wait_with_output().await.expect("quorun")
    };
    write(&home.join("data.csv"), "a,b\n1,2\n");
    let created = run(&["create", "data.csv"], "").await;
    let id = out(&created).trim().to_owned();
    let code = write(&home.join("code.py"), "print(open('data.csv').read())\nx = 5\nx + 1");
    let ran = run(&["run", &id, &code], "").await;
    assert_eq!((out(&ran).as_str(), err(&ran).as_str()), ("a,b\n1,2\n\n6\n", ""));
    let failed = run(&["run", &id], "lock = __import__('threading').Lock()\nx / 0").await;
    assert_eq!((failed.status.code(), out(&failed).as_str()), (Some(1), ""));
    assert!(err(&failed).ends_with("ZeroDivisionError: division by zero\n"), "{failed:?}");
    let code = "class A:\n    def _repr_png_(self): return b'\\x89PNG'\nA()";
    let shown = run(&["run", &id, "--code", code, "--images", "plots"], "").await;
    assert!(err(&shown).contains("could not be kept: lock"), "{shown:?}");
    assert_eq!(std::fs::read(home.join("plots/run-3-1.png")).expect("the image"), b"\x89PNG");

    let copy = run(&["fork", &id, "--run", "1", "--json"], "").await;
    let copy = json_of(&copy)["id"].as_str().expect("an id").to_owned();
    write(&home.join("new file"), "new");
    assert_eq!(out(&run(&["files", "put", &copy, "new file"], "").await), "new file\n");
    let listed = out(&run(&["files", "ls", &copy], "").await);
    let paths: Vec<_> = listed.lines().map(|line| line.split("  ").next()).collect();
    assert_eq!(paths, [Some("path"), Some("data.csv"), Some("new file")], "{listed}");
    let changed = out(&run(&["diff", &copy, "--from", "0"], "").await);
    assert_eq!(changed, "change  type  mode  size  path\nadded   file  644   3     new file\n");
    let all = run(&["files", "get", &copy, "--all", "-o", "all.tar"], "").await;
    assert!(all.status.success(), "{all:?}");
    assert!(std::fs::read(home.join("all.tar")).expect("the archive").len() >= 3 * 1024);
    assert!(run(&["files", "rm", &copy, "new file"], "").await.status.success());
    let missing = run(&["files", "get", &copy, "new file"], "").await;
    assert!(err(&missing).contains("the session has no file"), "{missing:?}");
    assert_eq!(out(&run(&["files", "get", &copy, "data.csv"], "").await), "a,b\n1,2\n");

    assert!(run(&["rewind", &id, "0"], "").await.status.success());
    let gone = run(&["run", &id, "-c", "'x' in globals()"], "").await;
    assert_eq!(out(&gone), "False\n");
    let listed = json_of(&run(&["list", "--json"], "").await);
    assert_eq!(listed["sessions"][0]["id"], json!(copy), "{listed}");
    assert_eq!(out(&run(&["list"], "").await).lines().count(), 3);
    assert!(run(&["rm", &id, &copy], "").await.status.success());
    assert_eq!(run(&["run", &id, "-c", "1"], "").await.status.code(), Some(125));
    assert_eq!(run(&["rm", "x"], "").await.status.code(), Some(2));
}

#[test]
async fn run_waits_for_the_run_before_it() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let session = client.post_json("/v1/sessions", &json!({})).await.expect(201);
    let id = session["id"].as_str().expect("an id");
    let slow = json!({ "code": "import time; time.sleep(3); x = 1" });
    let begun = client.post_json(&format!("/v1/sessions/{id}/runs?wait=0"), &slow);
    begun.await.expect(202);
    let home = tempfile::tempdir().expect("a folder");
    let mut command = command(home.path(), &["session", "run", id, "-c", "x", "--url", client.url()]);
    let token = client.authorization().expect("a token");
    command.env("QUORUN_TOKEN", token.trim_start_matches("Bearer "));
    let ran = command.output().await.expect("quorun");
    assert_eq!(out(&ran), "1\n", "{ran:?}");
}
