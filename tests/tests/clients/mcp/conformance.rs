//! The official conformance suite against a node.
//!
//! Most of its scenarios are for servers that were written for it: they call tools such as
//! `test_image_content`, or need resources, prompts, logging or input from the client. Of those, only
//! the form of the answers is checked.

use quorun_tests::{Cluster, Executor, LONG, Plan, mcp_conformance, say};
use serde_json::Value;

/// Checks that do not apply, though others of their scenarios do.
const NOT_APPLICABLE: [&str; 17] = [
    // These need prompts or resources.
    "sep-2549-prompts-list-caching-hints",
    "sep-2549-resources-list-caching-hints",
    "sep-2549-resources-templates-list-caching-hints",
    // These need subscriptions. The suite skips them if a node says so within 800 ms.
    "sep-2575-server-sends-subscription-ack",
    "sep-2575-server-tags-subscription-id",
    "sep-2575-server-honors-notification-filter",
    // These call tools of the suite.
    "sep-2575-server-rejects-undeclared-capability",
    "sep-2575-missing-capability-http-400",
    "sep-2575-http-server-no-independent-requests-on-stream",
    "sep-2575-server-no-log-without-loglevel",
    "sep-2663-server-rejects-undeclared-client",
    "sep-2663-legacy-task-param-ignored",
    "sep-2663-durable-create-strong-consistency",
    "tasks-per-request-meta-opt-in",
    "tasks-server-directed-creation-no-hint",
    "tasks-immediate-result-shortcut",
    "tasks-result-type-complete-on-non-task-responses",
];

/// Runs all that a revision requires. These scenarios must pass.
async fn conforms(revision: &str, scenarios: &[&str]) {
    let mut suite = tokio::process::Command::from(mcp_conformance::command());
    let cluster = Cluster::start(Plan::new(Executor::Noop).nodes(1)).await;
    let directory = tempfile::tempdir().unwrap();
    suite.args(["server", "--requirements", revision, "--output-dir", "."]);
    suite.arg(format!("--url={}/mcp", cluster.any().url()));
    suite.arg(format!("--timeout={}", LONG.as_millis()));
    let output = suite.current_dir(&directory).output().await.unwrap();

    let (mut passed, mut failed) = (0, 0);
    let mut untried = scenarios.to_vec();
    for entry in std::fs::read_dir(&directory).unwrap() {
        let entry = entry.unwrap();
        let name = entry.file_name().into_string().unwrap();
        // The name ends with the time.
        let is_this = |scenario: &&str| name.starts_with(&format!("server-{scenario}-2"));
        let checks = std::fs::read(entry.path().join("checks.json")).unwrap();
        for check in serde_json::from_slice::<Vec<Value>>(&checks).unwrap() {
            let id = check["id"].as_str().unwrap();
            let is_form = id == "wire-schema-valid";
            if check["status"] == "SUCCESS" {
                passed += 1;
                untried.retain(|scenario| is_form || !is_this(scenario));
            } else if check["status"] == "FAILURE" {
                failed += 1;
                let applies = scenarios.iter().any(is_this) && !NOT_APPLICABLE.contains(&id);
                assert!(!applies && !is_form, "{name}: {check:#}");
            }
        }
    }
    assert_eq!(
        untried,
        [""; 0],
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    say(&format!(
        "MCP {revision}: {passed} checks passed, {failed} do not apply"
    ));
}

#[test(long)]
async fn revision_with_handshake_conforms() {
    let scenarios = [
        "server-initialize",
        "ping",
        "tools-list",
        "dns-rebinding-protection",
    ];
    conforms("2025-11-25", &scenarios).await;
}

#[test]
async fn current_revision_conforms() {
    let scenarios = [
        "server-stateless",
        "server-sse-multiple-streams",
        "tools-list",
        "dns-rebinding-protection",
        "caching",
        "http-header-validation",
        "tasks-capability-negotiation",
        "tasks-dispatch-and-envelope",
    ];
    conforms("2026-07-28", &scenarios).await;
}
