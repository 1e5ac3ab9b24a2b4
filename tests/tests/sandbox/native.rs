//! Native sandboxes on poor hosts, and the attacks on them in a container with Docker's default
//! rights.
//!
//! The container has all their tools, and keeps them from this host. Its first process is the
//! executor, so the attacks on PID 1 aim at a node of the programs' own user.

mod carried;
mod features;
mod isolation;
mod oracle;
mod temporary;

use std::process::Command;

use quorun_harness::{NATIVE_VARIABLE, by_profile, landlock};
use quorun_tests::engine::standard_image;
use quorun_tests::{Client, Engine, Executor, Plan, node};
use serde_json::{Value, json};
use std::path::Path;

const INAPPLICABLE: &str = include_str!("native/inapplicable.txt");

/// Returns the plan of one native node that has these directories first on its `PATH`. It knows only
/// these standard languages, so that it tries no other compiler. `directory` gets their file.
pub(crate) fn plan_with(languages: &[&str], tools: &[&Path], directory: &Path) -> Plan {
    let standard = include_str!("../../../sandbox/image/languages.toml");
    let mut file: toml::Table = standard.parse().unwrap();
    let definitions = file["language"].as_array_mut().unwrap();
    definitions.retain(|language| languages.contains(&language["name"].as_str().unwrap()));
    let path = directory.join("languages.toml");
    std::fs::write(&path, file.to_string()).unwrap();

    let tools = String::from_iter(tools.iter().map(|bin| format!("{}:", bin.display())));
    Plan::new(Executor::Native)
        .nodes(1)
        .arg(format!("--languages={}", path.display()))
        .env("PATH", &format!("{tools}{}", node::PATH))
}

/// Creates a session, and returns the path of its runs.
async fn new_session(client: &Client) -> String {
    let session = client
        .post_json("/v1/sessions", &json!({}))
        .await
        .expect(201);
    format!("/v1/sessions/{}/runs", session["id"].as_str().unwrap())
}

/// Returns the result of a run, or its refusal.
async fn run_in(client: &Client, runs: &str, run: Value) -> Value {
    client.post_json(runs, &run).await.json()
}

#[test(long, needs = landlock())]
async fn attacks_fail_in_a_default_container() {
    Engine::find().await;
    let program = std::env::current_exe().unwrap();
    // The first version leaves most to the supervisor.
    for version in by_profile(&[1][..], &[1, i32::MAX]) {
        let mut docker = Command::new("docker");
        docker
            .args([
                "run",
                "--rm",
                "--pull=never",
                "--network=none",
                "--user=1000:1000",
            ])
            .arg(format!("--env={NATIVE_VARIABLE}=1"))
            .arg(format!("--env=QUORUN_TEST_LANDLOCK={version}"))
            .arg(format!("--volume={}:/tests:ro", program.display()));
        if let Ok(warden) = std::env::var("QUORUN_TEST_WARDEN") {
            docker.args([
                "--env=QUORUN_TEST_WARDEN=/warden",
                &format!("--volume={warden}:/warden:ro"),
            ]);
        }
        docker.args([&standard_image(), "/tests", "--test-threads=2", "attacks::"]);
        for name in INAPPLICABLE
            .lines()
            .filter(|line| !line.is_empty() && !line.starts_with('#'))
        {
            docker.arg(format!("--skip=attacks::{name}"));
        }

        let output = docker.output().unwrap();
        let printed =
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(
            output.status.success() && !printed.contains(" 0 passed"),
            "{printed}"
        );
    }
}
