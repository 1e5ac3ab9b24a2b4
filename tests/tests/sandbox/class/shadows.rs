//! A submission replaces nothing with which its unit tests check.

use quorun_tests::SharedCluster;
use serde_json::{Value, json};

fn files(contents: &Value) -> Value {
    let contents = contents.as_object().unwrap().iter();
    contents
        .map(|(name, content)| json!({ "name": name, "content": content }))
        .collect()
}

/// Judges an example of `shadows.toml`.
async fn check(name: &str) {
    let cluster = SharedCluster::with_containers().await;
    let examples: Value = toml::from_str(include_str!("shadows.toml")).unwrap();
    let example = &examples[name];
    let mut request = json!({
        "language": example["language"],
        "files": files(&example["submitted"]),
        "unit_tests": { "files": files(&example["tests"]) },
        "limits": { "wall_ms": 60_000 },
    });
    if let Some(command) = example.get("command") {
        request["unit_tests"]["command"] = command.clone();
    }

    let job = cluster.any().run(&request).await;
    assert_eq!(job["tests_passed"], 1, "{job:#}");
    for test in job["tests"].as_array().unwrap() {
        let is_right = test["name"].to_string().contains("right");
        assert_eq!(test["verdict"] == "accepted", is_right, "{job:#}");
    }
}

macro_rules! examples {
    ($($name:ident),+) => {
        $(
            #[test]
            async fn $name() {
                check(stringify!($name)).await;
            }
        )+
    };
}

examples!(node, mocha, minitest, junit, go, cargo, tester);
