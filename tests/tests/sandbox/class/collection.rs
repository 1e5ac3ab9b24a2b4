//! A framework finds the tests by the configuration among the test files, and by no submitted one.

use serde_json::{Value, json};

use super::language_cluster::LanguageCluster;
use crate::sandbox::languages::extra::is_built;

fn files(table: &Value) -> Value {
    let entries = table.as_object().unwrap().iter();
    entries
        .map(|(name, content)| json!({ "name": name, "content": content }))
        .collect()
}

/// Judges the examples of a language in `collection.toml`.
async fn check(language: &str) {
    let cluster = LanguageCluster::offering(language).await;

    let all: Value = toml::from_str(include_str!("collection.toml")).unwrap();
    for example in all[language].as_array().unwrap() {
        let request = json!({
            "language": language,
            "files": files(&example["submitted"]),
            "unit_tests": { "files": files(&example["tests"]), "framework": example["framework"] },
        });
        let job = cluster.any().run(&request).await;

        for (key, verdict) in [("passed", "accepted"), ("failed", "wrong_answer")] {
            let tests = job["tests"].as_array().into_iter().flatten();
            let tests = tests.filter(|test| test["verdict"] == verdict);
            let mut names = Vec::from_iter(tests.map(|test| test["name"].as_str()));
            names.sort_unstable();
            assert_eq!(json!(names), example[key], "{job:#}");
        }
        assert!(job["score"].as_f64() > Some(0.0), "{job:#}");
        if let Some(note) = example["note"].as_str() {
            assert!(job["stderr"].to_string().contains(note), "{job:#}");
        }
    }
}

#[test]
async fn pytest_and_unittest_find_their_tests() {
    check("python").await;
}

#[test]
async fn junit_finds_its_tests() {
    check("java").await;
}

#[test]
async fn mocha_finds_its_tests() {
    check("javascript").await;
}

#[test(needs = is_built("jest"))]
async fn jest_finds_its_tests() {
    check("jest").await;
}
