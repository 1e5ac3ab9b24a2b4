//! Large files on the command line, which go through the file store.

use std::path::Path;
use std::process::Stdio;

use quorun_tests::{Cluster, Executor, Plan};
use serde_json::json;
use tokio::io::AsyncWriteExt as _;

use super::cli::{command, err, json_of, out, quorun, write};
use crate::cluster::files::{content, has, sha256};

async fn cluster() -> Cluster {
    Cluster::start(Plan::new(Executor::Process).nodes(1)).await
}

/// Returns the number of stored files.
async fn stored(cluster: &Cluster) -> usize {
    let listed = cluster.any().get("/v1/files").await.expect(200);
    listed["files"].as_array().expect("files").len()
}

fn file(directory: &Path, name: &str, content: &[u8]) -> String {
    let path = directory.join(name);
    std::fs::write(&path, content).expect("write");
    path.display().to_string()
}

#[test]
async fn large_files_of_a_run_are_stored_once_and_large_outputs_come_back() {
    let cluster = cluster().await;
    let url = cluster.any().url();
    let home = tempfile::tempdir().expect("a directory");
    let home = home.path();
    let (data, input) = (content(1, 3_000_000), content(2, 2_000_000));
    let program = "cat data.bin - > both.bin; echo small > small.txt";
    let program = write(&home.join("join.sh"), program);
    let (data_file, input_file) = (file(home, "data.bin", &data), file(home, "in", &input));
    let directory = home.join("out");
    let directory_name = directory.display().to_string();
    let args = [
        "run",
        "--url",
        url,
        "--output",
        &directory_name,
        "--stdin",
        &input_file,
        &program,
        &data_file,
    ];
    for _ in 0..2 {
        let ran = quorun(home, &args).await;
        assert!(ran.status.success(), "{ran:?}");
        // No progress is shown in a pipe.
        assert!(!err(&ran).contains('\r'), "{ran:?}");
        let both = std::fs::read(directory.join("both.bin")).expect("the output");
        assert!(both == [&data[..], &input].concat());
        assert_eq!(
            std::fs::read(directory.join("small.txt")).expect("the output"),
            b"small\n"
        );
        // The result has no room for any output behind the large one.
        assert_eq!(stored(&cluster).await, 4);
    }
    // What is read from a pipe is stored, too.
    let args = [
        "run", "--url", url, "--stdin", "-", "--lang", "bash", &program, &data_file,
    ];
    let mut command = command(home, &args);
    let mut run = command.stdin(Stdio::piped()).spawn().expect("quorun");
    let mut pipe = run.stdin.take().expect("stdin");
    pipe.write_all(&content(3, 1_500_000)).await.expect("write");
    drop(pipe);
    let ran = run.wait_with_output().await.expect("quorun");
    assert!(ran.status.success(), "{ran:?}");
    has(cluster.any(), &content(3, 1_500_000)).await;
}

#[test]
async fn programs_are_judged_by_large_cases() {
    let cluster = cluster().await;
    let url = cluster.any().url();
    let home = tempfile::tempdir().expect("a directory");
    let home = home.path();
    let text = "a line\r\n".repeat(200_000);
    let wrong = text.replacen("line", "word", 1);
    let cases = json!([{ "stdin": text, "expected": text }, { "stdin": text, "expected": wrong }]);
    let cases = write(&home.join("cases.json"), &cases.to_string());
    let program = write(&home.join("copy.sh"), "cat");
    let limit = ["--limit", "output_kb=2000"];
    let args = ["run", "--url", url, "--tests", &cases, &program];
    let judged = quorun(home, &[&args[..], &limit].concat()).await;
    assert_eq!(judged.status.code(), Some(1), "{judged:?}");
    assert!(out(&judged).contains("1 of 2 accepted"), "{judged:?}");
    assert!(err(&judged).contains("a word"), "{judged:?}");
    assert_eq!(stored(&cluster).await, 2);
    let args = [
        "run", "--url", url, "--each", "--tests", &cases, &program, &program,
    ];
    let judged = quorun(home, &[&args[..], &limit].concat()).await;
    assert!(out(&judged).contains("1/2"), "{judged:?}");
    assert_eq!(stored(&cluster).await, 2);
}

#[test]
async fn files_are_stored_from_pipes() {
    let cluster = cluster().await;
    let url = cluster.any().url();
    let home = tempfile::tempdir().expect("a directory");
    let home = home.path();
    let whole = content(4, 1_200_000);
    let pipe = home.join("pipe");
    rustix::fs::mkfifoat(rustix::fs::CWD, &pipe, 0o600.into()).expect("a pipe");
    let pipe_name = pipe.display().to_string();
    for name in ["-", &pipe_name] {
        let args = ["files", "put", "--json", "--url", url, name];
        let mut command = command(home, &args);
        let mut put = command.stdin(Stdio::piped()).spawn().expect("quorun");
        let mut stdin = put.stdin.take().expect("stdin");
        if name == "-" {
            stdin.write_all(&whole).await.expect("write");
        } else {
            tokio::fs::write(&pipe, &whole).await.expect("write");
        }
        drop(stdin);
        let put = put.wait_with_output().await.expect("quorun");
        assert_eq!(
            json_of(&put)["files"][0]["sha256"],
            sha256(&whole),
            "{put:?}"
        );
    }
    has(cluster.any(), &whole).await;
}
