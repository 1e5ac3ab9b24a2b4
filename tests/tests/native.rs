//! Repeats the attacks on native sandboxes, in a container with Docker's default rights.
//!
//! The container has all their tools, and keeps them from this machine. Its first process is the
//! executor, so the attacks on PID 1 aim at a node of the programs' own user.

use std::process::Command;

use quorun_harness::{NATIVE_VARIABLE, by_profile, landlock};
use quorun_tests::Engine;
use quorun_tests::engine::standard_image;

const INAPPLICABLE: &str = include_str!("native/inapplicable.txt");

#[test(needs = landlock())]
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
