//! Toolchains of the standard image. `toolchains.toml` has the programs.

use quorun_tests::SharedCluster;
use serde_json::{Map, Value};

/// Runs the jobs of a group, and compares their verdicts and output.
async fn check(group: &str) {
    let groups: Value = toml::from_str(include_str!("toolchains.toml")).expect("the programs");
    let cluster = SharedCluster::with_containers().await;
    let mut wrong = Vec::new();
    for job in groups[group].as_array().expect("jobs") {
        let verdict = job["verdict"].as_str().unwrap_or("accepted");
        let prints = job["prints"].as_str().unwrap_or_default();
        let mut fields: Map<_, _> = job.as_object().expect("a job").clone();
        fields.retain(|key, _| key != "verdict" && key != "prints");
        let mut job = Value::Object(fields);
        job["limits"]["cpu_ms"] = 20_000.into();
        job["limits"]["wall_ms"] = 60_000.into();
        let done = cluster.any().run(&job).await;
        let printed: String = [&done, &done["compile"]]
            .into_iter()
            .flat_map(|step| [&step["stdout"], &step["stderr"]])
            .filter_map(Value::as_str)
            .collect();
        if done["verdict"] != verdict || !printed.contains(prints) {
            wrong.push(format!("expected {verdict} {prints:?}:\n{job}\n{done}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}

#[test(long)]
async fn current_features_work() {
    check("current").await;
}

#[test]
async fn typescript_checks_types_and_names_lines() {
    check("typescript").await;
}

#[test(long)]
async fn shortcuts_apply_and_change_no_result() {
    check("shortcuts").await;
}

#[test(long)]
async fn dialects_have_function_and_unit_tests() {
    check("dialects").await;
}

#[test]
async fn workarounds_are_still_needed() {
    check("workarounds").await;
}

#[test]
async fn missing_contest_library_is_named() {
    check("contest").await;
}
