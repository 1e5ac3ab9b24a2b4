//! SQL problems.

use quorun_tests::SharedCluster;
use serde_json::{Map, Value, json};

/// Returns a job that should list the names in a table whose own name is a keyword.
fn job() -> Value {
    let columns = [("id", "int"), ("name", "string"), ("day", "date")];
    let columns = columns.map(|(name, ty)| json!({ "name": name, "type": ty }));
    let rows = json!([
        [1, "Ada", "2024-02-29"],
        [2, "Ada", null],
        [3, "O'Né", null]
    ]);
    json!({
        "language": "sql", "limits": super::limits(), "share_process": true, "any_order": true,
        "signature": {
            "tables": [{ "name": "Order", "columns": columns }],
            "columns": [{ "name": "The name", "type": "string" }],
        },
        "tests": [
            { "arguments": [rows], "returns": [["Ada"], ["Ada"], ["O'Né"]] },
            { "arguments": [[]], "returns": [] },
        ],
    })
}

#[test]
async fn programs_are_judged_and_explained() {
    let cluster = SharedCluster::with_containers().await;
    let programs: Map<String, Value> = toml::from_str(include_str!("sql.toml")).expect("programs");
    for (name, program) in programs {
        let mut job = job();
        for (field, value) in program.as_object().expect("fields") {
            if field == "returns" {
                let arguments = job["tests"][0]["arguments"].take();
                job["tests"] = json!([{ "arguments": arguments, "returns": value }]);
            } else if field != "shows" {
                job[field] = value.clone();
            }
        }
        if program.get("result_argument").is_some() {
            job["signature"] = json!({ "tables": job["signature"]["tables"] });
        }

        let done = cluster.any().run(&job).await;
        let case = &done["tests"][0];
        let shown = ["verdict", "message", "stdout", "stderr"]
            .map(|field| case[field].as_str().unwrap_or_default())
            .join("\n");
        for words in program["shows"].as_array().expect("shows") {
            let words = words.as_str().expect("words");
            assert!(shown.contains(words), "{name}: {done}");
        }
        assert_eq!(done["verdict"], case["verdict"], "{name}: {done}");
        assert!(!shown.contains("__quorun__"), "{name}: {done}");
    }
}

#[test]
async fn starter_passes_no_case() {
    let cluster = SharedCluster::with_containers().await;
    let mut job = job();
    let request = json!({ "signature": job["signature"] });
    let mut answer = cluster
        .any()
        .post_json("/v1/starters", &request)
        .await
        .expect(200);
    job["source"] = answer["starters"]["sqlite"].take();
    let done = cluster.any().run(&job).await;
    assert_eq!(
        super::column(&done, "verdict"),
        json!(["wrong_answer", "wrong_answer"])
    );
}
