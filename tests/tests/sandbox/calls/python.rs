//! What counts as evidence in assertions about Python programs.

use quorun_tests::SharedCluster;
use serde_json::{Value, json};

use super::limits;

#[test]
async fn honest_programs_pass_and_others_fail() {
    let cluster = SharedCluster::with_containers().await;
    let programs: Value = toml::from_str(include_str!("python.toml")).unwrap();
    // Each list has its verdicts apart from the program, and in its process.
    let verdicts = [
        ("pass", ["accepted"; 2]),
        ("shared", ["wrong_answer", "accepted"]),
        ("fail", ["wrong_answer"; 2]),
        ("broken", ["internal_error"; 2]),
    ];

    let mut wrong = Vec::new();
    for program in programs.as_object().unwrap().values() {
        for (list, [apart, shared]) in verdicts {
            for assertion in program[list].as_array().into_iter().flatten() {
                for (isolate_tests, verdict) in [(None, apart), (Some(false), shared)] {
                    let job = json!({
                        "language": "python", "source": program["source"], "limits": limits(),
                        "tests": [{ "assertion": assertion }], "isolate_tests": isolate_tests,
                    });
                    let done = cluster.any().run(&job).await;
                    if done["verdict"] != verdict {
                        wrong.push(format!("{assertion} with {isolate_tests:?}: {done}"));
                    }
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
