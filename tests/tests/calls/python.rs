//! What counts as evidence in assertions about Python programs.

use quorun_tests::SharedCluster;
use serde_json::{Value, json};

use super::limits;

#[test]
async fn honest_programs_pass_and_others_fail() {
    let cluster = SharedCluster::with_containers().await;
    let programs: Value = toml::from_str(include_str!("python.toml")).unwrap();
    let verdicts = [
        ("pass", "accepted"),
        ("fail", "wrong_answer"),
        ("broken", "internal_error"),
    ];

    let mut wrong = Vec::new();
    for program in programs.as_object().unwrap().values() {
        for (list, verdict) in verdicts {
            for assertion in program[list].as_array().into_iter().flatten() {
                let job = json!({
                    "language": "python", "source": program["source"],
                    "tests": [{ "assertion": assertion }], "limits": limits(),
                });
                let done = cluster.any().run(&job).await;
                if done["verdict"] != verdict {
                    wrong.push(format!("{assertion}: {done}"));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
