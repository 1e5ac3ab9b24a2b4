//! Output above the limit.

use quorun_tests::SharedCluster;
use quorun_tests::events::Events;
use serde_json::json;

use super::create;

#[test]
async fn truncated_run_goes_on_and_keeps_its_end() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let session = create(client, &json!({ "limits": { "output_kb": 1 } })).await;
    let runs = format!("{session}/runs");
    for mut request in [
        json!({ "command": "seq 9000" }),
        json!({ "command": "seq 9000", "background": true }),
        json!({ "code": "seq 9000", "language": "bash" }),
    ] {
        request["on_output_limit"] = json!("truncate");
        let begun = client
            .post_json(&format!("{runs}?wait=0"), &request)
            .await
            .json();
        let job = begun["id"].as_str().expect("an id");
        let events = Events::open(client, job, None).await.rest().await;
        let output = events
            .iter()
            .filter(|event| event.data["stream"] == "stdout");
        let streamed: String = output
            .filter_map(|event| event.data["text"].as_str())
            .collect();
        assert!(
            streamed.starts_with("1\n2\n") && streamed.ends_with("\n9000\n"),
            "{streamed}"
        );
        assert!(
            streamed.contains("\n[42909 bytes left out]\n"),
            "{streamed}"
        );

        let path = format!("{runs}/{}", begun["run"]);
        let run = client.get(&path).await.expect(200);
        assert_eq!(run["verdict"], "accepted", "{run}");
        assert_eq!(run["truncated"]["stdout"], true);
        assert_eq!(run["stdout"], streamed);
        assert_eq!(client.get(&format!("{path}/stdout")).await.text(), streamed);
    }

    let killed = client.post_json(&runs, &json!({ "command": "yes" })).await;
    assert_eq!(killed.expect(200)["verdict"], "output_limit");
    let request = json!({ "command": ":", "background": true, "on_output_limit": "kill" });
    let refused = client.post_json(&runs, &request).await;
    assert_eq!(
        refused.problem(422, "invalid-request")["field"],
        "on_output_limit"
    );
}
