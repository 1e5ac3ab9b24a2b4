//! `quorun problem pull`, and the import of its result by another owner.

use std::path::Path;

use quorun_tests::{Client, Cluster, Tokens};
use reqwest::Method;
use serde_json::{Value, json};

use super::{command, err, out, write};
use crate::cluster::files::{put, sha256};
use crate::cluster::tokens::create;

const STORED: &[u8] = b"stored\n";

/// Runs `quorun problem`, and asserts its exit code and a part of its output.
async fn expect(directory: &Path, client: &Client, line: &str, code: i32, part: &str) {
    let token = client
        .authorization()
        .expect("a token")
        .replace("Bearer ", "");
    let mut command = command(directory, &["problem"]);
    command
        .args(line.split(' '))
        .current_dir(directory)
        .env("QUORUN_URL", client.url())
        .env("QUORUN_TOKEN", token);
    let done = command.output().await.expect("run quorun");
    let output = err(&done) + &out(&done);
    assert_eq!(done.status.code(), Some(code), "{line}: {output}");
    assert!(output.contains(part), "{line}: {output}");
}

async fn export(client: &Client, name: &str) -> Value {
    let path = format!("/v1/problems/{name}?include=export");
    client.get(&path).await.expect(200)["content"].take()
}

fn problems() -> [(&'static str, Value); 3] {
    let large = 9_007_199_254_740_995_u64;
    let typed = json!({
        "labels": ["hard"],
        "signature": { "name": "first", "parameters": [{ "name": "all", "type": "long[]" }], "returns": "long" },
        "tests": [{ "arguments": [vec![large; 70_000]], "returns": large, "hidden": true }],
    });
    let plain = json!({
        "title": "Plain", "statement": "<!-- note -->", "statement_format": "markdown", "shared_with": ["*"],
        "included": { "default": [{ "name": "data", "sha256": sha256(STORED) }] },
        "tests": [{ "stdin_base64": "YQ0K", "expected": "3" }],
    });
    let unit = json!({
        "languages": ["bash"],
        "unit_tests": { "files": [{ "name": "t", "content": "echo 1..1; bash own.sh" }], "command": ["bash", "t"], "report": "-" },
        "solution": { "language": "bash", "files": [{ "name": "own.sh", "content": "echo ok - a" }] },
    });
    [("typed", typed), ("plain", plain), ("unit", unit)]
}

#[test]
async fn another_owner_imports_the_same_problems() {
    let tokens = Tokens::new();
    let admin = tokens.draw("root", "admin", &[]);
    let cluster = Cluster::start(tokens.plan().nodes(1).bearing(&admin)).await;
    let (author, _) = &create(cluster.any(), json!({ "name": "author" })).await;
    let (other, _) = &create(cluster.any(), json!({ "name": "other" })).await;
    let directory = tempfile::tempdir().expect("a directory");
    let directory = directory.path();

    put(author, STORED).await.expect(201);
    for (name, problem) in problems() {
        let request = author.request(Method::PUT, &format!("/v1/problems/{name}"));
        author.send(request.json(&problem)).await.expect(201);
    }
    expect(directory, author, "pull --all", 0, "unit: version 1").await;
    for (name, options) in [("typed", ""), ("plain", " --share=*"), ("unit", "")] {
        expect(
            directory,
            other,
            &format!("push {name}{options}"),
            0,
            "version 1",
        )
        .await;
        assert_eq!(export(other, name).await, export(author, name).await);
        // The version stays only if the manifest has the same hash.
        expect(directory, author, &format!("push {name}"), 0, "version 1").await;
    }
    assert!(export(other, "typed").await["tests"][0]["stdin_sha256"].is_string());
    assert_eq!(
        other.get("/v1/problems/unit").await.expect(200)["layout"],
        json!(["own.sh"])
    );
    let job = other.run(&json!({ "problem": "plain", "language": "bash", "source": "grep -q stored data && wc -c" })).await;
    assert_eq!(job["verdict"], "accepted", "{job}");

    check_options(directory, other).await;
    check_edited_exports(directory, other).await;
}

async fn check_options(directory: &Path, other: &Client) {
    write(
        &directory.join("tests.json"),
        r#"[{"stdin": "1", "expected": "1"}]"#,
    );
    for (line, code, part) in [
        (
            "push plain --name copy --label easy --label new",
            0,
            "add --share",
        ),
        ("put copy --tests tests.json --title Plain", 0, "version 2"),
        ("list --label new --search plain", 0, "easy, new"),
        ("push plain --name copy --no-labels", 0, "loses the label"),
        ("push plain --time-limit 1", 2, "an export takes only"),
        ("pull plain", 2, "--force"),
        ("pull plain --force", 0, "version 1"),
        ("pull plain author/plain -o new", 2, "two problems"),
        ("pull author/plain -o new", 1, "hidden tests"),
    ] {
        expect(directory, other, line, code, part).await;
    }
}

async fn check_edited_exports(directory: &Path, other: &Client) {
    let unit = directory.join("unit/quorun-problem.json");
    write(
        &unit,
        &std::fs::read_to_string(&unit)
            .expect("read")
            .replace("1..1", "1..2"),
    );
    expect(directory, other, "push unit", 2, "since their validation").await;

    let outside = directory.join("outside");
    let link = directory.join("plain/files").join(sha256(STORED));
    let stale = link.with_file_name(sha256(b""));
    write(&outside, "mine");
    std::fs::rename(&link, &stale).expect("rename");
    std::os::unix::fs::symlink(&outside, &link).expect("link");
    expect(directory, other, "pull plain --force", 0, "version 1").await;
    assert_eq!(std::fs::read(&outside).expect("read"), b"mine");
    assert!(!stale.exists());

    write(
        &directory.join("plain/files").join(sha256(STORED)),
        "damaged",
    );
    expect(directory, other, "push plain", 1, "has changed").await;
    write(
        &directory.join("plain/quorun-problem.json"),
        r#"{"tests": [{"stdin_sha256": "../x"}]}"#,
    );
    expect(directory, other, "push plain", 2, "is not the SHA-256").await;
    std::fs::rename(
        directory.join("plain/quorun-problem.json"),
        directory.join("plain/problem.yaml"),
    )
    .expect("rename");
    expect(directory, other, "pull plain --force", 2, "has other files").await;
}
