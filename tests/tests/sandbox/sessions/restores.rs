//! A restored session behaves like the interpreter that was saved, or says why it does not.

use quorun_tests::{Client, SharedCluster};
use serde_json::{Value, json};

use super::disk::containers;
use super::state::limits;
use super::{create, run};

/// Returns what a run has printed and shown, and its error.
pub fn shown(run: &Value) -> String {
    let results = run["results"].as_array().expect("results").iter();
    let texts = [&run["stdout"], &run["error"]["traceback"]].into_iter();
    let texts = texts.chain(results.map(|forms| &forms["text/plain"]));
    let texts = texts.filter_map(Value::as_str).map(str::trim_end);
    Vec::from_iter(texts.filter(|text| !text.is_empty())).join("\n")
}

/// Returns a copy of a session, which begins with a restore.
pub async fn fork(client: &Client, session: &str) -> String {
    let copy = client
        .post(&format!("{session}/fork"), "")
        .await
        .expect(201);
    format!("/v1/sessions/{}", copy["id"].as_str().expect("an id"))
}

/// Runs the cases of a file in `restores/`.
pub async fn check(client: &Client, language: &str, cases: &str) {
    let cases: serde_json::Map<String, Value> = toml::from_str(cases).expect("cases");
    for (name, case) in cases {
        let session = create(client, &json!({ "language": language, "limits": limits() })).await;
        let cells = case["cells"].as_array().expect("cells");
        for cell in cells {
            let ran = run(client, &session, cell.as_str().expect("code")).await;
            assert_eq!(ran["verdict"], "accepted", "{name}: {ran}");
        }
        let copy = fork(client, &session).await;
        let probe = case["probe"].as_str().expect("code");
        let live = run(client, &session, probe).await;
        assert_eq!(case["shown"], shown(&live), "{name}: {live}");
        let after = run(client, &copy, probe).await;
        let is_exact = case["lost"].is_null() && case["changed"].is_null();
        let names = |field| case.get(field).cloned().unwrap_or_else(|| json!([]));
        let expected = json!({
            "from_run": 0, "state": if is_exact { "full" } else { "partial" },
            "lost": names("lost"), "changed": names("changed"), "processes": [],
        });
        assert_eq!(after["restored"], expected, "{name}: {after}");
        assert!(
            !is_exact || case["shown"] == shown(&after),
            "{name}: {after}"
        );
        for path in [session, copy] {
            assert!(client.delete(&path).await.status.is_success());
        }
    }
}

#[test]
async fn python_is_restored_or_named() {
    let cluster = SharedCluster::join().await;
    check(
        cluster.any(),
        "python",
        include_str!("restores/python.toml"),
    )
    .await;
}

/// This needs a container, because the process executor reads only what the node's user may read.
#[test]
async fn files_without_permissions_are_restored() {
    let mut cluster = containers().await;
    let cases = include_str!("restores/permissions.toml");
    check(cluster.any(), "python", cases).await;
    cluster.stop().await;
}

#[test]
async fn bash_is_restored_or_named() {
    let cluster = SharedCluster::join().await;
    check(cluster.any(), "bash", include_str!("restores/bash.toml")).await;
}

#[test]
async fn javascript_is_restored_or_named() {
    let cluster = SharedCluster::join().await;
    check(
        cluster.any(),
        "javascript",
        include_str!("restores/javascript.toml"),
    )
    .await;
}

#[test]
async fn unchanged_large_variables_are_stored_once() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let session = create(client, &json!({ "limits": limits() })).await;
    let stored = async || {
        let listed = client.get("/v1/files").await.expect(200);
        let files = listed["files"].as_array().unwrap().iter();
        files
            .map(|file| file["size"].as_u64().unwrap())
            .sum::<u64>()
    };
    let code = "log = []\nrows = [{'id': n, 'name': f'row {n}'} for n in range(100_000)]";
    run(client, &session, code).await;
    let first = stored().await;
    assert!(first > 2_000_000, "{first}");
    for _ in 0..3 {
        run(client, &session, "log.append({'id': len(rows)})").await;
    }
    let grown = stored().await - first;
    assert!(grown < 10_000, "{grown}");
}
