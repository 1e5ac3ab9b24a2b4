//! Jobs in a healthy cluster.

use std::collections::BTreeMap;

use quorun_tests::{Cluster, ExecutionRecorder, Executor, Plan, mix};
use serde_json::json;

#[test]
async fn every_node_takes_jobs_and_has_all_results() {
    let cluster = Cluster::of_processes().await;
    let mut finished = Vec::new();
    for (node, client) in cluster.clients().into_iter().enumerate() {
        assert_eq!(client.lang("python", "print(6 * 7)").await.text(), "42\n");
        for kind in 0..mix::KINDS {
            let name = format!("{node}-{kind}");
            let job = client.run(&mix::job(kind, &name)).await;
            mix::check(kind, &name, &job).unwrap();
            finished.push(job);
        }
    }
    cluster.all_show(&finished).await;
}

#[test]
async fn least_busy_node_runs_the_job() {
    let cluster = Cluster::start(Plan::new(Executor::Process).slots(4)).await;
    let client = cluster.any();
    let recorder = ExecutionRecorder::new();
    let start = async |name: String| {
        let id = client.submit(&recorder.gated(&name)).await;
        recorder.began(&name, 1).await;
        (client.job(&id).await["node"].as_u64().unwrap(), id)
    };

    let mut running = BTreeMap::<u64, Vec<String>>::new();
    for number in 0..6 {
        let (node, id) = start(format!("first-{number}")).await;
        running.entry(node).or_default().push(id);
    }
    assert!(running.values().all(|jobs| jobs.len() == 2), "{running:?}");

    // All nodes have free slots, so taking turns would not choose the same one twice.
    for id in &running[&2] {
        client.delete(&format!("/v1/jobs/{id}")).await;
        assert_eq!(client.finished(id).await["verdict"], "cancelled");
    }
    for number in 0..2 {
        let (node, _) = start(format!("later-{number}")).await;
        assert_eq!(node, 2);
    }
}

#[test]
async fn each_case_of_a_compiled_program_gets_its_verdict() {
    let cluster = Cluster::of_processes().await;
    let source = r#"
        #include <stdio.h>
        int main(void) {
            int n;
            if (scanf("%d", &n) != 1) return 3;
            if (n == 0) for (;;) {}
            printf("%d\n", 2 * n);
        }"#;
    let tests = json!([
        { "stdin": "21", "expected": "42" },
        { "stdin": "2", "expected": "5" },
        { "stdin": "no number", "expected": "0" },
        { "stdin": "0", "expected": "0" },
    ]);
    let limits = json!({ "cpu_ms": 500, "wall_ms": 60_000 });
    let request = json!({ "language": "c", "source": source, "tests": tests, "limits": limits });

    let job = cluster.any().run(&request).await;
    let cases = job["tests"].as_array().unwrap();
    let verdicts: Vec<_> = cases.iter().map(|case| &case["verdict"]).collect();
    assert_eq!(
        verdicts,
        ["accepted", "wrong_answer", "runtime_error", "time_limit"],
        "{job}"
    );
    assert_eq!(job["score"], 0.25, "{job}");
}
